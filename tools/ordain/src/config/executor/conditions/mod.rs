//! Decides what must hold before and after a config update. It performs no I/O; the executor checks the conditions.

use configtx::validator::consenters::{address, entries};

use crate::config::checks::replacement::{changed_entry, new_address};
use crate::config::checks::votes::{self, Evidence};
use crate::consenters::{is_at_same_address, is_same_consenter, is_same_node, only_in};
use crate::membership::Transition;
use crate::peers::gateway::Orderers;

/// Who looks after the nodes that an update adds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The node may start only after the update, as Fabric's procedures allow.
    #[default]
    Single,
    /// The node's operator submits the step, which joins the node.
    Plan,
    /// The operator has joined the node at this address, so any member can submit the steps of `replace-consenter`.
    Replacement(String),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub(crate) kind: Kind,
    /// For `remove-consenter`, because Fabric's orderers connect only to their leader.
    pub(crate) skips_connections: bool,
    /// For `channel update`: scripts written for osnadmin expect the node's own refusal, and no wait for the block.
    pub(crate) returns_node_response: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Before {
    /// The gateways of Fabric's peers do not need the addresses and certificates that the update withdraws.
    Gateways,
    /// The operator runs the node that moves to this address. It gets no blocks until the others know the address.
    Own(String),
    /// The operator runs the new node at this address, and it has joined the channel and caught up.
    CaughtUp(String),
    /// The nodes of the plan's earlier steps vote.
    Arrivals,
    /// The replacement at this address has caught up, and votes if it is already a consenter.
    Replacement(String),
    /// The channel has enough consenters for a quorum without the node that leaves its address.
    Independent,
    /// The unchanged consenters form a quorum.
    Quorum(Evidence),
    /// The consenters that remain after a removal reach each other.
    Connected(Evidence),
    ReadyForBft(Evidence),
    /// The node that takes over a consenter's entry is able to do so.
    Successor,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum After {
    /// The new consenter at this address votes, if it has been seen running.
    Votes(String),
    SuccessorVotes,
    /// The remaining consenters order.
    Ordering,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Conditions {
    pub(crate) before: Vec<Before>,
    pub(crate) after: Vec<After>,
}

pub(crate) fn conditions(transition: Transition<'_>, options: &Options) -> Conditions {
    let mut conditions = Conditions::default();
    // Nobody inspects the channel between the steps of a plan, so each step needs evidence.
    let evidence = match options.kind {
        Kind::Single => Evidence::Optional,
        Kind::Plan | Kind::Replacement(_) => Evidence::Required,
    };
    if !transition.is_migration() {
        conditions.add_for_consenters(transition, options, evidence);
    } else if transition.after.orderer().is_bft() {
        conditions.before.push(Before::ReadyForBft(evidence));
    }
    // Last, so that nobody restarts peers for an update that is then refused.
    if Orderers::new(transition.before).withdraws(&Orderers::new(transition.after)) {
        conditions.before.push(Before::Gateways);
    }
    conditions
}

impl Conditions {
    fn add_for_consenters(&mut self, transition: Transition<'_>, options: &Options, evidence: Evidence) {
        let Transition { before, after } = transition;
        let changes_nodes = !only_in(before, after).is_empty() || !only_in(after, before).is_empty();
        match &options.kind {
            Kind::Plan if changes_nodes => {
                self.before.extend(new_nodes(transition));
                self.before.push(Before::Arrivals);
            }
            Kind::Replacement(node) => self.before.push(Before::Replacement(node.clone())),
            Kind::Plan | Kind::Single => {}
        }
        if votes::change(transition).is_some() {
            self.before.push(Before::Independent);
            // Raft nodes check their quorum themselves, except before a move.
            let nodes_check = !before.orderer().is_bft() && new_address(before, after).is_none();
            self.before
                .extend(match (nodes_check, options.returns_node_response) {
                    (true, true) => None,
                    (false, false) => Some(Before::Quorum(Evidence::Required)),
                    _ => Some(Before::Quorum(evidence)),
                });
        }
        let is_removal = entries(after).len() < entries(before).len();
        if is_removal && !options.skips_connections {
            self.before.push(Before::Connected(evidence));
        }
        // A plan confirms its moves as arrivals, which also covers the steps of an interrupted run.
        let has_successor = options.kind == Kind::Single && changed_entry(before, after).is_some();
        if has_successor {
            self.before.push(Before::Successor);
        }
        if has_successor && !options.returns_node_response {
            self.after.push(After::SuccessorVotes);
        } else {
            self.after
                .extend(transition.added().into_iter().map(After::Votes));
        }
        if is_removal && !options.returns_node_response {
            self.after.push(After::Ordering);
        }
    }
}

fn new_nodes(transition: Transition<'_>) -> Vec<Before> {
    let (old, mut new) = (entries(transition.before), entries(transition.after));
    // On BFT, another node can take over a consenter's address in one update.
    let is_known = if transition.after.orderer().is_bft() {
        is_same_consenter
    } else {
        is_at_same_address
    };
    new.retain(|entry| !old.iter().any(|one| is_known(one, entry)));
    let condition = |entry| {
        if old.iter().any(|one| is_same_node(one, entry)) {
            Before::Own(address(entry))
        } else {
            Before::CaughtUp(address(entry))
        }
    };
    new.iter().map(condition).collect()
}

#[cfg(test)]
mod tests;
