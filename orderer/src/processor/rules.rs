//! The rules of a channel: one config, and the signers that were authorised under it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use blockcutter::{BatchLimits, LimitsError};
use configtx::Bundle;
use configtx::update::Update;
use consensus::{BatchConfig, Requirements, SubmissionKind};
use identity::{AnyIdentity, BatchVerifier, HashFamily, SignatureCheck};
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::msp::SerializedIdentity;
use protos::{ConfigSeq, Envelope};

use super::config_update::last_update;
use super::filter::signature::{Purpose, Writers, WritersPath};
use super::filter::{empty, expiry, kind, maintenance, size};
use super::verified::VerifiedEntries;
use super::{AdmittedUpdate, Class, ProcessError, classify};

/// The validation rules for one channel under one config. Replaced when the config changes.
#[derive(Debug)]
pub struct Rules {
    bundle: Arc<Bundle>,
    batch: BatchConfig,
    pub(super) requirements: Requirements,
    pub(super) writers: Writers,
    /// Used in maintenance mode and for consenters.
    pub(super) orderer_writers: Writers,
    /// Cache of verified entries, for channels whose consenters verify each other's proposals.
    pub(super) verified: VerifiedEntries,
    /// Whether certificate expiry is checked. False if `General.Authentication.NoExpirationChecks` is set for recovery,
    /// or if the channel lacks the required capability.
    checks_expiry: bool,
    /// Whether the channel is in `General.Authentication.PublicChannels`.
    is_public: bool,
    /// The MSPs whose hash family is or was not SHA2, and may thus have changed since a signature was verified.
    rehashed_msps: BTreeSet<String>,
}

/// An envelope that passed every check except signature verification.
#[derive(Debug)]
pub struct UnverifiedEnvelope {
    opened: Opened,
    class: Class,
    signer: AnyIdentity,
    rules: Arc<Rules>,
}

/// The result of the checks.
#[derive(Debug)]
pub enum Verdict {
    /// The envelope can be ordered unchanged.
    Ready(ValidEnvelope),
    /// A config update whose resulting config has not been computed yet.
    Update(Box<AdmittedUpdate>),
}

impl Verdict {
    /// Returns the envelope as received.
    pub fn envelope(&self) -> &Envelope {
        match self {
            Self::Ready(checked) => &checked.envelope,
            Self::Update(update) => update.envelope(),
        }
    }
}

/// An envelope that passed every check.
#[derive(Clone, Debug)]
pub struct ValidEnvelope {
    /// The envelope to order.
    pub envelope: Envelope,
    pub kind: SubmissionKind,
    /// The sequence number of the config that the envelope was validated against.
    pub config_seq: ConfigSeq,
    /// The new config, if it changes the consensus type.
    pub type_change_config: Option<Arc<Bundle>>,
}

impl Rules {
    /// Creates the rules for `bundle`. `no_expiration_checks` is the node's setting.
    ///
    /// # Errors
    /// Returns an error if the batch limits are inconsistent, which cannot happen with a validated config.
    pub fn new(bundle: Arc<Bundle>, no_expiration_checks: bool) -> Result<Self, LimitsError> {
        let orderer = bundle.orderer();
        let size = &orderer.batch_size;
        let batch = BatchConfig {
            limits: BatchLimits::new(
                size.max_message_count,
                size.absolute_max_bytes,
                size.preferred_max_bytes,
            )?,
            timeout: orderer.batch_timeout,
            cut_when_idle: false,
            min_cut_interval: Duration::ZERO,
        };
        let checks_expiry = !no_expiration_checks && orderer.capabilities.expiration_check();
        let msps = bundle.msps().msps();
        let rehashed = msps.filter(|msp| msp.hash_family() != HashFamily::Sha2);
        let rehashed_msps = rehashed.map(|msp| msp.name().to_owned()).collect();
        Ok(Self {
            is_public: false,
            rehashed_msps,
            writers: Writers::new(WritersPath::Normal),
            orderer_writers: Writers::new(WritersPath::Orderers),
            verified: VerifiedEntries::default(),
            batch,
            requirements: Requirements::for_config(&bundle),
            bundle,
            checks_expiry,
        })
    }

    /// Sets whether requests need no valid creator, but only have to satisfy the policies.
    #[must_use]
    pub fn with_public_access(self, is_public: bool) -> Self {
        Self { is_public, ..self }
    }

    /// Declares that pending envelopes may have been verified under `previous`.
    #[must_use]
    pub(crate) fn after(mut self, previous: Option<&Self>) -> Self {
        let earlier = previous.into_iter().flat_map(|rules| &rules.rehashed_msps);
        self.rehashed_msps.extend(earlier.cloned());
        self
    }

    pub(crate) fn is_public(&self) -> bool {
        self.is_public
    }

    pub fn batch(&self) -> BatchConfig {
        self.batch
    }

    pub fn bundle(&self) -> &Arc<Bundle> {
        &self.bundle
    }

    /// Returns the writers whose envelopes are currently accepted.
    fn current_writers(&self) -> &Writers {
        if configtx::maintenance::is_on(self.bundle.orderer()) {
            &self.orderer_writers
        } else {
            &self.writers
        }
    }

    /// Runs all checks that precede signature verification, in the order given in `docs/spec/behaviour.md` §1.2.
    pub fn prepare(
        self: &Arc<Self>,
        opened: Opened,
        now: SystemTime,
    ) -> Result<UnverifiedEnvelope, ProcessError> {
        let class = classify(opened.channel_header.r#type)?;
        if class == Class::Normal {
            maintenance::check_normal(self.bundle.orderer())?;
            if self.requirements.endorser_transactions_only {
                kind::check(&opened.channel_header, self.bundle.orderer())?;
            }
        }
        let purpose = if self.is_public {
            Purpose::PublicRequest
        } else {
            Purpose::Request
        };
        let signer = self
            .filter(&opened, now, purpose)
            .map_err(|error| class.refusal(error))?;
        signer
            .check_as_fabric()
            .and_then(|()| signer.check_idemix_request(&opened.signature))
            .map_err(|error| class.refusal(self.current_writers().denied(&error)))?;
        // The MSPs skip mistyped fields, but a reader with a strict decoder could not name such a creator.
        opened
            .signature_header()
            .and_then(|header| SerializedIdentity::decode(header.creator))
            .map_err(|error| class.refusal(self.current_writers().denied(&error)))?;
        Ok(UnverifiedEnvelope {
            opened,
            class,
            signer,
            rules: Arc::clone(self),
        })
    }

    /// Checks an envelope that was accepted under an earlier config. Verifies its signature again only if the result may
    /// differ, so that a full mailbox takes a few milliseconds instead of a second.
    pub(crate) fn revalidate(self: &Arc<Self>, opened: Opened) -> Result<(), ProcessError> {
        // The envelope may have been acknowledged, so only the config can invalidate it, and not the clock.
        let prepared = self.prepare(opened, SystemTime::UNIX_EPOCH)?;
        if self.rehashed_msps.contains(prepared.signer.msp_id()) && !prepared.signature().verify() {
            return Err(self.current_writers().bad_signature());
        }
        Ok(())
    }

    /// See [`Revalidate::postpones`](consensus::Revalidate::postpones). An outdated update never becomes valid again.
    pub fn postpones(&self, envelope: &Envelope, kind: SubmissionKind) -> bool {
        let has_current_update = || {
            let update = last_update(envelope).and_then(super::open);
            update.is_ok_and(|update| Update::is_based_on(&update.data, &self.bundle))
        };
        maintenance::check_normal(self.bundle.orderer()).is_err()
            && (kind == SubmissionKind::Normal || has_current_update())
    }

    /// Runs all filters on an envelope that a consenter has created, and verifies the signature.
    pub(crate) fn check_signed(&self, opened: &Opened, now: SystemTime) -> Result<(), ProcessError> {
        let signer = self.filter(opened, now, Purpose::Consensus)?;
        if signer.verify(&opened.payload, &opened.signature) {
            Ok(())
        } else {
            Err(self.current_writers().bad_signature())
        }
    }

    pub(crate) fn check_size(&self, envelope: &Envelope) -> Result<(), ProcessError> {
        size::check(
            envelope.size(),
            self.bundle.orderer().batch_size.absolute_max_bytes,
        )
    }

    /// Runs the filters that do not need signature verification, and returns the signer.
    fn filter(
        &self,
        opened: &Opened,
        now: SystemTime,
        purpose: Purpose,
    ) -> Result<AnyIdentity, ProcessError> {
        empty::check(&opened.payload)?;
        self.check_size(&opened.envelope)?;
        // An unreadable header has no creator that could have expired. The signature filter refuses it.
        let header = opened.signature_header();
        let creator = header.as_ref().map_or_default(|header| &header.creator[..]);
        let writers = self.current_writers();
        let known = writers.known(creator);
        if self.checks_expiry {
            let expires_at = match &known {
                Some(signer) => signer.expires_at(),
                None => identity::expires_at(creator),
            };
            if expiry::expired_for(expires_at, now).is_some() {
                // A pending copy survives an expiry but no revocation, so only a denial lets a client rule it out.
                if known.is_none() && opened.envelope.idempotent_height().is_some() {
                    writers.authorise(&self.bundle, creator, purpose)?;
                }
                return Err(ProcessError::Expired);
            }
        }
        let signer = match (known, &header) {
            (Some(signer), _) => signer,
            (None, Ok(_)) => writers.authorise(&self.bundle, creator, purpose)?,
            (None, Err(error)) => return Err(ProcessError::SignatureHeader(error.clone())),
        };
        signer.check_pseudonym().map_err(|error| writers.denied(&error))?;
        Ok(signer)
    }
}

impl UnverifiedEnvelope {
    /// Returns whether this is a config update, which may be slow to compute.
    pub fn is_config_update(&self) -> bool {
        self.class == Class::ConfigUpdate
    }

    /// Returns the claimed signer of a config update, unless the update is outdated. Every reader of the channel can
    /// copy a committed update from its block and submit it again.
    pub(crate) fn update_sender(&self) -> Option<&AnyIdentity> {
        Update::is_based_on(&self.opened.data, self.rules.bundle()).then_some(&self.signer)
    }

    /// Returns whether this signature should be verified separately from those of other streams. A bad signature forces
    /// its whole batch to be verified again, so a client that sends many would slow down the others.
    pub fn has_recent_bad_signatures(&self) -> bool {
        self.rules.current_writers().has_recent_bad_signatures()
    }

    /// Returns whether each envelope's signature is valid.
    pub fn verify_all(envelopes: &[&Self], signatures: &BatchVerifier) -> Vec<bool> {
        let (single, others): (Vec<&Self>, Vec<&Self>) = envelopes
            .iter()
            .partition(|envelope| envelope.is_verified_singly());
        let others: Vec<_> = others.into_iter().map(Self::signature).collect();
        let mut others = signatures.verify(&others).into_iter();
        let by_config = single.chunk_by(|a, b| Arc::ptr_eq(&a.rules, &b.rules));
        let mut single = by_config.flat_map(|envelopes| Self::verify_singly(envelopes, signatures));
        let verdict = |envelope: &&Self| {
            if envelope.is_verified_singly() {
                single.next()
            } else {
                others.next()
            }
        };
        envelopes
            .iter()
            .map(verdict)
            .map(Option::unwrap_or_default)
            .collect()
    }

    /// Verifies signatures individually, because other consenters verify them too and batch verification may accept a
    /// signature that they reject. Entries already forwarded or proposed by a consenter are not verified again.
    fn verify_singly(envelopes: &[&Self], signatures: &BatchVerifier) -> Vec<bool> {
        let Some(first) = envelopes.first() else {
            return Vec::new();
        };
        let entries = envelopes
            .iter()
            .map(|unverified| (&unverified.opened.envelope.entry()[..], unverified.signature()));
        let verify = |checks: &[SignatureCheck<'_>]| signatures.verify_each(checks);
        first.rules.verified.verify_once(entries, verify)
    }

    fn is_verified_singly(&self) -> bool {
        self.rules.requirements.verifies_proposals
    }

    pub fn signature(&self) -> SignatureCheck<'_> {
        self.signer.check(&self.opened.payload, &self.opened.signature)
    }

    /// Completes validation. `verified` indicates whether [`signature`](Self::signature) is valid.
    pub fn verdict(self, verified: bool) -> Result<Verdict, ProcessError> {
        let writers = self.rules.current_writers();
        writers.note(verified);
        if !verified {
            return Err(self.class.refusal(writers.bad_signature()));
        }
        Ok(match self.class {
            Class::ConfigUpdate => Verdict::Update(Box::new(AdmittedUpdate::new(self.opened, self.rules))),
            Class::Normal => Verdict::Ready(ValidEnvelope {
                envelope: self.opened.envelope,
                kind: SubmissionKind::Normal,
                config_seq: self.rules.bundle.sequence(),
                type_change_config: None,
            }),
        })
    }
}
