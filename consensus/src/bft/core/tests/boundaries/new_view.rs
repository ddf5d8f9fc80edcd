//! The exchange of `ViewData` and `NewView` messages (`docs/spec/bft.md` §3.8).

use protos::wire::smartbftprotos::NewView;

use super::*;
use crate::bft::core::new_view::NewViewExchange;

fn data(view: u64, prepared: Option<&'static str>) -> ViewData {
    view_data(view, &genesis(), prepared.map(first_proposal).as_ref())
}

fn receive(
    exchange: &mut NewViewExchange,
    now: u64,
    state: Snapshot,
    from: u64,
    data: &ViewData,
) -> Output<bool> {
    step(now, |ctx| {
        let (sender, signed) = (ConsenterId(from), signed(data, from));
        let received = exchange.receive_view_data(state, sender, signed, &config(1..=4), ctx);
        received.unwrap().is_some()
    })
}

/// Verifies the buffered view data, and returns its senders.
fn verify(exchange: &mut NewViewExchange, view: u64) -> Vec<u64> {
    let next = || exchange.verify_view_data(view, &genesis(), &config(1..=4), &TestKeys(OWN));
    std::iter::from_fn(next).take(5).map(|(from, _)| from.0).collect()
}

/// Sets up the leader of view 1 with verified view data from the given members.
fn leader(reports: &[(u64, Option<&'static str>)]) -> NewViewExchange {
    let mut exchange = NewViewExchange::default();
    for (from, prepared) in reports {
        receive(&mut exchange, 0, state(0, 1), *from, &data(1, *prepared));
    }
    verify(&mut exchange, 1);
    exchange
}

fn send(exchange: &mut NewViewExchange, view: u64, prepared: Option<&'static str>) -> Output<bool> {
    step(0, |ctx| {
        exchange.send(view, || data(view, prepared), &members(4), ctx)
    })
}

fn signers(sent: &[Content]) -> Vec<u64> {
    let Some(Content::NewView(message)) = sent.first() else {
        return Vec::new();
    };
    message.signed_view_data.iter().map(|one| one.signer).collect()
}

fn receive_new_view(exchange: &mut NewViewExchange, state: Snapshot, from: u64, view: u64) {
    let signed_view_data = [1, 3, 4].map(|id| signed(&data(view, None), id)).to_vec();
    let message = NewView { signed_view_data };
    let received = exchange.receive_new_view(state, ConsenterId(from), message, &config(1..=4));
    received.unwrap();
}

fn verifies_new_view(exchange: &mut NewViewExchange, view: u64) -> bool {
    let verdict = exchange.verify_new_view(view, &genesis(), &config(1..=4), &TestKeys(OWN));
    verdict.is_some()
}

#[test]
fn new_view_is_buffered_only_from_leader_of_awaited_view() {
    // Member 3 leads view 2.
    let cases = [
        (state(0, 2), 3, true),
        (state(1, 1), 3, true),
        (state(0, 0), 3, false),
        (state(2, 2), 3, false),
        (state(0, 3), 3, false),
        (state(0, 2), 4, false),
    ];
    for (state, from, is_buffered) in cases {
        let mut exchange = NewViewExchange::default();
        receive_new_view(&mut exchange, state, from, 2);
        assert_eq!(verifies_new_view(&mut exchange, 2), is_buffered, "{state:?}");
    }
}

#[test]
fn repeated_message_is_verified_again_only_after_new_block() {
    let mut exchange = NewViewExchange::default();
    let verified = |exchange: &mut NewViewExchange| {
        receive(exchange, 0, state(0, 1), 3, &data(1, None));
        receive_new_view(exchange, state(0, 1), 3, 2);
        (verify(exchange, 1), verifies_new_view(exchange, 2))
    };
    assert_eq!(verified(&mut exchange), (vec![3], true));
    assert_eq!(verified(&mut exchange), (vec![], false));
    exchange.reset();
    assert_eq!(verified(&mut exchange), (vec![3], true));
}

#[test]
fn view_data_is_replaced_unless_its_view_is_earlier() {
    let mut exchange = leader(&[(3, None)]);
    receive(&mut exchange, 0, state(0, 1), 3, &data(1, Some("a")));
    assert_eq!(verify(&mut exchange, 1), [3]);
    receive(&mut exchange, 0, state(0, 5), 3, &data(5, None));
    receive(&mut exchange, 0, state(0, 1), 3, &data(1, None));
    assert_eq!(verify(&mut exchange, 5), [3]);
}

#[test]
fn buffered_messages_are_dropped_with_their_view_or_sender() {
    let remaining = |change: fn(&mut NewViewExchange)| {
        let mut exchange = NewViewExchange::default();
        receive(&mut exchange, 0, state(0, 1), 3, &data(1, None));
        receive_new_view(&mut exchange, state(0, 1), 3, 2);
        change(&mut exchange);
        (
            verify(&mut exchange, 1) == [3],
            verifies_new_view(&mut exchange, 2),
        )
    };
    assert_eq!(remaining(|exchange| exchange.await_view(1)), (true, true));
    assert_eq!(remaining(|exchange| exchange.enter(1)), (false, true));
    assert_eq!(remaining(|exchange| exchange.await_view(3)), (false, false));
    assert_eq!(
        remaining(|exchange| exchange.retain_members(&members(2))),
        (false, false)
    );
}

#[test]
fn follower_sends_view_data_once_per_resend_interval() {
    let mut exchange = NewViewExchange::default();
    for _ in 0..2 {
        let expected = [Content::ViewData(signed(&data(2, None), OWN))];
        assert_eq!(send(&mut exchange, 2, None).sent, expected);
        assert_eq!(send(&mut exchange, 2, None).sent, []);
        exchange.resend_interval_passed();
    }
}

/// The transport recognises a retransmission only by its bytes, and ECDSA signatures are randomised.
#[test]
fn unchanged_view_data_is_signed_once() {
    let mut exchange = NewViewExchange::default();
    let sent = send(&mut exchange, 2, None).sent;
    for (prepared, expected) in [(None, sent), (Some("a"), Vec::new())] {
        exchange.resend_interval_passed();
        let output = step(0, |ctx| {
            ctx.keys = &crate::bft::testing::FailingHsm;
            exchange.send(2, || data(2, prepared), &members(4), ctx)
        });
        assert_eq!(output.sent, expected);
    }
}

#[test]
fn leader_announces_once_after_quorum_of_view_data() {
    assert!(!send(&mut leader(&[(3, None)]), 1, None).result);
    let mut exchange = leader(&[(3, None), (4, None)]);
    assert!(
        !send(&mut exchange, 5, None).result,
        "the view data is for view 1"
    );
    assert_eq!(signers(&send(&mut exchange, 1, None).sent), [2, 3, 4]);
    assert!(!send(&mut exchange, 1, None).result);
}

#[test]
fn undecided_leader_waits_then_chooses_compatible_quorum() {
    let mut exchange = leader(&[(1, Some("a")), (3, Some("b")), (4, None)]);
    assert!(!send(&mut exchange, 1, None).result);
    exchange.resend_interval_passed();
    let built = send(&mut exchange, 1, None);
    assert!(
        built.result && built.sent.is_empty(),
        "the proposal is validated first"
    );
    let announced = step(0, |ctx| exchange.announce(&members(4), ctx));
    assert_eq!(signers(&announced.sent), [2, 1, 4]);
}

/// The rule hashes every reported proposal, which is too expensive to repeat at each event.
#[test]
fn in_flight_rule_is_reapplied_only_for_new_view_data() {
    let mut exchange = leader(&[(1, Some("a")), (3, None)]);
    assert!(!send(&mut exchange, 1, None).result);
    let own_data = || panic!("the rule is applied to the same view data again");
    step(0, |ctx| exchange.send(1, own_data, &members(4), ctx));
    receive(&mut exchange, 0, state(0, 1), 4, &data(1, None));
    verify(&mut exchange, 1);
    assert_eq!(signers(&send(&mut exchange, 1, None).sent), [2, 1, 3, 4]);
}

#[test]
fn leader_chooses_nothing_without_compatible_quorum() {
    let mut exchange = leader(&[(1, Some("a")), (3, None)]);
    exchange.resend_interval_passed();
    assert!(!send(&mut exchange, 1, Some("b")).result);
}

#[test]
fn leader_ignores_reporters_of_an_invalid_proposal() {
    let mut exchange = leader(&[(1, Some("a")), (3, Some("b")), (4, None)]);
    exchange.resend_interval_passed();
    send(&mut exchange, 1, None);
    exchange.discredit_reporters(ConsenterId(OWN));
    assert!(send(&mut exchange, 1, None).result);
    let announced = step(0, |ctx| exchange.announce(&members(4), ctx));
    assert_eq!(signers(&announced.sent), [2, 3, 4]);
}

#[test]
fn missed_new_view_is_resent_once_per_interval() {
    let mut exchange = leader(&[(3, None), (4, None)]);
    send(&mut exchange, 1, None);
    exchange.reset();
    assert_eq!(receive(&mut exchange, 1, state(1, 1), 1, &data(1, None)).sent, []);
    exchange.consume(ConsenterId(OWN), ConsenterId(OWN));
    exchange.enter(1);
    for (now, view, resent) in [(10, 5, 0), (10, 1, 1), (9 + RESEND, 1, 0), (10 + RESEND, 1, 1)] {
        let output = receive(&mut exchange, now, state(1, 1), 1, &data(view, None));
        assert_eq!((output.result, output.sent.len()), (false, resent), "tick {now}");
    }
}
