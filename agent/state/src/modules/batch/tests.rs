use super::*;
use crate::account::AccountKey;
use crate::modules::Rules;
use crate::testing::{Chain, EURO, key};
use crate::wire::asset::{Redemption, Transfer};
use crate::wire::relay::Stake;

fn keyed(item: Item) -> Item {
    let key = Bytes::from_static(&[7; KEY_BYTES]);
    Item { key, ..item }
}

fn transfer(amount: u64) -> Item {
    let transfer = Transfer {
        to: key(2).account().to_bytes(),
        asset: EURO.to_owned(),
        amount,
        ..Transfer::default()
    };
    keyed(Item::new(asset::TRANSFER, &transfer))
}

fn issue(amount: u64) -> Item {
    let issue = Issue {
        asset: EURO.to_owned(),
        number: 0,
        account: key(1).account().to_bytes(),
        amount,
    };
    keyed(Item::new(ISSUE, &issue))
}

fn batch(number: u64, items: Vec<Item>) -> Batch {
    let sender = String::new();
    Batch {
        number,
        items,
        sender,
    }
}

/// Sends a batch of account 1.
fn send(chain: &mut Chain, org: &str, signer: &AccountKey, batch: &Batch) -> Code {
    let body = Bytes::from(batch.encode_to_vec());
    let order = Order {
        account: key(1).account().to_bytes(),
        signature: signer.sign(BATCH, chain.fold.channel(), &body),
        body,
    };
    let envelope = chain.envelope(org, asset::NAME, &BatchMessage { batch: Some(order) });
    chain.send(vec![envelope])[0]
}

fn funded(rules: RulesVersion) -> Chain {
    let mut chain = Chain::with(Rules::default(), |setup| rules.name_in(setup));
    chain.issue(key(1).account(), 100);
    chain
}

/// Returns the balances of accounts 1 and 2, and the next number of account 1.
fn books(chain: &Chain) -> [u64; 3] {
    let [own, other] = [1, 2].map(|number| key(number).account());
    let next = chain.read(|state| asset::next_order(state, own));
    [chain.balance(own), chain.balance(other), next]
}

#[test]
fn items_take_effect_in_order_and_a_rejected_one_affects_no_other() {
    let mut chain = funded(RulesVersion::V4);
    let (asset, to) = (EURO.to_owned(), "DE02".to_owned());
    let stake = Item::new(
        relay::STAKE,
        &Stake {
            number: 0,
            asset: asset.clone(),
            amount: 4,
        },
    );
    let redeem = Item::new(
        asset::REDEEM,
        &Redemption {
            number: 0,
            asset,
            amount: 3,
            to,
        },
    );
    let unknown = Item {
        r#type: "claim".to_owned(),
        ..transfer(1)
    };
    let items = vec![
        transfer(60),
        transfer(61),
        issue(30),
        transfer(62),
        unknown,
        keyed(stake),
        keyed(redeem),
    ];
    let all = batch(0, items);
    assert_eq!(send(&mut chain, "bank", &key(1), &all), Code::Ok);
    assert_eq!(books(&chain), [1, 122, 7]);
    chain.issue(key(1).account(), 1000);
    assert_eq!(send(&mut chain, "bank", &key(1), &all), Code::OldNumber);
    assert_eq!(books(&chain), [1001, 122, 7]);
}

#[test]
fn batch_that_loses_its_first_number_executes_no_item() {
    let mut chain = funded(RulesVersion::V4);
    assert_eq!(
        send(&mut chain, "bank", &key(1), &batch(0, vec![transfer(1)])),
        Code::Ok
    );
    let lost = batch(0, vec![transfer(2), transfer(4)]);
    assert_eq!(send(&mut chain, "bank", &key(1), &lost), Code::OldNumber);
    assert_eq!(books(&chain), [99, 1, 1]);
}

#[test]
fn rejected_batch_with_a_later_number_is_never_executed() {
    let mut chain = funded(RulesVersion::V4);
    let early = batch(1, vec![transfer(2)]);
    assert_eq!(send(&mut chain, "bank", &key(1), &early), Code::OldNumber);
    assert_eq!(books(&chain), [100, 0, 2]);
}

#[test]
fn forged_batch_changes_nothing() {
    let mut chain = funded(RulesVersion::V4);
    for (number, code) in [(0, Code::BadSignature), (5, Code::OldNumber)] {
        assert_eq!(
            send(&mut chain, "bank", &key(2), &batch(number, vec![transfer(1)])),
            code
        );
    }
    assert_eq!(books(&chain), [100, 0, 0]);
}

#[test]
fn only_the_issuers_envelope_issues_and_no_other_makes_the_batch_fail() {
    let mut chain = funded(RulesVersion::V4);
    let bound = Batch {
        sender: "bank".to_owned(),
        ..batch(0, vec![issue(5)])
    };
    assert_eq!(send(&mut chain, "north", &key(1), &bound), Code::Denied);
    assert_eq!(send(&mut chain, "bank", &key(1), &bound), Code::Ok);
    assert_eq!(
        send(&mut chain, "north", &key(1), &batch(1, vec![issue(50)])),
        Code::Ok
    );
    assert_eq!(books(&chain), [105, 0, 2]);
}

#[test]
fn malformed_batches_and_older_rules_are_rejected() {
    let keyless = Item {
        key: Bytes::new(),
        ..transfer(1)
    };
    for (rules, items) in [
        (RulesVersion::V1, vec![transfer(1)]),
        (RulesVersion::V3, vec![transfer(1)]),
        (RulesVersion::V4, Vec::new()),
        (RulesVersion::V4, vec![keyless]),
        (RulesVersion::V4, vec![keyed(Item::default()); ITEMS_MAX + 1]),
        (RulesVersion::V4, vec![transfer(1); ITEMS_MAX]),
    ] {
        let mut chain = funded(rules);
        assert_eq!(send(&mut chain, "bank", &key(1), &batch(0, items)), Code::Bad);
        assert_eq!(books(&chain), [100, 0, u64::from(rules == RulesVersion::V4)]);
    }
}

#[test]
fn single_message_converts_back_to_its_item() {
    for (item, number) in [(transfer(5), 0), (transfer(5), 300), (issue(5), 7)] {
        let unsigned = |_, body| Order {
            body,
            ..Order::default()
        };
        let (module, data) = item.to_message(number, unsigned).unwrap();
        assert_eq!(
            items_in(module, &data),
            [Item {
                key: Bytes::new(),
                ..item
            }]
        );
    }
}
