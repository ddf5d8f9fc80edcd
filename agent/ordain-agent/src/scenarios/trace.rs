//! The events of a scenario and the log lines of its agents, in simulated time.

use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber, span};

/// A shared log of a scenario run. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Trace(Arc<Mutex<Lines>>);

#[derive(Default)]
struct Lines {
    text: String,
    now: Duration,
    /// Name of the running agent, or an empty string if no agent is running.
    source: &'static str,
}

impl Trace {
    /// Records the log lines of this thread while `work` runs.
    pub(super) fn capture<T>(&self, work: impl FnOnce() -> T) -> T {
        tracing::subscriber::with_default(self.clone(), work)
    }

    /// Sets the prefix of the next lines.
    pub(super) fn set_context(&self, now: Duration, source: &'static str) {
        let mut lines = self.0.lock();
        (lines.now, lines.source) = (now, source);
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.lock().text)
    }
}

impl Subscriber for Trace {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::INFO
    }

    fn event(&self, event: &Event<'_>) {
        let Lines { text, now, source } = &mut *self.0.lock();
        write!(text, "{:8.2} {source:6}", now.as_secs_f64()).unwrap();
        event.record(&mut |_: &Field, value: &dyn fmt::Debug| write!(text, " {value:?}").unwrap());
        text.push('\n');
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
