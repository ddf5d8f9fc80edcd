//! The seam between the admin API and the channels.

use bytes::Bytes;
use consensus::ClusterStatus;
use futures::future::BoxFuture;
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, ConsenterId, Height, SealedBlock};
use sdk::participation::recent::TrustedBlock;

use crate::cause::Cause;
use crate::multichannel::error::{JoinError, RemoveError, UpdateError};
use crate::multichannel::retention::{Acceptance, PruneError, PruneReport, PruneRequest, RetentionInfo};

/// The channels of this node.
pub trait Registrar: Send + Sync + 'static {
    /// Names of all channels, sorted, whatever their state.
    fn channels(&self) -> Vec<ChannelId>;

    /// The channel of this name.
    fn channel(&self, channel: &ChannelId) -> Option<ChannelInfo>;

    /// Joins the channel of `block`. Ready once the join survives a crash.
    fn join(&self, block: Block) -> BoxFuture<'_, Result<ChannelInfo, JoinError>>;

    /// The same with a ledger that begins at block `at`, or else at the channel's newest one.
    fn join_recent(
        &self,
        block: Block,
        at: Option<TrustedBlock>,
    ) -> BoxFuture<'_, Result<ChannelInfo, JoinError>>;

    /// Checks the config update in `envelope`, a serialized `common.Envelope`. Ready once the channel's chain has
    /// accepted the new config, before it is in a block.
    fn update(&self, envelope: Bytes) -> BoxFuture<'_, Result<ChannelInfo, UpdateError>>;

    /// Removes a channel and its blocks from this node.
    fn remove<'a>(&'a self, channel: &'a ChannelId) -> BoxFuture<'a, Result<(), RemoveError>>;

    /// Deletes old blocks of a channel from the disk; none if there is no such channel.
    fn prune(
        &self,
        channel: &ChannelId,
        request: PruneRequest,
    ) -> Option<BoxFuture<'_, Result<PruneReport, PruneError>>>;

    /// Accepts a channel's archive as it is now; none if there is no such channel.
    fn accept_archive(
        &self,
        channel: &ChannelId,
        is_dry_run: bool,
    ) -> Option<BoxFuture<'_, Result<Acceptance, PruneError>>>;

    fn block<'a>(
        &'a self,
        channel: &'a ChannelId,
        choice: BlockChoice,
    ) -> BoxFuture<'a, Result<SealedBlock, FetchError>>;
}

/// The state of a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelInfo {
    pub name: ChannelId,
    /// `consensusRelation`.
    pub relation: Relation,
    pub status: Status,
    /// Number of blocks on this node.
    pub height: Height,
    /// The cluster, while this node is a member. Not in the reference's answer.
    pub consensus: Option<ConsensusInfo>,
    /// Why the channel is not simply active. Not in the reference's answer.
    pub reason: Option<String>,
    /// Unless all blocks stay on the disk and none is archived. Not in the reference's answer.
    pub retention: Option<RetentionInfo>,
}

/// A channel's cluster as one member knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsensusInfo {
    pub kind: String,
    /// Leader, members, and which of them are active.
    pub cluster: ClusterStatus,
    /// Addresses in the order of the cluster's members; empty while the config in force has other members.
    pub addresses: Vec<String>,
}

impl ConsensusInfo {
    /// A member for operators: its address, if that is known, and its id.
    pub fn name(&self, id: ConsenterId) -> String {
        let place = self.cluster.members.iter().position(|member| *member == id);
        match place.and_then(|place| self.addresses.get(place)) {
            Some(address) => format!("{address} (member {id})"),
            None => format!("member {id}"),
        }
    }
}

/// This node's relation to a channel (`consensusRelation`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// A consenter by the config.
    Consenter,
    /// Not a consenter.
    Follower,
    /// Not known yet.
    ConfigTracker,
    /// The consensus type has no members (solo).
    Other,
}

/// The state of a channel on this node (`status`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Ordering, or following at the tip.
    Active,
    /// Fetching missing blocks.
    Onboarding,
    /// Stopped or quarantined.
    Inactive,
    /// Its removal failed.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockChoice {
    Newest,
    Oldest,
    /// The newest config block.
    Config,
    Number(BlockNumber),
}

/// Why a block was not returned. All are 404.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FetchError {
    #[error("channel does not exist")]
    NoChannel,
    /// This node follows the channel. Tools take this as the sign that it is not a member.
    #[error("channel is not ready, he is a follower")]
    Follower,
    /// Above the tip.
    #[error("no such block number [{}] in index", .0.0)]
    NoBlock(BlockNumber),
    #[error(
        "block {block} is pruned here and not read from an archive; the disk has the blocks from {first} on"
    )]
    Pruned { block: BlockNumber, first: BlockNumber },
    /// The block cannot be read.
    #[error(transparent)]
    Failed(Cause),
}
