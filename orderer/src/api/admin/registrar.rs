//! The interface between the admin API and the channels.

use bytes::Bytes;
use consensus::ClusterStatus;
use futures::future::BoxFuture;
use node_api::participation::recent::TrustedBlock;
use node_api::participation::{Relation, SavedEnvelopes, Status};
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, ConsenterId, Height, SealedBlock};

use crate::cause::Cause;
use crate::multichannel::error::{JoinError, RemoveError, UpdateError};
use crate::multichannel::retention::{Acceptance, PruneError, PruneReport, PruneRequest, RetentionInfo};
use crate::multichannel::saved::OnRemoval;

/// The channels of this node.
pub trait Registrar: Send + Sync + 'static {
    /// Returns the sorted names of all channels, regardless of their state.
    fn channels(&self) -> Vec<ChannelId>;

    /// Returns the name of the system channel, which is one of the [`channels`](Self::channels).
    fn system_channel(&self) -> Option<ChannelId> {
        None
    }

    /// Returns the state of the named channel.
    fn channel(&self, channel: &ChannelId) -> Option<ChannelInfo>;

    /// Returns `None` if the channel has no saved envelopes.
    fn saved_envelopes(&self, _channel: &ChannelId) -> Option<SavedEnvelopes> {
        None
    }

    /// Joins the channel that `block` belongs to. Completes once the join is durable.
    fn join(&self, block: Block) -> BoxFuture<'_, Result<ChannelInfo, JoinError>>;

    /// Joins with a ledger that starts at block `at`, or by default at the channel's newest block.
    fn join_recent(
        &self,
        block: Block,
        at: Option<TrustedBlock>,
    ) -> BoxFuture<'_, Result<ChannelInfo, JoinError>>;

    /// Validates the config update in `envelope`, a serialized `common.Envelope`. Completes once the chain has accepted
    /// the new config, before it is committed in a block.
    fn update(&self, envelope: Bytes) -> BoxFuture<'_, Result<ChannelInfo, UpdateError>>;

    /// Removes a channel and its blocks from this node.
    fn remove<'a>(
        &'a self,
        channel: &'a ChannelId,
        saved: OnRemoval,
    ) -> BoxFuture<'a, Result<(), RemoveError>>;

    /// Deletes old blocks of a channel from disk. Returns `None` if the channel does not exist.
    fn prune(
        &self,
        channel: &ChannelId,
        request: PruneRequest,
    ) -> Option<BoxFuture<'_, Result<PruneReport, PruneError>>>;

    /// Accepts a channel's archive in its current state. Returns `None` if the channel does not exist.
    fn accept_archive(
        &self,
        channel: &ChannelId,
        is_dry_run: bool,
    ) -> Option<BoxFuture<'_, Result<Acceptance, PruneError>>>;

    /// Starts restoring a channel's archive from other nodes. Returns `None` if the channel does not exist.
    fn rebuild_archive(&self, channel: &ChannelId) -> Option<BoxFuture<'_, Result<Acceptance, PruneError>>>;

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
    /// Reported as `consensusRelation`.
    pub relation: Relation,
    pub status: Status,
    /// Number of blocks on this node.
    pub height: Height,
    /// Cluster status while this node is a member. Not part of Fabric's response.
    pub consensus: Option<ConsensusInfo>,
    /// Explanation of an abnormal channel state. Not part of Fabric's response.
    pub reason: Option<String>,
    /// `None` if all blocks are retained on disk and none is archived. Not part of Fabric's response.
    pub retention: Option<RetentionInfo>,
}

/// One member's view of a channel's cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsensusInfo {
    pub kind: String,
    /// Leader, members, and which of them are active.
    pub cluster: ClusterStatus,
    /// Addresses in the order of the cluster's members; empty while the current config lists different members.
    pub addresses: Vec<String>,
    /// The members that are connected to this node at its entry in `addresses`.
    pub reached_by: Vec<ConsenterId>,
}

impl ConsensusInfo {
    /// Formats a member for operators: its address, if known, and its ID.
    pub fn name(&self, id: ConsenterId) -> String {
        let index = self.cluster.members.iter().position(|member| *member == id);
        match index.and_then(|index| self.addresses.get(index)) {
            Some(address) => format!("{address} (member {id})"),
            None => format!("member {id}"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockChoice {
    Newest,
    Oldest,
    /// The newest config block.
    Config,
    Number(BlockNumber),
}

/// The reason a block was not returned. All variants map to HTTP 404.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FetchError {
    #[error("channel does not exist")]
    NoChannel,
    /// This node is a follower of the channel. Tools interpret this to mean that it is not a member.
    #[error("channel is not ready, he is a follower")]
    Follower,
    /// The requested block number is above the tip.
    #[error("no such block number [{}] in index", .0.0)]
    NoBlock(BlockNumber),
    #[error(
        "block {block} has been pruned on this node and is not available from an archive; the first block on \
         disk is {first}"
    )]
    Pruned { block: BlockNumber, first: BlockNumber },
    /// The block cannot be read.
    #[error(transparent)]
    Failed(Cause),
}
