//! The properties that the search checks in every state.

use std::collections::BTreeMap;

use super::super::*;
use super::cluster::Cluster;
use crate::wal::LogEntry;

#[derive(Default)]
pub(super) struct History {
    /// Each committed entry, with the term of the first member that knew of the commit.
    pub(super) committed: Vec<(LogEntry, u64)>,
    leaders: BTreeMap<u64, u64>,
}

impl History {
    fn record(&mut self, id: u64, core: &RaftCore, log: &[LogEntry]) -> Result<(), String> {
        let (term, commit) = (core.node.term(), core.node.commit());
        if core.leads() && *self.leaders.entry(term).or_insert(id) != id {
            return Err(format!("is the second leader of term {term}"));
        }
        for (at, (entry, since)) in self.committed.iter().enumerate() {
            let must_have = entry.index <= commit || (core.leads() && term >= *since);
            if must_have && log.get(at) != Some(entry) {
                return Err(format!("lacks committed entry {}", entry.index));
            }
        }
        let new = log
            .iter()
            .skip(self.committed.len())
            .filter(|entry| entry.index <= commit);
        self.committed.extend(new.map(|entry| (entry.clone(), term)));
        Ok(())
    }
}

impl Cluster {
    pub(super) fn check_safety(&mut self) {
        for id in self.running() {
            if let Err(violation) = self.check_member(id) {
                panic!("member {id} {violation} after {:?}", self.steps);
            }
        }
    }

    fn check_member(&mut self, id: u64) -> Result<(), String> {
        let (node, core) = (&self.world.nodes[&id], self.world.core(id));
        match &node.ended {
            None => {}
            Some(Action::End(Ended::NotMember)) if !self.members_after().contains(&id) => {}
            Some(Action::End(Ended::LostLog { .. })) if self.wiped == Some(id) => {}
            Some(end) => return Err(format!("stops with {end:?}")),
        }
        if let Some(index) = self.cores().find_map(|(_, leader)| leader.miscounted_index(core)) {
            return Err(format!("votes without entry {index}, which a leader counts"));
        }
        self.history.record(id, core, &node.log.entries)
    }

    /// Ends all faults. The channel must then order an envelope, unless a wipe has left no majority with logs.
    pub(super) fn check_recovery(mut self) {
        for node in self.world.nodes.values_mut() {
            node.is_ledger_slow = false;
        }
        let mut ticket = None;
        for _ in 0..20 * ELECTION {
            self.connect(&self.running());
            self.world.tick(1);
            self.run();
            if ticket.is_some_and(|(id, ticket)| matches!(self.world.ticket_outcome(id, ticket), Some(Ok(_))))
            {
                return self.world.assert_no_fork();
            }
            let stays = |id: &u64| Some(*id) != self.wiped && *id != self.changed;
            let owner = self.running().into_iter().find(stays);
            ticket = ticket.or_else(|| owner.map(|id| (id, self.world.submit(id, "last"))));
            if self.needs_operator() {
                return;
            }
        }
        panic!("nothing is ordered after {:?}", self.steps);
    }

    /// Whether the wiped member is needed for a majority of some member's voters, and withholds its vote.
    fn needs_operator(&self) -> bool {
        let Some(wiped) = self.wiped else {
            return false;
        };
        let is_needed = |(_, core): (u64, &RaftCore)| {
            let others = self
                .cores()
                .filter(|(id, _)| *id != wiped && core.node.is_voter(ConsenterId(*id)));
            core.node.is_voter(ConsenterId(wiped)) && others.count() <= core.node.voters().len() / 2
        };
        let core = self.world.nodes[&wiped].core.as_ref();
        core.is_none_or(|core| core.voting.refused_vote().is_some()) && self.cores().any(is_needed)
    }
}
