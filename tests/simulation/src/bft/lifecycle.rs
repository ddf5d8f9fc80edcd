//! Starting a node, and switching between consenter and follower.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use consensus::bft::core::{BftCore, Start};
use consensus::bft::ledger_only::{VoteHistory, is_truncated, kept};
use consensus::bft::options::BftConfig;
use consensus::bft::request::Request;
use consensus::support::Keys as _;
use consensus::wal::{EnvelopeState, LogState};
use consensus::{Ended, Submission};
use protos::BlockNumber;

use super::Bft;
use super::checks::Checks;
use super::invariants::requests_of;
use super::node::Ledger;
use crate::Bug;
use crate::kernel::{Member, Micros, Process, Run, SimLog, SimResult, World, has_pending, violation};

/// How long a halting node waits for the others. The short timeout leaves more requests for the next run.
const HALT_TIMEOUTS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(10)];

impl World<Bft> {
    pub(super) fn start_process(&mut self, node: usize) -> SimResult {
        let run = self.next_run(node);
        let mut checks = Checks::new(node, Arc::new(self.ledger(node).current_rules()?), run.number);
        checks.accepts_any_signature = self.has_bug(Bug::UncheckedSignatures);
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
        let config = self.state(run).rules().core_config(node);
        let Some(id) = config.own_id else {
            return self.follow(run);
        };
        let machine = &self.nodes[node];
        let Ok((log, stored)) = SimLog::open(&machine.disk.root(), Some(machine.disk_generation)) else {
            return self.disk_failed(run);
        };
        self.invariants
            .durable
            .reopened(node, &stored, machine.state.ledger.synced());
        let history = kept(&stored);
        let has_records = matches!(history, VoteHistory::Records(_));
        let is_own_log = has_records && stored.identity.as_ref().is_some_and(|own| own.id == id);
        let start = self.core_start(node, config, &stored, history)?;
        self.log(node, || {
            let (records, waiting) = (start.records.len(), start.waiting.len());
            let forgotten = start.may_have_forgotten;
            format!("becomes consenter {id}: {records} records, {waiting} requests, forgotten: {forgotten}")
        });
        let (core, actions) = BftCore::open(start, self.state(run));
        let mut member = Member::<Bft>::new(id, core, log);
        member.state.must_claim_log = !is_own_log;
        member.state.must_reset_log = !has_records;
        self.set_member(run, Some(member));
        self.execute_all(run, actions)
    }

    /// Derives the core's initial state from log and ledger.
    fn core_start(
        &mut self,
        node: usize,
        config: BftConfig,
        stored: &LogState,
        history: VoteHistory,
    ) -> SimResult<Start> {
        let ledger = &self.nodes[node].state.ledger;
        let may_have_forgotten = match history {
            VoteHistory::Records(_) | VoteHistory::OtherType => false,
            VoteHistory::Copy => true,
            VoteHistory::Nothing if stored.identity.as_ref().is_some_and(|own| own.lost.is_some()) => true,
            VoteHistory::Nothing => was_member_before_tip(ledger, node)?,
        };
        let rules = Arc::new(ledger.current_rules()?);
        // A simulated chain is short enough to pass all of its blocks to the core.
        let newest_blocks: Vec<_> = ledger.blocks_from(1).map(|block| (**block).clone()).collect();
        let is_intact = self.bug.is_none() && !self.nodes[node].is_byzantine && self.wiped != Some(node);
        if is_intact && let Some(own) = config.own_id.and_then(|id| config.member(id)) {
            let checks = Checks::new(node, Arc::clone(&rules), 0);
            if is_truncated(stored, own, &newest_blocks, |signer, message, value| {
                checks.verify(signer, message, value)
            }) {
                return Err(format!("node {node} reports its intact log as truncated"));
            }
        }
        Ok(Start {
            config,
            tip: ledger.tip(&rules)?,
            next_record: stored.entries.last().map_or(1, |entry| entry.index + 1),
            records: match history {
                VoteHistory::Records(records) => records,
                _ => Vec::new(),
            },
            may_have_forgotten: may_have_forgotten && !self.has_bug(Bug::LostLogVotes),
            newest_blocks,
            waiting: saved_requests(stored, ledger)?,
            halt_time: self.rng.pick(&HALT_TIMEOUTS),
            seed: self.rng.next_u64(),
        })
    }

    /// Flushes log and ledger, and then drops the core.
    pub(super) fn end_chain(&mut self, run: Run, ended: &Ended) -> SimResult {
        let is_halt = *ended == Ended::Halted;
        let last = self
            .member(run)
            .and_then(|member| member.core.last_write(Vec::new()))
            .filter(|_| is_halt);
        let has_pending = has_pending(last.as_ref());
        self.flush_log(run, last.filter(|_| !self.has_bug(Bug::PendingNotSaved)))?;
        if self.member(run).is_none() {
            return Ok(()); // the node crashed while flushing
        }
        self.sync_ledger(run)?;
        if is_halt {
            self.exit(run, has_pending);
            return Ok(());
        }
        self.log(run.node, || format!("becomes a follower: {ended:?}"));
        self.invariants.acknowledged.run_ended(run);
        self.set_member(run, None);
        self.follow(run)
    }
}

/// Whether the node was already a member when its newest block was decided.
fn was_member_before_tip(ledger: &Ledger, node: usize) -> SimResult<bool> {
    match ledger.height().0.checked_sub(2) {
        Some(previous) => Ok(ledger.rules_after(BlockNumber(previous))?.id_of(node).is_some()),
        None => Ok(false),
    }
}

/// Returns the requests that the previous run saved and that were not ordered since.
fn saved_requests(stored: &LogState, ledger: &Ledger) -> SimResult<Vec<Request>> {
    let later = ledger.blocks_from(stored.saved.seen.next().0);
    let ordered: BTreeSet<_> = later.flat_map(|block| requests_of(block)).collect();
    let mut requests = Vec::new();
    for saved in stored
        .saved
        .envelopes
        .iter()
        .filter(|saved| saved.state == EnvelopeState::Pending)
    {
        let submission = Submission {
            envelope: saved.envelope.clone(),
            kind: saved.kind,
            config_seq: saved.config_seq,
        };
        requests.push(Request::new(submission).map_err(violation)?);
    }
    requests.retain(|request| !ordered.contains(&request.id));
    Ok(requests)
}
