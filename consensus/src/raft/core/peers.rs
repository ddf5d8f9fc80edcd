//! Addresses and certificates of the other members.

use protos::ConsenterId;

use super::member::Membership;
use super::{Action, RaftCore, StepContext};
use crate::member::Member;
use crate::raft::node::Node;
use crate::transport::Peer;

#[derive(Debug, Default)]
pub(super) struct Peers {
    /// None before the first [`Action::SetPeers`].
    list: Option<Vec<Peer>>,
    /// Until this tick, members with replaced certificates are contacted with the old ones: they may not have the new
    /// config yet.
    old_until: u64,
}

impl Peers {
    /// Whether messages from `id` are accepted.
    pub(super) fn has(&self, id: ConsenterId) -> bool {
        self.ids().any(|peer| peer == id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = ConsenterId> {
        self.list.iter().flatten().map(|peer| peer.id)
    }

    pub(super) fn keep_old_until(&mut self, tick: u64) {
        self.old_until = tick;
    }

    /// True in the tick in which old certificates expire.
    pub(super) fn drops_old(&self, now: u64) -> bool {
        now == self.old_until
    }

    /// Returns the new list if it has changed. Members stay connected until raft has removed them from its voters.
    fn update(&mut self, members: &Membership, node: &Node, now: u64) -> Option<Vec<Peer>> {
        let listed = members.ids.iter().zip(&members.consenters);
        let others = listed.filter(|(id, _)| **id != node.id());
        let mut peers: Vec<_> = others
            .map(|(id, consenter)| Member::from_raft_entry(*id, consenter))
            .collect();
        for old in self.list.iter().flatten() {
            match peers.iter_mut().find(|peer| peer.id == old.id) {
                Some(listed) if now < self.old_until => listed.clone_from(old),
                None if node.is_voter(old.id) => peers.push(old.clone()),
                Some(_) | None => {}
            }
        }
        if self.list.as_ref() == Some(&peers) {
            return None;
        }
        self.list = Some(peers.clone());
        Some(peers)
    }
}

impl RaftCore {
    /// Updates the transport if the list has changed.
    pub(super) fn set_peers(&mut self, ctx: &mut StepContext<'_>) {
        let peers = &mut self.tracker.peers;
        if let Some(peers) = peers.update(&self.members, &self.node, self.clock.now) {
            self.tracker.active.repeat_notice();
            ctx.push(Action::SetPeers(peers));
        }
    }
}
