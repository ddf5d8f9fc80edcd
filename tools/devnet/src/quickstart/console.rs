//! Runs `ordain console` as a child process alongside the nodes.

use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::program;

/// Dropping this kills the process.
pub(super) struct ConsoleProcess {
    child: Child,
    pub(super) link: String,
}

impl ConsoleProcess {
    /// Starts the `ordain` binary next to this one, and waits for it to print its link.
    pub(super) fn start(connection: &Path) -> io::Result<Self> {
        let mut child = Command::new(program::find("ordain"))
            .args(["console", "--connection"])
            .arg(connection)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let output = child.stdout.take();
        let mut process = Self {
            child,
            link: String::new(),
        };
        let mut printed = String::new();
        if let Some(output) = output {
            BufReader::new(output).read_line(&mut printed)?;
        }
        let link = printed.split_whitespace().next_back();
        link.ok_or_else(|| io::Error::other("the console process exited immediately"))?
            .clone_into(&mut process.link);
        Ok(process)
    }
}

impl Drop for ConsoleProcess {
    fn drop(&mut self) {
        // The process may have already exited.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
