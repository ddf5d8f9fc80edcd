//! The way of a stream that brings one envelope, as Fabric's gateway and SDKs open for each.
//!
//! ```text
//! envelope ─> checked, and enqueued by the same thread ─> answer, with all that the reply still lacks
//!                                             └─ more envelopes ─> the three stages, behind it
//! ```
//!
//! It has no task of its own and no queue between stages. If an envelope is there when the call begins, the head of the
//! reply waits for it; if there is none, the client may be waiting for the head.

use bytes::Bytes;
use futures::FutureExt as _;
use hyper::body::Body;
use tonic::Status;

use super::{Answer, Stream, stopping};
use crate::codec::{ClientGone, MessageStream, ReplySink};
use crate::config::Acknowledge;
use crate::tasks;

impl Stream {
    /// Orders the first envelope, if all of it is there already and it is not large.
    pub(super) async fn first<B>(&self, messages: &mut MessageStream<B>) -> Option<Answer>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        if self.paced.is_some() {
            return None; // it may have to wait for its share
        }
        match messages.next_ready() {
            Ok(Some(envelope)) => Some(self.submit(envelope).await),
            Ok(None) => None,
            Err(status) => Some(Answer::End(status)),
        }
    }

    async fn submit(&self, envelope: Bytes) -> Answer {
        self.keep(std::slice::from_ref(&envelope));
        match self.service.intake.submit(envelope, self.trace_parent).await {
            Ok(result) => Answer::new(result, None),
            Err(error) => self.failed(&error),
        }
    }

    /// Answers the first envelope, which may still have to come, and leaves any others to the stages.
    pub(super) async fn run_single<B>(
        self,
        mut first: Option<Answer>,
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
        let more = match first {
            Answer::Enqueued { .. } => messages.has_more().now_or_never(),
            Answer::Refused(_) | Answer::End(_) => Some(Ok(false)), // what is behind it is ignored
        };
        // While it waits for the block, the client may send more; or disconnect, and a trace must end all the same.
        let is_traced = matches!(&first, Answer::Enqueued { envelopes, .. } if envelopes.traced.is_some());
        let is_long_wait = self.level == Acknowledge::Committed && (more.is_none() || is_traced);
        if is_long_wait || matches!(more, Some(Ok(true))) {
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

    /// Waits for the first envelope and orders it; or the end, if none comes.
    async fn late<B>(&self, messages: &mut MessageStream<B>) -> Option<Answer>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        match self.wait_for_more(messages).await {
            Ok(true) => self.first(messages).await,
            Ok(false) => Some(Answer::End(Status::ok(""))),
            Err(status) => Some(Answer::End(status)),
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
            () = tasks::stop_begun(&mut stop) => Err(stopping()),
        }
    }
}
