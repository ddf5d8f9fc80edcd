//! Watches a payment channel. The watcher refutes any close with a state older than the last published state, provided
//! that it can reach the ordering channel before the dispute window ends.

use std::error::Error;

use futures::StreamExt as _;
use services::member::Member;
use services::watch::{AdjudicatorEvent, AdjudicatorEventKind, Ct, SignedState, Transaction, Watcher as _};

/// Returns the events after the funds are paid out.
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
