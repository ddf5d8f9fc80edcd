//! Problems that nodes report, with advice, and differences between their clocks and versions.

use std::collections::BTreeMap;

use node_api::readiness::{Certificate, NodeState, Reason, ReasonCode};

use super::code::CERTIFICATE_RENEWAL;
use super::{Code, Finding, Severity};
use crate::status::{ChannelStatus, ClusterStatus, Implementation, NodeStatus};

const NOT_A_MEMBER: &str = "the channel does not accept this node's identity. If its organisation is not admitted yet, wait for the \
     admission; if it was removed, run ordain channel remove; otherwise check the node's enrolment certificate";
/// Clock skew above this value causes a warning. Such skew does not stop the cluster, but makes block times inexact.
const CLOCK_MS_FEW: i64 = 2_000;
/// Clock skew above this value makes requests fail. The time window for Deliver requests is 15 minutes by default.
const CLOCK_MS_MANY: i64 = 5 * 60 * 1000;

/// Returns all findings about the nodes.
pub fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let of_nodes = status.nodes.iter().flat_map(check_node);
    of_nodes
        .chain(differences(status))
        .chain(super::history::findings(status))
        .collect()
}

/// Returns findings about differences between the nodes' clocks and versions.
pub fn differences(status: &ClusterStatus) -> Vec<Finding> {
    let (clocks, versions) = (clocks(&status.nodes), versions(&status.nodes));
    clocks.into_iter().chain(versions).collect()
}

fn check_node(node: &NodeStatus) -> Vec<Finding> {
    let location = format!("node {}", node.node);
    let error = node.error.as_deref().unwrap_or("no response");
    if !node.answered() {
        return vec![
            Finding::problem(Code::NodeUnreachable, location, error).due_to(std::slice::from_ref(&node.node)),
        ];
    }
    let mut findings = Vec::new();
    if node.state == NodeState::Alive {
        let what = match &node.error {
            Some(error) => format!("the node is alive, but its channels cannot be listed: {error}"),
            None => "the node is alive, but its channels cannot be listed: no admin listener is specified"
                .to_owned(),
        };
        findings.push(Finding::warning(Code::AdminUnreachable, &location, what));
    } else if node.error.is_some() {
        findings.push(Finding::warning(Code::OperationsUnreachable, &location, error));
    }
    findings.extend(node.reasons.iter().map(|reason| of_reason(&location, reason)));
    for channel in &node.channels {
        let location = format!("channel {} at {}", channel.report.info.name, node.node);
        findings.extend(of_channel(&location, channel));
    }
    if findings.is_empty() && node.state == NodeState::External {
        let what = node
            .note
            .as_deref()
            .unwrap_or("serves the channel; only its own operator sees more");
        findings.push(Finding::ok(location, what));
    } else if findings.is_empty() {
        let channels = cli::output::counted(node.channels.len(), "channel");
        let unknown = node.note.as_ref().map(|text| format!("; {text}"));
        findings.push(Finding::ok(
            location,
            format!("ready, with {channels}{}", unknown.unwrap_or_default()),
        ));
    }
    findings
}

/// Returns the problems that a channel has on one node.
pub fn of_channel(location: &str, channel: &ChannelStatus) -> Vec<Finding> {
    let reasons = channel.report.reasons.iter();
    reasons
        .map(|reason| of_reason(location, reason).due_to(&suspects(channel, reason)))
        .collect()
}

/// Returns the addresses of the members whose outage would cause `reason`.
fn suspects(channel: &ChannelStatus, reason: &Reason) -> Vec<String> {
    let Some(cluster) = &channel.report.info.consensus else {
        return Vec::new();
    };
    let members = std::iter::zip(&cluster.members, &cluster.addresses);
    let suspects = members.filter(|(id, _)| match reason.code {
        ReasonCode::MemberMissing => cluster.missing().contains(id),
        ReasonCode::NoLeader | ReasonCode::NoQuorum => **id != cluster.id,
        _ => false,
    });
    suspects.map(|(_, address)| address.clone()).collect()
}

/// Returns the certificates that the nodes already warn about.
pub fn expiring(status: &ClusterStatus) -> Vec<&Certificate> {
    let is_reported = |node: &NodeStatus, certificate: &Certificate| {
        let mut reasons = node.reasons.iter();
        reasons.any(|reason| {
            matches!(
                reason.code,
                ReasonCode::CertificateExpired | ReasonCode::CertificateExpires
            ) && reason.message.contains(&certificate.not_after)
        })
    };
    let mut certificates = Vec::new();
    for node in &status.nodes {
        certificates.extend(
            node.certificates
                .iter()
                .filter(|certificate| is_reported(node, certificate)),
        );
    }
    certificates
}

/// Returns the description of a problem and the next step.
pub fn explain(reason: &Reason) -> (&str, &str) {
    let is_fetching = matches!(reason.code, ReasonCode::Behind | ReasonCode::Onboarding);
    // A next step in the message is more specific than the advice for its code.
    match input::advice::split(&reason.message) {
        (cause, Some(next)) => (cause, next),
        (cause, None) if is_fetching && cause.contains("FORBIDDEN") => (cause, NOT_A_MEMBER),
        (cause, None) => (cause, next_step(&reason.code)),
    }
}

/// Converts a reason to a finding: a problem if the reason is blocking, and a warning otherwise.
pub fn of_reason(location: &str, reason: &Reason) -> Finding {
    let (what, next) = explain(reason);
    let severity = if reason.blocking {
        Severity::Problem
    } else {
        Severity::Warning
    };
    Finding::new(severity, Code::Reported(reason.code.to_string()), location, what).with_next(next)
}

/// Returns the advice for a `/readyz` reason code.
fn next_step(code: &ReasonCode) -> &'static str {
    match code {
        ReasonCode::Starting => "wait until the node has opened its channels; the log shows the progress",
        ReasonCode::Stopping => "restart the node if the shutdown was unintended",
        ReasonCode::DiskFull | ReasonCode::DiskLow => {
            "free some space or enlarge the file system: the node then resumes automatically. For files that \
             may be deleted, see docs/operating/runbooks.md"
        }
        ReasonCode::OutOfDescriptors => "raise the open file limit; the node resumes automatically",
        ReasonCode::DiskHangs => "check the disk (dmesg, iostat); restarting the node will not help",
        ReasonCode::CertificateExpired | ReasonCode::CertificateExpires => CERTIFICATE_RENEWAL,
        ReasonCode::Unreadable => {
            "before restarting the node, restore the file or its permissions, or install the matching key"
        }
        ReasonCode::Quarantined => {
            "channels without this finding are not affected. Fix the cause, then restart the node. If the channel's \
             blocks are corrupt and other nodes have copies, run ordain channel remove and then ordain \
             channel join, passing -c and this node's --admin address to both"
        }
        ReasonCode::DamagedBlock => {
            "if other nodes in the channel are running, wait for this node to fetch the block from them. If \
             no node has the block, see docs/operating/recover.md#corrupt-blocks"
        }
        ReasonCode::RetentionStalled => "docs/operating/retention.md#when-the-archive-fails",
        ReasonCode::Removing => {
            "if the removal does not finish, run ordain channel remove again to resume it"
        }
        ReasonCode::Onboarding => {
            "wait for the node to catch up. If the height does not increase, check that this node can reach \
             the channel's orderer endpoints"
        }
        ReasonCode::Behind => {
            "check that this node can reach the channel's orderer endpoints and that they still serve the channel"
        }
        ReasonCode::TwoHistories => {
            "find out which node was restored to an older disk state, decide which history to keep, and \
             rebuild the nodes that diverge from it; see docs/operating/recover.md"
        }
        ReasonCode::ChannelMissing => {
            "if the node never joined the channel, run ordain channel join with -c and this node's --admin \
             address. If the node's data was lost, do the same for a BFT channel; for a Raft channel, see \
             docs/operating/recover.md#a-lost-disk. With a system channel, see docs/operating/system-channel.md#add-a-node"
        }
        ReasonCode::PublishedWithoutVote => {
            "finish the recovery or the change of keys, add the node to the consenters, or withdraw its endpoint: \
             docs/operating/nodes.md#gateways-and-followers"
        }
        ReasonCode::NotTakingPart => {
            "remove the node from the channel's consenters and add it again: ordain config remove-consenter HOST:PORT, then \
             ordain config add-consenter HOST:PORT --tls-cert FILE (docs/operating/recover.md#a-lost-raft-log); if there is \
             no quorum without it, see orderer ledger allow-vote --help"
        }
        ReasonCode::NoLeader | ReasonCode::NoQuorum => {
            "start enough members to form a quorum; run ordain doctor to list the unreachable members. If all are \
             running, check that they can reach each other at their addresses in the config. Fabric members can take \
             two minutes to reconnect"
        }
        ReasonCode::Maintenance => {
            "finish the migration, or run ordain config maintenance off --channel NAME"
        }
        ReasonCode::IncompatibleProtocol => {
            "all consenters of a channel must speak one BFT protocol: ask the operators of those members to run a \
             release that docs/operating/compatibility.md lists, or move this node to their release"
        }
        ReasonCode::MemberMissing => "investigate the unresponsive member before another member fails",
        _ => "check the node's log",
    }
}

/// Compares the nodes' clocks with each other, not with this machine's clock.
fn clocks(nodes: &[NodeStatus]) -> Option<Finding> {
    let clocks: Vec<(&str, i64)> = nodes
        .iter()
        .filter_map(|node| Some((node.node.as_str(), node.clock_ms?)))
        .collect();
    let (first, last) = (
        clocks.iter().min_by_key(|(_, clock)| *clock)?,
        clocks.iter().max_by_key(|(_, clock)| *clock)?,
    );
    let spread = last.1.saturating_sub(first.1);
    let seconds = format!("{}.{} s", spread / 1000, spread % 1000 / 100);
    if spread <= CLOCK_MS_FEW {
        let ours = clocks.iter().map(|(_, clock)| clock.saturating_abs()).min()?;
        if ours > CLOCK_MS_FEW {
            let what = format!(
                "this machine's clock differs from all nodes' clocks by {} s",
                ours / 1000
            );
            return Some(
                Finding::warning(Code::ClockSkew, "clocks", what)
                    .with_next("check time synchronisation on this machine"),
            );
        }
        return Some(Finding::ok(
            "clocks",
            format!("within {seconds}, as measured from this host"),
        ));
    }
    let what = format!("{} is {seconds} ahead of {}", last.0, first.0);

    Some(if spread > CLOCK_MS_MANY {
        Finding::problem(Code::ClockSkew, "clocks", what)
    } else {
        Finding::warning(Code::ClockSkew, "clocks", what)
    })
}

/// Only different versions of one implementation indicate an unfinished upgrade.
fn versions(nodes: &[NodeStatus]) -> Option<Finding> {
    let mut groups = BTreeMap::<(Implementation, &str), Vec<&str>>::new();
    for node in nodes {
        if let Some(release) = node.implementation.zip(node.version.as_deref()) {
            groups.entry(release).or_default().push(&node.node);
        }
    }
    let describe = |((implementation, version), nodes): (&(Implementation, &str), &Vec<&str>)| {
        let verb = if nodes.len() == 1 { "runs" } else { "run" };
        format!("{} {verb} {implementation:?} {version}", nodes.join(", "))
    };
    let what = groups.iter().map(describe).collect::<Vec<_>>().join(", and ");
    let implementations: Vec<_> = groups.keys().map(|(implementation, _)| implementation).collect();
    if implementations.array_windows().any(|[one, next]| one == next) {
        return Some(Finding::warning(Code::VersionSkew, "versions", what));
    }
    (groups.len() > 1).then(|| Finding::new(Severity::Ok, Code::MixedImplementations, "versions", what))
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::status::Verdict;

    fn node(name: &str, clock_ms: i64) -> NodeStatus {
        NodeStatus {
            node: name.to_owned(),
            state: NodeState::Ready,
            implementation: Some(Implementation::Ordain),
            version: Some("0.1.0".to_owned()),
            clock_ms: Some(clock_ms),
            ..NodeStatus::default()
        }
    }

    fn findings_for(nodes: Vec<NodeStatus>) -> Vec<Finding> {
        findings(&ClusterStatus {
            verdict: Verdict::Well,
            nodes,
            missing_channel: None,
        })
    }

    #[test]
    fn healthy_nodes_get_ok_findings() {
        let findings = findings_for(vec![node("a", 0), node("b", 100)]);
        assert!(
            findings.iter().all(|finding| finding.severity == Severity::Ok),
            "{findings:?}"
        );
        assert_eq!(findings[0].what, "ready, with 0 channels");
    }

    #[test]
    fn clock_skew_is_reported() {
        for (ahead, severity, what) in [
            (1_000, Severity::Ok, "within 1.0 s"),
            (3_500, Severity::Warning, "b is 3.5 s ahead of a"),
            (600_000, Severity::Problem, "b is 600.0 s ahead of a"),
        ] {
            let finding = clocks(&[node("a", 0), node("b", ahead)]).unwrap();
            assert_eq!(finding.severity, severity, "{finding:?}");
            assert!(finding.what.starts_with(what), "{finding:?}");
        }
        let finding = clocks(&[node("a", 9_000), node("b", 9_500)]).unwrap();
        assert!(
            finding
                .what
                .contains("this machine's clock differs from all nodes' clocks by 9 s"),
            "{finding:?}"
        );
    }

    #[test]
    fn each_reason_has_advice() {
        let mut broken = node("a", 0);
        broken.reasons = vec![Reason {
            code: ReasonCode::DiskLow,
            message: "blocks in /data: 5 MiB free".to_owned(),
            blocking: false,
        }];
        let findings = findings_for(vec![broken]);
        assert_eq!(findings[0].severity, Severity::Warning);
        assert!(findings[0].next.as_ref().unwrap().contains("free some space"));
    }

    #[test]
    fn unresponsive_node_is_a_problem() {
        let gone = NodeStatus {
            node: "a".to_owned(),
            state: NodeState::Unreachable,
            error: Some("connection refused".to_owned()),
            ..NodeStatus::default()
        };
        let findings = findings_for(vec![gone]);
        assert_eq!(findings[0].severity, Severity::Problem);
        assert_eq!(findings[0].what, "connection refused");
    }

    #[test]
    fn fabric_orderer_is_healthy_only_with_known_channels() {
        let fabric = |state: NodeState| NodeStatus {
            state,
            note: Some("it has no /readyz".to_owned()),
            ..node("a", 0)
        };
        let findings = findings_for(vec![fabric(NodeState::Ready)]);
        assert_eq!(findings[0].severity, Severity::Ok);
        assert_eq!(findings[0].what, "ready, with 0 channels; it has no /readyz");
        let findings = findings_for(vec![fabric(NodeState::Alive)]);
        assert_eq!(findings[0].severity, Severity::Warning);
        assert!(
            findings[0].next.as_ref().unwrap().contains("--admin"),
            "{findings:?}"
        );
    }

    #[test]
    fn version_skew_produces_warning() {
        let newer = NodeStatus {
            version: Some("0.2.0".to_owned()),
            ..node("b", 0)
        };
        let findings = findings_for(vec![node("a", 0), newer]);
        let versions = findings
            .iter()
            .find(|finding| finding.place == "versions")
            .unwrap();
        assert_eq!(versions.what, "a runs Ordain 0.1.0, and b runs Ordain 0.2.0");
        assert_eq!(versions.severity, Severity::Warning);
    }

    #[test]
    fn fabric_beside_ordain_is_only_a_note() {
        let fabric = |name, version: &str| NodeStatus {
            implementation: Some(Implementation::Fabric),
            version: Some(version.to_owned()),
            ..node(name, 0)
        };
        let mut nodes = vec![fabric("a", "v3.1.5"), node("b", 0), node("c", 0)];
        let findings = findings_for(nodes.clone());
        assert!(super::super::Diagnosis { findings }.is_healthy());
        let note = versions(&nodes).unwrap();
        assert_eq!(note.what, "a runs Fabric v3.1.5, and b, c run Ordain 0.1.0");
        assert_eq!(versions(&nodes[1..]), None);

        nodes.push(fabric("d", "v2.5.16"));
        assert_eq!(versions(&nodes).unwrap().code, Code::VersionSkew);
    }
}
