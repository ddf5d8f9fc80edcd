//! Members get their money back, whatever setup comes next.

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

/// Blocks until a setup takes effect, where a test needs some before it.
const LATER: u64 = 10;

/// The next setup without a module. It holds from the next block on.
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

/// The first account stakes as much.
fn staked(chain: &mut Chain, amount: u64) -> Code {
    let message = stake(chain, &key(1), amount);
    chain.send(vec![message])[0]
}

/// The first account has 50.
fn one_with_money() -> Chain {
    let mut chain = Chain::new(Rules::default());
    chain.issue(key(1).account(), 50);
    chain
}

/// Both voters have seen a deposit of 10 for the first account, and vote in this attempt.
fn credit(chain: &mut Chain, attempt: u64) {
    let item = full(resolution::CREDIT_ACCOUNT, &deposit(1, 10), attempt, attempt);
    let votes = ["bank", "north"].map(|by| vote(by, 1, vec![item.clone()]));
    assert_eq!(chain.send(votes.into()), [Code::Ok, Code::Ok]);
}

#[test]
fn relay_stays_until_sessions_are_settled_and_all_stakes_taken_back() {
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
fn a_module_that_was_left_out_can_come_back_and_works_as_before() {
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
fn settlement_stays_while_a_payment_channel_has_money() {
    let (mut chain, pair) = opened();
    assert_eq!(leave_out(&mut chain, settlement::NAME), Code::Early);
    let mut last = pair.state(5, 12, 8);
    last.r#final = true;
    assert_eq!(pair.show(&mut chain, Some(&last), vec![]), Code::Ok);
    assert_eq!(leave_out(&mut chain, settlement::NAME), Code::Ok);
}

#[test]
fn resolution_stays_while_somebody_has_money_of_an_outside_asset() {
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
fn the_module_asset_and_every_asset_stay() {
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
fn a_module_that_the_next_setup_leaves_out_takes_no_more_money() {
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
fn a_deposit_is_not_credited_where_the_next_setup_leaves_the_way_back_out() {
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

/// The clock rests while nothing waits for it, and no voter speaks before the next attempt may open.
#[test]
fn a_deposit_whose_time_has_passed_while_the_setup_had_no_votes_can_be_credited_later() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
    let modules = chain.read(setup::current).modules;
    let item = full(resolution::CREDIT_ACCOUNT, &deposit(1, 10), 1, 1);
    assert_eq!(chain.send(vec![vote("bank", 1, vec![item])]), [Code::Ok]);
    assert_eq!(leave_out(&mut chain, resolution::NAME), Code::Ok);
    chain.wait_until(EXPIRY + 1);
    assert!(chain.read(clock::is_needed), "it goes on until then");
    chain.wait_until(EXPIRY + 1 + PAUSE);
    assert!(!chain.read(clock::is_needed));
    let back = Setup {
        modules,
        ..without(&chain, "")
    };
    assert_eq!(chain.activate(&back), Code::Ok);
    let open = chain.read(|state| resolution::opened_by(state, "bank"));
    assert_eq!(open, 0, "what has expired takes no place");
    credit(&mut chain, 2);
    let balance = chain.read(|state| asset::balance(state, key(1).account(), ETHER));
    assert_eq!(balance, 10);
}

#[test]
fn the_reason_names_module_asset_amount_and_what_to_do_first() {
    let mut chain = one_with_money();
    assert_eq!(staked(&mut chain, 30), Code::Ok);
    let next = without(&chain, relay::NAME);
    let found = chain.read(|state| left_behind(state, &setup::current(state), &next));
    let told = found.expect("a stake").to_string();
    for part in ["`relay`", "30 eur", "next: ", "ordain-agent relay unstake"] {
        assert!(told.contains(part), "{told}");
    }
}
