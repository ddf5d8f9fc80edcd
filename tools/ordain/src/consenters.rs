//! Compares consenters, queries the running ones, and explains why a change to the consenters is refused.

use client::config_update::UpdateEnvelope;
use client::consenters::{RunningNodes, UpdateError};
use configtx::Bundle;
use configtx::validator::consenters::{ConsenterError, address, entries, has_same_key};
use protos::wire::common::Consenter;
use sdk::ConnectionFile;
use sdk::connection::Target;
use sdk::tls::ClientTls;

use crate::connect::silence::is_silent;
use crate::connect::{is_same_address, tls_for};
use crate::lookup::channels::{detect_silence, responsive_listeners};
use crate::nodes::Nodes;
use crate::{Failure, admin_tls};

/// Returns the config that results from `update`, or `None` if it is invalid; the node then reports the reason.
pub(crate) fn applied(current: &Bundle, update: &UpdateEnvelope) -> Option<Bundle> {
    Bundle::new(current.channel_id().clone(), update.applied_to(current).ok()?).ok()
}

/// BFT members recognise each other by their enrolment keys, and Raft members by their TLS keys. A renewal changes neither.
pub(crate) fn is_same_node(one: &Consenter, other: &Consenter) -> bool {
    if !one.identity.is_empty() && !other.identity.is_empty() {
        return has_same_key(&one.identity, &other.identity);
    }
    has_same_key(&one.client_tls_cert, &other.client_tls_cert)
        || has_same_key(&one.server_tls_cert, &other.server_tls_cert)
}

pub(crate) fn is_at_same_address(one: &Consenter, other: &Consenter) -> bool {
    is_same_address(&address(one), &address(other))
}

pub(crate) fn is_same_consenter(one: &Consenter, other: &Consenter) -> bool {
    is_at_same_address(one, other) && is_same_node(one, other)
}

/// Returns the consenters of `config` that `other` lacks, or has at another address.
pub(crate) fn only_in(config: &Bundle, other: &Bundle) -> Vec<Consenter> {
    let (mut own, others) = (entries(config), entries(other));
    own.retain(|entry| !others.iter().any(|other| is_same_consenter(entry, other)));
    own
}

/// Returns the reachable nodes among those in the connection file and the consenters in both configs.
pub(crate) async fn survey(
    file: &ConnectionFile,
    current: &Bundle,
    new: &Bundle,
) -> Result<RunningNodes, Failure> {
    let listed = file.orderers.iter().map(|node| node.address.clone());
    let consenters = [entries(current), entries(new)].concat();
    let mut addresses: Vec<_> = consenters.iter().map(address).chain(listed).collect();
    addresses.sort();
    addresses.dedup();
    let tls = client_tls(file)?;
    detect_silent_nodes(file, &addresses, new).await;
    // A running node that is silent at its address must still count as unreachable.
    let running = responsive_listeners(file).await;
    addresses.retain(|address| !is_silent(address) || running.iter().any(|(node, _)| node == address));
    let mut nodes = query_admin_listeners(file).await;
    nodes.dial(&addresses, new, &tls).await;
    Ok(nodes)
}

/// Returns the addresses in `config` at which a node responds to this host.
pub(crate) async fn running(file: &ConnectionFile, config: &Bundle) -> Result<Vec<String>, Failure> {
    let consenters = entries(config);
    let mut addresses: Vec<_> = consenters.iter().map(address).collect();
    detect_silent_nodes(file, &addresses, config).await;
    addresses.retain(|address| !is_silent(address));
    let mut nodes = RunningNodes::default();
    nodes.dial(&addresses, config, &client_tls(file)?).await;
    let found = consenters.iter().filter(|entry| nodes.of(entry).is_some());
    Ok(found.map(address).collect())
}

async fn detect_silent_nodes(file: &ConnectionFile, addresses: &[String], config: &Bundle) {
    let target = |address: &String| {
        Some(Target {
            address: address.parse().ok()?,
            tls: tls_for(file, config).ok()?,
        })
    };
    detect_silence(file, addresses.iter().filter_map(target).collect()).await;
}

fn client_tls(file: &ConnectionFile) -> Result<ClientTls, Failure> {
    match &file.tls {
        Some(files) => Ok(files.load()?),
        None => ClientTls::for_authorities([], None).map_err(Failure::new),
    }
}

/// Queries the nodes in the connection file for their keys. Config commands do not require access to admin listeners,
/// so a listener with unusable settings is treated as unresponsive.
pub(crate) async fn query_admin_listeners(file: &ConnectionFile) -> RunningNodes {
    let file = ConnectionFile {
        admin_tls: admin_tls::resolve(file, None).await.unwrap_or_default(),
        operations_tls: None,
        ..file.clone()
    };
    let mut nodes = Nodes::from_file(&file).map_or_default(|nodes| nodes.access);
    nodes.retain(|node| !node.admin.as_ref().is_some_and(|admin| is_silent(admin.url())));
    RunningNodes::ask(&nodes).await
}

pub(crate) fn refusal(error: &UpdateError) -> Failure {
    Failure::new(error).hint(match error {
        UpdateError::Host(_) => {
            "specify the address that the other consenters will use, or have a certificate issued for that \
             address; ordain network add-node does both for a new node"
        }
        UpdateError::BlockValidation => "recreate the update with ordain config diff, which derives the policy",
        UpdateError::Address { .. } => {
            "this consenter is required for a quorum; check its address. If the address is correct, run the \
             command from a host that can reach the consenter"
        }
        UpdateError::Mismatch(_) => {
            "check the address and the certificate files. To change a node's keys, replace the key files and \
             run ordain config rotate"
        }
        UpdateError::Invalid(ConsenterError::NoQuorum { first, .. }) if first.problem.is_revocation() => {
            "the config still has the revoked certificate. If the node has a renewed one, first run ordain config \
             replace-consenter NODE NODE --identity MSPID:NEW.pem; otherwise replace the node first"
        }
        _ => {
            "each consenter needs an enrolment certificate (msp/signcerts) and a TLS certificate from the CAs of an orderer \
             organisation. Add a new CA first (ordain config set-org-msp), and remove a CA or an organisation only when no \
             consenter uses it"
        }
    })
}
