//! Tests `ordain` with a connection file that lists three nodes, when the first node is down or the node in use
//! crashes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};

use sdk::ConnectionFile;
use tests::fixture::binaries;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{stderr, stdout};

const COMMITTED: &str = "broadcast --acknowledge committed";

fn command(connection: &Path, arguments: &str) -> Command {
    let mut command = Command::new(binaries::ordain());
    command
        .args(arguments.split(' '))
        .arg("-c")
        .arg(connection)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

/// Runs `ordain` to completion with one line on standard input.
fn ordain(connection: &Path, arguments: &str) -> Output {
    let mut child = command(connection, arguments).spawn().expect("ordain should run");
    let mut stdin = child.stdin.take().expect("stdin is piped");
    // A command that reads no input may have exited already.
    let _ = stdin.write_all(b"a line\n");
    drop(stdin);
    child.wait_with_output().expect("ordain ends")
}

/// Runs `ordain`, asserts success and returns its standard error.
fn succeed(connection: &Path, arguments: &str) -> String {
    let output = ordain(connection, arguments);
    let errors = stderr(&output);
    assert!(output.status.success(), "{arguments}: {errors}");
    assert!(!output.stdout.is_empty(), "{arguments}: {errors}");
    errors
}

/// Runs `ordain`, asserts failure and returns its standard error.
fn fail(connection: &Path, arguments: &str) -> String {
    let output = ordain(connection, arguments);
    let errors = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{arguments}: {errors}");
    errors
}

/// A running `ordain deliver --follow`, stopped on drop.
struct Follower {
    child: Child,
    lines: std::io::Lines<BufReader<ChildStdout>>,
}

impl Follower {
    fn start(connection: &Path) -> Self {
        let mut child = command(connection, "deliver --json --follow")
            .spawn()
            .expect("ordain should run");
        let stdout = child.stdout.take().expect("stdout is piped");
        Self {
            child,
            lines: BufReader::new(stdout).lines(),
        }
    }

    /// Reads up to the block that contains `tx_id`, asserting that blocks arrive in order.
    fn expect(&mut self, tx_id: &str, next: &mut u64) {
        loop {
            let line = self.lines.next().expect("a block").expect("a line");
            let block: serde_json::Value = serde_json::from_str(&line).expect("JSON");
            assert_eq!(block["number"], *next, "{line}");
            *next += 1;
            if line.contains(tx_id) {
                return;
            }
        }
    }

    fn end(mut self) -> String {
        self.child.kill().expect("the child process should be killable");
        stderr(
            &self
                .child
                .wait_with_output()
                .expect("the operation should finish"),
        )
    }
}

pub(crate) async fn every_command_fails_over_and_reports_it() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3).with_stable_leader()).await;
    let connection = cluster.connection_file_of("all", &[0, 1, 2]);
    let quiet = succeed(&connection, COMMITTED);
    assert_eq!(quiet, "", "the first node should be used silently");

    cluster.members[0].node.kill();
    cluster.leader_other_than(0).await;
    let address = |node: usize| cluster.members[node].addresses().client.to_string();
    let (first, second) = (address(0), address(1));
    let admin = format!("OrdererMSP={}", cluster.admin_msp().display());
    let expected = format!("cannot reach {first}; using {second}\n");
    let copy = cluster.folder().join("copy.blocks");
    for arguments in [
        COMMITTED,
        "deliver",
        "deliver --from newest --no-verify",
        "config fetch",
        &format!("config set-batch --max-messages 11 --yes --sign-as {admin}"),
        "bench --read",
        &format!("backup --output {}", copy.display()),
    ] {
        let errors = succeed(&connection, arguments);
        assert!(errors.contains(&expected), "{arguments}: {errors}");
    }
    let errors = succeed(&connection, "bench -n 100");
    assert!(
        errors.contains(&format!("not used: cannot connect to {first}")),
        "{errors}"
    );
    let using = format!("; using https://{}\n", cluster.members[1].addresses().admin);
    for arguments in [
        "channel list",
        "channel info fixture",
        "channel fetch fixture newest",
    ] {
        let errors = succeed(&connection, arguments);
        assert!(errors.contains(&using), "{arguments}: {errors}");
    }

    let (mut follower, mut next) = (Follower::start(&connection), 0);
    let submit = || {
        let output = ordain(&connection, COMMITTED);
        assert!(output.status.success(), "{}", stderr(&output));
        stdout(&output).trim().to_owned()
    };
    follower.expect(&submit(), &mut next);
    cluster.launch(&[0]);
    cluster.until_consenter(0).await;
    cluster.members[1].node.kill();
    cluster.leader_other_than(1).await;
    follower.expect(&submit(), &mut next);
    let errors = follower.end();
    let expected = format!("{second} stopped delivering blocks; continuing with ");
    assert!(errors.contains(&expected), "{errors}");

    let errors = fail(&connection, "deliver --from next --timeout 4s");
    assert!(
        errors.contains(&format!("waiting for block {next}\n")),
        "{errors}"
    );
    assert!(
        errors.contains(&format!("timed out after 4s waiting for block {next}")),
        "{errors}"
    );

    cluster.members[0].node.kill();
    cluster.members[2].node.kill();
    let errors = fail(&connection, "config fetch");
    for member in &cluster.members[..3] {
        let address = &member.addresses().client;
        assert!(
            errors.contains(&format!("cannot connect to {address}")),
            "{errors}"
        );
    }
}

pub(crate) async fn submission_to_unresponsive_node_times_out() {
    let cluster = Cluster::new(&ClusterSpec::with_members(1));
    let connection = cluster.connection_file(0);
    let mute = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = mute
        .local_addr()
        .expect("the address should be valid")
        .to_string();
    let mut file = ConnectionFile::read(&connection).expect("a connection file");
    file.tls = None;
    file.orderers[0].address.clone_from(&address);
    file.write(&connection).expect("a connection file");
    let errors = fail(&connection, "broadcast --timeout 4s");
    assert!(errors.contains("error: the data was not ordered"), "{errors}");
    // Data that is safe for peers is sent without a look at the config.
    let safe = connection.with_file_name("safe");
    std::fs::write(&safe, b"\n\x04\x12\x02\x12\x00").expect("a file");
    let command = format!("broadcast {} --acknowledge accepted --timeout 4s", safe.display());
    let errors = fail(&connection, &command);
    let waiting = format!("waiting for a response from {address}; envelopes in flight: 1");
    let ended = format!("error: no response from {address} within 4s; envelopes in flight: 1");
    assert!(errors.contains(&waiting) && errors.contains(&ended), "{errors}");
}
