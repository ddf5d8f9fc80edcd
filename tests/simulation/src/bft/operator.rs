//! Config updates.

use client::config_edit::options::set_options;
use configtx::bft::faulty_max;

use super::config::{MemberEntry, set_members, set_settings};
use super::keys::{GENERATIONS, Key};
use super::options::draw_settings;
use super::{Bft, NODES};
use crate::kernel::{Material, SimResult, World, violation};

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
            match self.state(run).propose(&update) {
                Ok(submission) => _ = self.submit(run, submission)?,
                Err(reason) => self.log(run.node, || format!("refuses the update: {reason}")),
            }
        }
        Ok(())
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
