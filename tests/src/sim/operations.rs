//! What operators do that takes several steps (`docs/operating/cluster.md`, `upgrade.md`, `recover.md`).
//!
//! | | |
//! |---|---|
//! | a member leaves and comes back | mostly the leader, after anything from a moment to some seconds: with a new raft id |
//! | a member is taken off while it is down | it finds out by itself |
//! | a node is added while a member is down | it takes part for the first time |
//! | one is added and another one taken off, in a row | a node is replaced |
//! | all are restarted at once | each is told to end |
//!
//! An update can be refused or lost, so it is asked for again until the config is as it should be.

use super::material::NODES;
use super::seed::Micros;
use super::timeline::{Happening, Wish};
use super::workload::Change;
use super::world::{Holds, World};

/// How often an operator asks for the same.
const TRIES: u32 = 20;

impl World {
    /// An operator begins one of them.
    pub(super) fn operates(&mut self) -> Holds {
        let Some(mean) = self.options.operations.filter(|_| self.is_faulty) else {
            return Ok(());
        };
        let time = self.chance.around(mean);
        self.after(time, Happening::Operates);
        let members = self.members();
        let others: Vec<_> = (0..NODES).filter(|node| !members.contains(node)).collect();
        let one_of = |world: &mut Self, nodes: &[usize]| match nodes {
            [] => None,
            nodes => Some(nodes[world.chance.index(nodes.len())]),
        };
        let member = one_of(self, &members);
        let newcomer = one_of(self, &others);
        match (self.chance.index(8), member, newcomer) {
            (0..=3, Some(member), _) => {
                let longest = self.chance.pick(&[50, 300, 1_000, 4_000]);
                let time = self.chance.time(Micros(0), Micros::millis(longest));
                self.wants_listed(self.leader().unwrap_or(member), false, Some(time))
            }
            (4, Some(member), _) => {
                self.crash(member)?;
                self.wants_listed(member, false, None)
            }
            (5, Some(member), Some(newcomer)) => {
                self.crash(member)?;
                self.wants_listed(newcomer, true, None)
            }
            (6, Some(member), Some(newcomer)) => {
                self.wants_listed(newcomer, true, None)?;
                self.wants_listed(member, false, None)
            }
            (7, ..) => self.restarts_all(),
            _ => Ok(()),
        }
    }

    /// A node that leads by what it knows.
    fn leader(&self) -> Option<usize> {
        (0..NODES).find(|node| {
            let process = self.nodes[*node].process.as_ref();
            let member = process.and_then(|process| process.member.as_ref());
            member.is_some_and(|member| member.core.leads())
        })
    }

    fn wants_listed(&mut self, node: usize, on_list: bool, back_after: Option<Micros>) -> Holds {
        self.wants(Wish {
            node,
            on_list,
            back_after,
            tries: TRIES,
        })
    }

    /// Asks for it, or goes on with the next step if it is so.
    pub(super) fn wants(&mut self, wish: Wish) -> Holds {
        let Wish {
            node,
            on_list,
            back_after,
            tries,
        } = wish;
        let members = self.members();
        if !self.is_faulty || tries == 0 || members.is_empty() {
            return Ok(());
        }
        if members.contains(&node) == on_list {
            if let Some(time) = back_after {
                let back = Wish {
                    on_list: !on_list,
                    back_after: None,
                    tries: TRIES,
                    node,
                };
                self.after(time, Happening::Wants(back));
            }
            return Ok(());
        }
        let is_safe = if on_list {
            self.can_come(&members)
        } else {
            members.len() > 1 && self.can_go(node, &members)
        };
        if is_safe {
            let change = if on_list {
                Change::Add(node)
            } else {
                Change::Remove(node)
            };
            let through = members[self.chance.index(members.len())];
            self.ask_for(change, through)?;
        }
        let time = self.chance.time(Micros::millis(20), Micros::millis(400));
        let again = Wish {
            tries: tries - 1,
            ..wish
        };
        self.after(time, Happening::Wants(again));
        Ok(())
    }

    /// Every node is told to end, and started again.
    fn restarts_all(&mut self) -> Holds {
        for run in self.running() {
            if self.member(run).is_some() {
                self.halt(run)?;
            }
        }
        Ok(())
    }
}
