//! Selects the members that the quorum phase heals.

use super::Bft;
use crate::kernel::{SimResult, World};

impl World<Bft> {
    /// Returns randomly chosen correct members that complete a quorum in every config that the healthy nodes have yet
    /// to move past. A member that has lost data counts as faulty until it has recovered.
    pub(super) fn missing_quorum(&mut self) -> SimResult<Vec<usize>> {
        let mut healthy = self.quorum.clone();
        for rules in self.protocol.configs.clone().iter().rev() {
            let order = self.rng.permutation(rules.members.len());
            let nodes = order.into_iter().map(|index| rules.members[index].key.node);
            let correct = nodes.filter(|node| !self.is_faulty(*node));
            let (present, others): (Vec<_>, Vec<_>) = correct.partition(|node| healthy.contains(node));
            let missing = rules.core().quorum().saturating_sub(present.len());
            healthy.extend(others.get(..missing).ok_or("more than f members are faulty")?);
            if healthy
                .iter()
                .any(|node| self.ledger(*node).synced().0 > rules.number.0)
            {
                break;
            }
        }
        Ok(healthy.split_off(self.quorum.len()))
    }
}
