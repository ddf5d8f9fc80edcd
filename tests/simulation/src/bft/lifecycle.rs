//! Starting a node, and switching between consenter and follower.

use std::sync::Arc;
use std::time::Duration;

use consensus::Ended;
use consensus::bft::core::BftCore;
use consensus::bft::opening::{InitialState, initial_state};
use protos::BlockNumber;

use super::Bft;
use super::config::MemberEntry;
use crate::Bug;
use crate::kernel::{Member, Micros, Process, Run, SimLog, SimResult, World};

/// How long a halting node waits for the others. A short timeout leaves more requests for the next run.
const HALT_TIMEOUTS: [Duration; 3] = [
    Duration::ZERO,
    Duration::from_millis(500),
    Duration::from_secs(10),
];

impl World<Bft> {
    pub(super) fn start_process(&mut self, node: usize) -> SimResult {
        let run = self.next_run(node);
        let mut checks = self.checks(node, self.ledger(node).current_rules()?, run.number);
        checks.accepts_any_signature = self.has_bug(Bug::UncheckedSignatures);
        checks.never_postpones = self.has_bug(Bug::MaintenanceRejects);
        self.nodes[node].process = Some(Process::new(run, checks));
        self.log(node, || {
            format!(
                "starts, run {}, height {}",
                run.number,
                self.ledger(node).height()
            )
        });
        let delay = self.rng.duration((Micros(0), self.nodes[node].tick));
        self.schedule_for(run, delay, Self::tick);
        if self.nodes[node].is_byzantine {
            self.schedule_unsolicited(run, Micros::millis(100));
        }
        self.start_chain(run)
    }

    /// Opens the core if the current config lists the node, and otherwise starts following.
    pub(super) fn start_chain(&mut self, run: Run) -> SimResult {
        let node = run.node;
        let rules = Arc::clone(self.state(run).rules());
        let entry = self.nodes[node].state.own_entry(node, &rules);
        let Some(id) = entry.map(MemberEntry::consenter_id) else {
            return self.follow(run);
        };
        let machine = &self.nodes[node];
        let Ok((mut log, stored)) = SimLog::open(&machine.disk.root(), Some(machine.disk_generation)) else {
            return self.disk_failed(run);
        };
        self.invariants
            .durable
            .reopened(node, &stored, machine.state.ledger.synced());
        let (seed, mut mark) = (self.rng.next_u64(), None);
        let opened = initial_state(
            &self.channel(node),
            || Ok(stored),
            |write| mark = Some(write),
            seed,
        );
        let InitialState {
            mut start,
            new_log,
            saver,
        } = opened.map_err(|error| format!("node {node} cannot start: {error}"))?;
        self.check_opened(node, start.may_have_forgotten)?;
        if mark.is_some_and(|mark| log.append(&mark).and_then(|()| log.sync()).is_err()) {
            return self.disk_failed(run);
        }
        start.halt_time = self.rng.pick(&HALT_TIMEOUTS);
        start.may_have_forgotten &= !self.has_bug(Bug::LostLogVotes);
        self.log(node, || {
            let (records, waiting) = (start.records.len(), start.waiting.len());
            let forgotten = start.may_have_forgotten;
            format!("becomes consenter {id}: {records} records, {waiting} requests, forgotten: {forgotten}")
        });
        let (core, actions) = BftCore::open_with_limits(start, self.protocol.options.limits, self.state(run));
        let mut member = Member::<Bft>::new(id, core, log, saver);
        member.state.new_log = new_log;
        self.set_member(run, Some(member));
        let window = self
            .ledger(node)
            .window_start(self.protocol.options.history.common_bytes);
        let mut configs = self.protocol.configs.iter();
        let listed = configs.find(|rules| rules.entry_of(node) == entry);
        let first_signed = listed.ok_or("the config is in no block")?.number.0 + 1;
        for number in window.max(first_signed)..self.ledger(node).height().0 {
            self.note_stored(node, BlockNumber(number));
        }
        self.execute_all(run, actions)
    }

    /// Flushes log and ledger, and then drops the core.
    pub(super) fn end_chain(&mut self, run: Run, ended: &Ended) -> SimResult {
        let is_halt = *ended == Ended::Halted;
        self.flush_log(run, None)?;
        let Some(old_id) = self.member(run).map(|member| member.id) else {
            return Ok(()); // the node crashed while flushing
        };
        self.sync_ledger(run)?;
        if is_halt {
            self.exit(run);
            return Ok(());
        }
        self.log(run.node, || format!("stops ordering: {ended:?}"));
        self.invariants.acknowledged.run_ended(run);
        self.set_member(run, None);
        // One catch-up can pass both the removal and a config that adds the node under another id.
        let rules = Arc::clone(self.state(run).rules());
        let entry = self.nodes[run.node].state.own_entry(run.node, &rules);
        if entry.is_some_and(|entry| entry.consenter_id() != old_id) {
            return self.start_chain(run);
        }
        self.follow(run)
    }
}
