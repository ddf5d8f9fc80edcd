//! Traced envelopes. Each is enqueued individually so that its ticket is known.

use consensus::{TicketError, Tickets};
use futures::StreamExt as _;
use protos::{BlockNumber, ChannelId};

use crate::telemetry::{EnvelopeLost, EnvelopeTrace, Telemetry};

/// A traced envelope that its chain has accepted.
pub struct TracedEnvelope {
    pub(super) telemetry: Telemetry,
    pub(super) trace: EnvelopeTrace,
    pub(super) channel: ChannelId,
}

impl TracedEnvelope {
    /// Spawns a task that finishes the trace when the envelope is durable or lost.
    pub fn finish_later(self, mut tickets: Tickets) {
        let outcome = async move { outcome(tickets.next().await.as_ref()) };
        self.telemetry.finish_later(self.trace, self.channel, outcome);
    }

    pub(crate) fn finish_with(self, result: Option<&Result<BlockNumber, TicketError>>) {
        self.telemetry.finish(&self.trace, &self.channel, outcome(result));
    }
}

fn outcome(result: Option<&Result<BlockNumber, TicketError>>) -> Result<BlockNumber, EnvelopeLost> {
    Ok(result.ok_or(EnvelopeLost::ChainGone)?.clone()?)
}
