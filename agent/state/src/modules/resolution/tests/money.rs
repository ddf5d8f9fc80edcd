//! Deposits from an external contract, each credited once.

use bytes::Bytes;

use super::both;
use crate::interface::Code;
use crate::modules::resolution::CREDIT_ACCOUNT;
use crate::modules::resolution::testing::{ETHER, channel, deposit, full, outcomes, redeem, vote};
use crate::modules::{Rules, asset};
use crate::testing::{Chain, key};
use crate::wire::resolution::{CreditAccount, Outcome};

fn two() -> Chain {
    channel(Rules::default(), &[("bank", 1), ("north", 1)])
}

/// Both voters vote for the credit.
fn credit(chain: &mut Chain, credit: &CreditAccount) -> Vec<Code> {
    both(chain, &full(CREDIT_ACCOUNT, credit, 1, 1))
}

fn ether(chain: &Chain) -> u64 {
    chain.read(|state| asset::balance(state, key(1).account(), ETHER))
}

#[test]
fn deposit_is_credited_once_despite_conflicting_resolutions() {
    let mut chain = two();
    assert_eq!(credit(&mut chain, &deposit(1, 5)), [Code::Ok, Code::Ok]);
    assert_eq!(ether(&chain), 5);
    assert_eq!(credit(&mut chain, &deposit(1, 5)), [Code::Same, Code::Same]);
    // Another resolution about the same deposit.
    assert_eq!(credit(&mut chain, &deposit(1, 9)), [Code::Ok, Code::Ok]);
    assert_eq!(ether(&chain), 5);
    assert_eq!(credit(&mut chain, &deposit(2, 9)), [Code::Ok, Code::Ok]);
    assert_eq!(ether(&chain), 14);
    // `Chain::send` has checked the sums against the amount in circulation after each block.
    let sums = asset::sums(&chain.state).unwrap();
    assert_eq!(sums[ETHER], (14, 14));
}

#[test]
fn contract_owes_circulation_plus_unpaid_redemptions() {
    let mut chain = two();
    credit(&mut chain, &deposit(1, 100));
    for amount in [10, 20] {
        assert_eq!(redeem(&mut chain, &key(1), amount), Code::Ok);
    }
    for (unpaid, owed) in [(vec![0, 1], 100), (vec![1], 90), (vec![], 70)] {
        assert_eq!(chain.read(|state| asset::owed(state, ETHER, &unpaid)), owed);
    }
}

#[test]
fn deposit_from_another_contract_is_not_credited() {
    let mut chain = two();
    let mut elsewhere = deposit(1, 5);
    elsewhere.source.as_mut().unwrap().contract = Bytes::copy_from_slice(&[8; 20]);
    let other_asset = CreditAccount {
        asset: "eur".to_owned(),
        ..deposit(1, 5)
    };
    for (number, wrong) in [elsewhere, other_asset].iter().enumerate() {
        assert_eq!(credit(&mut chain, wrong), [Code::Ok, Code::Ok]);
        let failed = outcomes(&chain)
            .into_iter()
            .filter(|(outcome, ..)| *outcome == Outcome::Failed);
        assert_eq!(failed.count(), number + 1);
    }
    assert_eq!(ether(&chain), 0);
}

#[test]
fn overflowing_deposit_is_rejected_entirely() {
    let mut chain = two();
    credit(&mut chain, &deposit(1, u64::MAX));
    credit(&mut chain, &deposit(2, 1));
    assert_eq!(ether(&chain), u64::MAX);
    let (outcome, _, reason) = outcomes(&chain).pop().unwrap();
    assert_eq!((outcome, reason.as_str()), (Outcome::Failed, "BAD"));
}

#[test]
fn non_canonical_body_is_rejected() {
    let mut chain = two();
    let none = CreditAccount {
        amount: 0,
        ..deposit(1, 1)
    };
    let short = CreditAccount {
        account: Bytes::from_static(b"short"),
        ..deposit(1, 1)
    };
    let unknown = CreditAccount {
        source: None,
        ..deposit(1, 1)
    };
    for wrong in [none, short, unknown] {
        assert_eq!(credit(&mut chain, &wrong), [Code::Bad, Code::Bad]);
    }
    let mut item = full(CREDIT_ACCOUNT, &deposit(1, 1), 1, 1);
    // An unknown field gives the same deposit a different ID.
    item.body = [&item.body[..], &[0xf8, 0x01, 0x01]].concat().into();
    assert_eq!(chain.send(vec![vote("bank", 1, vec![item])]), [Code::Bad]);
}
