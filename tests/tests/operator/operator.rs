//! Runs commands as a careless but persistent operator does: with a node down, with interruptions, and again after a
//! refusal.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::RngExt as _;
use rustix::process::Signal;

use crate::commands;
use crate::network::Network;
use crate::restarts::STOPS_MAX;
use crate::shell::{Job, Output};

/// How long a condition may take, and how long a refused command is repeated, on a busy machine.
const TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// How long the operator waits for a command or a condition before starting the stopped node.
const OUTAGE_WAIT: Duration = Duration::from_secs(4);
/// With these flags, a command only writes files.
const PREPARING_FLAGS: [&str; 6] = [
    "--output",
    "--plan",
    "--request",
    "--only-files",
    "--csr",
    "--dry-run",
];
/// These commands can fail because their work is already done. All others must succeed when they are repeated.
const UNREPEATABLE: [&str; 13] = [
    "ordain channel create",
    "ordain channel join",
    "ordain channel remove",
    "ordain channel update",
    "ordain config add-consenter",
    "ordain config add-org",
    "ordain config remove-consenter",
    "ordain config remove-member",
    "ordain config remove-org",
    "ordain config replace-ca --finish",
    "ordain config submit",
    "ordain network add-node",
    "orderer ledger import",
];

/// The results of one command.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) succeeded: u32,
    pub(crate) interrupted: u32,
    pub(crate) refused: u32,
}

impl Network {
    /// Runs a command in a site's directory. See [`run_in`](Self::run_in).
    pub(crate) fn run(&mut self, site: usize, line: &str) -> Output {
        let may_sign = line.starts_with("ordain config") && !line.starts_with("ordain config fetch");
        assert!(
            !(may_sign && self.has_only_fabric_tools(site)),
            "site {site} has only Fabric's tools for: {line}"
        );
        self.run_in(&self.sites[site].directory.clone(), line)
    }

    /// Runs a command in a node's directory. See [`run_in`](Self::run_in).
    pub(crate) fn run_on(&mut self, node: usize, line: &str) -> Output {
        self.run_in(&self.nodes[node].directory.clone(), line)
    }

    /// Runs a command that the manual prescribes, so it must succeed eventually. A refusal must change nothing.
    pub(crate) fn run_in(&mut self, directory: &Path, line: &str) -> Output {
        let name = commands::changing_in(line);
        let only_prepares = line.split(' ').any(|word| PREPARING_FLAGS.contains(&word));
        let output = if name.is_none() || only_prepares {
            self.until(|network| {
                let result = network.execute(directory, line).success();
                result.inspect_err(|_| network.check_after_refusal())
            })
        } else if self.interruptions.random_ratio(1, 4) {
            self.interrupt_and_repeat(directory, line)
        } else {
            self.until(|network| network.attempt(directory, line).success())
        };
        self.is_settled &= name.is_none() || only_prepares;
        // Other procedures also create a node's files, which must not count as an addition of the node.
        if !line.contains("--only-files") {
            self.count(line, |tally| &mut tally.succeeded);
        }
        output
    }

    /// Runs a command that does a part of its work while a node is stopped, and then fails and asks for a repetition.
    pub(crate) fn run_despite_outage(&mut self, site: usize, line: &str) {
        let directory = self.sites[site].directory.clone();
        self.is_settled &= self.outage.is_none();
        if self.outage.is_some() && self.execute(&directory, line).status.success() {
            self.count(line, |tally| &mut tally.succeeded);
            return;
        }
        self.wait_until_all_vote();
        self.run(site, line);
    }

    /// Runs a command that does its work, and then fails with `cause`.
    pub(crate) fn run_until_failure(&mut self, site: usize, line: &str, cause: &str) {
        self.is_settled = false;
        let directory = self.sites[site].directory.clone();
        self.until(|network| {
            let output = network.execute(&directory, line);
            assert!(
                !output.status.success(),
                "expected a failure: {}",
                output.describe()
            );
            output
                .stderr
                .contains(cause)
                .then_some(())
                .ok_or_else(|| output.describe())
        });
    }

    /// Runs a command once. If it fails, nothing may have changed.
    pub(crate) fn attempt(&mut self, directory: &Path, line: &str) -> Output {
        let before = self.snapshot(directory);
        let output = self.execute(directory, line);
        if !output.status.success() {
            self.count(line, |tally| &mut tally.refused);
            let changes = before.changes(&self.snapshot(directory));
            assert!(
                changes.is_empty(),
                "a refusal has changed {changes:?}: {}",
                output.describe()
            );
            self.check_after_refusal();
        }
        output
    }

    fn check_after_refusal(&mut self) {
        self.end_outage();
        if self.is_settled {
            self.check_writers(&self.loaded_channels());
        }
    }

    /// The interrupted run may have completed the work. The repetition can then be refused, and the checks decide.
    fn interrupt_and_repeat(&mut self, directory: &Path, line: &str) -> Output {
        let before = self.snapshot(directory);
        let delay = Duration::from_millis(20).mul_f64(self.interruptions.random_range(0.0..6.0_f64).exp2());
        let signal = if self.interruptions.random() {
            Signal::INT
        } else {
            Signal::KILL
        };
        let mut job = self.shell.start(directory, line, "");
        if !job.ends_within(delay) {
            job.signal(signal);
            self.count(line, |tally| &mut tally.interrupted);
        }
        let first = self.finish(job);
        if first.status.success() {
            return first;
        }
        // An update of the first run can be ordered during the second, which then conflicts with it.
        let second = self.execute(directory, line);
        if second.status.success() {
            return second;
        }
        self.end_outage();
        let is_unrepeatable = UNREPEATABLE.iter().any(|start| line.starts_with(start));
        self.until(|network| {
            let is_done = is_unrepeatable && !before.changes(&network.snapshot(directory)).is_empty();
            let output = network.execute(directory, line);
            if is_done { Ok(output) } else { output.success() }
        })
    }

    /// Runs a command once, and continues it after each stop for a restart of the peers.
    pub(crate) fn execute(&mut self, directory: &Path, line: &str) -> Output {
        let mut flag = "";
        for _ in 0..STOPS_MAX {
            let job = self.shell.start(directory, &format!("{line} {flag}"), "");
            let output = self.finish(job);
            let Some(confirmation) = self.restart_if_asked(&output) else {
                return output;
            };
            assert_ne!(flag, "--no-peers", "{}", output.describe());
            flag = confirmation;
        }
        panic!("{line} keeps asking for a restart of the peers");
    }

    fn finish(&mut self, mut job: Job) -> Output {
        if !job.ends_within(OUTAGE_WAIT) {
            self.end_outage();
        }
        let output = job.finish();
        self.shell.record(&output);
        self.heed_warnings(&output);
        output
    }

    fn count(&mut self, line: &str, counter: fn(&mut Tally) -> &mut u32) {
        if let Some(name) = commands::changing_in(line) {
            *counter(self.tallies.entry(name).or_default()) += 1;
        }
    }

    /// Repeats `check` until it succeeds. Panics with its last error after the timeout.
    pub(crate) fn until<T>(&mut self, mut check: impl FnMut(&mut Self) -> Result<T, String>) -> T {
        let started = Instant::now();
        loop {
            let is_last = started.elapsed() > TIMEOUT;
            match check(self) {
                Ok(value) => return value,
                Err(error) => assert!(!is_last, "still after {TIMEOUT:?}: {error}"),
            }
            if started.elapsed() > OUTAGE_WAIT {
                self.end_outage();
            }
            sleep((started.elapsed() / 3).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
        }
    }

    /// Stops a random node until a command waits for it or is refused, or the procedure stops a node or ends.
    pub(crate) fn begin_outage(&mut self) {
        let node = self.any_node();
        self.stop_or_kill(node);
        self.outage = Some(node);
    }

    pub(crate) fn end_outage(&mut self) {
        if let Some(node) = self.outage.take() {
            self.start(node);
        }
    }

    pub(crate) fn stop_or_kill(&mut self, node: usize) {
        if self.rng.random_ratio(1, 3) {
            self.kill(node);
        } else {
            self.stop(node);
        }
    }

    pub(crate) fn any_node(&mut self) -> usize {
        self.rng.random_range(0..self.nodes.len())
    }

    pub(crate) fn any_of(&mut self, indices: &[usize]) -> usize {
        indices[self.rng.random_range(0..indices.len())]
    }

    /// Returns a member that runs `ordain config`.
    pub(crate) fn any_member(&mut self) -> usize {
        let mut members = self.members();
        members.retain(|site| !self.has_only_fabric_tools(*site));
        self.any_of(&members)
    }

    /// Returns the name of a channel under load.
    pub(crate) fn any_channel(&mut self) -> String {
        let channel = self.any_of(&self.loaded_channels());
        self.channels[channel].name.clone()
    }
}
