//! A node's validation against its current config, and its signatures.
//!
//! A signature is a hash of signer and message. The adversary never computes one for another signer.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use consensus::member::MemberIdentity;
use consensus::support::Keys;
use consensus::{Members, Revalidate, RevalidateError, Submission, SubmissionKind};
use prost::Message as _;
use protos::envelope::{Opened, header_type};
use protos::wire::common::{ConfigEnvelope, Envelope as WireEnvelope, HeaderType};
use protos::{ConfigSeq, Envelope};

use super::config::{Rules, certificate};
use crate::kernel::{Material, violation};

pub struct Checks {
    node: usize,
    rules: Arc<Rules>,
    nonce: AtomicU64,
    /// Enables a planted bug.
    pub(super) accepts_any_signature: bool,
}

impl Checks {
    /// `run` keeps the nonces of different runs distinct.
    pub(super) fn new(node: usize, rules: Arc<Rules>, run: u64) -> Self {
        Self {
            node,
            rules,
            nonce: AtomicU64::new(run << 32),
            accepts_any_signature: false,
        }
    }

    pub(super) fn rules(&self) -> &Arc<Rules> {
        &self.rules
    }

    pub(super) fn set_rules(&mut self, rules: Arc<Rules>) {
        self.rules = rules;
    }

    /// Builds the CONFIG envelope for a config update.
    pub(super) fn propose(&self, update: &WireEnvelope) -> Result<Submission, String> {
        let nonce = self.nonce.fetch_add(1, Ordering::Relaxed);
        Ok(Submission {
            envelope: self.rules.propose(update, self.node, nonce)?,
            kind: SubmissionKind::Config,
            config_seq: self.rules.sequence,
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
        })
    }

    /// Validates the entries of a proposal, as real nodes do on their verification threads.
    pub(super) fn check_entries(&self, entries: &[Bytes]) -> Result<(), String> {
        match entries {
            [only] if header_type(only) == Some(HeaderType::Config as i32) => self.rules.check_config(only),
            entries => entries.iter().try_for_each(check_normal),
        }
    }
}

/// Only the envelopes of simulated clients have a valid signature.
fn check_normal(entry: &Bytes) -> Result<(), String> {
    let known = Material::get().index_of(entry);
    known
        .map(drop)
        .ok_or_else(|| "an envelope with a bad signature".to_owned())
}

fn last_update(envelope: &Envelope) -> Result<WireEnvelope, String> {
    let opened = Opened::open(envelope.entry().clone()).map_err(violation)?;
    let config = ConfigEnvelope::decode(opened.data).map_err(violation)?;
    config
        .last_update
        .ok_or_else(|| "the config has no last update".to_owned())
}

impl Revalidate for Checks {
    fn config_seq(&self) -> ConfigSeq {
        self.rules.sequence
    }

    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        check_normal(envelope.entry()).map_err(|reason| RevalidateError { reason })
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        let proposed = last_update(envelope).and_then(|update| self.propose(&update));
        proposed
            .map(|submission| submission.envelope)
            .map_err(|reason| RevalidateError { reason })
    }
}

impl Keys for Checks {
    fn sign(&self, message: &[u8]) -> Bytes {
        signature(&certificate(self.node), message)
    }

    fn verify(&self, signer: &MemberIdentity, message: &[u8], value: &[u8]) -> bool {
        self.accepts_any_signature || signature(&signer.certificate, message)[..] == *value
    }
}

fn signature(certificate: &[u8], message: &[u8]) -> Bytes {
    let mut hasher = DefaultHasher::new();
    (certificate, message).hash(&mut hasher);
    hasher.finish().to_be_bytes().to_vec().into()
}
