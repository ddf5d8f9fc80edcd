//! The JSON that a node writes and its clients read. The comments of the fields are the reference of the admin API.

use std::collections::BTreeMap;

use configtx::consensus_metadata::BFT;
use configtx::{bft, raft};
use serde::{Deserialize, Serialize};

use crate::string_enum::string_enum;

/// A channel in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelEntry {
    /// Name of the channel.
    pub name: String,
    /// Path of the channel's resource.
    pub url: String,
}

/// All channels of a node. `channels` is omitted when empty, which both strict and lenient parsers accept
/// (`docs/spec/dropin.md` §3). Fabric may send null instead.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChannelList {
    /// The system channel, if the node has one.
    pub system_channel: Option<ChannelEntry>,
    /// The other channels; omitted if there are none.
    #[serde(default, deserialize_with = "null_is_empty")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub channels: Vec<ChannelEntry>,
}

fn null_is_empty<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<ChannelEntry>, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// The state of a channel on a node. Fabric's orderers send only the first five fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChannelInfo {
    /// Name of the channel.
    pub name: String,
    /// Path of the channel's resource.
    pub url: String,
    /// `consenter`, `follower`, `config-tracker` or `other`.
    pub consensus_relation: Relation,
    /// `active`, `onboarding`, `inactive` or `failed`.
    pub status: Status,
    /// Number of the newest block on this node, plus one.
    pub height: u64,
    /// The channel's cluster, if the node is a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consensus: Option<Consensus>,
    /// Why the channel is not active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The state of pruning and archiving.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// IDs of the members that are connected to this node at its address in the current config, if the node is a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reached_by: Option<Vec<u64>>,
    /// The envelopes that the node has saved and not yet seen in a block; omitted if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saved_envelopes: Option<SavedEnvelopes>,
    /// Fields that this version does not know, which commands print unchanged.
    #[serde(flatten)]
    pub unknown: BTreeMap<String, serde_json::Value>,
}

impl ChannelInfo {
    /// Whether the node is currently ordering the channel. If not, it may lack the newest blocks.
    pub fn is_ordering(&self) -> bool {
        let has_problem = |consensus: &Consensus| consensus.trouble.is_some();
        self.consensus_relation == Relation::Consenter
            && self.status == Status::Active
            && !self.consensus.as_ref().is_some_and(has_problem)
    }
}

string_enum! {
    /// A node's relation to a channel (`consensusRelation`).
    pub enum Relation {
        /// Listed as a consenter in the config.
        Consenter = "consenter",
        /// Not a consenter.
        Follower = "follower",
        /// Not a consenter, on a node with a system channel.
        ConfigTracker = "config-tracker",
        /// The consensus type has no members (solo).
        Other = "other",
    }
}

string_enum! {
    /// The state of a channel on a node (`status`).
    pub enum Status {
        /// Ordering, or following at the tip.
        Active = "active",
        /// Fetching missing blocks.
        Onboarding = "onboarding",
        /// Stopped or quarantined.
        Inactive = "inactive",
        /// Removal of the channel failed.
        Failed = "failed",
    }
}

/// A channel's cluster as one of its members reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consensus {
    /// The consensus type.
    #[serde(rename = "type")]
    pub kind: String,
    /// This member's ID.
    pub id: u64,
    /// The leader's ID, or 0 if none is known.
    pub leader: u64,
    /// Whether the leader of a Raft channel runs Fabric; omitted if it does not.
    #[serde(rename = "isLedByFabric", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_led_by_fabric: bool,
    /// Whether a Raft member's SUCCESS rests on its own disk alone; omitted if another member holds its envelopes.
    #[serde(rename = "lacksHolder", default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_holder: bool,
    /// The members that speak an unsupported version of the protocol; omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incompatible: Vec<IncompatibleMember>,
    /// The Raft term or BFT view.
    pub term: u64,
    /// IDs of all members.
    #[serde(default)]
    pub members: Vec<u64>,
    /// Members that the leader hears and that can acknowledge the next entry; empty if that is unknown.
    #[serde(default)]
    pub active: Vec<u64>,
    /// Addresses in the order of `members`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// Why the channel cannot order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

/// A member whose messages are ignored because of their protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncompatibleMember {
    /// The member's ID.
    pub id: u64,
    /// The version in its last message.
    pub version: u64,
}

impl Consensus {
    /// Whether the cluster tolerates Byzantine faults in up to a third of its members.
    pub fn is_bft(&self) -> bool {
        self.kind == BFT
    }

    /// Returns the name of [`term`](Self::term) for this consensus type: `view` or `term`.
    pub fn term_name(&self) -> &'static str {
        if self.is_bft() { "view" } else { "term" }
    }

    /// Returns the number of members required for a quorum.
    pub fn quorum(&self) -> usize {
        let members = self.members.len();
        if self.is_bft() {
            bft::quorum(members)
        } else {
            raft::quorum(members)
        }
    }

    /// Returns a display name for member `id`, with its address if known.
    pub fn name(&self, id: u64) -> String {
        let index = self.members.iter().position(|member| *member == id);
        match index.and_then(|index| self.addresses.get(index)) {
            Some(address) => format!("{address} (member {id})"),
            None => format!("member {id}"),
        }
    }

    /// Whether member `id` speaks an unsupported version of the protocol.
    pub fn is_incompatible(&self, id: u64) -> bool {
        self.incompatible.iter().any(|member| member.id == id)
    }

    /// Members that do not respond to the leader. Empty if there is no leader, or if this is unknown.
    pub fn missing(&self) -> Vec<u64> {
        if self.leader == 0 || self.active.is_empty() {
            return Vec::new();
        }
        let members = self.members.iter().copied();
        members.filter(|id| !self.active.contains(id)).collect()
    }
}

/// The saved envelopes of a channel. Their clients may have received `SUCCESS`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SavedEnvelopes {
    /// Number of envelopes. It can include some that have just been ordered.
    pub count: u64,
    /// How many of them a BFT channel could not order, because their type is not `ENDORSER_TRANSACTION`.
    pub unfit_for_bft: u64,
}

/// The storage locations of a channel's blocks on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// First block of the contiguous range on disk.
    pub first_block: u64,
    /// The value of `FileLedger.Retain`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retain: Option<String>,
    /// First block in the archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archived_from: Option<u64>,
    /// Number of the newest archived block, plus one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archived_height: Option<u64>,
    /// Pruned blocks that are missing or unreadable in the archive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<BlockRange>,
    /// The member that is holding back pruning.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_back: Option<String>,
    /// Why blocks are not archived, pruned or read from the archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

impl Retention {
    /// Returns the first block from which the node serves all later blocks.
    pub fn serves_from(&self) -> u64 {
        let after_gaps = self.missing.last().map_or(0, |gap| gap.to.saturating_add(1));
        self.archived_from.unwrap_or(self.first_block).max(after_gaps)
    }
}

/// An inclusive range of block numbers.
#[derive(Clone, Debug, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockRange {
    /// First block of the range.
    pub from: u64,
    /// Last block of the range.
    pub to: u64,
}

/// An archive that a node has accepted, or would accept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveAcceptance {
    /// The archive, if one is configured.
    pub location: Option<String>,
    /// Pruned blocks that the archive lacks.
    pub missing: Vec<BlockRange>,
}

/// The blocks that were pruned from a node's disk, or would be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PruneReport {
    /// First pruned block.
    pub from: u64,
    /// First block that remains on disk.
    pub first_block: u64,
    /// Size of the pruned blocks.
    pub bytes: u64,
    /// The archive or orderer that has a copy of them.
    pub copy: Option<String>,
    /// The member that is holding back pruning.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_back: Option<String>,
    /// Present if this pruning prevents handing the volume back to Fabric.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Whether another request may prune more.
    pub unfinished: bool,
}
