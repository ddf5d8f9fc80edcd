//! Cryptographic checks that a BFT consenter runs before voting for another consenter's proposal (`docs/spec/rules.md`
//! §3, §8.5).
//!
//! All consenters must reach the same result, regardless of when they validate. Unlike intake, these checks therefore
//! ignore the validity period of the signer's certificate and maintenance mode: an honest leader proposes envelopes
//! that it accepted earlier.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use configtx::config_block::{ConfigBlock, ConfigBlockError};
use configtx::identity::{AnyIdentity, BatchVerifier};
use configtx::outline;
use configtx::policy::SignedData;
use logging::Excerpt;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{Block, BlockData};

use super::filter::{kind, size};
use super::{AdmittedUpdate, ProcessError, Proposer, Rules};

impl Rules {
    /// Returns whether `signed` was signed by a consenter that may write blocks.
    pub fn is_signed_by_consenter(&self, signed: &SignedData<'_>, signatures: &BatchVerifier) -> bool {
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
        size::check(
            opened.envelope.size(),
            self.bundle().orderer().batch_size.absolute_max_bytes,
        )?;
        let header = opened.signature_header().map_err(ProcessError::SignatureHeader)?;
        let signer = self.writers.signer(self.bundle(), &header.creator)?;
        Ok((opened, signer))
    }

    /// Checks the only entry of a proposed config block, by computing the config from the update in it.
    pub fn check_config(
        self: &Arc<Self>,
        entry: &Bytes,
        proposer: &Proposer<'_>,
    ) -> Result<(), ProcessError> {
        let opened = super::open(entry.clone())?;
        self.check_channel(&opened)?;
        // A later view may have to finish this proposal after the signer's certificate has expired.
        self.check_signed(&opened, SystemTime::UNIX_EPOCH)?;
        // Decode the proposed config last, and only if every member in it also exists in the computed config.
        let update = outline::last_update(opened.data.clone()).map_err(ConfigBlockError::from)?;
        let update = super::open(update.ok_or(ProcessError::NoLastUpdate)?.encode_to_vec().into())?;
        let config = AdmittedUpdate::new(update, Arc::clone(self)).config(proposer)?;
        let root = config
            .config()
            .channel_group
            .as_ref()
            .ok_or(ProcessError::OtherConfig)?;
        if outline::config(&opened.data, root)
            .map_err(ConfigBlockError::from)?
            .skipped
            .is_some()
        {
            return Err(ProcessError::OtherConfig);
        }
        let block = Block {
            data: Some(BlockData {
                data: vec![entry.clone()],
            }),
            ..Block::default()
        };
        let found = ConfigBlock::read(&block)?;
        if found.unknown_field.is_some() || found.config != *config.config() {
            return Err(ProcessError::OtherConfig);
        }
        Ok(())
    }

    fn check_channel(&self, opened: &Opened) -> Result<(), ProcessError> {
        let found = &opened.channel_header.channel_id;
        if found == self.bundle().channel_id().as_str() {
            return Ok(());
        }
        Err(ProcessError::OtherChannel {
            found: Excerpt::name(found).into(),
        })
    }
}
