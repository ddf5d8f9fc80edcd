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
//! | module | holds |
//! |---|---|
//! | [`event`] | input: events and initial state |
//! | [`action`] | output: actions and notices |
//! | `open`, `resume`, `rejoin` | startup: with a new log, the existing one, or that of a removed channel |
//! | `voting`, `seen_members`, `candidates` | whether this member may vote; members that have ever participated |
//! | `receive` | checks messages and passes them to raft |
//! | `persist` | log writes, and messages held until these are durable |
//! | `intake`, `pending` | envelopes of this node until they are seen in a block |
//! | `forwarding` | forwards them to the leader |
//! | `saved` | saves pending envelopes at shutdown, and restores them |
//! | `lead` | the leader: cuts, links and proposes blocks |
//! | `apply` | committed entries become blocks in the ledger |
//! | `pull` | snapshots, and blocks fetched from other orderers |
//! | `member`, `config_facts` | consenter ids, changes of raft's voters |
//! | `compact` | checkpoints and log compaction |
//! | `shutdown`, `halt` | state of the core, graceful shutdown |
//! | `eviction` | stops a member that was removed or replaced, or whose channel has another consensus type |
//! | `peer_tracker`, `peers`, `active` | the current leader, recently active members, addresses |
//! | `status` | status for operators |
//! | `invariants` | runtime checks of raft's safety rules |

use std::time::Duration;

use protos::ChannelId;

pub mod action;
mod active;
mod apply;
mod candidates;
mod compact;
mod config_facts;
pub mod event;
mod eviction;
mod forwarding;
mod halt;
mod intake;
mod invariants;
mod lead;
mod member;
mod open;
mod peer_tracker;
mod peers;
mod pending;
mod persist;
mod pull;
mod receive;
mod rejoin;
mod resume;
mod saved;
mod seen_members;
mod shutdown;
mod status;
#[cfg(test)]
mod tests;
mod voting;

pub use action::{Action, Notice};
pub use event::{Candidate, ConfigInForce, Event, Origin, Start, Tip};
pub use intake::Intake;
pub use open::OpenError;
pub(super) use resume::find_loss;

use crate::chain::Ended;
use crate::consenter::Members;
use crate::meter::ChainLoad;
use crate::raft::node::{Node, Settings, TickResult};
use crate::support::Revalidate;
use crate::ticket::{Outcome, TicketError, TicketId};
use apply::ApplyState;
use forwarding::ForwardQueue;
use invariants::Invariants;
use lead::Leadership;
use member::Membership;
use peer_tracker::PeerTracker;
use pending::PendingQueue;
use persist::LogWrites;
use shutdown::{RunState, Shutdown};
use voting::{VotingState, VotingStatus};

/// A member of one raft channel.
#[derive(Debug)]
pub struct RaftCore {
    setup: Setup,
    clock: Clock,
    shutdown: Shutdown,
    voting: VotingState,
    node: Node,
    log: LogWrites,
    apply: ApplyState,
    config: ConfigInForce,
    /// Members of `config`.
    members: Membership,
    tracker: PeerTracker,
    pending: PendingQueue,
    forwarding: ForwardQueue,
    leadership: Leadership,
    invariants: Invariants,
}

/// Settings that never change.
#[derive(Debug)]
struct Setup {
    channel: ChannelId,
    raft: Settings,
}

/// Logical time, in ticks.
#[derive(Debug)]
struct Clock {
    /// Ticks since the start.
    now: u64,
    /// Length of a tick.
    tick: Duration,
}

impl Clock {
    /// Converts to ticks, rounded up.
    fn ticks_of(&self, time: Duration) -> u64 {
        let ticks = time.as_nanos().div_ceil(self.tick.as_nanos().max(1));
        u64::try_from(ticks).unwrap_or(u64::MAX)
    }

    fn time_of(&self, ticks: u64) -> Duration {
        self.tick.saturating_mul(u32::try_from(ticks).unwrap_or(u32::MAX))
    }
}

/// Rules in force and resulting actions of one step.
struct StepContext<'a> {
    rules: &'a dyn Revalidate,
    actions: &'a mut Vec<Action>,
}

impl StepContext<'_> {
    fn push(&mut self, action: Action) {
        self.actions.push(action);
    }

    fn notice(&mut self, notice: Notice) {
        self.push(Action::Notice(notice));
    }

    fn notice_given_up(&mut self, count: usize, reason: &str) {
        if count > 0 {
            let reason = reason.to_owned();
            self.notice(Notice::GivenUp { count, reason });
        }
    }

    fn resolve(&mut self, tickets: Vec<TicketId>, outcome: Outcome) {
        if !tickets.is_empty() {
            self.push(Action::Resolve { tickets, outcome });
        }
    }

    fn unknown(&mut self, tickets: Vec<TicketId>, reason: &str) {
        let reason = reason.to_owned();
        self.resolve(tickets, Err(TicketError::Unknown { reason }));
    }
}

impl RaftCore {
    /// Handles an event and appends the resulting actions. `rules` are those of the config in force.
    pub fn step(&mut self, event: Event, rules: &dyn Revalidate, actions: &mut Vec<Action>) {
        let ctx = &mut StepContext { rules, actions };
        match self.shutdown.state {
            RunState::Running | RunState::Halting => {
                self.take(event, ctx);
                self.settle(ctx);
            }
            RunState::Losing { .. } => self.take_while_losing(&event, ctx),
            RunState::Ended(_) | RunState::Failed => {}
        }
    }

    /// After the loss of its log the core ends once the loss is on record, or at the deadline of a halt.
    fn take_while_losing(&mut self, event: &Event, ctx: &mut StepContext<'_>) {
        match event {
            Event::Persisted { number } => {
                self.log.note_durable(*number);
                self.report_loss(ctx);
            }
            Event::Halt => self.halt(),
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
            Event::SubmitStreamOpened { to, takes_marks } => self.stream_opened(to, takes_marks, ctx),
            Event::Unsent { to, numbers } => self.unsent(to, &numbers),
            Event::Unreachable { to } => self.node.unreachable(to),
            Event::BatchTimerFired { token } => self.timer_fired(token),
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
            } => self.compare_with_newest_config(number, lists_this_node, ctx),
            Event::CandidateHeight {
                candidate,
                height,
                last_config,
            } => self.compare_with_candidate(candidate, height, last_config, ctx),
            Event::WriteFailed(error) => self.fail(error, ctx),
            Event::TransferLeadership => self.transfer_leadership(ctx),
            Event::Halt => self.halt(),
            Event::AllSubmitted => self.finish(),
        }
    }

    /// Repeats these steps until nothing changes. Their order matters.
    fn settle(&mut self, ctx: &mut StepContext<'_>) {
        while self.shutdown.state.is_active() {
            // Committed entries can change config and members, which all other steps use.
            self.apply(ctx);
            if !self.shutdown.state.is_active() {
                break;
            }
            // Voters must be up to date before an election.
            self.become_voter(ctx);
            self.drop_removed_voter(ctx);
            self.campaign_if_single();
            // The leader's queue must exist before envelopes are forwarded, and its notice precedes that of accepting
            // requests.
            self.update_leader_state(ctx);
            self.track_leader(ctx);
            // Invalid envelopes are dropped before forwarding, and the leader's queue is filled before it cuts.
            self.recheck(ctx);
            self.forward_to_leader(ctx);
            self.lead(ctx);
            // The messages sent below carry the seen members, so these are written first.
            self.persist_seen_members(ctx);
            if !self.node.has_ready() {
                // Nothing is in flight now that a shutdown would wait for.
                self.end_if_finished(ctx);
                break;
            }
            self.check_invariants(ctx);
            if !self.shutdown.state.is_active() {
                break; // nothing that depends on it may be sent
            }
            // Last, so that one write covers all steps above. Newly committed entries are applied in the next round.
            self.process_ready(ctx);
        }
        self.report_loss(ctx);
    }

    fn tick(&mut self, ctx: &mut StepContext<'_>) {
        self.clock.now += 1;
        self.tracker.refusals.begin_tick();
        self.end_if_late(ctx);
        if self.shutdown.state.is_active() {
            self.leave_if_due(ctx);
        }
        if !self.shutdown.state.is_active() {
            return;
        }
        if self.tracker.peers.drops_old(self.clock.now) {
            self.set_peers(ctx);
        }
        // Voters without a log read a candidate's config from its ledger (`candidates`).
        let may_campaign = self.may_campaign() && !self.apply.awaits_config();
        if self.node.tick(may_campaign) == TickResult::LostQuorum {
            self.tracker.has_lost_quorum = true;
            ctx.notice(Notice::QuorumLost);
        }
        self.campaign_first(may_campaign);
        self.campaign_with_new_members(may_campaign);
        self.refresh_active(ctx);
        self.forward_again_if_late(ctx);
        self.compare_while_leaderless(ctx);
        self.expire(ctx);
    }

    /// The first leader of a new channel campaigns every two heartbeats until there is a leader.
    fn campaign_first(&mut self, may_campaign: bool) {
        let every = 2 * self.setup.raft.heartbeat_ticks as u64;
        // A running election is not restarted: with high latency it takes longer than two heartbeats.
        let is_due = self.clock.now.is_multiple_of(every) && !self.node.is_candidate();
        if self.voting.is_first_leader && may_campaign && is_due {
            self.node.campaign();
        }
    }

    /// A single member elects itself at once.
    fn campaign_if_single(&mut self) {
        if self.node.leader().is_none() && self.is_single_voter() && self.may_campaign() {
            self.node.campaign();
        }
    }

    fn election_ticks(&self) -> u64 {
        self.setup.raft.election_ticks as u64
    }

    fn inflight_blocks_max(&self) -> usize {
        self.setup.raft.appends_max
    }

    /// Member ids in the order of the config in force, and those known to be active.
    pub fn members(&self) -> Members {
        Members {
            ids: self.members.ids.clone(),
            active: self.active(),
        }
    }

    /// True while this member leads.
    pub fn leads(&self) -> bool {
        self.leadership.leading.is_some()
    }

    /// Pending work. Iterates over the queues, so do not call it for each event.
    pub fn load(&self) -> ChainLoad {
        ChainLoad {
            mailbox_bytes: 0,
            pending: self.pending.len() as u64,
            pending_bytes: self.pending.bytes() as u64,
            // A single member has no replication lag.
            behind: if self.is_single_voter() {
                0
            } else {
                self.apply.behind()
            },
        }
    }

    /// Submissions dropped since the start because of config changes.
    pub fn dropped(&self) -> u64 {
        self.pending.dropped
    }

    /// Messages rejected since the start.
    pub fn refused(&self) -> u64 {
        self.tracker.refusals.count()
    }
}
