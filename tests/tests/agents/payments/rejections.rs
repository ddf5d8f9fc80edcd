//! Rejected orders on a channel whose rules do not make rejections final.

use std::sync::atomic::{AtomicBool, Ordering};

use prost::Message as _;
use services::account::Purpose;
use services::fold::Source as _;
use services::modules::{Rules, RulesVersion, asset};
use services::wire::replica::Outcome;
use services::wire::setup;
use services::{BlockCtx, Message, Module, StateTx};

use super::*;

const ORDER: Purpose = Purpose {
    module: "fickle",
    kind: "order",
};

/// Starts a channel whose only agent is the bank, with a balance of `money`.
async fn channel_with(rules: RulesVersion, money: u64) -> (Members, Member) {
    let mut members = Members::new();
    members.start().await;
    let modules = Rules::default().with(Fickle(AtomicBool::new(false)));
    let bank = members.member_with("bank", modules).await;
    let setup = members.edited_setup(&["bank"], |setup| {
        rules.name_in(setup);
        let name = ORDER.module.to_owned();
        setup.modules.push(setup::Module { name, version: 1 });
    });
    assert_eq!(
        in_time(bank.setup(setup))
            .await
            .expect("the request should get a response"),
        Code::Ok
    );
    if money > 0 {
        let issued = in_time(bank.issue(EURO, bank.account(), money)).await;
        assert_eq!(issued.expect("the request should get a response"), Code::Ok);
    }
    (members, bank)
}

#[tokio::test(flavor = "multi_thread")]
async fn foreseeable_rejection_never_reaches_the_channel() {
    let (members, bank) = channel_with(RulesVersion::V2, 100).await;
    let north = members.settings("north").key.account();
    let codes = [
        in_time(bank.transfer(north, EURO, 101, "")).await,
        in_time(bank.redeem(EURO, 101, "DE02")).await,
        in_time(bank.issue(EURO, north, u64::MAX / 2)).await,
    ];
    assert_eq!(
        codes.map(|code| code.expect("the request should get a response")),
        [Code::InsufficientFunds; 3]
    );
    let outcomes = bank
        .state_view()
        .expect("the state should be readable")
        .scan(b"o", b"p", usize::MAX);
    for (_, outcome) in outcomes.expect("outcomes") {
        assert_ne!(
            Outcome::decode(&outcome[..]).expect("an outcome").code,
            Code::InsufficientFunds as u32
        );
    }
}

/// Accepts the first message that it sees and rejects all others, as if the state had changed after the agent's dry run.
struct Fickle(AtomicBool);

impl Module for Fickle {
    fn name(&self) -> &'static str {
        ORDER.module
    }

    fn apply(&self, _state: &mut StateTx<'_>, _message: &Message, _block: &BlockCtx<'_>) -> Code {
        if self.0.swap(true, Ordering::Relaxed) {
            Code::InsufficientFunds
        } else {
            Code::Ok
        }
    }
}

fn next_order(member: &Member) -> u64 {
    let next = member
        .replica()
        .read(|state| asset::next_order(state, member.account()));
    next.expect("the state should be readable")
}

#[tokio::test(flavor = "multi_thread")]
async fn order_rejected_after_a_race_is_voided() {
    for rules in [RulesVersion::V2, RulesVersion::V3] {
        let (_members, bank) = channel_with(rules, 100).await;
        let code = in_time(bank.order(ORDER, |number| number, |order| order)).await;
        assert_eq!(
            code.expect("the request should get a response"),
            Code::InsufficientFunds
        );
        assert_eq!((next_order(&bank), balance(&bank)), (1, 100), "{rules:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_order_of_an_empty_account_is_voided_later() {
    let (_members, bank) = channel_with(RulesVersion::V2, 0).await;
    let result = in_time(bank.order(ORDER, |number| number, |order| order)).await;
    let error = result.expect_err("the rejection is not final").to_string();
    assert!(error.contains("any member can replay the order"), "{error}");
    assert_eq!(bank.replayable_order().expect("records"), Some(0));
    in_time(bank.issue(EURO, bank.account(), 1))
        .await
        .expect("the request should get a response");
    until(|| next_order(&bank) == 1).await;
    assert_eq!(
        (bank.replayable_order().expect("records"), balance(&bank)),
        (None, 1)
    );
}
