//! Config updates.

use std::sync::Arc;

use bytes::Bytes;
use client::config_edit::options::set_options;
use configtx::bft::faulty_max;

use super::config::{MemberEntry, set_members, set_settings};
use super::keys::{GENERATIONS, Key};
use super::options::draw_settings;
use super::{Bft, NODES};
use crate::kernel::{Material, Participants, Run, SimResult, World, violation};

impl World<Bft> {
    /// Computes an update from one node's config, and submits it to that node or to all nodes. Each node wraps the
    /// update in its own CONFIG envelope.
    pub(super) fn request_random_change(&mut self) -> SimResult {
        let running = self.running();
        let Some(origin) = self.rng.try_pick(&running) else {
            return Ok(());
        };
        let rules = self.state(origin).rules().clone();
        let mut config = rules.bundle().config().clone();
        let changes_members = self.options.membership && self.rng.chance(800);
        match changes_members
            .then(|| self.change_member(rules.members.clone()))
            .flatten()
        {
            Some(members) => set_members(&mut config, &members),
            None => set_settings(&mut config, &draw_settings(&mut self.rng)),
        }
        self.updates += 1;
        let Some(update) = Material::get().update(rules.bundle().config(), &config, self.updates) else {
            return Ok(());
        };
        let to_all = self.rng.chance(500);
        for run in running.into_iter().filter(|run| to_all || *run == origin) {
            self.submit_update(run, &update)?;
        }
        Ok(())
    }

    pub(super) fn submit_update(&mut self, run: Run, update: &Bytes) -> SimResult {
        match self.state(run).propose(update) {
            Ok(submission) => _ = self.submit(run, submission)?,
            Err(reason) => self.log(run.node, || format!("refuses the update: {reason}")),
        }
        Ok(())
    }

    /// Runs the seed's operation, with an auto-remove timeout that a long outage or maintenance exceeds.
    pub(super) fn operate(&mut self) -> SimResult {
        if self.options.operation.is_none() {
            return Ok(());
        }
        let changes = [
            ("RequestAutoRemoveTimeout".to_owned(), "40s".to_owned()),
            ("RequestPoolSize".to_owned(), self.rng.pick(&[4, 400]).to_string()),
        ];
        let node = self.rng.pick(&self.honest_members());
        let edit = |config| set_options(config, &changes).ok();
        self.request_edit(node, edit)?;
        self.order_edit(node, "the options do not change", edit)?;
        self.settle("after a change of the options")?;

        let rules = Arc::clone(self.newest_rules());
        let (count, quorum) = (rules.members.len(), rules.core().quorum());
        let is_correct = |member: &&MemberEntry| !self.is_faulty(member.key.node);
        let participants = Participants {
            nodes: self.honest_members(),
            spare: rules.members.iter().filter(is_correct).count() - quorum,
            blocking: count - quorum + 1,
        };
        let without = |node| {
            let mut members = rules.members.clone();
            members.retain(|member| member.key.node != node);
            Some(members).filter(|members| self.tolerates(members, None))
        };
        let remaining: Vec<_> = (0..NODES).map(without).collect();
        self.run_operation(&participants, |mut config, node| {
            set_members(&mut config, remaining[node].as_ref()?);
            Some(config)
        })
    }

    pub(super) fn request_heartbeat_timeout(&mut self, node: usize, millis: u64) -> SimResult {
        let run = self.run_of(node).ok_or("the leader is down")?;
        let current = self.state(run).rules().bundle().config().clone();
        let change = ("LeaderHeartbeatTimeout".to_owned(), format!("{millis}ms"));
        let config = set_options(current.clone(), &[change]).map_err(violation)?;
        self.updates += 1;
        let update = Material::get().update(&current, &config, self.updates);
        let submission = self
            .state(run)
            .propose(&update.ok_or("the config is unchanged")?)?;
        self.submit(run, submission).map(drop)
    }

    /// Adds a node, removes a member or replaces a key, provided that at least four members remain and at most f of them
    /// are faulty.
    fn change_member(&mut self, mut members: Vec<MemberEntry>) -> Option<Vec<MemberEntry>> {
        let index = self.rng.index(members.len());
        match self.rng.index(3) {
            0 if members.len() > 4 => _ = members.remove(index),
            0 | 1 => members[index].key = self.next_key(members[index].key.node)?,
            _ => {
                let is_free = |node: &usize| members.iter().all(|member| member.key.node != *node);
                let free: Vec<_> = (0..NODES).filter(is_free).collect();
                let node = self.rng.try_pick(&free)?;
                let id = (1..u32::MAX).find(|id| members.iter().all(|member| member.id != *id))?;
                let key = self.next_key(node)?;
                members.insert(index, MemberEntry { id, key });
            }
        }
        // In seeds with data loss, every config must be able to tolerate a member that loses data.
        let loses_data = !self.protocol.options.wipes.is_empty();
        let reserved = self.count_byzantine(&members) + usize::from(loses_data);
        if members.len() < 4 || reserved > faulty_max(members.len()) || !self.tolerates(&members, None) {
            return None;
        }
        self.protocol.memberships.push(members.clone());
        Some(members)
    }

    /// No key is used twice, because the adversary obtains retired keys.
    fn next_key(&mut self, node: usize) -> Option<Key> {
        self.nodes[node].state.key_generation += 1;
        let generation = self.nodes[node].state.key_generation;
        (generation < GENERATIONS).then_some(Key { node, generation })
    }
}
