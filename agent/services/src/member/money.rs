//! A member's funds on the ordering channel: issuing, transferring and redeeming.

use std::convert::Infallible;

use futures::future::BoxFuture;
use prost::Message as _;

use super::orders::OrderResult;
use super::queue::Ticket;
use super::rejections::replayable;
use super::{Member, MemberError, OpenOrder};
use state::account::{Account, Purpose};
use state::fold::Code;
use state::modules::asset::{self, REDEEM, TRANSFER};
use state::modules::setup;
use state::operations::{Key, Pending};
use state::store::StoreError;
use state::submit::{ISSUE, ORDER};
use state::wire::asset::asset_message::Kind;
use state::wire::asset::{AssetMessage, Issue, Order, Redemption, Transfer};

/// An order for the `asset` module, before it has a number.
#[derive(Clone, Copy, Debug)]
pub enum AssetOrder<'a> {
    Issue { to: Account },
    Transfer { to: Account, note: &'a str },
    Redeem { to: &'a str },
}

impl AssetOrder<'_> {
    fn describe(self, asset: &str, amount: u64) -> OpenOrder {
        let (kind, to, note) = match self {
            Self::Issue { to } => ("issue", to.to_string(), ""),
            Self::Transfer { to, note } => ("transfer", to.to_string(), note),
            Self::Redeem { to } => ("redeem", to.to_owned(), ""),
        };
        OpenOrder {
            asset: asset.to_owned(),
            amount,
            to,
            note: note.to_owned(),
            ..OpenOrder::of_kind(kind)
        }
    }
}

impl Member {
    /// Issues an amount of an asset whose issuer is this member's organisation.
    pub async fn issue(&self, asset: &str, to: Account, amount: u64) -> Result<Code, MemberError> {
        self.send(AssetOrder::Issue { to }, asset, amount).await
    }

    /// Transfers funds from this member's account.
    pub async fn transfer(
        &self,
        to: Account,
        asset: &str,
        amount: u64,
        note: &str,
    ) -> Result<Code, MemberError> {
        self.send(AssetOrder::Transfer { to, note }, asset, amount).await
    }

    /// Redeems funds from the channel. The issuer pays them out to `to`.
    pub async fn redeem(&self, asset: &str, amount: u64, to: &str) -> Result<Code, MemberError> {
        self.send(AssetOrder::Redeem { to }, asset, amount).await
    }

    /// Submits an order from this member's account to the module that `purpose` names. `body` builds the order from its
    /// number, and `message` wraps it for the module. A returned rejection is final.
    pub async fn order<B: prost::Message, M: prost::Message>(
        &self,
        purpose: Purpose,
        body: impl FnOnce(u64) -> B,
        message: impl FnOnce(Order) -> M,
    ) -> Result<Code, MemberError> {
        let order = OpenOrder::of_kind(purpose.module);
        let ticket = Ticket::new(self, &mut self.0.queue.lock(), order, None);
        self.send_signed(ticket, purpose, body, message).await
    }

    /// Queues an order if `check` accepts it, given the new order and the pending orders that `among` includes. No other
    /// order is queued in between. The returned future sends the order, and its outcome is stored under `key`.
    pub fn queue<'a, E>(
        &'a self,
        order: AssetOrder<'a>,
        (asset, amount): (&'a str, u64),
        key: Option<Key>,
        among: Pending,
        check: impl FnOnce(&OpenOrder, Vec<OpenOrder>) -> Result<(), E>,
    ) -> Result<BoxFuture<'a, Result<Code, MemberError>>, E> {
        let described = order.describe(asset, amount);
        let mut queue = self.0.queue.lock();
        check(&described, self.open_orders_with(&queue, among))?;
        let ticket = Ticket::new(self, &mut queue, described, key);
        drop(queue);
        Ok(match order {
            AssetOrder::Issue { to } => Box::pin(self.send_issue(ticket, asset, to, amount)),
            AssetOrder::Transfer { to, note } => {
                let transfer = move |number| Transfer {
                    number,
                    to: to.to_bytes(),
                    asset: asset.to_owned(),
                    amount,
                    note: note.to_owned(),
                };
                Box::pin(self.send_signed(ticket, TRANSFER, transfer, |order| message(Kind::Transfer(order))))
            }
            AssetOrder::Redeem { to } => {
                let redemption = move |number| Redemption {
                    number,
                    asset: asset.to_owned(),
                    amount,
                    to: to.to_owned(),
                };
                Box::pin(self.send_signed(ticket, REDEEM, redemption, |order| message(Kind::Redeem(order))))
            }
        })
    }

    async fn send(&self, order: AssetOrder<'_>, asset: &str, amount: u64) -> Result<Code, MemberError> {
        let Ok(sending) = self.queue(order, (asset, amount), None, Pending::All, |_, _| {
            Ok::<_, Infallible>(())
        });
        sending.await
    }

    async fn send_issue(
        &self,
        mut ticket: Ticket<'_>,
        asset: &str,
        to: Account,
        amount: u64,
    ) -> Result<Code, MemberError> {
        let prefix = format!("{ISSUE}{asset}/");
        let _turn = ticket.turn(&prefix).await?;
        let number = self.0.replica.read(|state| asset::next_issue(state, asset))?;
        let issue = Issue {
            asset: asset.to_owned(),
            number,
            account: to.to_bytes(),
            amount,
        };
        let message = message(Kind::Issue(issue));
        // Under any rules, a rejection may leave the number unused, and an orderer can then execute another copy.
        if let Some(code) = self
            .reject_unsent(asset::NAME, message.encode_to_vec(), true)
            .await?
        {
            return Ok(code);
        }
        let key = format!("{prefix}{number}");
        let submitted = ticket.submit(&key, asset::NAME, &message)?;
        match self.wait_for_order(&key, submitted).await? {
            OrderResult::Final(code) => Ok(code),
            // No harmless message consumes an issue number.
            OrderResult::Replayable(code) => Err(replayable(code)),
        }
    }

    async fn send_signed<B: prost::Message, M: prost::Message>(
        &self,
        mut ticket: Ticket<'_>,
        purpose: Purpose,
        body: impl FnOnce(u64) -> B,
        message: impl FnOnce(Order) -> M,
    ) -> Result<Code, MemberError> {
        let _turn = ticket.turn(ORDER).await?;
        let not_voided = || MemberError::Behind("it was rejected, and is not voided yet".to_owned());
        self.void_replayable().await.map_err(|_| not_voided())?;
        let number = self.next_order()?;
        let module = purpose.module;
        let message = message(self.sign_order(purpose, &body(number)));
        let is_exposed = !self.rejections_are_final(module);
        if let Some(code) = self
            .reject_unsent(module, message.encode_to_vec(), is_exposed)
            .await?
        {
            return Ok(code);
        }
        // An identical order with the number of a rejected one would count as its replay, and decide its key.
        if module == asset::NAME && self.replayable_order()?.is_some() {
            return Err(not_voided());
        }
        if is_exposed {
            self.set_exposed(Some(number)).await?;
        }
        let key = format!("{ORDER}{number}");
        let submitted = ticket.submit(&key, module, &message)?;
        match self.wait_for_order(&key, submitted).await? {
            OrderResult::Replayable(code) if !self.void(number).await? => Err(replayable(code)),
            OrderResult::Replayable(code) | OrderResult::Final(code) => Ok(code),
        }
    }

    /// Returns a code for an order that must not be sent, because nothing would make its rejection final. `is_exposed`
    /// means that a rejection by the channel may not be final.
    async fn reject_unsent(
        &self,
        module: &str,
        data: Vec<u8>,
        is_exposed: bool,
    ) -> Result<Option<Code>, StoreError> {
        // An order that the orderers reject cannot be cancelled, and would block the account.
        if data.len() > self.orderable_bytes_max() {
            return Ok(Some(Code::Bad));
        }
        if !is_exposed {
            return Ok(None);
        }
        self.foresee_rejection(module, data.into()).await
    }

    pub(super) fn next_order(&self) -> Result<u64, StoreError> {
        self.0
            .replica
            .read(|state| asset::next_order(state, self.account()))
    }

    pub(super) fn sign_order(&self, purpose: Purpose, body: &impl prost::Message) -> Order {
        let body = bytes::Bytes::from(body.encode_to_vec());
        Order {
            account: self.account().to_bytes(),
            signature: self.0.key.sign(purpose, self.0.replica.channel(), &body),
            body,
        }
    }

    /// Returns an account's balance of each asset, in the setup's order.
    pub fn balances(&self, account: Account) -> Result<Vec<(String, u64)>, MemberError> {
        let read = self.0.replica.read(|state| {
            let assets = setup::current(state).assets.into_iter();
            let balance = |name: String| {
                let amount = asset::balance(state, account, &name);
                (name, amount)
            };
            assets.map(|asset| balance(asset.name)).collect()
        });
        Ok(read?)
    }
}

fn message(kind: Kind) -> AssetMessage {
    AssetMessage { kind: Some(kind) }
}
