//! Sends clock ticks if this agent's organisation is a ticker.
//!
//! A tick is sent 1.01 intervals after the previous beat was seen, to allow for clock drift, and is repeated every two
//! intervals until the next beat. No ticks are sent while nothing is due.

use std::time::Duration;

use prost::Message as _;
use sdk::Client;
use tokio::time::{Instant, sleep_until};

use crate::modules::{clock, setup};
use crate::replica::{Position, Replica};
use crate::wire::clock::{ClockMessage, Tick, clock_message};

/// Ticks for as long as the replica runs.
pub async fn run(client: Client, replica: Replica, organisation: &str) {
    let mut position = replica.position();
    let mut seen = position.borrow_and_update().clone();
    let mut due = None;
    loop {
        let interval = wanted(&replica, &seen, organisation);
        let at = match (interval, due) {
            (None, _) => None,
            (Some(_), Some(at)) => Some(at),
            (Some(interval), None) => Some(Instant::now() + interval.mul_f64(1.01)),
        };
        due = at;
        let wait = async {
            match at {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = wait => {
                let interval = interval.unwrap_or(setup::INTERVAL);
                due = Some(Instant::now() + 2 * interval);
                send(&client, &replica, seen.beat + 1).await;
            }
            changed = position.changed() => {
                if changed.is_err() {
                    return;
                }
                let now = position.borrow_and_update().clone();
                if now.beat != seen.beat {
                    due = None;
                }
                seen = now;
            }
        }
    }
}

/// Returns the beat interval if a beat is needed and this organisation is a ticker.
fn wanted(replica: &Replica, position: &Position, organisation: &str) -> Option<Duration> {
    let read = replica.read(|state| (setup::current(state), clock::is_needed(state)));
    let (setup, is_needed) = read.ok()?;
    let is_ticker = setup::tickers(&setup, &position.config).contains(organisation);
    (is_needed && is_ticker && setup.sequence > 0).then(|| Duration::from_millis(setup.interval_ms))
}

async fn send(client: &Client, replica: &Replica, beat: u64) {
    let tick = Tick {
        beat,
        digests: replica.beat_digests(),
    };
    let message = ClockMessage {
        kind: Some(clock_message::Kind::Tick(tick)),
    };
    let sent = match replica.sign(client.signer(), clock::NAME, message.encode_to_vec().into()) {
        Ok(envelope) => client.send_envelope(&envelope).await,
        Err(error) => Err(error.into()),
    };
    if let Err(error) = sent {
        tracing::warn!("the tick for beat {beat} was not accepted and will be resent: {error}");
    }
}
