//! Nodes that start, take part in the channel, and end.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use consensus::bft::core::{BftCore, Start};
use consensus::bft::ledger_only::{VoteHistory, is_truncated, kept};
use consensus::bft::options::BftConfig;
use consensus::bft::request::Request;
use consensus::support::Keys as _;
use consensus::wal::{EnvelopeState, LogState, LogWrite, SavedEnvelope};
use consensus::{Ended, Submission};
use protos::BlockNumber;

use super::checks::Checks;
use super::invariants::requests_of;
use super::node::{Ledger, Member, Process};
use super::world::{Happening, Holds, Plant, World};
use crate::sim::log::SimLog;
use crate::sim::seed::Micros;
use crate::sim::timeline::Run;

impl World {
    /// Starts a node on what is on its disks.
    pub(super) fn starts(&mut self, node: usize) -> Holds {
        let place = &mut self.nodes[node];
        if place.process.is_some() {
            return Ok(());
        }
        place.runs += 1;
        let run = Run {
            node,
            number: place.runs,
        };
        let newest = BlockNumber(place.ledger.height().0 - 1);
        let rules = Arc::new(place.ledger.rules_after(newest)?);
        let is_member = rules.id_of(node).is_some();
        let believes_all = self.plant == Plant::UncheckedSignatures;
        place.process = Some(Process {
            run,
            checks: Checks::new(node, rules, run.number).believing(believes_all),
            ticket: 0,
            member: None,
        });
        self.say(node, || format!("starts behind block {newest}"));
        let tick = self.nodes[node].tick;
        let time = self.chance.time(Micros(0), tick);
        self.after(time, Happening::Tick(run));
        if self.nodes[node].is_traitor {
            self.after(Micros::millis(100), Happening::Schemes(run));
        }
        if is_member {
            self.takes_part(run)
        } else {
            self.follows(run)
        }
    }

    /// Opens a core, where the config in force lists the node.
    pub(super) fn takes_part(&mut self, run: Run) -> Holds {
        let node = run.node;
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        let config = process.checks.rules().in_force(node);
        let Some(id) = config.own_id else {
            return self.follows(run);
        };
        let place = &self.nodes[node];
        let Ok((log, state)) = SimLog::open(&place.disk.root(), Some(place.copy)) else {
            self.crash(node); // its machine is going down
            return Ok(());
        };
        let height = place.ledger.synced();
        self.invariants.durable.reopened(node, &state, height);
        let kept = kept(&state);
        let is_own = state.identity.as_ref().is_some_and(|own| own.id == id);
        let new_log = match &kept {
            VoteHistory::Records(_) if is_own => None,
            kept => Some((id, !matches!(kept, VoteHistory::Records(_)))),
        };
        let start = self.start(node, config, &state, kept)?;
        self.say(node, || {
            let (records, waiting) = (start.records.len(), start.waiting.len());
            let forgotten = start.may_have_forgotten;
            format!("takes part as {id}: {records} records, {waiting} requests, forgotten: {forgotten}")
        });
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        let (core, actions) = BftCore::open(start, &process.checks);
        let mut member = Member::new(id, core, log);
        member.new_log = new_log;
        process.member = Some(member);
        self.carry_out_all(run, actions)
    }

    /// What a core begins with.
    fn start(
        &mut self,
        node: usize,
        config: BftConfig,
        state: &LogState,
        kept: VoteHistory,
    ) -> Result<Start, String> {
        let may_have_forgotten = match kept {
            VoteHistory::Records(_) | VoteHistory::OtherType => false,
            VoteHistory::Copy => true,
            VoteHistory::Nothing if state.identity.as_ref().is_some_and(|own| own.lost.is_some()) => true,
            VoteHistory::Nothing => self.was_member_before(node)?,
        };
        let ledger = &self.nodes[node].ledger;
        let rules = ledger.rules_after(BlockNumber(ledger.height().0 - 1))?;
        // The whole chain of a run is small.
        let blocks = (1..ledger.height().0).filter_map(|number| ledger.get(BlockNumber(number)));
        let newest_blocks: Vec<_> = blocks.map(|block| (**block).clone()).collect();
        let has_lost = self.nodes[node].is_traitor || self.wiped == Some(node);
        let is_whole = self.plant == Plant::Nothing && !has_lost;
        if let Some(own) = config
            .own_id
            .and_then(|id| config.member(id))
            .filter(|_| is_whole)
        {
            let checks = Checks::new(node, Arc::new(rules.clone()), 0);
            let is_cut = is_truncated(state, own, &newest_blocks, |signer, message, signature| {
                checks.verify(signer, message, signature)
            });
            if is_cut {
                return Err(format!("node {node} takes its whole log for one that is cut off"));
            }
        }
        Ok(Start {
            config,
            tip: ledger.tip(&rules)?,
            next_record: state.entries.last().map_or(1, |entry| entry.index + 1),
            records: match kept {
                VoteHistory::Records(records) => records,
                _ => Vec::new(),
            },
            may_have_forgotten: may_have_forgotten && self.plant != Plant::LostLogVotes,
            newest_blocks,
            waiting: waiting(state, ledger)?,
            halt_time: self
                .chance
                .pick(&[Duration::from_millis(500), Duration::from_secs(10)]),
            seed: self.chance.draw(),
        })
    }

    /// Whether the node was a member already when its newest block was decided.
    fn was_member_before(&self, node: usize) -> Result<bool, String> {
        let ledger = &self.nodes[node].ledger;
        match ledger.height().0.checked_sub(2) {
            Some(before) => Ok(ledger.rules_after(BlockNumber(before))?.id_of(node).is_some()),
            None => Ok(false),
        }
    }

    /// What was asked for is written, and behind it what the next run must know.
    pub(super) fn ends(&mut self, run: Run, ended: &Ended) -> Holds {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let last = member
            .core
            .last_write(Vec::new())
            .filter(|_| *ended == Ended::Halted);
        let left = last.as_ref().and_then(|write| write.saved.as_ref());
        let is_left = left.is_some_and(|left| left.waiting() > 0);
        let last = last.filter(|_| self.plant != Plant::NothingLeft);
        if !self.writes_the_rest(run, last) {
            self.crash(run.node);
            return Ok(());
        }
        self.ledger_synced(run)?;
        if *ended == Ended::Halted {
            if is_left {
                self.say(run.node, || "ends, and leaves what is in no block");
                self.invariants.told.left(run);
            } else {
                self.invariants.told.run_finished(run);
            }
            self.nodes[run.node].process = None;
            let time = self.chance.time(Micros::millis(50), Micros::secs(2));
            self.after(time, Happening::Starts(run.node));
            return Ok(());
        }
        self.say(run.node, || format!("takes part no more: {ended:?}"));
        self.invariants.told.run_ended(run);
        if let Some(process) = self.process(run) {
            process.member = None;
        }
        self.follows(run)
    }

    /// False if the disk fails.
    fn writes_the_rest(&mut self, run: Run, last: Option<LogWrite>) -> bool {
        let Some(member) = self.member(run) else {
            return true;
        };
        let appended = std::mem::take(&mut member.persisting);
        let mut writes: Vec<_> = appended.into_iter().map(|(_, write)| write).collect();
        let waiting = std::mem::take(&mut member.to_persist);
        let mut written = Ok(());
        for write in waiting.into_iter().map(|(_, write)| write).chain(last) {
            written = written.and_then(|()| member.log.append(&write));
            writes.push(write);
        }
        let is_written = written.and_then(|()| member.log.sync()).is_ok();
        if is_written {
            self.invariants.durable.synced(run.node, &writes);
        }
        is_written
    }
}

/// What the run before has left in no block, and no block has since.
fn waiting(state: &LogState, ledger: &Ledger) -> Result<Vec<Request>, String> {
    let left = &state.saved;
    let later = (left.seen.next().0..ledger.height().0).filter_map(|number| ledger.get(BlockNumber(number)));
    let ordered: BTreeSet<_> = later.flat_map(|block| requests_of(block)).collect();
    let request = |left: &SavedEnvelope| {
        Request::new(Submission {
            envelope: left.envelope.clone(),
            kind: left.kind,
            config_seq: left.config_seq,
        })
    };
    let waits = |left: &&SavedEnvelope| left.state == EnvelopeState::Pending;
    let waiting = left.envelopes.iter().filter(waits).map(request);
    let waiting: Result<Vec<_>, _> = waiting.collect();
    let mut waiting = waiting.map_err(|error| error.to_string())?;
    waiting.retain(|request| !ordered.contains(&request.id));
    Ok(waiting)
}
