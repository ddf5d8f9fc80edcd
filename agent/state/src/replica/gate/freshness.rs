//! The gate's pure core. All times are durations since the agent's start.
//!
//! The *evidence* is the latest point in time for which the replica provably has every block that existed at that time:
//!
//! | source | proves |
//! |---|---|
//! | a quorum of orderers reports heights that the replica has reached | the time of the requests |
//! | a *probe* (a message from this agent) is in an applied block | the time at which it was signed |
//!
//! Evidence older than [`AGE_MAX`] is an outage. After an outage or a restart, heights count only once a probe has
//! returned.

use std::time::Duration;

use super::beats::Beats;
use super::heights::Heights;
use super::{Closed, delay};

/// Maximum age of the evidence for the replica to count as current. Spans several poll intervals, and is far shorter
/// than the maximum message delay D.
pub(super) const AGE_MAX: Duration = Duration::from_secs(10);
/// Evidence age at which the reader switches orderers, early enough to keep the gate open.
const SWITCH_AGE: Duration = Duration::from_secs(4);
/// Evidence age at which the gate sends a probe instead of relying on reported heights.
const PROBE_AGE: Duration = Duration::from_secs(5);
/// How long probes continue to be scheduled for a window after the window was last checked.
const WINDOW_TTL: Duration = Duration::from_mins(1);

/// The part of the replica's position that the gate needs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReplicaView {
    pub(super) height: u64,
    pub(super) beat: u64,
    /// Maximum number of Byzantine consenters. `None` unless a quorum signs blocks.
    pub(super) byzantine_max: Option<usize>,
    /// Whether the fold is working through a backlog.
    pub(super) is_busy: bool,
    pub(super) is_stuck: bool,
    /// Whether a majority of the tickers has a different state.
    pub(super) differs: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Freshness {
    replica: ReplicaView,
    /// Length of a beat; zero before the first setup.
    interval: Duration,
    heights: Heights,
    vouched_at: Option<Duration>,
    /// When the last returned probe was signed.
    probed_at: Option<Duration>,
    /// The evidence as of the last moment at which the replica was confirmed.
    current_at: Option<Duration>,
    /// When the current outage was detected. `None` if a probe has confirmed the replica and there has been no outage
    /// since.
    unconfirmed_since: Option<Duration>,
    /// The last time at which the evidence was too old.
    outage_at: Duration,
    beats: Beats,
    is_clock_fast: bool,
    /// Why the orderers reject the probe.
    refusal: Option<String>,
    /// The shortest window that was checked recently, and the time of that check.
    window: Option<(u64, Duration)>,
    /// The operator's limit on the orderers' silence.
    silence_max: Duration,
}

fn age(time: Option<Duration>, now: Duration) -> Duration {
    time.map_or(Duration::MAX, |time| now.saturating_sub(time))
}

impl Freshness {
    pub(super) fn new(orderers: usize) -> Self {
        Self {
            replica: ReplicaView::default(),
            interval: Duration::ZERO,
            heights: Heights::new(orderers),
            vouched_at: None,
            probed_at: None,
            current_at: None,
            unconfirmed_since: Some(Duration::ZERO),
            outage_at: Duration::ZERO,
            beats: Beats::default(),
            is_clock_fast: false,
            refusal: None,
            window: None,
            silence_max: Duration::MAX,
        }
    }

    /// Records the time and the replica's position. Must precede every other call with a later time.
    pub(super) fn observe(&mut self, replica: ReplicaView, now: Duration) {
        // Evaluate first, so that new blocks cannot hide an outage.
        self.evaluate(now);
        let has_grown = replica.height != self.replica.height;
        self.replica = replica;
        if self.current_at.is_none() {
            self.beats = Beats::starting_at(replica.beat, now);
        }
        let is_behind = replica.is_busy || !self.is_confirmed();
        self.beats.note(replica.beat, self.interval, is_behind, now);
        self.is_clock_fast = self.beats.are_fast(self.interval, now);
        if has_grown {
            self.count_heights(now);
        }
    }

    /// The first setup fixes the interval permanently.
    pub(super) fn has_interval(&self) -> bool {
        !self.interval.is_zero()
    }

    pub(super) fn set_interval(&mut self, interval: Duration) {
        self.interval = interval;
    }

    pub(super) fn set_orderers(&mut self, orderers: usize) {
        self.heights.replace(orderers, self.vouched_at);
    }

    pub(super) fn set_silence_max(&mut self, silence_max: Duration) {
        self.silence_max = silence_max;
    }

    pub(super) fn set_refusal(&mut self, refusal: Option<String>) {
        self.refusal = refusal;
    }

    pub(super) fn height_reported(&mut self, orderer: usize, height: u64, asked_at: Duration, now: Duration) {
        self.heights.report(orderer, height, asked_at);
        self.count_heights(now);
    }

    /// Records that the probe signed at `sent_at` is in an applied block.
    pub(super) fn probe_returned(&mut self, sent_at: Duration, now: Duration) {
        (self.probed_at, self.refusal) = (Some(sent_at), None);
        // A probe sent before the outage may appear in an old block within the backlog.
        if sent_at >= self.outage_at || age(self.probed_at, now) <= AGE_MAX {
            self.unconfirmed_since = None;
        }
        self.evaluate(now);
    }

    pub(super) fn check(&self) -> Result<(), Closed> {
        self.check_faults()?;
        if self.is_confirmed() {
            Ok(())
        } else {
            Err(self.outage())
        }
    }

    /// Checks freshness for a window of `window` beats.
    pub(super) fn check_within(&mut self, window: u64, now: Duration) -> Result<(), Closed> {
        if self.recent_window(now).is_none_or(|shortest| window <= shortest) {
            self.window = Some((window, now));
        }
        self.check_faults()?;
        let silence_max = self.silence_max.min(self.safe_silence(window));
        let is_tolerable = !self.heights.are_ahead() && age(self.current_at, now) <= silence_max;
        if !self.is_confirmed() && !is_tolerable {
            return Err(self.outage());
        }
        if self.can_be_faked() && age(self.probed_at, now) > self.probe_age_max(window) {
            return Err(Closed::Unconfirmed);
        }
        Ok(())
    }

    /// Whether to send a probe. Regular probes also confirm that the agent could still refute an old state.
    pub(super) fn wants_probe(&self, now: Duration) -> bool {
        let is_due = |window| age(self.probed_at, now) > self.probe_age_max(window) / 2;
        let is_wanted = (!self.is_confirmed() && !self.interval.is_zero())
            || age(self.evidence(), now).min(now) > PROBE_AGE
            || self.recent_window(now).is_some_and(is_due);
        is_wanted && !self.replica.is_stuck
    }

    pub(super) fn faster_orderer(&self, source: usize, now: Duration) -> Option<usize> {
        let is_slow = self.heights.are_ahead() && age(self.vouched_at, now) > SWITCH_AGE;
        let faster = self.heights.next_ahead(source);
        faster.filter(|_| is_slow && self.heights.len() > 1)
    }

    pub(super) fn evidence(&self) -> Option<Duration> {
        self.vouched_at.max(self.probed_at)
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.unconfirmed_since.is_none()
    }

    pub(super) fn unconfirmed_for(&self, now: Duration) -> Duration {
        now.saturating_sub(self.unconfirmed_since.unwrap_or(now))
    }

    pub(super) fn orderer_height(&self) -> u64 {
        self.heights.height()
    }

    fn count_heights(&mut self, now: Duration) {
        self.heights.reach(self.replica.height);
        self.vouched_at = self.heights.vouched_at(self.quorum());
        self.evaluate(now);
    }

    fn evaluate(&mut self, now: Duration) {
        if age(self.evidence(), now) > AGE_MAX {
            self.outage_at = now;
            self.unconfirmed_since.get_or_insert(now);
        }
        if self.is_confirmed() {
            self.current_at = self.evidence();
        } else if self.outage() == Closed::NoSetup {
            self.unconfirmed_since = Some(now); // the wait for a probe starts with the setup
        }
    }

    fn check_faults(&self) -> Result<(), Closed> {
        if self.replica.differs {
            Err(Closed::Difference)
        } else if self.replica.is_stuck {
            Err(Closed::Stuck)
        } else if self.is_clock_fast {
            Err(Closed::FastClock)
        } else {
            self.refusal.clone().map(Closed::CannotSubmit).map_or(Ok(()), Err)
        }
    }

    /// Returns the reason why the replica is not confirmed.
    fn outage(&self) -> Closed {
        let blocks = self.heights.height().saturating_sub(self.replica.height);
        let has_evidence = age(self.evidence(), self.outage_at) <= AGE_MAX;
        if self.heights.are_ahead() && blocks > 0 && !has_evidence {
            Closed::Behind { blocks }
        } else if has_evidence && self.interval.is_zero() {
            Closed::NoSetup
        } else if has_evidence || self.current_at.is_none() {
            Closed::Unconfirmed
        } else {
            Closed::Outdated
        }
    }

    fn quorum(&self) -> usize {
        self.heights.quorum(self.replica.byzantine_max.is_some())
    }

    /// Whether so few orderers are listed that the faulty ones alone can form a quorum.
    fn can_be_faked(&self) -> bool {
        self.quorum() <= self.replica.byzantine_max.unwrap_or(0).max(1)
    }

    fn recent_window(&self, now: Duration) -> Option<u64> {
        let (window, checked_at) = self.window?;
        (age(Some(checked_at), now) <= WINDOW_TTL).then_some(window)
    }

    /// Returns how long the orderers may be silent. A guard can still respond if four message delays remain in the
    /// window. If the window is too short for that margin, the limit is half the window, capped at one delay.
    fn safe_silence(&self, window: u64) -> Duration {
        let beats = u32::try_from(window).unwrap_or(u32::MAX);
        let (window, delay) = (self.interval.saturating_mul(beats), delay(self.interval));
        let at_least = (window / 2).min(delay);
        window.saturating_sub(delay.saturating_mul(4)).max(at_least)
    }

    /// Returns the maximum probe age. It is at least one message delay, because a probe may take that long to return.
    fn probe_age_max(&self, window: u64) -> Duration {
        self.safe_silence(window).max(delay(self.interval))
    }
}
