//! Consenters and options in the metadata of a consensus type.
//!
//! This module decodes the metadata and runs the checks that need no other config, certificate or clock. The remaining
//! checks are in [`intake`](crate::intake). Source: `docs/spec/rules.md` §8.3 and §8.4.

use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use protos::decode::decode;
use protos::duration::{DurationError, GoDuration};
use protos::wire::common::Consenter as BftConsenter;
use protos::wire::etcdraft::{self, ConfigMetadata};

use crate::orderer_config::OrdererConfig;
use crate::severity::Severity;

/// Consensus type of a single node without consensus.
pub const SOLO: &str = "solo";
/// Consensus type of raft channels.
pub const ETCDRAFT: &str = "etcdraft";
/// Consensus type of BFT channels.
pub const BFT: &str = "BFT";

/// Consensus types, other than [`BFT`], whose blocks are signed by a quorum.
static QUORUM_TYPES: RwLock<Vec<&str>> = RwLock::new(Vec::new());

/// Declares, for this process, that a quorum of the listed consenters signs each block of the consensus type `kind`. A
/// node calls this function when it registers a consenter. A client must call it before reading a channel of that type.
pub fn declare_signature_quorum(kind: &'static str) {
    QUORUM_TYPES
        .write()
        .unwrap_or_else(PoisonError::into_inner)
        .push(kind);
}

pub(crate) fn has_signature_quorum(kind: &str) -> bool {
    kind == BFT
        || QUORUM_TYPES
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(&kind)
}

/// The Raft tick interval used when the configured one is unusable. Genesis tools write the same value.
pub const TICK_INTERVAL_DEFAULT: Duration = Duration::from_millis(500);

/// The consenters of a channel.
#[derive(Clone, Debug, PartialEq)]
pub enum Consenters {
    Solo,
    /// Raft members, in configured order.
    Raft(Vec<etcdraft::Consenter>),
    /// BFT members, in configured order.
    Bft(Vec<BftConsenter>),
}

/// Validated settings of a Raft channel.
#[derive(Clone, Debug, PartialEq)]
pub struct RaftMetadata {
    /// Never empty.
    pub consenters: Vec<etcdraft::Consenter>,
    pub options: RaftOptions,
}

/// Timing settings and limits for a Raft channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftOptions {
    /// The tick length, greater than 0. A negative value, which only a committed config can have, is replaced by
    /// [`TICK_INTERVAL_DEFAULT`].
    pub tick_interval: Duration,
    /// The number of ticks without a leader before a member starts an election. Greater than
    /// [`heartbeat_ticks`](Self::heartbeat_ticks).
    pub election_ticks: u32,
    /// The number of ticks between a leader's heartbeats. Greater than 0.
    pub heartbeat_ticks: u32,
    /// The maximum number of proposed blocks that are not yet committed. Greater than 0.
    pub inflight_blocks_max: u32,
    /// The amount of block data between snapshots, in bytes. A value of 0 selects the built-in default.
    pub snapshot_interval_bytes: u32,
}

/// An error in the metadata of a consensus type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsensusMetadataError {
    /// The consensus type is not supported.
    #[error("consenter {kind} is not available")]
    UnknownKind { kind: String },
    /// A solo channel with metadata.
    #[error("metadata of a solo channel must be empty")]
    SoloMetadata,
    /// The metadata is not an `etcdraft.ConfigMetadata`.
    #[error("cannot decode etcdraft metadata: {0}")]
    Decode(prost::DecodeError),
    #[error("etcdraft metadata has no options")]
    NoOptions,
    #[error("{option} must be greater than 0")]
    Zero { option: &'static str },
    /// The election timeout would expire before a heartbeat is sent.
    #[error("ElectionTick ({election}) must be greater than HeartbeatTick ({heartbeat})")]
    ElectionTick { election: u32, heartbeat: u32 },
    /// The tick interval is not a valid duration.
    #[error("TickInterval: {0}")]
    TickInterval(DurationError),
    /// The tick interval is not positive.
    #[error("TickInterval ({interval}) must be greater than 0")]
    TickIntervalNotPositive { interval: String },
    #[error("consenter set is empty")]
    NoConsenters,
}

/// Returns the consenters of a channel.
///
/// # Errors
/// Fails if the consensus type is unknown or its metadata is invalid.
pub fn consenters_of(orderer: &OrdererConfig) -> Result<Consenters, ConsensusMetadataError> {
    let consensus = &orderer.consensus_type;
    match consensus.kind.as_str() {
        SOLO if consensus.metadata.is_empty() => Ok(Consenters::Solo),
        SOLO => Err(ConsensusMetadataError::SoloMetadata),
        ETCDRAFT => Ok(Consenters::Raft(
            RaftMetadata::read(&consensus.metadata, Severity::Commit)?.consenters,
        )),
        BFT if orderer.consenters.is_empty() => Err(ConsensusMetadataError::NoConsenters),
        BFT => Ok(Consenters::Bft(orderer.consenters.clone())),
        _ => Err(ConsensusMetadataError::UnknownKind {
            kind: consensus.kind.clone(),
        }),
    }
}

impl RaftMetadata {
    /// Decodes and validates a serialized `etcdraft.ConfigMetadata`, except for its certificates.
    pub fn read(metadata: &[u8], severity: Severity) -> Result<Self, ConsensusMetadataError> {
        let decoded =
            decode::<ConfigMetadata>(metadata.to_vec().into()).map_err(ConsensusMetadataError::Decode)?;
        let options = decoded.options.ok_or(ConsensusMetadataError::NoOptions)?;
        let options = RaftOptions::check(&options, severity)?;
        if decoded.consenters.is_empty() {
            return Err(ConsensusMetadataError::NoConsenters);
        }
        Ok(Self {
            consenters: decoded.consenters,
            options,
        })
    }
}

impl RaftOptions {
    /// Checks that each option is valid and consistent with the others.
    pub fn check(options: &etcdraft::Options, severity: Severity) -> Result<Self, ConsensusMetadataError> {
        let not_zero = [
            ("HeartbeatTick", options.heartbeat_tick),
            ("ElectionTick", options.election_tick),
            ("MaxInflightBlocks", options.max_inflight_blocks),
        ];
        if let Some((option, _)) = not_zero.into_iter().find(|(_, value)| *value == 0) {
            return Err(ConsensusMetadataError::Zero { option });
        }
        if options.election_tick <= options.heartbeat_tick {
            return Err(ConsensusMetadataError::ElectionTick {
                election: options.election_tick,
                heartbeat: options.heartbeat_tick,
            });
        }
        Ok(Self {
            tick_interval: check_tick_interval(&options.tick_interval, severity)?,
            election_ticks: options.election_tick,
            heartbeat_ticks: options.heartbeat_tick,
            inflight_blocks_max: options.max_inflight_blocks,
            snapshot_interval_bytes: options.snapshot_interval_size,
        })
    }
}

/// Fabric's rule only requires a non-zero interval. Fabric nodes cannot run with a negative interval, so intake rejects
/// it.
fn check_tick_interval(text: &str, severity: Severity) -> Result<Duration, ConsensusMetadataError> {
    let parsed: GoDuration = text.parse().map_err(ConsensusMetadataError::TickInterval)?;
    match (parsed.to_std(), severity) {
        (Some(interval), _) if !interval.is_zero() => Ok(interval),
        (None, Severity::Commit) => Ok(TICK_INTERVAL_DEFAULT),
        _ => Err(ConsensusMetadataError::TickIntervalNotPositive {
            interval: text.to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    fn options() -> etcdraft::Options {
        etcdraft::Options {
            tick_interval: "500ms".into(),
            election_tick: 10,
            heartbeat_tick: 1,
            max_inflight_blocks: 5,
            snapshot_interval_size: 0,
        }
    }

    #[test]
    fn default_options_without_snapshot_interval_are_valid() {
        let checked = RaftOptions::check(&options(), Severity::Intake).unwrap();
        assert_eq!(checked.tick_interval, Duration::from_millis(500));
        assert_eq!(checked.snapshot_interval_bytes, 0);
    }

    #[test]
    fn each_violated_constraint_is_reported() {
        type Change = fn(&mut etcdraft::Options);
        let cases: [(Change, &str); 6] = [
            (
                |o| o.heartbeat_tick = 10,
                "ElectionTick (10) must be greater than HeartbeatTick (10)",
            ),
            (|o| o.heartbeat_tick = 0, "HeartbeatTick must be greater than 0"),
            (
                |o| o.max_inflight_blocks = 0,
                "MaxInflightBlocks must be greater than 0",
            ),
            (
                |o| o.tick_interval = "fast".into(),
                "TickInterval: invalid duration \"fast\"",
            ),
            (
                |o| o.tick_interval = "0s".into(),
                "TickInterval (0s) must be greater than 0",
            ),
            (
                |o| o.tick_interval = "-1s".into(),
                "TickInterval (-1s) must be greater than 0",
            ),
        ];
        for (change, expected) in cases {
            let mut changed = options();
            change(&mut changed);
            let found = RaftOptions::check(&changed, Severity::Intake).unwrap_err();
            assert_eq!(found.to_string(), expected);
        }
    }

    #[test]
    fn committed_negative_tick_interval_uses_default() {
        let mut changed = options();
        changed.tick_interval = "-1s".into();
        let taken = RaftOptions::check(&changed, Severity::Commit).unwrap();
        assert_eq!(taken.tick_interval, TICK_INTERVAL_DEFAULT);
        changed.tick_interval = "0s".into();
        assert!(RaftOptions::check(&changed, Severity::Commit).is_err());
    }

    #[test]
    fn a_raft_channel_needs_options_and_consenters() {
        let read = |metadata: &[u8]| RaftMetadata::read(metadata, Severity::Intake);
        assert_eq!(read(&[]), Err(ConsensusMetadataError::NoOptions));
        let no_consenters = ConfigMetadata {
            consenters: vec![],
            options: Some(options()),
        };
        assert_eq!(
            read(&no_consenters.encode_to_vec()),
            Err(ConsensusMetadataError::NoConsenters)
        );
    }
}
