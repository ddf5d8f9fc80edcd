//! The consenters that the steps of one channel add or move, including the steps that are already applied.

use std::sync::Arc;
use std::time::Duration;

use configtx::tree::Key;
use configtx::validator::consenters::{address, entries};
use configtx::{Bundle, keys};
use protos::wire::common::Consenter;

use super::sequence::Sequence;
use crate::Failure;
use crate::config::executor::nodes::{Arrival, Submitter};
use crate::connect::{is_own_node, is_same_address};
use crate::consenters::{is_at_same_address, is_same_node};
use crate::lookup::session::Session;
use crate::membership::{NodeChange, Transition, Watch};
use crate::send::SendArgs;

#[derive(Default)]
pub(crate) struct Arrivals {
    pub(super) nodes: Vec<Arrival>,
    /// The addresses of the nodes whose admin listeners are in the connection file.
    own: Vec<String>,
    /// The entries that the steps remove, move or give a new key.
    departed: Vec<Consenter>,
}

impl Arrivals {
    pub(crate) async fn find(
        sequence: &Sequence,
        session: &Session,
        current: &Arc<Bundle>,
    ) -> Result<Self, Failure> {
        let mut found = Self::default();
        let Some([before, after]) = &sequence.span(session, current).await? else {
            return Ok(found);
        };
        let span = Transition { before, after };
        for change in span.changes() {
            let (old, new, former) = match change {
                NodeChange::Add(new) => (None, Some(new), None),
                NodeChange::Remove(old) => (Some(old), None, None),
                NodeChange::Move { from, to } => (Some(from.clone()), Some(to), Some(address(&from))),
                NodeChange::Renew(_) => (None, None, None),
                NodeChange::Rekey { from: old, to: new } | NodeChange::Replace { old, new } => {
                    (Some(old), Some(new), None)
                }
            };
            found.departed.extend(old);
            let Some(entry) = new else { continue };
            let node = Watch::new(session, after, address(&entry).parse()?).await?;
            let is_own = is_own_node(&session.file, &node.address);
            found.own.extend(is_own.then(|| node.address.clone()));
            found.nodes.push(Arrival {
                entry,
                node,
                former: former.filter(|_| is_own),
                submitter: submitter(span),
            });
        }
        Ok(found)
    }

    fn is_own(&self, one: &Arrival) -> bool {
        self.own.contains(&one.node.address)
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
            .any(|one| one.former.is_some() && !one.is_in(current))
    }

    pub(crate) fn changed_addresses(&self) -> impl Iterator<Item = String> {
        let arrived = self.nodes.iter().map(|one| &one.entry);
        arrived.chain(&self.departed).map(address)
    }

    /// Waits for the operator's nodes that `current` lacks, so that a node that is not ready does not leave the plan half
    /// done. A move must be confirmable, unless it is the only change and the command does not wait.
    pub(crate) async fn wait_until_running(&self, current: &Bundle, send: &SendArgs) -> Result<(), Failure> {
        let confirms = !send.no_wait || self.nodes.len() > 1 || self.departed.len() > 1;
        for one in self
            .nodes
            .iter()
            .filter(|one| self.is_own(one) && !one.is_in(current))
        {
            one.node.wait_until_running(send.wait_max).await?;
            if let Some(former) = &one.former {
                one.node.require_data(former).await?;
                if confirms {
                    one.node.require_confirmable(former, current).await?;
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn wait_for_votes(&self, current: &Bundle, timeout: Duration) -> Result<(), Failure> {
        for one in &self.nodes {
            if one.submitter == Submitter::Anyone || (self.is_own(one) && one.is_in(current)) {
                one.confirm(current, timeout).await?;
            }
        }
        Ok(())
    }
}

fn submitter(span: Transition<'_>) -> Submitter {
    let is_kept = |(key, element): (&Key, _)| {
        key.path.ends_with(keys::CONSENSUS_TYPE) || span.after.tree().get(key) == Some(element)
    };
    if matches!(span.changes()[..], [NodeChange::Replace { .. }]) && span.before.tree().iter().all(is_kept) {
        Submitter::Anyone
    } else {
        Submitter::Operator
    }
}
