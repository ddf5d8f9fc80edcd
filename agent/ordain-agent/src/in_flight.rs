//! Refuses a payment that repeats one in flight.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::api::v1::{Payment, PaymentChannel};
use crate::lookup::partner;

pub(crate) const HINT: &str =
    "run ordain-agent payment list to track the pending payment, or pass --again to pay a second time";
/// How long a payment without a reference gets to complete, because it may come from a concurrent command.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Whether `payment` repeats a pending payment to the same partner. Payments without a reference are compared by amount.
pub(crate) fn repeats(payment: &Payment, reference: &[u8], amount: u64) -> bool {
    payment.reference == reference && (!reference.is_empty() || payment.amount == amount)
}

/// Returns the result of `attempt`, whose error describes the pending payment that `payment` repeats.
pub(crate) async fn unless_pending<T, F: Future<Output = Result<T, String>>>(
    payment: &Payment,
    deadline: Option<Instant>,
    attempt: impl Fn() -> F,
) -> Result<T, String> {
    let grace_end = Instant::now() + GRACE_PERIOD;
    let deadline = deadline.map_or(grace_end, |deadline| deadline.min(grace_end));
    loop {
        match attempt().await {
            Ok(result) => return Ok(result),
            Err(_) if payment.reference.is_empty() && Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            Err(pending) => {
                return Err(format!(
                    "nothing was paid: {pending} is in flight and can still be paid"
                ));
            }
        }
    }
}

/// Returns the asset of a payment, which may omit the only asset of its `channel`.
pub(crate) fn asset<'a>(channel: &'a PaymentChannel, payment: &'a Payment) -> &'a str {
    match channel.balances.first() {
        Some(only) if payment.asset.is_empty() => &only.asset,
        _ => &payment.asset,
    }
}

/// Returns a human-readable description of a payment in `channel`.
pub(crate) fn describe(channel: &PaymentChannel, payment: &Payment) -> String {
    let asset = asset(channel, payment);
    let text = format!("a payment of {} {asset} to {}", payment.amount, partner(channel));
    if payment.reference.is_empty() {
        return text;
    }
    format!(
        "{text}, '{}'",
        String::from_utf8_lossy(&payment.reference).escape_debug()
    )
}
