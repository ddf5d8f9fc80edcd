//! Detects a payment that repeats one in flight. The command checks a payment without a key. The agent checks a payment
//! with a key, because only the agent knows whether the key is new.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::api::v1::{Payment, PaymentChannel};
use crate::lookup::partner;

pub(crate) const HINT: &str =
    "run ordain-agent payment list to track the pending payment, or pass --again to pay a second time";
/// How long a payment without a reference gets to complete, because it may come from a concurrent command.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns a refusal if a payment to the same partner with the same reference is in flight, in any payment channel.
/// Payments without a reference are compared by amount.
pub(crate) async fn refusal<E, F: Future<Output = Result<Vec<PaymentChannel>, E>>>(
    list: impl Fn() -> F,
    partner: &str,
    payment: &Payment,
) -> Result<Option<String>, E> {
    let deadline = Instant::now() + GRACE_PERIOD;
    loop {
        let Some(pending) = find(&list().await?, partner, payment) else {
            return Ok(None);
        };
        if !payment.reference.is_empty() || Instant::now() >= deadline {
            return Ok(Some(format!(
                "nothing was paid: {pending} is in flight and can still be paid"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn find(channels: &[PaymentChannel], partner: &str, payment: &Payment) -> Option<String> {
    let is_same = |pending: &&Payment| {
        pending.reference == payment.reference
            && (!payment.reference.is_empty() || pending.amount == payment.amount)
    };
    let mut channels = channels.iter().filter(|channel| channel.partner == partner);
    channels.find_map(|channel| Some(describe(channel, channel.pending.iter().find(is_same)?)))
}

/// Returns a human-readable description of a payment in `channel`.
pub(crate) fn describe(channel: &PaymentChannel, payment: &Payment) -> String {
    let only_asset = channel.balances.first().map_or("", |balance| &balance.asset);
    let asset = if payment.asset.is_empty() {
        only_asset
    } else {
        &payment.asset
    };
    let text = format!("a payment of {} {asset} to {}", payment.amount, partner(channel));
    if payment.reference.is_empty() {
        return text;
    }
    format!(
        "{text}, '{}'",
        String::from_utf8_lossy(&payment.reference).escape_debug()
    )
}
