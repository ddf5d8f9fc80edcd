//! A node's signing, and its validation against the current config.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use consensus::member::MemberIdentity;
use consensus::support::Keys;
use consensus::{Members, Revalidate, RevalidateError, Submission, SubmissionKind};
use orderer::processor::config_update::last_update;
use orderer::processor::filter::maintenance;
use protos::envelope::{Opened, header_type};
use protos::wire::common::HeaderType;
use protos::{ConfigSeq, Envelope};

use super::cache::Cache;
use super::config::{Rules, envelope};
use super::keys::Key;
use crate::kernel::{Material, violation};

pub struct Checks {
    /// The key that the current config lists for this node.
    pub(super) key: Key,
    rules: Arc<Rules>,
    cache: Arc<Cache>,
    nonce: AtomicU64,
    /// Enables a planted bug.
    pub(super) never_postpones: bool,
    /// Enables a planted bug.
    pub(super) accepts_any_signature: bool,
}

impl Checks {
    /// `run` keeps the nonces of different runs distinct.
    pub(super) fn new(node: usize, rules: Arc<Rules>, cache: Arc<Cache>, run: u64) -> Self {
        Self {
            key: rules
                .entry_of(node)
                .map_or(Key { node, generation: 0 }, |entry| entry.key),
            rules,
            cache,
            nonce: AtomicU64::new(run << 32),
            never_postpones: false,
            accepts_any_signature: false,
        }
    }

    pub(super) fn rules(&self) -> &Arc<Rules> {
        &self.rules
    }

    pub(super) fn set_rules(&mut self, rules: Arc<Rules>) {
        self.key = rules.entry_of(self.key.node).map_or(self.key, |entry| entry.key);
        self.rules = rules;
    }

    /// Builds the CONFIG envelope for a config update.
    pub(super) fn propose(&self, update: &Bytes) -> Result<Submission, String> {
        let nonce = self.nonce.fetch_add(1, Ordering::Relaxed);
        let (data, creator) = (
            self.cache.next_config(&self.rules, update)?,
            format!("node {}", self.key.node),
        );
        let entry = envelope(
            HeaderType::Config,
            Material::get().channel.as_str(),
            &creator,
            nonce,
            data,
        );
        Ok(Submission {
            envelope: Envelope::from_received(entry).map_err(violation)?,
            kind: SubmissionKind::Config,
            config_seq: self.rules.sequence,
            needs_save: false,
        })
    }

    /// Validates a forwarded envelope like an entry of a proposal.
    pub(super) fn check_forwarded(&self, envelope: Envelope) -> Result<Submission, String> {
        self.check_entries(std::slice::from_ref(envelope.entry()))?;
        let is_config = header_type(envelope.entry()) == Some(HeaderType::Config as i32);
        Ok(Submission {
            envelope,
            kind: if is_config {
                SubmissionKind::Config
            } else {
                SubmissionKind::Normal
            },
            config_seq: self.rules.sequence,
            needs_save: false,
        })
    }

    /// Validates the entries of a proposal, as real nodes do on their verification threads.
    pub(super) fn check_entries(&self, entries: &[Bytes]) -> Result<(), String> {
        match entries {
            [only] if header_type(only) == Some(HeaderType::Config as i32) => self.check_config(only),
            entries => entries.iter().try_for_each(|entry| self.check_normal(entry)),
        }
    }

    /// Checks that a CONFIG entry is the result of its update.
    fn check_config(&self, entry: &Bytes) -> Result<(), String> {
        let envelope = Envelope::from_received(entry.clone()).map_err(violation)?;
        let expected = self
            .cache
            .next_config(&self.rules, &last_update(&envelope).map_err(violation)?)?;
        if Opened::open(entry.clone()).map_err(violation)?.data != expected {
            return Err("the config is not the result of its update".to_owned());
        }
        Ok(())
    }

    pub(super) fn check_maintenance(&self) -> Result<(), String> {
        maintenance::check_normal(self.rules.bundle().orderer()).map_err(violation)
    }

    /// Only the envelopes of simulated clients have a valid signature.
    fn check_normal(&self, entry: &Bytes) -> Result<(), String> {
        self.check_maintenance()?;
        let known = Material::get().index_of(entry);
        known
            .map(drop)
            .ok_or_else(|| "an envelope with a bad signature".to_owned())
    }
}

impl Revalidate for Checks {
    fn config_seq(&self) -> ConfigSeq {
        self.rules.sequence
    }

    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        self.check_normal(envelope.entry())
            .map_err(|reason| RevalidateError { reason })
    }

    fn postpones(&self, envelope: &Envelope, kind: SubmissionKind) -> bool {
        !self.never_postpones && self.rules.processor.postpones(envelope, kind)
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        let proposed = last_update(envelope)
            .map_err(violation)
            .and_then(|update| self.propose(&update));
        proposed
            .map(|submission| submission.envelope)
            .map_err(|reason| RevalidateError { reason })
    }
}

impl Keys for Checks {
    fn sign(&self, message: &[u8]) -> Bytes {
        self.cache.sign(self.key, message)
    }

    fn verify(&self, signer: &MemberIdentity, message: &[u8], value: &[u8]) -> bool {
        self.accepts_any_signature || self.cache.verify(&self.rules, signer, message, value)
    }
}
