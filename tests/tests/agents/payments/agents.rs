//! Agents reach the same state, or report where they diverge.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use services::modules::{Assets, Clock, Rules, Setups, asset, clock};
use services::wire::clock::{ClockMessage, Ticked, Wake, clock_message};
use services::{BlockCtx, Message, Module, StateTx};

use super::*;

/// Keeps the clock running for this many beats.
async fn wake(member: &Member, beats: u64) -> u64 {
    let until_beat = member.replica().position().borrow().beat + beats;
    let message = ClockMessage {
        kind: Some(clock_message::Kind::Wake(Wake { until_beat })),
    };
    let key = format!("wake/{until_beat}");
    let submitted = member.submitter().submit(key.as_bytes(), clock::NAME, &message);
    assert_eq!(
        in_time(submitted)
            .await
            .expect("the request should get a response"),
        Code::Ok
    );
    until_beat
}

fn beat(member: &Member) -> u64 {
    member.replica().position().borrow().beat
}

/// Returns the ticks for each beat, with each tick's sender and state digests.
fn ticks_by_beat(member: &Member) -> BTreeMap<u64, Vec<(String, Vec<services::wire::clock::Digest>)>> {
    let events = member.replica().events(0, 100_000).expect("events");
    let mut ticks = BTreeMap::<_, Vec<_>>::new();
    for (_, event) in events {
        if event.module == clock::NAME && event.kind == "Ticked" {
            let ticked = Ticked::decode(event.data).expect("a tick");
            let tick = ticked.tick.expect("a tick");
            ticks
                .entry(tick.beat)
                .or_default()
                .push((ticked.organisation, tick.digests));
        }
    }
    ticks
}

#[tokio::test(flavor = "multi_thread")]
async fn digests_match_at_each_beat_including_late_starter() {
    // The third member's agent is offline, so two agents produce the beats.
    let (members, bank, north) = channel(&["bank", "north", "south"]).await;
    let last = wake(&bank, 10).await;
    while beat(&bank) < last {
        let transfer = in_time(north.transfer(bank.account(), EURO, 1, "")).await;
        assert_eq!(transfer.expect("the request should get a response"), Code::Ok);
    }
    let ticks = ticks_by_beat(&bank);
    assert!(ticks.len() as u64 >= last);
    for (beat, ticks) in ticks {
        let organisations: BTreeSet<_> = ticks.iter().map(|(organisation, _)| organisation).collect();
        assert!(organisations.len() >= 2, "beat {beat}: {organisations:?}");
        assert!(
            ticks.windows(2).all(|two| two[0].1 == two[1].1),
            "beat {beat}: {ticks:?}"
        );
    }
    let late = members.member("south").await;
    until(|| beat(&late) == beat(&bank)).await;
    assert_eq!(late.replica().beat_digests(), bank.replica().beat_digests());
    for member in [&bank, &north, &late] {
        assert_eq!(member.replica().position().borrow().difference, None);
    }
}

/// An asset module that stores one more record than the standard one.
struct OtherAssets;

impl Module for OtherAssets {
    fn name(&self) -> &'static str {
        asset::NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let code = Assets.apply(state, message, block);
        if code == Code::Ok {
            state.write(b"more", &block.number);
        }
        code
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn diverging_agent_reports_module_and_blocks() {
    let (members, bank, north) = channel(&["bank"]).await;
    let rules = Rules::default().with(OtherAssets);
    let south = members.member_with("south", rules).await;
    let bookings = north.statement(north.account(), 0, i64::MAX);
    let issued = bookings.expect("a statement")[0].block;
    wake(&bank, 5).await;
    let differs = || south.replica().position().borrow().difference.clone();
    until(|| differs().is_some()).await;
    let difference = differs().expect("a difference");
    assert_eq!(difference.module, asset::NAME);
    assert!(
        (difference.blocks.0..=difference.blocks.1).contains(&issued),
        "{difference:?}"
    );
    assert_eq!(north.replica().position().borrow().difference, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_missing_a_module_reports_it_without_affecting_others() {
    let (members, bank, _north) = channel(&["bank"]).await;
    let rules = Rules::none().with(Setups).with(Clock).with(Assets);
    let south = members.member_with("south", rules).await;
    // The replica clears the error at each retry, so both checks must use the same position.
    let mut position = south.replica().position();
    let reported = position.wait_for(|position| {
        let error = position.trouble.as_deref().unwrap_or_default();
        error.contains("`settlement`")
    });
    let error = in_time(reported).await.expect("a position").trouble.clone();
    let error = error.expect("an error");
    assert!(error.contains("from block 2 on"), "{error}");
    assert_eq!(south.replica().position().borrow().height, 2);
    let issued = in_time(bank.issue(EURO, bank.account(), 1)).await;
    assert_eq!(issued.expect("the request should get a response"), Code::Ok);
}
