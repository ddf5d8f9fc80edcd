//! Accounts, statements and totals.

use services::modules::asset;
use services::wire::asset::Total;

use super::*;

/// Returns the total supply, as seen by a member.
fn total(member: &Member) -> u64 {
    let key = format!("asset/{EURO}");
    let total = member
        .replica()
        .read(|state| state.read_of::<Total>(asset::NAME, key.as_bytes()));
    total
        .expect("the state should be readable")
        .unwrap_or_default()
        .amount
}

#[tokio::test(flavor = "multi_thread")]
async fn balances_statements_and_totals_agree_on_every_agent() {
    let (members, bank, north) = channel(&["bank"]).await;
    let south = members.member("south").await;
    for (code, expected) in [
        (bank.issue(EURO, bank.account(), 500).await, Code::Ok),
        (
            north.transfer(south.account(), EURO, 300, "first").await,
            Code::Ok,
        ),
        (
            north
                .transfer(south.account(), EURO, 701, "more than it has")
                .await,
            Code::InsufficientFunds,
        ),
    ] {
        assert_eq!(code.expect("the request should get a response"), expected);
    }
    until(|| balance(&south) == 300).await;
    for (code, expected) in [
        (south.transfer(bank.account(), EURO, 100, "").await, Code::Ok),
        (
            south.redeem(EURO, 50, "DE02 1203 0000 0000 2020 51").await,
            Code::Ok,
        ),
        (south.issue(EURO, south.account(), 1).await, Code::Denied),
    ] {
        assert_eq!(code.expect("the request should get a response"), expected);
    }
    let accounts = [
        (bank.account(), 600),
        (north.account(), 700),
        (south.account(), 150),
    ];
    for member in [&bank, &north, &south] {
        until(|| total(member) == 1450).await;
        for (account, expected) in accounts {
            let balances = member.balances(account).expect("the state should be readable");
            assert_eq!(balances, [(EURO.to_owned(), expected)]);
            let bookings = member.statement(account, 0, i64::MAX).expect("a statement");
            let booked = bookings.iter().map(|booking| &booking.booked);
            let sum = booked.fold(0, |sum, booked| sum + booked.given - booked.taken);
            let last = bookings.last().expect("a booking");
            assert_eq!((sum, last.booked.balance), (expected, expected));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_transfer_is_not_mistaken_for_the_next() {
    let (members, _bank, north) = channel(&["bank"]).await;
    let south = members.settings("south").key.account();
    // A queued order is listed too, but it ends with its call.
    let is_sent = async {
        while !north.open_orders().iter().any(|order| order.may_be_ordered) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        () = in_time(is_sent) => {}
        _ = north.transfer(south, EURO, 100, "first") => {}
    }
    let second = in_time(north.transfer(south, EURO, 30, "second")).await;
    assert_eq!(second.expect("the request should get a response"), Code::Ok);
    let balances = north.balances(south).expect("the state should be readable");
    assert_eq!(balances, [(EURO.to_owned(), 130)]);
}

/// The sender has cancelled the call, and would pay twice by retrying it.
#[tokio::test(flavor = "multi_thread")]
async fn unsent_transfer_is_listed_and_can_be_withdrawn() {
    let (mut members, _bank, north) = channel(&["bank"]).await;
    let south = members.settings("south").key.account();
    // An order written to a stream whose end the agent has not noticed yet counts as sent. A new agent has no stream.
    north.stop().await;
    members.nodes().for_each(tests::fixture::process::Node::kill);
    let north = members.member("north").await;
    let sender = north.clone();
    let transfer = tokio::spawn(async move { sender.transfer(south, EURO, 300, "order 17").await });
    until(|| !north.open_orders().is_empty()).await;
    let open = north.open_orders().remove(0);
    assert_eq!((open.amount, open.note.as_str()), (300, "order 17"));
    assert_eq!(open.to, south.to_string());
    assert!(in_time(north.take_back(&open.id)).await);
    in_time(transfer).await.expect("a task").unwrap_err();
    assert!(north.open_orders().is_empty());
    members.nodes().for_each(tests::fixture::process::Node::start);
    let next = in_time(north.transfer(south, EURO, 5, "order 18")).await;
    assert_eq!(next.expect("the request should get a response"), Code::Ok);
    assert_eq!(balance(&north), 995);
}
