//! The load test. It submits envelopes, optionally kills the leader during the run, and searches every ledger for each
//! envelope.

use std::sync::Arc;
use std::time::Duration;

use load::{LedgerCount, Load, LoadReport, LoadSpec, Progress, SentEnvelopes};
use protos::BlockNumber;
use sdk::broadcast::Acknowledge;
use sdk::verify::ChainVerifier;
use tokio::time::sleep;

use super::channel::{Channel, common_height};
use super::error::QuickstartError;
use super::failover::{Failover, FailoverError, FailoverReport};
use super::status::StatusPoller;

/// Bytes of data in each envelope.
const PAYLOAD_BYTES: usize = 1024;
/// Minimum number of broadcast streams, each on its own connection. Larger clusters use one stream per node.
const STREAMS_MIN: usize = 2;
/// Maximum number of in-flight envelopes across all streams. A response arrives with the durable block, so this allows
/// slightly more than two blocks of 500. Fewer would leave the nodes idle, and more would only add queueing delay.
const IN_FLIGHT_MAX: usize = 1200;
/// How long to wait for another block while acknowledged envelopes are missing.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which every in-flight envelope is in a block, because incomplete blocks have been cut by then.
const SETTLE_TIME: Duration = Duration::from_millis(750);

/// The events in the life of a sample order, as JSON fields.
const ORDER_EVENTS: [&str; 5] = [
    r#""event":"placed","goods":"pears","crates":48,"buyer":"Smith & Sons""#,
    r#""event":"packed","kg":864"#,
    r#""event":"shipped","from":"Bolzano","to":"Zurich""#,
    r#""event":"delivered","crates":48,"celsius":3.8"#,
    r#""event":"invoiced","amount":"1382.40","currency":"EUR""#,
];

/// Writes an event of a sample order as JSON, padded with spaces, so that the console has something readable to show.
fn fill_payload(index: usize, payload: &mut [u8]) {
    let order = index / ORDER_EVENTS.len() + 1;
    let event = ORDER_EVENTS[index % ORDER_EVENTS.len()];
    let json = format!(r#"{{"order":{order},{event}}}"#);
    payload.fill(b' ');
    for (slot, byte) in payload.iter_mut().zip(json.bytes()) {
        *slot = byte;
    }
}

pub(super) struct LoadResult {
    pub report: LoadReport,
    /// Envelopes found in the ledgers of a cluster.
    pub ledgers: Option<LedgerCount>,
    /// Set if the leader was killed.
    pub failover: Option<FailoverReport>,
    /// Time from the kill until all nodes had the same blocks.
    pub recovered_after: Option<Duration>,
}

pub(super) struct LoadTest<'a> {
    pub channel: &'a Channel,
    pub count: u32,
    /// Set for clusters.
    pub poller: Option<&'a StatusPoller>,
    /// Set if the leader is to be killed.
    pub failover: Option<Failover<'a>>,
}

impl LoadTest<'_> {
    /// Orders the envelopes and searches for each of them in verified blocks and in all ledgers.
    pub(super) async fn run(
        &self,
        verifier: ChainVerifier,
        progress: &Arc<Progress>,
    ) -> Result<LoadResult, QuickstartError> {
        let mut load =
            Load::prepare_with_payloads(&self.spec(), progress, Some(verifier), fill_payload).await?;
        // The load keeps its thread busy, so it runs separately from the task that watches the nodes.
        let sending = tokio::spawn(async move {
            load.send().await;
            load
        });
        let failover = match &self.failover {
            Some(failover) => {
                let is_over = || sending.is_finished();
                failover.run(progress, self.count, is_over).await?
            }
            None => None,
        };
        let mut load = sending.await.map_err(QuickstartError::Crashed)?;
        let recovered_after = match (&failover, self.poller) {
            (Some(failover), Some(poller)) => {
                let tip = self.settled_tip(poller).await?;
                let recovered_after = failover.killed_at.elapsed();
                load.send_again(failover.leader.node, tip).await?;
                Some(recovered_after)
            }
            _ => None,
        };
        let (report, account) = load.finish().await;
        self.check(&report, failover.as_ref())?;
        Ok(LoadResult {
            ledgers: self.compare_ledgers(&account).await?,
            report,
            failover,
            recovered_after,
        })
    }

    fn spec(&self) -> LoadSpec {
        let streams = self.channel.targets.len().max(STREAMS_MIN);
        LoadSpec {
            envelopes: usize::try_from(self.count).unwrap_or(usize::MAX),
            payload_bytes: PAYLOAD_BYTES,
            streams,
            in_flight_max: IN_FLIGHT_MAX / streams,
            acknowledge: Some(Acknowledge::Committed),
            patience: BLOCK_TIMEOUT,
            fail_over: self.channel.targets.len() > 1,
            ..LoadSpec::new(self.channel.targets.clone(), vec![self.channel.signer.clone()])
        }
    }

    /// Checks that every envelope was acknowledged, except those in flight when a node was killed.
    fn check(&self, report: &LoadReport, failover: Option<&FailoverReport>) -> Result<(), QuickstartError> {
        let may_be_pending = if report.losses.is_empty() {
            0
        } else {
            report.unanswered
        };
        if !report.ok || report.acknowledged + may_be_pending != u64::from(self.count) {
            return Err(QuickstartError::Broken(Box::new(report.clone())));
        }
        if self.failover.is_some() && failover.is_none() {
            return Err(FailoverError::TooShort.into());
        }
        Ok(())
    }

    async fn compare_ledgers(&self, account: &SentEnvelopes) -> Result<Option<LedgerCount>, QuickstartError> {
        let Some(poller) = self.poller else {
            return Ok(None);
        };
        let height = common_height(self.channel, poller).await?;
        self.channel.compare(height, account).await.map(Some)
    }

    /// Waits until all nodes have the same last block and no further block follows. By then, every envelope that the
    /// killed node had forwarded is either in a block or lost.
    async fn settled_tip(&self, poller: &StatusPoller) -> Result<BlockNumber, QuickstartError> {
        loop {
            let height = common_height(self.channel, poller).await?;
            sleep(SETTLE_TIME).await;
            if common_height(self.channel, poller).await? == height {
                return Ok(BlockNumber(height.saturating_sub(1)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_are_json_events_of_numbered_orders() {
        for index in 0..=ORDER_EVENTS.len() {
            let mut payload = [0; PAYLOAD_BYTES];
            fill_payload(index, &mut payload);
            let event: serde_json::Value = serde_json::from_slice(&payload).unwrap();
            assert_eq!(event["order"], if index < ORDER_EVENTS.len() { 1 } else { 2 });
            assert!(event["event"].is_string(), "{event}");
        }
    }
}
