//! Runs command lines as processes, and keeps their transcript.

use std::fs::File;
use std::io::{Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tests::fixture::binaries;

/// Exceeds the timeouts of the commands themselves, which report the cause.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(11);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const COMMANDS_SHOWN: usize = 30;

pub(crate) struct Shell {
    root: PathBuf,
    started: Instant,
    /// The commands with their output.
    transcript: File,
    commands: Vec<String>,
}

/// A running command. Dropping it kills the process.
pub(crate) struct Job {
    heading: String,
    started: Instant,
    child: Child,
    stdout: File,
    stderr: File,
}

pub(crate) struct Output {
    pub(crate) status: ExitStatus,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    heading: String,
}

impl Shell {
    pub(crate) fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            started: Instant::now(),
            transcript: File::create(root.join("transcript.log")).expect("a transcript"),
            commands: Vec::new(),
        }
    }

    /// Starts `line`, whose words are separated by spaces. `input` must fit into a pipe.
    pub(crate) fn start(&self, directory: &Path, line: &str, input: &str) -> Job {
        let mut words = line.split_whitespace();
        let program = match words.next().expect("a program") {
            "ordain" => binaries::ordain(),
            "orderer" => binaries::orderer(),
            other => Path::new(other),
        };
        let [stdout, stderr] = [(); 2].map(|()| tempfile::tempfile_in(&self.root).expect("a file"));
        let mut child = Command::new(program)
            .args(words)
            .current_dir(directory)
            .env("XDG_CACHE_HOME", self.root.join("cache"))
            .env_remove("ORDAIN_CONNECTION")
            .env_remove("FABRIC_CFG_PATH")
            .stdin(Stdio::piped())
            .stdout(stdout.try_clone().expect("a descriptor"))
            .stderr(stderr.try_clone().expect("a descriptor"))
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {line}: {error}"));
        // A command that fails early does not read its input.
        let _ = child.stdin.take().expect("a pipe").write_all(input.as_bytes());
        let heading = format!("{}$ {}", directory.display(), line.trim_end());
        Job {
            heading: heading.replace(&format!("{}/", self.root.display()), "/"),
            started: Instant::now(),
            child,
            stdout,
            stderr,
        }
    }

    /// Runs a command to its end, without recording it.
    pub(crate) fn query(&self, directory: &Path, line: &str) -> Output {
        self.start(directory, line, "").finish()
    }

    pub(crate) fn record(&mut self, output: &Output) {
        self.note(&format!("{} ({})", output.heading, output.status));
        write!(self.transcript, "{}{}", output.stdout, output.stderr).expect("a transcript");
    }

    pub(crate) fn note(&mut self, text: &str) {
        let line = format!("[{:6.1}] {text}", self.started.elapsed().as_secs_f64());
        writeln!(self.transcript, "{line}").expect("a transcript");
        self.commands.push(line);
    }

    pub(crate) fn last_commands(&self) -> String {
        self.commands[self.commands.len().saturating_sub(COMMANDS_SHOWN)..].join("\n")
    }
}

impl Job {
    /// Waits until the command has ended, or has run for `age`. Returns whether it has ended.
    pub(crate) fn ends_within(&mut self, age: Duration) -> bool {
        while self.child.try_wait().expect("a status").is_none() {
            if self.started.elapsed() > age {
                return false;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        true
    }

    /// The caller must have seen that the command is running, so that its process ID is still reserved.
    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("a child process");
    }

    pub(crate) fn finish(mut self) -> Output {
        let has_ended = self.ends_within(COMMAND_TIMEOUT);
        let stdout = read(&mut self.stdout);
        let stderr = read(&mut self.stderr);
        assert!(has_ended, "{} does not end:\n{stdout}{stderr}", self.heading);
        assert!(
            !stderr.contains("panicked at"),
            "{} panicked:\n{stderr}",
            self.heading
        );
        Output {
            status: self.child.wait().expect("a status"),
            stdout,
            stderr,
            heading: self.heading.clone(),
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Output {
    pub(crate) fn json(&self) -> Result<Value, String> {
        serde_json::from_str(&self.stdout).map_err(|_| self.describe())
    }

    pub(crate) fn describe(&self) -> String {
        format!(
            "{} ({}):\n{}{}",
            self.heading, self.status, self.stdout, self.stderr
        )
    }

    /// Returns the description as an error if the command has failed.
    pub(crate) fn success(self) -> Result<Self, String> {
        if self.status.success() {
            Ok(self)
        } else {
            Err(self.describe())
        }
    }
}

fn read(file: &mut File) -> String {
    let mut bytes = Vec::new();
    file.rewind()
        .and_then(|()| file.read_to_end(&mut bytes))
        .expect("the output");
    String::from_utf8_lossy(&bytes).into_owned()
}
