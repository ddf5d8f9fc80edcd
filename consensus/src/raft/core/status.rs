//! Read-only queries: status for operators, load, and whether submissions are accepted.

use protos::{BlockNumber, ConsenterId, Envelope};

use super::RaftCore;
use super::active::Absence;
use super::context::view;
use super::forwarding::Forwarder;
use super::shutdown::RunState;
use super::voting::VotingStatus;
use crate::chain::ClusterStatus;
use crate::consenter::Members;
use crate::driver::backlog_limit::BacklogState;
use crate::meter::ChainLoad;
use crate::saving::Unordered;
use crate::ticket::TicketId;
use crate::wal::SavedEnvelope;

/// Whether the chain accepts submissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intake {
    Open,
    /// Callers wait: the limit of pending envelopes is reached.
    Paused,
    NoLeader {
        reason: String,
        /// The quorum is lost, or the leader does not count this member, so waiting is unlikely to help.
        known_lost: bool,
    },
}

impl Unordered for RaftCore {
    fn searched(&self) -> Option<BlockNumber> {
        (self.state != RunState::Failed).then(|| self.apply.seen())
    }

    fn unordered(&self) -> impl Iterator<Item = SavedEnvelope<&Envelope>> {
        self.pending.to_save()
    }

    fn held_through(&self) -> TicketId {
        if self.software.lacks_holder(view!(self)) {
            return TicketId(u64::MAX);
        }
        self.pending.held_through()
    }
}

impl RaftCore {
    pub fn status(&self) -> ClusterStatus {
        ClusterStatus {
            id: self.node.id(),
            members: self.members.ids().to_vec(),
            quorum: configtx::raft::quorum(self.members.ids().len()),
            term: self.node.term(),
            leader: self.node.leader(),
            is_led_by_fabric: self.is_led_by_fabric(),
            lacks_holder: self.software.lacks_holder(view!(self)),
            incompatible: Vec::new(),
            active: self.active.members(view!(self), &self.tracker),
            answering: self
                .node
                .leader()
                .is_none()
                .then(|| self.tracker.responsive(view!(self)).len()),
            trouble: self.problem(),
        }
    }

    /// Member ids in the order of the current config, and those known to be active.
    pub fn members(&self) -> Members {
        Members {
            ids: self.members.ids().to_vec(),
            active: self.active.members(view!(self), &self.tracker),
        }
    }

    /// Returns true if this member is the leader.
    pub fn leads(&self) -> bool {
        self.leadership.leads()
    }

    fn is_led_by_fabric(&self) -> bool {
        let leader = self.node.leader();
        leader.is_some_and(|leader| !self.software.runs_ordain(leader))
    }

    /// Whether readers should move to another node, because this member has lacked a leader for longer than a short
    /// election. With one or two members, the loss of a leader is only logged (`docs/spec/behaviour.md` §5.8).
    pub(crate) fn has_outage(&self) -> bool {
        self.members.ids().len() > 2 && self.tracker.has_outage(view!(self))
    }

    /// Returns the index and term of the newest entry that this member considers committed.
    pub fn committed_entry(&self) -> (u64, u64) {
        self.node.committed_entry()
    }

    /// Returns the members whose votes count in this member's election, or `None` if it is not campaigning.
    pub fn election_voters(&self) -> Option<&[ConsenterId]> {
        self.node.is_campaigning().then(|| self.node.voters())
    }

    /// Returns the last index that this leader counts for `other`, if `other` votes although its log ends before it.
    pub fn miscounted_index(&self, other: &Self) -> Option<u64> {
        let counted = self.node.matched(other.node.id());
        let votes = other.voting.status() == VotingStatus::Voter && other.state.is_active();
        // A later leader may truncate the log.
        let is_binding = self.node.leads() && other.node.term() <= self.node.term();
        (votes && is_binding && other.node.last_index() < counted).then_some(counted)
    }

    /// The number of batches that are cut and not yet proposed.
    pub(crate) fn queued_batches(&self) -> usize {
        self.leadership.queued_batches()
    }

    /// Whether envelopes are waiting in the leader's cutter.
    pub(crate) fn has_pending_batch(&self) -> bool {
        self.leadership.has_pending_batch()
    }

    /// Whether this member is a follower whose blocks may wait for the ledger without holding up later ones.
    pub(crate) fn may_defer_blocks(&self) -> bool {
        self.state == RunState::Running && !self.leads() && self.apply.has_few_writes(&self.settings.limits)
    }

    /// Pending work. Iterates over the queues, so do not call it for each event.
    pub fn load(&self) -> ChainLoad {
        ChainLoad {
            mailbox_bytes: 0,
            pending: self.pending.len() as u64,
            pending_bytes: self.pending.bytes() as u64,
            // A single member has no replication lag.
            behind: if self.node.is_single_voter() {
                0
            } else {
                self.apply.behind().max(self.tracker.lag.blocks(view!(self)))
            },
        }
    }

    /// Counts only this node's envelopes, because each node has its own backlog.
    pub fn backlog(&self) -> BacklogState {
        let (count, limits) = (self.pending.due_len(), self.config.batch.limits);
        let bytes = self.pending.bytes() - self.pending.postponed_bytes();
        let batches = (count / limits.max_message_count()).max(bytes / limits.preferred_max_bytes());
        // A follower's envelopes need a second round trip.
        let in_flight_max = self.settings.appends_max * if self.leads() { 1 } else { 2 };
        // Another implementation gets a lost envelope again only after a long wait, during which it would occupy the pipeline.
        let retransmits = !self.is_led_by_fabric();
        BacklogState {
            pending: count as u64,
            ordered: self.pending.end() - self.pending.len() as u64,
            fills_two_batches: batches >= 2,
            fills_pipeline: retransmits && batches.min(count) > in_flight_max,
        }
    }

    /// The number of envelopes that this member holds for others.
    pub fn held(&self) -> usize {
        self.held.count()
    }

    /// Messages rejected since the start.
    pub fn refused(&self) -> u64 {
        self.refusals.count()
    }

    /// True while a submission may be offered.
    pub fn accepts(&self) -> bool {
        self.state == RunState::Running && self.has_capacity()
    }

    /// Whether envelopes forwarded by other implementations are accepted. Also true during shutdown, since their
    /// clients have already received a response.
    pub fn has_capacity(&self) -> bool {
        // A queue that was full when maintenance mode began must still admit the update that ends it.
        self.pending.bytes() - self.pending.postponed_bytes() < view!(self).pending_bytes_max()
    }

    pub fn intake(&self) -> Intake {
        if self.node.leader().is_none() {
            let (reason, known_lost) = self.tracker.no_leader_reason(view!(self));
            let reason = self.problem().unwrap_or(reason);
            return Intake::NoLeader { reason, known_lost };
        }
        if let Some(reason) = self.outsider_reason() {
            return Intake::NoLeader {
                reason: reason.to_owned(),
                known_lost: self.active.absence(view!(self)) == Some(Absence::Unheard),
            };
        }
        // A member forwards nothing during a fetch, so no other member would hold its envelopes.
        if self.apply.is_pulling() && !self.software.lacks_holder(view!(self)) {
            return Intake::NoLeader {
                reason: "this node is fetching blocks from other orderers".to_owned(),
                known_lost: self.active.absence(view!(self)).is_some(),
            };
        }
        if self.accepts() {
            return Intake::Open;
        }
        Intake::Paused
    }

    /// Whether this member has applied all that its leader is known to have committed.
    pub(super) fn is_current(&self) -> bool {
        let (view, lag) = (view!(self), &self.tracker.lag);
        let has_commit = lag.problem(view).is_none() && lag.blocks(view) == 0;
        Forwarder::target(view).is_some() && !self.apply.is_held() && has_commit
    }

    /// Whether an envelope that this member has not seen in a block is really missing, and not merely late.
    pub(super) fn is_in_touch_with_leader(&self) -> bool {
        let participates = self.outsider_reason().is_none() && self.active.absence(view!(self)).is_none();
        participates && self.tracker.lag.blocks(view!(self)) == 0
    }

    /// Explains why this node's envelopes would not be ordered even though there is a leader.
    fn outsider_reason(&self) -> Option<&'static str> {
        if !self.members.ids().contains(&self.node.id()) {
            return Some("this node is no longer a consenter of the channel");
        }
        if self.active.may_be_unheard(view!(self))
            || self.active.absence(view!(self)) == Some(Absence::Unheard)
        {
            return Some(Absence::Unheard.reason());
        }
        let has_log = self.voting.status() == VotingStatus::Voter || Forwarder::target(view!(self)).is_some();
        (!has_log).then_some("this member has no log yet")
    }

    /// Explains why this member cannot vote, or why the channel is not ordering blocks.
    fn problem(&self) -> Option<String> {
        if let RunState::RecordingLoss { reason, .. } = &self.state {
            return Some(reason.clone());
        }
        let is_led = self.node.leader().is_some();
        let absence = self.active.absence(view!(self)).filter(|_| is_led);
        // The other states last as long as the member is not heard, so they would hide the cause.
        if let Some(cause) = absence.filter(|absence| *absence != Absence::Stalled) {
            return Some(cause.reason().to_owned());
        }
        if self.apply.is_pulling() {
            return Some("fetching blocks from other orderers".to_owned());
        }
        if let Some(from) = self.voting.refused_vote() {
            return Some(format!(
                "this member refused to vote for {} because it has no log and may have lost the record of an \
                 earlier vote: start the consenters that are down; once there is a leader, remove this \
                 member from the channel and add it again; if no leader is elected although all consenters are \
                 running, see `orderer ledger allow-vote --help`",
                self.members.name(from)
            ));
        }
        let text = match self.voting.status() {
            VotingStatus::CheckingIfNew => {
                "waiting for a majority of the consenters before the first election"
            }
            VotingStatus::CheckingIfRemoved => {
                "the channel was previously removed from this node: the node will rejoin once another \
                 consenter has the channel's earlier blocks, or all other consenters report that they have \
                 no blocks and a majority has joined again; if the consenters have changed, remove the channel \
                 and join with the newest config block"
            }
            VotingStatus::WithoutLog => {
                "the channel has blocks, but this member has no log: it will participate as soon as there is a leader"
            }
            VotingStatus::CommitUnknown if is_led => {
                "this member started without a log and cannot be elected yet: waiting for the leader to send \
                 its commit index with the next block"
            }
            VotingStatus::CommitUnknown => "this member started without a log and is waiting for a leader",
            VotingStatus::CatchingUp(index) => {
                let have = self.node.persisted_index();
                let index = index.max(have + 1); // it also needs an entry of the leader's term
                return Some(format!(
                    "this member started without a log and cannot be elected yet: it has caught up to entry \
                     {have} of {index}"
                ));
            }
            VotingStatus::Voter if is_led => {
                let lag = self.tracker.lag.problem(view!(self));
                return lag.or_else(|| Some(absence?.reason().to_owned()));
            }
            VotingStatus::Voter => return Some(self.tracker.no_leader_reason(view!(self)).0),
        };
        Some(text.to_owned())
    }
}
