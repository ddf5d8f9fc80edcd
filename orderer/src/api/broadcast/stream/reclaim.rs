//! Ends a stream whose large messages wait for a chain while other streams need their memory (ADR 015).

use protos::status::INTAKE_PAUSED;
use protos::wire::common::Status;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Stream;
use crate::codec::budget::MemoryPermit;
use crate::metrics::MessageType;
use crate::multichannel::intake::Refusal;

/// A large message that has arrived completely.
pub(super) struct LargeMessage {
    pub(super) memory: MemoryPermit,
    pub(super) received_at: Instant,
}

impl Stream {
    /// Completes when one of `messages` must give up its memory. Returns the rejection for the oldest envelope that no
    /// chain has admitted, which may be a small one that delays the large message.
    pub(super) async fn reclaim(&self, mut messages: mpsc::UnboundedReceiver<LargeMessage>) -> Refusal {
        while let Some(LargeMessage { memory, received_at }) = messages.recv().await {
            tokio::select! {
                biased;
                () = memory.released() => {}
                () = self.budget.reclaim(received_at) => return refusal(),
            }
        }
        std::future::pending().await
    }
}

fn refusal() -> Refusal {
    Refusal {
        status: Status::ServiceUnavailable,
        info: format!(
            "{INTAKE_PAUSED}: this stream's large envelopes are waiting for their channel, and other requests need \
             the memory; try again later"
        ),
        channel: String::new(),
        kind: MessageType::default(),
        tx_id: String::new(),
        reason: "unavailable",
    }
}
