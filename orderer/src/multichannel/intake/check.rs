//! Validates batches from many streams and verifies their signatures together.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use configtx::identity::BatchVerifier;
use consensus::Chain;
use logging::Excerpt;
use protos::ChannelId;
use protos::envelope::Opened;
use protos::idempotent::IdempotentRequest;

use super::{CheckedEnvelope, Checker, Refusal, Verdicts};
use crate::metrics::MessageType;
use crate::multichannel::manager::{Channels, Manager};
use crate::processor::{ProcessError, Rules, UnverifiedEnvelope};

/// An envelope whose signature is still to be verified.
struct Candidate {
    channel: ChannelId,
    chain: Arc<dyn Chain>,
    kind: MessageType,
    prepared: UnverifiedEnvelope,
}

/// The envelopes of one stream that passed all other checks.
struct Batch {
    candidates: Vec<Candidate>,
    /// Envelopes for the system channel, each with its index in the batch.
    creations: Vec<(usize, Opened)>,
    /// The rejection of the envelope after the candidates. It ends the stream, so later envelopes are ignored.
    refusal: Option<Refusal>,
}

impl Checker for Manager {
    fn check_all(&self, batches: &[Vec<Bytes>], now: SystemTime, report: &mut dyn FnMut(usize, Verdicts)) {
        let channels = self.channels();
        let prepare = |batch: &Vec<Bytes>| self.prepare_all(&channels, batch, now);
        let batches: Vec<_> = batches.iter().map(prepare).collect();
        let mut verified = verify(self.signatures(), &batches).into_iter();
        let mut slow = Vec::new();
        for (index, batch) in batches.into_iter().enumerate() {
            let verified = verified.by_ref().take(batch.candidates.len());
            if batch.has_config_update() || !batch.creations.is_empty() {
                slow.push((index, batch, verified.collect::<Vec<_>>()));
            } else {
                report(index, self.verdicts(batch, verified, now));
            }
        }
        // Computing a config can be slow, so these batches are handled last to avoid delaying other streams.
        for (index, batch, verified) in slow {
            report(index, self.verdicts(batch, verified, now));
        }
    }
}

impl Batch {
    fn has_config_update(&self) -> bool {
        self.candidates
            .iter()
            .any(|candidate| candidate.prepared.is_config_update())
    }

    fn has_recent_bad_signatures(&self) -> bool {
        self.candidates
            .iter()
            .any(|candidate| candidate.prepared.has_recent_bad_signatures())
    }
}

/// Returns whether each candidate's signature is valid, in order across all batches.
fn verify(signatures: &BatchVerifier, batches: &[Batch]) -> Vec<bool> {
    // After a bad signature, verify streams separately.
    let together = if batches.iter().any(Batch::has_recent_bad_signatures) {
        1
    } else {
        batches.len().max(1)
    };
    let verify_together = |batches| verify_batches(signatures, batches);
    batches.chunks(together).flat_map(verify_together).collect()
}

fn verify_batches(signatures: &BatchVerifier, batches: &[Batch]) -> Vec<bool> {
    let candidates = batches.iter().flat_map(|batch| &batch.candidates);
    let envelopes: Vec<_> = candidates.map(|candidate| &candidate.prepared).collect();
    UnverifiedEnvelope::verify_all(&envelopes, signatures)
}

impl Manager {
    fn prepare_all(&self, channels: &Channels, envelopes: &[Bytes], now: SystemTime) -> Batch {
        let mut candidates = Vec::with_capacity(envelopes.len());
        let mut creations = Vec::new();
        for (index, envelope) in envelopes.iter().enumerate() {
            match self.prepare(channels, envelope.clone(), now) {
                Ok(candidate) => candidates.push(candidate),
                Err(refusal) => {
                    if let Some(request) = self.for_system_channel(channels, envelope) {
                        creations.push((index, request));
                        continue;
                    }
                    return Batch {
                        candidates,
                        creations,
                        refusal: Some(refusal),
                    };
                }
            }
        }
        Batch {
            candidates,
            creations,
            refusal: None,
        }
    }

    /// Runs all checks except signature verification.
    fn prepare(&self, channels: &Channels, envelope: Bytes, now: SystemTime) -> Result<Candidate, Refusal> {
        let opened = IdempotentRequest::open(envelope)
            .map_err(|error| refuse("", MessageType::default(), &ProcessError::Unreadable(error)))?;
        let kind = MessageType::from_header_type(opened.channel_header.r#type);
        let (channel, chain, rules) = match self.find(channels, &opened.channel_header.channel_id) {
            Ok(found) => found,
            Err(error) => return Err(refuse(&opened.channel_header.channel_id, kind, &error)),
        };
        match rules.prepare(opened, now) {
            Ok(prepared) => Ok(Candidate {
                channel,
                chain,
                kind,
                prepared,
            }),
            Err(error) => Err(refuse(channel.as_str(), kind, &error)),
        }
    }

    fn find(&self, channels: &Channels, name: &str) -> Result<OrderingChannel, ProcessError> {
        self.check_open()?;
        let channel = channels.get(name).ok_or(ProcessError::UnknownChannel)?;
        let (chain, rules) = channel.accepting()?;
        Ok((channel.id().clone(), chain, rules))
    }

    /// Returns a batch's results, given the outcome of signature verification.
    fn verdicts(&self, batch: Batch, verified: impl IntoIterator<Item = bool>, now: SystemTime) -> Verdicts {
        let candidates = batch.candidates.into_iter().zip(verified);
        let verdicts = candidates.map(|(candidate, verified)| self.verdict(candidate, verified, now));
        let mut verdicts: Verdicts = verdicts.chain(batch.refusal.map(Err)).collect();
        for (index, request) in batch.creations {
            if verdicts.iter().take(index).all(Result::is_ok) {
                verdicts.insert(index, self.creation_verdict(&request, now));
            }
        }
        verdicts
    }

    fn creation_verdict(&self, request: &Opened, now: SystemTime) -> Result<CheckedEnvelope, Refusal> {
        let header = &request.channel_header;
        let kind = MessageType::from_header_type(header.r#type);
        let checked = self.check_open().and_then(|()| self.check_creation(request, now));
        let (channel, chain, submission) =
            checked.map_err(|error| refuse(&header.channel_id, kind, &error))?;
        Ok(CheckedEnvelope {
            channel,
            chain,
            kind,
            submission,
        })
    }

    fn verdict(
        &self,
        candidate: Candidate,
        verified: bool,
        now: SystemTime,
    ) -> Result<CheckedEnvelope, Refusal> {
        let Candidate {
            channel,
            chain,
            kind,
            prepared,
        } = candidate;
        let submission = prepared
            .verdict(verified)
            .and_then(|verdict| self.submission(&*chain, verdict, now))
            .map_err(|error| refuse(channel.as_str(), kind, &error))?;
        Ok(CheckedEnvelope {
            channel,
            chain,
            kind,
            submission,
        })
    }
}

type OrderingChannel = (ChannelId, Arc<dyn Chain>, Arc<Rules>);

fn refuse(channel: &str, kind: MessageType, error: &ProcessError) -> Refusal {
    Refusal {
        status: error.status(),
        info: Excerpt::message(error).into(),
        channel: Excerpt::name(channel).into(),
        kind,
        reason: error.reason(),
    }
}

#[cfg(test)]
mod tests {
    use ledger::LedgerOptions;
    use protos::wire::common::Status;
    use protos::wire::orderer::BatchSize;

    use super::*;
    use crate::multichannel::node_context::NodeContext;
    use crate::multichannel::refused::Reports;
    use crate::testing::{self, Genesis};

    async fn with_channel(folder: &std::path::Path) -> Arc<Manager> {
        let node = NodeContext {
            reports: Reports::below(folder),
            ..testing::node()
        };
        let manager = Arc::new(Manager::open(&LedgerOptions::at(folder), node).unwrap());
        manager.join(Genesis::solo("ch").block()).await.unwrap();
        manager
    }

    /// An envelope whose signature does not verify.
    fn forged() -> Bytes {
        let mut message = testing::message(&testing::client(), "ch", "forged").to_vec();
        *message.last_mut().unwrap() ^= 1;
        message.into()
    }

    /// Returns the index of each reported batch and the status of each of its envelopes.
    fn reported(manager: &Manager, batches: &[Vec<Bytes>]) -> Vec<(usize, Vec<Status>)> {
        let mut reported = Vec::new();
        let status = |verdict: &Result<CheckedEnvelope, Refusal>| {
            verdict.as_ref().map_or_else(|no| no.status, |_| Status::Success)
        };
        manager.check_all(batches, SystemTime::now(), &mut |index, verdicts| {
            reported.push((index, verdicts.iter().map(status).collect()));
        });
        reported
    }

    #[tokio::test]
    async fn bad_signature_fails_only_its_own_envelope() {
        let folder = tempfile::tempdir().unwrap();
        let manager = with_channel(folder.path()).await;
        let message = |text: &str| testing::message(&testing::client(), "ch", text);
        let batches = [
            vec![message("a")],
            vec![forged()],
            vec![message("b"), message("c")],
            vec![Bytes::from_static(b"no envelope"), message("after a refusal")],
            vec![message("d")],
        ];
        let expected = [
            (0, vec![Status::Success]),
            (1, vec![Status::Forbidden]),
            (2, vec![Status::Success; 2]),
            (3, vec![Status::BadRequest]),
            (4, vec![Status::Success]),
        ];
        assert_eq!(reported(&manager, &batches), expected);
        assert_eq!(reported(&manager, &batches), expected, "each stream separately");
    }

    #[tokio::test]
    async fn forged_signatures_do_not_cause_repeated_reverification() {
        let folder = tempfile::tempdir().unwrap();
        let manager = with_channel(folder.path()).await;
        let has_recent_bad_signatures = || {
            let message = testing::message(&testing::client(), "ch", "a");
            manager
                .prepare_all(&manager.channels(), &[message], SystemTime::now())
                .has_recent_bad_signatures()
        };
        assert!(!has_recent_bad_signatures());
        reported(&manager, &[vec![forged()]]);
        assert!(has_recent_bad_signatures());
    }

    #[tokio::test]
    async fn config_update_does_not_delay_other_streams() {
        let folder = tempfile::tempdir().unwrap();
        let manager = with_channel(folder.path()).await;
        let rules = manager.get("ch").unwrap().view().unwrap().rules();
        let value = BatchSize {
            max_message_count: 1,
            absolute_max_bytes: 100_000,
            preferred_max_bytes: 50_000,
        };
        let update = testing::orderer_value(rules.bundle(), "BatchSize", &value, &testing::client());
        let message = testing::message(&testing::client(), "ch", "a");
        let order = reported(&manager, &[vec![update], vec![message]])
            .into_iter()
            .map(|(index, statuses)| (index, statuses[0]));
        let expected = [(1, Status::Success), (0, Status::Success)];
        assert_eq!(order.collect::<Vec<_>>(), expected);
    }
}
