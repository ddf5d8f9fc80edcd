//! Offers a config update or a creation request to one node after another. This is safe, because neither can be applied
//! twice.

use std::time::Duration;

use bytes::Bytes;
use configtx::{Bundle, bft};
use protos::status::{Condition, MESSAGE_TOO_LARGE};
use protos::{ChannelId, ConfigSeq};
use sdk::broadcast::{self, BroadcastError, BroadcastOptions};
use sdk::config_fetch::newest_config;
use sdk::connection::Target;
use sdk::connection_file::OrdererAddresses;
use sdk::envelope::EnvelopeSigner;
use sdk::participation::{AdminClient, AdminError};
use tokio::time::timeout;

use crate::connect::{Wait, lenient_client};
use crate::failure::{ABOVE_ABSOLUTE_MAX, is_above_absolute_max, update_cause};
use crate::lookup::session::Session;
use crate::{Failure, admin_tls};

/// Time without a response after which the next node is tried.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a node has not accepted the update, from the most to the least informative.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Temporary,
    Invalid,
    Unknown,
    NoChannel,
    Unreachable,
}

/// Any outcome other than acceptance, from one node or as the result of a round.
pub(crate) struct Refusal {
    pub(crate) cause: Cause,
    pub(crate) reason: String,
    pub(crate) failure: Failure,
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self::new(Cause::Unknown, failure)
    }
}

impl Refusal {
    pub(crate) fn new(cause: Cause, error: impl Into<Failure>) -> Self {
        let failure: Failure = error.into();
        Self {
            cause,
            reason: failure.to_string(),
            failure,
        }
    }
}

pub(crate) struct Offer<'a> {
    /// Names the channel, and reads its config.
    signer: &'a EnvelopeSigner,
    /// Each node, with its admin listener if the update is submitted there.
    nodes: Vec<(Target, Option<AdminClient>)>,
    /// How many nodes must find the update invalid: more than f, or all if fewer are listed.
    refusals_needed: usize,
    may_be_faulty: bool,
    /// The nodes that found the update invalid in the last round.
    invalid_at: Vec<usize>,
    /// Whether a node may have accepted the update without a response.
    is_pending: bool,
    /// The most informative refusal of the last round that had no acceptance.
    reason: String,
    cause: Cause,
    response_timeout: Duration,
}

impl<'a> Offer<'a> {
    /// `admin` is the value of `--admin`.
    pub(crate) async fn new(
        session: &'a Session,
        admin: Option<&str>,
        current: &Bundle,
    ) -> Result<Self, Failure> {
        let nodes = nodes(session, admin).await?;
        let orderer = current.orderer();
        let mut consenters = orderer.is_bft().then_some(orderer.consenters.len());
        if bft::faulty_max(nodes.len()) > 0 {
            // `current` comes from a single node, which could hide the consensus type.
            consenters = consenters.max(lenient_client(&session.file)?.bft_consenters().await);
        }
        let faulty = consenters.map_or(0, bft::faulty_max);
        Ok(Self::with_nodes(&session.signer, nodes, faulty, RESPONSE_TIMEOUT))
    }

    /// An offer to the nodes of a system channel, which never uses BFT. `targets` must not be empty.
    pub(crate) fn for_creation(
        signer: &'a EnvelopeSigner,
        targets: &[Target],
        response_timeout: Duration,
    ) -> Self {
        let nodes = targets.iter().map(|target| (target.clone(), None)).collect();
        Self::with_nodes(signer, nodes, 0, response_timeout)
    }

    fn with_nodes(
        signer: &'a EnvelopeSigner,
        nodes: Vec<(Target, Option<AdminClient>)>,
        faulty: usize,
        response_timeout: Duration,
    ) -> Self {
        Self {
            signer,
            refusals_needed: nodes.len().min(faulty + 1),
            nodes,
            may_be_faulty: faulty > 0,
            invalid_at: Vec::new(),
            is_pending: false,
            reason: String::new(),
            cause: Cause::Unreachable,
            response_timeout,
        }
    }

    /// Tries each node once, until one accepts the update or enough find it invalid.
    pub(crate) async fn round(&mut self, sealed: Bytes) -> Result<(), Refusal> {
        let mut refusals = Vec::new();
        self.invalid_at.clear();
        for node in 0..self.nodes.len() {
            let response = self.send(node, sealed.clone());
            let Err(refusal) = Wait::default()
                .until("a response to the update", response)
                .await?
            else {
                return Ok(());
            };
            self.is_pending |= refusal.cause == Cause::Unknown;
            if refusal.cause == Cause::Invalid {
                self.invalid_at.push(node);
            }
            refusals.push(refusal);
            if self.invalid_at.len() == self.refusals_needed {
                refusals.retain(|refusal| refusal.cause == Cause::Invalid);
                break;
            }
        }
        let refusal = refusals.into_iter().min_by_key(|refusal| refusal.cause);
        let refusal = refusal.ok_or_else(|| Failure::usage("no node specified"))?;
        self.reason.clone_from(&refusal.reason);
        self.cause = refusal.cause;
        Err(refusal)
    }

    /// Makes the next round start with another node, in case the first one loses what it accepts.
    pub(crate) fn rotate(&mut self) {
        self.nodes.rotate_left(1);
    }

    /// Returns the reason for the last round's refusal.
    pub(crate) fn reason(&self) -> &str {
        &self.reason
    }

    /// Whether the last round's refusal is permanent, and no node has failed to respond to a copy.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self.cause, Cause::Invalid | Cause::NoChannel) && !self.is_pending
    }

    async fn send(&self, node: usize, sealed: Bytes) -> Result<(), Refusal> {
        let (target, admin) = &self.nodes[node];
        let channel = self.signer.channel();
        let response = match admin {
            Some(admin) => timeout(self.response_timeout, by_rest(admin, channel, sealed)).await,
            None => timeout(self.response_timeout, by_broadcast(target, sealed)).await,
        };
        let silent = || Failure::new(format!("no response from {}", target.address));
        response.map_err(|_| Refusal::new(Cause::Unknown, silent()))?
    }

    /// Returns the last refusal, unless the refusals prove that the update for config `sequence` is in no block.
    pub(crate) async fn unproven_refusal(self, sequence: ConfigSeq) -> Option<String> {
        let may_be_ordered = self.is_pending || self.may_be_faulty;
        if self.reason.is_empty() || !may_be_ordered || self.is_refusal_proven(sequence).await {
            return None;
        }
        Some(self.reason)
    }

    async fn is_refusal_proven(&self, sequence: ConfigSeq) -> bool {
        if self.is_pending || self.invalid_at.len() != self.refusals_needed {
            return false;
        }
        // If a faulty member has ordered the update, correct ones refuse it as outdated.
        for &node in &self.invalid_at {
            if timeout(RESPONSE_TIMEOUT, self.sequence(node)).await != Ok(Some(sequence)) {
                return false;
            }
        }
        true
    }

    async fn sequence(&self, node: usize) -> Option<ConfigSeq> {
        let connection = self.nodes[node].0.connect().await.ok()?;
        let config = newest_config(&connection, self.signer).await.ok()?;
        Some(config.bundle.sequence())
    }
}

/// Returns each node once.
async fn nodes(
    session: &Session,
    admin: Option<&str>,
) -> Result<Vec<(Target, Option<AdminClient>)>, Failure> {
    let mut file = session.file.clone();
    let mut seen = std::collections::BTreeSet::new();
    file.orderers.retain(|node| seen.insert(node.address.clone()));
    match admin {
        None => {
            seen.clear();
            let distinct = session
                .targets
                .iter()
                .filter(|target| seen.insert(target.address.to_string()));
            return Ok(distinct.map(|target| (target.clone(), None)).collect());
        }
        Some("") => file.orderers.retain(|node| node.admin.is_some()),
        Some(address) => {
            file.orderers = vec![OrdererAddresses {
                address: session.address().to_string(),
                admin: Some(address.to_owned()),
                operations: None,
            }];
        }
    }
    let admins = admin_tls::listeners(&file)
        .await?
        .into_iter()
        .map(|(_, admin)| Some(admin));
    Ok(file.targets()?.into_iter().zip(admins).collect())
}

async fn by_broadcast(target: &Target, sealed: Bytes) -> Result<(), Refusal> {
    let connection = target
        .connect()
        .await
        .map_err(|error| Refusal::new(Cause::Unreachable, error))?;
    let Err(error) = broadcast::submit_all(&connection, BroadcastOptions::default(), [sealed]).await else {
        return Ok(());
    };
    let (status, info) = match &error {
        BroadcastError::Refused { status, info, .. } => (*status, info),
        BroadcastError::Broken { source, .. } if source.message().contains(MESSAGE_TOO_LARGE) => {
            return Err(Refusal::new(Cause::Invalid, error));
        }
        _ => return Err(Refusal::new(Cause::Unknown, error)),
    };
    let reason = format!("{} {info}", broadcast::status_name(status));
    Err(Refusal {
        cause: cause(info, error.is_passing()),
        failure: Failure::new(format!("the node refused the update: {reason}")).hint(advice(status, info)),
        reason,
    })
}

async fn by_rest(admin: &AdminClient, channel: &ChannelId, sealed: Bytes) -> Result<(), Refusal> {
    admin
        .info(channel)
        .await
        .map_err(|error| Refusal::new(Cause::Unreachable, error))?;
    admin
        .update(sealed)
        .await
        .map(drop)
        .map_err(|error| match &error {
            AdminError::Refused { status, reason } => Refusal {
                cause: cause(update_cause(reason, channel), *status == 503),
                reason: reason.clone(),
                failure: error.into(),
            },
            _ => Refusal::new(Cause::Unknown, error),
        })
}

fn cause(info: &str, is_unavailable: bool) -> Cause {
    match Condition::from_info(info) {
        Condition::OutcomeUnknown | Condition::AlreadySubmitted => Cause::Unknown,
        Condition::NoChannel => Cause::NoChannel,
        Condition::LivenessUnknown | Condition::Unavailable => Cause::Temporary,
        condition if is_unavailable && condition != Condition::ConfigRefused => Cause::Temporary,
        _ => Cause::Invalid,
    }
}

/// Returns advice for a refusal with this `common.Status` and reason.
fn advice(status: i32, info: &str) -> &'static str {
    let condition = Condition::from_info(info);
    match status {
        _ if condition == Condition::ConfigRefused => {
            "this update can never be ordered; correct it and collect the signatures again"
        }
        400 if condition == Condition::InvalidCertificate => {
            "the update was rejected because of a certificate, not a signature. A consenter's certificate \
             must be valid and issued by a TLS CA in an orderer organisation's MSP; add a CA with ordain \
             config set-org-msp"
        }
        400 if is_above_absolute_max(info) => ABOVE_ABSOLUTE_MAX,
        403 => {
            "the connection's identity must satisfy the channel's writers policy, and in maintenance mode \
             the orderers' writers policy: use a connection file whose identity satisfies these policies"
        }
        503 => {
            "the update was not ordered; submit it again shortly, or run ordain status to check whether the \
             channel is ready"
        }
        _ => "run ordain config explain to see which signatures the policies require and who has signed",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_liveness_unknown(info: &str) -> bool {
        cause(info, false) == Cause::Temporary
    }

    #[test]
    fn temporary_and_permanent_refusals_are_distinguished() {
        assert!(advice(503, "").contains("submit it again shortly"));
        assert!(advice(503, "consensus refuses the config: policy").contains("never be ordered"));
        assert!(advice(403, "").contains("writers policy"));
        assert!(advice(400, "policy is not satisfied").contains("which signatures"));
        let too_large = "message payload is 11 bytes and exceeds maximum allowed 10 bytes";
        assert!(advice(400, too_large).contains("AbsoluteMaxBytes"));
        let consenter = "consenter h:1 has invalid certificate: verifying tls client cert";
        assert!(advice(400, consenter).contains("TLS CA"));
        let alive =
            |count| format!("is invalid: {count} out of 13 nodes are alive, configuration will result in");
        assert!(is_liveness_unknown(&alive(0)));
        assert!(!is_liveness_unknown(&alive(10)));
        let not_yet_known =
            "it is not known yet which consenters are alive: the leader has not told this node";
        assert!(is_liveness_unknown(not_yet_known));
    }
}
