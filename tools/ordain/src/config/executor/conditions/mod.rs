//! Decides what must hold before a config update. It performs no I/O; the executor checks the conditions.

use configtx::validator::consenters::address;

use crate::config::checks::verdict::Usage;
use crate::config::checks::votes::{self, Evidence};
use crate::membership::{NodeChange, Transition};
use crate::peers::gateway::Orderers;

#[derive(Debug)]
pub(super) enum Condition {
    /// The channel has enough consenters for a quorum without the node that leaves its address.
    Independent,
    /// The operator runs the node that moves to this address. It gets no blocks until the others know the address.
    Own(String),
    /// The new node at this address has joined the channel and caught up.
    Joined(String),
    /// The nodes of the plan's earlier steps vote.
    Arrivals,
    /// The node is ready for its change.
    Ready(Box<NodeChange>),
    /// The unchanged consenters form a quorum.
    Quorum(Evidence),
    /// The consenters that remain after a removal reach each other.
    Connected(Evidence),
    /// The blocks of the consenters that leave have another copy.
    OtherCopy,
    /// No consenter has saved an envelope that BFT cannot order.
    EnvelopesFitBft,
    /// Every consenter runs with the keys of its BFT entry.
    ReadyForBft(Evidence),
    /// The gateways of Fabric's peers do not need the addresses and certificates that the update withdraws.
    Gateways,
}

pub(super) fn conditions(transition: Transition<'_>, usage: Usage) -> Vec<Condition> {
    let mut conditions = if !transition.is_migration() {
        for_consenters(transition, usage)
    } else if transition.after.orderer().is_bft() {
        vec![
            Condition::ReadyForBft(evidence(usage)),
            Condition::EnvelopesFitBft,
        ]
    } else {
        Vec::new()
    };
    // Last, so that nobody restarts peers for an update that is then refused.
    if Orderers::new(transition.before).withdraws(&Orderers::new(transition.after)) {
        conditions.push(Condition::Gateways);
    }
    conditions
}

/// Nobody inspects the channel between the steps of a plan, so each step needs evidence.
fn evidence(usage: Usage) -> Evidence {
    match usage {
        Usage::PlanStep | Usage::SignedStep => Evidence::Required,
        Usage::Single | Usage::Advisory => Evidence::Optional,
    }
}

fn for_consenters(transition: Transition<'_>, usage: Usage) -> Vec<Condition> {
    let (mut changes, evidence) = (transition.changes(), evidence(usage));
    let is_bft = transition.after.orderer().is_bft();
    let changes_votes = votes::change(transition).is_some();
    let has_removal = changes
        .iter()
        .any(|change| matches!(change, NodeChange::Remove(_)));
    let ends_copy = changes.iter().any(|change| change.leaving().is_some());
    // Raft nodes check their quorum themselves, except before a move.
    let nodes_check = !is_bft
        && !changes
            .iter()
            .any(|change| matches!(change, NodeChange::Move { .. }));
    let mut conditions = Vec::from_iter(changes_votes.then_some(Condition::Independent));
    // A single update may precede the start of its node, as Fabric's procedures allow.
    if evidence == Evidence::Required {
        // A failed node must not hold up the replacement of a CA.
        changes.retain(|change| !matches!(change, NodeChange::Renew(_)));
        conditions.extend(changes.iter().filter_map(|change| in_plan(change, is_bft)));
        conditions.extend((!changes.is_empty()).then_some(Condition::Arrivals));
    }
    conditions.extend(changes.into_iter().map(Box::new).map(Condition::Ready));
    if changes_votes {
        conditions.extend(match (nodes_check, usage == Usage::Advisory) {
            (true, true) => None,
            (false, false) => Some(Condition::Quorum(Evidence::Required)),
            (true, false) | (false, true) => Some(Condition::Quorum(evidence)),
        });
    }
    conditions.extend(has_removal.then_some(Condition::Connected(evidence)));
    conditions.extend(ends_copy.then_some(Condition::OtherCopy));
    conditions
}

fn in_plan(change: &NodeChange, is_bft: bool) -> Option<Condition> {
    match change {
        NodeChange::Add(new) | NodeChange::Replace { new, .. } => Some(Condition::Joined(address(new))),
        // On BFT, another node can take over a consenter's address in one update.
        NodeChange::Rekey { to, .. } => is_bft.then(|| Condition::Joined(address(to))),
        NodeChange::Move { to, .. } => Some(Condition::Own(address(to))),
        NodeChange::Remove(_) | NodeChange::Renew(_) => None,
    }
}

#[cfg(test)]
mod tests;
