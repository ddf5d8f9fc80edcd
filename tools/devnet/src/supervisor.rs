//! Runs the nodes of a network, and restarts any that exit unexpectedly.
//!
//! ```text
//! Control: kill, restart ──> Supervisor::run ──> the first unexpected exit       without an observer
//!                                   └──> restart after a delay                   with an observer
//!                                          └──> give up after repeated failed starts
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all, pending, select_all, try_join_all};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::node::{LogTail, Node, NodeError, UnexpectedExit};

/// Delay before a restart, long enough for the user to see that the other nodes keep running.
pub const RESTART_DELAY: Duration = Duration::from_secs(3);
/// Minimum run time. A node that exits sooner counts as a failed start.
const RUN_MIN: Duration = Duration::from_secs(5);
/// Consecutive failed starts after which a node is not restarted.
const FAILED_STARTS_MAX: u32 = 3;

/// A set of nodes that run the same binary. Dropping the set kills them.
pub struct Supervisor {
    program: PathBuf,
    nodes: Vec<SupervisedNode>,
    requests: mpsc::Receiver<Request>,
    /// Keeps `requests` open.
    control: Control,
}

struct SupervisedNode {
    name: String,
    folder: PathBuf,
    state: State,
    started_at: Instant,
    /// The number of consecutive failed starts.
    failed_starts: u32,
}

enum State {
    Running(Node),
    /// Killed by [`Control::kill`], and down until [`Control::restart`].
    Killed,
    /// Exited unexpectedly, and will be restarted at this time.
    RestartAt(Instant),
    /// Permanently down after repeated failures.
    Down,
}

/// Resolves when a node is ready.
pub type Ready = BoxFuture<'static, Result<(), NodeError>>;

pub struct RestartedNode {
    pub process_id: Option<u32>,
    pub ready: Ready,
}

/// An event about an unexpected exit or a restart.
#[derive(Debug)]
pub enum Event<'a> {
    /// The node will be restarted after [`RESTART_DELAY`].
    Exited(&'a UnexpectedExit),
    Recovered {
        name: &'a str,
        process_id: Option<u32>,
    },
    /// The node will not be restarted again.
    GivenUp {
        name: &'a str,
        reason: String,
        /// None if the process could not be started.
        log: Option<&'a LogTail>,
    },
}

/// Receives events about nodes that exit unexpectedly.
pub type Observer = Arc<dyn Fn(Event<'_>) + Send + Sync>;

enum Request {
    Kill {
        node: usize,
        done: oneshot::Sender<()>,
    },
    Restart {
        node: usize,
        done: oneshot::Sender<Result<RestartedNode, NodeError>>,
    },
}

enum Input {
    Exited(usize, UnexpectedExit),
    RestartDue(usize),
    Requested(Request),
}

impl Supervisor {
    /// Starts a node for each name and folder, without waiting until they are [`ready`](Self::ready).
    pub fn start(
        program: &Path,
        nodes: impl IntoIterator<Item = (String, PathBuf)>,
    ) -> Result<Self, NodeError> {
        let start = |(name, folder): (String, PathBuf)| {
            Ok(SupervisedNode {
                state: State::Running(Node::spawn(program, &name, &folder)?),
                name,
                folder,
                started_at: Instant::now(),
                failed_starts: 0,
            })
        };
        let nodes = nodes.into_iter().map(start).collect::<Result<_, NodeError>>()?;
        let (sender, requests) = mpsc::channel(1);
        Ok(Self {
            program: program.to_owned(),
            nodes,
            requests,
            control: Control(sender),
        })
    }

    /// Returns each node's process id, or `None` for a node that is not running.
    pub fn process_ids(&self) -> impl Iterator<Item = Option<u32>> {
        let running = self.nodes.iter().map(SupervisedNode::running);
        running.map(|node| node.and_then(Node::process_id))
    }

    /// Resolves when all nodes are ready.
    pub fn ready(&self) -> Ready {
        let running = self.nodes.iter().filter_map(SupervisedNode::running);
        let all = try_join_all(running.map(Node::ready));
        Box::pin(async move { all.await.map(drop) })
    }

    /// Returns a control handle, which works only while [`run`](Self::run) is being polled.
    pub fn control(&self) -> Control {
        self.control.clone()
    }

    /// Returns when a node exits unexpectedly. With an `observer`, the nodes of a cluster are restarted instead, until
    /// a majority is down.
    pub async fn run(&mut self, observer: Option<&Observer>) -> NodeError {
        loop {
            match self.input().await {
                Input::Requested(request) => self.serve(request),
                Input::RestartDue(node) => self.nodes[node].restart_after_exit(&self.program, observer),
                Input::Exited(node, exit) => {
                    let Some(observer) = observer.filter(|_| self.nodes.len() > 1) else {
                        return exit.into();
                    };
                    self.nodes[node].exited(&exit, observer);
                    if !self.can_order() {
                        return exit.into();
                    }
                }
            }
        }
    }

    async fn input(&mut self) -> Input {
        let exits = self.nodes.iter().enumerate().filter_map(|(index, node)| {
            let running = node.running()?;
            Some(Box::pin(
                async move { Input::Exited(index, running.exited().await) },
            ))
        });
        let exits: Vec<_> = exits.collect();
        let first_exit = async {
            if exits.is_empty() {
                pending().await
            } else {
                select_all(exits).await.0
            }
        };
        let restarts = self
            .nodes
            .iter()
            .enumerate()
            .filter_map(|(index, node)| match node.state {
                State::RestartAt(time) => Some((time, index)),
                _ => None,
            });
        let next_restart = restarts.min();
        let restart = async {
            match next_restart {
                Some((time, node)) => {
                    sleep_until(time).await;
                    Input::RestartDue(node)
                }
                None => pending().await,
            }
        };
        tokio::select! {
            exit = first_exit => exit,
            due = restart => due,
            Some(request) = self.requests.recv() => Input::Requested(request),
        }
    }

    /// Whether a majority of the nodes are running or will be restarted.
    fn can_order(&self) -> bool {
        let down = self.nodes.iter().filter(|node| matches!(node.state, State::Down));
        down.count() * 2 < self.nodes.len()
    }

    /// Handles a control request. The result is discarded if the caller has stopped waiting.
    fn serve(&mut self, request: Request) {
        match request {
            Request::Kill { node, done } => {
                if let Some(node) = self.nodes.get_mut(node)
                    && let State::Running(node) = std::mem::replace(&mut node.state, State::Killed)
                {
                    node.kill();
                }
                let _ = done.send(());
            }
            Request::Restart { node, done } => {
                if let Some(node) = self.nodes.get_mut(node) {
                    let _ = done.send(node.restart(&self.program));
                }
            }
        }
    }

    pub async fn stop(self) -> Result<(), NodeError> {
        let running = self.nodes.into_iter().filter_map(|node| match node.state {
            State::Running(node) => Some(node),
            State::Killed | State::RestartAt(_) | State::Down => None,
        });
        let stopped = join_all(running.map(Node::stop)).await;
        stopped.into_iter().collect()
    }
}

impl SupervisedNode {
    fn running(&self) -> Option<&Node> {
        match &self.state {
            State::Running(node) => Some(node),
            State::Killed | State::RestartAt(_) | State::Down => None,
        }
    }

    fn restart(&mut self, program: &Path) -> Result<RestartedNode, NodeError> {
        let node = Node::spawn(program, &self.name, &self.folder)?;
        let restarted = RestartedNode {
            process_id: node.process_id(),
            ready: Box::pin(node.ready()),
        };
        self.state = State::Running(node);
        self.started_at = Instant::now();
        Ok(restarted)
    }

    /// Schedules a restart, or gives up.
    fn exited(&mut self, exit: &UnexpectedExit, observer: &Observer) {
        self.failed_starts = failed_starts(self.failed_starts, self.started_at.elapsed());
        if self.failed_starts < FAILED_STARTS_MAX {
            self.state = State::RestartAt(Instant::now() + RESTART_DELAY);
            observer(Event::Exited(exit));
        } else {
            self.state = State::Down;
            let status = &exit.status;
            observer(Event::GivenUp {
                name: &exit.name,
                reason: format!(
                    "the node exited {FAILED_STARTS_MAX} times right after starting, most recently with {status}"
                ),
                log: Some(&exit.log),
            });
        }
    }

    fn restart_after_exit(&mut self, program: &Path, observer: Option<&Observer>) {
        let restarted = self.restart(program);
        let Some(observer) = observer.cloned() else { return };
        match restarted {
            Ok(RestartedNode { process_id, ready }) => {
                let name = self.name.clone();
                tokio::spawn(async move {
                    // If the node exits before it is ready, `run` detects the exit.
                    if ready.await.is_ok() {
                        let name = &name;
                        observer(Event::Recovered { name, process_id });
                    }
                });
            }
            Err(error) => {
                self.state = State::Down;
                observer(Event::GivenUp {
                    name: &self.name,
                    reason: error.to_string(),
                    log: None,
                });
            }
        }
    }
}

/// Returns the number of consecutive failed starts after another run.
fn failed_starts(before: u32, run: Duration) -> u32 {
    if run < RUN_MIN { before + 1 } else { 0 }
}

/// Kills and restarts nodes of a running [`Supervisor`].
#[derive(Clone)]
pub struct Control(mpsc::Sender<Request>);

#[derive(Debug, thiserror::Error)]
#[error("the node supervisor has stopped")]
pub struct Stopped;

impl Control {
    /// Sends SIGKILL and waits for the exit. The node stays down.
    pub async fn kill(&self, node: usize) -> Result<(), Stopped> {
        self.request(|done| Request::Kill { node, done }).await
    }

    pub async fn restart(&self, node: usize) -> Result<Result<RestartedNode, NodeError>, Stopped> {
        self.request(|done| Request::Restart { node, done }).await
    }

    async fn request<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Result<T, Stopped> {
        let (done, response) = oneshot::channel();
        self.0.send(request(done)).await.map_err(|_| Stopped)?;
        response.await.map_err(|_| Stopped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_failed_starts_count() {
        let after = |runs: &[u64]| {
            let runs = runs.iter().copied().map(Duration::from_secs);
            runs.fold(0, failed_starts)
        };
        assert_eq!(after(&[60, 1, 1]), 2);
        assert_eq!(after(&[1, 1, 60]), 0);
        assert_eq!(after(&[0, 4, 1]), FAILED_STARTS_MAX);
    }
}
