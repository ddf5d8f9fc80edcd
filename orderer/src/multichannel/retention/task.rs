//! The thread that archives and prunes all channels of a node, one after another.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use backoff::Backoff;
use ledger::archive::AuditError;
use protos::{BlockNumber, ChannelId};
use supervisor::Task;
use tokio::runtime::Handle;

use super::scan::ArchiveScan;
use super::{ChannelRetention, PruneError, PruneReport, Pruning};
use crate::config::Window;
use crate::multichannel::{LOGGER, Manager};

/// How often the thread checks for new segments and for shutdown.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Initial delay before a failed or held-back turn is retried. Doubles each time.
const INITIAL_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum interval between a channel's turns.
const TURN_INTERVAL_MAX: Duration = Duration::from_mins(1);

/// Starts the retention thread, which runs until the channels are dropped and verifies `check_rate` bytes of the
/// archive per second. A dedicated thread keeps a hung archive from blocking other work. Must be called within a
/// `tokio` runtime.
pub fn start(manager: &Arc<Manager>, check_rate: u64) {
    let retention = &manager.node().retention;
    let interval = match (retention.window, &retention.archive) {
        (None, None) => return,
        (Some(Window::Time(time)), _) => TURN_INTERVAL_MAX.min(time / 2),
        _ => TURN_INTERVAL_MAX,
    };
    let (manager, runtime) = (Arc::downgrade(manager), Handle::current());
    let work = move || run(&manager, &runtime, interval, ArchiveScan::new(check_rate));
    if let Err(error) = Task::permanent("retention").spawn_thread(work) {
        tracing::error!(target: LOGGER, "cannot spawn the retention thread, so blocks will be neither archived nor pruned: {error}");
    }
}

/// When a channel has its next turn.
struct Schedule {
    at: Instant,
    /// The newest segment at the last turn. A new segment triggers the next turn early.
    newest: Option<BlockNumber>,
    /// Number of consecutive incomplete turns.
    failures: u32,
    /// False while a turn for a new segment would only repeat a failure.
    follows_segments: bool,
}

fn channel_names(manager: &Weak<Manager>) -> Option<HashSet<ChannelId>> {
    Some(manager.upgrade()?.channels().keys().cloned().collect())
}

fn run(manager: &Weak<Manager>, runtime: &Handle, interval: Duration, mut scan: ArchiveScan) {
    let mut schedules: HashMap<ChannelId, Schedule> = HashMap::new();
    while let Some(channels) = channel_names(manager) {
        schedules.retain(|channel, _| channels.contains(channel));
        for channel in channels {
            let schedule = schedules.entry(channel.clone()).or_insert_with(|| Schedule {
                at: Instant::now(),
                newest: None,
                failures: 0,
                follows_segments: true,
            });
            if let Some((pruning, retention)) = schedule.due(manager, &channel, runtime) {
                let result = pruning.by_settings();
                schedule.plan(&result, interval);
                retention.note(result);
            }
        }
        scan.step(manager);
        std::thread::sleep(POLL_INTERVAL);
    }
}

impl Schedule {
    fn due(
        &mut self,
        manager: &Weak<Manager>,
        channel: &ChannelId,
        runtime: &Handle,
    ) -> Option<(Pruning, Arc<ChannelRetention>)> {
        let channel = manager.upgrade()?.get(channel.as_str())?;
        let view = channel.view()?;
        let newest = view.reader().segments().last().map(|segment| segment.first);
        let is_requested = std::mem::take(&mut view.retention().state.lock().is_turn_requested);
        let has_new_segment = newest != self.newest && self.follows_segments;
        if Instant::now() < self.at && !has_new_segment && !is_requested {
            return None;
        }
        self.newest = newest;
        let pruning = Pruning::for_channel(&channel, runtime.clone()).ok()?;
        Some((pruning, Arc::clone(view.retention())))
    }

    fn plan(&mut self, result: &Result<PruneReport, PruneError>, interval: Duration) {
        let (interval, failures) = match result {
            Ok(report) if report.is_unfinished => (Duration::ZERO, 0),
            Ok(report) if report.held_back.is_none() => (interval, 0),
            _ => {
                let failures = self.failures.saturating_add(1);
                let interval = Backoff::new(INITIAL_RETRY_DELAY, TURN_INTERVAL_MAX).pause_after(failures);
                // Add jitter, so that nodes that yielded to each other do not collide again.
                (interval.mul_f64(rand::random_range(0.5..1.0)), failures)
            }
        };
        (self.at, self.failures) = (Instant::now() + interval, failures);
        self.follows_segments =
            failures == 0 || matches!(result, Err(PruneError::Audit(AuditError::Incomplete { .. })));
    }
}

impl ChannelRetention {
    /// Stores the outcome of a turn for operators, and logs when a failure begins and ends.
    fn note(&self, result: Result<PruneReport, PruneError>) {
        let (held_back, last_error) = match result {
            Ok(report) => (report.held_back, None),
            Err(PruneError::Stopped) => return,
            Err(PruneError::Audit(_)) => (None, None),
            Err(error) => (None, Some(error.to_string())),
        };
        let (audit, audit_text) = (self.audit().err(), self.audit_text());
        let (channel, mut state) = (self.reader.channel(), self.state.lock());
        if let (None, Some(last_error)) = (&state.turn_error, &last_error) {
            tracing::warn!(target: LOGGER, "channel {channel}: {last_error}");
        }
        if let Some(text) = audit_text.filter(|_| audit != state.logged_audit) {
            tracing::error!(target: LOGGER, "channel {channel}: {text}");
        }
        let was_stalled = state.turn_error.is_some() || state.logged_audit.is_some();
        if was_stalled && last_error.is_none() && audit.is_none() {
            tracing::info!(target: LOGGER, "channel {channel}: archiving and pruning resumed");
        }
        if let (None, Some(held_back)) = (&state.held_back, &held_back) {
            tracing::warn!(target: LOGGER, "channel {channel}: pruning is deferred: {held_back}");
        }
        (state.held_back, state.turn_error, state.logged_audit) = (held_back, last_error, audit);
    }
}
