//! Five nodes with their disks and links, and the faults that are applied to them.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use client::retention::{PruneClient, PruneRequest};
use tests::fixture::binaries;
use tests::fixture::cluster::netns::Net;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::process::{Node, READY};
use tokio::task::JoinSet;

use crate::clock::Clock;
use crate::disk::{Disk, Hang};

pub(crate) const NODES: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// SIGKILL, which keeps the page cache.
    Kill,
    /// SIGTERM.
    Stop,
    /// SIGSTOP.
    Pause,
    /// SIGKILL, and the loss of all unsynced writes.
    PowerFailure,
    /// A power failure on all nodes.
    Blackout,
    /// The node cannot connect to its peers, but they can connect to it.
    BlockOutgoing,
    /// The reverse of `BlockOutgoing`.
    BlockIncoming,
    /// No connections in either direction.
    Partition,
    FullDisk,
    /// Writes block. The fault ends early if the node is killed or its disk is filled.
    HungDisk,
    /// The wall clock jumps forward, and back when the fault ends.
    ClockAhead,
    /// The reverse of `ClockAhead`.
    ClockBehind,
    /// Moves the node's old blocks to its archive.
    Prune,
    /// Replaces the node's disk with an empty one.
    Wipe,
    /// SIGTERM, and a restart on the build under test.
    Upgrade,
}

#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    pub(crate) node: usize,
    /// The other ends of the affected links, for a network fault.
    pub(crate) peers: Vec<usize>,
    pub(crate) duration: Duration,
    /// The size of the jump, for a clock fault.
    pub(crate) shift_seconds: i64,
}

/// The state of a process, with the time at which its fault ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Process {
    Running,
    Paused(Instant),
    Stopping(Instant),
    Down(Instant),
}

struct Machine {
    process: Process,
    clock: Clock,
    shifted_until: Option<Instant>,
    disk: Disk,
    full_until: Option<Instant>,
    /// Whether the disk has been full or the clock wrong since the process was launched. Either may prevent startup.
    was_impaired: bool,
}

pub(crate) struct Testbed {
    /// The hung disks, each with the time at which it recovers. The order of the first three fields matters: disks must
    /// recover before the processes can be killed, and are unmounted last.
    hung: BTreeMap<usize, (Instant, Hang)>,
    pub(crate) cluster: Cluster,
    machines: Vec<Machine>,
    net: Net,
    /// The blocked links, each with the time at which it is unblocked.
    blocked: BTreeMap<(usize, usize), Instant>,
    /// Prune requests. Each returns the number of bytes that it freed.
    prunes: JoinSet<u64>,
    pub(crate) counts: BTreeMap<Kind, usize>,
    /// The events, each with its Unix time for comparison with the nodes' logs.
    pub(crate) journal: Vec<String>,
    /// Unexpected process exits.
    pub(crate) crashes: Vec<String>,
}

impl Testbed {
    /// Starts all nodes, using the binary `old` if given, and joins them to the channel.
    pub(crate) async fn start(spec: ClusterSpec, old: Option<&Path>) -> Self {
        let net = Net::new(NODES);
        let mut spec = spec.with_ledger("SegmentSize", "128 KB");
        spec.spares = NODES - spec.members;
        // Frequent snapshots make lagging Raft members fetch blocks.
        spec.options.snapshot_interval_size = 256 << 10;
        spec.addresses = net.node_addresses();
        spec.endpoints = Some(spec.addresses.iter().map(|node| node.cluster.clone()).collect());
        for node in &mut spec.addresses {
            // An orphan would keep the namespaces and loop devices alive if the suite were killed.
            node.wrapper
                .splice(..0, ["setpriv", "--pdeathsig", "KILL"].map(str::to_owned));
        }
        let mut cluster = Cluster::new(&spec);
        let machines = cluster
            .members
            .iter_mut()
            .map(|member| Machine::new(&mut member.node, old))
            .collect();
        let all = cluster.all();
        // Without the disk guard, a node keeps writing to a full disk.
        for node in all.iter().step_by(2) {
            cluster.members[*node]
                .node
                .set_variable("ORDERER_GENERAL_DISKGUARD_MINFREE", "0");
        }
        cluster.launch(&all);
        cluster.join(&all).await;
        Self {
            hung: BTreeMap::new(),
            cluster,
            machines,
            net,
            blocked: BTreeMap::new(),
            prunes: JoinSet::new(),
            counts: BTreeMap::new(),
            journal: Vec::new(),
            crashes: Vec::new(),
        }
    }

    pub(crate) fn note(&mut self, event: &str) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.journal.push(format!("{:.3} {event}", now.as_secs_f64()));
    }

    pub(crate) fn inject(&mut self, fault: &Fault) {
        self.note(&format!("{fault:?}"));
        *self.counts.entry(fault.kind).or_default() += 1;
        let (node, until) = (fault.node, Instant::now() + fault.duration);
        let outgoing = fault.peers.iter().map(|peer| (node, *peer));
        let incoming = fault.peers.iter().map(|peer| (*peer, node));
        match fault.kind {
            Kind::Kill => self.kill(node, until),
            Kind::Stop => self.stop(node, until),
            Kind::Pause => self.pause(node, until),
            Kind::PowerFailure => self.cut_power(&[node], until),
            Kind::Blackout => self.cut_power(&self.cluster.all(), until),
            Kind::BlockOutgoing => self.block(outgoing, until),
            Kind::BlockIncoming => self.block(incoming, until),
            Kind::Partition => self.block(outgoing.chain(incoming), until),
            Kind::FullDisk => {
                self.hung.remove(&node);
                let machine = &mut self.machines[node];
                machine.disk.fill();
                (machine.full_until, machine.was_impaired) = (Some(until), true);
            }
            Kind::HungDisk => {
                let disk = &self.machines[node].disk;
                self.hung.entry(node).or_insert_with(|| (until, disk.hang()));
            }
            Kind::ClockAhead => self.machines[node].shift_clock(fault.shift_seconds, until),
            Kind::ClockBehind => self.machines[node].shift_clock(-fault.shift_seconds, until),
            Kind::Prune => self.prune(node),
            Kind::Wipe => {
                self.kill(node, until);
                self.machines[node].disk.wipe();
            }
            Kind::Upgrade => {
                self.node(node).set_program(binaries::orderer().to_owned());
                self.stop(node, until);
            }
        }
    }

    /// Ends the faults that are due at `now`.
    pub(crate) fn heal(&mut self, now: Instant) {
        for ((from, to), _) in self.blocked.extract_if(.., |_, until| *until <= now) {
            self.net.unblock(from, to);
        }
        self.hung.retain(|_, (until, _)| *until > now);
        let is_due = |until: &mut Instant| *until <= now;
        for node in 0..NODES {
            let machine = &mut self.machines[node];
            if machine.shifted_until.take_if(is_due).is_some() {
                machine.clock.shift(0);
            }
            if !self.hung.contains_key(&node) && machine.full_until.take_if(is_due).is_some() {
                machine.disk.free();
                self.note(&format!("node {node} has free space"));
            }
            self.reap(node);
            match self.machines[node].process {
                Process::Paused(until) if until <= now => self.node(node).resume(),
                Process::Down(until) if until <= now => {
                    self.node(node).launch();
                    self.machines[node].was_impaired = self.machines[node].is_impaired();
                }
                _ => continue,
            }
            self.machines[node].process = Process::Running;
            self.note(&format!("node {node} runs"));
        }
    }

    pub(crate) fn is_healed(&self) -> bool {
        let is_healthy = |machine: &Machine| machine.process == Process::Running && !machine.is_impaired();
        self.blocked.is_empty() && self.hung.is_empty() && self.machines.iter().all(is_healthy)
    }

    /// Returns the number of bytes that the completed prune requests have freed since the last call.
    pub(crate) fn pruned_bytes(&mut self) -> u64 {
        std::iter::from_fn(|| self.prunes.try_join_next()).flatten().sum()
    }

    fn node(&mut self, node: usize) -> &mut Node {
        &mut self.cluster.members[node].node
    }

    /// Marks a process that has exited as down, and records the exit unless a fault explains it.
    fn reap(&mut self, node: usize) {
        let Machine {
            process,
            was_impaired,
            ..
        } = self.machines[node];
        if matches!(process, Process::Down(_)) || self.node(node).is_running() {
            return;
        }
        let failed_to_start = was_impaired && !self.node(node).log().contains(READY);
        let status = self.node(node).wait_for_end(Duration::ZERO);
        let event = format!("node {node} exited with {status}");
        self.note(&event);
        self.machines[node].process = match process {
            Process::Stopping(until) => Process::Down(until),
            _ if failed_to_start => Process::Down(Instant::now() + Duration::from_millis(500)),
            _ => {
                self.crashes.push(event);
                Process::Down(Instant::now() + Duration::from_secs(1))
            }
        };
    }

    fn kill(&mut self, node: usize, until: Instant) {
        // The disk must recover before the process can exit. The pause prevents further writes.
        self.pause(node, until);
        self.hung.remove(&node);
        self.reap(node);
        if !matches!(self.machines[node].process, Process::Down(_)) {
            self.node(node).kill();
        }
        self.machines[node].process = Process::Down(until);
    }

    fn stop(&mut self, node: usize, until: Instant) {
        self.reap(node);
        if matches!(self.machines[node].process, Process::Running | Process::Paused(_)) {
            self.node(node).terminate();
            self.node(node).resume();
            self.machines[node].process = Process::Stopping(until);
        }
    }

    fn pause(&mut self, node: usize, until: Instant) {
        self.reap(node);
        if self.machines[node].process == Process::Running {
            // `Node::pause` waits for the stopped state, which a process that is exiting never reaches.
            let id = i32::try_from(self.node(node).id())
                .ok()
                .and_then(rustix::process::Pid::from_raw);
            let sent =
                rustix::process::kill_process(id.expect("a process id"), rustix::process::Signal::STOP);
            sent.expect("the child process should accept signals");
            self.machines[node].process = Process::Paused(until);
        }
    }

    fn cut_power(&mut self, nodes: &[usize], until: Instant) {
        // Pausing is faster than killing, so the nodes halt at nearly the same instant.
        for node in nodes {
            self.pause(*node, until);
        }
        for node in nodes {
            self.kill(*node, until);
            self.machines[*node].disk.lose_power();
        }
    }

    fn block(&mut self, links: impl Iterator<Item = (usize, usize)>, until: Instant) {
        for (from, to) in links {
            if self.blocked.insert((from, to), until).is_none() {
                self.net.block(from, to);
            }
        }
    }

    /// The request runs in the background, and fails if the node is unavailable.
    fn prune(&mut self, node: usize) {
        let tls = self.cluster.admin_tls_files().client();
        let address = &self.cluster.members[node].addresses().admin;
        let client = PruneClient::new(address, Some(&tls)).expect("an admin client");
        let channel = self.cluster.channel().clone();
        let request = PruneRequest {
            older_than: Some(Duration::ZERO),
            ..PruneRequest::default()
        };
        self.prunes.spawn(async move {
            client
                .prune(&channel, request)
                .await
                .map_or(0, |report| report.bytes)
        });
    }
}

impl Machine {
    /// Creates a disk and a clock, and configures the node to use them.
    fn new(node: &mut Node, old: Option<&Path>) -> Self {
        let (disk, clock) = (Disk::new(), Clock::new());
        for (variable, path) in [
            ("ORDERER_FILELEDGER_LOCATION", disk.root().join("data")),
            ("ORDERER_CONSENSUS_WALDIR", disk.root().join("wal")),
            ("ORDERER_CONSENSUS_SNAPDIR", disk.root().join("snap")),
            ("ORDERER_FILELEDGER_ARCHIVE", disk.archive()),
        ]
        .into_iter()
        .chain(clock.variables())
        {
            node.set_variable(variable, &path.display().to_string());
        }
        if let Some(old) = old {
            node.set_program(old.to_owned());
        }
        Self {
            process: Process::Running,
            clock,
            shifted_until: None,
            disk,
            full_until: None,
            was_impaired: false,
        }
    }

    fn shift_clock(&mut self, seconds: i64, until: Instant) {
        self.clock.shift(seconds);
        (self.shifted_until, self.was_impaired) = (Some(until), true);
    }

    fn is_impaired(&self) -> bool {
        self.full_until.is_some() || self.shifted_until.is_some()
    }
}
