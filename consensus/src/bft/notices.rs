//! Process log of a BFT chain. Scripts search for these texts, so logger, level, text and the last field follow
//! `docs/spec/bft.md` §7.

use bytes::Bytes;
use protos::duration::GoDuration;
use protos::{ChannelId, ConsenterId};
use tokio::time::Instant;

use self::messages::describe;
use super::core::Notice;
use crate::driver::block_log_limiter::BlockLogLimiter;

mod messages;
#[cfg(test)]
mod tests;

const CHAIN: &str = "orderer.consensus.smartbft.chain";
const CONSENSUS: &str = "orderer.consensus.smartbft.consensus";
const VERIFIER: &str = "orderer.consensus.smartbft.verifier";

/// The logger of one channel.
#[derive(Debug)]
pub(super) struct Notices {
    channel: ChannelId,
    own: u64,
    started_at: Instant,
    decisions: BlockLogLimiter,
    /// The most recent sequence, and whether it is logged.
    sequence: Option<(u64, bool)>,
}

/// Logs one line. `in "name"` sets the function name that scripts expect before the text.
macro_rules! log {
    ($notices:ident $level:ident $logger:ident $(in $function:literal)?: $($text:tt)+) => {
        tracing::$level!(target: $logger, $(function = $function,)? channel = %$notices.channel, $($text)+)
    };
}

impl Notices {
    pub(super) fn new(channel: ChannelId, own: ConsenterId) -> Self {
        Self {
            channel,
            own: own.0,
            started_at: Instant::now(),
            decisions: BlockLogLimiter::default(),
            sequence: None,
        }
    }

    pub(super) fn serving(&self) {
        log!(self info CHAIN: "SmartBFT-v3 is now servicing chain");
    }

    /// A channel may decide hundreds of blocks per second. Only some are logged, each with all of its lines.
    fn logs_sequence(&mut self, sequence: u64) -> bool {
        if let Some((last, is_logged)) = self.sequence
            && last == sequence
        {
            return is_logged;
        }
        let suppressed = self.decisions.admit(self.started_at.elapsed());
        if let Some(count) = suppressed.filter(|count| *count > 0) {
            log!(self info CONSENSUS: "{count} more decisions since the last logged decision");
        }
        self.sequence = Some((sequence, suppressed.is_some()));
        suppressed.is_some()
    }

    pub(super) fn notice(&mut self, notice: &Notice) {
        let is_logged = match notice {
            Notice::Prepared { sequence }
            | Notice::QuorumPrepared { sequence }
            | Notice::Decided { sequence } => self.logs_sequence(*sequence),
            Notice::Delivering { .. } => self.sequence.is_none_or(|(_, is_logged)| is_logged),
            _ => true,
        };
        if is_logged {
            self.write(notice);
        }
    }

    fn write(&self, notice: &Notice) {
        let own = self.own;
        match notice {
            Notice::Proposing { view, sequence } => {
                log!(self debug CONSENSUS: "Proposing proposal sequence {sequence} in view {view}");
            }
            Notice::ConfigAdvanced { from, to } => log!(self info CONSENSUS:
                "Skipping verifying prev commit signatures due to verification sequence advancing from {from} to {to}"),
            Notice::Prepared { sequence } => {
                log!(self info CONSENSUS: "Processed proposal with seq {sequence}");
            }
            Notice::QuorumPrepared { sequence } => {
                log!(self info CONSENSUS: "Processed prepares for proposal with seq {sequence}");
            }
            Notice::Decided { sequence } => {
                log!(self info CONSENSUS: "{own} processed commits for proposal with seq {sequence}");
                log!(self info CONSENSUS: "Deciding on seq {sequence}");
                log!(self info CONSENSUS: "Sequence: {sequence}-->{}", sequence.saturating_add(1));
            }
            Notice::Delivering {
                number,
                transactions,
                metadata_bytes,
                signers,
            } => log!(self info CHAIN:
                "Delivering proposal, writing block {number} with {transactions} transactions and metadata of total \
                 size {metadata_bytes} with signatures from [{}] to the ledger, node id {own}",
                signers.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(" ")),
            Notice::BadProposal { from, reason } => {
                log!(self warn CONSENSUS: "{own} received bad proposal from {from}: {reason}");
            }
            Notice::ViewStarted {
                view,
                sequence,
                decisions,
                leader,
                leads,
            } => {
                let role = if *leads { "leader" } else { "follower" };
                log!(self info CONSENSUS: "Changing to {role} role, current view: {view}, current leader: {leader}");
                log!(self info CONSENSUS in "startView":
                    "Starting view with number {view}, sequence {sequence}, and decisions {decisions}");
            }
            Notice::LeaderLost { leader } => {
                log!(self warn CONSENSUS: "Lost all connections, complaining about leader: {leader}");
            }
            Notice::LeaderSilent { leader, timeout } => {
                let timeout = GoDuration::from_nanos(i64::try_from(timeout.as_nanos()).unwrap_or(i64::MAX));
                log!(self warn CONSENSUS:
                    "Heartbeat timeout ({timeout}) from {leader} expired; it has sent nothing since");
                log!(self warn CONSENSUS: "Heartbeat timeout expired, complaining about leader: {leader}");
            }
            Notice::LeaderSlow { leader, delay } => log!(self warn CONSENSUS:
                "Leader {leader} has delayed pending requests by {delay:.0?} in total, complaining about it; next: \
                 if its links or its disk are slow, raise RequestComplainTimeout"),
            Notice::ViewChangeStarted { last_view } => {
                log!(self debug CONSENSUS: "Node {own} started view change, last view is {last_view}");
            }
            Notice::ViewChangeTimedOut { view } => {
                log!(self debug CONSENSUS: "Node {own} got a view change timeout, the current view is {view}");
            }
            Notice::ViewChanged { view } => log!(self debug CONSENSUS: "ViewChanged, the new view is {view}"),
            Notice::ViewLearned { view } => {
                log!(self debug CONSENSUS: "Node {own} was informed of a new view {view}");
            }
            Notice::RequestsRemoved(requests) => {
                for request in requests {
                    log!(self debug CONSENSUS in "deleteRequest": "Removed request {request} from request pool");
                }
            }
            Notice::ForwardingLate { request, to } => log!(self info CONSENSUS:
                "Request {request} timeout expired, forwarding request to leader: {to}"),
            Notice::RequestTimedOut { request, leader } => log!(self warn CONSENSUS:
                "Request {request} leader-forwarding timeout expired, complaining about leader: {leader}"),
            Notice::Dropped { count, reason } => {
                log!(self warn CHAIN: "{count} submissions dropped: {reason}");
            }
            Notice::GivenUp { count, reason } => log!(self warn CHAIN:
                "Abandoned {count} accepted envelopes that were not found in any block: {reason}"),
            Notice::Restored { waiting } => log!(self info CHAIN:
                "Resuming with {waiting} envelopes that were accepted before the last shutdown"),
            Notice::SyncStarted => log!(self debug CHAIN: "BFT Sync initiated"),
            Notice::SyncFinished { fetched, first, last } => log!(self info CHAIN:
                "Finished synchronizing with cluster, fetched {fetched} blocks, starting from block [{first}], up until \
                 and including block [{last}]"),
            Notice::Evicted { number } => {
                log!(self info CONSENSUS: "Evicted in reconfiguration, shutting down");
                log!(self warn CHAIN: "Block [{number}] removed this node from the consenter set");
            }
            Notice::TypeChanged { number, kind } => log!(self info CHAIN:
                "Block [{number}] changes the consensus type to {kind}: stopping this chain"),
            Notice::Refused { from, reason } => {
                log!(self debug CONSENSUS: "Rejected a message from consenter {from}: {reason}");
            }
            Notice::Incompatible { from, version } => log!(self warn CHAIN:
                "Ignoring consenter {from}, because it speaks version {version} of the BFT protocol; this node \
                 supports versions 0 and 1"),
            Notice::Silent { until } => self.silent(*until),
            Notice::VotesAgain => log!(self info CHAIN: "This member has resumed voting"),
        }
    }

    fn silent(&self, until: u64) {
        log!(self warn CHAIN:
            "This member has no usable log and may have lost earlier votes: it will resume voting once \
             the other members have decided sequence {until} or changed the view. If the channel is \
             idle, send envelopes until then. If the other members have no quorum, see `orderer ledger \
             accept-copy --help`");
    }

    pub(super) fn received(&self, from: ConsenterId, payload: &Bytes) {
        log!(self debug CHAIN: "Message from {from}");
        // `describe` runs only if the level is enabled.
        log!(self debug CONSENSUS: "{} got message from {from}: {}", self.own, describe(payload));
    }

    pub(super) fn received_request(&self, from: ConsenterId) {
        log!(self debug CHAIN: "HandleRequest from {from}");
    }

    /// Logs why a forwarded or proposed envelope is invalid.
    pub(super) fn invalid_entry(&self, reason: &str) {
        log!(self debug VERIFIER: "{reason}");
    }

    pub(super) fn stopped(&self) {
        log!(self info CHAIN: "BFT chain stopped");
    }
}
