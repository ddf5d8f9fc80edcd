//! The server that does the work of the service: a process of its own, which is this program again, told by a variable where to
//! listen.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::thread;

use devnet::{Log, Process};
use tempfile::TempDir;
use tests::fixture::ports;

use super::TIMEOUT;
use super::killed::TEST;

/// Set in the process: the address.
const ADDRESS: &str = "ORDAIN_BACK_END";
const READY: &str = "the back end answers";
/// What it says to everybody.
pub(crate) const ANSWER: &str = "sun";

/// It can be killed and started again on the same port.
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

    /// Starts it, and waits until it answers.
    pub(crate) fn start(&mut self) {
        let mut command = Command::new(std::env::current_exe().expect("this program has a path"));
        command
            .args(["--exact", TEST, "--nocapture"])
            .env(ADDRESS, &self.address)
            .stdin(Stdio::null());
        let log = Log::append(&self.folder.path().join("log")).expect("a log");
        let process = Process::start(command, log).expect("the back end starts");
        assert!(process.wait_for(READY, TIMEOUT), "{}", process.log().text());
        self.running = Some(process);
    }

    /// Ends it at once, with all its connections.
    pub(crate) fn kill(&mut self) {
        let process = self.running.take().expect("it runs");
        process.kill().expect("a process of ours can be killed");
    }
}

/// Where this process listens, if it is the back end.
pub(crate) fn own_address() -> Option<String> {
    std::env::var(ADDRESS).ok()
}

/// Answers until it is killed.
pub(crate) fn serve(address: &str) {
    let listener = TcpListener::bind(address).expect("its port is free");
    eprintln!("{READY}");
    for stream in listener.incoming().map_while(Result::ok) {
        thread::spawn(move || answer(stream)); // whoever goes away ends it
    }
}

/// Requests have no body here.
fn answer(mut stream: TcpStream) -> io::Result<()> {
    for line in BufReader::new(stream.try_clone()?).lines() {
        if line?.is_empty() {
            let length = ANSWER.len();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{ANSWER}"
            )?;
        }
    }
    Ok(())
}
