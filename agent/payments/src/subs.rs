//! Sub-channels, which hold part of a payment channel's funds and have their own states.
//!
//! Payments in different sub-channels do not wait for each other, and a sub-channel can be settled at any time.

use bytes::Bytes;

use super::pair::RequestError;
use super::pair::changes::sub_nonce;
use super::task::Waiting;
use super::{PaymentError, Payments};
use crate::wire::payments::request::Change;
use crate::wire::payments::{OpenSub, Pay, SettleSub, Verdict};
use state::modules::settlement::states::{Id, sub_id};
use state::operations::Key;
use state::wire::settlement::{Balances, Part, Sub};

/// Returns the ID of the sub-channel that this request of `part` opens.
pub(crate) fn opened_sub(id: &Id, part: Part, number: u64, first: Option<Balances>) -> Id {
    let nonce = sub_nonce(part, number);
    sub_id(id, &Sub { nonce, first })
}

impl Payments {
    /// Opens a sub-channel funded with these amounts from both balances. Returns its ID once it is usable.
    pub async fn open_sub(&self, id: &Id, asset: &str, own: u64, theirs: u64) -> Result<Id, PaymentError> {
        self.request_sub(id, asset, [own, theirs], Waiting::UntilDispute)
            .await
    }

    /// Like [`open_sub`](Self::open_sub), and stores the outcome and the ID under `key`.
    pub async fn open_sub_once(
        &self,
        id: &Id,
        asset: &str,
        deposits: [u64; 2],
        key: Key,
    ) -> Result<Id, PaymentError> {
        self.request_sub(id, asset, deposits, Waiting::UntilDecided(vec![key]))
            .await
    }

    async fn request_sub(
        &self,
        id: &Id,
        asset: &str,
        [own, theirs]: [u64; 2],
        waiting: Waiting,
    ) -> Result<Id, PaymentError> {
        let family = self.handle(id)?.family.borrow().clone();
        let index = family.params.assets.iter().position(|name| name == asset);
        let index = index.ok_or(RequestError::Malformed)?;
        let only = |amount: u64| {
            let mut amounts = vec![0; family.params.assets.len()];
            amounts[index] = amount;
            amounts
        };
        let (leader, follower) = match family.part {
            Part::Leader => (only(own), only(theirs)),
            Part::Follower => (only(theirs), only(own)),
        };
        let first = Some(Balances { leader, follower });
        let open = OpenSub { first: first.clone() };
        let number = self
            .request_one(id, None, Change::OpenSub(Box::new(open)), waiting)
            .await?;
        Ok(opened_sub(id, family.part, number, first))
    }

    /// Pays the partner in a sub-channel. Returns when the payment is final and a guard has the new state.
    pub async fn pay_in(
        &self,
        id: &Id,
        sub: &Id,
        asset: &str,
        amount: u64,
        reference: Bytes,
    ) -> Result<(), PaymentError> {
        let asset = self.handle(id)?.asset(asset).ok_or(RequestError::Malformed)?;
        let pay = Pay {
            asset,
            amount,
            reference,
        };
        self.request_change(id, Some(sub), Change::Pay(pay)).await?;
        Ok(())
    }

    /// Makes a batch of payments in a sub-channel. Assets are given as indices into the payment channel's assets.
    pub async fn pay_all_in(&self, id: &Id, sub: &Id, payments: Vec<Pay>) -> Vec<Result<(), PaymentError>> {
        self.pay_batch(id, Some(sub), payments, Waiting::UntilDispute)
            .await
    }

    /// Moves a sub-channel's funds back into the payment channel's balances.
    pub async fn settle_sub(&self, id: &Id, sub: &Id) -> Result<(), PaymentError> {
        let handle = self.handle(id)?;
        let find = || {
            let state = handle.family.borrow().state();
            state.subs.into_iter().find(|locked| sub_id(id, locked) == *sub)
        };
        let settle = SettleSub {
            nonce: find().ok_or(RequestError::NoSub)?.nonce,
            last: None,
        };
        match self
            .request_change(id, None, Change::SettleSub(Box::new(settle)))
            .await
        {
            // The partner may have settled the sub-channel first. Verdicts are unsigned, so the state decides.
            Err(PaymentError::PassedOver(Verdict::Unknown)) if find().is_none() => Ok(()),
            result => result.map(drop),
        }
    }
}
