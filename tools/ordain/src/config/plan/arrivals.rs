//! The consenters that the steps of one channel add or move, including the steps that are already applied.

use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use protos::wire::common::Consenter;

use super::nodes::endpoints;
use super::sequence::Sequence;
use crate::Failure;
use crate::config::checks::replacement::new_address;
use crate::config::executor::conditions::Kind;
use crate::connect::{is_own_node, is_same_address};
use crate::consenters::{is_at_same_address, is_same_consenter, is_same_node, only_in};
use crate::lookup::session::Session;
use crate::membership::Watch;

#[derive(Default)]
pub(crate) struct Arrivals {
    nodes: Vec<Arrival>,
    /// The consenters that the steps remove, or move to another address.
    departed: Vec<Consenter>,
    /// Whether `replace-consenter` has written the steps. Its operator joins the node, and any member can submit them.
    is_replacement: bool,
}

struct Arrival {
    entry: Consenter,
    node: Watch,
    /// Whether the connection file has the node's admin listener.
    is_own: bool,
    /// The former address of a node that moves.
    former: Option<String>,
}

impl Arrival {
    async fn confirm(&self, config: &Bundle, timeout: Duration) -> Result<(), Failure> {
        self.node.confirm(self.own_former(), config, timeout).await
    }

    fn own_former(&self) -> Option<&str> {
        self.former.as_deref().filter(|_| self.is_own)
    }

    fn is_in(&self, config: &Bundle) -> bool {
        entries(config)
            .iter()
            .any(|entry| is_same_consenter(entry, &self.entry))
    }
}

impl Arrivals {
    pub(crate) async fn find(
        sequence: &Sequence,
        session: &Session,
        current: &Arc<Bundle>,
    ) -> Result<Self, Failure> {
        let Some([start, end]) = sequence.span(session, current).await? else {
            return Ok(Self::default());
        };
        if start.orderer().consensus_type.kind != end.orderer().consensus_type.kind {
            return Ok(Self::default());
        }
        let mut nodes = Vec::new();
        for entry in only_in(&end, &start) {
            let former = entries(&start)
                .iter()
                .find(|old| is_same_node(old, &entry))
                .map(address);
            nodes.push(Arrival {
                former,
                is_own: is_own_node(&session.file, &address(&entry)),
                node: Watch::new(session, &end, address(&entry).parse()?).await?,
                entry,
            });
        }
        Ok(Self {
            nodes,
            departed: only_in(&start, &end),
            is_replacement: sequence.updates.len() == 2
                && new_address(&start, &end).is_some()
                && endpoints(&start).eq(endpoints(&end))
                && start.channel().orderer_addresses == end.channel().orderer_addresses,
        })
    }

    pub(crate) fn kind(&self) -> Kind {
        let replacement = self.nodes.first().filter(|_| self.is_replacement);
        replacement.map_or(Kind::Plan, |one| Kind::Replacement(address(&one.entry)))
    }

    /// Whether the steps up to `current` have removed the node at `node`.
    pub(crate) fn has_removed(&self, node: &str, current: &Bundle) -> bool {
        let consenters = entries(current);
        let is_gone = |old: &&Consenter| {
            !consenters
                .iter()
                .any(|entry| is_same_node(entry, old) || is_at_same_address(entry, old))
        };
        self.departed
            .iter()
            .filter(is_gone)
            .any(|old| is_same_address(&address(old), node))
    }

    /// Whether one of the operator's nodes has left the address that `current` has for it.
    pub(crate) fn is_moving(&self, current: &Bundle) -> bool {
        self.nodes
            .iter()
            .any(|one| one.own_former().is_some() && !one.is_in(current))
    }

    pub(crate) fn changed_addresses(&self) -> impl Iterator<Item = String> {
        let arrived = self.nodes.iter().map(|one| &one.entry);
        arrived.chain(&self.departed).map(address)
    }

    /// Waits for the operator's nodes that `current` lacks, so that a stopped node does not leave the plan half done.
    pub(crate) async fn wait_until_running(
        &self,
        current: &Bundle,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let consenters = entries(current);
        for one in &self.nodes {
            if one.is_own && !self.is_replacement && !one.is_in(current) {
                let moved = consenters.iter().find(|old| is_same_node(old, &one.entry));
                one.node
                    .wait_until_running(moved.map(address).as_deref(), timeout)
                    .await?;
            }
        }
        Ok(())
    }

    /// Fails if the plan would stop after a move that it cannot confirm. Further changes need that even with `no_wait`.
    pub(crate) async fn require_confirmable(&self, current: &Bundle, no_wait: bool) -> Result<(), Failure> {
        if no_wait && self.nodes.len() == 1 && self.departed.len() == 1 {
            return Ok(());
        }
        for one in self.nodes.iter().filter(|one| !one.is_in(current)) {
            if let Some(former) = one.own_former() {
                one.node.require_confirmable(former, current).await?;
            }
        }
        Ok(())
    }

    /// Returns the nodes that `current` already has, each with its former address if the operator has moved it.
    pub(crate) fn in_config(&self, current: &Bundle) -> Vec<(&Watch, Option<&str>)> {
        let arrived = self.nodes.iter().filter(|one| one.is_in(current));
        arrived.map(|one| (&one.node, one.own_former())).collect()
    }

    pub(crate) async fn wait_for_votes(&self, current: &Bundle, timeout: Duration) -> Result<(), Failure> {
        for one in &self.nodes {
            if self.is_replacement || (one.is_own && one.is_in(current)) {
                one.confirm(current, timeout).await?;
            }
        }
        Ok(())
    }
}
