//! Config updates.

use super::config::{MemberEntry, signed_update};
use super::options::{draw_settings, faulty_max};
use super::{Bft, NODES};
use crate::kernel::{SimResult, World};

impl World<Bft> {
    /// Computes an update from one node's config, and submits it to that node or to all nodes. Each node wraps the
    /// update in its own CONFIG envelope.
    pub(super) fn request_random_change(&mut self) -> SimResult {
        let node = self.rng.index(NODES);
        let Some(content) = self.state_of(node).map(|checks| checks.rules().content.clone()) else {
            return Ok(());
        };
        let changes_members = self.options.membership && self.rng.chance(600);
        let update = match self
            .toggle_member(content.members.clone())
            .filter(|_| changes_members)
        {
            Some(members) => content.with_members(members),
            None => content.with_settings(draw_settings(&mut self.rng)),
        };
        self.updates += 1;
        let update = signed_update(&update, self.updates);
        let to_all = self.rng.chance(500);
        for run in self
            .running()
            .into_iter()
            .filter(|run| to_all || run.node == node)
        {
            match self.state(run).propose(&update) {
                Ok(submission) => _ = self.submit(run, submission)?,
                Err(reason) => self.log(run.node, || format!("refuses the update: {reason}")),
            }
        }
        Ok(())
    }

    /// Adds or removes a random node, provided that at least four members remain and at most f of them are faulty.
    fn toggle_member(&mut self, mut members: Vec<MemberEntry>) -> Option<Vec<MemberEntry>> {
        let node = self.rng.index(NODES);
        if let Some(index) = members.iter().position(|member| member.node_index() == node) {
            members.remove(index);
        } else {
            let id =
                (1..=members.len() as u64 + 1).find(|id| members.iter().all(|member| member.id != *id))?;
            members.insert(
                self.rng.index(members.len() + 1),
                MemberEntry {
                    id,
                    node: node as u64,
                },
            );
        }
        let byzantine = members
            .iter()
            .filter(|member| self.nodes[member.node_index()].is_byzantine);
        let faulty = byzantine.count() + usize::from(self.protocol.options.wipe.is_some());
        (members.len() >= 4 && faulty <= faulty_max(members.len())).then_some(members)
    }
}
