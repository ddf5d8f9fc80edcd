//! The dispute examples and other rules of `docs/spec/services.md` §2.5. Alice is the leader and Bob the follower. Each
//! deposits 10.

use prost::Message as _;

use super::states::MOVE;
use super::testing::{Pair, W, alice, bob, carol, each, lock, reveal, submit};
use super::*;
use crate::account::{Account, AccountKey};
use crate::modules::Rules;
use crate::testing::{Chain, list};
use crate::wire::settlement::{App as AppParams, AppState, LedgerState, Move, Sub};

/// An app in which the mover takes 1 from the other party.
struct Take;

impl App for Take {
    fn name(&self) -> &'static str {
        "take"
    }

    fn accepts(&self, from: &LedgerState, to: &LedgerState, mover: Part) -> bool {
        let (turn, next) = (from.app.as_ref().unwrap(), to.app.as_ref().unwrap());
        let mut balances = from.balances.clone().unwrap();
        balances.of_mut(mover)[0] += 1;
        balances.of_mut(states::other(mover))[0] -= 1;
        turn.turn() == mover && next.turn() == states::other(mover) && to.balances == Some(balances)
    }
}

/// Gives each account 50, and opens a payment channel for each pair.
fn channel<const N: usize>(pairs: [[AccountKey; 2]; N]) -> (Chain, [Pair; N]) {
    let mut chain = Chain::with(
        Rules::default().with(Settlement::default().with_app(Take)),
        |setup| {
            list(setup, "settlement/take");
        },
    );
    for key in [alice(), bob(), carol()] {
        chain.issue(key.account(), 50);
    }
    let pairs = pairs.map(|keys| Pair::new(&chain, keys));
    for pair in &pairs {
        assert_eq!(pair.open(&mut chain), Code::Ok);
    }
    (chain, pairs)
}

fn balances(chain: &Chain) -> [u64; 3] {
    [alice(), bob(), carol()].map(|key| chain.balance(key.account()))
}

#[test]
fn example_1_honest_close_pays_immediately() {
    let (mut chain, [pair]) = channel([[alice(), bob()]]);
    assert_eq!(balances(&chain), [40, 40, 50]);
    chain.wait_until(20);
    let mut last = pair.state(5, 12, 8);
    last.r#final = true;
    assert_eq!(pair.show(&mut chain, Some(&last), vec![]), Code::Ok);
    assert_eq!(balances(&chain), [52, 48, 50]);
    assert_eq!(pair.open(&mut chain), Code::Same);
    let closed = chain
        .state
        .keys()
        .filter(|key| key.windows(7).any(|part| part == b"closed/"));
    assert_eq!(closed.count(), 1);
    // A closed payment channel does not keep the clock running, so open another one.
    let other = Pair::new(&chain, [alice(), carol()]);
    assert_eq!(other.open(&mut chain), Code::Ok);
    chain.wait_until(31);
    assert_eq!(pair.open(&mut chain), Code::Late);
    chain.wait_until(32);
    let closed = chain
        .state
        .keys()
        .filter(|key| key.windows(7).any(|part| part == b"closed/"));
    assert_eq!(closed.count(), 0, "it is forgotten");
}

#[test]
fn example_2_stale_close_is_refuted_at_the_last_beat() {
    let (mut chain, [pair]) = channel([[alice(), bob()]]);
    chain.wait_until(20);
    let old = pair.state(3, 12, 8);
    assert_eq!(pair.show(&mut chain, Some(&old), vec![]), Code::NoRequest);
    assert_eq!(
        pair.register(&mut chain, Some(Part::Leader), Some(&old), vec![]),
        Code::Ok
    );
    chain.wait_until(28);
    assert_eq!(pair.conclude(&mut chain), Code::Early);
    assert_eq!(
        pair.show(&mut chain, Some(&pair.state(10, 5, 15)), vec![]),
        Code::Ok
    );
    chain.wait_until(29);
    assert_eq!(
        pair.show(&mut chain, Some(&pair.state(11, 5, 15)), vec![]),
        Code::Late
    );
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    assert_eq!(balances(&chain), [45, 55, 50]);
    assert_eq!(pair.conclude(&mut chain), Code::Unknown);
}

#[test]
fn example_3_stale_sub_channel_is_refuted_under_same_ledger_state() {
    let (mut chain, [pair]) = channel([[alice(), bob()]]);
    chain.wait_until(20);
    let sub = Sub {
        nonce: Bytes::from_static(b"1"),
        first: each(5, 5),
    };
    let mut ledger = pair.state(7, 4, 6);
    ledger.subs.push(sub.clone());
    let stale = || vec![pair.sub_state(&sub, 3, 8, 2)];
    let newest = vec![pair.sub_state(&sub, 20, 1, 9)];
    assert_eq!(
        pair.register(&mut chain, Some(Part::Leader), Some(&ledger), stale()),
        Code::Ok
    );
    assert_eq!(pair.show(&mut chain, Some(&ledger), newest), Code::Ok);
    assert_eq!(pair.show(&mut chain, Some(&ledger), stale()), Code::Ok);
    chain.wait_until(29);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    assert_eq!(balances(&chain), [45, 55, 50]);
}

#[test]
fn example_4_holder_may_register_a_half_signed_state() {
    for (shows, expected) in [(true, [45, 55, 50]), (false, [50, 50, 50])] {
        let (mut chain, [pair]) = channel([[alice(), bob()]]);
        chain.wait_until(20);
        let complete = pair.state(9, 10, 10);
        assert_eq!(
            pair.register(&mut chain, Some(Part::Leader), Some(&complete), vec![]),
            Code::Ok
        );
        chain.wait_until(28);
        if shows {
            assert_eq!(
                pair.show(&mut chain, Some(&pair.state(10, 5, 15)), vec![]),
                Code::Ok
            );
        }
        chain.wait_until(29);
        assert_eq!(pair.conclude(&mut chain), Code::Ok);
        assert_eq!(balances(&chain), expected);
    }
}

#[test]
fn example_5_reveal_before_expiry_wins_the_lock() {
    for (beat, expected) in [(39, [46, 54, 50]), (40, [50, 50, 50])] {
        let (mut chain, [pair]) = channel([[alice(), bob()]]);
        chain.wait_until(20);
        let mut ledger = pair.state(2, 6, 10);
        ledger.locks.push(lock(Part::Leader, 4, [7; 32], 40));
        assert_eq!(
            pair.register(&mut chain, Some(Part::Leader), Some(&ledger), vec![]),
            Code::Ok
        );
        chain.wait_until(29);
        assert_eq!(pair.conclude(&mut chain), Code::Ok);
        assert_eq!(balances(&chain), [46, 50, 50]);
        assert_eq!(pair.conclude(&mut chain), Code::Same);
        chain.wait_until(beat);
        assert_eq!(reveal(&mut chain, [7; 32]), Code::Ok);
        assert_eq!(reveal(&mut chain, [7; 32]), Code::Same);
        chain.wait_until(40);
        assert_eq!(pair.conclude(&mut chain), Code::Ok);
        assert_eq!(balances(&chain), expected);
    }
}

#[test]
fn example_6_one_reveal_settles_a_route() {
    for (reveals, expected) in [(true, [46, 50, 54]), (false, [50, 50, 50])] {
        let (mut chain, [first, second]) = channel([[alice(), bob()], [bob(), carol()]]);
        chain.wait_until(20);
        for (pair, expiry) in [(&first, 60), (&second, 50)] {
            let mut ledger = pair.state(2, 6, 10);
            ledger.locks.push(lock(Part::Leader, 4, [7; 32], expiry));
            assert_eq!(
                pair.register(&mut chain, Some(Part::Leader), Some(&ledger), vec![]),
                Code::Ok
            );
        }
        chain.wait_until(29);
        for pair in [&first, &second] {
            assert_eq!(pair.conclude(&mut chain), Code::Ok);
        }
        chain.wait_until(49);
        if reveals {
            assert_eq!(reveal(&mut chain, [7; 32]), Code::Ok);
        }
        chain.wait_until(60);
        for pair in [&first, &second] {
            assert_eq!(pair.conclude(&mut chain), Code::Ok);
        }
        assert_eq!(balances(&chain), expected);
    }
}

#[test]
fn example_7_final_state_ends_the_window() {
    let (mut chain, [pair]) = channel([[alice(), bob()]]);
    chain.wait_until(20);
    let old = pair.state(4, 15, 5);
    assert_eq!(
        pair.register(&mut chain, Some(Part::Leader), Some(&old), vec![]),
        Code::Ok
    );
    chain.wait_until(22);
    let mut last = pair.state(5, 12, 8);
    last.r#final = true;
    assert_eq!(pair.show(&mut chain, Some(&last), vec![]), Code::Ok);
    assert_eq!(balances(&chain), [52, 48, 50]);
    assert_eq!(pair.show(&mut chain, Some(&old), vec![]), Code::Unknown);
}

#[test]
fn example_9_forced_move_with_and_without_a_response() {
    for (responses, expected) in [(true, [50, 50, 50]), (false, [51, 49, 50])] {
        let (mut chain, []) = channel([]);
        let mut pair = Pair::new(&chain, [alice(), bob()]);
        pair.params.app = Some(AppParams {
            name: "take".to_owned(),
            first: Some(AppState {
                turn: Part::Leader.into(),
                moves_left: 2,
                data: Bytes::new(),
            }),
            forced_moves: true,
        });
        assert_eq!(pair.open(&mut chain), Code::Ok);
        // Advance the clock to the beat at which the example starts.
        chain.wait_until(20);
        assert_eq!(
            pair.register(&mut chain, Some(Part::Leader), None, vec![]),
            Code::Ok
        );
        let moved = |pair: &Pair, version, part: Part, shares: (u64, u64), moves_left| {
            let mut state = pair.state(version, shares.0, shares.1);
            state.app = Some(AppState {
                turn: states::other(part).into(),
                moves_left,
                data: Bytes::new(),
            });
            state.r#final = moves_left == 0;
            let body = Bytes::from(state.encode_to_vec());
            Kind::Move(Move {
                id: pair.id(),
                part: part.into(),
                signature: pair.keys[part as usize].sign(MOVE, &pair.tag, &body),
                state: body,
            })
        };
        let hers = || moved(&pair, 1, Part::Leader, (11, 9), 1);
        chain.wait_until(28);
        assert_eq!(submit(&mut chain, hers()), Code::Late);
        chain.wait_until(29);
        assert_eq!(
            submit(&mut chain, moved(&pair, 1, Part::Leader, (12, 8), 1)),
            Code::Bad
        );
        assert_eq!(submit(&mut chain, hers()), Code::Ok);
        chain.wait_until(37);
        assert_eq!(pair.conclude(&mut chain), Code::Early);
        if responses {
            let his = moved(&pair, 2, Part::Follower, (10, 10), 0);
            assert_eq!(submit(&mut chain, his), Code::Ok);
        } else {
            chain.wait_until(38);
            assert_eq!(pair.conclude(&mut chain), Code::Ok);
        }
        assert_eq!(balances(&chain), expected);
    }
}

/// An app that accepts no moves.
struct NewerTake;

impl App for NewerTake {
    fn name(&self) -> &'static str {
        "take"
    }

    fn version(&self) -> u32 {
        2
    }

    fn accepts(&self, _from: &LedgerState, _to: &LedgerState, _mover: Part) -> bool {
        false
    }
}

/// Otherwise agents that also have older versions of the app would compute different balances.
#[test]
fn setup_selects_the_app_version_under_older_rules_too() {
    let chain = Chain::new(Rules::default());
    let settlement = Settlement::default().with_app(Take).with_app(NewerTake);
    let mut setup = chain.read(setup::current);
    setup.modules.push(crate::wire::setup::Module {
        name: "settlement/take".to_owned(),
        version: 2,
    });
    let (known, checked) = (Rules::default(), std::collections::BTreeMap::new());
    for rules in [RulesVersion::V1, RulesVersion::V2] {
        let block = BlockCtx {
            number: chain.height,
            beat: 0,
            channel: *chain.fold.channel(),
            setup: &setup,
            rules,
            config: &chain.config,
            checked: [&checked, &checked],
            types: known.types(),
        };
        assert_eq!(settlement.app("take", &block).map(App::version), Some(2));
    }
}

/// An open window keeps the clock running, while an idle channel sends nothing.
#[test]
fn only_open_windows_keep_the_clock_running() {
    let due = |chain: &Chain| chain.state.keys().filter(|key| key[0] == b'd').count();
    let (mut chain, [pair]) = channel([[alice(), bob()]]);
    assert_eq!(due(&chain), 0);
    let mut ledger = pair.state(2, 5, 10);
    ledger.locks.push(lock(Part::Leader, 4, [7; 32], 40));
    ledger.locks.push(lock(Part::Leader, 1, [8; 32], u64::MAX));
    assert_eq!(
        pair.register(&mut chain, Some(Part::Leader), Some(&ledger), vec![]),
        Code::Ok
    );
    assert_eq!(due(&chain), 1);
    chain.wait_until(W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    assert_eq!(due(&chain), 1, "the lock that ends");
    chain.wait_until(40);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    assert_eq!(due(&chain), 0);
}

#[test]
fn open_requires_both_signatures_and_sufficient_funds() {
    let (mut chain, []) = channel([]);
    let mut pair = Pair::new(&chain, [alice(), bob()]);
    pair.keys[1] = carol();
    assert_eq!(pair.open(&mut chain), Code::BadSignature);
    let mut pair = Pair::new(&chain, [alice(), bob()]);
    pair.params.first = each(10, 51);
    assert_eq!(pair.open(&mut chain), Code::InsufficientFunds);
    pair.params.first = each(0, 0);
    assert_eq!(pair.open(&mut chain), Code::Bad);
    pair.params.first = each(10, 10);
    pair.params.follower = pair.params.leader.clone();
    assert_eq!(pair.open(&mut chain), Code::Bad);
    assert_eq!(balances(&chain), [50, 50, 50]);
    let unknown = Account([9; 32]);
    assert_eq!(chain.balance(unknown), 0);
}

#[test]
fn revealed_preimage_is_emitted_once() {
    let (mut chain, []) = channel([]);
    assert_eq!(reveal(&mut chain, [7; 32]), Code::Ok);
    assert_eq!(reveal(&mut chain, [7; 32]), Code::Same);
    let emitted = chain.events.iter().filter(|event| event.kind == REVEALED);
    let emitted: Vec<_> = emitted
        .map(|event| Revealed::decode(event.data.clone()).unwrap())
        .collect();
    let expected = Revealed {
        preimage: Bytes::copy_from_slice(&[7; 32]),
        beat: chain.beat(),
    };
    assert_eq!(emitted, [expected]);
}
