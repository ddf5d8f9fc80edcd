//! Derives the changes of nodes from two configs.

use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use protos::wire::common::Consenter;

use crate::consenters::{is_at_same_address, is_same_node};

/// The configs before and after one or more updates.
#[derive(Clone, Copy)]
pub(crate) struct Transition<'a> {
    pub(crate) before: &'a Bundle,
    pub(crate) after: &'a Bundle,
}

#[derive(Debug)]
pub(crate) enum NodeChange {
    /// A node with a new key at a new address.
    Add(Consenter),
    /// A consenter whose key and address both leave the config.
    Remove(Consenter),
    /// The same key at another address.
    Move { from: Consenter, to: Consenter },
    /// The same key at the same address, with other certificates.
    Renew(Consenter),
    /// Another key at the same address. The configs do not show whether the node is the same.
    Rekey { from: Consenter, to: Consenter },
    /// The only addition together with the only removal.
    Replace { old: Consenter, new: Consenter },
}

impl Transition<'_> {
    /// A migration rewrites every entry, but changes no node.
    pub(crate) fn changes(self) -> Vec<NodeChange> {
        if self.is_migration() {
            return Vec::new();
        }
        let (before, after) = (entries(self.before), entries(self.after));
        let mut left: Vec<_> = before.iter().filter(|old| !after.contains(old)).collect();
        let (mut changes, mut added) = (Vec::new(), Vec::new());
        for new in after.iter().filter(|new| !before.contains(new)) {
            let is_succeeded = |old: &&Consenter| {
                is_at_same_address(old, new) && !after.iter().any(|one| is_same_node(old, one))
            };
            let same_key = left.iter().position(|old| is_same_node(old, new));
            match same_key.or_else(|| left.iter().position(is_succeeded)) {
                Some(index) => changes.push(NodeChange::of_entry(left.remove(index).clone(), new.clone())),
                None => added.push(new.clone()),
            }
        }
        if let (&[old], [new]) = (&left[..], &added[..]) {
            let (old, new) = (old.clone(), new.clone());
            changes.push(NodeChange::Replace { old, new });
        } else {
            changes.extend(added.into_iter().map(NodeChange::Add));
            changes.extend(left.into_iter().cloned().map(NodeChange::Remove));
        }
        changes
    }

    /// Returns the addresses of the new consenters. A node that moves, or gets new keys, is not new.
    pub(crate) fn added(self) -> Vec<String> {
        let new = |change| match change {
            NodeChange::Add(new) | NodeChange::Replace { new, .. } => Some(address(&new)),
            NodeChange::Remove(_)
            | NodeChange::Move { .. }
            | NodeChange::Renew(_)
            | NodeChange::Rekey { .. } => None,
        };
        self.changes().into_iter().filter_map(new).collect()
    }

    pub(crate) fn is_migration(self) -> bool {
        self.before.orderer().consensus_type.kind != self.after.orderer().consensus_type.kind
    }
}

impl NodeChange {
    /// Returns the consenter whose blocks the channel loses.
    pub(crate) fn leaving(&self) -> Option<&Consenter> {
        match self {
            Self::Remove(old) | Self::Replace { old, .. } => Some(old),
            Self::Add(_) | Self::Move { .. } | Self::Renew(_) | Self::Rekey { .. } => None,
        }
    }

    fn of_entry(from: Consenter, to: Consenter) -> Self {
        match (is_same_node(&from, &to), is_at_same_address(&from, &to)) {
            (true, true) => Self::Renew(to),
            (true, false) => Self::Move { from, to },
            (false, _) => Self::Rekey { from, to },
        }
    }
}
