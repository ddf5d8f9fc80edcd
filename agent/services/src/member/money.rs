//! A member's funds on the ordering channel: issuing, transferring and redeeming.

use bytes::Bytes;

use super::orders::OrderResult;
use super::queue::{Ticket, Turn, cancelled};
use super::rejections::replayable;
use super::{Member, MemberError, OpenOrder};
use state::account::{Account, Purpose};
use state::fold::Code;
use state::modules::asset::{self, REDEEM, TRANSFER};
use state::modules::{batch, setup};
use state::store::StoreError;
use state::submit::{ISSUE, ORDER};
use state::wire::asset::{Issue, Item, Order, Redemption, Transfer};

/// An order for the `asset` module, before it has a number.
#[derive(Clone, Copy, Debug)]
pub enum AssetOrder<'a> {
    Issue { to: Account },
    Transfer { to: Account, note: &'a str },
    Redeem { to: &'a str },
}

impl AssetOrder<'_> {
    pub fn to_item(self, asset: &str, amount: u64) -> Item {
        let (number, asset) = (0, asset.to_owned());
        match self {
            Self::Issue { to } => {
                let account = to.to_bytes();
                Item::new(
                    batch::ISSUE,
                    &Issue {
                        asset,
                        number,
                        account,
                        amount,
                    },
                )
            }
            Self::Transfer { to, note } => {
                let (to, note) = (to.to_bytes(), note.to_owned());
                Item::new(
                    TRANSFER,
                    &Transfer {
                        number,
                        to,
                        asset,
                        amount,
                        note,
                    },
                )
            }
            Self::Redeem { to } => {
                let to = to.to_owned();
                Item::new(
                    REDEEM,
                    &Redemption {
                        number,
                        asset,
                        amount,
                        to,
                    },
                )
            }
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
    /// number, and `message` wraps it for the module. A returned rejection is final. The order needs a block of its own,
    /// unlike one that is passed to [`send_order`](Self::send_order).
    pub async fn order<B: prost::Message, M: prost::Message>(
        &self,
        purpose: Purpose,
        body: impl FnOnce(u64) -> B,
        message: impl FnOnce(Order) -> M,
    ) -> Result<Code, MemberError> {
        let mut ticket = Ticket::new(self, OpenOrder::of_kind(purpose.module), None, None);
        let Turn::Own(_turn) = ticket.turn().await? else {
            return Err(cancelled());
        };
        self.void_before_order().await?;
        let number = self.next_order()?;
        self.0.submitter.find_lost_orders(self.account()).await?;
        let data = message(self.sign_order(purpose, &body(number))).encode_to_vec();
        self.send_signed(&ticket, number, purpose.module, data.into())
            .await
    }

    async fn send(&self, order: AssetOrder<'_>, asset: &str, amount: u64) -> Result<Code, MemberError> {
        self.send_order(order.to_item(asset, amount), None).await
    }

    /// Sends an item as a message of its own. The caller must have the turn.
    pub(super) async fn send_single(
        &self,
        ticket: &Ticket<'_>,
        item: &Item,
        number: u64,
    ) -> Result<Code, MemberError> {
        let Some((module, data)) = item.to_message(number, |purpose, body| self.sign_body(purpose, body))
        else {
            return Ok(Code::Bad);
        };
        let Some(issue) = item.issue() else {
            return self.send_signed(ticket, number, module, data).await;
        };
        // Under any rules, a rejection may leave the number unused, and an orderer can then execute another copy.
        if let Some(code) = self.reject_unsent(module, &data, true).await? {
            return Ok(code);
        }
        let key = format!("{ISSUE}{}/{number}", issue.asset);
        let submitted = ticket.submit(&key, module, &data)?;
        // No harmless message consumes an issue number.
        self.wait_for_order(&key, submitted).await?.final_code()
    }

    pub(super) async fn void_before_order(&self) -> Result<(), MemberError> {
        self.void_replayable().await.map_err(|_| not_voided())
    }

    async fn send_signed(
        &self,
        ticket: &Ticket<'_>,
        number: u64,
        module: &str,
        data: Bytes,
    ) -> Result<Code, MemberError> {
        let is_exposed = !self.rejections_are_final(module);
        if let Some(code) = self.reject_unsent(module, &data, is_exposed).await? {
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
        let submitted = ticket.submit(&key, module, &data)?;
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
        data: &Bytes,
        is_exposed: bool,
    ) -> Result<Option<Code>, StoreError> {
        // An order that the orderers reject cannot be cancelled, and would block the account.
        if data.len() > self.orderable_bytes_max() {
            return Ok(Some(Code::Bad));
        }
        if !is_exposed {
            return Ok(None);
        }
        self.foresee_rejection(module, data.clone()).await
    }

    pub(super) fn next_order(&self) -> Result<u64, StoreError> {
        self.0
            .replica
            .read(|state| asset::next_order(state, self.account()))
    }

    pub(super) fn sign_order(&self, purpose: Purpose, body: &impl prost::Message) -> Order {
        self.sign_body(purpose, body.encode_to_vec().into())
    }

    fn sign_body(&self, purpose: Purpose, body: Bytes) -> Order {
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

fn not_voided() -> MemberError {
    MemberError::Behind("it was rejected, and is not voided yet".to_owned())
}
