//! Prints a warning from any command when the agent's view of a channel is stale.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cli::output;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

use crate::api::FreshnessClient;
use crate::api::v1::{ListStaleChannelsRequest, StaleChannel};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long commands wait for an agent that has just started. Longer than one block interval with typical settings.
pub(super) const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Warns on standard error, once per command. If `channel` is given, only that channel is checked.
pub(super) async fn warn_if_stale(transport: &Channel, channel: Option<&str>, timeout: Duration) {
    static HAS_QUERIED: AtomicBool = AtomicBool::new(false);
    if HAS_QUERIED.swap(true, Ordering::Relaxed) {
        return;
    }
    let stale = wait_for_confirmation(transport, timeout).await.into_iter();
    let stale = stale.filter(|stale| channel.is_none_or(|channel| channel == stale.channel));
    let warnings = stale.map(|StaleChannel { channel, reason, .. }| {
        format!("the agent's view of channel {channel} may be out of date: {reason}; see ordain-agent doctor")
    });
    output::warn(&warnings.collect::<Vec<_>>());
}

/// Waits as long as the agent is stale only because the block with its probe message has not arrived. Returns the
/// channels that are still stale.
pub(super) async fn wait_for_confirmation(transport: &Channel, timeout: Duration) -> Vec<StaleChannel> {
    let deadline = Instant::now() + timeout;
    loop {
        let stale = stale_channels(transport).await;
        if !stale.iter().any(|stale| stale.is_confirming) || Instant::now() >= deadline {
            return stale;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns an empty list on error, because the command's own call reports the failure.
async fn stale_channels(transport: &Channel) -> Vec<StaleChannel> {
    let mut client = FreshnessClient::new(transport.clone());
    match timeout(
        RESPONSE_TIMEOUT,
        client.list_stale_channels(ListStaleChannelsRequest {}),
    )
    .await
    {
        Ok(Ok(response)) => response.into_inner().channels,
        _ => Vec::new(),
    }
}
