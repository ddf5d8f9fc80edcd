//! Nodes on loopback addresses that must keep running within a memory cap.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tempfile::TempDir;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tokio::time::sleep;

/// The cap on each node's peak resident memory.
const MEMORY_MIB_MAX: u64 = 1024;
/// Protects the host from a node that exceeds the cap between two checks.
const ALLOCATED_BYTES_MAX: u64 = (2 * MEMORY_MIB_MAX) << 20;
/// Timeout for each step. It allows for an overloaded machine.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A case returns its failure, because nodes that are dropped during a panic print their whole logs.
pub(crate) type Checked<T = ()> = Result<T, String>;

pub(crate) struct Nodes {
    pub(crate) cluster: Cluster,
    pub(crate) running: BTreeSet<usize>,
}

impl Nodes {
    /// Starts these nodes without any channel.
    pub(crate) fn start(spec: &ClusterSpec, started: &[usize]) -> Self {
        let mut nodes = Self {
            cluster: Cluster::new(spec),
            running: BTreeSet::new(),
        };
        for node in started {
            nodes.launch(*node);
        }
        nodes
    }

    pub(crate) fn launch(&mut self, node: usize) {
        self.cluster.launch(&[node]);
        let id = Pid::from_raw(self.cluster.members[node].node.id().cast_signed());
        let limit = Rlimit {
            current: Some(ALLOCATED_BYTES_MAX),
            maximum: Some(ALLOCATED_BYTES_MAX),
        };
        prlimit(id, Resource::Data, limit).expect("the child process should accept a limit");
        self.running.insert(node);
    }

    pub(crate) fn kill(&mut self, node: usize) {
        self.cluster.members[node].node.kill();
        self.running.remove(&node);
    }

    /// Returns the highest peak memory of the running nodes. Fails if one has exited or exceeded the cap.
    pub(crate) fn peak_mib(&self) -> Checked<u64> {
        self.running.iter().try_fold(0, |highest, &node| {
            match peak_mib(self.cluster.members[node].node.id()) {
                None => Err(format!("node {node} has exited")),
                Some(peak) if peak > MEMORY_MIB_MAX => Err(format!(
                    "node {node} has used {peak} MiB; the cap is {MEMORY_MIB_MAX} MiB"
                )),
                Some(peak) => Ok(peak.max(highest)),
            }
        })
    }

    /// Checks the nodes for this long.
    pub(crate) async fn watch(&self, duration: Duration) -> Checked {
        let started = Instant::now();
        while started.elapsed() < duration {
            sleep(POLL_INTERVAL).await;
            self.peak_mib()?;
        }
        Ok(())
    }

    /// Checks the nodes until a condition holds.
    pub(crate) async fn until(&self, goal: &str, condition: impl AsyncFn() -> bool) -> Checked {
        let started = Instant::now();
        while !condition().await {
            if started.elapsed() > TIMEOUT {
                return Err(format!("timed out after {TIMEOUT:?} waiting for {goal}"));
            }
            self.watch(POLL_INTERVAL).await?;
        }
        Ok(())
    }

    /// Stops the nodes. Keeps their logs and panics if the case has failed.
    pub(crate) fn finish(self, seed: u64, outcome: Checked) {
        let mut failures = panics(&self.cluster);
        failures.extend(outcome.and_then(|()| self.peak_mib()).err());
        if !failures.is_empty() {
            let folder = save_logs(&self.cluster, &seed.to_string());
            drop(self);
            panic!(
                "seed {seed}: {}\nthe logs are in {}",
                failures.join("\n"),
                folder.display()
            );
        }
    }
}

/// Returns `None` for a process that is exiting or has exited.
fn peak_mib(process: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kib = status.split_once("VmHWM:")?.1.split_whitespace().next()?;
    Some(kib.parse::<u64>().ok()? >> 10)
}

/// Returns the log lines that report a panic.
pub(crate) fn panics(cluster: &Cluster) -> Vec<String> {
    let mut found = Vec::new();
    for (node, member) in cluster.members.iter().enumerate() {
        let log = member.node.stderr();
        let lines = log.lines().filter(|line| line.contains("panicked"));
        found.extend(lines.map(|line| format!("node {node}: {line}")));
    }
    found
}

/// Copies the nodes' logs to a new folder that outlives the suite.
pub(crate) fn save_logs(cluster: &Cluster, name: &str) -> PathBuf {
    let folder = TempDir::with_prefix(format!("ordain-chaos-{name}-"));
    let folder = folder.expect("a folder for the logs").keep();
    for (node, member) in cluster.members.iter().enumerate() {
        fs::write(folder.join(format!("node{node}.log")), member.node.stderr()).expect("a log file");
    }
    folder
}
