//! Config updates, and the multi-step procedures of `docs/operating` (`nodes.md`, `upgrade.md`, `recover.md`).

use bytes::Bytes;
use client::config_edit::batch::{BatchChange, set_batch};
use client::config_edit::consenter::{
    ReplacementStep, TlsCertificates, TlsChange, add_consenter, remove_consenter, replace_consenter,
    replacement_steps, rotate_certificates,
};
use client::config_edit::options::set_options;
use consensus::Submission;
use protos::wire::common::Config;
use protos::wire::etcdraft::Consenter;

use super::config::{consenters, election_ticks, nodes_of};
use super::node::ProcessState;
use super::{NODES, Raft};
use crate::kernel::material::address;
use crate::kernel::{Material, Member, Micros, Process, SimResult, World};

/// Maximum number of attempts at a membership change, which may be refused or lost.
const ATTEMPTS: u32 = 20;
/// Minimum interval between equal requests. Validating an update is the most expensive step of a simulation.
const REQUEST_INTERVAL: Micros = Micros::millis(1_200);

/// A config update that was submitted to a node.
pub(super) struct Request {
    /// The consenters that the update was computed from. The update stays valid until the consenters change.
    pub(super) base: Vec<Consenter>,
    pub(super) change: Change,
    time: Micros,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    BatchSize,
    ElectionTicks(u32),
    Add(usize),
    Remove(usize),
    RotateCertificate(usize),
    /// The single update of Fabric's tools that gives one node's entry to another. Nodes must refuse it.
    Overwrite {
        old: usize,
        new: usize,
    },
}

impl Change {
    pub(super) fn apply(self, mut members: Vec<usize>) -> Vec<usize> {
        match self {
            Self::Add(node) => members.push(node),
            Self::Remove(node) => members.retain(|member| *member != node),
            Self::BatchSize
            | Self::ElectionTicks(_)
            | Self::RotateCertificate(_)
            | Self::Overwrite { .. } => {}
        }
        members
    }

    /// Adds the node if it is not a member, and otherwise removes it.
    fn toggle(node: usize, members: &[usize]) -> Self {
        if members.contains(&node) {
            Self::Remove(node)
        } else {
            Self::Add(node)
        }
    }
}

impl World<Raft> {
    pub(super) fn request_random_change(&mut self) -> SimResult {
        let members = self.members();
        let node = self.rng.index(NODES);
        let change = match (self.rng.index(4), members.contains(&node)) {
            (0, _) if self.protocol.options.changes_timeouts => {
                Change::ElectionTicks(self.rng.between_u32(3, 10))
            }
            _ if !self.options.membership => Change::BatchSize,
            (1, false) if self.may_request(Change::Add(node), &members) => Change::Add(node),
            (2, true) if self.may_request(Change::Remove(node), &members) => Change::Remove(node),
            (3, true) => Change::RotateCertificate(node),
            _ => Change::BatchSize,
        };
        let through = self.rng.index(NODES);
        self.request(change, through)?;
        // Occasionally two operators race.
        if self.rng.chance(100) {
            self.request(Change::BatchSize, (through + 1) % NODES)?;
        }
        Ok(())
    }

    pub(super) fn begin_operation(&mut self) -> SimResult {
        let members = self.members();
        let others: Vec<_> = (0..NODES).filter(|node| !members.contains(node)).collect();
        let (member, candidate) = (self.rng.try_pick(&members), self.rng.try_pick(&others));
        match (self.rng.index(8), member, candidate) {
            // A member, preferably the leader, leaves and returns with a new id.
            (0..=3, Some(member), _) => {
                let longest = self.rng.pick(&[50, 300, 1_000, 4_000]);
                let absence = self.rng.millis(0, longest);
                let leader =
                    (0..NODES).find(|node| self.member_of(*node).is_some_and(|member| member.core.leads()));
                let node = leader.unwrap_or(member);
                self.request_in_turn(vec![Change::Remove(node), Change::Add(node)], absence, ATTEMPTS)
            }
            // A member is removed while it is down.
            (4, Some(member), _) => {
                self.crash(member);
                self.request_in_turn(vec![Change::Remove(member)], Micros(0), ATTEMPTS)
            }
            // A node is added while a member is down.
            (5, Some(member), Some(candidate)) => {
                self.crash(member);
                self.request_in_turn(vec![Change::Add(candidate)], Micros(0), ATTEMPTS)
            }
            (6, Some(member), Some(candidate)) => self.replace_member(member, candidate, &members),
            // All members restart simultaneously.
            (7, ..) => self.running().into_iter().try_for_each(|run| self.halt(run)),
            _ => Ok(()),
        }
    }

    /// Does what `ordain config replace-consenter` does, sometimes after the old node has failed or after an attempt with
    /// Fabric's tools.
    fn replace_member(&mut self, old: usize, new: usize, members: &[usize]) -> SimResult {
        if self.rng.chance(500) {
            self.crash(old);
        }
        if self.rng.chance(300) {
            self.request_through_any(Change::Overwrite { old, new }, members)?;
        }
        let changes = replacement_steps(members.len(), self.votes(old)).map(|step| {
            if step == ReplacementStep::Add {
                Change::Add(new)
            } else {
                Change::Remove(old)
            }
        });
        self.log(old, || format!("is replaced: {changes:?}"));
        // An impatient operator requests both changes together.
        let size = if self.rng.chance(300) { 1 } else { changes.len() };
        changes
            .chunks(size)
            .try_for_each(|part| self.request_in_turn(part.to_vec(), Micros(0), ATTEMPTS))
    }

    fn votes(&self, node: usize) -> bool {
        self.member_of(node).is_some_and(|member| {
            self.nodes[node].state.voter_id == Some(member.id) && member.core.status().leader.is_some()
        })
    }

    /// Requests the first of these additions and removals until it takes effect, and continues with the others after
    /// `interval`. An added node must vote before the next change.
    fn request_in_turn(&mut self, mut changes: Vec<Change>, interval: Micros, attempts: u32) -> SimResult {
        let members = self.members();
        let Some(&change @ (Change::Add(node) | Change::Remove(node))) = changes.first() else {
            return Ok(());
        };
        if !self.in_fault_phase || attempts == 0 || members.is_empty() {
            return Ok(());
        }
        let is_recent =
            |request: &Request| request.change == change && self.now < request.time + REQUEST_INTERVAL;
        if Change::toggle(node, &members) == change {
            if self.may_request(change, &members) && !self.protocol.requested.iter().any(is_recent) {
                self.request_through_any(change, &members)?;
            }
        } else if change == Change::Remove(node) || self.votes(node) {
            changes.remove(0);
            self.schedule(interval, move |world| {
                world.request_in_turn(changes, interval, ATTEMPTS)
            });
            return Ok(());
        }
        let delay = self.rng.millis(20, 400);
        self.schedule(delay, move |world| {
            world.request_in_turn(changes, interval, attempts - 1)
        });
        Ok(())
    }

    /// Takes the next step in removing a member that has lost its log and adding it again. Removals come first, because
    /// an addition is refused while too many of the listed members are not voting.
    pub(super) fn replace_lost_member(&mut self) -> SimResult {
        let members = self.members();
        let lost = self.protocol.lost_logs.iter();
        let Some((&node, &lost_id)) = lost.min_by_key(|(node, _)| !members.contains(node)) else {
            return Ok(());
        };
        if members.contains(&node) && self.member_of(node).is_some_and(|member| member.id > lost_id) {
            self.protocol.lost_logs.remove(&node);
            return Ok(());
        }
        let (change, others) = (
            Change::toggle(node, &members),
            Change::Remove(node).apply(members.clone()),
        );
        if !self.may_request(change, &members) {
            return Ok(());
        }
        self.request_through_any(change, &others)
    }

    pub(super) fn request_through_any(&mut self, change: Change, nodes: &[usize]) -> SimResult {
        self.rng
            .try_pick(nodes)
            .map_or(Ok(()), |through| self.request(change, through))
    }

    /// Computes an update to the newest config and submits it to the node `through`.
    fn request(&mut self, change: Change, through: usize) -> SimResult {
        if !self.member_of(through).is_some_and(Member::<Raft>::accepts) {
            return Ok(());
        }
        let Some(config) = self
            .most_advanced()
            .map(|state| state.checks.rules().bundle().config().clone())
        else {
            return Ok(());
        };
        let Some(updated) = self.edit_config(config.clone(), change) else {
            return Ok(());
        };
        self.updates += 1;
        self.protocol.requested.push(Request {
            base: self.newest_consenters()?,
            change,
            time: self.now,
        });
        let Some(update) = Material::get().update(&config, &updated, self.updates) else {
            return Ok(());
        };
        self.log(through, || format!("receives the update {change:?}"));
        self.submit_update(through, update)
    }

    pub(super) fn submit_update(&mut self, node: usize, update: Bytes) -> SimResult {
        let Some(Process {
            run,
            member: Some(member),
            state,
            ..
        }) = &self.nodes[node].process
        else {
            return Ok(());
        };
        match state.checks.propose(update, &member.core.members()) {
            Ok(valid) => {
                let submission = Submission {
                    envelope: valid.envelope,
                    kind: valid.kind,
                    config_seq: valid.config_seq,
                    needs_save: false,
                };
                self.submit(*run, submission)?;
            }
            Err(error) => self.log(node, || format!("refuses the update: {error}")),
        }
        Ok(())
    }

    fn edit_config(&mut self, config: Config, change: Change) -> Option<Config> {
        let tls = &Material::get().tls;
        let edited = match change {
            Change::BatchSize => {
                let change = BatchChange {
                    max_message_count: Some(self.rng.between_u32(1, 12)),
                    preferred_max_bytes: Some(self.rng.between_u32(500, 6_000)),
                    ..BatchChange::default()
                };
                set_batch(config, &change)
            }
            Change::ElectionTicks(ticks) => {
                set_options(config, &[("ElectionTick".to_owned(), ticks.to_string())])
            }
            Change::Add(node) => {
                let (client, server) = (tls[node][0].clone(), tls[node][0].clone());
                add_consenter(config, &address(node), &TlsCertificates { client, server })
            }
            Change::Remove(node) => remove_consenter(config, &address(node)),
            Change::RotateCertificate(node) => {
                let client = Some(tls[node][self.rng.index(tls[node].len())].clone());
                rotate_certificates(config, &address(node), &TlsChange { client, server: None })
            }
            Change::Overwrite { old, new } => {
                let (client, server) = (Some(tls[new][0].clone()), Some(tls[new][0].clone()));
                replace_consenter(
                    config,
                    &address(old),
                    &address(new),
                    &TlsChange { client, server },
                )
            }
        };
        edited.ok()
    }

    /// Returns the running node with the highest ledger, whose config is the newest.
    fn most_advanced(&self) -> Option<&ProcessState> {
        self.state_of((0..NODES).max_by_key(|node| self.height(*node))?)
    }

    pub(super) fn newest_consenters(&self) -> SimResult<Vec<Consenter>> {
        self.most_advanced()
            .map_or(Ok(Vec::new()), |state| consenters(state.checks.rules()))
    }

    pub(super) fn newest_election_ticks(&self) -> SimResult<u32> {
        election_ticks(self.most_advanced().ok_or("all nodes are down")?.checks.rules())
    }

    /// Returns the nodes that the newest config lists.
    pub(super) fn members(&self) -> Vec<usize> {
        nodes_of(&self.newest_consenters().unwrap_or_default())
    }
}
