//! Detects faults that only a restart can repair, for `/healthz`.
//!
//! Orchestrators restart a process that reports a fault here, so only three faults are reported: a stuck runtime, a
//! failed background task, and a component that needs a restart. A full disk, a lost connection or an expired
//! certificate would persist after a restart, which would also interrupt the healthy channels. `/readyz` reports those
//! conditions instead.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const BEAT_INTERVAL: Duration = Duration::from_secs(1);
/// After this time without a heartbeat the runtime is considered stuck. Long enough for a paused machine or a slow disk.
const SILENCE_MAX: Duration = Duration::from_mins(1);

/// A fault that needs a restart.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct FailedCheck {
    pub component: String,
    pub reason: String,
}

/// Detects faults that need a restart.
#[derive(Debug)]
pub struct Health {
    heartbeat: Arc<Heartbeat>,
    components: Mutex<Vec<Component>>,
}

/// A component that can report that it needs a restart.
#[derive(Debug)]
struct Component {
    name: &'static str,
    /// Set to the reason when a restart is needed.
    needs_restart: Arc<OnceLock<String>>,
}

/// Records when the runtime last ran a task.
#[derive(Debug)]
struct Heartbeat {
    started_at: Instant,
    /// Milliseconds after `started_at`.
    last_beat: AtomicU64,
}

impl Health {
    /// Monitors the current runtime.
    pub(super) fn watch_runtime() -> Self {
        let heartbeat = Arc::new(Heartbeat {
            started_at: Instant::now(),
            last_beat: AtomicU64::new(0),
        });
        // The task exits with the runtime, or when the monitor is dropped.
        let beating = Arc::downgrade(&heartbeat);
        tokio::spawn(async move {
            while let Some(heartbeat) = beating.upgrade() {
                heartbeat.beat(Instant::now());
                drop(heartbeat);
                tokio::time::sleep(BEAT_INTERVAL).await;
            }
        });
        Self {
            heartbeat,
            components: Mutex::default(),
        }
    }

    /// Watches a component, which sets `needs_restart` to the reason.
    pub fn watch_component(&self, name: &'static str, needs_restart: Arc<OnceLock<String>>) {
        self.components.lock().push(Component { name, needs_restart });
    }

    pub(super) fn failed_checks(&self, now: Instant) -> Vec<FailedCheck> {
        let needs_restart = |component: &Component| {
            component.needs_restart.get().map(|reason| FailedCheck {
                component: component.name.to_owned(),
                reason: reason.clone(),
            })
        };
        let components = self.components.lock();
        let components = components.iter().filter_map(needs_restart);
        let silence = self.heartbeat.silence(now);
        silence.into_iter().chain(components).collect()
    }
}

impl Heartbeat {
    fn beat(&self, now: Instant) {
        let since = now.saturating_duration_since(self.started_at).as_millis();
        let since = u64::try_from(since).unwrap_or(u64::MAX);
        self.last_beat.store(since, Ordering::Relaxed);
    }

    fn silence(&self, now: Instant) -> Option<FailedCheck> {
        let last = Duration::from_millis(self.last_beat.load(Ordering::Relaxed));
        let silent = now
            .saturating_duration_since(self.started_at)
            .saturating_sub(last);
        (silent > SILENCE_MAX).then(|| FailedCheck {
            component: "runtime".to_owned(),
            reason: format!("no task has been scheduled for {} s", silent.as_secs()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn runtime_without_heartbeat_is_unhealthy() {
        let health = Health::watch_runtime();
        let now = Instant::now();
        assert_eq!(health.failed_checks(now), []);
        let failed = health.failed_checks(now + SILENCE_MAX + Duration::from_secs(10));
        assert_eq!(failed.len(), 1);
        assert_eq!(failed[0].component, "runtime");
        assert!(
            failed[0].reason.starts_with("no task has been scheduled for "),
            "{failed:?}"
        );
    }

    #[tokio::test]
    async fn component_needing_restart_is_unhealthy() {
        let health = Health::watch_runtime();
        let needs_restart = Arc::new(OnceLock::new());
        health.watch_component("raft log", Arc::clone(&needs_restart));
        assert_eq!(health.failed_checks(Instant::now()), []);
        needs_restart.set("sync failed".to_owned()).unwrap();
        let expected = FailedCheck {
            component: "raft log".to_owned(),
            reason: "sync failed".to_owned(),
        };
        assert_eq!(health.failed_checks(Instant::now()), [expected]);
    }
}
