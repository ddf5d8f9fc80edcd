//! A group of tasks that end together.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Ends the call that it is given to.
pub type Ct = CancellationToken;

/// Spawns tasks, and stops all of them. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct TaskGroup {
    over: CancellationToken,
    tasks: TaskTracker,
}

/// The earlier name of [`TaskGroup`].
#[deprecated(note = "renamed to `TaskGroup`")]
pub type Life = TaskGroup;

impl TaskGroup {
    /// Runs a task until it ends or the group stops. A panic stops the group: without the replica, for example,
    /// payments would continue and no dispute be seen.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let over = self.over.clone();
        // Boxed, since a future takes its space again in each one that it is moved into, and there can be thousands.
        let work = AssertUnwindSafe(Box::pin(work)).catch_unwind();
        self.tasks.spawn(async move {
            if let Some(Err(_)) = over.run_until_cancelled(work).await {
                tracing::error!("a background task panicked; stopping the other tasks of its channel");
                over.cancel();
            }
        });
    }

    /// Completes when the group stops.
    pub async fn ended(&self) {
        self.over.cancelled().await;
    }

    /// Stops the group. Returns when all tasks have ended and dropped what they held.
    pub async fn end(&self) {
        self.over.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn nothing_goes_on_without_a_task_that_has_failed() {
        let life = TaskGroup::default();
        life.spawn(async {});
        life.spawn(std::future::pending());
        life.spawn(async { panic!("on purpose") });
        life.ended().await;
        life.end().await;
    }
}
