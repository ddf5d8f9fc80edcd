//! Lists a member's open contracts for display, with the remaining time and the next step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;

use super::contract::{Action, ChannelStatus, HashFacts, View};
use super::decisions::{Decisions, newest};
use super::extensions::{Extensions, custom_contract};
use super::{ArbError, LogError, Parts};
use crate::Family;
use crate::preimages::Hash;
use crate::watch::duties::Duty;
use crate::wire::arbitrator::{Contract, ContractKind};
use state::fold::StateTx;
use state::modules::settlement::revealed_at;
use state::modules::settlement::states::{Id, sub_id};
use state::wire::settlement::{Dispute, Lock, Part};

/// An open contract with another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenContract {
    pub id: Id,
    /// `balance`, `incoming` or `outgoing`; the last two are pending payments. `custom` denotes a custom resolver and
    /// has no asset or amount.
    pub what: &'static str,
    pub asset: String,
    /// This member's balance, or the amount of a payment.
    pub amount: u64,
    /// Minimum time until expiry, or `None` if the contract does not expire.
    pub left: Option<Duration>,
    /// Description of the next step.
    pub next: &'static str,
    /// The next step is in progress.
    pub is_due: bool,
    /// Funds can be lost if the agent goes offline before the contract is resolved.
    pub is_urgent: bool,
}

/// The data needed to list one payment channel's contracts.
struct ChannelInput<'a> {
    parts: &'a Parts,
    state: &'a StateTx<'a>,
    id: &'a Id,
    view: View,
    family: Option<Arc<Family>>,
}

/// Returns all of a member's contracts, except those in the `resolved` payment channels.
pub(super) fn contracts(
    parts: &Parts,
    extensions: &Extensions,
    resolved: &BTreeSet<Id>,
) -> Result<Vec<OpenContract>, ArbError> {
    let (mut logs, mut custom) = (BTreeMap::<Id, Vec<Contract>>::new(), Vec::new());
    for id in extensions.on_record(parts)?.difference(resolved) {
        let built_in = logs.entry(id.clone()).or_default();
        for bytes in extensions.log(parts, id).fetch_unresolved_contracts()? {
            match custom_contract(&bytes)? {
                Some(_) => custom.push(custom_row(id)),
                None => built_in.push(Contract::decode(&bytes[..]).map_err(|_| LogError::Unreadable)?),
            }
        }
    }
    let mut ids: BTreeSet<_> = parts.payments.ids().into_iter().collect();
    ids.extend(logs.keys().cloned());
    ids.retain(|id| !resolved.contains(id));
    let found = parts.replica.read(|state| {
        let of = |id| ChannelInput::new(parts, state, id).contracts(logs.get(id));
        ids.iter().flat_map(of).chain(custom).collect::<Vec<_>>()
    });
    Ok(found?)
}

fn custom_row(id: &Id) -> OpenContract {
    OpenContract {
        id: id.clone(),
        what: "custom",
        asset: String::new(),
        amount: 0,
        left: None,
        next: "handled by a custom resolver",
        is_due: false,
        is_urgent: false,
    }
}

impl<'a> ChannelInput<'a> {
    fn new(parts: &'a Parts, state: &'a StateTx<'a>, id: &'a Id) -> Self {
        let signals = parts.payments.family(id);
        Self {
            parts,
            state,
            id,
            view: View::read(state, id),
            family: signals.map(|signals| Arc::clone(&signals.borrow())),
        }
    }

    /// `log` holds the contracts in the payment channel's log, if there is one.
    fn contracts(mut self, log: Option<&Vec<Contract>>) -> Vec<OpenContract> {
        if log.is_some() && self.view.status == ChannelStatus::Unopened {
            self.view.status = ChannelStatus::Over; // the log proves that it was once open
        }
        let contracts = log.map_or(&[][..], |log| &log[..]);
        match &self.view.status {
            ChannelStatus::Unopened => Vec::new(),
            ChannelStatus::Open if log.is_none() => self.locks(),
            ChannelStatus::Open if self.family.as_ref().is_some_and(|family| family.is_unchecked) => self
                .balances(
                    "will be closed once the partner or a guard has sent the newest state",
                    false,
                ),
            ChannelStatus::Open => self.balances("the agent closes the payment channel", true),
            ChannelStatus::Disputed(_) if contracts.is_empty() => {
                self.balances("the agent checks how the payment channel was closed", true)
            }
            ChannelStatus::Disputed(_) | ChannelStatus::Over => self.contracts_from_log(contracts),
        }
    }

    fn known(&self, hash: &Hash) -> HashFacts {
        HashFacts {
            revealed: revealed_at(self.state, hash),
            preimage: self.parts.preimages.get(hash),
        }
    }

    fn asset(&self, index: u32) -> String {
        let names = &self.view.params.assets;
        let names = match &self.family {
            Some(family) if names.is_empty() => &family.params.assets,
            _ => names,
        };
        names.get(index as usize).cloned().unwrap_or_default()
    }

    fn row(&self, lock: &Lock, is_incoming: bool) -> OpenContract {
        OpenContract {
            id: self.id.clone(),
            what: if is_incoming { "incoming" } else { "outgoing" },
            asset: self.asset(lock.asset),
            amount: lock.amount,
            left: Some(self.view.times.until(lock.expiry)).filter(|left| !left.is_zero()),
            next: "",
            is_due: false,
            is_urgent: false,
        }
    }

    /// Returns the pending payments in an open payment channel.
    fn locks(&self) -> Vec<OpenContract> {
        let Some(family) = &self.family else {
            return Vec::new();
        };
        let ledger = newest(family);
        let decisions = Decisions::new(&ledger, family.part, &self.view.times, |hash| self.known(hash));
        let rows = ledger.locks.iter().map(|lock| {
            let hash = Hash::try_from(&lock.hash[..]).unwrap_or_default();
            let is_incoming = lock.from() != family.part;
            let is_known = self.parts.preimages.get(&hash).is_some();
            let next = match (decisions.owed.contains_key(&hash), is_incoming) {
                (true, true) => "the partner settles the payment, or the agent closes the payment channel",
                (true, false) => {
                    "the partner settles or cancels the payment, or the agent closes the payment channel"
                }
                (false, true) if is_known => {
                    "the partner settles the payment, or the agent claims it on the channel"
                }
                (false, true) => "paid once the final recipient receives the payment, otherwise refunded",
                (false, false) => "the partner claims the payment, or it is refunded",
            };
            let reveal = self.known(&hash).reveal(lock, &self.view.times, false);
            let is_urgent = decisions.urgent.contains(&hash);
            OpenContract {
                next,
                is_due: is_urgent && matches!(reveal, Duty::Submit(_)),
                is_urgent,
                ..self.row(lock, is_incoming)
            }
        });
        rows.collect()
    }

    /// Returns the contracts in a closed payment channel.
    fn contracts_from_log(&self, contracts: &[Contract]) -> Vec<OpenContract> {
        let is_breach = contracts
            .iter()
            .any(|contract| contract.kind() == ContractKind::Breach);
        let mut rows = Vec::new();
        for contract in contracts {
            let known = contract.hash().map_or_default(|hash| self.known(&hash));
            let next = contract.next(&self.view, &known);
            let is_due = !matches!(next, Action::Wait(_) | Action::Upstream);
            match &contract.lock {
                Some(lock) => rows.push(self.left_lock(contract, lock, is_due)),
                None if contract.kind() == ContractKind::Breach => {}
                None if is_breach => {
                    let next = "an old state was registered; the agent refutes it with the newest one";
                    let responded = self.balances(next, is_due);
                    rows.extend(responded.into_iter().map(|row| OpenContract {
                        is_urgent: true,
                        ..row
                    }));
                }
                None => rows.extend(self.balances("paid out when the dispute window ends", is_due)),
            }
        }
        rows
    }

    fn left_lock(&self, contract: &Contract, lock: &Lock, is_due: bool) -> OpenContract {
        let next = match contract.kind() {
            _ if contract.is_credited => "refunded to the previous hop",
            ContractKind::IncomingSuccess => "claimed on the channel, and then paid out",
            ContractKind::IncomingContest => {
                "paid once the final recipient receives the payment, otherwise refunded"
            }
            ContractKind::OutgoingContest => "the partner claims the payment, or it is refunded",
            ContractKind::OutgoingTimeout | ContractKind::CommitSweep | ContractKind::Breach => {
                "will be refunded"
            }
        };
        let kind = contract.kind();
        let is_incoming = matches!(
            kind,
            ContractKind::IncomingSuccess | ContractKind::IncomingContest
        );
        OpenContract {
            next,
            is_due,
            is_urgent: kind == ContractKind::IncomingSuccess && is_due,
            ..self.row(lock, is_incoming)
        }
    }

    /// Returns this member's balances as open contracts.
    fn balances(&self, next: &'static str, is_due: bool) -> Vec<OpenContract> {
        let params = &self.view.params;
        let part = params.part_of(self.parts.key.account()).unwrap_or(Part::Leader);
        let amounts = match &self.view.status {
            ChannelStatus::Disputed(dispute) => shares(dispute, part),
            _ => self.family.as_ref().map(|family| {
                let balances = newest(family).balances.unwrap_or_default();
                balances.of(part).clone()
            }),
        };
        let until = self.view.times.until(self.view.end.saturating_add(1));
        let rows = std::iter::zip(&params.assets, amounts.unwrap_or_default());
        let rows = rows.map(|(asset, amount)| OpenContract {
            id: self.id.clone(),
            what: "balance",
            asset: asset.clone(),
            amount,
            left: Some(until).filter(|left| !left.is_zero()),
            next,
            is_due,
            is_urgent: false,
        });
        rows.collect()
    }
}

/// Returns a member's share of each asset, including sub-channels, or `None` if the shares have been paid out.
pub(super) fn shares(dispute: &Dispute, part: Part) -> Option<Vec<u64>> {
    let ledger = dispute.ledger.as_ref().filter(|_| !dispute.paid)?;
    let mut shares = ledger.balances.as_ref()?.of(part).clone();
    for sub in &ledger.subs {
        let id = sub_id(&ledger.id, sub);
        let newest = dispute.subs.iter().find(|state| state.id == id);
        let balances = newest.map_or(&sub.first, |state| &state.balances);
        let own = balances.iter().flat_map(|balances| balances.of(part));
        for (share, amount) in shares.iter_mut().zip(own) {
            *share = share.saturating_add(*amount);
        }
    }
    Some(shares)
}
