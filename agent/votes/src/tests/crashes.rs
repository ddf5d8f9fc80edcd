//! Cuts power during every write and checks that each acknowledged event is voted for afterwards.

use futures::{StreamExt as _, stream};
use prost::Message as _;
use tokio::time::timeout;

use super::{Channel, Faults, TIMEOUT, until};
use state::crash::cuts;
use state::crash::disk::Disk;
use state::modules::resolution::KV_SET;
use state::modules::resolution::testing::kv_set;
use state::wire::resolution::KvSet;

const EVENTS: u32 = 5;
const CUTS_MAX: u64 = 40;
/// Number of scenarios that run concurrently.
const CONCURRENCY: usize = 8;

fn event(number: u32) -> KvSet {
    kv_set(&number.to_string(), "7", 1)
}

/// Reports events in sequence; every second one is retracted immediately and reported again. Returns the number of disk
/// steps.
async fn play(cut: Option<u64>) -> u64 {
    let channel = Channel::new(Faults::default(), &[("bank", 1)]).await;
    let disk = Disk::default();
    let agent = channel.agent("bank", disk.clone()).await;
    let begin = disk.steps();
    if let Some(cut) = cut {
        disk.cut_after(cut);
    }
    let mut kept = Vec::new();
    for number in 0..EVENTS {
        let (event, listeners) = (event(number), &agent.listeners);
        let body = event.encode_to_vec();
        if number % 2 == 1 {
            drop(listeners.vote(KV_SET, &body).await);
            drop(listeners.take_back(KV_SET, &body).await);
        }
        if listeners.vote(KV_SET, &body).await.is_err() {
            break;
        }
        kept.push(event);
    }
    if cut.is_none() {
        until(|| agent.listeners.waiting() == 0).await;
    }
    let steps = disk.steps() - begin;
    let agent = channel.restart(agent).await;
    until(|| kept.iter().all(|event| agent.is_done(KV_SET, event))).await;
    until(|| agent.listeners.waiting() == 0).await;
    agent.task_group.end().await;
    steps
}

#[tokio::test]
async fn acknowledged_events_are_decided_after_any_power_cut() {
    let steps = timeout(TIMEOUT, play(None))
        .await
        .expect("the scenario should finish");
    let runs = stream::iter(cuts(steps, CUTS_MAX)).map(|cut| async move {
        let played = timeout(TIMEOUT, play(Some(cut))).await;
        assert!(played.is_ok(), "cut {cut}: the scenario timed out");
    });
    runs.buffer_unordered(CONCURRENCY).collect::<Vec<()>>().await;
}
