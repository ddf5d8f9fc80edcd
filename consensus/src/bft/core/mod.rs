//! The BFT core: a pure function from events to actions for one member of a channel.
//!
//! ```text
//! Submitted, Forwarded ──> pool ──> leader: propose ──> Judge ──> log ──> Prepare ──> log ──> Commit ──> WriteBlock
//!                            │                            ^                                                │
//!                            └── follower: Send           └── PrePrepare <── Received                      │
//!                                                                                                          │
//! Written ──> Resolve, the next sequence  <────────────────────────────────────────────────────────────────┘
//! Tick ──> heartbeats, complaints ──> ViewChange ──> ViewData ──> NewView ──> the next view
//! CatchUp ──> Pulled, CaughtUp: blocks and views of the others
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`event`] | input: events and initial state |
//! | [`action`] | output: actions and notices |
//! | `open` | startup, from the last block and the log |
//! | `pool`, `intake` | requests until they are in a block; forwarding and their timeouts |
//! | `history` | requests of the newest blocks |
//! | `propose` | the leader: when a block is proposed |
//! | `view`, `votes` | the normal case: from a proposal to a decision |
//! | `repeat` | votes that are sent again |
//! | `delivery` | decided blocks on their way into the ledger |
//! | `log`, `promises` | records that are durable before messages are sent |
//! | `monitor` | heartbeats: whether the leader is alive, and who is behind |
//! | `view_change`, `new_view` | giving up a leader, and starting the next view |
//! | `collected`, [`evidence`], [`in_flight`] | what members prove to each other on the way there |
//! | `finish`, `lock` | the proposal that a new view finishes; locks on prepared proposals |
//! | `sync` | blocks and views of the other members |
//! | `config` | new members and options |
//! | `silence` | a member that may have forgotten votes |
//! | `receive`, `limits`, `send` | messages of and to other members |
//! | `halt`, `status` | the end of the core; its status for operators |
//!
//! Nothing that another member sends is trusted before it is checked, and every buffer is bounded by the number of members and
//! by what the config allows.

use std::time::Duration;

use protos::ConsenterId;
use protos::wire::smartbftprotos::ViewMetadata;

pub mod action;
mod collected;
mod config;
mod delivery;
pub mod event;
pub mod evidence;
mod finish;
mod halt;
mod history;
pub mod in_flight;
mod intake;
mod limits;
mod lock;
mod log;
mod monitor;
mod new_view;
mod nonces;
mod open;
mod pool;
mod promises;
mod propose;
mod receive;
mod repeat;
mod send;
mod silence;
mod status;
mod sync;
#[cfg(test)]
mod tests;
mod view;
mod view_change;
mod votes;

pub use action::{Action, Notice};
pub use event::{Event, Start, Tip};

use crate::bft::options::BftConfig;
use crate::meter::BftCounts;
use crate::support::Keys;
use crate::ticket::{Outcome, TicketId};
use delivery::PendingBlock;
use halt::RunState;
use history::RequestHistory;
use intake::Intake;
use log::Log;
use monitor::Monitor;
use nonces::Nonces;
use pool::Pool;
use propose::BatchState;
use repeat::LastVotes;
use silence::Silence;
use sync::SyncState;
use view::{AcceptedProposal, View};
use view_change::ViewChange;
use votes::Votes;

/// Interval of [`Event::Tick`].
pub const TICK: Duration = Duration::from_millis(250);

/// A member of one BFT channel.
#[derive(Debug)]
pub struct BftCore {
    own: ConsenterId,
    /// Ticks since the start.
    now: u64,
    config: BftConfig,
    /// The newest durable block.
    tip: Tip,
    /// Its place in the protocol.
    last: ViewMetadata,
    writing: Option<PendingBlock>,
    log: Log,
    /// The highest decided sequence that the log showed at the start.
    decided_by_log: u64,
    nonces: Nonces,
    pool: Pool,
    history: RequestHistory,
    intake: Intake,
    batching: BatchState,
    view: View,
    accepted: Option<AcceptedProposal>,
    voted: Option<LastVotes>,
    votes: Votes,
    change: ViewChange,
    monitor: Monitor,
    sync: SyncState,
    silence: Option<Silence>,
    counts: BftCounts,
    run: RunState,
    halt_time: Duration,
    /// Tick at which a graceful shutdown ends.
    halt_at: Option<u64>,
}

/// The view that a member works in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ViewStatus {
    pub view: u64,
    /// The next sequence to decide.
    pub sequence: u64,
    /// Decisions in this view so far.
    pub decisions: u64,
    pub leader: ConsenterId,
    /// It votes for no proposals, since it waits for the next view, or may have forgotten votes.
    pub is_stopped: bool,
}

/// Keys of the config in force, and the actions of one step.
struct StepContext<'a> {
    keys: &'a dyn Keys,
    actions: &'a mut Vec<Action>,
}

impl StepContext<'_> {
    fn push(&mut self, action: Action) {
        self.actions.push(action);
    }

    fn notice(&mut self, notice: Notice) {
        self.push(Action::Notice(notice));
    }

    fn resolve(&mut self, tickets: Vec<TicketId>, outcome: Outcome) {
        if !tickets.is_empty() {
            self.push(Action::Resolve { tickets, outcome });
        }
    }
}

impl BftCore {
    /// Handles an event and appends the resulting actions. `keys` are those of the config in force.
    pub fn step(&mut self, event: Event, keys: &dyn Keys, actions: &mut Vec<Action>) {
        if self.run.is_active() {
            let ctx = &mut StepContext { keys, actions };
            self.take(event, ctx);
            self.settle(ctx);
        }
    }

    fn take(&mut self, event: Event, ctx: &mut StepContext<'_>) {
        match event {
            Event::Tick => self.tick(ctx),
            Event::BatchTimerFired { token } => self.batch_timer_fired(token),
            Event::Submitted { ticket, request } => self.submitted(ticket, request, ctx),
            Event::Forwarded { from, request } => self.forwarded(from, request, ctx),
            Event::Received { from, payload } => self.received(from, &payload, ctx),
            Event::Persisted { number } => self.log.note_durable(number),
            Event::Judged { token, result } => self.judged(token, result, ctx),
            Event::Written { number } => self.written(number, ctx),
            Event::ConfigApplied { number, config } => self.config_applied(number, config, ctx),
            Event::TypeChanged { number, kind } => self.type_changed(number, kind, ctx),
            Event::WriteFailed(error) => self.fail(error, ctx),
            Event::Pulled { block } => self.pulled(&block, ctx),
            Event::CaughtUp { tip, config } => self.caught_up(tip, config, ctx),
            Event::CaughtUpToOtherType => self.end(crate::chain::Ended::OtherType, ctx),
            Event::Halt => self.halt(),
            Event::AllSubmitted => self.run = RunState::Halting,
        }
    }

    fn tick(&mut self, ctx: &mut StepContext<'_>) {
        self.now += 1;
        self.end_if_late(ctx);
        if !self.run.is_active() {
            return;
        }
        self.tick_requests(ctx);
        self.tick_silence(ctx);
        self.tick_view_change(ctx);
        self.tick_states(ctx);
        self.sync_if_behind();
        self.resend_votes(ctx);
        self.send_heartbeat(ctx);
    }

    /// Does all that can be done now.
    fn settle(&mut self, ctx: &mut StepContext<'_>) {
        while self.run.is_active() && self.advance(ctx) {}
        if self.run.is_active() {
            self.forward_requests(ctx);
            self.end_if_finished(ctx);
        }
    }

    /// Does one thing. Returns false if there is nothing to do before the next event.
    fn advance(&mut self, ctx: &mut StepContext<'_>) -> bool {
        self.leave_view_if_asked(ctx)
            || self.advance_view_change(ctx)
            || self.advance_view(ctx)
            || self.take_up_restored(ctx)
            || self.propose(ctx)
            || self.start_sync(ctx)
    }

    /// Whether requests may be submitted: there is room in the pool, and more may follow.
    pub fn accepts(&self) -> bool {
        self.run == RunState::Running
            && self.pool.has_room(self.own, &self.config)
            && self.load().pending < self.config.pool_size as u64
            && self.pool.has_ticket_room(&self.config)
    }
}

/// Converts to ticks, rounded up. Sums of a few never overflow.
fn ticks_of(time: Duration) -> u64 {
    let ticks = time.as_nanos().div_ceil(TICK.as_nanos());
    u32::try_from(ticks).unwrap_or(u32::MAX).max(1).into()
}
