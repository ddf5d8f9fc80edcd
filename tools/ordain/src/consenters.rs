//! Queries the running consenters, and explains why a change to the consenters is refused.

use client::ConnectionFile;
use client::config_update::UpdateEnvelope;
use client::consenters::{RunningNodes, UpdateError};
use client::tls::ClientTls;
use configtx::Bundle;
use configtx::validator::consenters::{address, entries};

use crate::nodes::Nodes;
use crate::{Failure, admin_tls};

/// Returns the config that results from `update`, or `None` if it is invalid; the node then reports the reason.
pub(crate) fn applied(current: &Bundle, update: &UpdateEnvelope) -> Option<Bundle> {
    Bundle::new(current.channel_id().clone(), update.applied_to(current).ok()?).ok()
}

/// Returns the reachable nodes among those in the connection file and the consenters in both configs.
pub(crate) async fn survey(
    file: &ConnectionFile,
    current: &Bundle,
    new: &Bundle,
) -> Result<RunningNodes, Failure> {
    let mut nodes = query_admin_listeners(file).await;
    let listed = file.orderers.iter().map(|node| node.address.clone());
    let consenters = [entries(current), entries(new)].concat();
    let mut addresses: Vec<_> = consenters.iter().map(address).chain(listed).collect();
    addresses.sort();
    addresses.dedup();
    let tls = match &file.tls {
        Some(files) => files.load()?,
        None => ClientTls::for_authorities([], None).map_err(Failure::new)?,
    };
    nodes.dial(&addresses, new, &tls).await;
    Ok(nodes)
}

/// Queries the nodes in the connection file for their keys. Config commands do not require access to admin listeners,
/// so a listener with unusable settings is treated as unresponsive.
pub(crate) async fn query_admin_listeners(file: &ConnectionFile) -> RunningNodes {
    let file = ConnectionFile {
        admin_tls: admin_tls::resolve(file, None).await.unwrap_or_default(),
        operations_tls: None,
        ..file.clone()
    };
    match Nodes::from_file(&file) {
        Ok(nodes) => RunningNodes::ask(&nodes.access).await,
        Err(_) => RunningNodes::default(),
    }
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
        _ => {
            "each consenter needs an enrolment certificate (msp/signcerts) and a TLS certificate from the CAs of an orderer \
             organisation. Add a new CA first (ordain config set-org-msp), and remove a CA or an organisation only when no \
             consenter uses it"
        }
    })
}
