//! The last stage of a stream, which responds to each envelope until one is rejected.

use consensus::{TicketError, Tickets};
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tonic::Status;

use super::{ResponseItem, Stream, idempotent};
use crate::api::broadcast::reply;
use crate::codec::{ClientGone, ReplySink};
use crate::config::Acknowledge;
use crate::metrics::Counter;
use crate::multichannel::intake::{Enqueued, Refusal, TracedEnvelope};

impl Stream {
    /// Sends responses until the stream ends, and returns the final gRPC status.
    pub(super) async fn send_responses(
        &self,
        mut responses: mpsc::UnboundedReceiver<ResponseItem>,
        sink: &ReplySink,
    ) -> Result<Status, ClientGone> {
        while let Some(response) = responses.recv().await {
            if let Some(status) = self.respond(response, sink).await? {
                return Ok(status);
            }
        }
        Err(ClientGone)
    }

    /// Sends the responses for a group of envelopes. Returns a status if the stream ends.
    pub(super) async fn respond(
        &self,
        response: ResponseItem,
        sink: &ReplySink,
    ) -> Result<Option<Status>, ClientGone> {
        let refusal = match response {
            ResponseItem::Enqueued { envelopes, permit } => {
                let refusal = if self.is_idempotent {
                    self.send_positions(envelopes, sink).await?;
                    None
                } else {
                    self.acknowledge(envelopes, sink).await?
                };
                drop(permit);
                refusal
            }
            ResponseItem::Refused(refusal) => Some(refusal),
            ResponseItem::End(status) => return Ok(Some(status)),
        };
        let Some(refusal) = refusal else {
            return Ok(None);
        };
        self.log(&refusal);
        let message = if self.is_idempotent {
            idempotent::refused(refusal)
        } else {
            reply::refused(&refusal)
        };
        sink.send_messages(message, 1).await?;
        Ok(Some(Status::ok("")))
    }

    /// Sends SUCCESS at the stream's acknowledgement level. Returns the rejection for the first lost envelope, if any.
    async fn acknowledge(
        &self,
        envelopes: Enqueued,
        sink: &ReplySink,
    ) -> Result<Option<Refusal>, ClientGone> {
        let Enqueued {
            channel,
            kind,
            count,
            tickets,
            processed,
            traced,
        } = envelopes;
        let sink = CountingSink { sink, processed };
        let lost = match (self.level, traced) {
            (Acknowledge::Accepted, traced) => {
                sink.successes(count).await?;
                if let Some(traced) = traced {
                    traced.finish_later(tickets);
                }
                None
            }
            (Acknowledge::Committed, None) => acknowledge_committed(tickets, &sink).await?,
            (Acknowledge::Committed, Some(traced)) => acknowledge_traced(traced, tickets, &sink).await?,
        };
        Ok(lost.map(|error| Refusal::unavailable(&channel, kind, loss_reason(&error), &error)))
    }

    pub(super) fn log(&self, refusal: &Refusal) {
        self.service.refusals.log(refusal, self.client);
        let Refusal {
            channel,
            kind,
            status,
            ..
        } = refusal;
        let metrics = &self.service.metrics;
        metrics.response_series(channel, *kind, *status).processed.inc();
        metrics.refused(channel, refusal.reason);
    }
}

/// Returns the metric label for `error`.
pub(super) fn loss_reason(error: &TicketError) -> &'static str {
    match error {
        TicketError::Dropped { .. } => "dropped",
        TicketError::Halted => "halted",
        TicketError::Unknown { .. } => "outcome_unknown",
    }
}

async fn acknowledge_traced(
    traced: TracedEnvelope,
    tickets: Tickets,
    sink: &CountingSink<'_>,
) -> Result<Option<TicketError>, ClientGone> {
    let lost = traced.finish(tickets).await;
    if lost.is_none() {
        sink.successes(1).await?;
    }
    Ok(lost)
}

/// Sends SUCCESS for each envelope once it is durable, batching ready responses. Stops at the first lost envelope.
async fn acknowledge_committed(
    mut tickets: Tickets,
    sink: &CountingSink<'_>,
) -> Result<Option<TicketError>, ClientGone> {
    while let Some(first) = tickets.next().await {
        let mut outcome = Some(first);
        let mut successes = 0;
        while let Some(Ok(_)) = outcome {
            successes += 1;
            outcome = tickets.next().now_or_never().flatten();
        }
        if successes > 0 {
            sink.successes(successes).await?;
        }
        if let Some(Err(error)) = outcome {
            return Ok(Some(error));
        }
    }
    Ok(None)
}

/// Counts the envelopes that receive a SUCCESS response.
struct CountingSink<'a> {
    sink: &'a ReplySink,
    processed: Counter,
}

impl CountingSink<'_> {
    async fn successes(&self, count: usize) -> Result<(), ClientGone> {
        self.processed.add(u64::try_from(count).unwrap_or(u64::MAX));
        self.sink.send_messages(reply::successes(count), count).await
    }
}
