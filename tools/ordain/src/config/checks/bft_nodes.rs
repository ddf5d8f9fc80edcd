//! Checks that the running nodes are ready for a migration to BFT.

use std::time::Duration;

use client::consenters::{RunningNode, RunningNodes};
use configtx::Bundle;
use configtx::validator::consenters::{address, quorum};
use protos::wire::common::Consenter;
use sdk::ConnectionFile;

use super::votes::Evidence;
use crate::connect::wait_for;
use crate::lookup::session::Session;
use crate::survey::Survey;
use crate::warnings::warn_once;
use crate::{Failure, consenters};

pub(crate) const LIST_ADMIN: &str = "list its admin listener in the connection file";

/// With a `session`, the nodes' newest blocks also show their identities.
pub(crate) async fn survey(
    file: &ConnectionFile,
    session: Option<&Session>,
    current: &Bundle,
) -> Result<RunningNodes, Failure> {
    let mut nodes = consenters::survey(file, current, current).await?;
    if let Some(session) = session {
        let tls = crate::connect::tls_for(file, current)?;
        let newest = session.config().await?.newest;
        nodes.read_signers(tls.as_ref(), &session.signer, newest).await;
    }
    Ok(nodes)
}

/// Returns the node of a consenter. Fails if the node is not ready for the migration.
pub(crate) fn require_running<'a>(
    nodes: &'a RunningNodes,
    entry: &Consenter,
    current: &Bundle,
) -> Result<&'a RunningNode, Failure> {
    let (address, channel) = (address(entry), current.channel_id());
    let Some(node) = nodes.of(entry) else {
        return Err(Failure::new(format!(
            "consenter {address} cannot be reached; the migration requires all consenters to be reachable"
        ))
        .hint(format!(
            "start the node, or remove it (ordain config remove-consenter). If it is already running, {LIST_ADMIN}"
        )));
    };
    match node.keys() {
        Some(keys) if keys.has_new_enrolment_key || keys.has_new_tls_key => Err(Failure::new(format!(
            "consenter {address} has new keys that are not yet in use"
        ))
        .hint("run ordain config rotate first")),
        Some(keys) if keys.channels.iter().all(|listed| listed.name != channel.as_str()) => Err(
            Failure::new(format!("consenter {address} is not ordering channel {channel}")).hint(
                "join the node to the channel (ordain channel join), and wait until ordain status shows no lag",
            ),
        ),
        _ => Ok(node),
    }
}

/// Fails if `next` migrates the channel to BFT, and a node is not ready or too few identities can be verified.
pub(crate) async fn require_ready(
    file: &ConnectionFile,
    session: Option<&Session>,
    current: &Bundle,
    next: &Bundle,
    evidence: Evidence,
) -> Result<(), Failure> {
    let orderer = next.orderer();
    if current.orderer().is_bft() || !orderer.is_bft() {
        return Ok(());
    }
    let nodes = survey(file, session, current).await?;
    let mut unverified = Vec::new();
    for entry in &orderer.consenters {
        let node = match require_running(&nodes, entry, current) {
            Err(unreachable) if nodes.of(entry).is_none() => {
                evidence.report_missing(current.channel_id(), unreachable)?;
                continue;
            }
            node => node?,
        };
        // A genesis block has no signer. The block that starts maintenance mode does have a signer, which is checked
        // before the consensus type changes.
        if node.enrolment().is_none() && !node.serves_blocks() {
            unverified.push(address(entry));
        }
    }
    let members = orderer.consenters.len();
    if !unverified.is_empty() {
        let what = format!(
            "cannot verify the identities of {} by querying their nodes",
            unverified.join(", ")
        );
        if members - unverified.len() < quorum(next) {
            let advice = "list their admin listeners or client addresses in the connection file";
            return evidence.report_missing(current.channel_id(), Failure::new(what).hint(advice));
        }
        warn_once(current.channel_id(), &[what]);
    }
    Ok(())
}

/// Waits until no consenter reports a saved envelope that BFT would reject, although its client has received `SUCCESS`.
pub(crate) async fn require_fit_envelopes(
    file: &ConnectionFile,
    current: &Bundle,
    timeout: Duration,
) -> Result<(), Failure> {
    let survey = Survey::new(file, current.channel_id()).await;
    let check = async || {
        let reports = survey.reports().await;
        for report in reports.nodes.iter().filter(|report| report.role.is_consenter()) {
            let saved = report
                .info
                .as_ref()
                .and_then(|info| info.saved_envelopes.as_ref());
            if let Some(saved) = saved.filter(|saved| saved.unfit_for_bft > 0) {
                return Err(format!(
                    "{} has acknowledged {} of them, and BFT cannot order that type",
                    report.node, saved.unfit_for_bft
                ));
            }
        }
        Ok(())
    };
    let waited = wait_for("envelopes of type MESSAGE to be ordered", timeout, check).await;
    waited.map_err(|failure| {
        failure.hint(
            "stop the clients that send this type, let the channel order their envelopes outside maintenance mode, and \
             repeat the command",
        )
    })
}
