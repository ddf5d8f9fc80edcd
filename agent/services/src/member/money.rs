//! A member's funds on the ordering channel: issuing, transferring and redeeming.

use prost::Message as _;

use super::orders::ISSUE;
use super::rejections::replayable;
use super::{Member, MemberError};
use state::account::{Account, Purpose};
use state::fold::Code;
use state::modules::asset::{self, REDEEM, TRANSFER};
use state::modules::setup;
use state::store::StoreError;
use state::submit::ORDER;
use state::wire::asset::asset_message::Kind;
use state::wire::asset::{AssetMessage, Issue, Order, Redemption, Transfer};

impl Member {
    /// Issues an amount of an asset whose issuer is this member's organisation.
    pub async fn issue(&self, asset: &str, to: Account, amount: u64) -> Result<Code, MemberError> {
        let _turn = self.turn().await?;
        let begin = format!("{ISSUE}{asset}/");
        self.wait_for_earlier(&begin).await?;
        let number = self.0.replica.read(|state| asset::next_issue(state, asset))?;
        let issue = Issue {
            asset: asset.to_owned(),
            number,
            account: to.to_bytes(),
            amount,
        };
        let (key, message) = (format!("{begin}{number}"), message(Kind::Issue(issue)));
        if !self.rejections_are_final(asset::NAME)
            && let Some(code) = self
                .foresee_rejection(asset::NAME, message.encode_to_vec().into())
                .await?
        {
            return Ok(code);
        }
        let sending = async {
            match self.submit_order(&key, asset::NAME, &message).await? {
                code @ (Code::Ok | Code::OldNumber) => Ok(code),
                code if self.rejections_are_final(asset::NAME) => Ok(code),
                // Only a successful issuance consumes a number.
                code => Err(replayable(code)),
            }
        };
        self.unless_repeated((&begin, number), asset::NAME, sending).await
    }

    /// Transfers funds from this member's account.
    pub async fn transfer(
        &self,
        to: Account,
        asset: &str,
        amount: u64,
        note: &str,
    ) -> Result<Code, MemberError> {
        let transfer = |number| Transfer {
            number,
            to: to.to_bytes(),
            asset: asset.to_owned(),
            amount,
            note: note.to_owned(),
        };
        self.order(TRANSFER, transfer, |order| message(Kind::Transfer(order)))
            .await
    }

    /// Redeems funds from the channel. The issuer pays them out to `to`.
    pub async fn redeem(&self, asset: &str, amount: u64, to: &str) -> Result<Code, MemberError> {
        let redemption = |number| Redemption {
            number,
            asset: asset.to_owned(),
            amount,
            to: to.to_owned(),
        };
        self.order(REDEEM, redemption, |order| message(Kind::Redeem(order)))
            .await
    }

    /// Submits an order from this member's account to the module that `purpose` names. `body` builds the order from its
    /// number, and `message` wraps it for the module. A returned rejection is final.
    pub async fn order<B: prost::Message, M: prost::Message>(
        &self,
        purpose: Purpose,
        body: impl FnOnce(u64) -> B,
        message: impl FnOnce(Order) -> M,
    ) -> Result<Code, MemberError> {
        let _turn = self.turn().await?;
        // Wait for earlier orders, even those whose callers are gone: two orders with the same number would collide.
        self.wait_for_earlier(ORDER).await?;
        let (number, module) = (self.next_order()?, purpose.module);
        let message = message(self.sign_order(purpose, &body(number)));
        let is_exposed = !self.rejections_are_final(module);
        if is_exposed
            && let Some(code) = self
                .foresee_rejection(module, message.encode_to_vec().into())
                .await?
        {
            return Ok(code);
        }
        let sending = async {
            if is_exposed {
                self.set_exposed(Some(number)).await?;
            }
            let key = format!("{ORDER}{number}");
            match self.submit_order(&key, module, &message).await? {
                code if is_exposed && code != Code::Ok => self.finalize(module, number, code).await,
                code => Ok(code),
            }
        };
        self.unless_repeated((ORDER, number), module, sending).await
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
