//! Measures how soon a guard persists a state that a client publishes.

use std::time::Duration;

use futures::future::join_all;
use services::account::{AccountKey, ChannelTag};
use services::store::Store;
use services::watch::channel::Events;
use services::watch::local::Watcher;
use services::watch::{SignedState, StatesPub, Watcher as _};
use services::wire::settlement::Signed;
use tempfile::TempDir;
use tokio::time::{Instant, interval_at};
use tokio_util::sync::CancellationToken;

use super::pair::Pair;
use super::{channel, per_second, row};

const CHANNELS: u32 = 1000;
/// Interval between two states of a payment channel.
const INTERVAL: Duration = Duration::from_millis(100);
/// Number of states per payment channel.
const STATES: u64 = 50;
/// Time for the tasks to start before the first state is due.
const HEAD_START: Duration = Duration::from_millis(200);

pub(crate) async fn run() {
    let (_members, bank) = channel().await;
    let folder = TempDir::with_prefix("ordain-guard-").expect("a temporary folder should be created");
    let store = Store::open(&folder.path().join("guard.redb")).expect("a store");
    let (replica, submitter) = (bank.replica().clone(), bank.submitter().clone());
    let tag = *replica.channel();
    let guard = Watcher::open(store, tag, "north", Events::new(replica), submitter).expect("a guard");
    let clients = join_all((0..CHANNELS).map(|number| client(&guard, &tag, number.into()))).await;
    let first = Instant::now() + HEAD_START;
    let publishing = (0u32..).zip(clients).map(|(index, (states, signed))| {
        // Stagger the clients, like independent members.
        tokio::spawn(publish(states, signed, first + INTERVAL * index / CHANNELS))
    });
    let done = join_all(publishing).await;
    let elapsed = first.elapsed();
    let mut times: Vec<Duration> = done
        .into_iter()
        .flat_map(|times| times.expect("all submissions should be accepted"))
        .collect();
    times.sort();
    let [median, late, last] = [50, 99, 100].map(|share| times[(times.len() * share / 100).max(1) - 1]);
    row(
        &format!(
            "a published state is durable, {CHANNELS} payment channels, {:.0} states a second: 99th percentile",
            per_second(times.len() as u64, elapsed)
        ),
        &format!("{late:.1?} (median {median:.1?}, at most {last:.1?})"),
        "10 ms",
    );
}

/// Registers a payment channel with the guard, and signs its states before the measurement.
async fn client(guard: &Watcher, tag: &ChannelTag, number: u64) -> (StatesPub, Vec<Signed>) {
    let keys = [1, 2].map(|seed| AccountKey::from_seed([seed; 32]));
    let pair = Pair::new(tag, keys, number);
    let first = SignedState {
        params: pair.params.clone(),
        sub: None,
        state: None,
    };
    let watched = guard
        .start_watching_ledger_channel(CancellationToken::new(), first)
        .await;
    let (states, _events) = watched.expect("the payment channel should be watched");
    (
        states,
        (1..=STATES).map(|version| pair.state(version, 1)).collect(),
    )
}

/// Publishes a state at each interval. Returns how long each call took.
async fn publish(guard: StatesPub, states: Vec<Signed>, first: Instant) -> Vec<Duration> {
    let mut due = interval_at(first, INTERVAL);
    let mut times = Vec::with_capacity(states.len());
    for state in states {
        due.tick().await;
        let called = Instant::now();
        guard
            .publish(CancellationToken::new(), state)
            .await
            .expect("the state should be newer");
        times.push(called.elapsed());
    }
    times
}
