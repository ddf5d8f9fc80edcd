//! Process log of a raft chain. Tools search for these texts, so text, level and the last two fields follow
//! `docs/spec/dropin.md` §2.

use std::time::Duration;

use prost::Message as _;
use protos::duration::GoDuration;
use protos::wire::etcdraft::BlockMetadata;
use protos::{BlockNumber, ChannelId, ConsenterId};

use super::core::Notice;
use crate::consenter::ConsenterMetadata;
use crate::driver::block_log_limiter::BlockLogLimiter;

/// Writes log messages for the Raft events of one channel.
#[derive(Clone, Debug)]
pub(super) struct Notices {
    channel: ChannelId,
    node: u64,
    blocks: BlockLogLimiter,
}

/// Logs with the common fields.
macro_rules! emit {
    ($level:ident, $notices:expr, $($text:tt)+) => {
        tracing::$level!(channel = %$notices.channel, node = $notices.node, $($text)+)
    };
}

impl Notices {
    pub(super) fn new(channel: ChannelId, node: ConsenterId) -> Self {
        Self {
            channel,
            node: node.0,
            blocks: BlockLogLimiter::default(),
        }
    }

    pub(super) fn notice(&self, notice: &Notice) {
        match notice {
            Notice::LeaderChanged { from, to } => {
                let (from, to) = (number(*from), number(*to));
                emit!(info, self, "Raft leader changed: {from} -> {to}");
            }
            Notice::Leading { tip } => {
                emit!(
                    info,
                    self,
                    "Start accepting requests as Raft leader at block [{}]",
                    tip.0
                );
            }
            Notice::ChannelHasBlocks => emit!(
                info,
                self,
                "The channel has blocks, but this member has no log: it will participate as soon as there is a leader"
            ),
            Notice::VoteRefused(from) => self.vote_refused(*from),
            Notice::VotesFrom { from: 0 } => emit!(
                info,
                self,
                "This member has caught up with the leader's log and can be elected"
            ),
            Notice::VotesFrom { from: u64::MAX } => {
                emit!(
                    info,
                    self,
                    "This member started without a log, and cannot be elected yet"
                );
            }
            Notice::VotesFrom { from } => emit!(
                info,
                self,
                "This member started without a log, and cannot be elected until it has received entry {from}"
            ),
            Notice::QuorumLost => {
                emit!(
                    warn,
                    self,
                    "{:x} stepped down to follower since quorum is not active",
                    self.node
                );
            }
            Notice::NoLeader { members } => {
                emit!(warn, self, "No leader is present, cluster size is {members}");
            }
            Notice::ActiveNodesReceived(ids) => emit!(info, self, "Store ActiveNodes {}", list(ids)),
            Notice::ActiveNodes(ids) => {
                emit!(debug, self, "Current active nodes in cluster are: {}", list(ids));
            }
            Notice::AddressedAs(id) => emit!(
                warn,
                self,
                "Received msg to {}, my ID is probably wrong due to out of date, cowardly halting",
                id.0
            ),
            Notice::Refused {
                from,
                reason,
                is_repeated,
            } => self.refused(*from, reason, *is_repeated),
            Notice::Dropped { reason } => emit!(warn, self, "Submissions dropped: {reason}"),
            Notice::GivenUp { count, reason } => {
                emit!(
                    error,
                    self,
                    "Abandoned {count} accepted envelopes that were not found in any block: {reason}"
                );
            }
            Notice::Restored { waiting } => {
                emit!(
                    info,
                    self,
                    "Resuming with {waiting} envelopes that were accepted before the last shutdown"
                );
            }
            Notice::TransferringLeadership { to } => {
                emit!(info, self, "Transferring leadership to {}", to.0);
            }
            Notice::MembersChanged { voters } => {
                emit!(info, self, "Members of the cluster are now {}", list(voters));
            }
            Notice::CheckpointCreated { block } => {
                emit!(info, self, "Created a checkpoint at block [{}]", block.0);
            }
            Notice::SuspectingEviction { leaderless } => self.suspecting_eviction(*leaderless),
            Notice::Evicted { number } => self.evicted(*number),
            Notice::PulledToEviction => emit!(info, self, "Pulled all blocks up to eviction block."),
            Notice::StillMember { number } => self.still_member(*number),
            Notice::UnusableConfig { number, reason } => self.unusable_config(*number, reason),
            Notice::TypeChanged { number, kind } => self.type_changed(*number, kind),
        }
    }

    /// Logs why it is still unknown whether the channel exists.
    pub(super) fn channel_unknown(&self, text: &str) {
        emit!(info, self, "{text}");
    }

    fn refused(&self, ConsenterId(from): ConsenterId, reason: &str, is_repeated: bool) {
        if is_repeated {
            emit!(debug, self, "Rejected a message from consenter {from}: {reason}");
        } else {
            emit!(warn, self, "Rejected a message from consenter {from}: {reason}");
        }
    }

    fn type_changed(&self, BlockNumber(block): BlockNumber, kind: &str) {
        emit!(
            info,
            self,
            "Block [{block}] changes the consensus type to {kind}: this chain has stopped ordering and will \
             shut down soon"
        );
    }

    fn suspecting_eviction(&self, leaderless: Duration) {
        let seconds = leaderless.as_secs_f64();
        emit!(
            info,
            self,
            "Suspecting our own eviction from the channel for {seconds:.1}s"
        );
    }

    fn evicted(&self, BlockNumber(block): BlockNumber) {
        emit!(
            warn,
            self,
            "Detected our own eviction from the channel in block [{block}]"
        );
        emit!(info, self, "Periodic check is stopping.");
    }

    fn still_member(&self, BlockNumber(block): BlockNumber) {
        emit!(info, self, "Still a member as of config block [{block}]");
    }

    fn unusable_config(&self, BlockNumber(block): BlockNumber, reason: &str) {
        emit!(warn, self, "Cannot use the config in block [{block}]: {reason}");
    }

    pub(super) fn tick_overridden(&self, interval: Duration) {
        let interval = GoDuration::from_nanos(i64::try_from(interval.as_nanos()).unwrap_or(i64::MAX));
        emit!(
            info,
            self,
            "TickIntervalOverride is set, overriding channel configuration tick interval to {interval}"
        );
    }

    fn vote_refused(&self, from: ConsenterId) {
        emit!(
            warn,
            self,
            "Rejected a vote request from consenter {}: this member has no log and may have lost the \
             record of an earlier vote. Start the consenters that are down; once there is a leader, \
             remove this member from the channel and add it again. If no leader is elected although all \
             consenters are running, see `orderer ledger allow-vote --help`",
            from.0
        );
    }

    pub(super) fn options_applied(&self, tick: Duration, election_timeout: Duration) {
        emit!(
            info,
            self,
            "Applied new Raft options: tick interval {tick:?}, election timeout {election_timeout:?}"
        );
    }

    pub(super) fn slow_disk(&self, taken: Duration) {
        let seconds = taken.as_secs_f64();
        emit!(
            warn,
            self,
            "WAL sync took {seconds:.1}s, more than half of the election timeout: the disk is too slow"
        );
    }

    /// Logs that a block is being written. `now` is the time elapsed since a fixed reference point.
    pub(super) fn writing(&mut self, number: BlockNumber, metadata: &ConsenterMetadata, now: Duration) {
        let Some(suppressed) = self.blocks.admit(now) else {
            return;
        };
        let metadata = BlockMetadata::decode(metadata.0.clone()).unwrap_or_default();
        let more = match suppressed {
            0 => String::new(),
            count => format!(", {count} more since the last message"),
        };
        emit!(
            info,
            self,
            "Writing block [{number}] (Raft index: {}) to ledger{more}",
            metadata.raft_index
        );
    }

    pub(super) fn stopped(&self) {
        emit!(info, self, "Raft node stopped");
    }
}

/// 0 stands for no leader.
fn number(id: Option<ConsenterId>) -> u64 {
    id.map_or(0, |id| id.0)
}

/// Formats ids as `[1 2 3]`.
fn list(ids: &[ConsenterId]) -> String {
    let ids: Vec<_> = ids.iter().map(|id| id.0.to_string()).collect();
    format!("[{}]", ids.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::logged;

    fn log_lines(emit: impl FnOnce(&Notices)) -> Vec<String> {
        let notices = Notices::new(ChannelId::parse("ch1").unwrap(), ConsenterId(26));
        let logged = logged(|| emit(&notices));
        logged.into_iter().map(|(_, line)| line).collect()
    }

    #[test]
    fn log_lines_match_texts_that_tools_expect() {
        let id = ConsenterId;
        for (notice, expected) in [
            (
                Notice::LeaderChanged {
                    from: None,
                    to: Some(id(1)),
                },
                "INFO Raft leader changed: 0 -> 1 channel=ch1 node=26",
            ),
            (
                Notice::LeaderChanged {
                    from: Some(id(3)),
                    to: None,
                },
                "INFO Raft leader changed: 3 -> 0 channel=ch1 node=26",
            ),
            (
                Notice::Leading { tip: BlockNumber(7) },
                "INFO Start accepting requests as Raft leader at block [7] channel=ch1 node=26",
            ),
            (
                Notice::QuorumLost,
                "WARN 1a stepped down to follower since quorum is not active channel=ch1 node=26",
            ),
            (
                Notice::NoLeader { members: 2 },
                "WARN No leader is present, cluster size is 2 channel=ch1 node=26",
            ),
            (
                Notice::ActiveNodesReceived(vec![id(1), id(4), id(2)]),
                "INFO Store ActiveNodes [1 4 2] channel=ch1 node=26",
            ),
            (
                Notice::ActiveNodes(vec![id(2), id(3)]),
                "DEBUG Current active nodes in cluster are: [2 3] channel=ch1 node=26",
            ),
            (
                Notice::AddressedAs(id(5)),
                "WARN Received msg to 5, my ID is probably wrong due to out of date, cowardly halting channel=ch1 \
                 node=26",
            ),
        ] {
            assert_eq!(log_lines(|notices| notices.notice(&notice)), [expected]);
        }
    }

    #[test]
    fn block_log_lines_are_rate_limited() {
        let metadata = BlockMetadata {
            raft_index: 9,
            ..BlockMetadata::default()
        };
        let metadata = ConsenterMetadata(metadata.encode_to_vec().into());
        let lines = log_lines(|notices| {
            let mut notices = notices.clone();
            for number in 0..100 {
                notices.writing(BlockNumber(number), &metadata, Duration::from_millis(900));
            }
            notices.writing(BlockNumber(100), &metadata, Duration::from_millis(1900));
        });
        let logged = |number: u64, more: &str| {
            format!("INFO Writing block [{number}] (Raft index: 9) to ledger{more} channel=ch1 node=26")
        };
        let mut expected: Vec<_> = (0..5).map(|number| logged(number, "")).collect();
        expected.push(logged(100, ", 95 more since the last message"));
        assert_eq!(lines, expected);
    }

    #[test]
    fn eviction_log_lines_appear_in_order() {
        let lines = log_lines(|notices| {
            notices.suspecting_eviction(Duration::from_millis(10_040));
            notices.evicted(BlockNumber(1));
            notices.notice(&Notice::PulledToEviction);
            notices.stopped();
        });
        let expected = [
            "INFO Suspecting our own eviction from the channel for 10.0s channel=ch1 node=26",
            "WARN Detected our own eviction from the channel in block [1] channel=ch1 node=26",
            "INFO Periodic check is stopping. channel=ch1 node=26",
            "INFO Pulled all blocks up to eviction block. channel=ch1 node=26",
            "INFO Raft node stopped channel=ch1 node=26",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn tick_override_is_logged_as_go_duration() {
        let lines = log_lines(|notices| notices.tick_overridden(Duration::from_millis(642)));
        let expected = "INFO TickIntervalOverride is set, overriding channel configuration tick interval to 642ms channel=ch1 \
             node=26";
        assert_eq!(lines, [expected]);
    }
}
