//! The honest member: the requests that it sends to its agent, and the books that it keeps from the agent's reports.

use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use relayer::Relays;
use services::member::{Member, Opening, PaymentError};
use services::modules::{asset, relay};
use services::{Account, Code};
use tracing::info;

use super::chain::{Chain, EURO, GOLD};
use super::network::{MEMBER, PARTNER, key};
use crate::config::RelayConfig;
use crate::server::relay::Gateways;

/// The member's deposit in each payment channel.
pub(super) const DEPOSIT: u64 = 100;

/// The member's own accounting records. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Books(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    /// Money that was issued to the member, by asset.
    issued: BTreeMap<&'static str, u64>,
    /// Payments that the agent has reported as received, by reference.
    received: BTreeMap<Bytes, u64>,
    /// All payments that the member has requested, whatever their outcome.
    paid: u64,
    /// For each transfer, whether the agent has reported it as rejected.
    is_rejected: Vec<bool>,
}

impl Books {
    pub(super) fn issue(&self, chain: &mut Chain, asset: &'static str, amount: u64) {
        chain.issue(asset, key(MEMBER).account(), amount);
        *self.0.lock().issued.entry(asset).or_default() += amount;
    }

    pub(super) fn payments_received(&self) -> usize {
        self.0.lock().received.len()
    }

    /// Compares the books with the channel's state, after all payment channels are paid out.
    pub(super) fn audit(&self, chain: &Chain) -> Result<(), String> {
        let (entries, own) = (self.0.lock(), key(MEMBER).account());
        let balance = |account, name| chain.read(|state| asset::balance(state, account, name));
        let transfers = entries.is_rejected.iter().enumerate();
        let intended = transfers.filter(|(_, is_rejected)| !**is_rejected);
        let transferred: u64 = intended.map(|(index, _)| balance(payee(index), EURO)).sum();
        let income = entries.issued[EURO] + entries.received.values().sum::<u64>();
        let staked = chain.read(|state| relay::staked(state, own, EURO)).total;
        let holdings = [
            (
                EURO,
                balance(own, EURO) + staked,
                income.saturating_sub(entries.paid + transferred),
            ),
            (GOLD, balance(own, GOLD), entries.issued[GOLD]),
        ];
        match holdings.into_iter().find(|(_, has, expected)| has < expected) {
            Some((name, has, expected)) => Err(format!(
                "the member has {has} {name}, but should have {expected} by its agent's reports"
            )),
            None => Ok(()),
        }
    }

    /// Reads the agent's log of received payments, as `payment received` does.
    pub(super) fn follow(&self, member: &Member) {
        let (books, payments) = (self.clone(), member.payments().clone());
        tokio::spawn(async move {
            let (mut until, mut next) = (payments.received_until(), 0);
            loop {
                for (number, payment) in payments.received_from(next, usize::MAX).unwrap() {
                    if books
                        .0
                        .lock()
                        .received
                        .insert(payment.reference, payment.amount)
                        .is_none()
                    {
                        info!("reports a payment of {}", payment.amount);
                    }
                    next = number + 1;
                }
                until.changed().await.unwrap();
            }
        });
    }

    pub(super) fn pay(&self, member: &Member, amount: u64) {
        let payments = member.payments().clone();
        let Some(id) = payments.ids().pop() else {
            return;
        };
        self.0.lock().paid += amount;
        tokio::spawn(async move {
            let paid = payments.pay(&id, EURO, amount, Bytes::new()).await;
            info!("reports its payment of {amount}: {paid:?}");
        });
    }

    pub(super) fn transfer(&self, member: &Member, amount: u64) {
        let (books, member) = (self.clone(), member.clone());
        let index = self.0.lock().is_rejected.len();
        self.0.lock().is_rejected.push(false);
        tokio::spawn(async move {
            let code = member.transfer(payee(index), EURO, amount, "").await;
            info!("reports its transfer of {amount}: {code:?}");
            books.0.lock().is_rejected[index] = code.is_ok_and(|code| code != Code::Ok);
        });
    }
}

/// Each transfer has its own payee, whose balance shows whether it was executed.
fn payee(index: usize) -> Account {
    key(&format!("payee {index}")).account()
}

pub(super) fn open(member: &Member, theirs: u64, window: Duration) {
    let opening = Opening {
        partner: key(PARTNER).account().to_string(),
        asset: EURO.to_owned(),
        own: DEPOSIT,
        theirs,
        window,
    };
    let payments = member.payments().clone();
    tokio::spawn(async move {
        let opened = payments.open(opening).await;
        info!(
            "reports its opening: {:?}",
            opened.map(|id| hex::encode(&id[..4]))
        );
    });
}

/// Closes all payment channels. If `from_backup` is set, this includes payment channels whose latest state the agent
/// could not recover.
pub(super) fn close_all(member: &Member, from_backup: bool) {
    for id in member.payments().ids() {
        let payments = member.payments().clone();
        tokio::spawn(async move {
            let closed = payments.close(&id).await;
            if from_backup && matches!(closed, Err(PaymentError::Unchecked)) {
                info!("closes from its backup");
                drop(payments.close_from_backup(&id).await); // the next call retries
            }
        });
    }
}

/// Starts the configured gateway without a listener.
pub(super) fn start_gateway(member: &Member, config: &RelayConfig) -> Relays {
    let gateway = config.gateway.clone().unwrap();
    let gateways = Gateways::new(member, config, None);
    gateways
        .start(gateway.settings, gateway.stake, gateway.asset)
        .unwrap()
}

/// Makes a request wait for a session, so that the gateway opens one. The request is never sent, since no supplier is
/// simulated.
pub(super) fn request_session(member: &Member, gateway: &Relays) {
    let (position, gateway) = (member.replica().position(), gateway.clone());
    tokio::spawn(async move {
        let beat = position.borrow().beat;
        if gateway
            .sessions()
            .unwrap()
            .iter()
            .any(|session| beat <= session.header.session_end)
        {
            return;
        }
        let mut request = pin!(gateway.send(http::Request::default()));
        if request.as_mut().now_or_never().is_none() {
            pending::<()>().await;
        }
    });
}
