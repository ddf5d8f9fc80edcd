//! Describes the nodes of an operator who has no directory from `ordain network`.

use std::sync::Arc;

use client::genesis::{Member, MemberNode};
use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use futures::future::join_all;
use identity::Certificate;
use sdk::ConnectionFile;
use sdk::participation::AdminError;

use super::nodes::orderer_org;
use crate::Failure;
use crate::connect::includes;
use crate::lookup::channels::{in_time, listeners};
use crate::warnings::warn;

/// Returns the organisation of `file`, without CAs, and with the nodes whose admin listeners report their certificates.
pub(crate) async fn member(
    file: &ConnectionFile,
    configs: &[Arc<Bundle>],
    removed: &[String],
) -> Result<Member, Failure> {
    let msp_id = &file.identity.msp_id;
    if let Some(config) = configs
        .iter()
        .find(|config| orderer_org(config, msp_id).is_none())
    {
        return Err(Failure::new(format!(
            "{msp_id} is not an orderer organisation of channel {}",
            config.channel_id()
        ))
        .hint(
            "use a connection file with the identity of the nodes' administrator, or specify a member file",
        ));
    }
    let mut listed = listeners(file).await?;
    listed.retain(|(node, _)| !includes(removed, node));
    let requests = listed.iter().map(|(node, admin)| {
        in_time(node, async {
            match admin.keys().await {
                Err(AdminError::Refused { status: 404, .. }) => Ok(None),
                response => Ok(Some(response?)),
            }
        })
    });
    let mut nodes = Vec::new();
    for ((node, _), response) in listed.iter().zip(join_all(requests).await) {
        let is_consenter =
            |config: &Arc<Bundle>| includes(&entries(config).iter().map(address).collect::<Vec<_>>(), node);
        match response {
            Ok(Some(keys)) => {
                // One operator may run the nodes of several organisations.
                if let Some(tls) = keys.tls.filter(|_| keys.msp_id == *msp_id) {
                    let tls = Certificate::from_pem(tls.server.as_bytes())?;
                    let enrolment = Certificate::from_pem(keys.enrolment.as_bytes())?;
                    nodes.push(MemberNode::new(node.parse()?, &tls, &enrolment));
                }
            }
            _ if configs.iter().all(is_consenter) => {}
            Ok(None) => warn(&[format!(
                "{node} runs Fabric, which does not report its certificates, so it is not added to any channel; to add \
                 it, use ordain config add-consenter"
            )]),
            Err(cause) => {
                return Err(
                    Failure::new(format!("cannot get the certificates of {node}: {cause}"))
                        .hint(format!("start the node, or give it up with --remove {node}")),
                );
            }
        }
    }
    Ok(Member::new(msp_id.clone(), Vec::new(), Vec::new(), nodes))
}
