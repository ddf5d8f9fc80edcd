//! Payment channels that close while one party is offline.

use prost::Message as _;
use services::member::WithoutGuard;
use services::modules::Rules;
use services::modules::settlement::states::CLOSE;
use services::modules::settlement::{self, payment_channel};
use services::wire::settlement::{
    Close, Closer, Part, Register, SettlementMessage, Signed, settlement_message,
};

use tests::fixture::ports;

use super::*;

fn is_gone(member: &Member, id: &Bytes) -> bool {
    let channel = member.replica().read(|state| payment_channel(state, id));
    channel.expect("the state should be readable").is_none()
}

/// No other messages are sent, so the payout is driven only by the ticks of two of the three agents.
#[tokio::test(flavor = "multi_thread")]
async fn unilateral_close_pays_both_parties_through_ticks() {
    let (members, _bank, north) = channel(&["bank", "north", "south"]).await;
    let south = members.member("south").await;
    let id = open(&north, "south", 600).await;
    pay(&north, &id, 250).await.unwrap();
    south.stop().await;
    in_time(north.payments().close(&id)).await.unwrap();
    until(|| balance(&north) == 750).await;
    until(|| north.payments().list().is_empty()).await;
    let south = members.member("south").await;
    until(|| balance(&south) == 250).await;
    until(|| south.payments().list().is_empty()).await;
}

/// A payment that no remote guard has stored is not confirmed, and does not block the close.
#[tokio::test(flavor = "multi_thread")]
async fn payment_channel_closes_while_guards_are_unreachable() {
    let (members, _bank, north) = channel(&["bank"]).await;
    let south = members.member("south").await;
    north.stop().await;
    let mut settings = members.settings("north");
    settings.guards = vec![format!("127.0.0.1:{}", ports::free())];
    settings.without_guard = WithoutGuard::Wait;
    let north = Member::start(settings, Rules::default()).await.unwrap();
    let id = open(&north, "south", 600).await;
    let (payer, channel) = (north.clone(), id.clone());
    let paying = tokio::spawn(async move { pay(&payer, &channel, 250).await });
    let has_it = || {
        let channels = south.payments().list();
        channels.first().is_some_and(|info| info.assets[0].own == 250)
    };
    until(has_it).await;
    assert!(!paying.is_finished());
    in_time(north.payments().close(&id)).await.unwrap();
    until(|| balance(&north) == 750).await;
}

/// Builds north's request to close with this state.
fn close_with(members: &Members, id: &Bytes, state: Option<Signed>) -> SettlementMessage {
    let body = Close { id: id.clone() }.encode_to_vec();
    let key = members.settings("north").key;
    let register = Register {
        id: id.clone(),
        closer: Some(Closer {
            part: Part::Leader.into(),
            signature: key.sign(CLOSE, &members.tag(), &body),
        }),
        ledger: state,
        subs: Vec::new(),
    };
    SettlementMessage {
        kind: Some(settlement_message::Kind::Register(register)),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn guard_refutes_old_state_while_members_are_offline() {
    let mut members = Members::new();
    members.start().await;
    let mut guarding = members.settings("bank");
    guarding.guard_for = vec!["south".to_owned()];
    let mut guarded = members.settings("south");
    guarded.without_guard = WithoutGuard::Wait;
    guarded.guards = guarding
        .listen
        .map(|address| address.to_string())
        .into_iter()
        .collect();
    let bank = Member::start(guarding, Rules::default()).await.expect("an agent");
    let south = Member::start(guarded, Rules::default()).await.expect("an agent");
    let north = members.member("north").await;
    in_time(set_up(&members, &bank, &["bank"])).await;
    let issued = in_time(bank.issue(EURO, north.account(), 1000)).await;
    assert_eq!(issued.expect("the request should get a response"), Code::Ok);
    until(|| balance(&north) == 1000).await;

    let id = open(&north, "south", 600).await;
    pay(&north, &id, 100).await.unwrap();
    let old = north.payments().newest(&id).expect("a payment channel");
    pay(&north, &id, 400).await.unwrap();
    let accounts = [north.account(), south.account()];
    south.stop().await;
    north.stop().await;
    let cheat = close_with(&members, &id, old);
    let submitted = bank.submitter().submit(b"cheat", settlement::NAME, &cheat);
    assert_eq!(
        in_time(submitted)
            .await
            .expect("the request should get a response"),
        Code::Ok
    );
    until(|| is_gone(&bank, &id)).await;
    let balances = accounts.map(|account| bank.balances(account).expect("the state should be readable")[0].1);
    assert_eq!(balances, [500, 500], "the newest state counts");
}
