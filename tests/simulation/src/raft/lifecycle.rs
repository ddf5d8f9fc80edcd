//! Starting a node, and switching between consenter and follower.

use std::io;
use std::time::Duration;

use consensus::Ended;
use consensus::raft::core::{OpenError, RaftCore, Start};
use consensus::wal::{LogState, LogWrite};
use protos::{BlockNumber, ConsenterId};

use super::catch_up::PULL_INTERVAL;
use super::config::{consenters, core_config, lists};
use super::faults::Wipe;
use super::node::ProcessState;
use super::{Raft, TICK_MILLIS};
use crate::Bug;
use crate::kernel::{Material, Member, Process, Run, SimLog, SimResult, World, has_pending};

const TICK: Duration = Duration::from_millis(TICK_MILLIS);
/// How long a halting node waits for the others. The short timeout leaves more envelopes for the next run.
const HALT_TIMEOUTS: [Duration; 2] = [TICK, Duration::from_secs(2)];
const EVICTION_SUSPICION: Duration = Duration::from_secs(4);

impl World<Raft> {
    pub(super) fn start_process(&mut self, node: usize) -> SimResult {
        let has_lost_log = self.protocol.lost_logs.contains_key(&node);
        if !has_lost_log {
            self.nodes[node].state.stale_id = None; // the stale id was kept only in memory
        }
        // The previous release cannot detect a restored disk, but respects a loss that is already recorded.
        let may_downgrade = self.nodes[node].disk_generation == 0 || has_lost_log;
        self.nodes[node].state.is_previous_release =
            self.in_fault_phase && self.rng.chance(self.protocol.options.previous_release) && may_downgrade;
        let mut opened = self.open_process(node);
        if opened.is_err() && self.nodes[node].disk.has_stopped() {
            self.nodes[node].disk.crash();
            opened = self.open_process(node);
        }
        let process = opened.map_err(|error| format!("node {node} does not start: {error}"))?;
        let (run, height) = (process.run, process.state.store.height());
        self.nodes[node].process = Some(process);
        self.log(node, || format!("starts, run {}, height {height}", run.number));
        // Unsynced blocks may have survived the crash.
        for number in self.nodes[node].state.synced.0..height.0 {
            let block = self.state(run).block(BlockNumber(number))?;
            self.record_durable_block(run, &block)?;
        }
        self.schedule_for(run, self.nodes[node].tick, Self::tick);
        self.schedule_for(run, PULL_INTERVAL, Self::pull);
        if self.nodes[node].state.joins_late {
            return self.record_following(run);
        }
        self.start_chain(run)
    }

    fn open_process(&mut self, node: usize) -> SimResult<Process<Raft>> {
        let run = self.next_run(node);
        let Raft { genesis, configs, .. } = &self.protocol;
        let state = ProcessState::open(&self.nodes[node].disk, run, genesis, configs)?;
        Ok(Process::new(run, state))
    }

    /// Opens the core, if the current config lists the node and the node may use that id.
    pub(super) fn start_chain(&mut self, run: Run) -> SimResult {
        let node = run.node;
        if self.height(node) < self.nodes[node].state.join_height {
            return Ok(());
        }
        let (stale_id, certificate) = (self.nodes[node].state.stale_id, self.certificate(node));
        let state = self.state(run);
        let Some(config) = core_config(state.checks.rules(), certificate)? else {
            return Ok(()); // the channel has another consensus type
        };
        let listed_id = state.id_of(&config.consenters, certificate);
        let Some(id) = listed_id.filter(|id| Some(*id) != stale_id) else {
            self.nodes[node].state.stale_id = listed_id;
            self.invariants.acknowledged.left_is_lost(node);
            return self.record_following(run);
        };
        let (Ok(tip), origin) = (state.chain_tip(), state.origin()) else {
            return self.disk_failed(run);
        };
        // The next start finds the join block in the ledger.
        self.nodes[node].state.joins_late = false;
        let Ok((log, stored)) = self.open_log(node) else {
            return self.disk_failed(run);
        };
        self.invariants.durable.reopened(node, &stored, tip.height());
        let voters = match stored.members.voters.len() {
            0 => config.consenters.len(),
            voters => voters,
        };
        let origin = stored.retired.as_ref().map(|_| origin).transpose()?;
        if origin.is_some() || stored.identity.as_ref().is_none_or(|own| own.id != id) {
            self.invariants.acknowledged.left_is_lost(node);
        }
        let (seed, incarnation) = (self.rng.next_u64(), self.rng.next_u64());
        let start = Start {
            channel: Material::get().channel.clone(),
            id,
            tick: TICK,
            eviction_suspicion: EVICTION_SUSPICION,
            halt_time: self.rng.pick(&HALT_TIMEOUTS),
            seed,
            incarnation: if self.has_bug(Bug::ConstantIncarnation) {
                1
            } else {
                incarnation
            },
            tip,
            config,
            origin,
            log: stored,
        };
        self.log(node, || format!("becomes consenter {id}"));
        let (core, actions) = match RaftCore::open(start) {
            Ok(opened) => opened,
            Err(OpenError::LostLog { .. }) => {
                self.invariants.acknowledged.left_is_lost(node);
                self.nodes[node].state.stale_id = Some(id);
                return self.report_lost_log(node, id, "the loss is recorded in the log");
            }
            Err(error) => return Err(format!("node {node} cannot open its core: {error}")),
        };
        let mut member = Member::<Raft>::new(id, core, log);
        member.state.voters = voters;
        self.set_member(run, Some(member));
        self.anticipate_end(run, &actions);
        self.execute_all(run, actions)
    }

    fn open_log(&self, node: usize) -> io::Result<(SimLog, LogState)> {
        let node = &self.nodes[node];
        let generation = if self.has_bug(Bug::RestoredDiskVotes) {
            0
        } else {
            node.disk_generation
        };
        SimLog::open(
            &node.disk.root(),
            (!node.state.is_previous_release).then_some(generation),
        )
    }

    /// Durably appends the write that `change` derives from the log of a node without a core.
    pub(super) fn amend_log(
        &self,
        node: usize,
        change: impl FnOnce(LogState) -> Option<LogWrite>,
    ) -> io::Result<()> {
        let (mut log, stored) = self.open_log(node)?;
        if let Some(write) = change(stored) {
            log.append(&write)?;
        }
        log.sync()
    }

    /// Records in the log that the ledger will advance beyond the log, as a follower does before it pulls blocks.
    fn record_following(&mut self, run: Run) -> SimResult {
        let recorded = self.amend_log(run.node, |stored| {
            Some(LogWrite {
                identity: Some(stored.identity?.followed()?),
                ..LogWrite::default()
            })
        });
        recorded.or_else(|_| self.disk_failed(run))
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
        let mut last = self
            .member(run)
            .and_then(|member| member.core.last_write(Vec::new()));
        let has_pending = has_pending(last.as_ref());
        match (self.bug, last.as_mut().map(|write| &mut write.saved)) {
            (Some(Bug::PendingNotSaved), Some(saved)) => *saved = None,
            (Some(Bug::SavedForwardedAgain), Some(Some(saved))) => saved.incarnation ^= 1,
            _ => {}
        }
        self.flush_blocks(run)?;
        self.flush_log(run, last)?;
        let Some(id) = self.member(run).map(|member| member.id) else {
            return Ok(()); // the node crashed while flushing
        };
        match ended {
            Ended::Halted => {
                self.reconnect_all(run.node);
                self.exit(run, has_pending);
            }
            Ended::NotMember => self.become_follower(run, id)?,
            Ended::LostLog { reason } => {
                self.report_lost_log(run.node, id, reason)?;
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
        let certificate = self.certificate(run.node);
        let state = self.state(run);
        let listed_id = state.id_of(&consenters(state.checks.rules())?, certificate);
        self.nodes[run.node].state.stale_id = listed_id.filter(|listed| *listed == id);
        self.drop_core(run);
        self.record_following(run)
    }

    fn drop_core(&mut self, run: Run) {
        self.set_member(run, None);
        self.invariants.acknowledged.run_ended(run);
        self.reconnect_all(run.node);
        self.schedule_for(run, PULL_INTERVAL, Self::pull);
    }

    /// Notifies the operator of a lost log. A false alarm is a violation.
    fn report_lost_log(&mut self, node: usize, id: ConsenterId, reason: &str) -> SimResult {
        let lost_only_blocks =
            self.protocol.options.wipe == Some(Wipe::LedgerTail) && self.nodes[node].disk_generation == 0;
        if self.wiped != Some(node) || lost_only_blocks {
            return Err(format!("node {node} reports its intact log as lost: {reason}"));
        }
        self.protocol.lost_logs.insert(node, id);
        self.protocol.votes.lost_log(node, id);
        Ok(())
    }
}
