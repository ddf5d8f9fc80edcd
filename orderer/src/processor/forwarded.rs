//! Applies the limits and checks for clients to envelopes from other consenters.

use std::sync::Arc;

use configtx::{limits, validator};
use consensus::{Submission, SubmissionKind};
use identity::BatchVerifier;
use prost::Message;
use protos::Envelope;

use super::config_update::last_update;
use super::filter::kind;
use super::{ProcessError, Proposer, Rules, UnverifiedEnvelope};

impl Rules {
    /// Checks the size of an envelope and, if it is a CONFIG envelope, the limits on its update. Decodes only headers.
    pub fn check_limits(&self, envelope: &Envelope) -> Result<(), ProcessError> {
        self.check_size(envelope)?;
        let update = last_update(envelope)
            .ok()
            .and_then(|update| Message::decode(update).ok());
        // The block writer opens the update with the same function, and decodes nothing if that fails.
        let data = update.and_then(|update| validator::open_update(&update).ok());
        data.map_or(Ok(()), |data| self.check_update_limits(&data))
    }

    /// Checks the limits that bound the cost of decoding an update and verifying its signatures.
    pub(super) fn check_update_limits(&self, data: &[u8]) -> Result<(), ProcessError> {
        limits::check_update_envelope(data).map_err(|error| self.refusal(error.into()))
    }

    /// Validates forwarded envelopes, and returns one result for each.
    pub(crate) fn check_forwarded(
        self: &Arc<Self>,
        submissions: &[Submission],
        proposer: &Proposer<'_>,
        signatures: &BatchVerifier,
    ) -> Vec<Result<(), ProcessError>> {
        let prepare = |submission| self.prepare_forwarded(submission, proposer);
        let prepared: Vec<_> = submissions.iter().map(prepare).collect();
        let unverified: Vec<_> = prepared.iter().flatten().collect();
        let mut verified = UnverifiedEnvelope::verify_all(&unverified, signatures).into_iter();
        let results = prepared
            .into_iter()
            .zip(submissions)
            .map(|(prepared, submission)| {
                prepared?.verdict(verified.next().unwrap_or(false))?;
                match submission.kind {
                    SubmissionKind::Normal => Ok(()),
                    SubmissionKind::Config => self.check_forwarded_config(&submission.envelope, proposer),
                }
            });
        results.collect()
    }

    /// Votes accept every form that a committed block may have. A correct leader must not propose all of them, or any
    /// member could have it order a config that stops peers.
    fn check_forwarded_config(
        self: &Arc<Self>,
        envelope: &Envelope,
        proposer: &Proposer<'_>,
    ) -> Result<(), ProcessError> {
        self.check_config_with(validator::propose_config_update, envelope.entry(), proposer)
    }

    /// Runs the filters on the envelope that the client has sent.
    fn prepare_forwarded(
        self: &Arc<Self>,
        Submission { envelope, kind, .. }: &Submission,
        proposer: &Proposer<'_>,
    ) -> Result<UnverifiedEnvelope, ProcessError> {
        if *kind == SubmissionKind::Config {
            return self.prepare(super::open(last_update(envelope)?)?, proposer.now);
        }
        let opened = super::open(envelope.entry().clone())?;
        self.check_channel(&opened)?;
        kind::check(&opened.channel_header, self.bundle().orderer())?;
        self.prepare(opened, proposer.now)
    }
}
