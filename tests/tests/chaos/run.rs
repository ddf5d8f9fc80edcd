//! Runs rounds of faults, each followed by a progress check, and then checks the history.

use std::cell::Cell;
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use node_api::participation::ChannelInfo;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sdk::verify::ChainVerifier;
use tests::fixture::cluster::ClusterSpec;
use tests::fixture::recorder::Recorder;
use tests::history::{Block, HealthyPeriod, Outcome, Read};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::Settings;
use crate::clients::{self, summarize};
use crate::faults::{Fault, Kind, NODES, Testbed};
use crate::nodes::{panics, save_logs};
use crate::operator::{Operator, Procedure};
use crate::schedule::{ROUNDS_MIN, Round, Schedule};

/// Timeout for a round and for a progress check. It allows for an overloaded machine.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(3);
const TICK: Duration = Duration::from_millis(20);
const FAILURES_SHOWN: usize = 20;

struct Run {
    name: &'static str,
    testbed: Testbed,
    operator: Operator,
    schedule: Schedule,
    recorder: Arc<Recorder>,
    /// Raises the clients' rate while an operator changes the config.
    is_busy: Arc<AtomicBool>,
    rounds: usize,
    member_changes: usize,
    failures: Vec<String>,
}

pub(crate) async fn run(name: &'static str, spec: ClusterSpec, settings: &Settings) {
    let mut rng = StdRng::seed_from_u64(settings.seed);
    let schedule_rng = StdRng::seed_from_u64(rng.random::<u64>() ^ spec.members as u64);
    let schedule = Schedule::new(schedule_rng, spec.members, settings.old.is_some());
    let testbed = Testbed::start(spec, settings.old.as_deref()).await;
    let mut run = Run {
        name,
        operator: Operator::new(&testbed.cluster),
        testbed,
        schedule,
        recorder: Recorder::new(),
        is_busy: Arc::default(),
        rounds: 0,
        member_changes: 0,
        failures: Vec::new(),
    };
    let mut clients = clients::start(&run.testbed.cluster, &run.recorder, &run.is_busy, &mut rng);
    run.rounds(settings.duration).await;
    run.restart_members().await;
    clients.abort_all();
    while let Some(ended) = clients.join_next().await {
        run.failures.extend(
            ended
                .err()
                .filter(tokio::task::JoinError::is_panic)
                .map(|error| error.to_string()),
        );
    }
    let chain = run.read_chains().await;
    run.check(&chain);
    run.report(&chain);
    if !run.failures.is_empty() {
        let folder = run.save_logs();
        let failures = run.failures[..run.failures.len().min(FAILURES_SHOWN)].join("\n");
        // Nodes that are dropped during a panic would print their whole logs.
        drop(run);
        panic!(
            "seed {} failed; the logs are in {}\n{failures}",
            settings.seed,
            folder.display()
        );
    }
}

impl Run {
    /// A Raft channel migrates to BFT in its last round.
    async fn rounds(&mut self, duration: Duration) {
        self.await_progress().await;
        if self.operator.is_bft
            && timeout(RECOVERY_TIMEOUT, self.operator.shorten_timeouts())
                .await
                .is_err()
        {
            self.failures
                .push(format!("timed out while {}", self.operator.step));
        }
        while self.failures.is_empty()
            && (self.rounds < ROUNDS_MIN
                || self.recorder.now() < duration
                || !self.schedule.outdated.is_empty())
        {
            let round = self.schedule.next_round();
            self.checked_round(round).await;
        }
        if self.failures.is_empty() && !self.operator.is_bft {
            let round = self.schedule.round(Procedure::Migrate);
            self.checked_round(round).await;
        }
    }

    async fn checked_round(&mut self, round: Round) {
        self.rounds += 1;
        let event = format!(
            "round {} at {:.1?}: {:?}",
            self.rounds,
            self.recorder.now(),
            round.procedure
        );
        self.testbed.note(&event);
        if timeout(RECOVERY_TIMEOUT, self.round(round)).await.is_err() {
            self.failures
                .push(format!("{event} timed out while {}", self.operator.step));
        } else {
            self.await_progress().await;
        }
        self.failures.append(&mut self.testbed.crashes);
    }

    /// Damage that a full disk has done to a member's files may show only at its next start.
    async fn restart_members(&mut self) {
        for node in self.schedule.members.clone() {
            if !self.failures.is_empty() {
                return;
            }
            self.testbed.inject(&Fault {
                kind: Kind::Kill,
                node,
                peers: Vec::new(),
                duration: Duration::ZERO,
                shift_seconds: 0,
            });
            self.await_progress().await;
            self.failures.append(&mut self.testbed.crashes);
        }
    }

    /// Injects the faults while the operator procedure runs, and then waits until all members vote.
    async fn round(&mut self, round: Round) {
        let (started, (offset, procedure)) = (Instant::now(), round.procedure.unzip());
        let outdated = round
            .faults
            .iter()
            .filter(|(_, fault)| fault.kind == Kind::Upgrade);
        let outdated: Vec<_> = outdated
            .map(|(_, fault)| fault.node)
            .chain(self.schedule.outdated.iter().copied())
            .collect();
        self.member_changes += usize::from(matches!(
            procedure,
            Some(Procedure::Add(_) | Procedure::Remove(_))
        ));
        // Only then does another member hold all that the wiped node has acknowledged.
        let has_holders = round.faults.len() == 1 && !self.operator.is_bft && outdated.is_empty();
        self.is_busy.store(has_holders, Ordering::Relaxed);
        let (begin, finished) = (Notify::new(), Cell::new(false));
        let inject = async {
            let mut faults = round.faults.iter().peekable();
            while faults.peek().is_some() || !self.testbed.is_healed() || !finished.get() {
                sleep(TICK).await;
                let elapsed = started.elapsed();
                while let Some((_, fault)) = faults.next_if(|(offset, _)| *offset <= elapsed) {
                    self.testbed.inject(fault);
                    if fault.kind == Kind::Wipe && !has_holders {
                        let now = self.recorder.now();
                        self.recorder.history().lost_disks.push((fault.node, now));
                    }
                }
                // The procedure may have the same offset as a wipe, which must come first.
                if offset <= Some(elapsed) {
                    begin.notify_one();
                }
                self.testbed.heal(Instant::now());
            }
        };
        let operate = async {
            begin.notified().await;
            if let Some(procedure) = procedure {
                self.is_busy.store(true, Ordering::Relaxed);
                self.operator.run(procedure, &self.schedule.members).await;
                self.is_busy.store(false, Ordering::Relaxed);
            }
            finished.set(true);
        };
        tokio::join!(inject, operate);
        // The previous release acknowledges from memory.
        let now = self.recorder.now();
        self.recorder
            .history()
            .lost_disks
            .extend(outdated.into_iter().map(|node| (node, now)));
        self.testbed.note("all faults and the procedure have ended");
    }

    /// Waits until every member votes and then commits a new envelope. The check runs twice, because a wiped BFT member
    /// counts as faulty until two more blocks are ordered.
    async fn await_progress(&mut self) {
        let recover = async {
            for node in &self.schedule.members {
                self.operator.until(*node, "vote", ChannelInfo::is_ordering).await;
            }
            for node in (0..NODES).filter(|node| !self.schedule.members.contains(node)) {
                let has_none = |info: &ChannelInfo| info.saved_envelopes.is_none();
                self.operator
                    .until(node, "hand over its envelopes", has_none)
                    .await;
            }
            for _ in 0..2 {
                "waiting for commits".clone_into(&mut self.operator.step);
                await_commits(&self.recorder, &self.schedule.members).await;
            }
        };
        // A process that was launched during a fault may still exit.
        let supervise = async {
            loop {
                sleep(TICK).await;
                self.testbed.heal(Instant::now());
            }
        };
        let has_recovered = tokio::select! {
            recovered = timeout(RECOVERY_TIMEOUT, recover) => recovered.is_ok(),
            () = supervise => false,
        };
        if !has_recovered {
            self.failures.push(format!(
                "no progress after round {}: {}",
                self.rounds, self.operator.step
            ));
        }
    }

    /// Records a complete read from every member, and returns the longest chain after verifying its signatures.
    async fn read_chains(&mut self) -> Vec<Block> {
        let (cluster, mut longest) = (&self.testbed.cluster, Vec::new());
        for &node in &self.schedule.members {
            let read = async {
                cluster.connect(node).await.map_err(|error| error.to_string())?;
                cluster
                    .chain_of(node, &cluster.signer())
                    .await
                    .map_err(|error| error.to_string())
            };
            match timeout(RECOVERY_TIMEOUT, read).await {
                Ok(Ok(chain)) => {
                    let now = self.recorder.now();
                    let blocks = chain.iter().map(|block| (now, summarize(block))).collect();
                    self.recorder.history().reads.push(Read {
                        node,
                        start: 0,
                        blocks,
                    });
                    longest = std::cmp::max_by_key(longest, chain, Vec::len);
                }
                failed => self
                    .failures
                    .push(format!("cannot read the chain of node {node}: {failed:?}")),
            }
        }
        if let Some((genesis, rest)) = longest.split_first() {
            let verified = ChainVerifier::from_genesis(genesis)
                .and_then(|mut verifier| rest.iter().try_for_each(|block| verifier.check(block)));
            self.failures
                .extend(verified.err().map(|error| format!("invalid chain: {error}")));
        }
        longest.iter().map(summarize).collect()
    }

    fn check(&mut self, chain: &[Block]) {
        let violations = self.recorder.history().check(chain);
        self.failures
            .extend(violations.iter().map(|violation| format!("{violation:?}")));
        self.failures.extend(panics(&self.testbed.cluster));
    }

    fn report(&mut self, chain: &[Block]) {
        let pruned = self.testbed.pruned_bytes();
        let (name, history) = (self.name, self.recorder.history());
        let count = |is_counted: fn(Outcome) -> bool| {
            history
                .writes
                .iter()
                .filter(|write| is_counted(write.outcome))
                .count()
        };
        let counts = &self.testbed.counts;
        eprintln!(
            "{name}: {} rounds in {:.0?}, {} member changes, {pruned} bytes pruned\n\
             {name}: faults: {counts:?}\n\
             {name}: {} writes: {} committed, {} accepted, {} rejected, {} unknown\n\
             {name}: {} streams delivered {} blocks; the chain has {} blocks",
            self.rounds,
            self.recorder.now(),
            self.member_changes,
            history.writes.len(),
            count(|outcome| matches!(outcome, Outcome::Committed(_))),
            count(|outcome| outcome == Outcome::Accepted),
            count(|outcome| outcome == Outcome::Rejected),
            count(|outcome| outcome == Outcome::Unknown),
            history.reads.len(),
            history.reads.iter().map(|read| read.blocks.len()).sum::<usize>(),
            chain.len(),
        );
    }

    fn save_logs(&self) -> PathBuf {
        let folder = save_logs(&self.testbed.cluster, self.name);
        let save = |name: &str, text: String| fs::write(folder.join(name), text).expect("a log file");
        save("faults.log", self.testbed.journal.join("\n"));
        save("failures.log", self.failures.join("\n"));
        let mut writes = String::new();
        for (index, write) in self.recorder.history().writes.iter().enumerate() {
            let _ = writeln!(
                writes,
                "{index} node {} sent {:?} {:?}",
                write.node, write.sent, write.outcome
            );
        }
        save("writes.log", writes);
        folder
    }
}

/// Records a healthy period, and waits until each member has committed an envelope in it.
async fn await_commits(recorder: &Recorder, members: &[usize]) {
    let start = recorder.now();
    let period = HealthyPeriod {
        start,
        end: start + RECOVERY_TIMEOUT,
        members: members.to_vec(),
    };
    recorder.history().healthy.push(period.clone());
    while !recorder.history().check_progress(&period).is_empty() {
        sleep(5 * TICK).await;
    }
}
