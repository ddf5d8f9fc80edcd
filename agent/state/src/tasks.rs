//! A group of tasks that stop together.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Spawns tasks and stops them together. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct TaskGroup {
    over: CancellationToken,
    tasks: TaskTracker,
}

impl TaskGroup {
    /// Runs a task until it finishes or the group stops. A panic stops the whole group, because the tasks depend on
    /// each other. For example, if only the replica stopped, payments would continue while disputes went unnoticed.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(work));
    }

    /// With a boxed future, the task's wrappers are compiled only once. They also do not each reserve space for the
    /// future, which matters because there can be thousands of tasks.
    fn spawn_boxed(&self, work: BoxFuture<'static, ()>) {
        let over = self.over.clone();
        let work = AssertUnwindSafe(work).catch_unwind();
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

    /// Stops the group. Returns when all tasks have finished and released their resources.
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
    async fn panicking_task_stops_the_whole_group() {
        let task_group = TaskGroup::default();
        task_group.spawn(async {});
        task_group.spawn(std::future::pending());
        task_group.spawn(async { panic!("injected panic") });
        task_group.ended().await;
        task_group.end().await;
    }
}
