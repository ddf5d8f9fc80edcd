//! Window boundaries, their stability, and the state after the last window.

use bytes::Bytes;

use super::{FIRST, Market, application, other, supplier};
use crate::interface::{BlockCtx, Code, Message, Module, StateTx, record_key};
use crate::modules::relay::testing::{
    BOND, Tree, challenge, market, open_session, owner, set_service, short_windows,
};
use crate::modules::relay::{NAME, session};
use crate::modules::{Rules, clock};
use crate::testing::signer;
use crate::wire::relay::Outcome;

#[test]
fn claim_is_accepted_only_within_its_window() {
    let ends: [(u64, Code); 4] = [(7, Code::Early), (8, Code::Ok), (13, Code::Ok), (14, Code::Late)];
    for (beat, expected) in ends {
        let mut market = Market::open();
        let tree = Tree::of(&market.served(5));
        market.chain.wait_until(beat.min(8));
        // This claim keeps the session alive if the supplier misses its window.
        market.claim_by(&other(), &tree);
        market.chain.wait_until(beat);
        assert_eq!(market.claim(&tree), expected, "at beat {beat}");
    }
}

#[test]
fn unclaimed_share_is_released_after_the_window() {
    let mut market = Market::open();
    market.chain.wait_until(13);
    assert_eq!(market.staked(&application()), (100, 100));
    market.chain.wait_until(14);
    assert_eq!(market.outcome(), Some((Outcome::Unclaimed, 0)));
    assert_eq!(market.staked(&application()), (100, 0));
}

#[test]
fn challenge_is_accepted_only_within_its_window() {
    let ends: [(u64, Code); 4] = [
        (13, Code::Early),
        (14, Code::Ok),
        (20, Code::Ok),
        (21, Code::Late),
    ];
    for (beat, expected) in ends {
        let mut market = Market::open();
        let tree = Tree::of(&market.served(5));
        market.chain.wait_until(8);
        assert_eq!(market.claim(&tree), Code::Ok);
        assert_eq!(market.claim_by(&other(), &tree), Code::Ok);
        market.chain.wait_until(beat.min(14));
        // This challenge keeps the session alive after the supplier is paid.
        let part = (&market.header.id, other().account());
        let message = challenge(&market.tag(), &application(), part, &FIRST);
        market.send(message);
        market.chain.wait_until(beat);
        assert_eq!(
            market.challenge(&application(), &FIRST),
            expected,
            "at beat {beat}"
        );
    }
}

#[test]
fn proof_is_accepted_until_its_window_ends() {
    for (beat, expected) in [(20, Code::Ok), (26, Code::Ok), (27, Code::Unknown)] {
        let mut market = Market::open();
        let tree = Tree::of(&market.served(5));
        market.chain.wait_until(8);
        assert_eq!(market.claim(&tree), Code::Ok);
        market.chain.wait_until(20);
        assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
        market.chain.wait_until(beat);
        let code = market.prove(&application(), tree.show(&FIRST));
        assert_eq!(code, expected, "at beat {beat}");
    }
}

/// A module that fills the per-block limit with entries due at beat 27, ordered before those of `relay`.
struct Crowd;

impl Module for Crowd {
    fn name(&self) -> &'static str {
        "crowd"
    }

    fn apply(&self, state: &mut StateTx<'_>, _message: &Message, _block: &BlockCtx<'_>) -> Code {
        for number in 0..1000_u64 {
            state.set_due(27, &number.to_be_bytes());
        }
        Code::Ok
    }
}

#[test]
fn late_proof_is_rejected_even_if_settlement_is_delayed() {
    let crowd = crate::wire::setup::Module {
        name: "crowd".to_owned(),
        version: 1,
    };
    let chain = market(Rules::default().with(Crowd), |setup| {
        short_windows(setup);
        setup.modules.push(crowd);
    });
    let mut market = Market::on(chain);
    let tree = Tree::of(&market.served(5));
    let message = signer("north").message("crowd", Bytes::new());
    assert_eq!(market.send(message.bytes), Code::Ok);
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    market.chain.wait_until(14);
    assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
    market.chain.wait_until(27);
    assert_eq!(market.outcome(), None);
    assert_eq!(market.prove(&application(), tree.show(&FIRST)), Code::Late);
    assert_eq!(market.outcome(), Some((Outcome::Silent, 0)));
}

#[test]
fn later_setup_or_price_does_not_affect_open_sessions() {
    let mut market = Market::open();
    let tree = Tree::of(&market.served(5));
    let message = set_service(&market.chain, &owner(), 10, 90);
    assert_eq!(market.send(message), Code::Ok);
    let mut setup = market.chain.setup(); // specifies no session windows
    setup.sequence = 2;
    let message = market.chain.signed_setup(&setup);
    assert_eq!(market.send(message), Code::Ok);
    market.chain.wait_until(7);
    assert_eq!(market.claim(&tree), Code::Early);
    market.chain.wait_until(13);
    assert_eq!(market.claim(&tree), Code::Ok);
    assert_eq!(market.staked(&supplier()), (100, BOND));
    market.chain.wait_until(20);
    assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
    market.chain.wait_until(26);
    assert_eq!(market.prove(&application(), tree.show(&FIRST)), Code::Ok);
    assert_eq!(market.outcome(), Some((Outcome::Paid, 15)));
    let next = Market::on(market.chain).header;
    assert_eq!((next.price, next.bond), (10, 90));
    assert_eq!((next.start, next.session_end), (26, 26 + 3600), "an hour");
}

/// Uses one-hour beats and the default windows.
#[test]
fn settled_session_is_deleted_and_its_outcome_a_day_later() {
    let chain = market(Rules::default(), |setup| setup.interval_ms = 3_600_000);
    let mut market = Market::on(chain);
    let header = &market.header;
    let first = (header.session_end, header.grace_end);
    let last = (header.claim_end, header.challenge_end, header.proof_end);
    assert_eq!((first, last), ((1, 2), (3, 4, 5)));
    let records = |market: &Market, prefix: &str| {
        let prefix = record_key(NAME, prefix.as_bytes());
        let keys = market.chain.state.keys();
        keys.filter(|key| key.starts_with(&prefix)).count()
    };
    market.chain.wait_until(3);
    let tree = Tree::of(&market.served(5));
    assert_eq!(market.claim(&tree), Code::Ok);
    assert_eq!(
        ["session/", "of/", "claim/"].map(|prefix| records(&market, prefix)),
        [1, 3, 1]
    );
    market.chain.wait_until(5);
    assert_eq!(
        ["session/", "of/", "claim/"].map(|prefix| records(&market, prefix)),
        [0; 3]
    );
    assert_eq!(market.chain.read(|state| session(state, &market.header.id)), None);
    assert!(!market.chain.read(clock::is_needed), "the clock rests");
    market.chain.wait_until(29);
    market.chain.send(Vec::new());
    assert_eq!(market.outcome(), Some((Outcome::Paid, 15)));
    market.chain.wait_until(30);
    market.chain.send(Vec::new());
    assert_eq!(
        ["settled/", "until/"].map(|prefix| records(&market, prefix)),
        [0; 2]
    );
}

#[test]
fn settlement_frees_the_stake_for_the_next_session() {
    let mut market = Market::open();
    market.chain.wait_until(5);
    let message = open_session(&market.chain, &application(), &[supplier().account()], &[]);
    assert_eq!(market.send(message.clone()), Code::InsufficientFunds);
    market.chain.wait_until(14);
    assert_eq!(market.send(message), Code::OldNumber);
    let message = open_session(&market.chain, &application(), &[supplier().account()], &[]);
    assert_eq!(market.send(message), Code::Ok);
    let second = Market::for_application(market.chain);
    assert_eq!((second.header.start, second.header.share), (14, 100));
}
