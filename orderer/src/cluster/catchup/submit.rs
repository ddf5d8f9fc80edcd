//! Submits a former consenter's saved envelopes to the channel's orderers, as a client would (`docs/spec/idempotent.md`).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use consensus::saving::{Copies, Exit};
use consensus::{Requirements, SubmissionKind};
use futures::future::join_all;
use logging::Excerpt;
use prost::Message as _;
use protos::Height;
use protos::idempotent::{Disposition, IdempotentRequest, IdempotentResponse, METADATA};
use protos::wire::common::Status;
use sdk::connection::Connection;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request};

use super::Puller;
use super::endpoints::{Endpoint, votes};

const BROADCAST: &str = "/orderer.AtomicBroadcast/Broadcast";
/// A response has a status and one sentence.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// How long a stream may take beyond the batch timeout. Covers the transfer and an election.
const STREAM_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an open stream may delay the next role. Below the time that the removal of a channel waits.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// One attempt to get `copies` ordered.
pub(crate) struct Call<'a> {
    pub(crate) puller: &'a Puller,
    pub(crate) config: &'a Bundle,
    pub(crate) copies: &'a Copies,
    /// Whether an orderer without idempotent submission gets plain copies.
    pub(crate) may_fall_back: bool,
    pub(crate) stop: &'a CancellationToken,
}

pub(crate) struct Outcome {
    /// The envelopes that enough orderers have ordered or refused, by id.
    pub(crate) reported: BTreeMap<u64, Exit>,
    /// Whether an orderer may still have a copy.
    pub(crate) is_pending: bool,
}

/// One orderer's response to one copy.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    /// The envelope is in a block.
    Ordered,
    /// The copy may be ordered.
    Pending,
    /// The envelope is invalid, for this reason.
    Invalid(String),
    /// A searched block has another envelope with this nonce, so only a plain copy can be ordered.
    NonceUsed,
    /// The orderer or its leader has no idempotent submission.
    Unsupported,
    /// The copy was not accepted, but a later one may be.
    Deferred,
}

impl Call<'_> {
    /// Sends to all orderers of a BFT channel. Otherwise tries them until one accepts a copy, starting at index `turn`.
    pub(crate) async fn run(&self, turn: usize) -> Outcome {
        let mut sources = self.puller.sources(self.config);
        let members = self.puller.members(self.config).len();
        let mut responses = Vec::new();
        if Requirements::for_config(self.config).signature_quorum {
            responses = join_all(sources.iter().map(|source| self.submit(source))).await;
            let quorum = configtx::bft::quorum(members);
            return self.outcome(&sources, &responses, quorum, quorum);
        }
        let first = turn.checked_rem(sources.len()).unwrap_or(0);
        sources.rotate_left(first);
        for source in &sources {
            let verdicts = self.submit(source).await;
            let is_taken = verdicts.contains(&Verdict::Ordered) || verdicts.contains(&Verdict::Pending);
            responses.push(verdicts);
            if is_taken {
                return self.outcome(&sources, &responses, 1, usize::MAX);
            }
        }
        // A single orderer may lack the config that admits an envelope.
        self.outcome(&sources, &responses, 1, configtx::raft::quorum(members))
    }

    fn outcome(
        &self,
        sources: &[Endpoint],
        responses: &[Vec<Verdict>],
        ordered_min: usize,
        invalid_min: usize,
    ) -> Outcome {
        let exit = |index: usize| {
            let verdicts = || {
                std::iter::zip(sources, responses).filter_map(|(source, all)| Some((source, all.get(index)?)))
            };
            let ordered = verdicts().filter(|(_, verdict)| **verdict == Verdict::Ordered);
            if votes(ordered.map(|(source, _)| source)) >= ordered_min {
                return Some(Exit::Ordered);
            }
            let (refusing, mut reasons): (Vec<_>, Vec<_>) = verdicts()
                .filter_map(|(source, verdict)| match verdict {
                    Verdict::Invalid(reason) => Some((source, reason)),
                    _ => None,
                })
                .unzip();
            let reason = reasons.pop().filter(|_| votes(refusing) >= invalid_min)?;
            Some(Exit::Refused(reason.clone()))
        };
        let ids = self.copies.envelopes.iter().map(|(id, _)| *id).enumerate();
        Outcome {
            reported: ids.filter_map(|(index, id)| Some((id, exit(index)?))).collect(),
            is_pending: responses
                .iter()
                .any(|verdicts| verdicts.contains(&Verdict::Pending)),
        }
    }

    /// Returns the verdicts on the first copies. The orderer has not accepted the other ones.
    async fn submit(&self, source: &Endpoint) -> Vec<Verdict> {
        let connecting = self.stop.run_until_cancelled(self.puller.connect(source));
        let Some(Ok(connection)) = connecting.await else {
            return Vec::new();
        };
        let connection = connection.with_message_bytes_max(RESPONSE_BYTES_MAX);
        let envelopes = self.copies.envelopes.iter().map(|(_, envelope)| envelope.clone());
        if self.copies.kind == SubmissionKind::Normal {
            let wrap = |envelope| IdempotentRequest::wrap(envelope, self.copies.absent_below);
            let mut verdicts = self
                .stream(&connection, envelopes.clone().map(wrap).collect(), true)
                .await;
            if !self.may_fall_back || self.stop.is_cancelled() {
                return verdicts;
            }
            // The orderer may have accepted the later copies.
            if let Some(first @ Verdict::NonceUsed) = verdicts.first_mut() {
                let mut plain = self.stream(&connection, envelopes.take(1).collect(), false).await;
                *first = plain.pop().unwrap_or(Verdict::Deferred);
                return verdicts;
            }
            let is_unsupported =
                !verdicts.is_empty() && verdicts.iter().all(|one| *one == Verdict::Unsupported);
            if !is_unsupported {
                return verdicts;
            }
        }
        self.stream(&connection, envelopes.collect(), false).await
    }

    async fn stream(
        &self,
        connection: &Connection,
        messages: Vec<Bytes>,
        is_idempotent: bool,
    ) -> Vec<Verdict> {
        let (count, mut verdicts) = (messages.len(), Vec::new());
        let mut request = Request::new(futures::stream::iter(messages));
        if is_idempotent {
            request
                .metadata_mut()
                .insert(METADATA, MetadataValue::from_static("true"));
        }
        let reading = async {
            let mut responses = connection.stream(BROADCAST, request).await?;
            while verdicts.len() < count
                && let Some(response) = responses.message().await?
            {
                verdicts.push(verdict(
                    response,
                    is_idempotent.then_some(self.copies.absent_below),
                ));
            }
            Ok::<_, tonic::Status>(())
        };
        let is_complete = tokio::select! {
            // A cluster listener has no Broadcast service.
            read = reading => read.err().is_none_or(|status| status.code() == Code::Unimplemented),
            () = sleep(self.config.orderer().batch_timeout.saturating_add(STREAM_TIMEOUT)) => false,
            () = async { self.stop.cancelled().await; sleep(STOP_TIMEOUT).await } => false,
        };
        // Fabric ends the stream at its first response, and may reset it.
        if !is_complete && verdicts.last() != Some(&Verdict::Unsupported) {
            verdicts.resize(count, Verdict::Pending);
        }
        verdicts
    }
}

/// `stated` is the height of an idempotent submission.
fn verdict(response: Bytes, stated: Option<Height>) -> Verdict {
    let is_idempotent = stated.is_some();
    let Ok(response) = IdempotentResponse::decode(response) else {
        return Verdict::Pending;
    };
    let invalid = || Verdict::Invalid(Excerpt::message(&response.info).to_string());
    match (response.disposition(), response.status()) {
        (_, Status::BadRequest | Status::Forbidden | Status::RequestEntityTooLarge) if !is_idempotent => {
            invalid()
        }
        _ if !is_idempotent => Verdict::Pending,
        (Disposition::Ordered, _) if Some(Height(response.block)) < stated => Verdict::NonceUsed,
        (Disposition::Ordered, _) => Verdict::Ordered,
        (Disposition::Invalid, _) => invalid(),
        (Disposition::Unrecognized | Disposition::Unsupported, _) => Verdict::Unsupported,
        (Disposition::Stale | Disposition::Retry, _) => Verdict::Deferred,
        _ => Verdict::Pending,
    }
}
