//! The rules of one ledger. The `payments` crate tests both ledgers together against an adversary.

use prost::Message as _;

use super::testing::{
    DEPOSIT, W, agreement, closer, complete, key_of, ledger, params, signed_params, skip_to, submit,
};
use super::*;
use crate::modules::version::ALL_MODULES;
use crate::modules::{Rules, clock};
use crate::testing::{Chain, list};
use crate::wire::settlement::Balances;
use crate::wire::swap_channel::Params;

fn opened(ledger_index: u8) -> Chain {
    let mut chain = ledger(ledger_index);
    assert_eq!(
        submit(&mut chain, Kind::Open(signed_params(&agreement()))),
        Code::Ok
    );
    chain
}

/// Returns a state in which the leader has traded 10 on ledger 0 for 20 on ledger 1.
fn exchanged(version: u64) -> State {
    State {
        id: agreement().id().clone(),
        version,
        balances: Some(Balances {
            leader: vec![90, 120],
            follower: vec![110, 80],
        }),
        r#final: false,
        leader_gains_on: 1,
    }
}

fn showing(state: &State) -> Register {
    Register {
        params: agreement().body().clone(),
        state: Some(complete(&agreement(), state)),
        ..Register::default()
    }
}

fn closing() -> Register {
    Register {
        params: agreement().body().clone(),
        closer: Some(closer(&agreement(), Part::Follower)),
        ..Register::default()
    }
}

fn with_permit(of: Part, shown: Register) -> Register {
    Register {
        permit: agreement().sign(&key_of(of), PERMIT, agreement().id()),
        ..shown
    }
}

fn waiving(part: Part) -> Kind {
    Kind::Waive(Waive {
        id: agreement().id().clone(),
        signature: agreement().sign(&key_of(part), WAIVE, agreement().id()),
    })
}

fn show(chain: &mut Chain, shown: Register) -> Code {
    submit(chain, Kind::Register(shown))
}

fn balances(chain: &Chain) -> [u64; 2] {
    PARTS.map(|part| chain.balance(key_of(part).account()))
}

#[test]
fn each_ledger_pays_the_latest_state_after_eight_windows() {
    for (ledger_index, paid) in [(0, [90, 110]), (1, [120, 80])] {
        let mut chain = opened(ledger_index);
        let leader = key_of(Part::Leader).account();
        let listed = |chain: &Chain| chain.read(|state| ids_of(state, leader, 9));
        assert_eq!(listed(&chain), [agreement().id().clone()]);
        assert_eq!(show(&mut chain, showing(&exchanged(2))), Code::NoRequest);
        assert_eq!(show(&mut chain, closing()), Code::Ok);
        assert_eq!(show(&mut chain, showing(&exchanged(2))), Code::Ok);
        assert_eq!(show(&mut chain, showing(&exchanged(1))), Code::Same);
        assert_eq!(show(&mut chain, closing()), Code::Same);
        chain.wait_until(8 * W);
        assert_eq!(balances(&chain), [0, 0]);
        chain.wait_until(8 * W + 1);
        assert_eq!(balances(&chain), paid);
        assert!(listed(&chain).is_empty());
        assert!(!chain.read(clock::is_needed));
        let again = Kind::Open(signed_params(&agreement()));
        assert_eq!(submit(&mut chain, again), Code::Same);
    }
}

#[test]
fn late_state_needs_the_permit_and_a_ledger_specific_deadline() {
    for (ledger_index, beat, permit, code) in [
        (0, W, None, Code::Ok),
        (0, W + 1, None, Code::Late),
        (1, W + 1, None, Code::Late),
        (0, W + 1, Some(Part::Follower), Code::BadSignature),
        (0, 4 * W, Some(Part::Leader), Code::Ok),
        (0, 4 * W + 1, Some(Part::Leader), Code::Late),
        (1, 8 * W, Some(Part::Leader), Code::Ok),
        (1, 8 * W + 1, Some(Part::Leader), Code::Late),
    ] {
        let mut chain = opened(ledger_index);
        assert_eq!(show(&mut chain, closing()), Code::Ok);
        skip_to(&mut chain, beat);
        let shown = permit
            .iter()
            .fold(showing(&exchanged(1)), |shown, of| with_permit(*of, shown));
        assert_eq!(show(&mut chain, shown), code, "{ledger_index} {beat} {permit:?}");
    }
}

#[test]
fn only_the_leader_can_waive_and_only_the_extra_time() {
    let mut chain = opened(0);
    assert_eq!(submit(&mut chain, waiving(Part::Leader)), Code::Early);
    assert_eq!(show(&mut chain, closing()), Code::Ok);
    assert_eq!(submit(&mut chain, waiving(Part::Follower)), Code::BadSignature);
    let mut later = chain.clone();
    skip_to(&mut chain, W);
    assert_eq!(submit(&mut chain, waiving(Part::Leader)), Code::Ok);
    assert_eq!(submit(&mut chain, waiving(Part::Leader)), Code::Same);
    assert_eq!(show(&mut chain, showing(&exchanged(1))), Code::Ok);
    skip_to(&mut chain, W + 1);
    assert_eq!(balances(&chain), [90, 110]);
    assert!(!chain.read(clock::is_needed));

    skip_to(&mut later, W + 1);
    assert_eq!(submit(&mut later, waiving(Part::Leader)), Code::Ok);
    assert_eq!(balances(&later), [DEPOSIT; 2]);
}

#[test]
fn final_state_is_paid_immediately() {
    let mut chain = opened(1);
    let last = State {
        r#final: true,
        ..exchanged(2)
    };
    assert_eq!(show(&mut chain, showing(&last)), Code::Ok);
    assert_eq!(balances(&chain), [120, 80]);
    assert!(!chain.read(clock::is_needed));
    assert_eq!(show(&mut chain, showing(&last)), Code::Late);
}

#[test]
fn cancelled_swap_channel_never_takes_funds() {
    let mut chain = ledger(0);
    assert_eq!(show(&mut chain, showing(&exchanged(1))), Code::NoRequest);
    assert_eq!(show(&mut chain, closing()), Code::Ok);
    assert_eq!(
        submit(&mut chain, Kind::Open(signed_params(&agreement()))),
        Code::Same
    );
    assert_eq!(balances(&chain), [DEPOSIT; 2]);
}

#[test]
fn invalid_params_open_nothing() {
    type Edit = fn(&mut Params);
    let edits: [(Edit, Code); 7] = [
        (|params| params.follower = params.leader.clone(), Code::Bad),
        (|params| params.ledgers[1] = params.ledgers[0].clone(), Code::Bad),
        (|params| params.ledgers[0].channel = vec![9; 32].into(), Code::Bad),
        (|params| params.ledgers[0].window = u64::MAX, Code::Bad),
        (|params| params.ledgers[0].asset = "gold".to_owned(), Code::Bad),
        (
            |params| params.first.as_mut().unwrap().follower[0] += 1,
            Code::InsufficientFunds,
        ),
        (|params| params.nonce = vec![1].into(), Code::BadSignature),
    ];
    let mut chain = ledger(0);
    for (edit, code) in edits {
        let mut params = params();
        edit(&mut params);
        let signed = Signed {
            body: params.encode_to_vec().into(),
            ..signed_params(&agreement())
        };
        assert_eq!(submit(&mut chain, Kind::Open(signed)), code, "{params:?}");
    }
    assert_eq!(balances(&chain), [DEPOSIT; 2]);
}

#[test]
fn invalid_states_and_requests_are_rejected() {
    let mut chain = opened(0);
    let mut forged = closing();
    forged.closer.as_mut().unwrap().part = Part::Leader.into();
    assert_eq!(show(&mut chain, forged), Code::BadSignature);
    assert_eq!(show(&mut chain, closing()), Code::Ok);
    let mut half = showing(&exchanged(1));
    half.state.as_mut().unwrap().leader.clear();
    assert_eq!(show(&mut chain, half), Code::BadSignature);
    let mut more = exchanged(1);
    more.balances.as_mut().unwrap().leader[1] += 1;
    assert_eq!(show(&mut chain, showing(&more)), Code::Bad, "on the other ledger");
    let foreign = State {
        id: vec![0; 32].into(),
        ..exchanged(1)
    };
    assert_eq!(show(&mut chain, showing(&foreign)), Code::Bad);
}

#[test]
fn rules_version_1_has_no_swap_channels() {
    let mut chain = Chain::with(Rules::default(), |setup| {
        setup.modules.retain(|module| module.name != ALL_MODULES);
        list(setup, NAME);
    });
    assert_eq!(show(&mut chain, closing()), Code::Unknown);
}
