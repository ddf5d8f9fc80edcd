//! The books that the honest member keeps from its requests and its agent's reports, and the invariants on them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use services::modules::settlement::states::Id;
use services::modules::{asset, relay};
use services::preimages::Hash;
use services::wire::settlement::{Params, Signed};
use tracing::info;

use super::chain::{Chain, DOLLAR, EURO, FRANC, GOLD, YEN};
use super::intentions::Intentions;
use super::member::STAKE;
use super::member::keys::KeyedCalls;
use super::member::names::Names;
use super::network::{MEMBER, key};
use super::partner::Partner;
use crate::api::v1::ReceivedPayment;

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
    pub(super) intentions: Intentions,
    pub(super) keyed_calls: KeyedCalls,
    pub(super) names: Names,
    /// The first response that the member has found to be wrong.
    violation: Option<&'static str>,
    /// The confirmed exchanges, by swap channel and preceding version.
    pub(super) exchanges: BTreeSet<(String, u64)>,
    /// Invoices for the partner, with their amounts.
    pub(super) invoices: Vec<(Hash, u64)>,
    /// The application's channels that the agent has agreed to watch, with the params of those that are payment channels.
    pub(super) watched: BTreeMap<Id, Option<Params>>,
    /// The confirmed states of the application's swap channels, on their way to the partner.
    pub(super) published_exchanges: Vec<Signed>,
    /// The number of accounts whose last transfer has succeeded.
    pub(super) unblocked: usize,
    /// Whether the agent's records, including its log of payments, were replaced by an old copy.
    pub(super) was_rolled_back: bool,
    /// Whether that happened without `restore`. Only the audit knows this.
    pub(super) was_rolled_back_silently: bool,
    /// Whether the member has repeated every key at the end, and none was undecided.
    pub(super) has_repeated_keys: bool,
}

#[derive(Default)]
pub(super) struct Totals {
    /// Income that was reported or confirmed.
    pub(super) income: u64,
    /// Income that may arrive without a report, such as that of a forwarded payment.
    pub(super) uncertain: u64,
    /// Invoices and exchanges that the member has requested. Each counts once, however often it was retried.
    pub(super) expenses: u64,
}

impl Books {
    pub(super) fn asset(&mut self, name: &'static str) -> &mut Totals {
        self.assets.entry(name).or_default()
    }

    pub(super) fn issue(&mut self, chain: &mut Chain, asset: &'static str, amount: u64) {
        chain.issue(asset, key(MEMBER).account(), amount);
        self.asset(asset).income += amount;
    }

    pub(super) fn receive(&mut self, payment: ReceivedPayment) {
        info!("reports a payment of {}", payment.amount);
        self.next_payment = payment.number.unwrap() + 1;
        if self.received.insert(payment.reference.clone()) {
            self.asset(EURO).income += payment.amount;
        } else if !self.was_rolled_back {
            self.duplicate = Some(payment.reference);
        }
    }

    pub(super) fn expect(&mut self, holds: bool, violation: &'static str) {
        if !holds {
            info!("{violation}");
            self.violation.get_or_insert(violation);
        }
    }

    pub(super) fn has_received(&self, reference: &Bytes) -> bool {
        self.received.contains(reference)
    }

    pub(super) fn payments_received(&self) -> usize {
        self.received.len()
    }

    /// Compares the books with the ordering channels, after everything is paid out.
    pub(super) fn audit(&self, chains: &[&Chain], partner: &Partner) -> Result<(), String> {
        if let Some(violation) = self.violation {
            return Err(violation.to_owned());
        }
        if let Some(reference) = &self.duplicate {
            return Err(format!("the payment {reference:?} was reported twice"));
        }
        if chains[0].stakes_of(key(MEMBER).account(), STAKE) > self.keyed_calls.count("Relay/Stake") {
            return Err("a repeated key has staked twice".to_owned());
        }
        let spent = self.intentions.audit(chains[0], partner, self.was_rolled_back)?;
        let holdings = |name| chains.iter().map(|chain| holdings(chain, name)).sum::<u64>();
        for (&name, totals) in &self.assets {
            let has = holdings(name);
            let intended = match name {
                DOLLAR => spent.dollars,
                EURO => spent.euros,
                _ => 0,
            };
            let (least, most) = (
                totals.income.saturating_sub(totals.expenses + intended),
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
