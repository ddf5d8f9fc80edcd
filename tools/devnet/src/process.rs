//! Child processes that never outlive their parent.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};

use crate::log::Log;

/// Logged by a node when it is ready.
pub const READY: &str = "Beginning to serve requests";

/// How often processes and their logs are polled.
pub const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Builds the command that runs `program` as a node with the `orderer.yaml` in `folder`. The caller adds the arguments.
///
/// The node's standard input is a pipe that closes when this process ends.
pub fn node_command(program: &Path, folder: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(folder)
        .env("FABRIC_CFG_PATH", ".")
        .stdin(Stdio::piped())
        // Use a separate process group, so that Ctrl-C reaches only this process.
        .process_group(0);
    // Inherited variables may be intended for another node.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("ORDERER_")) {
            command.env_remove(name);
        }
    }
    command
}

/// A child process, which may have exited. Dropping this value kills the process.
#[derive(Debug)]
pub struct Process {
    /// Polled with `try_wait` only: `wait` would close the child's standard input.
    child: Mutex<Child>,
    log: Log,
}

impl Process {
    /// Starts `command` with standard error going to the log.
    pub fn start(mut command: Command, (log, output): (Log, File)) -> io::Result<Self> {
        let child = command.stdout(Stdio::null()).stderr(output).spawn()?;
        Ok(Self {
            child: Mutex::new(child),
            log,
        })
    }

    /// Returns the process id. The system may reuse the id after the process exits.
    pub fn id(&self) -> u32 {
        self.child.lock().id()
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the exit status, or `None` while the process is running.
    pub fn ended(&self) -> io::Result<Option<ExitStatus>> {
        self.child.lock().try_wait()
    }

    /// Does nothing if the process has exited.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        // The lock prevents other threads from reaping the process, after which its id could be reused.
        let mut child = self.child.lock();
        if child.try_wait()?.is_some() {
            return Ok(());
        }
        let id = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
        id.map_or(Ok(()), |id| kill_process(id, signal).map_err(Into::into))
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&self) -> io::Result<ExitStatus> {
        let mut child = self.child.lock();
        child.kill()?;
        child.wait()
    }

    /// Waits until the log contains `text`. Returns false if the process exits first or `timeout` elapses.
    pub fn wait_for(&self, text: &str, timeout: Duration) -> bool {
        let mut watcher = self.log.watch(text);
        let deadline = Instant::now() + timeout;
        loop {
            // Check before reading the log, so that the read sees everything that the process wrote.
            let is_over = Instant::now() > deadline || !matches!(self.ended(), Ok(None));
            if watcher.is_found() {
                return true;
            }
            if is_over {
                return false;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits for the process to exit. Returns `None` if `timeout` elapses first.
    pub fn wait_for_end(&self, timeout: Duration) -> io::Result<Option<ExitStatus>> {
        let deadline = Instant::now() + timeout;
        loop {
            let ended = self.ended()?;
            if ended.is_some() || Instant::now() > deadline {
                return Ok(ended);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        let _ = self.kill();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(20);

    fn shell(folder: &tempfile::TempDir, script: &str) -> Process {
        let mut command = Command::new("sh");
        command.args(["-c", script]).stdin(Stdio::piped());
        Process::start(command, Log::append(&folder.path().join("log")).unwrap()).unwrap()
    }

    #[test]
    fn wait_for_finds_output_until_process_exits() {
        let folder = tempfile::tempdir().unwrap();
        let process = shell(&folder, "echo it serves >&2; read line; echo it ends >&2; exit 3");
        assert!(process.wait_for("it serves", LONG));
        assert!(!process.wait_for("it ends", Duration::from_millis(20)));
        // Close the child's standard input.
        drop(process.child.lock().stdin.take());
        assert!(process.wait_for("it ends", LONG));
        assert!(!process.wait_for("it never says", LONG));
        let status = process.wait_for_end(LONG).unwrap().unwrap();
        assert_eq!(status.code(), Some(3));
        process.signal(Signal::TERM).unwrap();
    }

    #[test]
    fn process_receives_signals_and_dies_on_drop() {
        let folder = tempfile::tempdir().unwrap();
        let process = shell(
            &folder,
            "trap 'exit 5' TERM; echo ready >&2; while :; do sleep 0.01; done",
        );
        assert!(process.wait_for("ready", LONG));
        process.signal(Signal::TERM).unwrap();
        let status = process.wait_for_end(LONG).unwrap().unwrap();
        assert_eq!(status.code(), Some(5));
        let process = shell(&folder, "exec sleep 100");
        let id = i32::try_from(process.id()).unwrap();
        drop(process);
        let gone = rustix::process::test_kill_process(Pid::from_raw(id).unwrap());
        assert!(gone.is_err());
    }
}
