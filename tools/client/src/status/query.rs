//! Queries a node's status from its operations listener, falling back to the admin listener.

use std::time::Duration;

use jiff::Timestamp;
use node_api::participation::{ChannelInfo, Consensus, Relation, Status};
use node_api::readiness::{ChannelReadiness, NodeState, Readiness, Reason, ReasonCode};
use protos::ChannelId;
use protos::status::IDENTITY_REFUSED;
use sdk::participation::{AdminClient, AdminError};

use super::{ChannelStatus, Implementation, NodeAccess, NodeStatus};
use crate::operations::{FailedCheck, OperationsClient};

/// Time limit for all requests to a node.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(8);

const NO_LISTENER: &str = "no operations or admin listener is specified for this node";
const NO_OPERATIONS: &str = "no operations listener is specified for this node, so its version, disk and \
    certificate status are unavailable";
const NO_READYZ: &str = "the node has no /readyz endpoint (Fabric orderers do not provide one), so its \
    disk and certificate \
     status are unavailable";

pub(super) async fn query_node(node: &NodeAccess) -> NodeStatus {
    let asked = tokio::time::timeout(NODE_TIMEOUT, query(node)).await;
    asked.unwrap_or_else(|_| {
        NodeStatus::unreachable(&node.name, format!("no response within {NODE_TIMEOUT:?}"))
    })
}

async fn query(node: &NodeAccess) -> NodeStatus {
    let Some(operations) = &node.operations else {
        let mut status = query_admin(node, None).await;
        status.note = status.answered().then(|| NO_OPERATIONS.to_owned());
        return status;
    };
    let asked = Timestamp::now();
    match operations.readiness().await {
        Ok(readiness) => from_readiness(&node.name, readiness, asked, Timestamp::now()),
        Err(AdminError::Refused { status: 404, .. }) => query_without_readyz(node, operations).await,
        Err(error) => query_admin(node, Some(error.to_string())).await,
    }
}

/// Returns the status from the admin listener. `operations_error` explains why the operations listener was not used.
async fn query_admin(node: &NodeAccess, operations_error: Option<String>) -> NodeStatus {
    let Some(admin) = &node.admin else {
        let error = operations_error.unwrap_or_else(|| NO_LISTENER.to_owned());
        return NodeStatus::unreachable(&node.name, error);
    };
    match channels(admin).await {
        Ok(channels) => {
            let is_ready = channels.iter().all(|channel| channel.report.ready);
            NodeStatus {
                error: operations_error,
                version: version(node.operations.as_ref()).await,
                channels,
                ..NodeStatus::new(
                    &node.name,
                    if is_ready {
                        NodeState::Ready
                    } else {
                        NodeState::NotReady
                    },
                )
            }
        }
        Err(error) => {
            NodeStatus::unreachable(&node.name, operations_error.unwrap_or_else(|| error.to_string()))
        }
    }
}

/// Queries a Fabric orderer, whose operations listener reports health and version; channels come from the admin
/// listener.
async fn query_without_readyz(node: &NodeAccess, operations: &OperationsClient) -> NodeStatus {
    let asked = Timestamp::now();
    let health = match operations.health().await {
        Ok(health) => health,
        Err(error) => return NodeStatus::unreachable(&node.name, error.to_string()),
    };
    let responded = Timestamp::now();
    let mut status = match &node.admin {
        Some(_) => query_admin(node, None).await,
        None => NodeStatus::new(&node.name, NodeState::Alive),
    };
    if !status.answered() {
        // Only the admin listener is unresponsive, and the error already says so.
        status.state = NodeState::Alive;
    }
    if status.version.is_none() {
        status.version = version(Some(operations)).await;
    }
    status.implementation = Some(Implementation::Fabric);
    status.note = Some(NO_READYZ.to_owned());
    status.clock_ms = clock_ms(&health.time, asked, responded);
    status.reasons = health.failed_checks.iter().map(failed).collect();
    if !status.reasons.is_empty() && status.state == NodeState::Ready {
        status.state = NodeState::NotReady;
    }
    status
}

fn failed(check: &FailedCheck) -> Reason {
    Reason::blocking(
        ReasonCode::HealthCheck,
        format!("{}: {}", check.component, check.reason),
    )
}

fn from_readiness(node: &str, readiness: Readiness, asked: Timestamp, responded: Timestamp) -> NodeStatus {
    let channels = readiness.channels.into_iter();
    NodeStatus {
        node: node.to_owned(),
        state: readiness.status,
        implementation: Some(Implementation::Ordain),
        error: None,
        note: None,
        version: Some(readiness.version),
        clock_ms: clock_ms(&readiness.time, asked, responded),
        reasons: readiness.reasons,
        disks: readiness.disks,
        certificates: readiness.certificates,
        channels: channels
            .map(|channel| ChannelStatus {
                lag: 0,
                report: super::maintenance::with_warning(channel),
            })
            .collect(),
    }
}

/// Returns the smallest possible clock offset, given that the node read its clock between request and response.
pub(super) fn clock_ms(time: &str, asked: Timestamp, responded: Timestamp) -> Option<i64> {
    let time: Timestamp = time.parse().ok()?;
    // `clamp` would panic if this machine's clock was set back.
    let nearest = time.max(asked).min(responded);
    Some(time.as_millisecond() - nearest.as_millisecond())
}

async fn version(operations: Option<&OperationsClient>) -> Option<String> {
    Some(operations?.version().await.ok()?.version)
}

async fn channels(admin: &AdminClient) -> Result<Vec<ChannelStatus>, AdminError> {
    let mut channels = Vec::new();
    for entry in admin.all_channels().await? {
        let name = ChannelId::parse(&entry.name).map_err(|error| AdminError::Malformed {
            reason: error.to_string(),
        })?;
        match admin.info(&name).await {
            Ok(info) => channels.push(ChannelStatus {
                lag: 0,
                report: derive_readiness(info),
            }),
            // The channel was removed after it was listed.
            Err(AdminError::Refused { status: 404, .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(channels)
}

/// Derives readiness from the admin API, for nodes without `/readyz`.
pub(super) fn derive_readiness(info: ChannelInfo) -> ChannelReadiness {
    let incompatible = info.consensus.as_ref().and_then(Reason::for_incompatible_members);
    let is_explained = incompatible.as_ref().is_some_and(|reason| reason.blocking);
    let problem = info
        .consensus
        .as_ref()
        .and_then(|consensus| consensus.trouble.clone())
        .filter(|_| !is_explained);
    let inactive = (info.status != Status::Active && info.consensus_relation != Relation::ConfigTracker)
        .then(|| format!("the channel is {}", info.status));
    let fault = info
        .reason
        .clone()
        .filter(|_| info.is_ordering())
        .map(consenter_fault);
    let reason = info.reason.clone().filter(|_| fault.is_none());
    let message = reason.or(problem).or(inactive);
    let reason = message.map(|message| Reason::blocking(ReasonCode::NotOrdering, message));
    let missing = info.consensus.as_ref().and_then(missing_members);
    let reasons: Vec<_> = [incompatible, reason, fault, missing]
        .into_iter()
        .flatten()
        .collect();
    ChannelReadiness {
        ready: !reasons.iter().any(|reason| reason.blocking),
        behind: 0,
        seconds_since_block: None,
        newest_hash: None,
        maintenance: None,
        reasons,
        info,
    }
}

/// Classifies the fault that an active consenter reports. A consenter with a corrupt block still serves the other
/// blocks, but a consenter whose identity is rejected is unusable.
fn consenter_fault(message: String) -> Reason {
    if message.starts_with(IDENTITY_REFUSED) {
        Reason::blocking(ReasonCode::IdentityRefused, message)
    } else {
        Reason::warning(ReasonCode::DamagedBlock, message)
    }
}

/// Describes a channel in which exactly a quorum responds. A BFT member also responds while it cannot vote.
pub fn at_bare_quorum(is_bft: bool) -> &'static str {
    if is_bft {
        "; the channel has stopped unless all other members vote, which only their own status shows"
    } else {
        "; if one more node fails, the channel stops"
    }
}

/// Returns the warning about unresponsive members, as in `/readyz`.
pub fn missing_members(consensus: &Consensus) -> Option<Reason> {
    if Reason::for_incompatible_members(consensus).is_some_and(|reason| reason.blocking) {
        return None;
    }
    let missing = consensus
        .missing()
        .into_iter()
        .filter(|id| !consensus.is_incompatible(*id));
    let names: Vec<_> = missing.map(|id| consensus.name(id)).collect();
    let verb = if names.len() == 1 { "does" } else { "do" };
    // BFT members communicate with each other, not only with the leader.
    let whom = if consensus.is_bft() {
        "this node"
    } else {
        "the leader"
    };
    let is_bare_quorum = consensus.active.len() == consensus.quorum();
    let consequence = if is_bare_quorum {
        at_bare_quorum(consensus.is_bft())
    } else {
        ""
    };
    let message = format!("{} {verb} not answer {whom}{consequence}", names.join(", "));
    (!names.is_empty()).then(|| Reason::warning(ReasonCode::MemberMissing, message))
}
