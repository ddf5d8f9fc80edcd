//! Process log of a BFT chain. Scripts search for these texts, so logger, level, text and the last field follow
//! `docs/spec/bft.md` §7.

use std::time::Duration;

use bytes::Bytes;
use configtx::duration::GoDuration;
use protos::{ChannelId, ConsenterId};
use tokio::time::Instant;

use self::messages::describe;
use super::core::Notice;
use super::request::RequestInfo;
use crate::block_log_limiter::BlockLogLimiter;

mod messages;
#[cfg(test)]
mod tests;

const CHAIN: &str = "orderer.consensus.smartbft.chain";
const CONSENSUS: &str = "orderer.consensus.smartbft.consensus";
const VERIFIER: &str = "orderer.consensus.smartbft.verifier";

/// Logs for one channel.
#[derive(Debug)]
pub(super) struct Notices {
    channel: ChannelId,
    own: u64,
    began: Instant,
    decisions: BlockLogLimiter,
    /// The sequence that was asked for last, and whether it is logged.
    sequence: Option<(u64, bool)>,
}

macro_rules! say {
    ($level:ident, $logger:ident, $notices:expr, $($text:tt)+) => {
        tracing::$level!(target: $logger, channel = %$notices.channel, $($text)+)
    };
}

/// With the function that scripts expect before the text.
macro_rules! say_in {
    ($function:literal, $level:ident, $logger:ident, $notices:expr, $($text:tt)+) => {
        tracing::$level!(target: $logger, function = $function, channel = %$notices.channel, $($text)+)
    };
}

impl Notices {
    pub(super) fn new(channel: ChannelId, own: ConsenterId) -> Self {
        Self {
            channel,
            own: own.0,
            began: Instant::now(),
            decisions: BlockLogLimiter::default(),
            sequence: None,
        }
    }

    pub(super) fn serving(&self) {
        say!(info, CHAIN, self, "SmartBFT-v3 is now servicing chain");
    }

    pub(super) fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::Proposing { .. }
            | Notice::ConfigAdvanced { .. }
            | Notice::Prepared { .. }
            | Notice::QuorumPrepared { .. }
            | Notice::Decided { .. }
            | Notice::Delivering { .. }
            | Notice::BadProposal { .. } => self.decision(notice),
            Notice::ViewStarted { .. }
            | Notice::LeaderSilent { .. }
            | Notice::ViewChangeStarted { .. }
            | Notice::ViewChangeTimedOut { .. }
            | Notice::ViewChanged { .. }
            | Notice::ViewLearned { .. } => self.view(notice),
            Notice::RequestsRemoved(_)
            | Notice::ForwardingLate { .. }
            | Notice::RequestTimedOut { .. }
            | Notice::Dropped { .. }
            | Notice::GivenUp { .. }
            | Notice::TakenUp { .. } => self.requests(notice),
            Notice::SyncStarted
            | Notice::SyncFinished { .. }
            | Notice::Evicted { .. }
            | Notice::TypeChanged { .. }
            | Notice::Refused { .. }
            | Notice::Silent { .. }
            | Notice::VotesAgain => self.membership(notice),
        }
    }

    /// A channel may decide hundreds of blocks a second: only some of them are logged, each with all of its lines.
    fn logs_sequence(&mut self, sequence: u64) -> bool {
        if let Some((last, is_logged)) = self.sequence
            && last == sequence
        {
            return is_logged;
        }
        let suppressed = self.decisions.admit(self.began.elapsed());
        if let Some(count) = suppressed.filter(|count| *count > 0) {
            say!(
                info,
                CONSENSUS,
                self,
                "{count} more decisions since the last one that is logged"
            );
        }
        let is_logged = suppressed.is_some();
        self.sequence = Some((sequence, is_logged));
        is_logged
    }

    fn decision(&mut self, notice: &Notice) {
        match notice {
            Notice::Proposing { view, sequence } => {
                say!(
                    debug,
                    CONSENSUS,
                    self,
                    "Proposing proposal sequence {sequence} in view {view}"
                );
            }
            Notice::ConfigAdvanced { from, to } => say!(
                info,
                CONSENSUS,
                self,
                "Skipping verifying prev commit signatures due to verification sequence advancing from {from} to {to}"
            ),
            Notice::Prepared { sequence } if self.logs_sequence(*sequence) => {
                say!(info, CONSENSUS, self, "Processed proposal with seq {sequence}");
            }
            Notice::QuorumPrepared { sequence } if self.logs_sequence(*sequence) => {
                say!(
                    info,
                    CONSENSUS,
                    self,
                    "Processed prepares for proposal with seq {sequence}"
                );
            }
            Notice::Decided { sequence } if self.logs_sequence(*sequence) => {
                let own = self.own;
                say!(
                    info,
                    CONSENSUS,
                    self,
                    "{own} processed commits for proposal with seq {sequence}"
                );
                say!(info, CONSENSUS, self, "Deciding on seq {sequence}");
                let next = sequence.saturating_add(1);
                say!(info, CONSENSUS, self, "Sequence: {sequence}-->{next}");
            }
            Notice::Delivering {
                number,
                transactions,
                metadata_bytes,
                signers,
            } if self.sequence.is_none_or(|(_, is_logged)| is_logged) => say!(
                info,
                CHAIN,
                self,
                "Delivering proposal, writing block {number} with {transactions} transactions and metadata of total \
                 size {metadata_bytes} with signatures from {} to the ledger, node id {}",
                list(signers),
                self.own
            ),
            Notice::BadProposal { from, reason } => {
                say!(
                    warn,
                    CONSENSUS,
                    self,
                    "{} received bad proposal from {from}: {reason}",
                    self.own
                );
            }
            _ => {}
        }
    }

    fn view(&self, notice: &Notice) {
        match notice {
            Notice::ViewStarted {
                view,
                sequence,
                decisions,
                leader,
                leads,
            } => {
                let role = if *leads { "leader" } else { "follower" };
                say!(
                    info,
                    CONSENSUS,
                    self,
                    "Changing to {role} role, current view: {view}, current leader: {leader}"
                );
                say_in!(
                    "startView",
                    info,
                    CONSENSUS,
                    self,
                    "Starting view with number {view}, sequence {sequence}, and decisions {decisions}"
                );
            }
            Notice::LeaderSilent { leader, timeout } => {
                let timeout = go_duration(*timeout);
                say!(
                    warn,
                    CONSENSUS,
                    self,
                    "Heartbeat timeout ({timeout}) from {leader} expired; it has sent nothing since"
                );
                say!(
                    warn,
                    CONSENSUS,
                    self,
                    "Heartbeat timeout expired, complaining about leader: {leader}"
                );
            }
            Notice::ViewChangeStarted { last_view } => say!(
                debug,
                CONSENSUS,
                self,
                "Node {} started view change, last view is {last_view}",
                self.own
            ),
            Notice::ViewChangeTimedOut { view } => say!(
                debug,
                CONSENSUS,
                self,
                "Node {} got a view change timeout, the current view is {view}",
                self.own
            ),
            Notice::ViewChanged { view } => {
                say!(debug, CONSENSUS, self, "ViewChanged, the new view is {view}");
            }
            Notice::ViewLearned { view } => {
                say!(
                    debug,
                    CONSENSUS,
                    self,
                    "Node {} was informed of a new view {view}",
                    self.own
                );
            }
            _ => {}
        }
    }

    fn requests(&self, notice: &Notice) {
        match notice {
            Notice::RequestsRemoved(requests) => self.removed(requests),
            Notice::ForwardingLate { request, to } => say!(
                info,
                CONSENSUS,
                self,
                "Request {request} timeout expired, forwarding request to leader: {to}"
            ),
            Notice::RequestTimedOut { request, leader } => say!(
                warn,
                CONSENSUS,
                self,
                "Request {request} leader-forwarding timeout expired, complaining about leader: {leader}"
            ),
            Notice::Dropped { count, reason } => {
                say!(warn, CHAIN, self, "{count} submissions dropped: {reason}");
            }
            Notice::GivenUp { count, reason } => say!(
                warn,
                CHAIN,
                self,
                "Gave up on {count} accepted envelopes that are in no block known to this node: {reason}"
            ),
            Notice::TakenUp { waiting } => say!(
                info,
                CHAIN,
                self,
                "Resuming with {waiting} envelopes that were accepted before the last stop"
            ),
            _ => {}
        }
    }

    fn removed(&self, requests: &[RequestInfo]) {
        for request in requests {
            say_in!(
                "deleteRequest",
                debug,
                CONSENSUS,
                self,
                "Removed request {request} from request pool"
            );
        }
    }

    fn membership(&self, notice: &Notice) {
        match notice {
            Notice::SyncStarted => say!(debug, CHAIN, self, "BFT Sync initiated"),
            Notice::SyncFinished { fetched, first, last } => say!(
                info,
                CHAIN,
                self,
                "Finished synchronizing with cluster, fetched {fetched} blocks, starting from block [{first}], up until \
                 and including block [{last}]"
            ),
            Notice::Evicted { number } => {
                say!(info, CONSENSUS, self, "Evicted in reconfiguration, shutting down");
                say!(
                    warn,
                    CHAIN,
                    self,
                    "Block [{number}] has removed this node from the consenters"
                );
            }
            Notice::TypeChanged { number, kind } => say!(
                info,
                CHAIN,
                self,
                "Block [{number}] changes the consensus type to {kind}: this chain ends"
            ),
            Notice::Refused { from, reason } => {
                say!(
                    debug,
                    CONSENSUS,
                    self,
                    "Refused a message of consenter {from}: {reason}"
                );
            }
            Notice::Silent { until } => say!(
                warn,
                CHAIN,
                self,
                "This member has no usable log and may have forgotten votes: it votes again once the others have \
                 decided sequence {until} or changed the view. On an idle channel, send envelopes until then. If the others \
                 have no quorum, see `orderer ledger accept-copy --help`"
            ),
            Notice::VotesAgain => say!(info, CHAIN, self, "This member votes again"),
            _ => {}
        }
    }

    /// A consensus message of another member.
    pub(super) fn received(&self, from: ConsenterId, payload: &Bytes) {
        say!(debug, CHAIN, self, "Message from {from}");
        // Described only if the line is written.
        say!(
            debug,
            CONSENSUS,
            self,
            "{} got message from {from}: {}",
            self.own,
            describe(payload)
        );
    }

    /// An envelope that another member forwarded.
    pub(super) fn received_request(&self, from: ConsenterId) {
        say!(debug, CHAIN, self, "HandleRequest from {from}");
    }

    /// An envelope, forwarded or in a proposal, that the channel does not take.
    pub(super) fn invalid_entry(&self, reason: &str) {
        say!(debug, VERIFIER, self, "{reason}");
    }

    /// Envelopes that are saved at the end of the chain.
    pub(super) fn left(&self, waiting: usize, when: &str) {
        say!(
            warn,
            CHAIN,
            self,
            "{waiting} accepted envelopes are not in a block yet: the node keeps them and orders them {when}"
        );
    }

    pub(super) fn stopped(&self) {
        say!(info, CHAIN, self, "BFT chain stopped");
    }
}

fn go_duration(duration: Duration) -> GoDuration {
    GoDuration::from_nanos(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
}

/// `[1 2 3]`
fn list(ids: &[ConsenterId]) -> String {
    let ids: Vec<_> = ids.iter().map(|id| id.0.to_string()).collect();
    format!("[{}]", ids.join(" "))
}
