//! What goes wrong, when and to whom.

use std::io;

use consensus::raft::core::{Event, Origin};
use consensus::wal::RetiredLogOrigin;
use consensus::wal::retire;
use ledger::disk::SimDisk;
use protos::{ConsenterId, Height};

use super::carry_out::owners;
use super::log::SimLog;
use super::material::{Material, NODES};
use super::seed::{Micros, Wipe};
use super::timeline::{Fault, Happening, Run};
use super::world::{Holds, World};

impl World {
    pub(super) fn fault(&mut self, fault: Fault) -> Holds {
        if !self.is_faulty {
            return Ok(());
        }
        let mean = self.fault_means().into_iter().find(|(other, _)| *other == fault);
        if let Some((_, mean)) = mean {
            let time = self.chance.around(mean);
            self.after(time, Happening::Fault(fault));
        }
        match fault {
            Fault::PowerLoss => (0..NODES).try_for_each(|node| self.crash(node)),
            Fault::Partition => {
                self.partition();
                Ok(())
            }
            Fault::Crash
            | Fault::Pause
            | Fault::Halt
            | Fault::Wipe
            | Fault::OldCopy
            | Fault::Remove
            | Fault::SlowDisk => match self.some_run() {
                Some(run) => self.fault_of(run, fault),
                None => Ok(()),
            },
        }
    }

    fn some_run(&mut self) -> Option<Run> {
        let running = self.running();
        (!running.is_empty()).then(|| running[self.chance.index(running.len())])
    }

    fn fault_of(&mut self, run: Run, fault: Fault) -> Holds {
        let node = run.node;
        match fault {
            Fault::Crash => self.crash_soon(run),
            Fault::Pause => {
                let time = self.chance.time(Micros::millis(50), Micros::secs(3));
                self.nodes[node].paused_until = self.now + time;
                self.say(node, || "stands still");
                Ok(())
            }
            Fault::Halt if self.member(run).is_some() => self.halt(run),
            Fault::Wipe => self.wipe(run),
            Fault::OldCopy => self.old_copy(run),
            Fault::Remove => self.remove(run),
            Fault::SlowDisk => {
                let worst = self.chance.time(Micros::millis(100), Micros::secs(1));
                self.nodes[node].sync = (Micros::millis(20), worst);
                let time = self.chance.time(Micros::millis(500), Micros::secs(4));
                self.after(time, Happening::DiskRecovers(node));
                Ok(())
            }
            Fault::Halt | Fault::PowerLoss | Fault::Partition => Ok(()),
        }
    }

    /// Half of the crashes come in the middle of the next writes.
    fn crash_soon(&mut self, run: Run) -> Holds {
        if self.chance.happens(500) {
            return self.crash(run.node);
        }
        let writes = self.chance.between(0, 6);
        self.nodes[run.node].disk.stop_after(writes);
        Ok(())
    }

    /// The node loses its memory and what it has not synced, and starts again after a while.
    #[expect(
        clippy::unnecessary_wraps,
        reason = "an outcome of steps, which may fail otherwise"
    )]
    pub(super) fn crash(&mut self, node: usize) -> Holds {
        if let Some(process) = self.nodes[node].process.take() {
            let run = process.run;
            drop(process);
            self.say(node, || "crashes");
            self.goes_down(run);
        }
        Ok(())
    }

    /// A node without process is down for a while.
    fn goes_down(&mut self, run: Run) {
        let node = run.node;
        self.told.run_ended(run);
        self.break_streams(node);
        self.nodes[node].paused_until = Micros(0);
        self.nodes[node].disk.crash();
        let longest = self.chance.pick(&[60, 60, 900, 900, 6_000]);
        let time = self.chance.time(Micros::millis(5), Micros::millis(longest));
        self.after(time, Happening::Starts(node));
    }

    fn partition(&mut self) {
        let mut side = [false; NODES];
        for node in &mut side {
            *node = self.chance.happens(400);
        }
        let is_one_way = self.chance.happens(300);
        let cuts = |from: usize, to: usize| side[from] != side[to] && (!is_one_way || side[from]);
        let (partition, cut) = self.network.cut(cuts);
        for (from, to) in cut {
            self.network.break_stream(from, to);
            self.say(from, || format!("does not reach n{to}"));
        }
        let time = self.chance.time(Micros::millis(100), Micros::secs(6));
        self.after(time, Happening::Heals(partition));
    }

    pub(super) fn mend(&mut self, partition: u64) {
        for (from, to) in self.network.mend(partition) {
            self.say(from, || format!("reaches n{to} again"));
            self.break_stream(from, to);
        }
    }

    /// Once in a run a node loses a part of its disk or all of it, where the others can go on without it.
    fn wipe(&mut self, run: Run) -> Holds {
        let node = run.node;
        let (Some(wipe), Some(id)) = (self.options.wipe, self.may_lose(run)) else {
            return Ok(());
        };
        if wipe == Wipe::LedgerEnd {
            return self.lose_newest_blocks(run);
        }
        if matches!(wipe, Wipe::Log | Wipe::Entries | Wipe::LogEnd) {
            return self.lose_log(run, wipe, id);
        }
        self.wiped = Some(node);
        self.say(node, || format!("loses {wipe:?}"));
        self.crash(node)?;
        self.durable.wiped(node);
        self.votes.lost_all(node, id);
        self.nodes[node].joins_late = wipe == Wipe::AllAndLateJoin;
        self.nodes[node].is_not = None;
        self.nodes[node].synced = protos::Height(0);
        if self.options.members == 1 {
            // With a genesis block that lists only this node it would start a second chain (ADR 017).
            let heights = self.nodes.iter().map(|other| other.synced);
            self.nodes[node].join_height = heights.max().unwrap_or_default();
        }
        self.nodes[node].disk = ledger::disk::SimDisk::new(self.chance.draw());
        Ok(())
    }

    fn lose_log(&mut self, run: Run, wipe: Wipe, id: ConsenterId) -> Holds {
        let node = run.node;
        let written = self.process(run).and_then(|process| process.newest_entry());
        self.crash(node)?;
        let log = SimLog::open(&self.nodes[node].disk.copy().root(), None);
        let identity = log.ok().and_then(|(_, state)| state.identity);
        let Some(identity) = identity.filter(|own| own.id == id) else {
            return Ok(()); // it has written no log under this id yet
        };
        let root = self.nodes[node].disk.root();
        let is_lost = match wipe {
            Wipe::Entries => SimLog::make_unreadable(&root).map(|()| true),
            Wipe::LogEnd => SimLog::cut_before(&root, written.unwrap_or(0)),
            _ => SimLog::lose(&root).map(|()| true),
        };
        if is_lost.map_err(|error| error.to_string())? {
            self.say(node, || format!("has lost {wipe:?}"));
            self.wiped = Some(node);
            self.durable.wiped(node);
            if wipe == Wipe::Log && identity.votes_from != 0 {
                // A member that is still catching up may have an empty log, so it is like a wiped one (ADR 017).
                self.votes.lost_all(node, id);
            } else {
                self.lost.insert(node, id);
                self.votes.lost_log(node, id);
            }
        }
        Ok(())
    }

    /// The first two blocks stay: with the genesis block alone a node counts as one on which the channel is new.
    fn lose_newest_blocks(&mut self, run: Run) -> Holds {
        let node = run.node;
        let Some(kept) = self.process(run).and_then(|process| process.bytes_of_first(2)) else {
            return Ok(()); // its machine is going down
        };
        self.crash(node)?;
        let place = self.chance.draw();
        let cut = cut_ledger(&self.nodes[node].disk, kept, place);
        cut.map_err(|error| error.to_string())?;
        self.say(node, || "has lost its newest blocks");
        self.wiped = Some(node);
        self.nodes[node].synced = Height(0);
        Ok(())
    }

    /// As whom a node takes part that may lose what it promised: one in a run, where the others can go on without it.
    fn may_lose(&mut self, run: Run) -> Option<ConsenterId> {
        let id = self.member(run)?.id;
        // A majority of the first members that has only the genesis block starts the channel again (ADR 017).
        let all_have_blocks = self
            .nodes
            .iter()
            .all(|node| node.runs == 0 || node.synced > Height(1));
        let may = self.wiped.is_none() && !self.is_returning() && all_have_blocks && self.can_spare(run.node);
        may.then_some(id)
    }

    /// A node's disk is copied while it runs, or the copy made last takes the place of the disk. It must be one on which the
    /// node took part as whom it does now: any other is no better than a lost disk. And it must have a marker: a log without one
    /// is adopted, as at an upgrade (ADR 017).
    fn old_copy(&mut self, run: Run) -> Holds {
        let node = run.node;
        let backup = self.nodes[node].backup.take();
        let id = self.may_lose(run);
        let is_own = |disk: &SimDisk| {
            let log = SimLog::open(&disk.copy().root(), None);
            log.is_ok_and(|(log, state)| {
                log.has_marker() && state.identity.is_some_and(|own| Some(own.id) == id)
            })
        };
        let Some(backup) = backup.filter(|disk| id.is_some() && is_own(disk)) else {
            self.nodes[node].backup = Some(self.nodes[node].disk.copy());
            return Ok(());
        };
        self.wiped = Some(node);
        self.say(node, || "gets an old copy of its disk");
        self.crash(node)?;
        self.durable.wiped(node);
        let replaced = &mut self.nodes[node];
        (replaced.disk, replaced.copy, replaced.synced) = (backup, replaced.copy + 1, Height(0));
        Ok(())
    }
}

impl World {
    /// A node is told to end. What clients hand in until the front end is closed still goes to the core.
    pub(super) fn halt(&mut self, run: Run) -> Holds {
        let time = self.chance.time(Micros(0), Micros::millis(50));
        self.after(time, Happening::AllSubmitted(run));
        self.step(run, Event::Halt)
    }

    /// True until the node that removed the channel last has again the blocks that it had.
    fn is_returning(&self) -> bool {
        let returns = |(node, height): &(usize, Height)| self.nodes[*node].synced < *height;
        self.removed.as_ref().is_some_and(returns)
    }

    /// True until a node that lost everything has a block of the channel again. Before, it asks the others whether the
    /// channel is new. One that has just removed it is at height 1 as well, and of three members these two are a majority:
    /// while the third does not answer, the first would begin the channel anew, as in the last case of ADR 017.
    fn may_take_it_for_new(&self) -> bool {
        self.wiped
            .is_some_and(|node| self.nodes[node].synced <= Height(1))
    }

    /// An operator removes the channel from a node, where another one that it will ask has all its blocks, and joins it
    /// again there.
    fn remove(&mut self, run: Run) -> Holds {
        let (node, height) = (run.node, self.height(run.node));
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        let mut asked = owners(&process.consensus_metadata())?;
        asked.retain(|other| *other != node);
        let has_all = |other: usize| {
            let is_asked = asked.is_empty() || asked.contains(&other);
            let is_other = other != node && Some(other) != self.wiped;
            is_asked && is_other && self.nodes[other].synced >= height
        };
        if self.is_returning()
            || self.may_take_it_for_new()
            || self.wiped == Some(node)
            || !(0..NODES).any(has_all)
        {
            return Ok(());
        }
        let joins_late = self.chance.happens(300);
        if !self.keeps_what_it_owes(run) {
            return self.disk_failed(run);
        }
        let Some(process) = self.nodes[node].process.take() else {
            return Ok(());
        };
        self.say(node, || format!("removes the channel, joins late: {joins_late}"));
        process.remove_ledger();
        self.removed = Some((node, height));
        self.nodes[node].synced = Height(0);
        self.nodes[node].joins_late = joins_late;
        self.nodes[node].is_not = None;
        self.goes_down(run);
        Ok(())
    }

    /// Ends the chain, and keeps of its log what is owed to the others; false if the disk failed.
    fn keeps_what_it_owes(&mut self, run: Run) -> bool {
        let Some(process) = self.process(run) else {
            return false;
        };
        process.member = None;
        let Ok(Origin { genesis, first }) = process.origin() else {
            return false; // its machine is going down
        };
        let retired = RetiredLogOrigin {
            genesis,
            first,
            members: process.consensus_metadata(),
        };
        let kept = self.open_log(run.node).and_then(|(mut log, state)| {
            if let Some(write) = retire(&state, retired) {
                log.append(&write)?;
            }
            log.sync()
        });
        kept.is_ok()
    }
}

/// Cuts the ledger's only file off anywhere behind its first `kept` bytes.
fn cut_ledger(disk: &SimDisk, kept: u64, place: u64) -> io::Result<()> {
    let chains = disk.root().folder("chains")?;
    let chain = chains.folder(Material::get().channel.as_str())?;
    let files = chain.list()?;
    let newest = files.first().ok_or(io::ErrorKind::NotFound)?;
    let file = chain.open(&newest.name)?;
    let len = file.len()?;
    let kept = kept.min(len);
    file.truncate(kept + place % (len - kept + 1))?;
    file.sync()
}
