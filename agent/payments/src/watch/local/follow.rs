//! The task that refutes outdated states for one watched payment channel or sub-channel.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use sdk::Backoff;

use super::Shared;
use super::slots::FamilyId;
use crate::watch::{AdjudicatorEvent, PaymentChannelId, SignedState, SubmitError, WatchError};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));

/// Runs until it is dropped or the agent stops. `events` is an existing subscription, if any.
pub(super) async fn follow(
    shared: Arc<Shared>,
    at: FamilyId,
    id: PaymentChannelId,
    mut events: Option<BoxStream<'static, AdjudicatorEvent>>,
) {
    let (mut next, mut backoff) = (None, BACKOFF);
    loop {
        let subscribed = match events.take() {
            Some(events) => Ok(events),
            None => shared.subscribe(&shared.over, &id, next).await,
        };
        let reason = match subscribed {
            Ok(mut events) => {
                while let Some(event) = events.next().await {
                    next = Some(event.number + 1);
                    backoff.reset();
                    refute(&shared, &at, &event).await;
                }
                "the event stream ended".to_owned()
            }
            Err(WatchError::Cancelled) => return, // the agent is stopping
            Err(error) => error.to_string(),
        };
        if backoff.failures() == 0 {
            let id = hex::encode(&id);
            tracing::warn!("cannot follow payment channel {id} (retrying): {reason}");
        }
        backoff.wait().await;
    }
}

/// Submits the newest states if an event has an older one. Retries until that succeeds or is too late.
async fn refute(shared: &Shared, at: &FamilyId, event: &AdjudicatorEvent) {
    let mut backoff = BACKOFF;
    let mut states = {
        let family = shared.slots.family(at);
        family.and_then(|family| family.lock().refutation(event))
    };
    while let Some(shown) = states {
        let reason = match shared.registerer.register(shared.over.clone(), shown).await {
            Ok(()) | Err(SubmitError::Cancelled) => return,
            Err(SubmitError::Refused(code)) => {
                tracing::warn!(
                    "{event}: the ordering channel rejected the newer stored state with code {code}"
                );
                return;
            }
            Err(error) => error.to_string(),
        };
        tracing::warn!(
            "{event}: cannot register the newer stored state (retrying until it is included in a block): {reason}"
        );
        backoff.wait().await;
        states = newest(shared, at);
    }
}

/// Returns the latest states. Called before each attempt, because newer states may have arrived.
fn newest(shared: &Shared, at: &FamilyId) -> Option<Vec<SignedState>> {
    let family = shared.slots.family(at);
    family.map(|family| family.lock().show())
}
