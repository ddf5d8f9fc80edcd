//! `ordain-agent demo --bridge`: ether is deposited into the channel, transferred there, and withdrawn again.
//!
//! ```text
//! customer ── deposits ──> contract ── each member's listener sees it and votes ──> account of the customer
//!                             │                                                        │ pays for lunch
//! address of the shop <── pays, once enough members have signed <── redeems ── account of the shop
//! ```

mod anvil;

use std::iter::zip;

use cli::Failure;
use listeners::ethereum;
use services::account::Account;
use services::listeners::Settings;
use services::member::Member;
use services::modules::setup;
use services::wire::setup::asset::Source;
use services::wire::setup::{Asset, Outside, Setup, Voter};
use tokio::time::{sleep, timeout};

use super::steps::expect;
use super::{DemoNetwork, MEMBERS, POLL_INTERVAL, TIMEOUT};
pub(super) use anvil::Anvil;
use anvil::Wallet;

const ETHER: &str = "eth";
/// Units per ether on the channel.
const UNITS: u64 = 1_000_000_000;
const DEPOSIT: u64 = 2 * UNITS;
const LUNCH: u64 = UNITS / 20;
/// Beat interval in milliseconds, kept short for the demo.
const INTERVAL: u64 = 200;

pub(super) async fn run(network: &DemoNetwork, anvil: &Anvil) -> Result<(), Failure> {
    let bank = network.start(MEMBERS[0]).await?;
    let customer = network.start(MEMBERS[1]).await?;
    let shop = network.start(MEMBERS[2]).await?;
    let courier = network.start(MEMBERS[3]).await?;
    let members = [&bank, &customer, &shop, &courier];
    let contract = open(network, anvil, &members).await?;

    anvil.deposit(&contract, customer.account(), DEPOSIT).await?;
    network.print(&format!(
        "the customer deposits {} into the contract",
        ether(DEPOSIT)
    ));
    until_credited(&customer, DEPOSIT).await?;
    network
        .print("the members' agents observe the deposit and vote for it: the customer's account is credited");

    let paid = customer.transfer(shop.account(), ETHER, LUNCH, "lunch").await;
    expect(paid.map_err(Failure::new)?)?;
    let text = format!("the customer pays the shop {} on the channel", ether(LUNCH));
    network.print(&text);
    // An unused address.
    let address = format!("0x{:0>40}", hex::encode(MEMBERS[2]));
    let redeemed = shop.redeem(ETHER, LUNCH, &address).await;
    expect(redeemed.map_err(Failure::new)?)?;
    network.print("the shop redeems the amount to withdraw it to Ethereum");
    until_paid(anvil, &address, LUNCH).await?;
    network.print("the members have signed, and the contract has paid the shop");
    compare(network, anvil.balance(&contract).await?, &members)
}

/// Deploys the contract, registers the members as voters on both chains, and starts their listeners. Returns the
/// contract's address.
async fn open(network: &DemoNetwork, anvil: &Anvil, members: &[&Member; 4]) -> Result<String, Failure> {
    let channel = members[0].replica().channel();
    let contract = anvil.deploy(channel, members.len()).await?;
    let outside = Outside {
        chain_id: anvil::CHAIN,
        contract: address(&contract)?.into(),
    };
    let voter = |(member, wallet): (&&Member, &Wallet)| {
        Ok(Voter {
            organisation: member.organisation().to_owned(),
            power: 1,
            release_key: address(&wallet.address)?.into(),
        })
    };
    let voters = zip(members, &anvil.wallets).map(voter);
    let setup = Setup {
        interval_ms: INTERVAL,
        tickers: MEMBERS.map(str::to_owned).into(),
        voters: voters.collect::<Result<_, Failure>>()?,
        assets: vec![Asset {
            name: ETHER.to_owned(),
            unit: "ETH 0.000000001".to_owned(),
            source: Some(Source::Outside(outside)),
        }],
        ..setup::defaults()
    };
    let bank = members[0];
    let signed = network.sign(bank.replica().channel(), &setup)?;
    expect(bank.setup(signed).await.map_err(Failure::new)?)?;
    for (member, wallet) in zip(members, &anvil.wallets) {
        listen(network, anvil, member, wallet)?;
    }
    network.print(
        "started a local Ethereum node and deployed a contract controlled by a supermajority of the members",
    );
    Ok(contract)
}

fn address(text: &str) -> Result<Vec<u8>, Failure> {
    hex::decode(text.trim_start_matches("0x")).map_err(Failure::new)
}

/// Starts a member's listener, which also signs releases.
fn listen(network: &DemoNetwork, anvil: &Anvil, member: &Member, wallet: &Wallet) -> Result<(), Failure> {
    let key = network.files(member.organisation()).folder.join("ethereum.key");
    std::fs::write(&key, &wallet.key).map_err(|error| Failure::file(&key, &error))?;
    let (key, url) = (key.display().to_string(), anvil.url.as_str());
    let key = key.as_str();
    let settings = [
        ("Asset", ETHER),
        ("Providers", url),
        ("Confirmations", "2"),
        ("Interval", "500ms"),
        ("ReleaseKeys", key),
        ("PayerKey", key),
        ("Turn", "5s"),
    ];
    let settings: Settings = settings
        .map(|(name, text)| (name.to_owned(), text.to_owned()))
        .into();
    let run = member.listeners().run(ethereum::NAME, settings);
    run.map_err(Failure::new)
}

/// Returns the account's balance as seen by `member`.
fn balance(member: &Member, account: Account) -> Result<u64, Failure> {
    let balances = member.balances(account).map_err(Failure::new)?;
    let found = balances.into_iter().find(|(asset, _)| asset == ETHER);
    Ok(found.map_or(0, |(_, amount)| amount))
}

async fn until_credited(member: &Member, amount: u64) -> Result<(), Failure> {
    let mut position = member.replica().position();
    let credited = async {
        while balance(member, member.account())? != amount {
            position.changed().await.map_err(Failure::new)?;
        }
        Ok::<_, Failure>(())
    };
    let late = |_| Failure::new("timed out waiting for the deposit to be credited on the channel");
    timeout(TIMEOUT, credited).await.map_err(late)?
}

async fn until_paid(anvil: &Anvil, address: &str, amount: u64) -> Result<(), Failure> {
    let paid = async {
        while anvil.balance(address).await? != amount {
            sleep(POLL_INTERVAL).await;
        }
        Ok::<_, Failure>(())
    };
    let late = |_| Failure::new("timed out waiting for the contract to pay the shop");
    timeout(TIMEOUT, paid).await.map_err(late)?
}

/// Prints the balances on both sides. Fails if they differ.
fn compare(network: &DemoNetwork, held: u64, members: &[&Member; 4]) -> Result<(), Failure> {
    super::print_line("");
    super::print_line(format_args!("  {:<12} {:>10}", "contract", ether(held)));
    let mut sum = 0;
    for member in members {
        let balance = balance(members[2], member.account())?;
        super::print_line(format_args!(
            "  {:<12} {:>10}",
            member.organisation(),
            ether(balance)
        ));
        sum += balance;
    }
    super::print_line("");
    if held != sum {
        let message = format!(
            "the contract holds {}, but the members' balances total {}",
            ether(held),
            ether(sum)
        );
        return Err(Failure::new(message));
    }
    network.print("the contract's balance equals the sum of the members' balances");
    Ok(())
}

/// Formats units as ether.
fn ether(units: u64) -> String {
    let digits = format!("{}.{:09}", units / UNITS, units % UNITS);
    format!("ETH {}", digits.trim_end_matches('0').trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ether_is_formatted_without_trailing_zeros() {
        let shown = [0, 1, LUNCH, DEPOSIT, 10 * DEPOSIT].map(ether);
        assert_eq!(shown, ["ETH 0", "ETH 0.000000001", "ETH 0.05", "ETH 2", "ETH 20"]);
    }
}
