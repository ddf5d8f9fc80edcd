//! Records which message consumed each order number of the agent's account.
//!
//! An order is valid in any member's envelope, so the result of the agent's own envelope is not the order's result.

use bytes::Bytes;
use prost::Message as _;
use protos::TxId;

use super::Replica;
use super::applier::OUTCOMES;
use crate::account::Account;
use crate::fold::{Code, Message, Writes};
use crate::modules::asset;

/// The message that consumed an order number. Extends `Outcome`, and is pruned and exported like one.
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

fn key(account: Account, number: u64) -> Vec<u8> {
    [&[OUTCOMES], &account.0[..], &number.to_be_bytes()].concat()
}

/// Returns an observer for the fold of one block, which adds a record to `records` for each consumed number.
pub(super) fn recorder(
    account: Option<Account>,
    block: u64,
    records: &mut Writes,
) -> impl FnMut(&Message, Code, &Writes) {
    let watched = account.map(|account| (account, asset::next_order_record(account)));
    move |message, code, writes| {
        if let Some((account, counter)) = &watched
            && let Some(Some(next)) = writes.get(counter)
            && let Ok(next @ 1..) = u64::decode(&next[..])
        {
            records.entry(key(*account, next - 1)).or_insert_with(|| {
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
        }
    }
}

impl Replica {
    /// Whether the state's next order number for the agent's account has passed `number`.
    pub(crate) fn is_consumed(&self, number: u64) -> bool {
        let next = |account| self.read(|state| asset::next_order(state, account)).ok();
        self.account.and_then(next).is_some_and(|next| next > number)
    }

    /// Returns `None` if this replica has no record of the block that consumed `number`, for example after an import.
    pub(crate) fn consumed_by(&self, number: u64) -> Option<ConsumedNumber> {
        self.store.read(&key(self.account?, number)).ok()?
    }
}
