//! `SoloCore`: the pure state machine of a single-orderer chain.
//!
//! ```text
//! Submitted ─> stale? ── yes ─> Revalidate ─> refused ─────────────────────> ResolveOne
//!                 │ no             │ valid
//!                 └────────────────┴─> normal: cutter ─> WriteBlock          Written ─> Resolve
//! BatchTimerFired ─────────────────────> cut ──────────> WriteBlock
//!                                      config: cut, then WriteConfigBlock    ConfigApplied ─> Resolve
//!                                                                            TypeChanged ───> Resolve, HandOver
//! Halt ────────────────────────────────> cut ──────────> WriteBlock          (last one) ─> Finish
//! ```
//!
//! Blocks are numbered when they are cut, and the driver reports them in that order. No submissions are accepted until
//! a config block is applied ([`SoloCore::accepts`]), so all envelopes in the cutter were validated against the current
//! config, and each config block follows an applied config.

use std::collections::VecDeque;
use std::time::Duration;

use blockcutter::Receiver;
use protos::envelope::header_type;
use protos::idempotent::Position;
use protos::wire::common::HeaderType;
use protos::{BlockNumber, ConfigSeq, Envelope, Height};

use crate::chain::{Submission, SubmissionKind};
use crate::consenter::Members;
use crate::cut_timer::{CutTimer, TimerChange};
use crate::history::{HistoryRead, LazyHistory, OlderBlocks, REQUESTS_MAX, RequestKey};
use crate::support::{BatchConfig, Revalidate, RevalidateError, WriteError};
use crate::ticket::{Outcome, Placement, TicketError, TicketId, TimerToken};

mod idempotent;

/// Maximum number of in-flight blocks while submissions are accepted. Large enough that small blocks cut during one
/// sync share the next sync: 64 blocks of ten envelopes are 13 ms at 50,000 envelopes per second.
pub const BLOCKS_IN_FLIGHT_MAX: usize = 64;

/// Maximum envelope bytes in in-flight blocks. Bounds a channel's memory use when the disk is slow.
pub const BYTES_IN_FLIGHT_MAX: usize = 16 << 20;

/// Hard limit on in-flight blocks: the last accepted submission may cut two blocks, or cut one and leave a batch for
/// the timer.
pub const BLOCKS_CUT_MAX: usize = BLOCKS_IN_FLIGHT_MAX + 1;

#[derive(Debug)]
pub enum Event {
    /// The next submission. Allowed only while [`SoloCore::accepts`] returns true.
    Submitted {
        /// Strictly increasing, starting at 1 or higher.
        ticket: TicketId,
        submission: Submission,
    },
    /// The timer set by [`Action::ArmBatchTimer`] expired.
    BatchTimerFired {
        /// The token with which the timer was armed.
        token: TimerToken,
    },
    /// A block of normal envelopes is durable. Reported in order, once each.
    Written {
        /// The oldest block not reported yet.
        number: BlockNumber,
    },
    /// A config block is durable and its config is applied.
    ConfigApplied {
        /// The oldest block not reported yet.
        number: BlockNumber,
        /// Sequence of the new config.
        config_seq: ConfigSeq,
        /// Batch settings of the new config.
        batch: BatchConfig,
    },
    /// A config block that changes the consensus type is durable and applied. This is a terminal event.
    TypeChanged {
        /// The oldest block not reported yet.
        number: BlockNumber,
    },
    /// The result of [`Action::ReadHistory`].
    HistoryRead(OlderBlocks),
    /// A block could not be written. This is a terminal event.
    WriteFailed(WriteError),
    /// Order the accepted submissions, then finish. No submission follows.
    Halt,
}

/// Output of the core: the driver starts these in order before the next event.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum Action {
    /// Create a block from the batch and write it; report [`Event::Written`] or [`Event::WriteFailed`].
    WriteBlock {
        /// The block's number.
        number: BlockNumber,
        /// The block's envelopes; never empty.
        batch: Vec<Envelope>,
    },
    /// Create a block from the config envelope and write it; report [`Event::ConfigApplied`], [`Event::TypeChanged`] or
    /// [`Event::WriteFailed`].
    WriteConfigBlock {
        /// The block's number.
        number: BlockNumber,
        /// The block's only envelope.
        envelope: Envelope,
    },
    /// Report [`Event::BatchTimerFired`] when `after` has passed. Replaces a running timer.
    ArmBatchTimer {
        token: TimerToken,
        after: Duration,
    },
    DisarmBatchTimer,
    /// Resolve all open tickets up to `through` with this outcome.
    Resolve {
        through: TicketId,
        outcome: Outcome,
    },
    /// Resolve one ticket before older ones.
    ResolveOne {
        ticket: TicketId,
        outcome: Outcome,
    },
    /// Add a placement to the outcome of an idempotent submission.
    Place(TicketId, Placement),
    /// Read blocks from the ledger, and report the result as `Event::HistoryRead`.
    ReadHistory(HistoryRead),
    /// The chain has failed and stops.
    Errored(WriteError),
    /// All accepted submissions are durable; stop the chain.
    Finish,
    /// All accepted submissions are durable; stop the chain so that a chain of another consensus type can take over.
    HandOver,
}

/// The state of a solo chain.
#[derive(Debug)]
pub struct SoloCore {
    cutter: Receiver,
    batch: BatchConfig,
    config_seq: ConfigSeq,
    next_number: BlockNumber,
    in_flight: VecDeque<InFlight>,
    bytes_in_flight: usize,
    /// The last submission that went into the cutter or a config block.
    newest: TicketId,
    timer: CutTimer,
    state: CoreState,
    /// Includes the envelopes in the cutter.
    history: LazyHistory,
    /// The position of the last envelope that went into the cutter.
    last_position: Position,
    /// The copy that waits for the history to be read.
    waiting: Option<(TicketId, Envelope)>,
}

/// A block that was cut and is not durable yet.
#[derive(Debug)]
struct InFlight {
    number: BlockNumber,
    through: TicketId,
    bytes: usize,
    is_config: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CoreState {
    Running,
    Halting,
    Over,
}

impl SoloCore {
    /// Creates a core for a ledger of `height` durable blocks, with the current config.
    pub fn new(height: Height, config_seq: ConfigSeq, batch: BatchConfig) -> Self {
        Self {
            cutter: Receiver::new(batch.limits),
            batch,
            config_seq,
            next_number: height.next_number(),
            in_flight: VecDeque::new(),
            bytes_in_flight: 0,
            newest: TicketId(0),
            timer: CutTimer::default(),
            state: CoreState::Running,
            history: LazyHistory::new(REQUESTS_MAX),
            last_position: Position::new(BlockNumber::GENESIS, 0),
            waiting: None,
        }
    }

    /// Whether submissions are accepted. False while a config block is being written, the in-flight limit is reached,
    /// or the chain is stopping.
    pub fn accepts(&self) -> bool {
        self.state == CoreState::Running
            && self.waiting.is_none()
            && self.in_flight.len() < BLOCKS_IN_FLIGHT_MAX
            && self.bytes_in_flight < BYTES_IN_FLIGHT_MAX
            && !self.in_flight.back().is_some_and(|block| block.is_config)
    }

    pub(crate) fn is_writing(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Whether envelopes are waiting in the cutter.
    pub(crate) fn has_pending_batch(&self) -> bool {
        self.cutter.is_pending()
    }

    /// Handles an event and appends the resulting actions to `actions`. `rules` must reflect the current config.
    pub fn step(&mut self, event: Event, rules: &dyn Revalidate, actions: &mut Vec<Action>) {
        match event {
            Event::Submitted { ticket, submission } => self.submitted(ticket, submission, rules, actions),
            Event::BatchTimerFired { token } => {
                if self.timer.expire(token) {
                    self.cut_partial_batch(actions);
                }
            }
            Event::Written { number } => self.durable(number, false, actions),
            Event::ConfigApplied {
                number,
                config_seq,
                batch,
            } => {
                self.config_seq = config_seq;
                self.cutter.set_limits(batch.limits);
                self.batch = batch;
                self.durable(number, true, actions);
            }
            Event::TypeChanged { number } => {
                self.durable(number, true, actions);
                if self.state == CoreState::Running {
                    self.state = CoreState::Over;
                    actions.push(Action::HandOver);
                }
            }
            Event::HistoryRead(older) => self.history_read(older, actions),
            Event::WriteFailed(error) => self.fail(error, actions),
            Event::Halt => self.halt(actions),
        }
        if self.timer.permits_early_cut(&self.batch) && self.in_flight.is_empty() {
            self.cut_partial_batch(actions);
        }
        actions.extend(
            self.history
                .next_read(self.durable_height())
                .map(Action::ReadHistory),
        );
        self.update_timer(actions);
    }

    fn submitted(
        &mut self,
        ticket: TicketId,
        submission: Submission,
        rules: &dyn Revalidate,
        actions: &mut Vec<Action>,
    ) {
        assert!(
            self.accepts(),
            "submission received while the core is not accepting submissions"
        );
        assert!(ticket > self.newest, "ticket ids must increase");
        let kind = submission.kind;
        match self.up_to_date(submission, rules) {
            Ok(envelope) if kind == SubmissionKind::Config => self.order_config(ticket, envelope, actions),
            Ok(envelope) => self.order_unless_repeated(ticket, envelope, actions),
            Err(RevalidateError { reason }) => actions.push(Action::ResolveOne {
                ticket,
                outcome: Err(TicketError::Dropped { reason }),
            }),
        }
    }

    /// Returns the envelope to order, revalidating it if the config has changed.
    fn up_to_date(
        &self,
        submission: Submission,
        rules: &dyn Revalidate,
    ) -> Result<Envelope, RevalidateError> {
        if submission.config_seq >= self.config_seq {
            return Ok(submission.envelope);
        }
        submission.revalidate(rules, &Members::default())
    }

    fn order(
        &mut self,
        ticket: TicketId,
        envelope: Envelope,
        key: Option<RequestKey>,
        actions: &mut Vec<Action>,
    ) {
        let ordered = self.cutter.ordered(envelope);
        let before = std::mem::replace(&mut self.newest, ticket);
        let count = ordered.batches.len();
        for (index, batch) in ordered.batches.into_iter().enumerate() {
            // The new envelope is in the last batch, unless it is pending.
            let holds_newcomer = !ordered.pending && index + 1 == count;
            let through = if holds_newcomer { ticket } else { before };
            self.write(through, batch, actions);
        }
        let block = BlockNumber(self.next_number.0 - u64::from(!ordered.pending));
        let index = if block == self.last_position.block {
            self.last_position.index + 1
        } else {
            0
        };
        self.last_position = Position::new(block, index);
        if let Some(key) = key {
            self.history.add(key, self.last_position);
        }
    }

    fn order_config(&mut self, ticket: TicketId, envelope: Envelope, actions: &mut Vec<Action>) {
        self.cut(actions);
        self.newest = ticket;
        // A wrapped config belongs to another channel.
        if header_type(envelope.entry()) == Some(HeaderType::OrdererTransaction as i32) {
            return self.write(ticket, vec![envelope], actions);
        }
        let number = self.put_in_flight(ticket, envelope.size(), true);
        actions.push(Action::WriteConfigBlock { number, envelope });
    }

    fn cut_partial_batch(&mut self, actions: &mut Vec<Action>) {
        if self.cutter.is_pending() {
            self.cut(actions);
            self.timer.record_cut(&self.batch);
        }
    }

    /// Cuts a block from the pending envelopes, if any.
    fn cut(&mut self, actions: &mut Vec<Action>) {
        let batch = self.cutter.cut();
        if !batch.is_empty() {
            self.write(self.newest, batch, actions);
        }
    }

    fn write(&mut self, through: TicketId, batch: Vec<Envelope>, actions: &mut Vec<Action>) {
        let bytes = batch.iter().map(Envelope::size).sum();
        let number = self.put_in_flight(through, bytes, false);
        actions.push(Action::WriteBlock { number, batch });
    }

    fn put_in_flight(&mut self, through: TicketId, bytes: usize, is_config: bool) -> BlockNumber {
        let number = self.next_number;
        self.next_number = number.next();
        self.bytes_in_flight += bytes;
        self.in_flight.push_back(InFlight {
            number,
            through,
            bytes,
            is_config,
        });
        number
    }

    fn durable(&mut self, number: BlockNumber, is_config: bool, actions: &mut Vec<Action>) {
        let Some(block) = self.in_flight.pop_front() else {
            unreachable!(
                "write completion reported for block {}, but no block is in flight",
                number.0
            );
        };
        assert_eq!(
            (block.number, block.is_config),
            (number, is_config),
            "write completions arrived out of order"
        );
        self.bytes_in_flight -= block.bytes;
        actions.push(Action::Resolve {
            through: block.through,
            outcome: Ok(number),
        });
        self.finish_if_idle(actions);
    }

    fn halt(&mut self, actions: &mut Vec<Action>) {
        if self.state == CoreState::Running {
            self.state = CoreState::Halting;
            self.cut(actions);
            self.finish_if_idle(actions);
        }
    }

    fn finish_if_idle(&mut self, actions: &mut Vec<Action>) {
        if self.state == CoreState::Halting && self.in_flight.is_empty() {
            self.state = CoreState::Over;
            actions.push(Action::Finish);
        }
    }

    /// Fails the chain. In-flight blocks may or may not be in the ledger, and pending envelopes are not in any block.
    fn fail(&mut self, error: WriteError, actions: &mut Vec<Action>) {
        if let Some(last) = self.in_flight.back() {
            let reason = error.to_string();
            actions.push(Action::Resolve {
                through: last.through,
                outcome: Err(TicketError::Unknown { reason }),
            });
        }
        if !self.cutter.cut().is_empty() {
            actions.push(Action::Resolve {
                through: self.newest,
                outcome: Err(TicketError::Halted),
            });
        }
        self.in_flight.clear();
        self.bytes_in_flight = 0;
        self.state = CoreState::Over;
        actions.push(Action::Errored(error));
    }

    fn update_timer(&mut self, actions: &mut Vec<Action>) {
        let change = self.timer.update(self.cutter.is_pending(), &self.batch);
        actions.extend(change.map(|change| match change {
            TimerChange::Arm { token, after } => Action::ArmBatchTimer { token, after },
            TimerChange::Disarm => Action::DisarmBatchTimer,
        }));
    }
}

#[cfg(test)]
mod tests;
