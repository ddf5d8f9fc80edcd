//! Ether deposits and redemptions, with a real Ethereum node and a cluster of orderers.
//!
//! ```text
//! 1,000 deposits ─► anvil ─► four voters, as separate processes  ─► three orderers ─► accounts
//! 200 addresses  ◄─ anvil ◄─ signatures of the voters            ◄─ redemptions ◄────────┘
//! ```
//!
//! During the test, one voter is killed and restarted, another reports fake deposits, the chain is reorganised, and
//! each orderer is killed once. Every amount must arrive exactly once, and the totals on both sides must match.
//!
//! The suite needs `anvil` on the PATH, so its target has `test = false` and is listed in `.ci/run`. The script `check`
//! in `agent/listeners/contract` installs `anvil`.

mod anvil;
mod voters;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use services::account::{Account, AccountKey};
use services::fold::Code;
use services::member::Member;
use tests::fixture::binaries;
use tests::fixture::wait;
use tokio::runtime::Runtime;

use anvil::Anvil;
use voters::{Channel, VOTERS, addresses, byzantine_account, own_folder, vote};

/// Name of the test below, used to start a voter process.
const TEST: &str = "deposits_and_redemptions_count_once_despite_faults";
const ETHER: &str = "eth";
const DEPOSITS: u64 = 1000;
const REDEMPTIONS: u64 = 200;
/// Number of accounts that receive deposits in turn. The first account also redeems.
const ACCOUNTS: u64 = 5;
/// Upper bound for any step of these tests.
const TIMEOUT: Duration = Duration::from_mins(3);
/// Reorganisation depths before and after the blocks are confirmed.
const SHALLOW: u64 = 4;
const DEEP: u64 = 12;

/// Each test needs the whole machine.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

#[test]
fn demo_deposits_and_redeems_ether() {
    let _guard = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let output = Command::new(binaries::agent())
        .args(["demo", "--bridge"])
        .output();
    let output = output.expect("the program starts");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}{error}");
    assert!(
        stdout.contains("the contract's balance equals the sum of the members' balances"),
        "{stdout}"
    );
}

#[test]
fn deposits_and_redemptions_count_once_despite_faults() {
    let _guard = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let runtime = Runtime::new().expect("the runtime should start");
    match own_folder() {
        Some(folder) => runtime.block_on(vote(&folder)),
        None => runtime.block_on(bring_and_redeem()),
    }
}

async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    wait::until(what, TIMEOUT, condition).await;
}

fn balance(member: &Member, account: Account) -> u64 {
    let balances = member.balances(account).expect("the state should be readable");
    balances
        .iter()
        .find(|(asset, _)| asset == ETHER)
        .map_or(0, |(_, amount)| *amount)
}

/// Returns the recipient of the deposit with this number.
fn receiver(user: &Member, number: u64) -> Account {
    match u8::try_from(number % ACCOUNTS).expect("the index should be small") {
        0 => user.account(),
        other => AccountKey::from_seed([other; 32]).account(),
    }
}

/// Makes the deposits with these numbers, each with a distinct amount.
async fn deposit(anvil: &Anvil, user: &Member, numbers: &[u64]) -> Vec<serde_json::Value> {
    let deposit = |number: &u64| (receiver(user, *number).to_string(), amount(*number));
    let deposits: Vec<_> = numbers.iter().map(deposit).collect();
    anvil.deposit(&deposits).await
}

fn amount(number: u64) -> u64 {
    1_000_000 + number
}

async fn bring_and_redeem() {
    let mut channel = Channel::start().await;
    let anvil = Anvil::start(channel.path(), &channel.tag(), &addresses()).await;
    let user = channel.user().await;
    channel.set_up(&user, &anvil.contract).await;
    channel.configure_voters(&anvil);
    (0..VOTERS.len()).for_each(|voter| channel.start_voter(voter));

    bring(&mut channel, &anvil, &user).await;
    let addresses = redeem(&mut channel, &anvil, &user).await;

    let expected: Vec<u64> = (0..REDEMPTIONS).map(|number| number + 1).collect();
    until("all redemptions are paid", async || {
        let paid = anvil.balances(&addresses).await;
        assert!(
            paid.iter()
                .zip(&expected)
                .all(|(paid, expected)| paid <= expected),
            "{paid:?}"
        );
        paid == expected
    })
    .await;
    assert_eq!(
        balance(&user, byzantine_account().account()),
        0,
        "a fake deposit was credited"
    );
    let accounts = (0..ACCOUNTS).map(|number| balance(&user, receiver(&user, number)));
    let held = anvil.balances(std::slice::from_ref(&anvil.contract)).await;
    assert_eq!(
        held,
        [accounts.sum::<u64>()],
        "the contract's balance should equal the total supply"
    );
    user.stop().await;
}

/// Makes all deposits and waits until they are credited, while injecting faults.
async fn bring(channel: &mut Channel, anvil: &Anvil, user: &Member) {
    let numbers: Vec<u64> = (0..DEPOSITS).collect();
    let (first, second) = numbers.split_at(numbers.len() / 2);
    let hashes = deposit(anvil, user, first).await;
    channel.kill_voter(0);
    anvil.reorganise(SHALLOW, false).await;
    // Deposits in the replaced blocks must be made again.
    let lost: Vec<u64> = anvil
        .missing(&hashes)
        .await
        .into_iter()
        .map(|index| first[index])
        .collect();
    deposit(anvil, user, &lost).await;
    kill_orderers(channel);
    deposit(anvil, user, second).await;
    channel.start_voter(0);
    anvil.reorganise(DEEP, true).await;

    let mut expected: BTreeMap<Account, u64> = BTreeMap::new();
    for number in numbers {
        *expected.entry(receiver(user, number)).or_default() += amount(number);
    }
    until("all deposits are credited", async || {
        expected.iter().all(|(account, expected)| {
            let balance = balance(user, *account);
            assert!(
                balance <= *expected,
                "{account} has {balance}, and {expected} were deposited"
            );
            balance == *expected
        })
    })
    .await;
}

/// Kills and restarts each orderer in turn, so that the leader is killed too.
fn kill_orderers(channel: &mut Channel) {
    for node in &mut channel.nodes {
        node.kill();
        node.start();
    }
}

/// Redeems a distinct amount to each of `REDEMPTIONS` addresses, and returns the addresses.
async fn redeem(channel: &mut Channel, anvil: &Anvil, user: &Member) -> Vec<String> {
    let mut addresses = Vec::new();
    for number in 0..REDEMPTIONS {
        let address = format!("0x{:040x}", 0xabcd_0000 + number);
        let code = user.redeem(ETHER, number + 1, &address).await;
        assert_eq!(code.expect("the request should get a response"), Code::Ok);
        addresses.push(address);
        if number == REDEMPTIONS / 3 {
            channel.kill_voter(1);
        }
        if number == REDEMPTIONS / 2 {
            kill_orderers(channel);
            anvil.reorganise(SHALLOW, false).await;
        }
    }
    channel.start_voter(1);
    addresses
}
