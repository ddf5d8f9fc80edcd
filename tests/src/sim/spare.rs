//! Decides whether a channel can spare the log of a member. Otherwise it would halt permanently, as documented.

use protos::ConsenterId;
use protos::block::is_config_block;
use protos::wire::etcdraft::Consenter;

use super::config::consenters;
use super::material::Material;
use super::node::block_metadata;
use super::workload::Change;
use super::world::World;

impl World {
    /// Whether the others have a majority of complete logs: under the newest config, under the previous one while raft
    /// may still use it, and after each requested change that may still be ordered.
    pub(super) fn can_spare(&self, node: usize) -> bool {
        let chain: Vec<_> = self.no_fork.chain().collect();
        let configs = chain.iter().rev().filter(|block| is_config_block(block));
        let mut configs = configs.filter_map(|block| consenters(&*self.configs.of(block)?).ok());
        let (Some(newest), Some(tip)) = (configs.next(), chain.last()) else {
            return false;
        };
        let members = nodes_of(&newest);
        let ids = block_metadata(tip).map_or(Vec::new(), |metadata| metadata.consenter_ids);
        let has_log = |(member, id): (&usize, u64)| {
            (*member != node && self.nodes[*member].voter_id == Some(ConsenterId(id))).then_some(*member)
        };
        let able: Vec<_> = members.iter().zip(ids).filter_map(has_log).collect();
        let has_majority = |members: &[usize]| {
            members.iter().filter(|member| able.contains(member)).count() > members.len() / 2
        };
        let previous = configs.next().filter(|_| is_config_block(tip));
        let mut pending = self.requested.iter().filter(|(base, _)| *base == newest);
        members.contains(&node)
            && has_majority(&members)
            && previous.is_none_or(|previous| has_majority(&nodes_of(&previous)))
            && pending.all(|(_, change)| has_majority(&changed(members.clone(), *change)))
    }
}

pub(super) fn nodes_of(consenters: &[Consenter]) -> Vec<usize> {
    let owner = |consenter: &Consenter| Material::get().owner(&consenter.server_tls_cert);
    consenters.iter().filter_map(owner).collect()
}

fn changed(mut members: Vec<usize>, change: Change) -> Vec<usize> {
    match change {
        Change::Add(node) => members.push(node),
        Change::Remove(node) => members.retain(|member| *member != node),
        Change::Batch | Change::Rotate(_) => {}
    }
    members
}
