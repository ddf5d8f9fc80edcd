//! Detects background tasks and threads that panic or exit.
//!
//! ```text
//! Task::permanent ─ panics or returns ─┬─► first_failure() ─► the server fails /healthz, shuts down, exits with status 1
//! Task::scoped ──── panics ────────────┘
//! ```
//!
//! A server awaits [`first_failure`] together with its stop signal. Permanent tasks also return during a normal
//! shutdown, but by then the server is no longer waiting for a failure.
//!
//! An orderer's per-channel tasks do not use [`Task`]. When one of them fails, its channel is quarantined instead.

use std::any::Any;
use std::borrow::Cow;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::LazyLock;
use std::{io, thread};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::SetOnce;

static FIRST_FAILURE: LazyLock<SetOnce<TaskFailure>> = LazyLock::new(SetOnce::new);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("background task \"{task}\" {cause}")]
pub struct TaskFailure {
    pub task: String,
    pub cause: Cause,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("panicked: {0}")]
    Panicked(String),
    #[error("exited unexpectedly")]
    Exited,
    #[error("could not start: {0}")]
    NotStarted(io::ErrorKind),
}

/// Waits until a supervised task of this process has failed.
pub async fn first_failure() -> TaskFailure {
    FIRST_FAILURE.wait().await.clone()
}

/// Starts `work` on a blocking thread. The returned future propagates any panic from `work`, and stays pending if the
/// runtime shuts down.
pub fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> impl Future<Output = T> {
    let task = tokio::task::spawn_blocking(work);
    async {
        match task.await {
            Ok(result) => result,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            Err(_) => std::future::pending().await,
        }
    }
}

/// Runs slow `work` on this thread. On a multi-threaded runtime, the other tasks move to another thread meanwhile.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// A supervised task or thread that has not started yet. Cancellation is never a failure.
#[derive(Debug)]
#[must_use]
pub struct Task {
    name: Cow<'static, str>,
    is_permanent: bool,
    first_failure: &'static SetOnce<TaskFailure>,
}

impl Task {
    /// A task that must run until the process shuts down.
    pub fn permanent(name: impl Into<Cow<'static, str>>) -> Self {
        Self {
            is_permanent: true,
            ..Self::scoped(name)
        }
    }

    /// A task that returns when its owner no longer needs it, and must not panic.
    pub fn scoped(name: impl Into<Cow<'static, str>>) -> Self {
        Self {
            name: name.into(),
            is_permanent: false,
            first_failure: &FIRST_FAILURE,
        }
    }

    /// Supervises `work`, for callers that spawn the result themselves.
    pub fn run(self, work: impl Future<Output = ()>) -> impl Future<Output = ()> {
        AssertUnwindSafe(work)
            .catch_unwind()
            .map(move |outcome| self.finish(outcome))
    }

    /// Must be called within a `tokio` runtime.
    pub fn spawn(self, work: impl Future<Output = ()> + Send + 'static) -> tokio::task::JoinHandle<()> {
        self.spawn_boxed(Box::pin(work))
    }

    /// With a boxed future, the runtime's task code is compiled once instead of once per caller.
    fn spawn_boxed(self, work: BoxFuture<'static, ()>) -> tokio::task::JoinHandle<()> {
        tokio::spawn(self.run(work))
    }

    /// Runs `work` on a thread named after the task. For a permanent task, failure to start the thread also counts as a
    /// task failure.
    pub fn spawn_thread(self, work: impl FnOnce() + Send + 'static) -> io::Result<thread::JoinHandle<()>> {
        let (task, is_permanent, first_failure) =
            (self.name.to_string(), self.is_permanent, self.first_failure);
        let builder = thread::Builder::new().name(task.clone());
        let spawned = builder.spawn(move || self.finish(catch_unwind(AssertUnwindSafe(work))));
        if is_permanent && let Err(error) = &spawned {
            let cause = Cause::NotStarted(error.kind());
            let _ = first_failure.set(TaskFailure { task, cause }); // only the first is kept
        }
        spawned
    }

    fn finish(self, outcome: thread::Result<()>) {
        let cause = match outcome {
            Err(panic) => Cause::Panicked(panic_message(&*panic).to_owned()),
            Ok(()) if self.is_permanent => Cause::Exited,
            Ok(()) => return,
        };
        let task = self.name.into_owned();
        let failure = TaskFailure { task, cause };
        if failure.cause != Cause::Exited {
            tracing::error!("{failure}");
        }
        let _ = self.first_failure.set(failure); // later failures are usually consequences of the first
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = || panic.downcast_ref::<String>().map(String::as_str);
    let literal = panic.downcast_ref::<&str>().copied();
    literal.or_else(formatted).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives `task` its own record of failures, since tests share the process.
    fn isolated(task: Task) -> (Task, impl Fn() -> Option<String>) {
        let first_failure: &'static SetOnce<TaskFailure> = Box::leak(Box::default());
        let failure = move || first_failure.get().map(ToString::to_string);
        (
            Task {
                first_failure,
                ..task
            },
            failure,
        )
    }

    #[tokio::test]
    async fn panicking_task_wakes_the_server() {
        Task::scoped("link").spawn(async { panic!("index {}", 7) });
        let expected = "background task \"link\" panicked: index 7";
        assert_eq!(first_failure().await.to_string(), expected);
    }

    #[tokio::test]
    async fn returning_is_a_failure_only_for_permanent_tasks() {
        let (task, failure) = isolated(Task::scoped("link"));
        task.spawn(async {}).await.unwrap();
        assert_eq!(failure(), None);
        let (task, failure) = isolated(Task::permanent("expiry"));
        task.spawn(async {}).await.unwrap();
        assert_eq!(
            failure().unwrap(),
            "background task \"expiry\" exited unexpectedly"
        );
    }

    #[tokio::test]
    async fn cancelled_task_is_not_a_failure() {
        let (task, failure) = isolated(Task::permanent("expiry"));
        let running = task.spawn(std::future::pending());
        running.abort();
        assert!(running.await.unwrap_err().is_cancelled());
        assert_eq!(failure(), None);
    }

    #[test]
    fn blocking_work_after_shutdown_stays_pending() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        assert_eq!(runtime.block_on(async { run_blocking(|| 1).await }), 1);
        let handle = runtime.handle().clone();
        drop(runtime);
        let _context = handle.enter();
        assert_eq!(run_blocking(|| 1).now_or_never(), None);
    }

    #[test]
    fn panicking_thread_is_a_failure() {
        let (task, failure) = isolated(Task::permanent("repair"));
        task.spawn_thread(|| panic!("on purpose"))
            .unwrap()
            .join()
            .unwrap();
        assert_eq!(
            failure().unwrap(),
            "background task \"repair\" panicked: on purpose"
        );
    }
}
