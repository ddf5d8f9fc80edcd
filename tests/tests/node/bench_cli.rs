//! `ordain bench` and `ordain channel` as processes, against a real node with two channels.

use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tests::fixture::binaries;
use tests::fixture::command::{stderr, stdout};
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::wait;
use tokio::runtime::Runtime;

const SECOND: &str = "second";

/// Timeout for a benchmark to start producing blocks.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

/// Minimum number of blocks needed to confirm that a benchmark is running.
const BLOCKS_MIN: u64 = 3;

/// A running node with two channels, and its connection file.
struct Setting {
    network: Network,
    runtime: Runtime,
    connection: String,
}

impl Setting {
    fn new() -> Self {
        let runtime = Runtime::new().expect("the runtime should start");
        let mut network = Network::new(&NetworkSpec::default());
        network.node.start();
        runtime.block_on(async {
            network.join().await;
            network.join_another(SECOND).await;
        });
        let connection = network.connection_file().display().to_string();
        Self {
            network,
            runtime,
            connection,
        }
    }

    fn ordain(&self, arguments: &str) -> Command {
        let mut command = Command::new(binaries::ordain());
        command
            .args(arguments.split_whitespace())
            .args(["-c", &self.connection])
            .stdin(Stdio::null());
        command
    }

    fn run(&self, arguments: &str) -> Output {
        self.ordain(arguments).output().expect("ordain should run")
    }

    /// Starts a benchmark of both channels that would run for minutes, and waits for its first blocks. The
    /// benchmark gives up on an unresponsive node after `timeout`.
    fn start_long_bench(&self, timeout: &str) -> Child {
        let both = format!("{} --channel {SECOND}", self.network.channel());
        let arguments = format!("bench --json -n 50000 --rate 200 --patience {timeout} --channel {both}");
        let mut command = self.ordain(&arguments);
        let bench = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let bench = bench.spawn().expect("ordain should start");
        let has_started = async || self.height().await >= BLOCKS_MIN;
        self.runtime
            .block_on(wait::until("the benchmark", STEP_TIMEOUT, has_started));
        bench
    }

    async fn height(&self) -> u64 {
        let info = self.network.admin().info(self.network.channel()).await;
        info.expect("the node has the channel").height
    }
}

/// Parses the output, which must be exactly one line of JSON.
fn json(output: &Output) -> Value {
    let stdout = stdout(output);
    assert_eq!(stdout.lines().count(), 1, "{stdout}{}", stderr(output));
    serde_json::from_str(&stdout).expect("a line of JSON")
}

#[test]
fn two_channel_load_is_delivered_once_and_reread() {
    let setting = Setting::new();
    let both = format!(
        "--json --channel {} --channel {SECOND}",
        setting.network.channel()
    );
    let output = setting.run(&format!("bench -n 3001 --acknowledge committed {both}"));
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let report = json(&output);
    assert_eq!(report["ok"], true, "{report}");
    for key in ["envelopes", "sent", "acknowledged", "delivered"] {
        assert_eq!(report[key], 3001, "{key} in {report}");
    }
    assert_eq!(report["channels"].as_array().map(Vec::len), Some(2), "{report}");
    assert!(
        output.stderr.is_empty(),
        "piped output contains a progress bar: {}",
        stderr(&output)
    );

    let output = setting.run(&format!("bench --read {both}"));
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let report = json(&output);
    assert_eq!(report["verified"], true, "{report}");
    // Each genesis block holds one entry.
    assert_eq!(report["envelopes"], 3001 + 2, "{report}");

    let output = setting.run("channel list");
    let lines = stdout(&output);
    assert!(lines.contains(SECOND) && lines.contains("active"), "{lines}");
    let output = setting.run("channel list --json");
    let names: Vec<_> = json(&output)["channels"]
        .as_array()
        .into_iter()
        .flatten()
        .cloned()
        .collect();
    assert_eq!(names.len(), 2, "{names:?}");
}

#[test]
fn stream_per_envelope_bench_reports_node_cpu_time() {
    let setting = Setting::new();
    let node = setting.network.node.id();
    let output = setting.run(&format!(
        "bench -n 1000 --one-by-one --connections 2 --in-flight 8 --pid {node} --json"
    ));
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let report = json(&output);
    assert_eq!(
        (&report["ok"], &report["one_by_one"]),
        (&true.into(), &true.into())
    );
    assert_eq!(
        (&report["acknowledged"], &report["delivered"]),
        (&1000.into(), &1000.into())
    );
    assert!(
        report["node_cpu_us_each"].as_f64().is_some_and(|each| each > 0.0),
        "{report}"
    );

    let output = setting.run("bench -n 10 --pid 4294967295");
    let errors = stderr(&output);
    assert_eq!(output.status.code(), Some(2), "{errors}");
    assert!(
        errors.contains("no process") && errors.contains("next: "),
        "{errors}"
    );
}

#[test]
fn unknown_channel_exits_with_1_before_signing() {
    let setting = Setting::new();
    let output = setting.run("bench --channel third");
    let errors = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains("third") && errors.contains("next: "), "{errors}");
    assert!(output.stdout.is_empty());
}

#[test]
fn ctrl_c_stops_bench_with_partial_report() {
    let setting = Setting::new();
    let bench = setting.start_long_bench("60s");
    let id = i32::try_from(bench.id()).ok().and_then(Pid::from_raw);
    kill_process(id.expect("a process id"), Signal::INT).expect("the child process should accept signals");
    let output = bench.wait_with_output().expect("the operation should finish");
    assert_eq!(output.status.code(), Some(130), "{}", stderr(&output));
    let report = json(&output);
    assert_eq!(
        (&report["ok"], &report["interrupted"]),
        (&false.into(), &true.into())
    );
    let count = |key: &str| report[key].as_u64().expect("a number");
    assert!(0 < count("sent") && count("sent") < 50_000, "{report}");
    assert_eq!(count("acknowledged"), count("sent"), "{report}");
    assert_eq!(count("delivered"), count("sent"), "{report}");
    assert_eq!((count("missing"), count("duplicated")), (0, 0), "{report}");
}

#[test]
fn node_crash_during_bench_exits_with_1_and_reason() {
    let mut setting = Setting::new();
    let bench = setting.start_long_bench("2s");
    setting.network.node.kill();
    let output = bench.wait_with_output().expect("the operation should finish");
    let errors = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains(r#""next":""#), "{errors}");
    let report = json(&output);
    assert_eq!(
        (&report["ok"], &report["interrupted"]),
        (&false.into(), &false.into())
    );
    assert!(
        report["failures"].as_array().is_some_and(|all| !all.is_empty()),
        "{report}"
    );
    assert_eq!(report["duplicated"], 0, "{report}");
}
