//! The status of other organisations' nodes, as any client of the channel sees it.

use std::collections::BTreeSet;

use configtx::validator::consenters::entries;
use configtx::{Bundle, bft};
use futures::future::join_all;
use node_api::participation::Relation;
use node_api::readiness::{NodeState, Reason, ReasonCode};
use sdk::blocks::{BlockSource, ReadError};
use sdk::deliver::{DeliverError, DeliverService};
use sdk::envelope::EnvelopeSigner;
use sdk::{Address, Target};

use super::{ClusterStatus, NodeAccess, NodeStatus, Verdict, maintenance, node_verdict};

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
                probes.push(probe(status, &source, signer, has_own));
            }
        }
        join_all(probes).await;
        self.verdict = self.nodes.iter().map(node_verdict).max().unwrap_or(Verdict::Well);
    }

    /// Returns the channels that the listed nodes only follow. A follower cannot tell an idle channel from a halted one.
    pub fn followed_channels(&self) -> BTreeSet<String> {
        let with_relation = |relation: Relation| -> BTreeSet<String> {
            let channels = self.nodes.iter().flat_map(|node| &node.channels);
            let matching = channels.filter(|channel| channel.report.info.consensus_relation == relation);
            matching.map(|channel| channel.report.info.name.clone()).collect()
        };
        &with_relation(Relation::Follower) - &with_relation(Relation::Consenter)
    }

    /// Reports a problem unless enough of the `endpoints` in `config` are ordering the signer's channel.
    pub async fn probe_quorum(&mut self, config: &Bundle, endpoints: &[Target], signer: &EnvelopeSigner) {
        let source = BlockSource::new(endpoints, signer.clone(), DeliverService::Orderer);
        let tips = join_all((0..endpoints.len()).map(|index| source.tip(index))).await;
        // This operator may have no route or no read access. A follower without any source reports that itself.
        if tips.iter().all(Result::is_err) {
            return;
        }
        let ordering = tips.iter().flatten().filter(|tip| tip.is_fresh).count();
        if ordering >= fresh_tips_needed(config).min(endpoints.len()) {
            return;
        }
        let message = format!(
            "the channel has no quorum: {ordering} of its {} endpoints are ordering; next: run ordain doctor, and \
             notify the consenters' operators",
            endpoints.len()
        );
        for node in &mut self.nodes {
            node.add_problem(signer.channel().as_str(), not_ordering(message.clone()));
        }
        self.verdict = self.verdict.max(Verdict::NotReady);
    }
}

/// Returns how many consenters must report a fresh tip to show that the channel can order.
pub fn fresh_tips_needed(config: &Bundle) -> usize {
    match entries(config).len() {
        consenters if config.orderer().has_signature_quorum() => bft::quorum(consenters),
        // A Raft node reports a missing leader only in a larger cluster (`docs/spec/behaviour.md` §5.8).
        2 => 2,
        _ => 1,
    }
}

async fn probe(status: &mut NodeStatus, source: &BlockSource, signer: &EnvelopeSigner, has_own: bool) {
    *status = NodeStatus::new(&status.node, NodeState::External);
    let address = status.node.parse::<Address>().ok();
    let index = source
        .nodes_from(0)
        .find(|index| Some(source.address(*index)) == address.as_ref());
    let Some(index) = index else {
        status.note = Some("not an endpoint in the current config".to_owned());
        return;
    };
    let tip = source.tip(index).await;
    let is_denied = matches!(
        tip,
        Err(ReadError::Deliver(DeliverError::Refused { status: 403 }))
    );
    if !has_own && (tip.is_ok() || is_denied) {
        status
            .reasons
            .extend(maintenance::external_warning(source, index, signer).await);
    }
    match tip {
        Ok(tip) if tip.is_fresh => {}
        // The operator's own nodes still report missing members, and maintenance mode explains a denial.
        Err(_) if is_denied && (has_own || !status.reasons.is_empty()) => {
            status.note = Some("not checked, because this identity may not read the channel".to_owned());
        }
        Err(error) if !error.is_not_found() => *status = NodeStatus::unreachable(&status.node, error.to_string()),
        Ok(_) | Err(_) => status.reasons.push(not_ordering(format!(
            "the node is not ordering {}; next: check that the channel has a quorum, and notify the node's operator",
            source.channel()
        ))),
    }
}

fn not_ordering(message: String) -> Reason {
    Reason::blocking(ReasonCode::NotOrdering, message)
}
