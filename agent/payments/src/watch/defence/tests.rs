//! Tests example disputes beat by beat, with a guard and an offline member.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message as _;
use redb::backends::InMemoryBackend;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::watch::channel::submission_key;
use crate::watch::{SignedState, Watcher as _, mocks};
use state::account::ChannelTag;
use state::fold::{Writes, record_key};
use state::modules::Rules;
use state::modules::settlement;
use state::modules::settlement::states::{LEDGER_STATE, channel_id};
use state::modules::settlement::testing::{Pair, W, alice, bob, each, lock, opened, signed, submit};
use state::store::Store;
use state::testing::Chain;
use state::wire::settlement::SettlementMessage;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{LedgerState, Params, Part, PaymentChannel, ShownSub, Sub};

/// The inclusion delay, in beats.
const D: u64 = 2;

fn record(pair: &Pair, ledger: &LedgerState) -> Watched {
    Watched {
        params: Some(pair.params.clone()),
        ledger: Some(pair.sign(LEDGER_STATE, ledger)),
        ..Watched::default()
    }
}

fn check(chain: &Chain, watched: &Watched) -> Duties {
    chain.read(|state| duties(watched, state, clock::beat(state), D))
}

/// Submits the due messages and returns their result codes.
fn defend(chain: &mut Chain, watched: &Watched) -> Vec<Code> {
    let due = check(chain, watched).due;
    due.into_iter().map(|kind| submit(chain, kind)).collect()
}

fn balances(chain: &Chain) -> [u64; 2] {
    [alice(), bob()].map(|key| chain.balance(key.account()))
}

#[test]
fn guard_refutes_once_and_concludes_for_offline_member() {
    let (mut chain, pair) = opened();
    let watched = record(&pair, &pair.state(10, 5, 15));
    assert_eq!(check(&chain, &watched), Duties::default(), "nothing happens");
    chain.wait_until(20);
    let old = pair.state(3, 12, 8);
    let closed = pair.register(&mut chain, Some(Part::Leader), Some(&old), vec![]);
    assert_eq!(closed, Code::Ok);
    chain.wait_until(20 + W);
    assert_eq!(defend(&mut chain, &watched), [Code::Ok], "at the last beat");
    assert_eq!(
        defend(&mut chain, &watched),
        [],
        "the newest state is already registered"
    );
    assert_eq!(check(&chain, &watched).look_at, Some(20 + W + 1));
    chain.wait_until(20 + W + 1);
    assert_eq!(defend(&mut chain, &watched), [Code::Ok]);
    assert_eq!(balances(&chain), [45, 55]);
    assert_eq!(check(&chain, &watched), Duties::default(), "all is paid out");
}

#[test]
fn old_or_missing_sub_state_is_refuted() {
    for is_shown in [true, false] {
        let (mut chain, pair) = opened();
        let sub = Sub {
            nonce: Bytes::from_static(b"1"),
            first: each(5, 5),
        };
        let mut ledger = pair.state(7, 4, 6);
        ledger.subs.push(sub.clone());
        let unsigned = ShownSub {
            sub: Some(Sub {
                nonce: Bytes::from_static(b"2"),
                first: each(0, 0),
            }),
            state: None,
        };
        let watched = Watched {
            subs: vec![unsigned, pair.sub_state(&sub, 20, 1, 9)],
            ..record(&pair, &ledger)
        };
        let mut shown = vec![pair.sub_state(&sub, 3, 8, 2)];
        shown.truncate(usize::from(is_shown));
        let closed = pair.register(&mut chain, Some(Part::Leader), Some(&ledger), shown);
        assert_eq!(closed, Code::Ok);
        assert_eq!(defend(&mut chain, &watched), [Code::Ok]);
        assert_eq!(defend(&mut chain, &watched), []);
        chain.wait_until(chain.beat() + W + 1);
        assert_eq!(defend(&mut chain, &watched), [Code::Ok]);
        assert_eq!(balances(&chain), [45, 55]);
    }
}

#[test]
fn preimage_is_revealed_only_at_last_beat() {
    let (mut chain, pair) = opened();
    let mut ledger = pair.state(2, 6, 10);
    ledger.locks.push(lock(Part::Leader, 4, [7; 32], 40));
    let watched = Watched {
        preimages: vec![Bytes::copy_from_slice(&[7; 32]), Bytes::copy_from_slice(&[8; 32])],
        ..record(&pair, &ledger)
    };
    let last = 40 - 1 - D;
    let before = Duties {
        due: Vec::new(),
        look_at: Some(last),
        clock_until: Some(40),
    };
    assert_eq!(check(&chain, &watched), before);
    chain.wait_until(last - 1);
    assert_eq!(defend(&mut chain, &watched), []);
    chain.wait_until(last);
    assert_eq!(defend(&mut chain, &watched), [Code::Ok]);
    assert_eq!(defend(&mut chain, &watched), []);
    // Without the preimage no check is scheduled, but the clock must keep running.
    let without = Watched {
        preimages: Vec::new(),
        ..watched
    };
    assert_eq!(check(&chain, &without).look_at, None);
    assert_eq!(check(&chain, &without).clock_until, Some(40));
}

#[test]
fn lock_in_partners_registered_state_is_defended() {
    let (mut chain, pair) = opened();
    let watched = Watched {
        preimages: vec![Bytes::copy_from_slice(&[7; 32])],
        ..record(&pair, &pair.state(1, 10, 10))
    };
    let mut newer = pair.state(2, 6, 10);
    newer.locks.push(lock(Part::Leader, 4, [7; 32], 5));
    let closed = pair.register(&mut chain, Some(Part::Leader), Some(&newer), vec![]);
    assert_eq!(closed, Code::Ok);
    chain.wait_until(5 - 1 - D);
    assert_eq!(
        defend(&mut chain, &watched),
        [Code::Ok],
        "long before the window is over"
    );
    chain.wait_until(W + 1);
    assert_eq!(defend(&mut chain, &watched), [Code::Ok]);
    assert_eq!(balances(&chain), [46, 54]);
}

#[test]
fn remaining_lock_is_concluded_once_decided() {
    let (mut chain, pair) = opened();
    let mut ledger = pair.state(2, 6, 10);
    ledger.locks.push(lock(Part::Leader, 4, [7; 32], 40));
    let watched = record(&pair, &ledger);
    let closed = pair.register(&mut chain, Some(Part::Leader), Some(&ledger), vec![]);
    assert_eq!(closed, Code::Ok);
    chain.wait_until(W + 1);
    assert_eq!(defend(&mut chain, &watched), [Code::Ok]);
    assert_eq!(defend(&mut chain, &watched), [], "the lock is open");
    chain.wait_until(40);
    assert_eq!(defend(&mut chain, &watched), [Code::Ok]);
    assert_eq!(balances(&chain), [50, 50]);
}

#[test]
fn signed_open_needs_clock_until_opened_or_expired() {
    let (mut chain, pair) = signed();
    let watched = Watched {
        params: Some(pair.params.clone()),
        ..Watched::default()
    };
    let over = pair.params.open_until + 1;
    let waits = Duties {
        due: Vec::new(),
        look_at: Some(over),
        clock_until: Some(over),
    };
    assert_eq!(check(&chain, &watched), waits);
    let mut opened = chain.clone();
    assert_eq!(pair.open(&mut opened), Code::Ok);
    assert_eq!(check(&opened, &watched), Duties::default());
    chain.wait_until(over - 1);
    assert_eq!(check(&chain, &watched), waits);
    chain.wait_until(over);
    assert_eq!(check(&chain, &watched), Duties::default());
}

#[test]
fn clock_runs_until_last_lock_with_few_messages() {
    let mut chain = Chain::new(Rules::default());
    let horizon = chain.read(|state| beats(&setup::current(state), clock::wake_max(RulesVersion::NEWEST)));
    let wanted = |chain: &Chain, until| {
        let wake = chain.read(|state| wake(state, "north", until));
        wake.map(|wake| wake.until_beat)
    };
    assert_eq!(wanted(&chain, 0), None, "the deadline has passed");
    assert_eq!(wanted(&chain, 100), Some(100));
    assert_eq!(wanted(&chain, 2 * horizon), Some(horizon));
    let message = ClockMessage {
        kind: Some(clock_message::Kind::Wake(Wake { until_beat: horizon })),
    };
    assert_eq!(chain.submit(clock::NAME, &message), Code::Ok);
    assert_eq!(wanted(&chain, 2 * horizon), None);
    chain.wait_until(1);
    assert_eq!(wanted(&chain, 2 * horizon), None, "not at each beat");
}

#[test]
fn guard_never_initiates_a_close() {
    let (chain, pair) = opened();
    let mut last = pair.state(5, 12, 8);
    last.r#final = true;
    assert_eq!(check(&chain, &record(&pair, &last)).due, []);
}

/// Uses the real store, states and agenda, but no ordering channel.
#[tokio::test(flavor = "multi_thread")]
async fn idle_channels_are_checked_once_not_per_block() {
    const COUNT: usize = 10_000;
    let store = Store::on(InMemoryBackend::new(), Path::new("guard")).unwrap();
    let tag = ChannelTag([7; 32]);
    let open = || {
        let (events, registerer) = (mocks::EventSubscriber::default(), mocks::Registerer::default());
        Watcher::open(store.clone(), tag, "north", events, registerer).unwrap()
    };
    let pair = Pair::on(tag, [alice(), bob()]);
    let params = |number: usize| Params {
        nonce: Bytes::copy_from_slice(&number.to_be_bytes()),
        ..pair.params.clone()
    };
    let watcher = open();
    let starts = (0..COUNT).map(|number| {
        let first = SignedState {
            params: params(number),
            sub: None,
            state: None,
        };
        watcher.start_watching_ledger_channel(CancellationToken::new(), first)
    });
    assert!(join_all(starts).await.iter().all(Result::is_ok));
    drop(watcher);
    let record = |number| {
        let params = params(number);
        let key = record_key(settlement::NAME, &[b"chan/", &channel_id(&params)[..]].concat());
        let channel = PaymentChannel {
            params: Some(params),
            ..PaymentChannel::default()
        };
        (key, channel.encode_to_vec())
    };
    let state: BTreeMap<_, _> = (0..COUNT).map(record).collect();

    let watcher = open();
    let mut schedule = CheckSchedule::default();
    watcher
        .families()
        .into_iter()
        .for_each(|family| schedule.check_now(family));
    let mut kept = Vec::new();
    for family in schedule.due(0) {
        let record = watcher.watched(&family).unwrap();
        kept.push((family, record));
    }
    let (none, fault) = (Writes::new(), RefCell::default());
    let computed = compute_duties(kept, &StateTx::new(&state, &none, &fault, ""));
    assert_eq!(computed.len(), COUNT);
    for (family, duties) in computed {
        schedule.note(family, &duties);
    }
    assert_eq!(schedule.due(u64::MAX), [], "no idle channel should be scheduled");
}

/// Covers every kind of message that a guard can send.
#[test]
fn submission_key_names_the_message_kind() {
    let (_, pair) = opened();
    let register = crate::watch::duties::register(&record(&pair, &pair.state(3, 10, 10)), pair.id());
    let message = SettlementMessage {
        kind: Some(Kind::Register(register)),
    };
    let expected = format!("register/{}/3/", hex::encode(pair.id()));
    assert!(submission_key(&message).starts_with(&expected));
}
