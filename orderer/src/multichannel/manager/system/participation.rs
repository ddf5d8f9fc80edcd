//! Joins and removals on a node with a system channel. Both are allowed only for repairs, and to remove the system
//! channel itself.

use std::sync::Arc;

use configtx::consensus_metadata::SOLO;
use protos::block::header_hash;
use protos::{BlockNumber, ChannelId};

use crate::cause::cause;
use crate::cluster::onboarding::FollowerState;
use crate::multichannel::error::{JoinError, RemoveError};
use crate::multichannel::join_block::CheckedJoin;
use crate::multichannel::saved::OnRemoval;
use crate::multichannel::{ChainSupport, ChannelRole, Health, Manager};

impl Manager {
    pub(in crate::multichannel::manager) fn check_system_join(
        &self,
        join: &CheckedJoin,
    ) -> Result<(), JoinError> {
        let (system, name) = (&self.node.system, &join.channel);
        if !system.exists() {
            return Ok(());
        }
        if !self.lost.lock().contains(name) && !self.markers.is_removed(name).map_err(JoinError::internal)? {
            return Err(JoinError::SystemChannelExists);
        }
        let hash = join.block.header.as_ref().map(header_hash);
        if join.number() == BlockNumber::GENESIS
            && system
                .created
                .lock()
                .get(name)
                .is_some_and(|first| first.genesis != hash)
        {
            return Err(JoinError::refused(
                "the system channel created this channel with another genesis block",
            ));
        }
        Ok(())
    }

    pub(in crate::multichannel::manager) fn check_system_removal(
        &self,
        name: &ChannelId,
    ) -> Result<(), RemoveError> {
        let system = &self.node.system;
        if system.is(name) {
            let is_solo = system
                .config
                .load_full()
                .is_some_and(|config| config.orderer().consensus_type.kind == SOLO);
            return if is_solo {
                Err(RemoveError::SoloSystemChannel)
            } else {
                Ok(())
            };
        }
        if system.exists()
            && self
                .get(name.as_str())
                .is_none_or(|channel| is_healthy_consenter(&channel))
        {
            return Err(RemoveError::SystemChannelExists);
        }
        Ok(())
    }

    /// Removes a channel so that the system channel does not create it again.
    pub(in crate::multichannel::manager) async fn remove_permanently(
        self: &Arc<Self>,
        name: &ChannelId,
        saved: OnRemoval,
    ) -> Result<(), RemoveError> {
        if self.node.system.is(name) {
            self.remove_system_channel(name, saved).await
        } else {
            self.mark_and_remove(name, saved).await
        }
    }

    async fn mark_and_remove(
        self: &Arc<Self>,
        name: &ChannelId,
        saved: OnRemoval,
    ) -> Result<(), RemoveError> {
        if self.node.system.exists() {
            self.markers
                .set_removed(name)
                .map_err(|error| RemoveError::Failed(cause(error)))?;
        }
        if let Some(creation) = self.node.system.created.lock().get_mut(name) {
            creation.is_own = false;
        }
        self.remove_whole(name, saved).await
    }

    /// Also removes the channels that this node does not serve, whose blocks it would otherwise begin to copy.
    async fn remove_system_channel(
        self: &Arc<Self>,
        name: &ChannelId,
        saved: OnRemoval,
    ) -> Result<(), RemoveError> {
        self.create_pending().await;
        let tracked: Vec<_> = self
            .channels()
            .values()
            .filter(|one| is_tracked(one))
            .map(|one| one.id().clone())
            .collect();
        for channel in tracked.iter().filter(|channel| *channel != name) {
            self.mark_and_remove(channel, OnRemoval::Keep).await?;
        }
        self.mark_and_remove(name, saved).await?;
        self.markers
            .clear_system(name)
            .map_err(|error| RemoveError::Failed(cause(error)))?;
        let system = &self.node.system;
        *system.id.lock() = None;
        system
            .progress
            .send_modify(|progress| progress.failure = Some("the system channel was removed".to_owned()));
        self.share_system_config();
        Ok(())
    }
}

fn is_healthy_consenter(channel: &ChainSupport) -> bool {
    channel.health() == Health::Running
        && channel
            .view()
            .is_some_and(|view| view.damaged_blocks().report().is_none())
}

fn is_tracked(channel: &ChainSupport) -> bool {
    matches!(&*channel.role(), ChannelRole::Follower { follower, .. } if follower.status().state == FollowerState::Tracking)
}
