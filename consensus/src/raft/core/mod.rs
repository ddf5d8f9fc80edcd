//! The raft core: a pure function from events to actions for one member of a channel.
//!
//! ```text
//! Submitted ──> pending ──> leader: queue, cutter, propose      Received ──> checked ──> raft
//!                  │        follower: Send to the leader                                  │
//!                  │                                    Persist, Send <── ready <─────────┤
//!                  └── found in a block <── WriteBlock <── apply <── committed <──────────┘
//! Written ──> Resolve, checkpoint      ConfigApplied ──> members, limits, checks again
//! ```
//!
//! Each component owns its state in private fields. It reads shared state through a `View`, and receives any other
//! component that it modifies as a `&mut` parameter.
//!
//! | component | state |
//! |---|---|
//! | `pending` | envelopes of this node until they are seen in a block |
//! | `forwarding`, `inbound` | envelopes forwarded to the leader, and their order on arrival |
//! | `held`, `hold_requests` | envelopes held for other members; the leader's own holder |
//! | `software`, `release_0_8` | what the peers run; forwarding from and to Ordain 0.8.0 |
//! | `lead`, `block_queue`, `ordered` | the leader's queue, cutter and proposals, and the keys in its blocks |
//! | `persist`, `compact` | log writes in flight; checkpoints |
//! | `apply`, `catch_up` | committed entries that become blocks; fetching blocks from other orderers |
//! | `member` | consenter ids |
//! | `voting`, `seen_members` | whether this member may vote; members that have ever participated |
//! | `peer_tracker`, `active`, `refusals` | the leader and the peers; the members that participate; rejected messages |
//! | `failover` | the early election after the connections to the leader are lost |
//! | `halt`, `eviction` | deadlines of a graceful shutdown, and of a removed member |
//! | `lag`, `options` | how far this member is behind its leader; changes of the Raft options |
//! | `invariants` | runtime checks of raft's safety rules |
//!
//! `RaftCore` coordinates the components. This file turns [`event`]s into [`action`]s. The other coordinating modules
//! are `open` (startup), `io` (messages and log writes), `envelopes` (forwarded copies), `ledger` (blocks and configs),
//! `snapshot`, `shutdown` and `status` (read-only queries).

use protos::{ChannelId, ConsenterId};

pub mod action;
mod active;
mod apply;
mod block_queue;
mod catch_up;
mod compact;
mod config_facts;
mod context;
mod envelopes;
pub mod event;
mod eviction;
mod failover;
mod forwarding;
mod halt;
mod held;
mod hold_requests;
mod inbound;
mod invariants;
mod io;
mod lag;
mod lead;
mod ledger;
mod member;
mod open;
mod options;
mod ordered;
mod peer_tracker;
mod pending;
mod persist;
mod refusals;
mod rejoin;
mod release_0_8;
mod resume;
mod seen_members;
mod shutdown;
mod snapshot;
mod software;
mod status;
#[cfg(test)]
mod tests;
mod voting;

pub use action::{Action, Notice};
pub use block_queue::{BlockJob, BuiltBlock};
pub use event::{ActiveConfig, Event, Origin, Start, Tip};
pub use open::OpenError;
pub(super) use resume::find_loss;
pub use status::Intake;

use crate::chain::{Ended, Submission};
use crate::raft::node::{Node, Settings, TickResult};
use crate::saving::Exits;
use crate::support::Revalidate;
use crate::ticket::TicketId;
use active::ActiveList;
use apply::ApplyState;
use compact::Checkpoints;
use context::{Clock, StepContext, view};
use eviction::Eviction;
use failover::Failover;
use forwarding::Forwarder;
use halt::HaltProgress;
use held::HeldEnvelopes;
use hold_requests::HoldRequests;
use inbound::Inbound;
use invariants::{Invariants, ObservedState};
use lead::{Leadership, Proposer};
use member::Membership;
use peer_tracker::PeerTracker;
use pending::PendingQueue;
use persist::LogWrites;
use refusals::Refusals;
use seen_members::SeenMembers;
use shutdown::RunState;
use snapshot::DelayedSnapshot;
use software::PeerSoftware;
use voting::{VotingState, VotingStatus};

/// A member of one raft channel.
#[derive(Debug)]
pub struct RaftCore {
    channel: ChannelId,
    settings: Settings,
    clock: Clock,
    state: RunState,
    halt: HaltProgress,
    eviction: Eviction,
    voting: VotingState,
    seen: SeenMembers,
    node: Node,
    log: LogWrites,
    checkpoints: Checkpoints,
    apply: ApplyState,
    /// Whether appends were dropped because of the backlog, and have not been requested yet.
    has_dropped_appends: bool,
    delayed_snapshot: Option<DelayedSnapshot>,
    config: ActiveConfig,
    /// Members of `config`.
    members: Membership,
    tracker: PeerTracker,
    failover: Failover,
    active: ActiveList,
    refusals: Refusals,
    pending: PendingQueue,
    forwarding: Forwarder,
    inbound: Inbound,
    held: HeldEnvelopes,
    hold_requests: HoldRequests,
    software: PeerSoftware,
    leadership: Leadership,
    invariants: Invariants,
}

impl RaftCore {
    /// Handles an event and appends the resulting actions. `rules` must reflect the current config.
    pub fn step(&mut self, event: Event, rules: &dyn Revalidate, actions: &mut Vec<Action>) {
        let ctx = &mut StepContext {
            rules: Some(rules),
            actions,
        };
        match self.state {
            RunState::Running | RunState::Halting => {
                self.take(event, ctx);
                self.settle(ctx);
            }
            RunState::RecordingLoss { .. } => self.handle_while_recording_loss(&event, ctx),
            RunState::Ended(_) | RunState::Failed => {}
        }
    }

    /// Lets a member that has just started check that its transport reaches the leader. Returns whether the status has
    /// changed.
    pub fn check_connection(&mut self, is_connected: impl Fn(ConsenterId) -> bool) -> bool {
        self.active.check_connection(view!(self), is_connected)
    }

    /// Records which peers run Ordain. A submit stream also reports that, but opens only when it is needed.
    pub(crate) fn identify_peers(&mut self, runs_ordain: impl Fn(ConsenterId) -> bool) {
        for id in self.tracker.ids() {
            self.software.set_runs_ordain(id, runs_ordain(id));
        }
    }

    /// Returns the saved envelopes that have left this member since the last call.
    pub fn take_exits(&mut self) -> Exits {
        std::mem::take(&mut self.pending.exits)
    }

    /// After a log loss, the core stops once the loss is persisted or a halt times out.
    fn handle_while_recording_loss(&mut self, event: &Event, ctx: &mut StepContext<'_>) {
        match event {
            Event::Persisted { number } => {
                self.log.note_durable(*number);
                self.report_loss(ctx);
            }
            Event::Halt => self.halt.start(view!(self), self.leadership.leads()),
            Event::Tick => {
                self.clock.now += 1;
                self.end_if_late(ctx);
            }
            _ => {}
        }
    }

    fn take(&mut self, event: Event, ctx: &mut StepContext<'_>) {
        match event {
            Event::Tick => self.tick(ctx),
            Event::Submitted { ticket, submission } => self.submitted(ticket, submission, ctx),
            Event::Received { from, message } => self.received(from, message, ctx),
            Event::SubmitStreamOpened { to, supports_marks } => self.stream_opened(to, supports_marks, ctx),
            Event::Unsent { to, keys } => self.unsent(to, &keys),
            Event::Unreachable { to } => self.node.unreachable(to),
            Event::PeersLost(lost) => self.peers_lost(lost, ctx),
            Event::Built(block) => self.leadership.block_built(block),
            Event::HistoryRead(older) => self.pending.history.extend(older),
            Event::BatchTimerFired { token } => self.leadership.timer_fired(token),
            Event::Persisted { number } => self.persisted(number, ctx),
            Event::Written { number } => self.written(number, ctx),
            Event::ConfigApplied { number, config } => self.config_applied(number, &config, ctx),
            Event::TypeChanged { number, kind } => self.type_changed(number, kind, ctx),
            Event::Pulled { block } => self.match_pulled(&block, ctx),
            Event::CaughtUp { tip, config } => self.caught_up(&tip, &config, ctx),
            Event::CaughtUpToOtherType => self.end(Ended::OtherType, ctx),
            Event::ChannelIsNew => self.bootstrap(ctx),
            Event::ChannelHasBlocks { is_known } => self.channel_exists(is_known, ctx),
            Event::NewestConfig {
                number,
                lists_this_node,
            } => {
                if self.eviction.compare_with_newest_config(
                    view!(self),
                    &self.tracker,
                    &self.voting,
                    number,
                    lists_this_node,
                    ctx,
                ) {
                    self.pull_to_config(number, ctx);
                }
            }
            Event::HeightFetched(height) => self.eviction.compare_height(view!(self), height),
            Event::WriteFailed(error) => self.fail(error, ctx),
            Event::TransferLeadership => self.transfer_leadership(ctx),
            Event::Halt => self.halt.start(view!(self), self.leadership.leads()),
            Event::AllSubmitted => self.finish(),
        }
    }

    /// Repeats these steps until nothing changes. Their order matters.
    fn settle(&mut self, ctx: &mut StepContext<'_>) {
        while self.state.is_active() {
            // Committed entries can change config and members, which all other steps use.
            self.apply(ctx);
            if !self.state.is_active() {
                break;
            }
            self.request_dropped_appends();
            self.advance_delayed_snapshot(ctx);
            // Voters must be up to date before an election.
            self.become_voter(ctx);
            self.campaign_if_single();
            // The leader's queue must exist before envelopes are forwarded, and the leader change must be logged before
            // the notice that requests are accepted.
            self.leadership.follow_role(view!(self), ctx);
            self.track_leader(ctx);
            // Invalid envelopes are dropped before forwarding, and the leader's queue is filled before batches are cut.
            self.recheck_and_forward(ctx);
            self.pending.finish_checks(&mut self.apply, ctx);
            self.lead(ctx);
            // The messages sent below carry the list of seen members, so the list is persisted first.
            self.persist_seen_members(ctx);
            if !self.node.has_ready() {
                // Nothing is in flight, so a pending shutdown can complete.
                self.end_if_finished(ctx);
                break;
            }
            self.check_invariants(ctx);
            if !self.state.is_active() {
                break; // nothing that depends on the invalid state may be sent
            }
            // This runs last, so that one write covers all steps above. Newly committed entries are applied in the next
            // round.
            self.process_ready(ctx);
        }
        self.report_loss(ctx);
    }

    fn tick(&mut self, ctx: &mut StepContext<'_>) {
        self.clock.now += 1;
        self.refusals.begin_tick();
        self.end_if_late(ctx);
        if self.state.is_active()
            && let Some(ended) = self.eviction.tick(view!(self), &self.tracker, &self.voting, ctx)
        {
            self.end(ended, ctx);
        }
        if !self.state.is_active() {
            return;
        }
        if self.tracker.old_certificates_expire(self.clock.now) {
            self.set_peers(ctx);
        }
        let may_campaign = self.may_campaign();
        if self.node.tick(may_campaign) == TickResult::LostQuorum {
            self.tracker.lose_quorum(ctx);
            self.failover.note_deposed(self.clock.now);
        }
        // A running election is not restarted: with high latency it takes longer than two heartbeats.
        if may_campaign && !self.node.is_candidate() && self.is_campaign_due() {
            self.node.campaign();
        }
        self.tick_failover();
        self.tracker.track_progress(view!(self));
        self.replace_stalled_successor(ctx);
        self.sweep_log(ctx);
        self.eviction
            .refresh_config_if_unheard(view!(self), &self.active, ctx);
        self.active.tick(view!(self), &mut self.seen, &self.tracker, ctx);
        self.tracker.compare_while_leaderless(view!(self), ctx);
        self.tick_envelopes(ctx);
    }

    fn may_campaign(&self) -> bool {
        let may_campaign = self.voting.may_campaign(view!(self)) && !self.log.is_full();
        // A candidate first applies its config, so that its ledger shows the config under which it campaigns.
        may_campaign && !self.apply.awaits_config()
    }

    /// Returns whether to campaign before the election timeout. The first leader of a new channel campaigns every two
    /// heartbeats.
    fn is_campaign_due(&self) -> bool {
        if self.voting.is_first_leader() {
            return self.clock.now.is_multiple_of(2 * self.clock.heartbeat);
        }
        self.node.leader().is_none()
            && self
                .tracker
                .should_campaign_with_new_members(view!(self), &self.seen)
    }

    /// A single member elects itself immediately.
    fn campaign_if_single(&mut self) {
        if self.node.leader().is_some() || !self.voting.may_campaign(view!(self)) {
            return;
        }
        self.node.commit_removal_of_last_peer();
        if self.node.is_single_voter() {
            self.node.campaign();
        }
    }

    fn submitted(&mut self, ticket: TicketId, submission: Submission, ctx: &mut StepContext<'_>) {
        assert!(
            self.accepts(),
            "submission received while the core is not accepting submissions"
        );
        self.pending.take_in(view!(self), Some(ticket), submission, ctx);
    }

    fn lead(&mut self, ctx: &mut StepContext<'_>) {
        if self.leadership.become_ready(view!(self), ctx) {
            // Must precede any block, so that ids assigned from now on count as new.
            self.seen.mark_later_ids_new(view!(self));
        }
        let mut proposer = Proposer {
            leadership: &mut self.leadership,
            node: &mut self.node,
            pending: &mut self.pending,
            tracker: &mut self.tracker,
            software: &self.software,
            clock: &self.clock,
            log: &self.log,
            apply: &self.apply,
            config: &self.config,
            members: &self.members,
            settings: &self.settings,
        };
        proposer.run(ctx);
    }

    fn track_leader(&mut self, ctx: &mut StepContext<'_>) {
        if !self.tracker.follow(view!(self), ctx) {
            return;
        }
        self.active.forget(view!(self));
        if self.tracker.has_leader() {
            self.voting.leader_found();
            self.failover.leader_found();
            self.active.refresh_metadata(view!(self), &self.seen);
        }
    }

    /// Updates the transport if the list of peers has changed.
    fn set_peers(&mut self, ctx: &mut StepContext<'_>) {
        if let Some(peers) = self
            .tracker
            .update_peers(&self.members, &self.node, self.clock.now)
        {
            self.active.repeat_notice();
            ctx.push(Action::SetPeers(peers));
        }
    }

    /// Sets the status. It is durable before any later message is sent.
    fn set_voting_status(&mut self, status: VotingStatus, ctx: &mut StepContext<'_>) {
        let write = self.voting.set_status(status, ctx);
        self.persist_first(write, ctx);
    }

    /// Becomes a voter once the log has the leader's commit index and an entry of the leader's term. A new leader's
    /// commit index may be too low, but its first entry follows all entries that were committed in earlier terms.
    /// A member that is known to be new has forgotten nothing, and may be the only one that can win an election.
    fn become_voter(&mut self, ctx: &mut StepContext<'_>) {
        if let VotingStatus::CatchingUp(index) = self.voting.status()
            && self.node.persisted_index() >= index
            && (self.node.has_entry_of_current_term() || self.seen.is_new(self.node.id()))
            && !self.log.holds_snapshot()
        {
            self.set_voting_status(VotingStatus::Voter, ctx);
        }
    }

    /// Stops the chain if an invariant is violated.
    fn check_invariants(&mut self, ctx: &mut StepContext<'_>) {
        let observed = ObservedState {
            hard_state: self.node.hard_state(),
            leader: self.node.leader(),
            last: self.node.last_index(),
            applied: self.apply.index(),
        };
        if let Err(violation) = self.invariants.check(observed) {
            let reason = violation.to_string();
            self.fail_all(&reason, ctx);
            ctx.push(Action::Broken { reason });
        }
    }
}
