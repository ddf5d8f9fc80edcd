//! Cryptographic checks that a BFT consenter runs before voting for another consenter's proposal (`docs/spec/rules.md`
//! §3, §8.5).
//!
//! All consenters must reach the same result, regardless of when they validate. Unlike intake, these checks therefore
//! ignore the validity period of the signer's certificate and maintenance mode: an honest leader proposes envelopes
//! that it accepted earlier. They also accept any creator that the policy accepts, as Fabric's members do.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use configtx::config_block::ConfigBlockError;
use configtx::outline;
use configtx::policy::SignedData;
use configtx::validator::{self, CommitError};
use identity::{AnyIdentity, BatchVerifier};
use logging::Excerpt;
use protos::envelope::Opened;
use protos::wire::common::{Block, BlockData};

use super::config_update::{ApplyUpdate, last_update};
use super::filter::kind;
use super::{AdmittedUpdate, ProcessError, Proposer, Rules};

impl Rules {
    /// Returns whether `signed` was signed by a consenter that may write blocks. Where a quorum signs each block, only the
    /// signers of the roster count, so that every decided block satisfies the `BlockValidation` policy.
    pub fn is_signed_by_consenter(&self, signed: &SignedData<'_>, signatures: &BatchVerifier) -> bool {
        if self.requirements.signature_quorum && self.bundle().roster().signer(signed.identity).is_none() {
            return false;
        }
        let identity = self.orderer_writers.signer(self.bundle(), signed.identity);
        identity.is_ok_and(|identity| {
            signatures.verify_each(&[identity.check(signed.data, signed.signature)]) == [true]
        })
    }

    /// Validates proposed non-config entries. A signature already verified under this config is not verified again.
    pub fn check_entries(&self, entries: &[Bytes], signatures: &BatchVerifier) -> Result<(), ProcessError> {
        let opened = entries.iter().map(|entry| self.open_entry(entry));
        let opened: Vec<_> = opened.collect::<Result<_, _>>()?;
        let checks = opened
            .iter()
            .map(|(opened, signer)| signer.check(&opened.payload, &opened.signature));
        let entries = entries.iter().map(AsRef::as_ref).zip(checks);
        let verdicts = self
            .verified
            .verify_once(entries, |checks| signatures.verify_each(checks));
        if verdicts.contains(&false) {
            return Err(self.writers.bad_signature());
        }
        Ok(())
    }

    /// Runs all checks on a proposed entry except signature verification, and also returns its signer.
    fn open_entry(&self, entry: &Bytes) -> Result<(Opened, AnyIdentity), ProcessError> {
        let opened = super::open(entry.clone())?;
        self.check_channel(&opened)?;
        kind::check(&opened.channel_header, self.bundle().orderer())?;
        self.check_size(&opened.envelope)?;
        let header = opened.signature_header().map_err(ProcessError::SignatureHeader)?;
        let signer = self.writers.signer(self.bundle(), &header.creator)?;
        Ok((opened, signer))
    }

    /// Checks the only entry of a proposed config block: its update must be an allowed change, and the block writer
    /// must accept the block.
    pub fn check_config(
        self: &Arc<Self>,
        entry: &Bytes,
        proposer: &Proposer<'_>,
    ) -> Result<(), ProcessError> {
        self.check_config_with(validator::authorised_config, entry, proposer)
    }

    pub(super) fn check_config_with(
        self: &Arc<Self>,
        apply: ApplyUpdate,
        entry: &Bytes,
        proposer: &Proposer<'_>,
    ) -> Result<(), ProcessError> {
        let opened = super::open(entry.clone())?;
        self.check_channel(&opened)?;
        // A later view may have to finish this proposal after the signer's certificate has expired.
        self.check_signed(&opened, SystemTime::UNIX_EPOCH)?;
        // The writer skips a mistyped field, but all members must reach the same verdict on a proposal, so it stays invalid.
        #[allow(clippy::disallowed_types, reason = "names the schema, and decodes nothing")]
        let mistyped = protos::decode::first_mistyped::<protos::wire::common::ConfigEnvelope>(&opened.data);
        if mistyped.is_some() {
            return Err(ProcessError::Unwritable(Arc::new(
                validator::IntakeRefusal::Mistyped,
            )));
        }
        let update = super::open(last_update(&opened.envelope)?)?;
        self.check_update_limits(&update.data)?;
        let allowed = AdmittedUpdate::new(update, Arc::clone(self)).config(apply, proposer)?;
        // The writer decodes the whole config, so it must contain only elements that the signers have authorised.
        let root = allowed.config().channel_group.as_ref();
        let outline = outline::config(&opened.data, root.ok_or(ProcessError::OtherConfig)?);
        if outline.map_err(ConfigBlockError::from)?.skipped.is_some() {
            return Err(ProcessError::OtherConfig);
        }
        self.check_writable(entry)
    }

    /// Runs the functions that the block writer runs on a config block.
    fn check_writable(&self, entry: &Bytes) -> Result<(), ProcessError> {
        let data = vec![entry.clone()];
        let block = Block {
            data: Some(BlockData { data }),
            ..Block::default()
        };
        let next = validator::validate(self.bundle(), &block).map_err(|error| match error {
            CommitError::Differs { .. } => ProcessError::OtherConfig,
            error => ProcessError::Unwritable(Arc::new(error)),
        })?;
        // The writer ignores unknown fields, but peers compare them.
        if next.unknown_field().is_some() {
            return Err(ProcessError::OtherConfig);
        }
        let rules = Self::new(Arc::new(next), false);
        rules
            .map(drop)
            .map_err(|error| ProcessError::Unwritable(Arc::new(error)))
    }

    pub(super) fn check_channel(&self, opened: &Opened) -> Result<(), ProcessError> {
        let found = &opened.channel_header.channel_id;
        if found == self.bundle().channel_id().as_str() {
            return Ok(());
        }
        Err(ProcessError::OtherChannel {
            found: Excerpt::name(found).into(),
        })
    }
}
