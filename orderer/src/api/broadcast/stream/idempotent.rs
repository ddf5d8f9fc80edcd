//! The requests and responses of a stream with idempotent submission (`docs/spec/idempotent.md`).

use bytes::{Bytes, BytesMut};
use consensus::ticket::Placement;
use futures::{FutureExt as _, StreamExt as _};
use prost::Message as _;
use protos::idempotent::{Disposition, IdempotentRequest, IdempotentResponse};
use protos::status::Condition;
use protos::wire::common::Status;

use super::Stream;
use super::respond::loss_reason;
use crate::codec::{self, ClientGone, ReplySink};
use crate::multichannel::intake::{Enqueued, Refusal};
use crate::processor::ProcessError;

impl Stream {
    /// Empties each message whose kind does not match the stream's metadata, so that it is rejected in its turn.
    pub(super) fn discard_other_kind(&self, messages: &mut [Bytes]) {
        for message in messages {
            if IdempotentRequest::is_request(message) != self.is_idempotent {
                *message = Bytes::new();
            }
        }
    }

    /// Responds to each copy, batching ready responses. A failure does not end the stream, because the chain already has
    /// the later copies.
    pub(super) async fn send_positions(
        &self,
        mut copies: Enqueued,
        sink: &ReplySink,
    ) -> Result<(), ClientGone> {
        let mut tx_ids = copies.tx_ids.iter();
        while let Some(first) = copies.tickets.next().await {
            if let Some(traced) = copies.traced.take() {
                traced.finish_with(Some(&first));
            }
            let (mut ready, mut messages, mut count) = (Some(first), BytesMut::new(), 0);
            while let Some(outcome) = ready {
                let placement = copies.tickets.placement();
                let tx_id = tx_ids.next().map_or("", String::as_str);
                match (&outcome, placement) {
                    (Ok(_), _) => copies.processed.inc(),
                    (Err(_), Some(Placement::Stale(_) | Placement::Behind(_) | Placement::Unsupported)) => {}
                    (Err(error), _) => self.log(&Refusal::unavailable(
                        &copies.channel,
                        copies.kind,
                        tx_id,
                        loss_reason(error),
                        error,
                    )),
                }
                let response = Placement::response(placement, &outcome);
                codec::put_prefix(&mut messages, response.encoded_len());
                response.encode_raw(&mut messages);
                count += 1;
                ready = copies.tickets.next().now_or_never().flatten();
            }
            sink.send_messages(messages.freeze(), count).await?;
        }
        Ok(())
    }
}

/// Returns the framed response for a copy that has not reached a chain.
pub(super) fn refused(
    Refusal {
        status, info, reason, ..
    }: Refusal,
) -> Bytes {
    let disposition = match status {
        Status::ServiceUnavailable if Condition::from_info(&info) == Condition::NotIdempotent => {
            Disposition::Unsupported
        }
        Status::ServiceUnavailable => Disposition::Retry,
        _ if reason == ProcessError::UnknownChannel.reason() => Disposition::Retry,
        _ => Disposition::Invalid,
    };
    codec::framed(&IdempotentResponse::new(disposition, status, info).encode_to_vec())
}
