//! Determines whether this node orders a channel or follows it (`docs/spec/rules.md` §12).

use std::sync::Arc;

use configtx::Bundle;
use configtx::block_verify::accepts_signer;
use configtx::maintenance::MaintenanceError;
use configtx::policy::PolicyError;
use configtx::validator::consenters::check_identity;
use consensus::{ConsenterMetadata, Member, Requirements, Transport};
use input::advice::NEXT;
use ledger::BlockReader;
use parking_lot::Mutex;
use protos::status::IDENTITY_REFUSED;
use protos::{BlockNumber, ConsenterId, block};

use super::LOGGER;
use super::cluster_services::NoClusterIdentity;
use super::descriptors::read_retrying;
use super::error::RoleError;
use super::node_context::NodeContext;
use crate::cluster::onboarding::{FollowDecision, Host};
use crate::processor::{ProcessError, ValidEnvelope};

/// This node's role in a channel under a given config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfiguredRole {
    /// The consensus type has no members: every joined node orders independently.
    Standalone,
    /// The member at this index.
    Consenter(usize),
    Follower,
}

impl ConfiguredRole {
    /// Returns true if the node orders the channel.
    pub fn orders(self) -> bool {
        self != Self::Follower
    }
}

impl NodeContext {
    /// This node's role under `config`.
    ///
    /// # Errors
    /// Returns an error if the consenters in the config cannot be read, or if other orderers could not recognise this
    /// node.
    pub fn role(&self, config: &Bundle) -> Result<ConfiguredRole, RoleError> {
        let Some(members) = self.members(config)? else {
            return Ok(ConfiguredRole::Standalone);
        };
        let index = self.own_index(&members)?;
        Ok(index.map_or(ConfiguredRole::Follower, ConfiguredRole::Consenter))
    }

    /// Returns this node's index in `members`, matched by enrolment key, or by the cluster listener's key if the
    /// members have no [identities](Member::identity).
    pub(super) fn own_index(&self, members: &[Member]) -> Result<Option<usize>, NoClusterIdentity> {
        if members.iter().all(|member| member.identity.is_none()) {
            return self.cluster.own_index(members);
        }
        if let Some(missing) = self.cluster.missing_identity() {
            return Err(missing);
        }
        Ok(self.index_by_enrolment(members))
    }

    fn index_by_enrolment(&self, members: &[Member]) -> Option<usize> {
        let key = self.identity.certificate().public_key();
        let is_self = |member: &Member| member.identity.as_ref().is_some_and(|one| one.has_key(key));
        members.iter().position(is_self)
    }

    /// Returns whether a consenter in `config` has this node's key or its address. A node that replaces a consenter has
    /// only the address.
    pub(super) fn is_listed(&self, config: &Bundle) -> bool {
        let members = self.members(config).ok().flatten().unwrap_or_default();
        self.cluster.has_own_address(&members) || matches!(self.own_index(&members), Ok(Some(_)))
    }

    /// Returns advice for the case where no member matches this node, but one has its address with a different TLS key.
    pub(super) fn key_mismatch_hint(&self, members: &[Member]) -> Option<String> {
        let by_tls = members.iter().all(|member| member.identity.is_none());
        by_tls.then(|| self.cluster.key_mismatch_hint(members)).flatten()
    }

    /// Returns the consequence and the next step if `config` does not accept this consenter's identity.
    pub(super) fn identity_refusal(&self, config: &Bundle) -> Option<String> {
        let own = self.identity.msp_id();
        if Requirements::for_config(config).listed_identities {
            // The node was recognised by its key, and signs with its consenter id.
            let members = Member::listed(config);
            let entry = members[self.index_by_enrolment(&members)?].identity.as_ref()?;
            let listed = &entry.msp_id;
            if let Err(problem) = check_identity(config, listed, &entry.certificate) {
                return Some(format!(
                    "{IDENTITY_REFUSED}: {problem}{NEXT}correct its consenter entry or the MSP in the channel's config: \
                     docs/operating/bft.md#wrong-identities"
                ));
            }
            return (listed != own).then(|| {
                format!(
                    "{IDENTITY_REFUSED}: the config lists its key under {listed}, not {own}. If this node \
                     falls behind, the other nodes will refuse to send it blocks{NEXT}set General.LocalMSPID \
                     to {listed}, and restart the node"
                )
            });
        }
        self.signer_refusal(config)
    }

    /// Checks that blocks with only this node's signature are valid under `config`, if it uses such blocks.
    fn check_signer(&self, config: &Bundle) -> Result<(), PolicyError> {
        if Requirements::for_config(config).signature_quorum {
            return Ok(());
        }
        accepts_signer(config, &self.identity)
    }

    /// Whether this node signs the blocks that follow `config`.
    pub(super) fn may_sign(&self, config: &Bundle) -> bool {
        self.sign_when_refused || self.check_signer(config).is_ok()
    }

    fn signer_refusal(&self, config: &Bundle) -> Option<String> {
        let error = self.check_signer(config).err()?;
        let (subject, own) = (self.identity.certificate().subject(), self.identity.msp_id());
        let consequence = if self.sign_when_refused {
            "it signs them only because General.Authentication.SignWhenRefused is set"
        } else {
            "it signs none and accepts no envelopes"
        };
        Some(format!(
            "{IDENTITY_REFUSED}: peers and clients will reject the blocks that this node signs as {subject} of \
             {own}, so {consequence}: {error}. Check that General.LocalMSPID and LocalMSPDir belong to an orderer \
             organisation of the channel{NEXT}correct these settings and restart the node, or correct the channel's \
             config: docs/operating/recover.md#a-refused-identity"
        ))
    }

    /// Logs an error if this node orders under `config`, but its blocks would be invalid.
    pub(super) fn log_refused_signer(&self, config: &Bundle) {
        if let Some(refusal) = self.signer_refusal(config)
            && self.role(config).is_ok_and(ConfiguredRole::orders)
        {
            tracing::error!(target: LOGGER, "channel {}: {refusal}", config.channel_id());
        }
    }

    /// Returns the transport to the other consenters of the channel that `config` describes.
    pub(super) fn transport(&self, config: &Bundle) -> Arc<dyn Transport> {
        let channel = config.channel_id();
        let members = self.members(config).ok().flatten().unwrap_or_default();
        match self.index_by_enrolment(&members) {
            Some(index) => {
                let (own, identity) = (members[index].id, Arc::clone(&self.identity));
                self.cluster.node_transport(channel, own, identity)
            }
            None => self.cluster.transport(channel),
        }
    }

    /// Returns true if other nodes also order the channel that `config` describes.
    pub(super) fn has_others(&self, config: &Bundle) -> bool {
        let members = self.members(config).ok().flatten().unwrap_or_default();
        members.len() > 1 || matches!(self.role(config), Ok(ConfiguredRole::Follower))
    }

    /// Returns the consenters in the order listed in `config`, or `None` if the consensus type has no members.
    pub fn members(&self, config: &Bundle) -> Result<Option<Vec<Member>>, RoleError> {
        self.consenters
            .members(config, &ConsenterMetadata::default())
            .map_err(RoleError::Consenter)
    }

    /// Returns the id of the member at index `index`, according to `config` and the blocks up to `number`.
    pub(super) fn consenter_id(
        &self,
        config: &Bundle,
        index: usize,
        reader: &BlockReader,
        number: BlockNumber,
    ) -> Option<ConsenterId> {
        let members = self.consenters.members(config, &newest_metadata(reader, number)?);
        members.ok()??.get(index).map(|member| member.id)
    }

    /// Rejects a change to a consensus type under which this node would not order, because this node runs the chain
    /// that must continue.
    pub(super) fn check_type_change(&self, checked: ValidEnvelope) -> Result<ValidEnvelope, ProcessError> {
        let Some(config) = &checked.type_change_config else {
            return Ok(checked);
        };
        let reason = match self.role(config) {
            Ok(ConfiguredRole::Consenter(index)) if self.has_other_tls_index(config, index) => {
                "this node's enrolment certificate is listed in another consenter's entry".to_owned()
            }
            Ok(role) if role.orders() => {
                warn_about_missing_capability(config);
                return Ok(checked);
            }
            Ok(_) => "this node's certificate does not match any consenter".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(ProcessError::MaintenanceStep(MaintenanceError::NotOrdered {
            new: config.orderer().consensus_type.kind.clone(),
            reason,
        }))
    }

    /// Returns true if this node's TLS key is in a consenter entry other than the one at `index`.
    fn has_other_tls_index(&self, config: &Bundle, index: usize) -> bool {
        let members = self.members(config).ok().flatten().unwrap_or_default();
        matches!(self.cluster.own_index(&members), Ok(Some(by_tls)) if by_tls != index)
    }
}

/// Warns when a change to BFT lacks the `V3_0` capability. Fabric also accepts this change, but its binaries verify
/// each block under the preceding config.
fn warn_about_missing_capability(next: &Bundle) {
    if Requirements::for_config(next).signature_quorum && !next.capabilities().v3() {
        tracing::warn!(
            target: LOGGER,
            "channel {}: the change to {} was accepted without channel capability V3_0, so Fabric's peers \
             and orderers will permanently reject all later blocks{NEXT}enable the capability before \
             changing the consensus type (ordain config set-capability channel V3_0)",
            next.channel_id(),
            next.orderer().consensus_type.kind
        );
    }
}

/// Number of blocks searched for consenter metadata. Fabric may write a block without it when a node has caught up from
/// a snapshot (`docs/spec/wire.md` §12).
const LOOKBACK_MAX: usize = 16;

/// Returns the latest consenter metadata up to block `number`, or `None` if a block cannot be read.
pub(crate) fn newest_metadata(reader: &BlockReader, number: BlockNumber) -> Option<ConsenterMetadata> {
    let numbers = (1..=number.0).rev().map(BlockNumber).take(LOOKBACK_MAX);
    for number in numbers {
        let block = read_retrying(|| reader.get(number)).ok()??.decode().ok()?;
        let metadata = block::orderer_metadata(&block).ok()??.consenter_metadata;
        if !metadata.is_empty() {
            return Some(ConsenterMetadata(metadata));
        }
    }
    Some(ConsenterMetadata::default())
}

/// Stops a follower once a config makes this node a consenter.
pub(super) struct StopWhenConsenter {
    pub(super) node: Arc<NodeContext>,
    pub(super) reader: BlockReader,
    /// The id under which this node cannot participate. The node waits for a config that assigns a different id or
    /// removes it. Members with listed identities keep their id after losing a log.
    pub(super) unusable_id: Mutex<Option<ConsenterId>>,
}

impl Host for StopWhenConsenter {
    fn config_applied(&self, number: BlockNumber, config: &Arc<Bundle>) -> FollowDecision {
        let mut unusable_id = self.unusable_id.lock();
        match self.node.role(config) {
            Ok(ConfiguredRole::Consenter(index))
                if unusable_id.is_none()
                    || Requirements::for_config(config).listed_identities
                    || self.node.consenter_id(config, index, &self.reader, number) != *unusable_id =>
            {
                tracing::debug!(target: LOGGER, "block {number} lists this node as consenter {index}");
                FollowDecision::Stop
            }
            Ok(ConfiguredRole::Standalone) => FollowDecision::Stop,
            Ok(ConfiguredRole::Follower) => {
                // If a later config lists this node again, that entry is usable.
                let was_listed = unusable_id.take().is_some();
                // A node with a system channel only tracks the channels that it does not serve.
                if was_listed && self.node.system.exists() {
                    FollowDecision::Stop
                } else {
                    FollowDecision::Follow
                }
            }
            Ok(ConfiguredRole::Consenter(_)) | Err(_) => FollowDecision::Follow,
        }
    }
}
