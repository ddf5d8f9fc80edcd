//! The backend server of the service. It runs as a separate process of this test binary, with its listen address in an
//! environment variable.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::thread;

use devnet::{Log, Process};
use tempfile::TempDir;
use tests::fixture::ports;

use super::TIMEOUT;
use super::killed::TEST;

/// Environment variable that holds the backend's listen address.
const ADDRESS: &str = "ORDAIN_BACK_END";
const READY: &str = "the back end answers";
/// Body of every response.
pub(crate) const RESPONSE: &str = "sun";

/// A backend process that can be killed and restarted on the same port.
pub(crate) struct BackEnd {
    address: String,
    folder: TempDir,
    running: Option<Process>,
}

impl BackEnd {
    pub(crate) fn new() -> Self {
        Self {
            address: format!("127.0.0.1:{}", ports::free()),
            folder: tempfile::tempdir().expect("a folder"),
            running: None,
        }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Starts the backend and waits until it is ready.
    pub(crate) fn start(&mut self) {
        let mut command = Command::new(std::env::current_exe().expect("the test binary should have a path"));
        command
            .args(["--exact", TEST, "--nocapture"])
            .env(ADDRESS, &self.address)
            .stdin(Stdio::null());
        let log = Log::append(&self.folder.path().join("log")).expect("a log");
        let process = Process::start(command, log).expect("the back end starts");
        assert!(process.wait_for(READY, TIMEOUT), "{}", process.log().text());
        self.running = Some(process);
    }

    /// Kills the backend, dropping all its connections.
    pub(crate) fn kill(&mut self) {
        let process = self.running.take().expect("the process should run");
        process.kill().expect("the child process should be killable");
    }
}

/// Returns the listen address if this process is the backend.
pub(crate) fn own_address() -> Option<String> {
    std::env::var(ADDRESS).ok()
}

/// Serves requests until the process is killed.
pub(crate) fn serve(address: &str) {
    let listener = TcpListener::bind(address).expect("its port is free");
    eprintln!("{READY}");
    for stream in listener.incoming().map_while(Result::ok) {
        thread::spawn(move || respond(stream)); // errors only mean that the client disconnected
    }
}

/// Requests have no body here.
fn respond(mut stream: TcpStream) -> io::Result<()> {
    for line in BufReader::new(stream.try_clone()?).lines() {
        if line?.is_empty() {
            let length = RESPONSE.len();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{RESPONSE}"
            )?;
        }
    }
    Ok(())
}
