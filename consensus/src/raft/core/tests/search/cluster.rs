//! The steps of the search, and the states that they lead to.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::mem::discriminant;

use super::super::*;
use super::checks::History;
use super::{Bounds, Step};
use crate::raft::membership::needs_removed_member;
use crate::testing::normal;

/// The initial log fits into one append, and the envelope of the search needs another.
const APPEND_BYTES: u32 = 512;

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) bounds: Bounds,
    pub(super) steps: Vec<Step>,
    pub(super) history: History,
    /// The member that the change adds or removes.
    pub(super) changed: u64,
    pub(super) wiped: Option<u64>,
}

impl Cluster {
    /// Starts a channel with one block. One ledger write is in flight at a time.
    pub(super) fn new(bounds: Bounds) -> Self {
        let mut world = World::with_members(&(1..=bounds.before).collect::<Vec<_>>());
        (world.preferred_bytes, world.limits.open_writes) = (APPEND_BYTES, 1);
        world.start_all();
        let leader = world.elect();
        world.submit(leader, "first");
        world.run();
        let changed = if bounds.after > bounds.before {
            bounds.after
        } else {
            world.follower()
        };
        Self {
            world,
            bounds,
            steps: Vec::new(),
            history: History::default(),
            changed,
            wiped: None,
        }
    }

    pub(super) fn members_after(&self) -> Vec<u64> {
        let Bounds { before, after, .. } = self.bounds;
        (1..=before.max(after))
            .filter(|id| after > before || *id != self.changed)
            .collect()
    }

    pub(super) fn cores(&self) -> impl Iterator<Item = (u64, &RaftCore)> {
        self.world
            .nodes
            .iter()
            .filter_map(|(id, node)| Some((*id, node.core.as_ref()?)))
    }

    pub(super) fn running(&self) -> Vec<u64> {
        self.cores().map(|(id, _)| id).collect()
    }

    pub(super) fn next_steps(&self) -> Vec<Step> {
        let mut steps = vec![Step::PowerFailure];
        for (id, core) in self.cores() {
            steps.push(Step::StallLedger(id));
            steps.extend(self.may_wipe(id).then_some(Step::Wipe(id)));
            for group in subsets(&self.running()).filter(|group| group.contains(&id)) {
                if core.leads() {
                    steps.extend([Step::Change(id, group.clone()), Step::Submit(id, group)]);
                } else if is_bare_majority(&group, core) {
                    steps.push(Step::Elect(id, group));
                }
            }
        }
        let followers: Vec<_> = self
            .cores()
            .filter(|(_, core)| follows(core))
            .map(|(id, _)| id)
            .collect();
        steps.extend(
            subsets(&followers)
                .filter(|group| !group.is_empty())
                .map(Step::Alarm),
        );
        steps.retain(|step| {
            let taken = self.steps.iter().filter(|taken| taken.kind() == step.kind());
            taken.count()
                < if matches!(step, Step::Elect(..) | Step::Alarm(_)) {
                    self.bounds.elections
                } else {
                    1
                }
        });
        if self.bounds.before.max(self.bounds.after) > 3 {
            steps.retain(|step| self.steps.iter().all(|taken| taken.phase() <= step.phase()));
        }
        steps
    }

    /// The fault model excludes the wipe of a sole member, and a wipe that an outdated member could exploit.
    fn may_wipe(&self, id: u64) -> bool {
        let term = self.world.core(id).node.term();
        let is_outdated = |(other, core): (u64, &RaftCore)| {
            other != id && (core.seen.is_new(ConsenterId(id)) || (core.leads() && core.node.term() < term))
        };
        let is_sole = self.bounds.before.min(self.bounds.after) == 1 && id != self.changed;
        !is_sole && !self.cores().any(is_outdated)
    }

    pub(super) fn take(&mut self, step: &Step) {
        self.steps.push(step.clone());
        match step {
            Step::Change(leader, group) => {
                self.world
                    .reconfigure(*leader, consenters(&self.members_after()), "change");
                self.replicate(*leader, group);
            }
            Step::Submit(leader, group) => {
                self.world
                    .submit_as(*leader, normal("second", APPEND_BYTES as usize, 0));
                self.replicate(*leader, group);
            }
            Step::Elect(candidate, group) => self.elect(*candidate, group),
            Step::Alarm(group) => self.alarm(group),
            Step::StallLedger(id) => self.world.nodes.get_mut(id).unwrap().is_ledger_slow = true,
            Step::Wipe(id) => self.wipe(*id),
            Step::PowerFailure => self.running().into_iter().for_each(|id| self.restart(id)),
        }
        self.connect(&[]);
        self.run();
    }

    /// Delivers the leader's appends, and then a heartbeat.
    fn replicate(&mut self, leader: u64, group: &[u64]) {
        self.connect(group);
        self.run();
        self.world.step(leader, Event::Tick);
        self.run();
    }

    fn elect(&mut self, candidate: u64, group: &[u64]) {
        self.connect(group);
        for id in group {
            self.world
                .nodes
                .get_mut(id)
                .unwrap()
                .core
                .as_mut()
                .unwrap()
                .node
                .step_down();
        }
        // The extra ticks cover the second attempt, which identifies new members.
        for _ in 0..2 * ELECTION + 2 {
            self.world.step(candidate, Event::Tick);
            if !self.world.wire.is_empty() {
                self.run();
            }
            if self.world.nodes[&candidate]
                .core
                .as_ref()
                .is_none_or(RaftCore::leads)
            {
                break;
            }
        }
        self.replicate(candidate, group);
    }

    /// The leader is not in the group, so the alarm is true for the group, and false for the other members.
    fn alarm(&mut self, group: &[u64]) {
        self.connect(group);
        for id in group {
            let leader = self.world.core(*id).node.leader().unwrap();
            self.world.report_lost(*id, &[leader.0]);
        }
        self.run();
        // The ticks repeat the requests, as the ticks that lead to the identification of new members do.
        for _ in 0..3 {
            for id in group {
                self.world.step(*id, Event::Tick);
            }
            self.run();
        }
    }

    /// A member of the genesis block joins with that block. The added member keeps its ledger.
    fn wipe(&mut self, id: u64) {
        self.wiped = Some(id);
        self.world.crash(id);
        if id <= self.bounds.before {
            self.world.join(id, &(1..=self.bounds.before).collect::<Vec<_>>());
        }
        self.world.nodes.get_mut(&id).unwrap().log = LogState::default();
        for other in self.running() {
            self.world.step(other, Event::Unreachable { to: ConsenterId(id) });
        }
        self.world.start(id).unwrap();
    }

    fn restart(&mut self, id: u64) {
        self.world.crash(id);
        let members = self.world.metadata(id).consenter_ids;
        if members.contains(&id) || needs_removed_member(members.len()) {
            self.world.start(id).unwrap();
        }
    }

    pub(super) fn connect(&mut self, group: &[u64]) {
        let all = 1..=self.bounds.before.max(self.bounds.after);
        let pairs = all.clone().flat_map(|from| all.clone().map(move |to| (from, to)));
        self.world.cut = pairs
            .filter(|(from, to)| !group.contains(from) || !group.contains(to))
            .collect();
    }

    /// Runs until all nodes are idle. A node whose core has ended neither votes nor serves blocks.
    pub(super) fn run(&mut self) {
        self.world.run();
        self.check_safety();
        for id in self.running() {
            if self.world.nodes[&id].ended.is_some() {
                self.world.crash(id);
                self.world.cut_off(id);
            } else if !self.world.nodes.contains_key(&self.changed)
                && self.world.metadata(id).consenter_ids.contains(&self.changed)
            {
                self.world.join_behind(self.changed, id);
                self.world.start(self.changed).unwrap();
            }
        }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let nodes = self.world.nodes.keys().map(|id| self.node_fingerprint(*id));
        let steps = self.steps.iter().map(|step| hash(step.kind()));
        let mut parts: Vec<_> = nodes.chain(steps).collect();
        parts.sort_unstable();
        hash((parts, self.history.committed.len()))
    }

    fn node_fingerprint(&self, id: u64) -> u64 {
        let node = &self.world.nodes[&id];
        let (log, state) = (&node.log, node.log.hard_state);
        let entries: Vec<_> = log
            .entries
            .iter()
            .map(|entry| (entry.term, &entry.data))
            .collect();
        let identity = log.identity.as_ref().map(|own| (own.votes_from, own.pulled));
        let vote = (state.term, state.vote == 0, state.vote == id);
        let durable = (
            entries,
            identity,
            vote,
            state.commit,
            log.members.index,
            node.ledger.len(),
        );
        let volatile = node.core.as_ref().map(|core| {
            let role = (
                core.leads(),
                core.node.leader().is_some(),
                core.node.has_campaigned_early(),
                discriminant(&core.voting.status()),
            );
            let is_new = core.seen.is_new(ConsenterId(self.changed));
            (
                role,
                core.node.commit(),
                core.apply.index(),
                core.pending.bytes(),
                is_new,
            )
        });
        let leaders = self.cores().filter(|(_, core)| core.leads());
        let counted: Vec<_> = leaders
            .map(|(_, core)| core.node.matched(ConsenterId(id)))
            .collect();
        let faults = (id == self.changed, self.wiped == Some(id), node.is_ledger_slow);
        hash((durable, volatile, counted, faults))
    }
}

fn follows(core: &RaftCore) -> bool {
    core.node.leader().is_some() && !core.leads()
}

fn is_bare_majority(group: &[u64], core: &RaftCore) -> bool {
    group.len() == core.node.voters().len() / 2 + 1
        && group.iter().all(|id| core.node.is_voter(ConsenterId(*id)))
}

fn subsets(ids: &[u64]) -> impl Iterator<Item = Vec<u64>> {
    (0..1 << ids.len()).map(|bits| {
        (0..ids.len())
            .filter(|at| bits >> at & 1 == 1)
            .map(|at| ids[at])
            .collect()
    })
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
