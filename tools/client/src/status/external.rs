//! The status of other organisations' nodes, as any client of the channel sees it.

use futures::future::join_all;
use sdk::blocks::{BlockSource, ReadError};
use sdk::deliver::{DeliverError, DeliverService};
use sdk::envelope::EnvelopeSigner;
use sdk::{Address, Target};

use super::{ClusterStatus, EXTERNAL, NodeAccess, NodeStatus, Verdict, node_verdict};
use crate::operations::Reason;

impl ClusterStatus {
    /// Requests the newest block from each of the `nodes` that has no listener. `targets` are the channel's current
    /// orderers, as from [`sdk::Client::targets`].
    pub async fn probe_external(
        &mut self,
        nodes: &[NodeAccess],
        targets: &[Target],
        signer: &EnvelopeSigner,
    ) {
        let source = BlockSource::new(targets, signer.clone(), DeliverService::Orderer);
        let has_own = nodes.iter().any(NodeAccess::has_listener);
        let mut probes = Vec::new();
        for (status, node) in self.nodes.iter_mut().zip(nodes) {
            if !node.has_listener() {
                probes.push(probe(status, &source, has_own));
            }
        }
        join_all(probes).await;
        self.verdict = self.nodes.iter().map(node_verdict).max().unwrap_or(Verdict::Well);
    }
}

async fn probe(status: &mut NodeStatus, source: &BlockSource, has_own: bool) {
    *status = NodeStatus::new(&status.node, EXTERNAL);
    let address = status.node.parse::<Address>().ok();
    let index = source
        .nodes_from(0)
        .find(|index| Some(source.address(*index)) == address.as_ref());
    let Some(index) = index else {
        status.note = Some("not an endpoint in the current config".to_owned());
        return;
    };
    match source.tip(index).await {
        Ok(tip) if tip.is_fresh => {}
        // The operator's own nodes still report missing members.
        Err(ReadError::Deliver(DeliverError::Refused { status: 403 })) if has_own => {
            status.note = Some("not checked, because this identity may not read the channel".to_owned());
        }
        Err(error) if !error.is_not_found() => *status = NodeStatus::unreachable(&status.node, error.to_string()),
        Ok(_) | Err(_) => status.reasons.push(Reason {
            code: "not_ordering".to_owned(),
            message: format!(
                "the node is not ordering {}; next: check that the channel has a quorum, and notify the node's operator",
                source.channel()
            ),
            blocking: true,
        }),
    }
}
