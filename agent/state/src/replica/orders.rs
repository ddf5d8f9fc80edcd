//! Records which message consumed each order number of the agent's account, and each issue number.
//!
//! An order is valid in any member's envelope, so the result of the agent's own envelope is not the order's result.
//! The replica also has no result for an envelope that the agent signed with an earlier certificate.

use std::cell::RefCell;

use bytes::Bytes;
use prost::Message as _;
use protos::TxId;

use super::Replica;
use super::applier::OUTCOMES;
use crate::account::Account;
use crate::fold::{Code, Message, Source, SourceError, StateTx, Writes};
use crate::modules::asset;
use crate::modules::batch::ID_BYTES;
use crate::receipt::Receipt;
use crate::store::StoreError;
use crate::wire::asset::{AssetMessage, Issue, asset_message};

/// A sequence number, which only one message can consume.
#[derive(Clone, Copy)]
pub(crate) enum Number<'a> {
    /// An order number of the agent's account.
    Order(u64),
    /// An issue number of the named asset.
    Issue(&'a str, u64),
}

impl Number<'_> {
    pub(crate) fn value(self) -> u64 {
        let (Self::Order(value) | Self::Issue(_, value)) = self;
        value
    }

    /// Returns another number of the same sequence.
    pub(crate) fn with_value(self, value: u64) -> Self {
        match self {
            Self::Order(_) => Self::Order(value),
            Self::Issue(name, _) => Self::Issue(name, value),
        }
    }
}

/// The message that consumed a number. Extends `Outcome`, and is pruned and exported like one.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ConsumedNumber {
    #[prost(uint64, tag = "1")]
    pub(crate) block: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) code: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) tx_id: Bytes,
    #[prost(string, tag = "4")]
    pub(crate) module: String,
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) data: Bytes,
    /// Set for an item of a batch.
    #[prost(bytes = "bytes", tag = "6")]
    pub(crate) item_key: Bytes,
}

impl ConsumedNumber {
    fn new(block: u64, message: &Message, code: Code) -> Self {
        let header = message.signature_header();
        Self {
            block,
            code: code as u32,
            tx_id: Bytes::copy_from_slice(TxId::compute(&header.nonce, &header.creator).as_bytes()),
            module: message.module.clone(),
            data: message.data.clone(),
            item_key: message.item.clone().map_or_default(|(_, key)| key),
        }
    }

    pub(crate) fn result(&self) -> Option<(Code, Receipt)> {
        let receipt = Receipt {
            tx_id: TxId::from_bytes(self.tx_id.as_ref().try_into().ok()?),
            block: self.block,
        };
        Some((Code::from_number(self.code.try_into().ok()?)?, receipt))
    }
}

pub(crate) fn item_id(item_key: &[u8]) -> &[u8] {
    item_key.get(..ID_BYTES).unwrap_or_default()
}

fn item_record(account: Account, item_key: &[u8]) -> Vec<u8> {
    [&[OUTCOMES], &b"key/"[..], &account.0, item_id(item_key)].concat()
}

fn key(account: Account, number: Number<'_>) -> Vec<u8> {
    match number {
        Number::Order(number) => [&[OUTCOMES], &account.0[..], &number.to_be_bytes()].concat(),
        Number::Issue(name, number) => [
            &[OUTCOMES],
            &b"issue/"[..],
            name.as_bytes(),
            &number.to_be_bytes(),
        ]
        .concat(),
    }
}

/// Returns an observer for the fold of one block, which adds a record to `records` for each consumed number. `before` is
/// the state before the block. If reading it fails, the error is stored in `fault`, and the records are incomplete.
pub(super) fn recorder(
    account: Option<Account>,
    block: u64,
    before: &dyn Source,
    records: &mut Writes,
    fault: &RefCell<Option<SourceError>>,
) -> impl FnMut(&Message, Code, &Writes) {
    let watched = account.map(|account| (account, asset::next_order_record(account)));
    move |message, code, writes| {
        let Some((account, counter)) = &watched else {
            return;
        };
        let mut record = |key| {
            let consumed = || Some(ConsumedNumber::new(block, message, code).encode_to_vec());
            records.entry(key).or_insert_with(consumed);
        };
        if let Some((_, item_key)) = message.item.as_ref().filter(|(signer, _)| signer == account) {
            record(item_record(*account, item_key));
        }
        if let Some(Some(next)) = writes.get(counter)
            && let Ok(next @ 1..) = u64::decode(&next[..])
        {
            record(key(*account, Number::Order(next - 1)));
        }
        if let Some(issue) = consumed_issue(message, before, writes, fault) {
            record(key(*account, Number::Issue(&issue.asset, issue.number)));
        }
    }
}

/// Returns the issuance in a message, if the block's `writes` so far have consumed its number.
fn consumed_issue(
    message: &Message,
    before: &dyn Source,
    writes: &Writes,
    fault: &RefCell<Option<SourceError>>,
) -> Option<Issue> {
    let data = (message.module == asset::NAME).then(|| message.data.clone())?;
    let asset_message::Kind::Issue(issue) = AssetMessage::decode(data).ok()?.kind? else {
        return None;
    };
    let next = |writes: &Writes| asset::next_issue(&StateTx::new(before, writes, fault, ""), &issue.asset);
    let consumed = next(&Writes::new())..next(writes);
    consumed.contains(&issue.number).then_some(issue)
}

impl Replica {
    /// Whether the state's next number has passed `number`.
    pub(crate) fn is_consumed(&self, number: Number<'_>) -> Result<bool, StoreError> {
        self.read(|state| match number {
            Number::Order(number) => self
                .account
                .is_some_and(|own| asset::next_order(state, own) > number),
            Number::Issue(name, number) => asset::next_issue(state, name) > number,
        })
    }

    /// Returns the record of the account's item with the same ID as this key.
    pub(crate) fn item(&self, item_key: &[u8]) -> Result<Option<ConsumedNumber>, StoreError> {
        self.account.map_or(Ok(None), |account| {
            self.store.read(&item_record(account, item_key))
        })
    }

    /// Returns up to `max` records of the numbers from `first` to `end`, exclusive. A rejection can skip billions of
    /// numbers, which have no records.
    pub(crate) fn consumed_from(
        &self,
        first: Number<'_>,
        end: u64,
        max: usize,
    ) -> Result<Vec<(u64, ConsumedNumber)>, StoreError> {
        let Some(account) = self.account else {
            return Ok(Vec::new());
        };
        let from = key(account, first);
        let records = self
            .store
            .scan(&from, &key(account, first.with_value(end)), max)?
            .into_iter();
        // The name of another asset can start with this one.
        let numbered = records.filter_map(|(key, value)| {
            Some((
                u64::from_be_bytes(key.get(from.len() - 8..)?.try_into().ok()?),
                value,
            ))
        });
        numbered
            .map(|(number, value)| Ok((number, self.store.decode(&from, &value)?)))
            .collect()
    }

    /// Returns `None` if this replica has no record of the block that consumed `number`, for example after an import.
    pub(crate) fn consumed_by(&self, number: Number<'_>) -> Result<Option<ConsumedNumber>, StoreError> {
        self.account
            .map_or(Ok(None), |account| self.store.read(&key(account, number)))
    }
}
