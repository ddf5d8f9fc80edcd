//! The books that the honest member keeps from its requests and its agent's reports, and the invariants on them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use services::Account;
use services::member::ReceivedPayment;
use services::modules::settlement::states::Id;
use services::modules::{asset, relay};
use services::preimages::Hash;
use services::wire::settlement::Signed;
use tracing::info;

use super::chain::{Chain, DOLLAR, EURO, FRANC, GOLD, YEN};
use super::network::{MEMBER, key};

/// The member's initial balance of each asset.
pub(super) const FUNDS: u64 = 1000;
/// The francs that the member gets for one yen in each exchange.
pub(super) const RATE: u64 = 10;

#[derive(Default)]
pub(super) struct Books {
    assets: BTreeMap<&'static str, Totals>,
    /// The references of the payments that the agent has reported.
    received: BTreeSet<Bytes>,
    duplicate: Option<Bytes>,
    /// The number of the next payment to read from the agent's log.
    pub(super) next_payment: u64,
    pub(super) orders: Vec<Order>,
    /// The confirmed exchanges, by swap channel and preceding version.
    pub(super) exchanges: BTreeSet<(String, u64)>,
    /// Invoices for the partner, with their amounts.
    pub(super) invoices: Vec<(Hash, u64)>,
    /// The application's channels that the agent has agreed to watch.
    pub(super) watched: BTreeSet<Id>,
    /// The payments to the application that the agent has confirmed. They count if their channel is ever opened.
    pub(super) published_payments: Vec<(Id, u64)>,
    /// The confirmed states of the application's swap channels, on their way to the partner.
    pub(super) published_exchanges: Vec<Signed>,
    /// The number of accounts whose last transfer has succeeded.
    pub(super) unblocked: usize,
    /// Whether the agent's records, including its log of payments, were replaced by an old copy.
    pub(super) was_rolled_back: bool,
}

#[derive(Default)]
pub(super) struct Totals {
    /// Income that was reported or confirmed.
    pub(super) income: u64,
    /// Income that may arrive without a report, such as that of a forwarded payment.
    pub(super) uncertain: u64,
    /// Payments that the member has requested. Each counts once, however often it was retried.
    pub(super) expenses: u64,
}

/// A transfer or issuance. Each has its own payee, whose balance shows how often it was executed.
pub(super) struct Order {
    pub(super) asset: &'static str,
    pub(super) amount: u64,
    /// `None` unless the agent has reported a definite result.
    pub(super) is_executed: Option<bool>,
}

pub(super) fn payee(index: usize) -> Account {
    key(&format!("payee {index}")).account()
}

impl Books {
    pub(super) fn asset(&mut self, name: &'static str) -> &mut Totals {
        self.assets.entry(name).or_default()
    }

    pub(super) fn issue(&mut self, chain: &mut Chain, asset: &'static str, amount: u64) {
        chain.issue(asset, key(MEMBER).account(), amount);
        self.asset(asset).income += amount;
    }

    pub(super) fn receive(&mut self, number: u64, payment: ReceivedPayment) {
        info!("reports a payment of {}", payment.amount);
        self.next_payment = number + 1;
        if self.received.insert(payment.reference.clone()) {
            self.asset(EURO).income += payment.amount;
        } else if !self.was_rolled_back {
            self.duplicate = Some(payment.reference);
        }
    }

    pub(super) fn payments_received(&self) -> usize {
        self.received.len()
    }

    /// Compares the books with the ordering channels, after everything is paid out.
    pub(super) fn audit(&self, chains: &[&Chain]) -> Result<(), String> {
        if let Some(reference) = &self.duplicate {
            return Err(format!("the payment {reference:?} was reported twice"));
        }
        let transferred = self.audit_orders(chains[0])?;
        let holdings = |name| chains.iter().map(|chain| holdings(chain, name)).sum::<u64>();
        for (&name, totals) in &self.assets {
            let has = holdings(name) + if name == DOLLAR { transferred } else { 0 };
            let (least, most) = (
                totals.income.saturating_sub(totals.expenses),
                totals.income + totals.uncertain,
            );
            if has < least {
                return Err(format!(
                    "the member has {has} {name}, but should have {least} by its agent's reports"
                ));
            }
            if name == EURO && has > most && !self.was_rolled_back {
                return Err(format!(
                    "the member has collected {has} {name}, but its agent has reported only {most}"
                ));
            }
        }
        let (yen, francs) = (holdings(YEN), holdings(FRANC));
        if chains.len() > 1 && yen * RATE + francs < FUNDS * (RATE + 1) {
            return Err(format!(
                "half of an exchange was executed: the member has {yen} {YEN} and {francs} {FRANC}"
            ));
        }
        Ok(())
    }

    /// Returns the sum of the executed transfers.
    fn audit_orders(&self, chain: &Chain) -> Result<u64, String> {
        let mut transferred = 0;
        for (
            index,
            Order {
                asset,
                amount,
                is_executed,
            },
        ) in self.orders.iter().enumerate()
        {
            let paid = chain.read(|state| asset::balance(state, payee(index), asset));
            if paid > *amount {
                return Err(format!("an order of {amount} {asset} was paid twice"));
            }
            if is_executed.is_some_and(|is_executed| is_executed != (paid > 0)) {
                return Err(format!(
                    "an order of {amount} {asset} paid {paid}, contrary to the agent's report"
                ));
            }
            transferred += if *asset == DOLLAR { paid } else { 0 };
        }
        Ok(transferred)
    }
}

fn holdings(chain: &Chain, name: &str) -> u64 {
    let own = key(MEMBER).account();
    chain.read(|state| {
        let staked = if name == GOLD {
            0
        } else {
            relay::staked(state, own, name).total
        };
        asset::balance(state, own, name) + staked
    })
}
