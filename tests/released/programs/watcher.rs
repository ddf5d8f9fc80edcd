//! Has a payment channel watched. Whoever closes it with an older state than the last one published is answered, while there is a
//! connection to the channel and time left in the window.

use std::error::Error;

use futures::StreamExt as _;
use services::member::Member;
use services::watch::{AdjudicatorEvent, AdjudicatorEventKind, Ct, SignedState, Transaction, Watcher as _};

/// Returns what happened, once the money is paid out.
pub async fn run(
    member: &Member,
    first: SignedState,
    next: Transaction,
) -> Result<Vec<AdjudicatorEvent>, Box<dyn Error>> {
    let (watcher, id, mut seen) = (member.watcher(), first.id(), Vec::new());
    let (states, mut subscription) = watcher.start_watching_ledger_channel(Ct::new(), first).await?;
    states.publish(Ct::new(), next).await?;
    while let Some(event) = subscription.event_stream().next().await {
        if let AdjudicatorEventKind::Concluded { .. } = event.kind {
            watcher.stop_watching(Ct::new(), id.clone()).await?;
        }
        seen.push(event);
    }
    subscription.err().map_or(Ok(seen), |error| Err(error.into()))
}
