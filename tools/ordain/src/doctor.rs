//! `ordain doctor`

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use client::consenters::RunningNodes;
use client::diagnostics::throughput::Activity;
use client::diagnostics::{Code, Diagnosis, Finding, certificates, channel, config, nodes};
use client::envelope::EnvelopeSigner;
use client::participation::BlockChoice;
use client::status::{ClusterStatus, EXTERNAL, NodeAccess};
use client::tls::ClientTls;
use client::tls::expiry::{ExpiringCertificate, Role, in_configs};
use client::{ConnectionFile, config_update};
use configtx::Bundle;
use configtx::consensus_metadata::SOLO;
use futures::future::join_all;
use protos::ChannelId;

use crate::connect::Wait;
use crate::lookup::verified_config::config_from_founders;
use crate::nodes::{Nodes, NodesArgs};
use crate::table::has_colors;
use crate::{Failure, output};

/// How long a node may take to deliver a config.
const CONFIG_TIMEOUT: Duration = Duration::from_secs(8);

/// Diagnose a cluster in more depth than status, and suggest fixes.
///
/// Checks the nodes remotely, as an operator or a peer sees them: readiness (/readyz), clocks and versions. For each
/// channel, checks that the consenters are reachable; that their TLS certificates are valid, trusted, listed in the
/// config and not about to expire; that BFT identities are valid and match the nodes; and that there is a quorum. The
/// command changes no node or channel. Run orderer doctor on a node's own machine to check its files, ports and settings.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain doctor -c ordain-quickstart/connection.json
  ordain doctor -c connection.json --json | jq -r '.findings[] | select(.severity != \"ok\") | .what'
  ordain doctor --operations node1:8443 --admin node1:9443 --ca tlsca.pem --client-cert a.crt --client-key a.key

Exit status: 0 no problems; 1 the check failed; 2 invalid command line; 3 problems or warnings.")]
pub(super) struct Args {
    #[command(flatten)]
    nodes: NodesArgs,
    /// Print all findings as one JSON object.
    #[arg(long)]
    json: bool,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let options = self.nodes.file_options();
        let nodes = self.nodes.resolve().await?;
        let diagnosis = Wait::default()
            .until("responses from all nodes", examine(&nodes, &options))
            .await??;
        if self.json {
            output::json(&diagnosis)?;
        } else {
            output::text(diagnosis.text(has_colors()))?;
        }
        if diagnosis.is_well() {
            Ok(())
        } else {
            Err(Failure::problems_found())
        }
    }
}

/// Runs all checks. `options` are the flags that specify the connection file, which are included in the advice.
async fn examine(nodes: &Nodes, options: &str) -> Result<Diagnosis, Failure> {
    let status = nodes.status().await;
    // Expired CAs and the causes of forks come first, since the nodes report only their effects.
    let mut findings = Vec::from_iter(check_own_ca(&nodes.certificates(), SystemTime::now()));
    let (solo, of_configs) = check_channels(nodes, &status).await?;
    findings.extend(solo);
    findings.extend(nodes::findings(&status));
    let missing = status.missing_channel.iter();
    findings.extend(missing.map(|name| {
        let location = format!("channel {name}");
        Finding::problem(Code::ChannelMissing, location, "no node has joined the channel")
            .with_next(nodes.join_command(options))
    }));
    findings.extend(of_configs);
    Ok(Diagnosis { findings })
}

/// Reports solo channels that exist on several nodes, and checks each channel using the newest config from any node.
async fn check_channels(
    nodes: &Nodes,
    status: &ClusterStatus,
) -> Result<(Vec<Finding>, Vec<Finding>), Failure> {
    let anonymous = ClientTls::for_authorities([], None).map_err(Failure::new)?;
    let tls = nodes.tls.as_ref().unwrap_or(&anonymous);
    let file = nodes.file.as_ref();
    let reachable = nodes
        .access
        .iter()
        .zip(&status.nodes)
        .filter(|(_, node)| node.answered());
    let activity = join_all(
        reachable
            .clone()
            .map(|(access, node)| Activity::measure(access, node)),
    );
    let reachable: Vec<_> = reachable.map(|(access, _)| access.clone()).collect();
    let (running, activity) = tokio::join!(RunningNodes::ask(&reachable), activity);
    let expiring = nodes::expiring(status);
    let mut solo = Vec::new();
    let mut findings = Vec::new();
    let mut relied_on = nodes.certificates();
    let mut channels = by_channel(&nodes.access, status);
    if let Some(file) = file.filter(|_| status.nodes.iter().any(|node| node.state == EXTERNAL)) {
        channels.entry(file.channel.clone()).or_default();
    }
    for (name, nodes) in channels {
        match newest_config(&name, &nodes, file).await {
            Ok(config) => {
                relied_on.extend(in_configs([&config]));
                findings.extend(check_system_channel(&config, status));
                solo.extend(check_solo(&config, &nodes));
                findings
                    .extend(channel::findings(&config, tls, SystemTime::now(), &expiring, &running).await);
                let failover = super::failover_check::finding(file, &config, &findings).await;
                findings.extend(failover);
                findings.extend(config::findings(&config));
                findings.extend(activity.iter().flatten().find_map(|node| node.finding(&config)));
            }
            Err(reason) => findings.push(Finding::warning(
                Code::ConfigUnavailable,
                format!("channel {name}"),
                format!("cannot fetch the channel config, so the consenters were not checked: {reason}"),
            )),
        }
    }
    findings.extend(certificates::findings(&relied_on, &expiring, SystemTime::now()));
    Ok((solo, findings))
}

/// Reports a CA that has expired together with one of the operator's certificates, which therefore cannot be renewed alone.
fn check_own_ca(all: &[ExpiringCertificate], now: SystemTime) -> Option<Finding> {
    let mut expired = all.iter().filter(|one| one.remaining(now).is_none());
    let ca = expired.clone().find(|one| one.role == Role::Authority)?;
    if !expired.any(|one| one.role.is_own()) {
        return None;
    }
    let location = &ca.location;
    let what = format!("the CA in {location} has expired, so renew it before its certificates");
    Some(Finding::problem(Code::CertificateValidity, "certificates", what).with_next(ca.role.advice()))
}

/// Reports nodes that lack the system channel, and therefore learn of no new channel.
fn check_system_channel(config: &Bundle, status: &ClusterStatus) -> Option<Finding> {
    let name = config.channel_id().as_str();
    let lacking = status.nodes.iter().filter(|node| {
        !node.channels.is_empty() && node.channels.iter().all(|channel| channel.said.info.name != name)
    });
    let lacking: Vec<_> = lacking.map(|node| node.node.as_str()).collect();
    if !config.has_consortiums() || lacking.is_empty() {
        return None;
    }
    let what = format!("the system channel is missing on {}", lacking.join(", "));
    let next = "give it to all nodes, or remove it from all; see docs/operating/system-channel.md";
    Some(Finding::warning(Code::ChannelMissing, format!("channel {name}"), what).with_next(next))
}

/// Reports a problem if a solo channel exists on several `nodes`.
fn check_solo(config: &Bundle, nodes: &[&NodeAccess]) -> Option<Finding> {
    (config.orderer().consensus_type.kind == SOLO && nodes.len() > 1).then(|| {
        let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
        Finding::problem(
            Code::SoloOnSeveralNodes,
            format!("channel {}", config.channel_id()),
            format!(
                "this solo channel exists on {} nodes, and each orders a separate chain: {}",
                names.len(),
                names.join(", ")
            ),
        )
    })
}

/// Groups the nodes by channel, sorted by descending height.
fn by_channel<'a>(access: &'a [NodeAccess], status: &ClusterStatus) -> BTreeMap<String, Vec<&'a NodeAccess>> {
    let mut found: BTreeMap<String, Vec<(u64, &NodeAccess)>> = BTreeMap::new();
    for (node, access) in status.nodes.iter().zip(access) {
        for channel in &node.channels {
            let nodes = found.entry(channel.said.info.name.clone()).or_default();
            nodes.push((channel.lag, access));
        }
    }
    let sorted = |mut nodes: Vec<(u64, &'a NodeAccess)>| {
        nodes.sort_by_key(|(lag, _)| *lag);
        nodes.into_iter().map(|(_, access)| access).collect()
    };
    found
        .into_iter()
        .map(|(name, nodes)| (name, sorted(nodes)))
        .collect()
}

/// Fetches the config from the admin listener, or else through Deliver, because older Fabric orderers do not serve
/// blocks on the admin listener.
async fn newest_config(
    name: &str,
    nodes: &[&NodeAccess],
    file: Option<&ConnectionFile>,
) -> Result<Bundle, String> {
    let channel = ChannelId::parse(name).map_err(|error| error.to_string())?;
    let mut reason = "no admin listener is configured".to_owned();
    for admin in nodes.iter().filter_map(|node| node.admin.as_ref()) {
        match admin.block(&channel, BlockChoice::Config).await {
            Ok(block) => {
                let block = block.decode().map_err(|error| error.to_string())?;
                return Bundle::from_block(&block).map_err(|error| error.to_string());
            }
            Err(error) => reason = error.to_string(),
        }
    }
    let Some(file) = file else {
        return Err(reason);
    };
    let delivered = tokio::time::timeout(CONFIG_TIMEOUT, delivered_config(file, channel)).await;
    let delivered = delivered.unwrap_or_else(|_| Err(format!("no block received within {CONFIG_TIMEOUT:?}")));
    match delivered {
        Ok(config) => Ok(config),
        Err(error) => Box::pin(config_from_founders(&file.for_channel(name)))
            .await
            .ok_or_else(|| format!("{reason}; {error}")),
    }
}

async fn delivered_config(file: &ConnectionFile, channel: ChannelId) -> Result<Bundle, String> {
    let identity = file.signing_identity().map_err(|error| error.to_string())?;
    let signer = EnvelopeSigner::new(Arc::new(identity), channel);
    let targets = crate::connect::targets(&file.for_channel(signer.channel().as_str()))
        .await
        .map_err(|error| error.to_string())?;
    let reached = crate::connect::connect_to_read(&targets, &signer).await;
    let connection = reached.map_err(|failure| failure.to_string())?.connection;
    let fetched = config_update::newest_config(&connection, &signer).await;
    Ok(fetched.map_err(|error| error.to_string())?.bundle)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_ca_is_a_problem_only_with_an_expired_certificate() {
        let certificate = |role, not_after| ExpiringCertificate {
            role,
            location: String::new(),
            subject: String::new(),
            serial: String::new(),
            not_before: 0,
            not_after,
        };
        let advice = |own, ca| {
            let all = [
                certificate(Role::Enrollment, own),
                certificate(Role::Authority, ca),
            ];
            check_own_ca(&all, SystemTime::UNIX_EPOCH + Duration::from_secs(2))?.next
        };
        assert!(advice(1, 1).unwrap().contains("emergencies.md"));
        assert_eq!((advice(1, 3), advice(3, 1)), (None, None));
    }
}
