//! Tracks a listener's lag behind its source, and problems with that source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Progress of a listener, shared by all its runs. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<ProgressState>>);

#[derive(Debug, Default)]
struct ProgressState {
    /// When the listener was last up to date.
    current: Option<Instant>,
    warnings: Vec<String>,
    /// Other warnings, by topic.
    others: BTreeMap<&'static str, String>,
}

impl Progress {
    /// Reports whether the listener is up to date with its source. Call this at the start of a run and after each read.
    /// Listeners that receive pushed events need not call it.
    pub fn note(&self, is_current: bool) {
        let mut state = self.0.lock();
        state.current = Some(noted(state.current, is_current, Instant::now()));
    }

    /// Replaces the list of problems with the source, such as an unresponsive server. Pass an empty list if there are
    /// none.
    pub fn warn(&self, warnings: Vec<String>) {
        self.0.lock().warnings = warnings;
    }

    /// Sets or clears a warning that is unrelated to the source. It is kept when the source's warnings are replaced.
    pub fn warn_about(&self, topic: &'static str, warning: Option<String>) {
        let mut state = self.0.lock();
        match warning {
            Some(warning) => state.others.insert(topic, warning),
            None => state.others.remove(topic),
        };
    }

    pub fn warnings(&self) -> Vec<String> {
        let state = self.0.lock();
        state.others.values().chain(&state.warnings).cloned().collect()
    }

    /// Returns the time since the listener was last up to date or started, or `None` if it has never called
    /// [`note`](Self::note).
    pub fn behind(&self) -> Option<Duration> {
        self.0.lock().current.map(|last| last.elapsed())
    }
}

fn noted(last: Option<Instant>, is_current: bool, now: Instant) -> Instant {
    last.filter(|_| !is_current).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_measured_from_last_complete_read() {
        let begin = Instant::now();
        let later = begin + Duration::from_secs(1);
        assert_eq!(noted(None, false, begin), begin);
        assert_eq!(noted(Some(begin), false, later), begin);
        assert_eq!(noted(Some(begin), true, later), later);
        let progress = Progress::default();
        assert_eq!(progress.behind(), None);
        progress.note(false);
        assert!(progress.clone().behind().is_some());
        progress.warn(vec!["a source is silent".to_owned()]);
        assert_eq!(progress.warnings(), ["a source is silent"]);
        progress.warn_about("money", Some("some is missing".to_owned()));
        progress.warn(Vec::new());
        assert_eq!(progress.warnings(), ["some is missing"]);
        progress.warn_about("money", None);
        assert!(progress.warnings().is_empty());
    }
}
