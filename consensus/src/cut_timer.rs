//! Decides when a batch that is not full is cut, for the solo and Raft cores (`docs/adr/002-batch-limits.md`).

use std::time::Duration;

use crate::support::BatchConfig;
use crate::ticket::TimerToken;

/// The state of a chain's only batch timer. It measures either the batch timeout, or the minimum interval after a cut.
/// In both cases, the pending batch is due when the timer expires.
#[derive(Debug, Default)]
pub(crate) struct CutTimer {
    state: State,
    /// Identifies the newest timer, so that the expiry of a replaced timer is ignored.
    token: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Stopped,
    Timeout,
    /// A batch was cut in this step, and the timer is not armed yet.
    IntervalDue,
    Interval(Duration),
}

/// An instruction for the driver's timer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TimerChange {
    Arm { token: TimerToken, after: Duration },
    Disarm,
}

impl CutTimer {
    /// Whether an idle leader may cut the pending batch before it is due.
    pub(crate) fn permits_early_cut(&self, batch: &BatchConfig) -> bool {
        batch.cut_when_idle && matches!(self.state, State::Stopped | State::Timeout)
    }

    /// Starts the minimum interval, after a batch was cut early or because it was due.
    pub(crate) fn record_cut(&mut self, batch: &BatchConfig) {
        if batch.cut_interval().is_some() {
            self.state = State::IntervalDue;
        }
    }

    /// Returns true if `token` belongs to the running timer, which makes the pending batch due.
    pub(crate) fn expire(&mut self, token: TimerToken) -> bool {
        token.0 == self.token && self.stop()
    }

    /// Returns true if the timer was running.
    pub(crate) fn stop(&mut self) -> bool {
        std::mem::take(&mut self.state) != State::Stopped
    }

    /// Keeps the timer running while envelopes are waiting for it. A full batch that leaves envelopes pending does not
    /// restart it.
    pub(crate) fn update(&mut self, is_waiting: bool, batch: &BatchConfig) -> Option<TimerChange> {
        let interval = batch.min_cut_interval.min(batch.timeout);
        match (self.state, is_waiting) {
            (State::IntervalDue, _) => Some(self.arm(State::Interval(interval), interval)),
            // A new config has shortened the batch timeout.
            (State::Interval(running), _) if running > interval => {
                Some(self.arm(State::Interval(interval), interval))
            }
            (State::Stopped, true) => Some(self.arm(State::Timeout, batch.timeout)),
            (State::Timeout, false) => self.stop().then_some(TimerChange::Disarm),
            (State::Stopped, false) | (State::Timeout, true) | (State::Interval(_), _) => None,
        }
    }

    fn arm(&mut self, state: State, after: Duration) -> TimerChange {
        self.state = state;
        self.token += 1;
        let token = TimerToken(self.token);
        TimerChange::Arm { token, after }
    }
}
