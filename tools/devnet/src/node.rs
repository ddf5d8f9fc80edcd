//! Runs `orderer` as a child process.
//!
//! The child never outlives this process. Dropping a [`Node`] kills it, and if this process is killed, the node's
//! standard input closes and the node stops (`orderer start --until-stdin-ends`).

use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::{Instant, sleep, timeout};

use crate::log::Log;
use crate::process::{POLL_INTERVAL, Process, READY, node_command};

/// The name of the log file in the node's folder.
pub const LOG_FILE: &str = "orderer.log";
/// Timeout for stopping a node. It exceeds the node's own shutdown timeout, so it expires only if the node hangs.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(13);
/// Long enough to recover a large data directory after a crash.
const START_TIMEOUT: Duration = Duration::from_mins(1);
/// Number of log lines shown with an error.
const LOG_TAIL_LINES: usize = 12;

#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("cannot start {}: {source}", path.display())]
    Start {
        /// The program, or its log file.
        path: PathBuf,
        source: io::Error,
    },
    #[error(transparent)]
    Exited(#[from] UnexpectedExit),
    #[error("{name} did not become ready within {} s", START_TIMEOUT.as_secs())]
    NotReady { name: String, log: LogTail },
    #[error("{name} did not shut down cleanly: {status}")]
    Stop {
        name: String,
        status: String,
        log: LogTail,
    },
}

impl NodeError {
    /// Returns the end of the node's log, or `None` if the node never started.
    pub fn log(&self) -> Option<&LogTail> {
        match self {
            Self::Start { .. } => None,
            Self::Exited(UnexpectedExit { log, .. })
            | Self::NotReady { log, .. }
            | Self::Stop { log, .. } => Some(log),
        }
    }
}

/// A node exited without being asked to.
#[derive(Debug, thiserror::Error)]
#[error("{name} died: {status}")]
pub struct UnexpectedExit {
    pub name: String,
    pub status: String,
    pub log: LogTail,
}

/// The last lines of a run's log.
#[derive(Debug)]
pub struct LogTail {
    pub file: PathBuf,
    pub lines: Vec<String>,
}

impl LogTail {
    fn from_log(log: &Log) -> Self {
        Self {
            file: log.file().to_owned(),
            lines: log.last_lines(LOG_TAIL_LINES),
        }
    }
}

/// A running node. Dropping it kills the process.
#[derive(Debug)]
pub struct Node {
    name: String,
    process: Process,
}

impl Node {
    /// Starts the `orderer` binary `program` with the `orderer.yaml` in `folder`, and waits until it is ready. `name`
    /// is used in messages.
    pub async fn start(program: &Path, name: &str, folder: &Path) -> Result<Self, NodeError> {
        let node = Self::spawn(program, name, folder)?;
        tokio::select! {
            ready = node.ready() => ready?,
            exit = node.exited() => return Err(exit.into()),
        }
        Ok(node)
    }

    /// Starts the node without waiting for it to be ready.
    pub fn spawn(program: &Path, name: &str, folder: &Path) -> Result<Self, NodeError> {
        let error = |path: &Path| {
            let path = path.to_owned();
            move |source| NodeError::Start { path, source }
        };
        let file = folder.join(LOG_FILE);
        let log = Log::append(&file).map_err(error(&file))?;
        let mut command = node_command(program, folder);
        command.args(["start", "--until-stdin-ends"]);
        let process = Process::start(command, log).map_err(error(program))?;
        Ok(Self {
            name: name.to_owned(),
            process,
        })
    }

    /// Returns `None` if the process has exited.
    pub fn process_id(&self) -> Option<u32> {
        matches!(self.process.ended(), Ok(None)).then(|| self.process.id())
    }

    /// Waits until the node is ready. Does not detect an exit; use [`exited`](Self::exited) for that.
    pub fn ready(&self) -> impl Future<Output = Result<(), NodeError>> + use<> {
        let (name, log) = (self.name.clone(), self.process.log().clone());
        async move {
            let (mut ready, deadline) = (log.watch(READY), Instant::now() + START_TIMEOUT);
            while !ready.is_found() {
                if Instant::now() > deadline {
                    let log = LogTail::from_log(&log);
                    return Err(NodeError::NotReady { name, log });
                }
                sleep(POLL_INTERVAL).await;
            }
            Ok(())
        }
    }

    /// Waits until the process exits on its own.
    pub async fn exited(&self) -> UnexpectedExit {
        UnexpectedExit {
            name: self.name.clone(),
            status: describe(self.wait().await),
            log: LogTail::from_log(self.process.log()),
        }
    }

    /// Sends SIGTERM and waits for the node to exit. Kills the node after [`STOP_TIMEOUT`].
    pub async fn stop(self) -> Result<(), NodeError> {
        let status = match self.process.signal(Signal::TERM) {
            Err(error) => error.to_string(),
            Ok(()) => match timeout(STOP_TIMEOUT, self.wait()).await {
                Ok(Ok(status)) if status.success() => return Ok(()),
                Ok(ended) => describe(ended),
                Err(_) => {
                    // This call fails only if the process has just exited.
                    let _ = self.process.kill();
                    format!("the process was killed after {} s", STOP_TIMEOUT.as_secs())
                }
            },
        };
        Err(NodeError::Stop {
            name: self.name.clone(),
            status,
            log: LogTail::from_log(self.process.log()),
        })
    }

    /// Sends SIGKILL to simulate a crash.
    pub fn kill(self) {
        drop(self.process);
    }

    async fn wait(&self) -> io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.process.ended()? {
                return Ok(status);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn describe(ended: io::Result<ExitStatus>) -> String {
    match ended {
        Ok(status) if status.signal() == Some(Signal::KILL.as_raw()) => "killed".to_owned(),
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::*;

    /// Installs a shell script as a stand-in for the binary.
    fn program(folder: &Path, script: &str) -> PathBuf {
        let (text, path) = (folder.join("script"), folder.join("orderer"));
        fs::write(&text, format!("#!/bin/sh\n{script}\n")).unwrap();
        // Write the file from another process: a child of a concurrent test could inherit the open file, which would
        // make it unexecutable.
        let installed = Command::new("install").arg(&text).arg(&path).status();
        assert!(installed.unwrap().success());
        path
    }

    #[tokio::test]
    async fn node_starts_and_stops_cleanly() {
        let folder = tempfile::tempdir().unwrap();
        let script = format!("trap 'exit 0' TERM; echo \"$@: {READY}\" >&2; while :; do sleep 0.01; done");
        let node = Node::start(&program(folder.path(), &script), "orderer1", folder.path()).await;
        let log = fs::read_to_string(folder.path().join(LOG_FILE)).unwrap();
        assert_eq!(log, format!("start --until-stdin-ends: {READY}\n"));
        node.unwrap().stop().await.unwrap();
    }

    #[tokio::test]
    async fn early_exit_error_includes_log() {
        let folder = tempfile::tempdir().unwrap();
        let program = program(folder.path(), "echo no settings >&2; exit 3");
        let error = Node::start(&program, "orderer1", folder.path())
            .await
            .unwrap_err();
        assert_eq!(error.to_string(), "orderer1 died: exit status: 3");
        assert_eq!(error.log().unwrap().lines, ["no settings"]);
    }

    #[tokio::test]
    async fn missing_binary_is_reported() {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("orderer");
        let error = Node::spawn(&program, "orderer1", folder.path()).unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with(&format!("cannot start {}", program.display()))
        );
    }
}
