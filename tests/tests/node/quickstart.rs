//! `orderer quickstart` as a new user runs it: the real binary, in an empty folder.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tests::fixture::binaries;
use tests::fixture::wait;

/// Timeout for each step, allowing for a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_mins(5);

/// The payload that the printed commands order and read back.
const HELLO_IN_BASE64: &str = "\"aGVsbG8=\"";

fn quickstart(folder: &Path, arguments: &[&str]) -> Command {
    // Build `ordain` first, so that the printed commands name the binary instead of cargo.
    binaries::ordain();
    let mut command = Command::new(binaries::orderer());
    command
        .arg("quickstart")
        .args(arguments)
        .current_dir(folder)
        .env_remove("CARGO")
        .stdin(Stdio::null());
    command
}

/// A quickstart running in the background. Killed on drop.
struct Running {
    child: Child,
    lines: Receiver<String>,
    /// Standard output received so far.
    stdout: String,
}

impl Running {
    fn start(mut command: Command) -> Self {
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the process should start");
        let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line))
        });
        Self {
            child,
            lines,
            stdout: String::new(),
        }
    }

    /// Waits for a line with `text` in it.
    fn wait_for(&mut self, text: &str) -> String {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            match self
                .lines
                .recv_timeout(deadline.saturating_duration_since(Instant::now()))
            {
                Ok(line) => {
                    self.stdout.push_str(&line);
                    self.stdout.push('\n');
                    if line.contains(text) {
                        return line;
                    }
                }
                Err(RecvTimeoutError::Timeout) => panic!("no {text:?} in time:\n{}", self.stdout),
                Err(RecvTimeoutError::Disconnected) => {
                    let stderr = self.stderr();
                    panic!("no {text:?}:\n{}\n{stderr}", self.stdout)
                }
            }
        }
    }

    /// Returns the address and process ID of the quickstart's node.
    fn node(&mut self) -> (String, Pid) {
        let line = self.wait_for("serves on");
        let words: Vec<_> = line.split([' ', ',']).filter(|word| !word.is_empty()).collect();
        let after = |word: &str| {
            let at = words.iter().position(|other| *other == word);
            words[at.expect("the word should be in the line") + 1]
        };
        let id = after("process").parse().ok().and_then(Pid::from_raw);
        (after("on").to_owned(), id.expect("a process id"))
    }

    fn signal(&self, signal: Signal) {
        let id = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        kill_process(id.expect("a process id"), signal).expect("the child process should accept signals");
    }

    fn wait_for_end(&mut self) -> ExitStatus {
        wait_until("the quickstart has ended", || {
            self.child
                .try_wait()
                .expect("the child's status should be readable")
        })
    }

    fn stderr(&mut self) -> String {
        let mut text = String::new();
        if let Some(mut stderr) = self.child.stderr.take() {
            stderr.read_to_string(&mut text).expect("stderr is text");
        }
        text
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The process may have exited already, so errors are ignored.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn wait_until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    wait::retry_blocking(STEP_TIMEOUT, || {
        poll().ok_or_else(|| format!("waiting for {what}"))
    })
}

fn wait_until_port_closes(address: &str) {
    wait_until("the node is gone", || {
        TcpStream::connect(address).is_err().then_some(())
    });
}

fn folder() -> TempDir {
    TempDir::with_prefix("ordain-quickstart-").expect("a temporary folder should be created")
}

fn text_of(output: &Output) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    format!("{}{}", text(&output.stdout), text(&output.stderr))
}

/// Parses the number of blocks from a summary.
fn height(text: &str) -> u64 {
    let line = text.lines().find_map(|line| line.trim().strip_prefix("chain "));
    let number = line.and_then(|line| line.trim().strip_suffix(" blocks"));
    let number = number.unwrap_or_else(|| panic!("no height in:\n{text}"));
    number.replace(',', "").parse().expect("a number")
}

#[test]
fn second_run_continues_the_first_chain() {
    let folder = folder();
    let run = || {
        let command = &mut quickstart(folder.path(), &["--exit", "--dir", "network", "--count", "2000"]);
        let output = command.output().expect("the process should run");
        let text = text_of(&output);
        assert_eq!(output.status.code(), Some(0), "{text}");
        assert!(
            text.contains("All 2,000 acknowledged envelopes came back exactly once"),
            "{text}"
        );
        assert!(text.contains("envelopes/s") && text.contains("p99"), "{text}");
        assert_eq!(
            text.contains("--release build is faster"),
            cfg!(debug_assertions),
            "{text}"
        );
        text
    };
    let (first, second) = (run(), run());
    assert!(
        first.contains("created: identities") && second.contains("resuming the existing network"),
        "{second}"
    );
    assert!(
        height(&first) > 4 && height(&second) > height(&first),
        "{first}{second}"
    );
}

#[test]
fn lost_data_starts_no_second_chain() {
    let folder = folder();
    let arguments = ["--exit", "--dir", "network", "--count", "10"];
    assert_eq!(run_to_end(&folder, &arguments).0, Some(0));
    std::fs::remove_dir_all(folder.path().join("network/data")).expect("the node's data");
    let (status, text) = run_to_end(&folder, &arguments);
    assert!(status == Some(1) && text.contains("second chain"), "{text}");
}

fn run_to_end(folder: &TempDir, arguments: &[&str]) -> (Option<i32>, String) {
    let output = quickstart(folder.path(), arguments)
        .output()
        .expect("the process should run");
    (output.status.code(), text_of(&output))
}

/// Returns the text between `before` and the following `after`.
fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    let rest = text.split_once(before).map(|(_, rest)| rest);
    let found = rest
        .and_then(|rest| rest.split_once(after))
        .map(|(found, _)| found);
    found.unwrap_or_else(|| panic!("no {before:?} ... {after:?} in:\n{text}"))
}

#[test]
fn three_nodes_agree_without_duplicates_and_resume() {
    let folder = folder();
    let run = || {
        let (code, text) = run_to_end(&folder, &["--nodes", "3", "--exit", "--count", "3000"]);
        assert_eq!(code, Some(0), "{text}");
        for part in [
            "orderer3 serves on",
            "leads; blocks: orderer1",
            "All 3,000 acknowledged envelopes came back exactly once",
            "All 3,000 envelopes appear exactly once in the ledger of each of the 3 nodes",
        ] {
            assert!(text.contains(part), "no {part:?} in:\n{text}");
        }
        text
    };
    let (first, second) = (run(), run());
    assert!(second.contains("resuming the existing network"), "{second}");
    assert!(height(&second) > height(&first), "{first}{second}");
}

#[test]
fn killed_leader_loses_no_envelope() {
    let folder = folder();
    let (code, text) = run_to_end(&folder, &["--kill-leader", "--exit"]);
    assert_eq!(code, Some(0), "{text}");
    let killed = between(&text, "killed    ", ", the leader");
    let successor = between(&text, "leader    ", " leads in term");
    assert_ne!(killed, successor, "{text}");
    assert!(
        text.contains(&format!("restarted {killed} is serving again")),
        "{text}"
    );
    assert!(
        text.contains("All 20,000 envelopes appear exactly once in the ledger of each of the 3 nodes"),
        "{text}"
    );
}

#[test]
fn killed_bft_leader_is_replaced_within_ten_seconds() {
    let folder = folder();
    let (code, text) = run_to_end(&folder, &["--consensus", "bft", "--kill-leader", "--exit"]);
    assert_eq!(code, Some(0), "{text}");
    let killed = between(&text, "killed    ", ", the leader in view");
    let successor = between(&text, "leader    ", " leads in view");
    assert_ne!(killed, successor, "{text}");
    let (_, seconds) = between(&text, " leads in view ", " s later")
        .split_once(", ")
        .expect("a view and a time");
    assert!(seconds.parse::<f64>().expect("seconds") < 10.0, "{text}");
    assert!(
        text.contains("All 20,000 envelopes appear exactly once in the ledger of each of the 4 nodes"),
        "{text}"
    );
}

#[test]
fn kill_leader_is_rejected_for_single_node() {
    let folder = folder();
    let (code, text) = run_to_end(&folder, &["--nodes", "1", "--kill-leader", "--exit"]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("another node can take over"), "{text}");
    assert_eq!(std::fs::read_dir(folder.path()).expect("a folder").count(), 0);
}

#[test]
fn different_network_size_is_rejected_with_advice() {
    let folder = folder();
    let network = |nodes| {
        run_to_end(
            &folder,
            &["--nodes", nodes, "--dir", "network", "--count", "0", "--exit"],
        )
    };
    assert_eq!(network("1").0, Some(0));
    let (code, text) = network("3");
    assert_eq!(code, Some(1), "{text}");
    assert!(
        text.contains("1 node(s), not 3") && text.contains("--dir"),
        "{text}"
    );
}

#[test]
fn node_crash_under_load_gives_clear_error() {
    let folder = folder();
    let mut run = Running::start(quickstart(folder.path(), &["--count", "200000"]));
    let (_, node) = run.node();
    run.wait_for("envelopes ordered");
    kill_process(node, Signal::KILL).expect("the node should be running");
    assert_eq!(run.wait_for_end().code(), Some(1));
    let text = run.stderr();
    for part in [
        "orderer1 died: killed",
        "Last lines of ordain-quickstart/orderer.log",
        "What next: ",
    ] {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

#[test]
fn killed_node_restarts_while_others_continue() {
    let folder = folder();
    let mut run = Running::start(quickstart(folder.path(), &["--nodes", "3", "--count", "0"]));
    let (address, node) = run.node();
    run.wait_for("Serving until Ctrl-C");
    kill_process(node, Signal::KILL).expect("the node should be running");
    run.wait_for("orderer1 exited (killed); the other nodes continue; restarting it in 3 s");
    run.wait_for("orderer1 is serving again");
    TcpStream::connect(address).expect("the node should be serving again");
    run.signal(Signal::INT);
    assert_eq!(run.wait_for_end().code(), Some(0));
}

#[test]
fn unstartable_node_stays_down_with_reason() {
    let folder = folder();
    let mut run = Running::start(quickstart(folder.path(), &["--nodes", "3", "--count", "0"]));
    let (_, node) = run.node();
    run.wait_for("Serving until Ctrl-C");
    let settings = folder.path().join("ordain-quickstart-3/orderer1/orderer.yaml");
    std::fs::write(settings, "General: {ListenPort: none}\n").expect("the file should be writable");
    kill_process(node, Signal::KILL).expect("the node should be running");
    run.wait_for("orderer1 will not be restarted");
    run.wait_for("Last lines of ordain-quickstart-3/orderer1/orderer.log");
    run.wait_for("General.ListenPort");
    run.signal(Signal::INT);
    assert_eq!(run.wait_for_end().code(), Some(0));
}

#[test]
fn printed_commands_work_until_ctrl_c() {
    let folder = folder();
    let mut run = Running::start(quickstart(folder.path(), &["--count", "500"]));
    let (address, _) = run.node();
    run.wait_for("Serving until Ctrl-C");
    let (_, next) = run.stdout.split_once("Try next").expect("commands to try");
    let is_command = |line: &&str| line.starts_with("  ") && !line.starts_with("  #");
    let mut commands: Vec<_> = next.lines().filter(is_command).collect();
    let console = commands.pop().expect("the console's command");
    assert!(commands.len() >= 4, "{commands:?}");
    let mut outputs = String::new();
    for command in commands {
        let mut shell = Command::new("sh");
        let output = shell
            .args(["-c", command])
            .current_dir(folder.path())
            .output()
            .expect("a shell");
        let text = text_of(&output);
        assert!(output.status.success(), "{command}\n{text}");
        outputs.push_str(&text);
    }
    assert!(outputs.contains(HELLO_IN_BASE64), "{outputs}");
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("exec {console} --cache cache")])
        .current_dir(folder.path());
    Running::start(shell).wait_for("/?token=");
    run.signal(Signal::INT);
    assert_eq!(run.wait_for_end().code(), Some(0));
    wait_until_port_closes(&address);
}

#[test]
fn a_killed_quickstart_leaves_no_node_behind() {
    let folder = folder();
    let mut run = Running::start(quickstart(folder.path(), &["--count", "0"]));
    let (address, _) = run.node();
    run.wait_for("Serving until Ctrl-C");
    run.signal(Signal::KILL);
    run.wait_for_end();
    wait_until_port_closes(&address);
    let output = quickstart(folder.path(), &["--count", "0", "--exit"])
        .output()
        .expect("the process should run");
    assert!(output.status.success(), "{}", text_of(&output));
}

#[test]
fn unrelated_folder_is_rejected_with_advice() {
    let folder = folder();
    std::fs::write(folder.path().join("letter.txt"), "dear").expect("a file");
    let output = quickstart(folder.path(), &["--dir", ".", "--exit"])
        .output()
        .expect("the process should run");
    let text = text_of(&output);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("is not empty") && text.contains("--dir"), "{text}");
}
