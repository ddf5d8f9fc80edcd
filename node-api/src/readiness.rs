//! The response to `/readyz?verbose`, which a node writes and its clients read (`docs/reference/operations-api.md`).

use std::time::Duration;

use protos::block::Hash;
use serde::{Deserialize, Serialize};

use crate::participation::{ChannelInfo, Consensus};
use crate::string_enum::string_enum;

/// A node's response to `/readyz`. Fabric's orderers lack this endpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Readiness {
    /// The node's state.
    pub status: NodeState,
    /// The node's clock, in RFC 3339.
    pub time: String,
    /// The node's version.
    pub version: String,
    /// Problems that affect the whole node.
    #[serde(default)]
    pub reasons: Vec<Reason>,
    /// File systems that the node writes to.
    #[serde(default)]
    pub disks: Vec<Disk>,
    /// The node's own certificates.
    #[serde(default)]
    pub certificates: Vec<Certificate>,
    /// The node's channels.
    #[serde(default)]
    pub channels: Vec<ChannelReadiness>,
}

string_enum! {
    /// The state of a node. Nodes report the first four states, and clients find the others.
    #[derive(Default)]
    pub enum NodeState {
        /// No problem blocks the node.
        Ready = "ready",
        /// A problem blocks the node, or a channel that counts for its readiness.
        NotReady = "not_ready",
        /// The node is opening its channels.
        Starting = "starting",
        /// The node is shutting down.
        Stopping = "stopping",
        /// The node responds, but its channels are unknown.
        Alive = "alive",
        /// The node responds, but its operations and admin listeners are not available to this operator.
        External = "external",
        /// The node does not respond.
        #[default]
        Unreachable = "unreachable",
    }
}

/// A channel in the response to `/readyz`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChannelReadiness {
    /// Whether the node can order or serve the channel.
    pub ready: bool,
    /// Number of blocks that the node knows to be missing.
    #[serde(default)]
    pub behind: u64,
    /// Seconds since the last block arrived or the channel was opened.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds_since_block: Option<u64>,
    /// Header hash of the node's newest block, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_hash: Option<String>,
    /// Whether the channel is in maintenance mode, if known. The mode does not affect readiness.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<bool>,
    /// Channel information, as in the admin API.
    #[serde(flatten)]
    pub info: ChannelInfo,
    /// Problems that affect the channel.
    #[serde(default)]
    pub reasons: Vec<Reason>,
}

impl ChannelReadiness {
    /// Time since the node received its last block, if reported.
    pub fn since_block(&self) -> Option<Duration> {
        self.seconds_since_block.map(Duration::from_secs)
    }

    /// Header hash of the node's newest block, if reported.
    pub fn newest_hash(&self) -> Option<Hash> {
        hex::decode(self.newest_hash.as_ref()?).ok()?.try_into().ok()
    }
}

/// A problem reported by a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// Machine-readable code.
    pub code: ReasonCode,
    /// Human-readable description.
    pub message: String,
    /// Whether the problem makes the node not ready; otherwise it is a warning.
    pub blocking: bool,
}

impl Reason {
    /// A fault that keeps a node, or a channel, from being ready.
    pub fn blocking(code: ReasonCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            blocking: true,
        }
    }

    /// A fault that an operator should act on before it blocks.
    pub fn warning(code: ReasonCode, message: impl Into<String>) -> Self {
        Self {
            blocking: false,
            ..Self::blocking(code, message)
        }
    }

    /// Names the members that speak another protocol. A blocking reason also accounts for the silent members, because an
    /// idle member of that protocol sends nothing.
    pub fn for_incompatible_members(consensus: &Consensus) -> Option<Self> {
        let members = consensus.incompatible.iter();
        let names: Vec<_> = members
            .map(|member| format!("{} speaks version {}", consensus.name(member.id), member.version))
            .collect();
        let blocking = consensus.active.len() < consensus.quorum();
        let has_silent = consensus.active.len() + names.len() < consensus.members.len();
        let consequence = match (blocking, has_silent) {
            (false, _) => "the channel tolerates fewer failures",
            (true, false) => "the other members are not a quorum",
            (true, true) => {
                "there is no quorum, and the silent members either speak that version too or are down"
            }
        };
        (!names.is_empty()).then(|| Self {
            code: ReasonCode::IncompatibleProtocol,
            message: format!("unsupported BFT protocol: {}; {consequence}", names.join(", ")),
            blocking,
        })
    }
}

string_enum! {
    /// The code of a [`Reason`]. The short form of `/readyz` lists the codes in this order.
    pub enum ReasonCode {
        /// The channels are being opened.
        Starting = "starting",
        /// The node or the channel is stopping.
        Stopping = "stopping",
        /// The disk is full, so writes are blocked.
        DiskFull = "disk_full",
        /// The disk is almost full.
        DiskLow = "disk_low",
        /// The HSM cannot sign, so blocks are delayed.
        HsmFailing = "hsm_failing",
        /// A certificate has expired.
        CertificateExpired = "certificate_expired",
        /// A certificate expires soon.
        CertificateExpires = "certificate_expires",
        /// A certificate was renewed with a new key, which is not in use yet.
        NewKey = "new_key",
        /// A certificate file was replaced, but the node uses the old certificate until it restarts.
        RestartRequired = "restart_required",
        /// A file or folder that the next start needs cannot be read.
        Unreadable = "unreadable",
        /// The disk is unresponsive.
        DiskHangs = "disk_hangs",
        /// The process cannot open files.
        OutOfDescriptors = "out_of_descriptors",
        /// The requested channel does not exist on this node.
        NoSuchChannel = "no_such_channel",
        /// The channel is quarantined until the next start.
        Quarantined = "quarantined",
        /// The channel is being removed, or its removal failed.
        Removing = "removing",
        /// The channel's blocks are being fetched for the first time.
        Onboarding = "onboarding",
        /// Many blocks are missing, or catch-up has stalled.
        Behind = "behind",
        /// A block cannot be read and has not been replaced yet.
        DamagedBlock = "damaged_block",
        /// The channel does not accept this node's MSP id or certificate.
        IdentityRefused = "identity_refused",
        /// Blocks cannot be archived, or are not pruned for lack of another copy.
        RetentionStalled = "retention_stalled",
        /// A consenter that is not voting.
        NotTakingPart = "not_taking_part",
        /// The channel publishes the endpoint of a node that is not a consenter.
        PublishedWithoutVote = "published_without_vote",
        /// Some members speak an unsupported version of the consensus protocol.
        IncompatibleProtocol = "incompatible_protocol",
        /// There is no leader, though a majority may be up.
        NoLeader = "no_leader",
        /// Too few members are up to elect a leader.
        NoQuorum = "no_quorum",
        /// The member is not ordering, for some other reason.
        NotOrdering = "not_ordering",
        /// Some members are not responding to the leader.
        MemberMissing = "member_missing",
        /// The node's clock differs from the clocks of the channel's other members.
        ClockSkew = "clock_skew",
        /// The channel is in maintenance mode. Clients add this code and the following ones; nodes do not send them.
        Maintenance = "maintenance",
        /// Other nodes list the node as a consenter of a channel that it has not joined.
        ChannelMissing = "channel_missing",
        /// The node's blocks differ from those of another node.
        TwoHistories = "two_histories",
        /// A check of `/healthz` has failed on a Fabric orderer.
        HealthCheck = "health_check",
    }
}

/// A file system that a node writes to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// The data that the node stores there.
    #[serde(rename = "use")]
    pub purpose: String,
    /// The folder.
    pub folder: String,
    /// Free space for the node.
    pub free_bytes: u64,
    /// Total size.
    pub total_bytes: u64,
}

/// A certificate of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// The setting that specifies the certificate.
    #[serde(rename = "use")]
    pub purpose: String,
    /// Path of the certificate file.
    pub file: String,
    /// The certificate's subject.
    pub subject: String,
    /// Expiry time.
    pub not_after: String,
    /// Whole days until expiry; negative if expired.
    pub days_left: i64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_response_is_parsed_with_channels() {
        let text = r#"{"status":"not_ready","time":"2026-11-21T01:00:00Z","version":"0.1.0","reasons":[],
            "disks":[{"use":"blocks","folder":"/data","free_bytes":5,"total_bytes":10}],
            "certificates":[{"use":"General.TLS.Certificate","file":"/s.crt","subject":"CN=a",
                             "not_after":"2027-01-01T00:00:00Z","days_left":40}],
            "channels":[{"ready":false,"name":"ch","url":"/u","consensusRelation":"consenter","status":"active",
                         "height":3,"consensus":{"type":"etcdraft","id":1,"leader":0,"term":2},
                         "reasons":[{"code":"no_leader","message":"nobody","blocking":true}]}]}"#;
        let readiness: Readiness = serde_json::from_str(text).unwrap();
        let channel = &readiness.channels[0];
        assert!(!channel.ready);
        assert_eq!(channel.info.name, "ch");
        assert_eq!(channel.info.consensus.as_ref().unwrap().term, 2);
        assert!(channel.info.unknown.is_empty(), "{:?}", channel.info.unknown);
        assert_eq!(channel.reasons[0].code, ReasonCode::NoLeader);
        assert_eq!(readiness.disks[0].free_bytes, 5);
    }

    #[test]
    fn unknown_values_and_fields_are_written_back_unchanged() {
        let report = serde_json::json!({
            "status": "draining", "time": "", "version": "9", "disks": [], "certificates": [],
            "reasons": [{"code": "too_hot", "message": "90 degrees", "blocking": false}],
            "channels": [{
                "ready": true, "behind": 0, "seconds_since_block": 4, "newest_hash": "00", "maintenance": false,
                "name": "ch", "url": "/u", "consensusRelation": "learner", "status": "paused", "height": 3,
                "retention": {"firstBlock": 2}, "reachedBy": [1], "shard": 7, "reasons": [],
            }],
        });
        let readiness = Readiness::deserialize(&report).unwrap();
        assert_eq!(readiness.status, NodeState::Unknown("draining".to_owned()));
        assert_eq!(readiness.reasons[0].code.as_str(), "too_hot");
        let info = &readiness.channels[0].info;
        assert!(!info.is_ordering());
        assert_eq!(info.unknown.keys().collect::<Vec<_>>(), ["shard"]);
        assert_eq!(serde_json::to_value(&readiness).unwrap(), report);
    }
}
