//! Creates the CONFIG envelope that results from a `CONFIG_UPDATE`.
//!
//! [`intake::verdict`] decides everything that depends only on the config and the update. This module adds the checks of
//! the registered consenter, which knows the live members, and filters the envelope that this node signs. The statuses
//! follow `docs/spec/behaviour.md` §1.4 and `docs/spec/rules.md` §8.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use configtx::encode::encode_config_envelope;
use configtx::intake::{self, Refusal};
use configtx::update::Signatures;
use configtx::validator::{Proposal, ProposeError, authorised_config, check_envelope};
use configtx::{Bundle, maintenance, outline};
use consensus::{ConfigChange, ConsenterTable, Members, MetadataValidator, SubmissionKind};
use identity::SigningIdentity;
use prost::Message;
use protos::Envelope;
use protos::envelope::Opened;
use protos::wire::common::{
    ChannelHeader, Envelope as WireEnvelope, Header, HeaderType, Payload, SignatureHeader,
};

use super::{ProcessError, Rules, ValidEnvelope};

/// Length in bytes of the nonce in a CONFIG envelope's header.
pub const NONCE_BYTES: usize = 24;

/// Applies a serialized `common.ConfigUpdateEnvelope` to a config, and validates the result.
pub(super) type ApplyUpdate = fn(&Bundle, Bytes) -> Result<Proposal, ProposeError>;

/// The context in which a config is created.
#[derive(Clone, Copy, Debug)]
pub struct Proposer<'a> {
    pub identity: &'a SigningIdentity,
    /// The consensus types that this node knows.
    pub consenters: &'a ConsenterTable,
    /// A fresh random nonce for each config.
    pub nonce: [u8; NONCE_BYTES],
    /// The members that the channel's chain knows of.
    pub members: &'a Members,
    /// The current time, used for the timestamp and for certificate checks.
    pub now: SystemTime,
}

/// A `CONFIG_UPDATE` envelope whose signer may write to the channel. The update itself has not been validated yet.
#[derive(Debug)]
pub struct AdmittedUpdate {
    opened: Opened,
    rules: Arc<Rules>,
}

impl AdmittedUpdate {
    pub(super) fn new(opened: Opened, rules: Arc<Rules>) -> Self {
        Self { opened, rules }
    }

    /// Returns the envelope that carries the update.
    pub fn envelope(&self) -> &Envelope {
        &self.opened.envelope
    }

    /// Returns the config that the envelope was validated against.
    pub fn bundle(&self) -> &Bundle {
        self.rules.bundle()
    }

    /// Creates the CONFIG envelope.
    pub fn propose(&self, proposer: &Proposer<'_>) -> Result<ValidEnvelope, ProcessError> {
        check_envelope(self.envelope().entry()).map_err(|error| self.rules.refusal(error.into()))?;
        let current = self.rules.bundle();
        let own_checks = |next: &Bundle| {
            self.validator(current, proposer)?
                .validate_at_intake(&self.change(next, proposer))
                .map_err(|error| self.rules.refusal(Refusal::Metadata(error)))?;
            self.wrap(next, proposer)
        };
        let data = self.opened.data.clone();
        let (next, envelope) = intake::verdict(current, data, Signatures::Required, proposer.now, own_checks)
            .map_err(|refusal| self.rules.refusal(refusal))?;
        self.validator(&next, proposer)?
            .validate_for_ordering(&self.change(&next, proposer))
            .map_err(ProcessError::Consensus)?;
        let kind = |bundle: &Bundle| bundle.orderer().consensus_type.kind.clone();
        let is_other_type = kind(&next) != kind(current);
        Ok(ValidEnvelope {
            envelope,
            kind: SubmissionKind::Config,
            config_seq: current.sequence(),
            type_change_config: is_other_type.then(|| Arc::new(next)),
        })
    }

    /// Creates the CONFIG envelope for a request that was accepted earlier, or by another member. Omits the intake-only
    /// checks: members without them would wait for the request, and then depose the leader that dropped it.
    pub(crate) fn renew(&self, proposer: &Proposer<'_>) -> Result<Envelope, ProcessError> {
        self.wrap(&self.config(authorised_config, proposer)?, proposer)
    }

    /// Returns the resulting config, if another member may propose it. Omits the intake-only checks that are not in `apply`.
    pub(super) fn config(&self, apply: ApplyUpdate, proposer: &Proposer<'_>) -> Result<Bundle, ProcessError> {
        let next = apply(self.bundle(), self.opened.data.clone())
            .map_err(|error| self.rules.refusal(error.into()))?;
        self.validator(self.bundle(), proposer)?
            .validate(&self.change(&next.bundle, proposer))
            .map_err(|error| self.rules.refusal(Refusal::Metadata(error)))?;
        maintenance::check(self.bundle(), &next.bundle, &next.update)
            .map_err(ProcessError::MaintenanceStep)?;
        self.validator(&next.bundle, proposer)?
            .validate_proposal(&self.change(&next.bundle, proposer))
            .map_err(ProcessError::Consensus)?;
        Ok(next.bundle)
    }

    /// Returns the metadata validator for the consensus type in `config`.
    fn validator<'a>(
        &self,
        config: &Bundle,
        proposer: &Proposer<'a>,
    ) -> Result<&'a dyn MetadataValidator, ProcessError> {
        let kind = &config.orderer().consensus_type.kind;
        let validator = proposer.consenters.validator(kind);
        validator.map_err(|error| self.rules.invalid_update(error))
    }

    fn change<'a>(&'a self, new: &'a Bundle, proposer: &Proposer<'a>) -> ConfigChange<'a> {
        ConfigChange {
            old: Some(self.rules.bundle()),
            new,
            members: proposer.members,
            now: proposer.now,
        }
    }

    /// Wraps the new config and runs the filters again, because the envelope is larger and has a different signer.
    fn wrap(&self, bundle: &Bundle, proposer: &Proposer<'_>) -> Result<Envelope, ProcessError> {
        let final_checks = |error| ProcessError::FinalChecks(Box::new(error));
        let wrapped = config_envelope(bundle, self.opened.envelope.entry(), proposer)?;
        let opened = super::open(wrapped).map_err(final_checks)?;
        self.rules
            .check_signed(&opened, proposer.now)
            .map_err(final_checks)?;
        Ok(opened.envelope)
    }
}

impl Rules {
    pub(super) fn refusal(&self, refusal: Refusal<ProcessError>) -> ProcessError {
        match refusal {
            Refusal::Node(error) => error,
            Refusal::Maintenance(error) => ProcessError::MaintenanceStep(error),
            Refusal::Ordering(error) => ProcessError::Consensus(error),
            reason => self.invalid_update(reason),
        }
    }

    fn invalid_update(&self, reason: impl std::error::Error + Send + Sync + 'static) -> ProcessError {
        ProcessError::ConfigUpdate {
            channel: self.bundle().channel_id().clone(),
            reason: Arc::new(reason),
        }
    }
}

/// Builds the signed CONFIG envelope described in `docs/spec/rules.md` §4. `last_update` is preserved byte for byte.
pub(crate) fn config_envelope(
    bundle: &Bundle,
    last_update: &Bytes,
    proposer: &Proposer<'_>,
) -> Result<Bytes, ProcessError> {
    let data = encode_config_envelope(bundle.config(), last_update);
    signed_envelope(HeaderType::Config, bundle, data.into(), proposer)
}

/// Builds an envelope from this node for the channel of `bundle`.
pub(crate) fn signed_envelope(
    kind: HeaderType,
    bundle: &Bundle,
    data: Bytes,
    proposer: &Proposer<'_>,
) -> Result<Bytes, ProcessError> {
    let since = proposer.now.duration_since(SystemTime::UNIX_EPOCH);
    let seconds = since.as_ref().map_or(0, Duration::as_secs);
    let channel_header = ChannelHeader {
        r#type: kind as i32,
        channel_id: bundle.channel_id().to_string(),
        timestamp: Some(prost_types::Timestamp {
            seconds: i64::try_from(seconds).unwrap_or(i64::MAX),
            nanos: 0,
        }),
        ..ChannelHeader::default()
    };
    let signature_header = SignatureHeader {
        creator: proposer.identity.serialized().clone(),
        nonce: Bytes::copy_from_slice(&proposer.nonce),
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: signature_header.encode_to_vec().into(),
        }),
        data,
    };
    let payload = payload.encode_to_vec();
    let signature = proposer
        .identity
        .try_sign(&payload)
        .map_err(|error| ProcessError::Unavailable {
            reason: error.to_string(),
        })?;
    let envelope = WireEnvelope {
        signature: signature.into(),
        payload: payload.into(),
    };
    Ok(envelope.encode_to_vec().into())
}

/// Returns the serialized update from which a CONFIG envelope was created.
pub fn last_update(envelope: &Envelope) -> Result<Bytes, ProcessError> {
    let opened = super::open(envelope.entry().clone())?;
    let found = opened.channel_header.r#type;
    if found != HeaderType::Config as i32 {
        return Err(ProcessError::NoLastUpdate);
    }
    let update = outline::last_update(opened.data)
        .ok()
        .flatten()
        .ok_or(ProcessError::NoLastUpdate)?;
    Ok(update.encode_to_vec().into())
}
