//! Logs everything that runs in this process, on SIGUSR1 and SIGQUIT.
//!
//! ```text
//! Go routines report: 61 tasks on 2 threads, 0 waiting to run
//!     threads: id, state, CPU time, name, wait location
//!       4711 S      1.204 s tokio-runtime-worker (epoll_wait)
//!     listeners, open calls, channels ...
//! ```
//!
//! Tools search for the first words (`docs/spec/dropin.md` §1). A dedicated thread logs the threads before it queries
//! the node, so the report still shows where a hung node is stuck.

pub mod threads;

use std::fmt::Write as _;

use tokio::runtime::Handle;

use crate::server::running_node::RunningNode;

const LOGGER: &str = "orderer.common.server.diag";

/// Logs the report. Without a node, only the process is described.
pub(super) fn write(node: Option<(&RunningNode, &Handle)>) {
    let tasks = match node {
        Some((_, runtime)) => runtime_report(runtime),
        None => "the node is starting".to_owned(),
    };
    tracing::info!(target: LOGGER, "Go routines report: {tasks}\n{}", thread_report());
    if let Some((node, _)) = node {
        tracing::info!(target: LOGGER, "Node activity:\n{}", node.describe());
    }
}

fn runtime_report(runtime: &Handle) -> String {
    let metrics = runtime.metrics();
    format!(
        "{} tasks on {} threads, {} waiting to run",
        metrics.num_alive_tasks(),
        metrics.num_workers(),
        metrics.global_queue_depth()
    )
}

fn thread_report() -> String {
    let threads = match threads::all() {
        Ok(threads) => threads,
        Err(error) => return format!("cannot list the threads: {error}"),
    };
    let mut text = format!(
        "{} threads: id, state, CPU time, name, wait location",
        threads.len()
    );
    for thread in threads {
        // Writing to a String cannot fail.
        let _ = write!(text, "\n  {thread}");
    }
    text
}
