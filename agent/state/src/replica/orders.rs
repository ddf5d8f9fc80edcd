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
        let mut record = |number: Number<'_>| {
            records.entry(key(*account, number)).or_insert_with(|| {
                let header = message.signature_header();
                let consumed = ConsumedNumber {
                    block,
                    code: code as u32,
                    tx_id: Bytes::copy_from_slice(TxId::compute(&header.nonce, &header.creator).as_bytes()),
                    module: message.module.clone(),
                    data: message.data.clone(),
                };
                Some(consumed.encode_to_vec())
            });
        };
        if let Some(Some(next)) = writes.get(counter)
            && let Ok(next @ 1..) = u64::decode(&next[..])
        {
            record(Number::Order(next - 1));
        }
        if let Some(issue) = consumed_issue(message, before, writes, fault) {
            record(Number::Issue(&issue.asset, issue.number));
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

    /// Returns `None` if this replica has no record of the block that consumed `number`, for example after an import.
    pub(crate) fn consumed_by(&self, number: Number<'_>) -> Result<Option<ConsumedNumber>, StoreError> {
        self.account
            .map_or(Ok(None), |account| self.store.read(&key(account, number)))
    }
}
