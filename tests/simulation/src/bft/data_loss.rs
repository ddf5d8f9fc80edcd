//! Data loss: fault injection, the limit of f faulty members, and checks on a member's non-voting period
//! (`docs/spec/bft.md` §3.11).

use std::collections::BTreeMap;

use bytes::Bytes;
use configtx::bft::faulty_max;
use consensus::bft::core::TICK;
use consensus::bft::records::Record;
use consensus::wal::LogWrite;
use ledger::disk::SimDisk;
use prost::Message as _;
use protos::Height;
use protos::wire::smartbftprotos::Message;
use protos::wire::smartbftprotos::message::Content;

use super::config::MemberEntry;
use super::{Bft, NODES};
use crate::kernel::{Micros, Run, SimLog, SimResult, World, violation};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wipe {
    /// The log's entries are corrupt.
    Log,
    /// Log and ledger are erased, and the node joins again with the first BFT config block.
    All,
    /// The log and ledger are restored from a backup. If the node has no backup yet, all members are backed up instead.
    RestoreDisk,
}

/// The latest data loss of a member that still counts as faulty.
pub(super) struct Loss {
    /// The highest view in which the member had voted.
    voted_view: Option<u64>,
    /// The lowest ledger height among the member and all correct nodes.
    lowest_height: Height,
    phase: Phase,
    known_views: KnownViews,
}

/// The views that honest members have announced to a member during its current non-voting period.
#[derive(Default)]
struct KnownViews {
    /// The view in each node's first state response.
    reported: BTreeMap<usize, u64>,
    requested: u64,
    /// The time after which view-change requests no longer count: one resend interval after the member has set its
    /// target.
    deadline: Option<Micros>,
}

impl KnownViews {
    /// Returns whether the member has received state responses and `view` is higher than every view that it knows of.
    fn is_new(&self, view: u64) -> bool {
        let reported = self.reported.values().max();
        reported.is_some_and(|reported| view > self.requested.max(*reported))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Undetected,
    Silent,
    /// The non-voting period ended when the chain had this height. Until the new log is durable, a restart begins
    /// another such period.
    Resumed {
        height: Height,
        is_durable: bool,
    },
}

impl Loss {
    /// Records that the member has a durable log that does not show the loss.
    pub(super) fn note_complete_log(&mut self) {
        if let Phase::Resumed { is_durable, .. } = &mut self.phase {
            *is_durable = true;
        }
    }
}

impl World<Bft> {
    pub(super) fn is_faulty(&self, node: usize) -> bool {
        self.nodes[node].is_byzantine || self.nodes[node].state.loss.is_some()
    }

    /// Returns whether at most f of `members` would be faulty if `node` also lost data.
    pub(super) fn tolerates(&self, members: &[MemberEntry], node: Option<usize>) -> bool {
        let nodes = members.iter().map(|member| member.key.node);
        let faulty = nodes.filter(|other| self.is_faulty(*other) || Some(*other) == node);
        faulty.count() <= faulty_max(members.len())
    }

    /// Destroys some of an honest member's data, unless a config would then have more than f faulty members.
    pub(super) fn lose_data(&mut self, node: usize) -> SimResult {
        let wipe = self.rng.try_pick(&self.protocol.options.wipes);
        let (Some(wipe), Some(_)) = (wipe, self.member_of(node)) else {
            return Ok(());
        };
        if wipe == Wipe::RestoreDisk && self.nodes[node].state.backup.is_none() {
            self.back_up_members();
            return Ok(());
        }
        let mut memberships = self.protocol.memberships.iter();
        if self.nodes[node].is_byzantine || !memberships.all(|members| self.tolerates(members, Some(node))) {
            return Ok(());
        }
        let decided = self.ledger(node).height().0 - 1 - self.protocol.configs[0].number.0;
        self.nodes[node].state.oldest_key = self.channel(node).checks.key.generation;
        self.crash(node);
        self.record_wipe(node, wipe);
        // A repaired machine often starts before its network works.
        if self.rng.chance(600) {
            let duration = self.rng.millis(300, 4_000);
            self.cut_off(vec![node], duration);
        }
        self.nodes[node].state.loss = Some(Loss {
            voted_view: self.protocol.invariants.one_vote.last_view(node),
            lowest_height: self.lowest_height(|other| other == node || !self.is_faulty(other)),
            phase: Phase::Undetected,
            known_views: KnownViews::default(),
        });
        self.wipe(node, wipe)?;
        // A backup from before the first log write is the same as an erased disk.
        let (_, log) = SimLog::open(&self.nodes[node].disk.root(), None).map_err(violation)?;
        let one_vote = &mut self.protocol.invariants.one_vote;
        one_vote.lost_log(node, decided, log.identity.is_some());
        Ok(())
    }

    fn wipe(&mut self, node: usize, wipe: Wipe) -> SimResult {
        if !matches!(wipe, Wipe::Log) {
            self.invariants.acknowledged.saved_may_be_lost(node);
        }
        let machine = &mut self.nodes[node];
        match wipe {
            Wipe::Log => SimLog::make_unreadable(&machine.disk.root()).map_err(violation)?,
            Wipe::All => {
                machine.disk = SimDisk::new(self.rng.next_u64());
                machine.state.ledger = self.protocol.initial_ledger.clone();
            }
            Wipe::RestoreDisk => {
                (machine.disk, machine.state.ledger) = machine.state.backup.take().ok_or("no backup")?;
                machine.disk_generation += 1;
            }
        }
        Ok(())
    }

    fn back_up_members(&mut self) {
        for node in 0..NODES {
            if self.member_of(node).is_some() {
                let machine = &mut self.nodes[node];
                let mut ledger = machine.state.ledger.clone();
                ledger.crash(&mut self.rng);
                machine.state.backup = Some((machine.disk.copy(), ledger));
            }
        }
    }

    /// Checks a member that has opened its log.
    pub(super) fn check_opened(&mut self, node: usize, is_silent: bool) -> SimResult {
        self.protocol.invariants.one_vote.restarted(node);
        if is_silent {
            if self.is_faulty(node) {
                self.protocol.invariants.one_vote.discarded_log(node);
            }
            return self.begin_silence(node);
        }
        if let Some(loss) = &mut self.nodes[node].state.loss {
            loss.note_complete_log();
            if loss.phase == Phase::Silent {
                loss.phase = Phase::Undetected;
            }
        }
        Ok(())
    }

    /// Tracks a member's non-voting period through its log writes, which may survive a crash that occurs before the
    /// member reports anything.
    pub(super) fn check_log_write(&mut self, node: usize, write: &LogWrite) -> SimResult {
        if write.identity.as_ref().is_some_and(|own| own.lost.is_some()) {
            return self.begin_silence(node);
        }
        let Some(loss) = &self.nodes[node].state.loss else {
            return Ok(());
        };
        if loss.phase == Phase::Silent && !write.entries.is_empty() {
            self.end_silence(node)?;
        }
        for entry in &write.entries {
            if let Ok(record) = Record::decode(&entry.data) {
                self.protocol.invariants.one_vote.logged(node, &record);
            }
        }
        Ok(())
    }

    /// Records the state responses and view-change requests that a non-voting member receives.
    pub(super) fn note_received(&mut self, node: usize, sender: usize, payload: &Bytes) {
        let (is_faulty, is_honest) = (self.is_faulty(sender), !self.nodes[sender].is_byzantine);
        let loss = self.nodes[node].state.loss.as_mut();
        let Some(Loss { known_views, .. }) = loss.filter(|loss| loss.phase == Phase::Silent) else {
            return;
        };
        let is_in_time = known_views.deadline.is_none_or(|deadline| self.now < deadline);
        match Message::decode(payload.clone()).unwrap_or_default().content {
            Some(Content::StateTransferResponse(state)) => {
                if is_honest {
                    known_views.reported.entry(sender).or_insert(state.view_num);
                }
                self.protocol
                    .invariants
                    .one_vote
                    .received_state(node, state.sequence, is_faulty);
            }
            Some(Content::ViewChange(request)) if is_honest && is_in_time => {
                known_views.requested = known_views.requested.max(request.next_view);
            }
            _ => {}
        }
    }

    /// Records that a non-voting member has set or raised its target.
    pub(super) fn note_target(&mut self, run: Run) {
        let interval = self.state(run).rules().core().resend_interval;
        let ticks = u64::try_from(interval.as_millis() / TICK.as_millis()).expect("a short interval");
        let machine = &mut self.nodes[run.node];
        if let Some(loss) = &mut machine.state.loss {
            loss.known_views
                .deadline
                .get_or_insert(self.now + Micros(machine.tick.0 * ticks));
        }
    }

    /// A correct member never enters a non-voting period. Planted bugs must be caught by their other effects.
    fn begin_silence(&mut self, node: usize) -> SimResult {
        if !self.is_faulty(node) && self.bug.is_none() {
            return Err(format!("silence: node {node} stops voting, but has lost no data"));
        }
        if let Some(loss) = &mut self.nodes[node].state.loss {
            (loss.phase, loss.known_views) = (Phase::Silent, KnownViews::default());
        }
        Ok(())
    }

    /// A non-voting member may resume voting only in a later view, or after a block that a correct node did not have at
    /// the time of the loss. The member counts towards f, so f+1 of the q-1 state responses that it receives are from
    /// correct members. The member cannot know that it has voted in a view that no state response or request announces.
    fn end_silence(&mut self, node: usize) -> SimResult {
        let view = self
            .member_of(node)
            .map(|member| member.core.state().committed_view);
        let (height, newest) = (self.ledger(node).height(), self.invariants.no_fork.chain().len());
        let (Some(view), Some(loss)) = (view, &mut self.nodes[node].state.loss) else {
            return Ok(());
        };
        let is_later_view = Some(view) > loss.voted_view || loss.known_views.is_new(view);
        if !is_later_view && height <= loss.lowest_height {
            return Err(format!(
                "silence: node {node} resumes voting in view {view} at height {height}, where it may have voted before"
            ));
        }
        loss.phase = Phase::Resumed {
            height: Height(newest as u64),
            is_durable: false,
        };
        self.protocol.invariants.one_vote.resumed(node);
        Ok(())
    }

    /// A member is correct again once it votes and two more blocks are decided.
    pub(super) fn review_loss(&mut self, node: usize) {
        let state = &mut self.nodes[node].state;
        let synced = state.ledger.synced();
        let has_recovered = |loss: &mut Loss| matches!(loss.phase, Phase::Resumed { height, is_durable: true } if synced.0 >= height.0 + 2);
        if state.loss.take_if(has_recovered).is_some() {
            self.log(node, || "is correct again");
        }
    }
}
