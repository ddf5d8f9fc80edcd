//! The member's intentions to move money, which it repeats blindly. Each must move it at most once, must have moved it if the agent reported it as
//! done, and must not have moved it if the agent reported every attempt as failed. Identical orders are
//! audited together.

use std::time::Duration;

use services::Account;
use services::modules::asset;

use super::chain::{Chain, DOLLAR, POINTS};
use super::network::key;
use super::partner::Partner;
use crate::api::v1::run_once_request::Operation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Transfer,
    Issue,
    Redeem,
    /// Uses a sub-channel if there is one and the amount is even.
    Pay,
}

#[derive(Clone, Debug)]
pub(super) struct Intention {
    pub(super) kind: Kind,
    pub(super) amount: u64,
    /// The index of the first intention with an identical order, whose payee this one shares.
    pub(super) same_as: Option<usize>,
    /// When the member stops waiting, and cancels the order or closes the payment channel.
    pub(super) timeout: Option<Duration>,
    /// The request of the latest attempt. `None` if the next step is a new attempt.
    pub(super) request: Option<Operation>,
    /// A contradiction that the member has noticed.
    pub(super) problem: Option<String>,
    attempts_left: u64,
    /// Whether the money has moved, once the member has finished.
    pub(super) is_done: Option<bool>,
    /// Whether the agent has reported that the outcome cannot be learned.
    is_unknown: bool,
    /// Whether an import may have skipped the block with the order.
    is_skipped: bool,
    pub(super) is_abandoned: bool,
    /// Whether the member had finished when the agent's folder was last copied.
    is_in_copy: bool,
    /// Whether the agent's records of this intention were lost. Only the audit knows this.
    is_forgotten: bool,
}

impl Intention {
    pub(super) fn new(kind: Kind, random: u64) -> Self {
        let amount_max = match kind {
            Kind::Transfer | Kind::Issue => 1200,
            Kind::Redeem => 300,
            Kind::Pay => 9,
        };
        let [_, timeout, attempts, ..] = random.to_be_bytes();
        let timeouts = [
            None,
            None,
            None,
            Some(1),
            Some(10),
            Some(100),
            Some(1000),
            Some(1000),
        ];
        Self {
            kind,
            amount: 1 + random % amount_max,
            timeout: timeouts[usize::from(timeout) % timeouts.len()].map(Duration::from_millis),
            same_as: None,
            request: None,
            problem: None,
            attempts_left: u64::from(attempts % 2),
            is_done: None,
            is_unknown: false,
            is_skipped: false,
            is_abandoned: false,
            is_in_copy: false,
            is_forgotten: false,
        }
    }

    /// Returns the key of the current attempt.
    pub(super) fn key(&self, index: usize) -> String {
        format!("{index}.{}", self.attempts_left)
    }

    /// Returns the least and the most times that the money may have moved.
    fn movements(&self) -> (u64, u64) {
        match self.is_done {
            // An attempt that failed before it was sent is new to older records.
            Some(false) if self.is_forgotten => (0, 1),
            Some(is_done) => (is_done.into(), is_done.into()),
            None => (0, 1),
        }
    }

    /// Returns true, because the member has finished.
    pub(super) fn note_done(&mut self) -> bool {
        self.is_done = Some(true);
        true
    }

    /// Returns true, because the manual advises against repeating.
    pub(super) fn note_unknown(&mut self) -> bool {
        (self.is_unknown, self.is_abandoned) = (true, true);
        true
    }

    /// Returns whether the member gives up.
    pub(super) fn note_failure(&mut self) -> bool {
        if self.attempts_left == 0 {
            self.is_done = Some(false);
            return true;
        }
        self.attempts_left -= 1;
        self.request = None;
        false
    }

    fn check_reports(&self, has_lost_records: bool) -> Result<(), String> {
        if self.is_forgotten {
            return Ok(());
        }
        if self.is_unknown && !self.is_skipped && !has_lost_records {
            return Err("its outcome is unknown, although no records were lost".to_owned());
        }
        self.problem.clone().map_or(Ok(()), Err)
    }
}

/// Compares the reports for identical intentions with the number of times that the money has moved.
fn check_movements(group: &[&Intention], was_signed: bool, times: u64) -> Result<(), String> {
    let least: u64 = group.iter().map(|intention| intention.movements().0).sum();
    let most: u64 = group.iter().map(|intention| intention.movements().1).sum();
    if times > most || (times < least && !was_signed) {
        return Err(format!(
            "the money has moved {times} times, but the reports allow {least} to {most}"
        ));
    }
    Ok(())
}

/// Only identical transfers and issuances share a payee, whose balance shows how often they were executed.
pub(super) fn payee(index: usize) -> Account {
    key(&format!("payee {index}")).account()
}

/// Returns the destination of a redemption, or the reference of a payment.
pub(super) fn label(index: usize) -> String {
    format!("intention {index}")
}

#[derive(Default)]
pub(super) struct Intentions(Vec<Intention>);

/// The most that the intentions may have taken from the member.
#[derive(Default)]
pub(super) struct Spent {
    pub(super) dollars: u64,
    pub(super) euros: u64,
}

impl Intentions {
    pub(super) fn add(&mut self, intention: Intention) -> usize {
        self.0.push(intention);
        self.0.len() - 1
    }

    /// Adds an order with a new key that is identical to the last order, if there is one.
    pub(super) fn add_identical(&mut self) -> Option<usize> {
        let is_order = |other: &Intention| other.kind != Kind::Pay && !other.is_forgotten;
        let index = self.0.iter().rposition(is_order)?;
        let Intention {
            kind,
            amount,
            same_as,
            ..
        } = self.0[index];
        Some(self.add(Intention {
            amount,
            same_as: same_as.or(Some(index)),
            ..Intention::new(kind, 0)
        }))
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&mut self, index: usize) -> &mut Intention {
        &mut self.0[index]
    }

    pub(super) fn unfinished(&self) -> Vec<usize> {
        let is_unfinished = |index: &usize| self.0[*index].is_done.is_none() && !self.0[*index].is_abandoned;
        (0..self.0.len()).filter(is_unfinished).collect()
    }

    pub(super) fn abandon(&mut self) {
        for intention in &mut self.0 {
            intention.is_abandoned = true;
        }
    }

    pub(super) fn note_import(&mut self) {
        for intention in &mut self.0 {
            intention.is_skipped |= intention.is_done.is_none() && intention.kind != Kind::Pay;
        }
    }

    pub(super) fn note_copy(&mut self) {
        for intention in &mut self.0 {
            intention.is_in_copy = intention.is_done.is_some();
        }
    }

    pub(super) fn note_lost_records(&mut self) {
        for intention in &mut self.0 {
            intention.is_forgotten |= !intention.is_in_copy;
        }
    }

    /// `has_forked` is set if the partner has signed conflicting states, so that versions do not identify payments.
    pub(super) fn audit(&self, chain: &Chain, partner: &Partner, has_forked: bool) -> Result<Spent, String> {
        let mut spent = Spent::default();
        let has_lost_records = self.0.iter().any(|intention| intention.is_forgotten);
        for (index, intention) in self.0.iter().enumerate() {
            let Intention {
                kind,
                amount,
                same_as: None,
                ..
            } = *intention
            else {
                continue;
            };
            let identical = self.0.iter().filter(|other| other.same_as == Some(index));
            let group: Vec<_> = identical.chain([intention]).collect();
            let received = |name| chain.read(|state| asset::balance(state, payee(index), name)) / amount;
            // The partner may let an old state stand, and so give up a payment that it has.
            let (was_signed, times) = match kind {
                Kind::Transfer => (false, received(DOLLAR)),
                Kind::Issue => (false, received(POINTS)),
                Kind::Redeem => (false, chain.redemptions_to(&label(index))),
                Kind::Pay => partner.collected(chain, &label(index)),
            };
            match kind {
                Kind::Transfer | Kind::Redeem => spent.dollars += amount * times,
                Kind::Pay if intention.is_forgotten || intention.is_done != Some(false) => {
                    spent.euros += amount;
                }
                Kind::Pay | Kind::Issue => {}
            }
            if kind == Kind::Pay && (has_forked || intention.is_forgotten) {
                continue;
            }
            let checked = group
                .iter()
                .try_for_each(|member| member.check_reports(has_lost_records));
            let checked = checked.and_then(|()| check_movements(&group, was_signed, times));
            checked.map_err(|problem| format!("intention {index} ({kind:?} of {amount}): {problem}"))?;
        }
        Ok(spent)
    }
}

#[test]
fn order_moves_money_once_however_often_records_are_lost() {
    let mut all = Intentions::default();
    let original = all.add(Intention::new(Kind::Transfer, 0));
    all.get(original).note_done();
    all.note_copy();
    all.add_identical().unwrap();
    for _ in 0..2 {
        all.note_lost_records();
        let group: Vec<_> = all.0.iter().collect();
        let allowed = (0..9).filter(|times| check_movements(&group, false, *times).is_ok());
        assert!(allowed.eq(1..=2));
    }
}
