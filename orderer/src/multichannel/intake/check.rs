//! Validates batches from many streams and verifies their signatures together.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use consensus::Chain;
use identity::{AnyIdentity, BatchVerifier};
use logging::Excerpt;
use protos::ChannelId;
use protos::envelope::Opened;
use protos::idempotent::IdempotentRequest;
use protos::wire::common::HeaderType;

use super::{CheckedEnvelope, Checker, DeferredUpdate, Outcome, Refusal, Verdicts};
use crate::metrics::MessageType;
use crate::multichannel::config_turns::Sender;
use crate::multichannel::manager::{Channels, Manager};
use crate::processor::{ProcessError, Rules, UnverifiedEnvelope};

/// An envelope whose signature is still to be verified.
struct Candidate {
    channel: ChannelId,
    chain: Arc<dyn Chain>,
    kind: MessageType,
    tx_id: String,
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
        self.for_each_batch(batches, now, |index, batch, verified| {
            let verdicts = batch.decide(
                verified,
                |_, candidate, verified| self.verdict(candidate, verified, now),
                |_, request| self.creation_verdict(request, now),
                Err,
            );
            report(index, verdicts);
        });
    }

    fn check_quickly(
        &self,
        batches: &[Vec<Bytes>],
        now: SystemTime,
        report: &mut dyn FnMut(usize, Vec<Outcome>),
    ) {
        self.for_each_batch(batches, now, |index, batch, verified| {
            let requests = &batches[index];
            let outcomes = batch.decide(
                verified,
                |at, candidate, verified| self.outcome(&requests[at], candidate, verified, now),
                |at, request| self.creation_outcome(&requests[at], request, now),
                |refusal| Outcome::Decided(Err(refusal)),
            );
            report(index, outcomes);
        });
    }
}

impl Batch {
    /// Returns one result for each envelope, in order. The functions also get the envelope's index.
    fn decide<T>(
        self,
        verified: &[bool],
        candidate: impl Fn(usize, Candidate, bool) -> T,
        creation: impl Fn(usize, &Opened) -> T,
        refusal: impl FnOnce(Refusal) -> T,
    ) -> Vec<T> {
        let mut results = Vec::with_capacity(self.candidates.len());
        let mut candidates = self.candidates.into_iter().zip(verified);
        let mut creations = self.creations.iter().peekable();
        loop {
            let index = results.len();
            if let Some((_, request)) = creations.next_if(|(at, _)| *at == index) {
                results.push(creation(index, request));
            } else if let Some((next, verified)) = candidates.next() {
                results.push(candidate(index, next, *verified));
            } else {
                results.extend(self.refusal.map(refusal));
                return results;
            }
        }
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
            .map_err(|error| refuse("", MessageType::default(), "", &ProcessError::Unreadable(error)))?;
        let kind = MessageType::from_header_type(opened.channel_header.r#type);
        let tx_id = transaction_id(&opened);
        let (channel, chain, rules) = match self.find(channels, &opened.channel_header.channel_id) {
            Ok(found) => found,
            Err(error) => return Err(refuse(&opened.channel_header.channel_id, kind, &tx_id, &error)),
        };
        match rules.prepare(opened, now) {
            Ok(prepared) => Ok(Candidate {
                channel,
                chain,
                kind,
                tx_id,
                prepared,
            }),
            Err(error) => Err(refuse(channel.as_str(), kind, &tx_id, &error)),
        }
    }

    fn find(&self, channels: &Channels, name: &str) -> Result<OrderingChannel, ProcessError> {
        self.check_open()?;
        let channel = channels.get(name).ok_or(ProcessError::UnknownChannel)?;
        let (chain, rules) = channel.accepting()?;
        Ok((channel.id().clone(), chain, rules))
    }

    /// Passes each batch to `finish`, with its index and with whether the signature of each candidate is valid.
    fn for_each_batch(
        &self,
        batches: &[Vec<Bytes>],
        now: SystemTime,
        mut finish: impl FnMut(usize, Batch, &[bool]),
    ) {
        let channels = self.channels();
        let prepare = |batch: &Vec<Bytes>| self.prepare_all(&channels, batch, now);
        let batches: Vec<_> = batches.iter().map(prepare).collect();
        let mut verified = &verify(self.signatures(), &batches)[..];
        for (index, batch) in batches.into_iter().enumerate() {
            let (own, later) = verified.split_at(batch.candidates.len());
            verified = later;
            finish(index, batch, own);
        }
    }

    fn outcome(&self, request: &Bytes, candidate: Candidate, verified: bool, now: SystemTime) -> Outcome {
        if !verified || !candidate.prepared.is_config_update() {
            return Outcome::Decided(self.verdict(candidate, verified, now));
        }
        Outcome::Deferred(DeferredUpdate {
            request: request.clone(),
            channel: candidate.channel,
            sender: sender(candidate.prepared.update_sender()),
        })
    }

    fn creation_outcome(&self, request: &Bytes, opened: &Opened, now: SystemTime) -> Outcome {
        let is_update = opened.channel_header.r#type == HeaderType::ConfigUpdate as i32;
        let Some(channel) = self.system_channel_id().filter(|_| is_update) else {
            return Outcome::Decided(self.creation_verdict(opened, now));
        };
        let rules = self
            .get(channel.as_str())
            .and_then(|system| Some(system.view()?.rules()));
        let rules = rules.filter(|rules| rules.check_size(&opened.envelope).is_ok());
        let signer = rules.and_then(|rules| rules.bundle().envelope_signer(opened).ok());
        Outcome::Deferred(DeferredUpdate {
            request: request.clone(),
            channel,
            sender: sender(signer.as_ref()),
        })
    }

    fn creation_verdict(&self, request: &Opened, now: SystemTime) -> Result<CheckedEnvelope, Refusal> {
        let header = &request.channel_header;
        let kind = MessageType::from_header_type(header.r#type);
        let tx_id = transaction_id(request);
        let checked = self.check_open().and_then(|()| self.check_creation(request, now));
        let (channel, chain, submission) =
            checked.map_err(|error| refuse(&header.channel_id, kind, &tx_id, &error))?;
        Ok(CheckedEnvelope {
            channel,
            chain,
            kind,
            tx_id,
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
            tx_id,
            prepared,
        } = candidate;
        let submission = prepared
            .verdict(verified)
            .and_then(|verdict| self.submission(&*chain, verdict, now))
            .map_err(|error| refuse(channel.as_str(), kind, &tx_id, &error))?;
        Ok(CheckedEnvelope {
            channel,
            chain,
            kind,
            tx_id,
            submission,
        })
    }
}

/// A public channel also admits invalid signers, which can name any organisation.
fn sender(signer: Option<&AnyIdentity>) -> Sender {
    let valid = signer.filter(|signer| signer.validate().is_ok());
    valid.map_or(Sender::Unknown, |signer| {
        Sender::Organisation(signer.msp_id().to_owned())
    })
}

type OrderingChannel = (ChannelId, Arc<dyn Chain>, Arc<Rules>);

fn transaction_id(opened: &Opened) -> String {
    Excerpt::name(&opened.channel_header.tx_id).into()
}

fn refuse(channel: &str, kind: MessageType, tx_id: &str, error: &ProcessError) -> Refusal {
    Refusal {
        status: error.status(),
        info: Excerpt::message(error).into(),
        channel: Excerpt::name(channel).into(),
        kind,
        tx_id: tx_id.to_owned(),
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
    async fn quick_checks_defer_only_authenticated_updates() {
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
        let mut forged = update.to_vec();
        *forged.last_mut().unwrap() ^= 1;
        let batch = vec![message, update.clone(), forged.into()];
        let mut outcomes = Vec::new();
        manager.check_quickly(&[batch], SystemTime::now(), &mut |_, found| outcomes = found);
        let [
            Outcome::Decided(Ok(_)),
            Outcome::Deferred(deferred),
            Outcome::Decided(Err(_)),
        ] = &outcomes[..]
        else {
            panic!("only the valid update should be deferred");
        };
        assert_eq!(deferred.request, update);
        assert_eq!(
            deferred.sender,
            Sender::Organisation(testing::client().msp_id().to_owned())
        );
    }

    #[tokio::test]
    async fn replayed_update_does_not_use_its_signers_queue() {
        let folder = tempfile::tempdir().unwrap();
        let manager = with_channel(folder.path()).await;
        let rules = manager.get("ch").unwrap().view().unwrap().rules();
        let value = BatchSize {
            max_message_count: 1,
            absolute_max_bytes: 100_000,
            preferred_max_bytes: 50_000,
        };
        let update = testing::orderer_value(rules.bundle(), "BatchSize", &value, &testing::client());
        let checked = manager
            .check(vec![update.clone()], SystemTime::now())
            .remove(0)
            .unwrap();
        let ticket = checked.chain.enqueue(checked.submission).await.unwrap();
        ticket.await.unwrap();
        let mut outcomes = Vec::new();
        manager.check_quickly(&[vec![update]], SystemTime::now(), &mut |_, found| {
            outcomes = found;
        });
        let [Outcome::Deferred(deferred)] = &outcomes[..] else {
            panic!("the update should be deferred");
        };
        assert_eq!(deferred.sender, Sender::Unknown);
    }
}
