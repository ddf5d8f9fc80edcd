//! Counts the long-lived tasks of a node, and notifies them when it stops.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use logging::Excerpt;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Keeps the lines of a report short, since some names come from clients.
const NAME_CHARACTERS_MAX: usize = 100;

/// Counts a node's running tasks. Clones share the same counts.
#[derive(Clone, Debug, Default)]
pub struct Tasks(Arc<Mutex<BTreeMap<Task, usize>>>);

/// A task's activity and its subject, usually a channel.
type Task = (&'static str, String);

/// Counts a task as running until this guard is dropped.
#[derive(Debug)]
pub struct RunningTask {
    tasks: Tasks,
    task: Option<Task>,
}

impl Tasks {
    pub fn begin(&self, what: &'static str, of: &str) -> RunningTask {
        let escaped = String::from(Excerpt::name(of));
        let task: Task = (what, escaped.chars().take(NAME_CHARACTERS_MAX).collect());
        *self.0.lock().entry(task.clone()).or_default() += 1;
        RunningTask {
            tasks: self.clone(),
            task: Some(task),
        }
    }

    /// Returns one line per kind of task: `3 deliver ch1`.
    pub fn describe(&self) -> String {
        let mut text = String::new();
        for ((what, of), count) in &*self.0.lock() {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "  {count} {what} {of}");
        }
        text
    }
}

impl Drop for RunningTask {
    fn drop(&mut self) {
        let Some(task) = self.task.take() else {
            return;
        };
        let mut tasks = self.tasks.0.lock();
        if let Some(count) = tasks.get_mut(&task) {
            *count -= 1;
            if *count == 0 {
                tasks.remove(&task);
            }
        }
    }
}

/// Completes when `stopping` becomes true. Never completes if the sender is dropped first.
pub async fn stop_requested(stopping: &mut watch::Receiver<bool>) {
    if stopping.wait_for(|stopping| *stopping).await.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_count_while_they_run() {
        let tasks = Tasks::default();
        let one = tasks.begin("deliver", "ch1");
        let two = tasks.clone().begin("deliver", "ch1");
        let long = tasks.begin("deliver", &"x".repeat(1000));
        let described = tasks.describe();
        assert!(
            described.starts_with("  2 deliver ch1\n  1 deliver xxx"),
            "{described}"
        );
        assert!(described.len() < 200, "{described}");
        drop((one, long));
        assert_eq!(tasks.describe(), "  1 deliver ch1\n");
        drop(two);
        assert_eq!(tasks.describe(), "");
    }
}
