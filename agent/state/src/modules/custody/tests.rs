//! Members can recover their funds under any later setup.

use super::*;
use crate::modules::relay::testing::{
    APPLICATIONS, STAKED, SUPPLIERS, market, open_session, short_windows, stake, unstake,
};
use crate::modules::resolution::testing::{
    ETHER, EXPIRY, PAUSE, channel, deposit, full, outcomes, redeem, vote,
};
use crate::modules::settlement::testing::opened;
use crate::modules::{Rules, clock};
use crate::testing::{Chain, EURO, key};
use crate::wire::resolution::{Outcome, RedemptionsPaid};

/// Number of blocks by which to delay a setup, for tests that need to order blocks before the setup takes effect.
const LATER: u64 = 10;

/// Builds the next setup without a module, effective from the next block.
fn without(chain: &Chain, module: &str) -> Setup {
    let last = chain.read(setup::current);
    let mut next = Setup {
        sequence: last.sequence + 1,
        from_block: 0,
        ..last
    };
    next.modules.retain(|named| named.name != module);
    next
}

fn leave_out(chain: &mut Chain, module: &str) -> Code {
    let next = without(chain, module);
    chain.activate(&next)
}

/// Stakes `amount` for the first account.
fn staked(chain: &mut Chain, amount: u64) -> Code {
    let message = stake(chain, &key(1), amount);
    chain.send(vec![message])[0]
}

/// Creates a chain in which the first account has a balance of 50.
fn one_with_money() -> Chain {
    let mut chain = Chain::new(Rules::default());
    chain.issue(key(1).account(), 50);
    chain
}

/// Casts both voters' votes in the given attempt for a deposit of 10 to the first account.
fn credit(chain: &mut Chain, attempt: u64) {
    let item = full(resolution::CREDIT_ACCOUNT, &deposit(1, 10), attempt, attempt);
    let votes = ["bank", "north"].map(|by| vote(by, 1, vec![item.clone()]));
    assert_eq!(chain.send(votes.into()), [Code::Ok, Code::Ok]);
}

#[test]
fn relay_cannot_be_removed_with_sessions_or_stakes() {
    let mut chain = market(Rules::default(), short_windows);
    let message = open_session(&chain, &key(1), &[key(4).account()], &[]);
    assert_eq!(chain.send(vec![message]), [Code::Ok]);
    assert_eq!(leave_out(&mut chain, relay::NAME), Code::Early);
    chain.wait_until(20);
    for account in APPLICATIONS.chain(SUPPLIERS).map(key) {
        assert_eq!(leave_out(&mut chain, relay::NAME), Code::Early);
        let message = unstake(&chain, &account, STAKED);
        assert_eq!(chain.send(vec![message]), [Code::Ok]);
    }
    assert_eq!(leave_out(&mut chain, relay::NAME), Code::Ok);
    assert_eq!(staked(&mut chain, 1), Code::Unknown);
}

#[test]
fn removed_module_works_again_when_readded() {
    let mut chain = market(Rules::default(), short_windows);
    let modules = chain.read(setup::current).modules;
    for account in APPLICATIONS.chain(SUPPLIERS).map(key) {
        let message = unstake(&chain, &account, STAKED);
        assert_eq!(chain.send(vec![message]), [Code::Ok]);
    }
    assert_eq!(leave_out(&mut chain, relay::NAME), Code::Ok);
    let back = Setup {
        modules,
        ..without(&chain, "")
    };
    assert_eq!(chain.activate(&back), Code::Ok);
    assert_eq!(staked(&mut chain, STAKED), Code::Ok);
    let message = open_session(&chain, &key(1), &[key(4).account()], &[]);
    assert_eq!(chain.send(vec![message]), [Code::Ok]);
    let free = |chain: &Chain| chain.read(|state| relay::staked(state, key(1).account(), EURO).free());
    assert_eq!(free(&chain), 0);
    chain.wait_until(20);
    assert_eq!(free(&chain), STAKED);
}

#[test]
fn settlement_cannot_be_removed_with_a_funded_channel() {
    let (mut chain, pair) = opened();
    assert_eq!(leave_out(&mut chain, settlement::NAME), Code::Early);
    let mut last = pair.state(5, 12, 8);
    last.r#final = true;
    assert_eq!(pair.show(&mut chain, Some(&last), vec![]), Code::Ok);
    assert_eq!(leave_out(&mut chain, settlement::NAME), Code::Ok);
}

#[test]
fn resolution_cannot_be_removed_while_external_funds_exist() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
    credit(&mut chain, 1);
    assert_eq!(leave_out(&mut chain, resolution::NAME), Code::Early);
    assert_eq!(redeem(&mut chain, &key(1), 10), Code::Ok);
    assert_eq!(
        leave_out(&mut chain, resolution::NAME),
        Code::Early,
        "the contract has not paid yet"
    );
    for (number, outcome) in [(2, Outcome::Failed), (1, Outcome::Done)] {
        let paid = RedemptionsPaid {
            asset: ETHER.to_owned(),
            number,
        };
        let item = full(resolution::REDEMPTIONS_PAID, &paid, 1, 1);
        let votes = ["bank", "north"].map(|by| vote(by, 1, vec![item.clone()]));
        assert_eq!(chain.send(votes.into()), [Code::Ok, Code::Ok]);
        assert_eq!(outcomes(&chain).pop().map(|(outcome, ..)| outcome), Some(outcome));
    }
    assert_eq!(leave_out(&mut chain, resolution::NAME), Code::Ok);
}

#[test]
fn asset_module_and_assets_cannot_be_removed() {
    let mut chain = one_with_money();
    for module in [asset::NAME, clock::NAME] {
        assert_eq!(leave_out(&mut chain, module), Code::Bad);
    }
    let mut no_euros = without(&chain, "");
    no_euros.assets.clear();
    assert_eq!(chain.activate(&no_euros), Code::Bad);
    assert_eq!(chain.balance(key(1).account()), 50);
}

#[test]
fn module_pending_removal_accepts_no_funds() {
    let mut chain = one_with_money();
    let later = Setup {
        from_block: chain.height + LATER,
        ..without(&chain, relay::NAME)
    };
    assert_eq!(chain.activate(&later), Code::Ok);
    assert_eq!(staked(&mut chain, 30), Code::Late);
    let instead = Setup {
        sequence: later.sequence + 1,
        ..without(&chain, "")
    };
    assert_eq!(chain.activate(&instead), Code::Ok);
    assert_eq!(staked(&mut chain, 30), Code::Ok);
}

#[test]
fn deposit_is_not_credited_while_resolution_is_pending_removal() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
    let later = Setup {
        from_block: chain.height + LATER,
        ..without(&chain, resolution::NAME)
    };
    assert_eq!(chain.activate(&later), Code::Ok);
    credit(&mut chain, 1);
    let failed = (Outcome::Failed, 1, "LATE".to_owned());
    assert_eq!(outcomes(&chain).pop(), Some(failed));
    let balance = chain.read(|state| asset::balance(state, key(1).account(), ETHER));
    assert_eq!(balance, 0);
}

/// The clock is idle while nothing waits for it, and no voter votes before the next attempt may open.
#[test]
fn deposit_expired_without_resolution_module_is_credited_later() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
    let modules = chain.read(setup::current).modules;
    let item = full(resolution::CREDIT_ACCOUNT, &deposit(1, 10), 1, 1);
    assert_eq!(chain.send(vec![vote("bank", 1, vec![item])]), [Code::Ok]);
    assert_eq!(leave_out(&mut chain, resolution::NAME), Code::Ok);
    chain.wait_until(EXPIRY + 1);
    assert!(chain.read(clock::is_needed), "the clock runs until then");
    chain.wait_until(EXPIRY + 1 + PAUSE);
    assert!(!chain.read(clock::is_needed));
    let back = Setup {
        modules,
        ..without(&chain, "")
    };
    assert_eq!(chain.activate(&back), Code::Ok);
    let open = chain.read(|state| resolution::opened_by(state, "bank"));
    assert_eq!(open, 0, "expired entries use no capacity");
    credit(&mut chain, 2);
    let balance = chain.read(|state| asset::balance(state, key(1).account(), ETHER));
    assert_eq!(balance, 10);
}

#[test]
fn rejection_names_module_asset_amount_and_next_step() {
    let mut chain = one_with_money();
    assert_eq!(staked(&mut chain, 30), Code::Ok);
    let next = without(&chain, relay::NAME);
    let found = chain.read(|state| left_behind(state, &setup::current(state), &next));
    let error_text = found.expect("the stake would be stranded").to_string();
    for part in ["`relay`", "30 eur", "next: ", "ordain-agent relay unstake"] {
        assert!(error_text.contains(part), "{error_text}");
    }
}
