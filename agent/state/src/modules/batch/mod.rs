//! Batches: many orders of one account under one signature, starting with rules version 4.
//!
//! A batch consumes one order number for each item, or none. An account therefore still has only one message in flight,
//! and any other message with its first number prevents all of its items.
//!
//! Source: `docs/spec/services.md` §1.1.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use prost::Message as _;

use super::rejections::{self, Numbered};
use super::{RulesVersion, asset, relay};
use crate::account::{Account, Purpose};
use crate::interface::{BlockCtx, Code, Message, StateTx};
use crate::wire::asset::{AssetMessage, Batch, BatchMessage, Issue, Item, Order, asset_message};
use crate::wire::relay::{RelayMessage, relay_message};

/// The signature purpose for a batch.
pub const BATCH: Purpose = Purpose {
    module: asset::NAME,
    kind: "batch",
};
/// The type of an item that contains an issuance. The envelope authorises it, not the account.
pub const ISSUE: Purpose = Purpose {
    module: asset::NAME,
    kind: "issue",
};
pub const ITEMS_MAX: usize = 1000;
/// Checked before decoding, because empty items take far more memory than space.
const BODY_BYTES_MAX: usize = 64 << 10;
/// An item's key consists of an ID, and a checksum of the caller's arguments.
pub const ID_BYTES: usize = 16;
pub const KEY_BYTES: usize = 24;

type Wrap = fn(Order) -> Vec<u8>;

/// The orders that can be items, with the functions that turn them into messages.
const ORDERS: [(Purpose, Wrap); 7] = [
    (asset::TRANSFER, |order| {
        for_asset(asset_message::Kind::Transfer(order))
    }),
    (asset::REDEEM, |order| {
        for_asset(asset_message::Kind::Redeem(order))
    }),
    (relay::SET_SERVICE, |order| {
        for_relay(relay_message::Kind::SetService(order))
    }),
    (relay::OFFER, |order| for_relay(relay_message::Kind::Offer(order))),
    (relay::STAKE, |order| for_relay(relay_message::Kind::Stake(order))),
    (relay::UNSTAKE, |order| {
        for_relay(relay_message::Kind::Unstake(order))
    }),
    (relay::OPEN_SESSION, |order| {
        for_relay(relay_message::Kind::OpenSession(order))
    }),
];

fn for_asset(kind: asset_message::Kind) -> Vec<u8> {
    AssetMessage { kind: Some(kind) }.encode_to_vec()
}

fn for_relay(kind: relay_message::Kind) -> Vec<u8> {
    RelayMessage { kind: Some(kind) }.encode_to_vec()
}

impl Item {
    /// Creates an item without a key. The number in `body` must be 0.
    pub fn new(purpose: Purpose, body: &impl prost::Message) -> Self {
        Self {
            key: Bytes::new(),
            r#type: purpose.kind.to_owned(),
            body: body.encode_to_vec().into(),
        }
    }

    pub fn issue(&self) -> Option<Issue> {
        let body = (self.r#type == ISSUE.kind).then_some(&self.body)?;
        RulesVersion::V4
            .read(body)
            .filter(|issue: &Issue| issue.number == 0)
    }

    /// Returns the number that this item gets as a single message.
    pub fn next_number(&self, state: &StateTx<'_>, account: Account) -> u64 {
        match self.issue() {
            Some(issue) => asset::next_issue(state, &issue.asset),
            None => asset::next_order(state, account),
        }
    }

    /// Returns the module and the data of the single message that has the same effect. `None` if the item is malformed.
    pub fn to_message(
        &self,
        number: u64,
        sign: impl FnOnce(Purpose, Bytes) -> Order,
    ) -> Option<(&'static str, Bytes)> {
        if let Some(issue) = self.issue() {
            let data = for_asset(asset_message::Kind::Issue(Issue { number, ..issue }));
            return Some((asset::NAME, data.into()));
        }
        let (purpose, wrap) = ORDERS.iter().find(|(purpose, _)| purpose.kind == self.r#type)?;
        let body = [&Numbered { number }.encode_to_vec()[..], &self.body].concat();
        Some((purpose.module, wrap(sign(*purpose, body.into())).into()))
    }

    /// The inverse of [`to_message`](Self::to_message).
    fn from_message(module: &str, data: &Bytes) -> Option<Self> {
        if let Some((purpose, order)) = rejections::order_in(module, data, RulesVersion::V1) {
            let number = Numbered::decode(order.body.clone()).ok()?.encode_to_vec();
            let body = Bytes::copy_from_slice(order.body.strip_prefix(&number[..])?);
            return Some(Self {
                body,
                ..Self::new(purpose, &())
            });
        }
        match AssetMessage::decode(data.clone()).ok()?.kind? {
            asset_message::Kind::Issue(issue) if module == asset::NAME => {
                Some(Self::new(ISSUE, &Issue { number: 0, ..issue }))
            }
            _ => None,
        }
    }
}

/// Returns the signed batch in a message.
pub(crate) fn order_in(module: &str, data: &Bytes) -> Option<Order> {
    let data = (module == asset::NAME).then_some(data)?;
    RulesVersion::V4.read::<BatchMessage>(data)?.batch
}

/// Returns the items of a batch, or the one item without a key that equals a single order or issuance.
pub fn items_in(module: &str, data: &Bytes) -> Vec<Item> {
    match order_in(module, data) {
        Some(order) => Batch::decode(order.body).unwrap_or_default().items,
        None => Vec::from_iter(Item::from_message(module, data)),
    }
}

/// Decides whether the items of a batch are applied. `state` belongs to the `asset` module.
pub(crate) fn admit(
    state: &mut StateTx<'_>,
    order: &Order,
    message: &Message,
    block: &BlockCtx<'_>,
) -> Result<(Account, Batch), Code> {
    let (account, batch) =
        read(state, order, block).inspect_err(|_| rejections::void_order(state, BATCH, order, block))?;
    // The numbers stay unused, so that a copy in another organisation's envelope cannot make the issuances fail.
    if !batch.sender.is_empty() && message.organisation(block.config) != Some(&batch.sender) {
        return Err(Code::Denied);
    }
    asset::check_order(order, BATCH, block)?;
    Ok((account, batch))
}

fn read(state: &StateTx<'_>, order: &Order, block: &BlockCtx<'_>) -> Result<(Account, Batch), Code> {
    let account = Account::from_bytes(&order.account).map_err(|_| Code::Bad)?;
    let body = Some(&order.body).filter(|body| body.len() <= BODY_BYTES_MAX);
    let batch: Batch = body.and_then(|body| block.rules.read(body)).ok_or(Code::Bad)?;
    let count = batch.items.len();
    if !(1..=ITEMS_MAX).contains(&count)
        || batch.items.iter().any(|item| item.key.len() != KEY_BYTES)
        || batch.number.checked_add(count as u64).is_none()
    {
        return Err(Code::Bad);
    }
    if batch.number != asset::next_order(state, account) {
        return Err(Code::OldNumber);
    }
    Ok((account, batch))
}
