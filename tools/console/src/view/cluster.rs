//! The nodes: their roles, heights, versions, disks and certificates, and the findings of `ordain doctor`.
//!
//! Heights and rates come from the blocks, so they are also known for Fabric's nodes. The rest needs the orderers' operations or
//! admin listeners; missing listeners are reported.

use std::time::{Duration, Instant, SystemTime};

use client::consenters::RunningNodes;
use client::diagnostics::{Code, Finding, Severity, certificates, channel, config, nodes};
use client::status::{ChannelStatus, ClusterStatus, NodeAccess, NodeStatus};
use configtx::Bundle;
use node_api::participation::{ChannelInfo, Status};
use sdk::blocks::Tip;
use sdk::deliver::DeliverService;
use sdk::participation::AdminError;
use sdk::tls::ClientTls;
use sdk::tls::expiry::in_configs;
use serde::Serialize;
use tokio::time::timeout;

use super::name;
use crate::app::App;
use crate::refusal::Refusal;

/// Lifetime of cached findings, which need a connection to each consenter. They end earlier if their [`Basis`] changes.
const FINDINGS_TTL: Duration = Duration::from_secs(30);
/// Timeout for querying the node's version. Short, because the page waits for it.
const VERSION_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClusterView {
    pub(crate) nodes: Vec<NodeView>,
    pub(crate) leader: Option<String>,
    rate: Option<RateView>,
    findings: Vec<FindingView>,
    pub(crate) missing_listeners: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct NodeView {
    pub(crate) address: String,
    pub(crate) answers: bool,
    pub(crate) height: Option<u64>,
    pub(crate) role: Option<String>,
    /// Number of blocks by which this node lags behind the most advanced node.
    pub(crate) lag: Option<u64>,
    /// Describes a problem or missing information.
    pub(crate) text: Option<String>,
    version: Option<String>,
    disks: Vec<DiskView>,
    certificates: Vec<CertificateView>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct DiskView {
    purpose: String,
    free_bytes: u64,
    total_bytes: u64,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct CertificateView {
    purpose: String,
    not_after: String,
    days_left: i64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RateView {
    per_second: f64,
    blocks: usize,
}

#[derive(Clone, Debug, Serialize)]
struct FindingView {
    severity: &'static str,
    text: String,
    next: Option<String>,
    /// The text of the finding of which this one is a consequence.
    cause: Option<String>,
}

/// Cached findings about the config.
#[derive(Debug)]
pub(crate) struct Findings {
    at: Instant,
    basis: Basis,
    found: Vec<Finding>,
}

/// The number of the config block, and for each node whether it responds and whether it is ordering.
type Basis = (Option<u64>, Vec<Option<bool>>);

pub(crate) async fn cluster(app: &App) -> ClusterView {
    let ((addresses, responses), status) = tokio::join!(app.source.survey(), app.cluster_status());
    let ordering: Vec<_> = responses
        .iter()
        .map(|tip| Some(tip.as_ref().ok()?.is_fresh))
        .collect();
    // A channel that no node orders is not idle.
    let rate = app
        .rate
        .lock()
        .per_second(Instant::now())
        .filter(|_| ordering.contains(&Some(true)) && !app.live.borrow().is_stalled());
    let found = config_findings(app, ordering).await;
    let all = [nodes::findings(&status), found].concat();
    let mut findings: Vec<FindingView> = all.iter().filter_map(|finding| view(finding, &all)).collect();
    let channel = app.source.channel().as_str();
    let nodes = node_views(&addresses, &responses, &status, channel);
    findings.extend(unexplained_failures(&nodes, &findings));
    findings.sort_by_key(|finding| finding.severity != "error");
    ClusterView {
        nodes,
        leader: leader(&status, channel),
        rate: rate.map(|(per_second, blocks)| RateView { per_second, blocks }),
        findings,
        missing_listeners: missing_listeners(&app.nodes(), app.source.service),
    }
}

/// Reports each node that serves no blocks, unless a finding names it. The other checks cover only the consenters and
/// the nodes with listeners, and may be cached.
fn unexplained_failures(nodes: &[NodeView], findings: &[FindingView]) -> Vec<FindingView> {
    let is_named = |node: &NodeView| {
        findings
            .iter()
            .any(|finding| names_address(&finding.text, &node.address))
    };
    let failed = nodes.iter().filter(|node| !node.answers && !is_named(node));
    let report = |node: &NodeView| FindingView {
        severity: "warning",
        text: format!("{}: it does not serve this channel's blocks", node.address),
        next: Some(
            "check the node, or remove it from the connection file if it has left the channel".to_owned(),
        ),
        cause: None,
    };
    failed.map(report).collect()
}

/// Whether `address` is a whole word of `text`, apart from the punctuation of the sentence.
fn names_address(text: &str, address: &str) -> bool {
    text.split_whitespace()
        .any(|word| word.trim_matches(['(', ')', ',', ';', ':', '.']) == address)
}

fn view(finding: &Finding, all: &[Finding]) -> Option<FindingView> {
    let severity = match finding.severity {
        Severity::Ok => return None,
        Severity::Warning => "warning",
        Severity::Problem => "error",
    };
    let text = |finding: &Finding| format!("{}: {}", finding.place, finding.what);
    Some(FindingView {
        severity,
        text: text(finding),
        cause: finding.cause(all).map(text),
        next: finding.next.clone(),
    })
}

/// Checks all consenters, and caches the result for [`FINDINGS_TTL`].
async fn config_findings(app: &App, states: Vec<Option<bool>>) -> Vec<Finding> {
    let config = app.newest_config().await;
    let basis = (config.as_ref().ok().map(|(block, _)| *block), states);
    let mut known = app.findings.lock().await;
    let is_current = |known: &&Findings| known.basis == basis && known.at.elapsed() < FINDINGS_TTL;
    if let Some(Findings { found, .. }) = known.as_ref().filter(is_current) {
        return found.clone();
    }
    let found = async { examine(app, &config?.1).await }
        .await
        .unwrap_or_else(|refusal| {
            let finding = Finding::warning(
                Code::ConfigUnavailable,
                "the consenters were not checked",
                refusal.error,
            );
            vec![finding.with_next(refusal.next)]
        });
    *known = Some(Findings {
        at: Instant::now(),
        basis,
        found: found.clone(),
    });
    found
}

async fn examine(app: &App, config: &Bundle) -> Result<Vec<Finding>, Refusal> {
    let tls = app.listeners.read().orderer_tls.clone();
    let tls = match tls {
        Some(tls) => tls,
        None => ClientTls::for_authorities([], None).map_err(Refusal::unreadable)?,
    };
    let mut findings =
        channel::findings(config, &tls, SystemTime::now(), &[], &RunningNodes::default()).await;
    findings.extend(config::findings(config));
    let relied_on = [app.source.certificates(), in_configs([config.named_msps()])].concat();
    findings.extend(certificates::findings(&relied_on, &[], SystemTime::now()));
    Ok(findings)
}

/// Returns the status of the channel on a node.
fn channel_status<'a>(node: &'a NodeStatus, channel: &str) -> Option<&'a ChannelStatus> {
    node.channels
        .iter()
        .find(|status| status.report.info.name == channel)
}

fn node_views(
    addresses: &[String],
    responses: &[Result<Tip, String>],
    status: &ClusterStatus,
    channel: &str,
) -> Vec<NodeView> {
    let heights = responses.iter().flatten().map(|newest| newest.height);
    let highest = heights.max().unwrap_or_default();
    let nodes = addresses.iter().zip(responses).map(|(address, response)| {
        let node = status.nodes.iter().find(|node| node.node == *address);
        let reported = node.and_then(|node| channel_status(node, channel));
        let disks = node.iter().flat_map(|node| &node.disks).map(|disk| DiskView {
            purpose: name(&disk.purpose),
            free_bytes: disk.free_bytes,
            total_bytes: disk.total_bytes,
        });
        let certificates = node
            .iter()
            .flat_map(|node| &node.certificates)
            .map(|certificate| CertificateView {
                purpose: name(&certificate.purpose),
                not_after: name(&certificate.not_after),
                days_left: certificate.days_left,
            });
        let height = response.as_ref().ok().map(|newest| newest.height);
        NodeView {
            address: address.clone(),
            answers: response.is_ok(),
            height,
            version: node.and_then(|node| node.version.as_deref()).map(name),
            disks: disks.collect(),
            certificates: certificates.collect(),
            role: reported.map(|status| role(&status.report.info)),
            lag: height.map(|height| highest - height),
            text: match response {
                Err(error) => Some(name(error)),
                Ok(newest) if !newest.is_fresh => Some("Not currently ordering this channel.".to_owned()),
                Ok(_) => None,
            },
        }
    });
    nodes.collect()
}

fn role(info: &ChannelInfo) -> String {
    let leads = info
        .consensus
        .as_ref()
        .is_some_and(|consensus| consensus.leader == consensus.id);
    if leads && info.status == Status::Active {
        "leader".to_owned()
    } else {
        name(info.consensus_relation.as_str())
    }
}

/// Returns the leader of the newest term. Fabric's orderers do not report a leader.
fn leader(status: &ClusterStatus, channel: &str) -> Option<String> {
    let channels = status
        .nodes
        .iter()
        .filter_map(|node| channel_status(node, channel));
    let reported = channels.filter_map(|status| status.report.info.consensus.as_ref());
    let newest = reported
        .filter(|consensus| consensus.leader != 0)
        .max_by_key(|consensus| consensus.term)?;
    Some(name(&newest.name(newest.leader)))
}

fn missing_listeners(nodes: &[NodeAccess], service: DeliverService) -> Vec<String> {
    if service == DeliverService::Peer {
        let text = "Blocks are read from peers. To see the orderers' roles, disks and certificates, start the console \
                    with a connection file and without --peer.";
        return vec![text.to_owned()];
    }
    let missing = nodes.iter().filter_map(|node| match (&node.operations, &node.admin) {
        (Some(_), _) => None,
        (None, Some(_)) => Some(format!(
            "{}: no operations listener is configured, so disk, certificate and clock status is unavailable. \
             Add \"operations\" to the connection file.",
            node.name
        )),
        // The node belongs to another organisation.
        (None, None) if nodes.iter().any(NodeAccess::has_listener) => None,
        (None, None) => Some(format!(
            "{}: neither an operations nor an admin listener is configured, so its role and health are unknown. Add \
             \"operations\" or \"admin\" to the connection file.",
            node.name
        )),
    });
    missing.collect()
}

/// Returns the orderers' implementation and version, if the first one responds in time.
pub(crate) async fn program(app: &App) -> Option<String> {
    let operations = app.nodes().into_iter().find_map(|node| node.operations)?;
    let ask = async {
        match operations.readiness().await {
            Ok(readiness) => Some(format!("Ordain {}", name(&readiness.version))),
            // Fabric's orderers have no such path.
            Err(AdminError::Refused { status: 404, .. }) => {
                let version = operations.version().await.ok()?.version;
                Some(format!("Fabric {}", name(&version)))
            }
            Err(_) => None,
        }
    };
    timeout(VERSION_TIMEOUT, ask).await.ok()?
}

#[cfg(test)]
mod tests {
    use client::status::Verdict;

    use super::*;

    #[test]
    fn heights_and_lags_need_no_listener() {
        let addresses = ["a:1", "b:1", "c:1"].map(str::to_owned);
        let newest = |is_fresh, height| Ok(Tip { is_fresh, height });
        let responses = [newest(true, 7), newest(false, 5), Err("refused".to_owned())];
        let status = ClusterStatus {
            verdict: Verdict::Well,
            nodes: Vec::new(),
            missing_channel: None,
        };
        let views = node_views(&addresses, &responses, &status, "test");
        let reported: Vec<_> = views
            .iter()
            .map(|node| (node.answers, node.height, node.lag))
            .collect();
        assert_eq!(
            reported,
            [
                (true, Some(7), Some(0)),
                (true, Some(5), Some(2)),
                (false, None, None)
            ]
        );
        assert_eq!(views[0].text, None);
        assert!(views[1].text.is_some() && views[2].text.as_deref() == Some("refused"));
        assert_eq!(leader(&status, "test"), None);

        let findings = unexplained_failures(&views, &[]);
        assert!(
            findings.len() == 1 && findings[0].text.starts_with("c:1: "),
            "{findings:?}"
        );
        assert!(unexplained_failures(&views, &findings).is_empty());
    }

    #[test]
    fn finding_about_a_longer_address_does_not_hide_a_failure() {
        let status = ClusterStatus {
            verdict: Verdict::Well,
            nodes: Vec::new(),
            missing_channel: None,
        };
        for (address, text, is_named) in [
            ("host:705", "node host:7050: down", false),
            ("o1:7050", "node foo1:7050: down", false),
            ("o1:7050", "node east.o1:7050: down", false),
            ("o1:7050", "node east-o1:7050: down", false),
            ("o1:7050", "node o1:7050: down", true),
            ("o1:7050", "consenter o1:7050 of test: down", true),
            ("o1:7050", "channel test: no response (o1:7050, o2:7050)", true),
            ("[::1]:7050", "node [::1]:7050: down", true),
        ] {
            let nodes = node_views(
                &[address.to_owned()],
                &[Err("refused".to_owned())],
                &status,
                "test",
            );
            let finding = FindingView {
                severity: "error",
                text: text.to_owned(),
                next: None,
                cause: None,
            };
            let added = unexplained_failures(&nodes, &[finding]);
            assert_eq!(added.is_empty(), is_named, "{address} in {text}");
        }
    }

    #[test]
    fn missing_listeners_are_reported() {
        let node = NodeAccess {
            name: "a:1".to_owned(),
            operations: None,
            admin: None,
        };
        let missing = missing_listeners(&[node], DeliverService::Orderer);
        assert!(missing[0].starts_with("a:1: neither"), "{missing:?}");
    }
}
