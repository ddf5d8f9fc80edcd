//! Channel members with a real node: funds, off-chain payments, and members that cheat, are offline or use different
//! rules.
//!
//! | file | contents |
//! |---|---|
//! | `money` | accounts, statements and totals |
//! | `rejections` | rejected orders that the rules do not make final |
//! | `paying` | the life cycle of payment channels |
//! | `closing` | closing while a member is offline |
//! | `unguarded` | a member that must wait for guards, but has none |
//! | `agents` | agreement and divergence of the agents' states |
//! | `freshness` | a slow orderer, on Raft and BFT |
//! | `orderers` | Byzantine orderers |

mod agents;
mod closing;
mod freshness;
mod money;
mod orderers;
mod paying;
mod rejections;
mod unguarded;

use std::time::Duration;

use bytes::Bytes;
use services::fold::Code;
use services::member::Member;
use services::payments::{Opening, PaymentError};
use tests::fixture::members::{EURO, Members, set_up};
use tests::fixture::wait;

/// Upper bound for any step of these tests.
const TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, work)
        .await
        .expect("the operation should finish in time")
}

async fn until(holds: impl Fn() -> bool) {
    wait::until("the condition", TIMEOUT, async || holds()).await;
}

fn balance(member: &Member) -> u64 {
    let balances = member
        .balances(member.account())
        .expect("the state should be readable");
    balances.first().map_or(0, |(_, amount)| *amount)
}

/// Starts a channel with its node, a setup with these tickers, and 1,000 in north's account.
async fn channel(tickers: &[&str]) -> (Members, Member, Member) {
    let mut members = Members::new();
    members.start().await;
    let bank = members.member("bank").await;
    let north = members.member("north").await;
    in_time(set_up(&members, &bank, tickers)).await;
    let issued = in_time(bank.issue(EURO, north.account(), 1000)).await;
    assert_eq!(issued.expect("the request should get a response"), Code::Ok);
    until(|| balance(&north) == 1000).await;
    (members, bank, north)
}

/// Builds an opening offer in which the partner deposits nothing.
fn opening(partner: &str, own: u64) -> Opening {
    Opening {
        partner: partner.to_owned(),
        asset: EURO.to_owned(),
        own,
        theirs: 0,
        window: Duration::from_secs(1),
    }
}

/// Opens a payment channel, once the partner's agent is connected.
async fn open(payer: &Member, partner: &str, own: u64) -> Bytes {
    in_time(async {
        loop {
            match payer.payments().open(opening(partner, own)).await {
                Err(PaymentError::NoPartner { .. }) => tokio::time::sleep(POLL_INTERVAL).await,
                opened => return opened.expect("the payment channel should open"),
            }
        }
    })
    .await
}

async fn pay(payer: &Member, id: &Bytes, amount: u64) -> Result<(), PaymentError> {
    in_time(payer.payments().pay(id, EURO, amount, Bytes::new())).await
}
