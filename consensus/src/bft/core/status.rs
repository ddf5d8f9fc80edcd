//! Read-only queries on the core.

use protos::{BlockNumber, ConsenterId, Envelope, Height};

use super::BftCore;
use super::accepted::Phase;
use super::liveness::UNANSWERED_TICKS;
use super::shutdown::RunState;
use super::step::Snapshot;
use crate::bft::request::RequestId;
use crate::chain::{ClusterStatus, LEADER_DOES_NOT_HEAR};
use crate::consenter::Members;
use crate::driver::backlog_limit::BacklogState;
use crate::meter::{BftCounts, BftPhase, BftState, ChainLoad};
use crate::saving::Unordered;
use crate::wal::SavedEnvelope;

/// The running view of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ViewStatus {
    pub view: u64,
    /// The next sequence to decide.
    pub sequence: u64,
    /// Decisions in this view so far.
    pub decisions: u64,
    pub leader: ConsenterId,
    /// The member does not vote, because it waits for the next view or may have forgotten votes.
    pub is_stopped: bool,
}

impl BftCore {
    pub(super) fn snapshot(&self) -> Snapshot {
        let decided = self.ledger.last().latest_sequence;
        Snapshot {
            own: self.members.own(),
            running: self.views.running(),
            current: self.views.current(),
            decided,
            reported_sequence: decided.saturating_add(u64::from(!self.views.has_decided())),
            leader: self.members.config().leader(self.views.running()),
            is_silent: self.silence.is_some(),
            is_missing_blocks: decided < self.log.decided_at_start(),
        }
    }

    /// Whether a request may be submitted now.
    pub fn accepts(&self) -> bool {
        let (queue, config) = (self.pool.queue(), self.members.config());
        *self.shutdown.state() == RunState::Running
            && queue.has_capacity(self.members.own(), config, &self.limits)
            // Postponed requests do not count, or a full pool could never leave maintenance mode.
            && queue.share_of(self.members.own()).count + self.pool.undecided() < config.pool_size
            && queue.has_ticket_capacity(config)
    }

    /// Whether a request is pending or in a recent block, so that forwarding it to this member has no effect.
    pub fn knows(&self, id: &RequestId) -> bool {
        self.pool.knows(id)
    }

    /// The lowest height that a client may state with an envelope.
    pub fn horizon(&self) -> Height {
        self.pool.history().horizon()
    }

    pub(crate) fn height(&self) -> Height {
        Height(self.ledger.tip().number.next().0)
    }

    /// The size of the largest consensus message that members can send under the current config.
    pub fn message_bytes_max(&self) -> usize {
        self.ledger.limits(self.members.config()).message_bytes_max()
    }

    pub fn status(&self) -> ClusterStatus {
        let (state, Members { ids, active }) = (self.snapshot(), self.members());
        ClusterStatus {
            id: state.own,
            quorum: self.members.config().quorum(),
            term: state.running,
            leader: state.is_in_view().then_some(state.leader),
            is_led_by_fabric: false,
            lacks_holder: false,
            incompatible: self.members.incompatible(),
            answering: (!state.is_in_view()).then_some(active.len()),
            trouble: self.diagnose(active.len()),
            members: ids,
            active,
        }
    }

    /// Explains why this member cannot vote, or why the channel is not ordering blocks.
    fn diagnose(&self, active: usize) -> Option<String> {
        let (state, config) = (self.snapshot(), self.members.config());
        let (all, quorum) = (config.members.len(), config.quorum());
        let incompatible = self.members.incompatible().len();
        if incompatible > 0 && active < quorum {
            return Some(format!(
                "{incompatible} of {all} consenters speak an unsupported version of the BFT protocol, and the others \
                 that respond are not a quorum"
            ));
        }
        if state.is_silent {
            return Some(silence_advice(all, quorum));
        }
        if !state.is_in_view() {
            let (view, leader) = (state.current, self.next_leader());
            return Some(format!(
                "waiting for consenter {leader} to start view {view}, which requires {quorum} consenters"
            ));
        }
        // Right after startup, no member has sent a message yet.
        let is_known = self.now > self.members.activity_ticks();
        // Without messages from a quorum, the leader is more likely down than unreachable.
        let is_isolated = is_known && self.members.summary(self.now).active.len() < quorum;
        if !is_isolated && self.is_cut_off_from_leader() {
            return Some(LEADER_DOES_NOT_HEAR.to_owned());
        }
        if is_known && active < quorum {
            return Some(format!(
                "{active} of {all} consenters are responding, {quorum} are needed"
            ));
        }
        let is_behind = !self.lag.has_caught_up(&self.members) || self.liveness.is_stalled(state.own);
        is_behind.then(|| match self.behind() {
            0 => format!(
                "comparing this member's height with the other consenters, which requires {quorum} of {all}"
            ),
            behind => format!(
                "fetching {behind} blocks that other consenters have; next: if this persists, check this \
                 node's log for failed fetches"
            ),
        })
    }

    /// Whether the leader of the running view does not respond to this member. A leader that has failed is normally
    /// replaced after one heartbeat timeout, so a longer silence means that the other members still follow it. The
    /// timeout is never extended here, because operators rely on the documented time.
    fn is_cut_off_from_leader(&self) -> bool {
        let state = self.snapshot();
        let silence = 2 * self.members.activity_ticks();
        let since = self.now.saturating_sub(silence);
        // The monitor restarts with the view, because a config can make a member the leader before it has sent anything.
        let is_silent = self.monitor.is_leader_timed_out(silence, self.now)
            && !self.members.is_seen_since(state.leader, since);
        state.is_in_view() && (is_silent || self.liveness.is_unheard_by(state.leader))
    }

    /// Whether the members that do not respond to this one are a quorum. They may then follow a leader that this member
    /// does not know, even if it is between views or considers itself the leader.
    fn is_cut_off_from_quorum(&self) -> bool {
        // The first request follows a fault within half a timeout.
        let silence = 3 * self.members.activity_ticks() / 2 + UNANSWERED_TICKS;
        self.liveness.silent_for(silence, self.now) >= self.members.config().quorum()
    }

    /// Whether this member must refuse envelopes. The leader alone cannot cause that, because it may be Byzantine, and
    /// other members would pass the envelopes on.
    pub fn is_unheard(&self) -> bool {
        let config = self.members.config();
        let silent = self.liveness.silent_for(self.members.activity_ticks(), self.now);
        let lacks_quorum = config.members.len() < silent + config.quorum();
        (lacks_quorum && self.is_cut_off_from_leader()) || self.is_cut_off_from_quorum()
    }

    /// Whether this member has been level with a quorum, has all blocks that f+1 members are known to have, and has applied their configs.
    pub(super) fn is_current(&self) -> bool {
        let is_level = self.lag.has_caught_up(&self.members) && self.behind() == 0;
        is_level && !self.sync.is_fetching() && !self.snapshot().is_missing_blocks
    }

    /// Whether another member leads, a quorum has just responded, and no proposal is stuck. A leader that holds an overdue
    /// request stops its heartbeats, and is then late.
    pub(super) fn is_leader_working(&self) -> bool {
        let (state, config) = (self.snapshot(), self.members.config());
        let window = 2 * self.limits.state_request_ticks;
        let is_active = |id: &ConsenterId| self.members.is_seen_since(*id, self.now.saturating_sub(window));
        let active = self.members().active.into_iter().filter(is_active).count();
        let has_leader = !state.is_leader() && !self.monitor.is_leader_late(config, self.now);
        let is_stuck = self.round.accepted().is_some() && self.monitor.block_age(self.now) > window;
        let is_level = self.lag.behind(state, self.round.votes(), &self.members) <= 1;
        has_leader && is_active(&state.leader) && active >= config.quorum() && is_level && !is_stuck
    }

    fn behind(&self) -> u64 {
        let behind = self
            .lag
            .behind(self.snapshot(), self.round.votes(), &self.members);
        behind.max(self.ledger.is_writing().into())
    }

    /// Member ids in the order of the current config, and the members that participate. A member that has left the
    /// running view responds, but does not count towards its quorum.
    pub fn members(&self) -> Members {
        let mut members = self.members.summary(self.now);
        let liveness = &self.liveness;
        members
            .active
            .retain(|id| !liveness.is_unheard_by(*id) && !liveness.is_stalled(*id));
        if self.snapshot().is_in_view() {
            for departed in self.views.departed(self.members.config(), self.now) {
                members.active.retain(|id| *id != departed);
            }
        }
        members
    }

    pub fn load(&self) -> ChainLoad {
        let own = self.pool.queue().share_of(self.members.own());
        ChainLoad {
            mailbox_bytes: 0,
            pending: (own.count + self.pool.undecided() + self.pool.postponed()) as u64,
            pending_bytes: own.bytes as u64,
            behind: self.behind(),
        }
    }

    /// Counts the ordered requests of the whole channel, because all members usually hold the same requests.
    pub(crate) fn backlog(&self) -> BacklogState {
        let (own, config) = (
            self.pool.queue().share_of(self.members.own()),
            self.members.config(),
        );
        BacklogState {
            pending: own.count as u64,
            ordered: self.pool.ordered(),
            fills_two_batches: own.count / 2 >= config.batch_count_max
                || own.bytes / 2 >= config.batch_bytes_max,
            // A member must also hold the requests that others have in flight, or it verifies them in the proposal.
            fills_pipeline: false,
        }
    }

    /// The bytes that this channel is about to send over the links. A channel that does not order its requests sends none.
    pub fn link_backlog(&self) -> usize {
        let is_ordering = self.snapshot().is_in_view() && !self.forwarder.has_overdue();
        if is_ordering { self.pool.queue().bytes() } else { 0 }
    }

    pub fn state(&self) -> BftState {
        let (state, view) = (self.snapshot(), self.view());
        let accepted = self.round.accepted_at(state.position());
        BftState {
            view: view.view,
            leader: view.leader.0,
            sequence: view.sequence,
            decisions: view.decisions,
            phase: match accepted.map(|accepted| accepted.phase) {
                _ if !state.is_in_view() => BftPhase::AwaitingView,
                None => BftPhase::AwaitingProposal,
                Some(Phase::LoggingProposal(_) | Phase::Preparing) => BftPhase::Proposed,
                Some(Phase::LoggingCommit(_) | Phase::Committing) => BftPhase::Prepared,
            },
            committed_view: state.current,
            asked_view: self.views.requested(),
            proposed: self.round.batch_size() as u64,
            waiting: self.pool.queue().len() as u64,
            counts: BftCounts {
                requests: self.pool.queue().added(),
                ..self.counts
            },
        }
    }

    pub fn view(&self) -> ViewStatus {
        let state = self.snapshot();
        ViewStatus {
            view: state.running,
            sequence: state.sequence(),
            decisions: self.ledger.next_metadata(state.running).decisions_in_view,
            leader: state.leader,
            is_stopped: !state.is_in_view() || state.is_silent,
        }
    }
}

impl Unordered for BftCore {
    /// Requests leave the pool only when their block is durable.
    fn searched(&self) -> Option<BlockNumber> {
        (*self.shutdown.state() != RunState::Failed).then(|| self.ledger.tip().number)
    }

    fn unordered(&self) -> impl Iterator<Item = SavedEnvelope<&Envelope>> {
        self.pool.to_save()
    }
}

fn silence_advice(members: usize, quorum: usize) -> String {
    const CAUSE: &str = "this member's vote log is incomplete, so earlier votes may have been lost";
    const VOUCH: &str = "stop this node, run `orderer ledger accept-copy`, and start it again";
    if members == quorum {
        return format!(
            "{CAUSE}, and the channel has no quorum without this member; next: if no other member has ever \
             had more blocks, {VOUCH}"
        );
    }
    format!(
        "{CAUSE}: the member resumes voting once the other members have ordered more blocks, usually one or \
         two; next: start any members that are down and, if the channel is idle, send envelopes (ordain \
         broadcast) until this message clears. Do not stop or move another member until then. If fewer than \
         {quorum} members can vote, wait until all members have the same height, then {VOUCH}"
    )
}
