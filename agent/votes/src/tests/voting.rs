//! Tests voting across lost messages, restarts and voter changes.

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use tokio::time::Instant;

use super::{Agent, Channel, Faults, until};
use state::crash::disk::Disk;
use state::fold::Code;
use state::modules::asset;
use state::modules::resolution::KV_SET;
use state::modules::resolution::testing::kv_set;
use state::testing::{EURO, ORGS, key};
use state::wire::asset::{AssetMessage, Issue, asset_message};
use state::wire::resolution::KvSet;

async fn report(agent: &Agent, event: &KvSet) {
    let result = agent.listeners.vote(KV_SET, &event.encode_to_vec()).await;
    result.unwrap();
}

#[tokio::test]
async fn waiting_events_wake_an_idle_channel_after_a_restart() {
    let silent = Faults {
        silent_from: Some(0),
        ..Faults::default()
    };
    let mut channel = Channel::new(silent, &[("bank", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let price = kv_set("price", "7", 1);
    report(&agent, &price).await;
    assert!(!agent.is_done(KV_SET, &price));
    channel.other_orderer(Faults::default()).await;
    let agent = channel.restart(agent).await;
    until(|| agent.is_done(KV_SET, &price)).await;
    agent.task_group.end().await;
}

#[tokio::test]
async fn new_voter_votes_without_block_since_setup() {
    let channel = Channel::new(Faults::default(), &[("north", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    agent.submitter.gate().opened().await;
    let price = kv_set("price", "7", 1);
    report(&agent, &price).await;
    let setup = Channel::setup(&channel.chain, 2, &[("bank", 1)]);
    channel.orderer.append(vec![channel.chain.signed_setup(&setup)]);
    until(|| agent.is_done(KV_SET, &price)).await;
    agent.task_group.end().await;
}

#[tokio::test]
async fn vote_lost_by_orderer_is_resent() {
    let loses = Faults {
        lose: Some(1), // the first message after the probe
        ..Faults::default()
    };
    let channel = Channel::new(loses, &[("bank", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    agent.submitter.gate().opened().await;
    let price = kv_set("price", "7", 1);
    report(&agent, &price).await;
    until(|| agent.is_done(KV_SET, &price)).await;
    until(|| agent.listeners.waiting() == 0).await;
    agent.task_group.end().await;
}

#[tokio::test]
async fn reinstated_voter_votes_again_on_pending_events() {
    let both = [("bank", 1), ("north", 1)];
    let channel = Channel::new(Faults::default(), &both).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let price = kv_set("price", "7", 1);
    report(&agent, &price).await;
    until(|| agent.cast(KV_SET, &price).term == 1).await;
    channel.set_voters(2, &both[1..]);
    channel.set_voters(3, &both);
    until(|| agent.cast(KV_SET, &price).term == 2).await;
    assert!(!agent.cast(KV_SET, &price).is_taken_back);
    agent.task_group.end().await;
}

#[tokio::test]
async fn retracted_event_can_be_reported_again() {
    let channel = Channel::new(Faults::default(), &[("bank", 1), ("north", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let price = kv_set("price", "7", 1);
    for _ in 0..2 {
        report(&agent, &price).await;
        until(|| agent.cast(KV_SET, &price).attempt == 1).await;
        let body = price.encode_to_vec();
        agent.listeners.take_back(KV_SET, &body).await.unwrap();
        until(|| agent.cast(KV_SET, &price).is_taken_back).await;
        until(|| agent.listeners.waiting() == 0).await;
    }
    agent.task_group.end().await;
}

#[tokio::test]
async fn votes_and_other_messages_do_not_interfere() {
    let channel = Channel::new(Faults::default(), &[("bank", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    for number in 0..5 {
        let price = kv_set(&number.to_string(), "7", 1);
        let issue = Issue {
            asset: EURO.to_owned(),
            number,
            account: key(1).account().to_bytes(),
            amount: 5,
        };
        let kind = Some(asset_message::Kind::Issue(issue));
        let message = AssetMessage { kind };
        let issue = agent.submitter.submit(b"issue", asset::NAME, &message);
        let (code, ()) = tokio::join!(issue, report(&agent, &price));
        assert_eq!(code.unwrap(), Code::Ok);
        until(|| agent.is_done(KV_SET, &price)).await;
    }
    agent.task_group.end().await;
}

/// Checks that all events reported during an orderer outage are decided afterwards.
async fn wait_out_an_outage(count: u64) {
    let silent = Faults {
        silent_from: Some(0),
        ..Faults::default()
    };
    let mut channel = Channel::new(silent, &[("bank", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let event = |number: u64| kv_set(&number.to_string(), "7", 1);
    let reporters = stream::iter(0..count).map(|number| {
        let (agent, event) = (&agent, event(number));
        async move { report(agent, &event).await }
    });
    reporters.buffer_unordered(200).collect::<Vec<()>>().await;
    assert_eq!(agent.listeners.waiting() as u64, count);
    channel.other_orderer(Faults::default()).await;
    let agent = channel.restart(agent).await;
    until(|| agent.listeners.waiting() == 0).await;
    assert!((0..count).all(|number| agent.is_done(KV_SET, &event(number))));
    agent.task_group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_queued_during_outage_are_decided() {
    wait_out_an_outage(3000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes about a minute: 100,000 events; run `cargo votes`"]
async fn hundred_thousand_events_queued_during_outage_are_decided() {
    wait_out_an_outage(100_000).await;
}

/// Prints the decision rate with one block per message. The specification requires 1,000 events per second.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark with 20,000 events; run `cargo votes`"]
async fn four_voters_decide_twenty_thousand_events() {
    const EVENTS: u64 = 20_000;
    let channel = Channel::new(Faults::default(), &ORGS.map(|name| (name, 1))).await;
    let agents = ORGS.map(|name| channel.agent(name, Disk::default()));
    let agents = join_all(agents).await;
    let begin = Instant::now();
    let reports = agents.iter().map(|agent| async move {
        let reporters = stream::iter(0..EVENTS).map(|number| async move {
            report(agent, &kv_set(&number.to_string(), "7", 1)).await;
        });
        reporters.buffer_unordered(200).collect::<Vec<()>>().await;
    });
    join_all(reports).await;
    until(|| agents.iter().all(|agent| agent.listeners.waiting() == 0)).await;
    let millis = begin.elapsed().as_millis().max(1);
    let rate = u128::from(EVENTS) * 1000 / millis;
    println!("{rate} events per second");
    for agent in agents {
        agent.task_group.end().await;
    }
}
