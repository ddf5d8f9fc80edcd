//! Starting a node, and switching between consenter and follower.

use std::time::Duration;

use consensus::Ended;
use consensus::raft::core::{OpenError, RaftCore, Start};
use consensus::raft::opening::{self, StartSettings};
use consensus::saving::Saver;
use protos::{BlockNumber, ConsenterId};

use super::catch_up::PULL_INTERVAL;
use super::config::{consenters, is_raft, lists};
use super::node::ProcessState;
use super::options::RaftOptions;
use super::wal::NodeWal;
use super::{Raft, TICK_MILLIS};
use crate::Bug;
use crate::kernel::{Material, Member, Process, Run, SimResult, World, violation};

const TICK: Duration = Duration::from_millis(TICK_MILLIS);
/// How long a halting node waits for the others. The short timeout leaves more envelopes for the next run.
const HALT_TIMEOUTS: [Duration; 2] = [TICK, Duration::from_secs(2)];

impl World<Raft> {
    pub(super) fn start_process(&mut self, node: usize) -> SimResult {
        self.nodes[node].state.stale_id = None; // the stale id was kept only in memory
        self.nodes[node].state.is_previous_release = self.in_fault_phase
            && self.rng.chance(self.protocol.options.previous_release)
            && self.may_run_previous_release(node);
        let mut opened = self.open_process(node);
        if opened.is_err() && self.nodes[node].disk.has_stopped() {
            self.nodes[node].disk.crash();
            opened = self.open_process(node);
        }
        let process = opened.map_err(|error| format!("node {node} does not start: {error}"))?;
        let (run, height) = (process.run, process.state.store.height());
        self.nodes[node].process = Some(process);
        self.log(node, || format!("starts, run {}, height {height}", run.number));
        self.invariants.acknowledged.note_height(node, height);
        if self.nodes[node].state.is_previous_release {
            self.log(node, || "runs the previous release");
        }
        // Unsynced blocks may have survived the crash.
        for number in self.nodes[node].state.synced.0..height.0 {
            let block = self.state(run).block(BlockNumber(number))?;
            self.record_durable_block(run, &block)?;
        }
        if let Some(blocks) = self.nodes[node].state.recovery_blocks.take() {
            self.force_recovery(run, &blocks)?;
        }
        self.schedule_for(run, self.nodes[node].tick, Self::tick);
        self.schedule_for(run, PULL_INTERVAL, Self::pull);
        if self.nodes[node].state.joins_late {
            return self.record_following(run);
        }
        if self.is_removed_voter(node) {
            return self.open_core(run);
        }
        self.start_chain(run)
    }

    /// Whether the node would start as a member that the newest block has removed.
    pub(super) fn is_removed_voter(&self, node: usize) -> bool {
        let state = self
            .state_of(node)
            .filter(|state| state.last_config.0 == state.tip.number);
        state.is_some_and(|state| opening::removed_voter(state, &self.wal(node)).is_some())
    }

    fn open_process(&mut self, node: usize) -> SimResult<Process<Raft>> {
        let run = self.next_run(node);
        let Raft { genesis, configs, .. } = &self.protocol;
        let mut state = ProcessState::open(
            &self.nodes[node].disk,
            run,
            self.certificate(node),
            genesis,
            configs,
        )?;
        state.checks.never_postpones = self.has_bug(Bug::MaintenanceRejects);
        state.cut_when_idle = self.protocol.options.cut_when_idle[node];
        state.min_cut_interval = self.protocol.options.min_cut_interval;
        Ok(Process::new(run, state))
    }

    /// Opens the core, if the current config lists the node and the node may use that id.
    pub(super) fn start_chain(&mut self, run: Run) -> SimResult {
        let node = run.node;
        if self.height(node) < self.nodes[node].state.join_height {
            return Ok(());
        }
        let (stale_id, height) = (self.nodes[node].state.stale_id, self.height(node));
        let state = self.state(run);
        if state.role_checked_at.replace(height) == Some(height) || !is_raft(state.checks.rules()) {
            return Ok(());
        }
        let listed_id = state.own_id(&consenters(state.checks.rules())?);
        if listed_id.is_none() || listed_id == stale_id {
            self.nodes[node].state.stale_id = listed_id;
            return self.record_following(run);
        }
        self.open_core(run)
    }

    fn open_core(&mut self, run: Run) -> SimResult {
        let node = run.node;
        self.state(run).follow_reason = None;
        // The next start finds the join block in the ledger.
        self.nodes[node].state.joins_late = false;
        if std::mem::take(&mut self.nodes[node].state.is_vote_allowed) {
            self.allow_vote(run)?;
        }
        let opened = self
            .load_start(run)
            .and_then(|start| Ok((start, self.wal(node).open().map_err(violation)?.0)));
        let (start, log) = match opened {
            Err(_) if self.nodes[node].disk.has_stopped() => return self.disk_failed(run),
            opened => opened.map_err(|error| format!("node {node} cannot load its chain: {error}"))?,
        };
        let (id, stored) = (start.id, &start.log);
        self.invariants.durable.reopened(node, stored, start.tip.height());
        let voters = match stored.members.voters.len() {
            0 => start.config.consenters.len(),
            voters => voters,
        };
        let saver = Saver::new(&stored.saved);
        self.log(node, || format!("becomes consenter {id}"));
        let (core, actions) = match RaftCore::open(start) {
            Ok(opened) => opened,
            Err(OpenError::LostLog { reason }) => {
                self.state(run).follow_reason = Some(reason);
                self.nodes[node].state.stale_id = Some(id);
                return self.report_lost_log(node, id, "the loss is recorded in the log");
            }
            Err(error) => return Err(format!("node {node} cannot open its core: {error}")),
        };
        let mut member = Member::<Raft>::new(id, core, log, saver);
        member.state.voters = voters;
        member.state.led_at = self.now;
        self.set_member(run, Some(member));
        self.anticipate_end(run, &actions);
        self.execute_all(run, actions)
    }

    /// Runs the production startup code on the node's ledger and log.
    pub(super) fn load_start(&mut self, run: Run) -> SimResult<Start> {
        let (seed, incarnation) = (self.rng.next_u64(), self.rng.next_u64());
        self.protocol.owners.insert(incarnation, run.node);
        let settings = StartSettings {
            tick_override: None,
            eviction_suspicion: self.protocol.options.eviction_suspicion,
            seed,
            incarnation: if self.has_bug(Bug::ConstantIncarnation) {
                1
            } else {
                incarnation
            },
        };
        let (wal, halt_time) = (self.wal(run.node), self.rng.pick(&HALT_TIMEOUTS));
        let RaftOptions {
            retained_log_bytes,
            limits,
            ..
        } = self.protocol.options;
        let state = self.state(run);
        let start = opening::open(state, &state.consenter_metadata()?, &wal, settings).map_err(violation)?;
        Ok(Start {
            halt_time,
            retained_log_bytes,
            limits,
            ..start
        })
    }

    pub(super) fn wal(&self, node: usize) -> NodeWal {
        let node = &self.nodes[node];
        let generation = if self.has_bug(Bug::RestoredDiskVotes) {
            0
        } else {
            node.disk_generation
        };
        NodeWal {
            root: node.disk.root(),
            generation: (!node.state.is_previous_release).then_some(generation),
        }
    }

    /// Records in the log that the ledger will advance beyond the log, as a follower does before it pulls blocks.
    fn record_following(&mut self, run: Run) -> SimResult {
        let state = self.state(run);
        let Ok(newest) = state.store.height().tip().map(|tip| state.block(tip)).transpose() else {
            return self.disk_failed(run);
        };
        opening::note_pulls(&Material::get().channel, newest.as_ref(), &self.wal(run.node))
            .or_else(|_| self.disk_failed(run))
    }

    /// After a rotation, an operator eventually installs the new certificate and restarts the node.
    pub(super) fn maybe_install_certificate(&mut self, node: usize) -> SimResult {
        let owned = &Material::get().tls[node];
        if owned.len() == 1 || !self.rng.chance(30) {
            return Ok(());
        }
        let consenters = self.newest_consenters()?;
        let listed = owned
            .iter()
            .position(|certificate| lists(&consenters, certificate));
        if let Some(listed) = listed.filter(|listed| *listed != self.nodes[node].state.certificate) {
            self.nodes[node].state.certificate = listed;
            self.log(node, || format!("switches to certificate {listed}"));
            self.crash(node);
        }
        Ok(())
    }

    /// Flushes ledger and log, so that their next owner finds no write in flight, and then drops the core.
    pub(super) fn end_chain(&mut self, run: Run, ended: &Ended) -> SimResult {
        let last = self.member(run).and_then(|member| member.core.last_write());
        self.flush_blocks(run)?;
        self.flush_log(run, last)?;
        let Some(id) = self.member(run).map(|member| member.id) else {
            return Ok(()); // the node crashed while flushing
        };
        self.break_streams(run.node);
        match ended {
            Ended::Halted => {
                self.reconnect_all(run.node);
                self.exit(run);
            }
            Ended::NotMember => {
                self.record_departure(run);
                self.become_follower(run, id)?;
            }
            Ended::LostLog { reason } => {
                self.report_lost_log(run.node, id, reason)?;
                self.state(run).follow_reason = Some(reason.clone());
                self.become_follower(run, id)?;
                self.nodes[run.node].state.stale_id = Some(id);
            }
            Ended::OtherType => self.drop_core(run),
        }
        Ok(())
    }

    /// If the node's own config still lists it as `id`, the node remains a follower until a config assigns it another
    /// id.
    fn become_follower(&mut self, run: Run, id: ConsenterId) -> SimResult {
        let state = self.state(run);
        let listed_id = state.own_id(&consenters(state.checks.rules())?);
        self.nodes[run.node].state.stale_id = listed_id.filter(|listed| *listed == id);
        self.drop_core(run);
        self.record_following(run)
    }

    fn drop_core(&mut self, run: Run) {
        self.set_member(run, None);
        self.state(run).role_checked_at = None;
        self.invariants.acknowledged.run_ended(run);
        self.reconnect_all(run.node);
        self.schedule_for(run, PULL_INTERVAL, Self::pull);
    }

    /// Notifies the operator of a lost log. A false alarm is a violation.
    fn report_lost_log(&mut self, node: usize, id: ConsenterId, reason: &str) -> SimResult {
        if self.nodes[node].state.lost_id < Some(id) {
            return Err(format!("node {node} reports its intact log as lost: {reason}"));
        }
        self.nodes[node].state.has_lost_log = true;
        self.protocol.lost_logs.insert(node, id);
        self.protocol.votes.lost_log(node, id);
        Ok(())
    }
}
