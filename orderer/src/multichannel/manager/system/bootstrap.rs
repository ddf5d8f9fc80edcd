//! Finds the system channel at startup, or starts it from `General.BootstrapFile`.

use std::collections::VecDeque;
use std::path::Path;
use std::time::SystemTime;

use bytes::Bytes;
use configtx::join::check_bootstrap_block;
use configtx::system::supports_consensus;
use input::advice::NEXT;
use prost::Message as _;
use protos::ChannelId;
use protos::wire::common::Block;

use crate::cause::{BoxedError, cause};
use crate::multichannel::join_block::CheckedJoin;
use crate::multichannel::manager::start::{OpenError, StoredChannel};
use crate::multichannel::{ChainSupport, LOGGER, Manager};

impl Manager {
    /// Determines the system channel. A new one gets a join file, which the rest of the startup completes.
    pub(in crate::multichannel::manager) fn bootstrap(&self) -> Result<(), OpenError> {
        self.read_markers()
            .map_err(|error| OpenError::Markers(cause(error)))?;
        let Some(file) = &self.node.system.bootstrap_file else {
            return Ok(());
        };
        self.bootstrap_from(file).map_err(|error| OpenError::Bootstrap {
            file: file.clone(),
            source: cause(error),
        })
    }

    fn read_markers(&self) -> Result<(), BoxedError> {
        match self.markers.system()? {
            Some(name) if self.markers.is_removed(&name)? => {
                self.remove_ledger(&name)?;
                self.markers.clear_system(&name)?;
            }
            name => *self.node.system.id.lock() = name,
        }
        Ok(())
    }

    fn bootstrap_from(&self, file: &Path) -> Result<(), BoxedError> {
        let mut stored: Vec<_> = self.joins.load()?.into_iter().map(|join| join.channel).collect();
        stored.extend(self.ledgers.channels());
        stored.extend(self.ledgers.lost_channels().into_iter().map(|(name, _)| name));
        let marked = self.system_channel_id();
        if marked.as_ref().is_some_and(|name| stored.contains(name)) {
            return Ok(());
        }
        match read_block(file) {
            Err(error) if stored.is_empty() => return Err(error),
            Ok((name, _)) if self.markers.is_removed(&name)? => {}
            Ok((name, block)) if stored.is_empty() || marked.is_some() || stored.contains(&name) => {
                *self.node.system.id.lock() = Some(name.clone());
                let join = CheckedJoin::check(block, &self.node, SystemTime::now())?;
                self.markers.set_system(&name)?;
                return Ok(self.joins.save(&name, &join.block.encode_to_vec().into())?);
            }
            _ => {}
        }
        tracing::warn!(
            target: LOGGER,
            "General.BootstrapFile is ignored, because the node is not new{NEXT}set General.BootstrapMethod to none"
        );
        Ok(())
    }

    /// Opens the system channel before the other channels, whose roles depend on its config.
    pub(in crate::multichannel::manager) fn open_system_channel(&self, stored: &mut VecDeque<StoredChannel>) {
        let Some(name) = self.system_channel_id() else {
            return;
        };
        let index = stored.iter().position(|one| *one.channel() == name);
        let opened = index.and_then(|index| self.open_one(stored.remove(index)?));
        self.insert(&opened.unwrap_or_else(|| {
            self.lost.lock().insert(name.clone());
            let reason = format!(
                "the system channel's blocks are missing{NEXT}run ordain channel join with its newest \
                 config block"
            );
            ChainSupport::quarantined(name, &self.node, &reason)
        }));
        self.share_system_config();
    }
}

/// Reads a config block of a system channel, and returns it with the channel's name.
pub(crate) fn read_block(file: &Path) -> Result<(ChannelId, Block), BoxedError> {
    let bytes = Bytes::from(input::file::read(file)?);
    let block = protos::limits::decode::<Block>(bytes.clone()).map_err(|error| {
        protos::wrong_file::explain(&bytes).map_or_else(|| error.into(), BoxedError::from)
    })?;
    let config = check_bootstrap_block(&block)?;
    if !config.has_consortiums() {
        return Err("the block is not a system channel block, because it has no consortiums".into());
    }
    if !supports_consensus(&config) {
        return Err("a system channel must use solo or etcdraft".into());
    }
    Ok((config.channel_id().clone(), block))
}
