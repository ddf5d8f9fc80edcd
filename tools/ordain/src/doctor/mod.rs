//! `ordain doctor`

mod administrators;
mod endpoints;
mod failover;
mod history;
mod node_certificates;
mod timeouts;
mod users;
mod writers;

use std::time::SystemTime;

use client::consenters::RunningNodes;
use client::diagnostics::throughput::Activity;
use client::diagnostics::{Code, Diagnosis, Finding, certificates, channel, config, nodes};
use client::status::{ClusterStatus, NodeAccess};
use configtx::Bundle;
use configtx::consensus_metadata::SOLO;
use futures::future::join_all;
use node_api::readiness::NodeState;
use sdk::tls::ClientTls;
use sdk::tls::expiry::{ExpiringCertificate, Role, in_configs};

use crate::connect::Wait;
use crate::health::{self, by_channel, newest_config};
use crate::nodes::{Nodes, NodesArgs};
use crate::table::has_colors;
use crate::{Failure, output};

/// Diagnose a cluster in more depth than status, and suggest fixes.
///
/// Checks the nodes remotely, as an operator or a peer sees them: readiness (/readyz), clocks and versions. For each
/// channel, checks that the consenters are reachable; that their TLS certificates are valid, trusted, listed in the
/// config and not about to expire; that BFT identities are valid and match the nodes; that there is a quorum; that
/// each published endpoint serves blocks; that maintenance mode is off; that old blocks have more than one copy; and that the connection file's administrators can
/// sign. In an organisation's directory, also checks its users' certificates. The command changes no node or channel.
/// Run orderer doctor on a node's own machine to check its files, ports and settings.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain doctor -c ordain-quickstart/connection.json
  ordain doctor -c connection.json --json \\
      | jq -r '.findings[] | select(.severity != \"ok\") | .what'
  ordain doctor --operations node1:8443 --admin node1:9443 --ca tlsca.pem \\
      --client-cert a.crt --client-key a.key

Exit status: 0 no problems; 1 the check failed; 2 invalid command line; 3 problems or warnings.")]
pub(super) struct Args {
    /// Print all findings as one JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodesArgs,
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
            output::bytes(diagnosis.text(has_colors()).as_bytes())?;
        }
        if diagnosis.is_healthy() {
            Ok(())
        } else {
            Err(Failure::problems_found())
        }
    }
}

/// Runs all checks. `options` are the flags that specify the connection file, which are included in the advice.
async fn examine(nodes: &Nodes, options: &str) -> Result<Diagnosis, Failure> {
    let status = health::status(nodes).await;
    // Expired CAs and the causes of forks come first, since the nodes report only their effects.
    let mut findings = Vec::from_iter(check_own_ca(&nodes.certificates(), SystemTime::now()));
    let (solo, of_configs) = check_channels(nodes, &status, options).await?;
    findings.extend(solo);
    findings.extend(nodes::findings(&status));
    let missing = status.missing_channel.iter();
    findings.extend(missing.map(|name| {
        let location = format!("channel {name}");
        Finding::problem(Code::ChannelMissing, location, "no node has joined the channel")
            .with_next(nodes.missing_channel_advice(options))
    }));
    findings.extend(of_configs);
    Ok(Diagnosis { findings })
}

/// Reports solo channels that exist on several nodes, and checks each channel using the newest config from any node.
async fn check_channels(
    nodes: &Nodes,
    status: &ClusterStatus,
    options: &str,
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
    let signers = file.map_or_default(administrators::signers);
    let mut channels = by_channel(&nodes.access, status);
    if let Some(file) = file.filter(|_| status.nodes.iter().any(|node| node.state == NodeState::External)) {
        channels.entry(file.channel.clone()).or_default();
    }
    for (name, nodes) in channels {
        match newest_config(&name, &nodes, file).await {
            Ok(config) => {
                relied_on.extend(in_configs([config.named_msps()]));
                findings.extend(check_system_channel(&config, status));
                solo.extend(check_solo(&config, &nodes));
                findings
                    .extend(channel::findings(&config, tls, SystemTime::now(), &expiring, &running).await);
                let failover = failover::finding(file, &config, &findings).await;
                findings.extend(failover);
                let endpoints = Box::pin(endpoints::findings(file, &config, &findings)).await;
                findings.extend(endpoints);
                findings.extend(config::findings(&config));
                findings.extend(writers::findings(&config, options));
                findings.extend(timeouts::finding(&config));
                findings.extend(administrators::findings(&signers, &config));
                findings.extend(file.and_then(|file| users::revoked_identity(file, &config)));
                findings.extend(Box::pin(history::finding(file, &config, status)).await);
                findings.extend(activity.iter().flatten().find_map(|node| node.finding(&config)));
            }
            Err(reason) => findings.push(Finding::warning(
                Code::ConfigUnavailable,
                format!("channel {name}"),
                format!("cannot fetch the channel config, so the consenters were not checked: {reason}"),
            )),
        }
    }
    findings.extend(node_certificates::findings(&status.nodes, &expiring));
    findings.extend(certificates::findings(&relied_on, &expiring, SystemTime::now()));
    findings.extend(
        file.into_iter()
            .flat_map(|file| users::expiry(file, &relied_on, SystemTime::now())),
    );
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
        !node.channels.is_empty()
            && node
                .channels
                .iter()
                .all(|channel| channel.report.info.name != name)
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
