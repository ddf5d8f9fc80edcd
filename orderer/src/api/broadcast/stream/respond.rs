//! The last stage of a stream, which responds to each envelope until one is rejected.

use consensus::{TicketError, Tickets};
use tokio::sync::mpsc;
use tonic::Status;

use super::{ResponseItem, Stream, idempotent};
use crate::api::broadcast::reply;
use crate::codec::{ClientGone, ReplySink};
use crate::metrics::Counter;
use crate::multichannel::intake::{Enqueued, Refusal};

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
            tx_ids,
            tickets,
            processed,
            traced,
        } = envelopes;
        let lost = send_successes(&tickets, count, &processed, sink).await;
        if let Some(traced) = traced {
            traced.finish_later(tickets);
        }
        Ok(lost?.map(|(index, error)| {
            Refusal::unavailable(&channel, kind, &tx_ids[index], loss_reason(&error), &error)
        }))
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

/// Sends SUCCESS for each envelope once it is durable, batching ready responses. Stops at the first lost envelope, and
/// returns its index.
async fn send_successes(
    tickets: &Tickets,
    count: usize,
    processed: &Counter,
    sink: &ReplySink,
) -> Result<Option<(usize, TicketError)>, ClientGone> {
    let mut sent = 0;
    while sent < count {
        let ready = match tickets.acknowledged(sent).await {
            Ok(ready) => ready,
            Err(error) => return Ok(Some((sent, error))),
        };
        processed.add(u64::try_from(ready).unwrap_or(u64::MAX));
        sink.send_messages(reply::successes(ready), ready).await?;
        sent += ready;
    }
    Ok(None)
}
