//! Fast path for a stream with a single envelope, as opened by Fabric's gateway and SDKs for each transaction.
//!
//! ```text
//! envelope ─> checked, and enqueued by the same thread ─> response, with the rest of the reply
//!                                             └─ more envelopes ─> the three-stage pipeline
//! ```
//!
//! This path uses no separate task and no queues. If an envelope is available when the call starts, the response
//! headers are delayed until it is handled. Otherwise the client may be waiting for the headers.

use bytes::Bytes;
use hyper::body::Body;
use tonic::Status;

use super::{ResponseItem, Stream, stopping};
use crate::codec::{ClientGone, MessageStream, ReplySink};
use crate::tasks;

impl Stream {
    /// Orders the first envelope if it has fully arrived and is not large.
    pub(super) async fn first<B>(&self, messages: &mut MessageStream<B>) -> Option<ResponseItem>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        if self.throttled.is_some() {
            return None; // a throttled client may have to wait
        }
        match messages.next_ready() {
            Ok(Some(envelope)) => Some(self.submit(envelope).await),
            Ok(None) => None,
            Err(status) => Some(ResponseItem::End(status)),
        }
    }

    async fn submit(&self, mut envelope: Bytes) -> ResponseItem {
        self.trace_batch(std::slice::from_ref(&envelope));
        self.discard_other_kind(std::slice::from_mut(&mut envelope));
        match self
            .service
            .intake
            .submit(envelope, self.level, self.trace_parent)
            .await
        {
            Ok(result) => ResponseItem::new(result, None),
            Err(error) => self.failed(&error),
        }
    }

    /// Responds to the first envelope, waiting for it if necessary, and passes any further envelopes to the stages.
    pub(super) async fn run_single<B>(
        self,
        mut first: Option<ResponseItem>,
        mut messages: MessageStream<B>,
        sink: ReplySink,
    ) where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        if first.is_none() {
            first = self.late(&mut messages).await;
        }
        let Some(first) = first else {
            return self.spawn(None, messages, sink);
        };
        let more = match &first {
            // The trace must be completed even if the client disconnects.
            ResponseItem::Enqueued { envelopes, .. } if envelopes.traced.is_some() => Some(Ok(true)),
            // The client may send more envelopes while the first one becomes durable.
            ResponseItem::Enqueued { envelopes, .. } => tokio::select! {
                biased;
                more = messages.has_more() => Some(more),
                _ = envelopes.tickets.acknowledged(0) => None,
            },
            ResponseItem::Refused(_) | ResponseItem::End(_) => Some(Ok(false)), // later messages are ignored
        };
        if matches!(more, Some(Ok(true))) {
            return self.spawn(Some(first), messages, sink);
        }
        let status = match self.respond(first, &sink).await {
            Ok(Some(status)) => status,
            Ok(None) => {
                let more = match more {
                    Some(more) => more,
                    None => self.wait_for_more(&mut messages).await,
                };
                match more {
                    Ok(true) => return self.spawn(None, messages, sink),
                    Ok(false) => Status::ok(""),
                    Err(status) => status,
                }
            }
            Err(ClientGone) => return,
        };
        sink.end(status).await;
    }

    /// Waits for the first envelope and orders it. Ends the stream if none arrives.
    async fn late<B>(&self, messages: &mut MessageStream<B>) -> Option<ResponseItem>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        match self.wait_for_more(messages).await {
            Ok(true) => self.first(messages).await,
            Ok(false) => Some(ResponseItem::End(Status::ok(""))),
            Err(status) => Some(ResponseItem::End(status)),
        }
    }

    /// Waits until the client has sent more (true) or half-closed (false), or the node stops.
    async fn wait_for_more<B>(&self, messages: &mut MessageStream<B>) -> Result<bool, Status>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let mut stop = self.service.stopping.clone();
        tokio::select! {
            biased;
            more = messages.has_more() => more,
            () = tasks::stop_requested(&mut stop) => Err(stopping()),
        }
    }
}
