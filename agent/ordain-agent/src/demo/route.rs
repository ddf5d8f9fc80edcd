//! The customer pays the courier through the bank and the shop, and the shop's agent crashes mid-payment.
//!
//! ```text
//! customer ──> bank ──> shop ──> courier        three payment channels, the same amount locked in each
//! ```
//!
//! The shop has received the bank's locked payment but has not paid the courier yet. The courier's arbitrator claims
//! the funds on the ordering channel, which reveals the preimage to the bank and later to the shop. Whenever the shop
//! crashes, each member ends up with the correct balance.

use std::time::Duration;

use bytes::Bytes;
use cli::Failure;
use services::member::Member;
use services::modules::settlement::payment_channel;
use tokio::time::{sleep, timeout};

use super::steps::{expect, open};
use super::{ASSET, DemoNetwork, MEMBERS, POLL_INTERVAL, TIMEOUT, report};

/// Amount paid to the courier.
pub(super) const FARE: u64 = 450;
/// The shop's deposit in its payment channel with the courier.
pub(super) const FLOAT: u64 = 1000;
/// The interval is short so that the shop crashes as soon as the courier has received the payment.
const ARRIVAL_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Returns the restarted shop and the courier.
pub(super) async fn pay(
    network: &DemoNetwork,
    bank: &Member,
    customer: &Member,
    shop: Member,
) -> Result<(Member, Member), Failure> {
    let courier = network.start(MEMBERS[3]).await?;
    let issued = bank.issue(ASSET, shop.account(), FLOAT).await;
    expect(issued.map_err(Failure::new)?)?;
    let [to_bank, to_shop, to_courier] = [bank, &shop, &courier].map(|member| member.account().to_string());
    let first = open(customer, &to_bank, FLOAT).await?;
    let second = open(bank, &to_shop, FLOAT).await?;
    let third = open(&shop, &to_courier, FLOAT).await?;

    let invoice = courier.payments().request(ASSET, FARE).await;
    let invoice = invoice.map_err(Failure::new)?;
    let (payments, hash) = (customer.payments().clone(), invoice.hash);
    let paying = tokio::spawn(async move { payments.send_over(&[to_bank, to_shop], &invoice).await });
    let is_in_flight = async {
        while !courier.payments().has_incoming(&hash) && !paying.is_finished() {
            sleep(ARRIVAL_POLL_INTERVAL).await;
        }
    };
    timeout(TIMEOUT, is_in_flight).await.map_err(Failure::new)?;
    shop.stop().await;
    let text = format!(
        "the customer pays the courier {} through the bank and the shop, and the shop's agent crashes mid-payment",
        report::money(FARE)
    );
    network.print(&text);

    let closed = courier.payments().close(&third).await;
    closed.map_err(Failure::new)?;
    network.print("the courier unilaterally closes its payment channel with the shop, and claims the payment on the ordering channel");
    let receipt = timeout(TIMEOUT, paying).await.map_err(Failure::new)?;
    receipt.map_err(Failure::new)?.map_err(Failure::new)?;
    until_gone(&courier, &third).await?;
    network.print("the courier is paid, and the customer has a receipt");

    let shop = network.start(MEMBERS[2]).await?;
    finish(customer, &first).await?;
    finish(bank, &second).await?;
    network.print(
        "the shop's agent is back online, and collects from the bank the amount that it paid the courier",
    );
    Ok((shop, courier))
}

fn is_there(member: &Member, id: &Bytes) -> bool {
    let channel = member.replica().read(|state| payment_channel(state, id));
    channel.is_ok_and(|channel| channel.is_some())
}

async fn until_gone(member: &Member, id: &Bytes) -> Result<(), Failure> {
    let gone = async {
        while is_there(member, id) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(TIMEOUT, gone).await.map_err(Failure::new)
}

/// Closes a payment channel cooperatively, once no payment is in flight.
async fn finish(member: &Member, id: &Bytes) -> Result<(), Failure> {
    let finished = async {
        while is_there(member, id) {
            if member.payments().finish(id).await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
        }
    };
    timeout(TIMEOUT, finished).await.map_err(Failure::new)
}
