//! The stored form of a key's arguments and outcome.

use bytes::Bytes;
use protos::TxId;

use super::Outcome;
use crate::fold::Code;
use crate::receipt::Receipt;

/// Longer reasons are truncated, because they can quote the caller's input.
const REASON_BYTES_MAX: usize = 300;

/// Tags 7 and 9 occur in stored records, and must not be reused.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Record {
    /// SHA-256 of the arguments. Empty if the key was cancelled before its call arrived.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) arguments: Bytes,
    /// `None` unless the operation is done or has failed.
    #[prost(bool, optional, tag = "2")]
    pub(super) is_done: Option<bool>,
    #[prost(uint32, optional, tag = "3")]
    code: Option<u32>,
    #[prost(string, tag = "4")]
    reason: String,
    #[prost(bytes = "bytes", tag = "5")]
    tx_id: Bytes,
    #[prost(uint64, tag = "6")]
    block: u64,
    /// The submitter's description of an order whose rejection was not final.
    #[prost(bytes = "bytes", optional, tag = "8")]
    pub(super) replayable: Option<Bytes>,
    /// Absent once the operation has failed. Other stored records can lack it too.
    #[prost(message, optional, tag = "10")]
    pub(super) paid: Option<Paid>,
    /// Set while an undecided operation is continued by a repeated call.
    #[prost(bool, tag = "11")]
    pub(super) is_resumable: bool,
}

/// An operation's amount and recipient. A repeated call reports this even if the recipient's name has changed owners.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Paid {
    /// The recipient's account.
    #[prost(bytes = "bytes", tag = "1")]
    pub payee: Bytes,
    #[prost(string, tag = "2")]
    pub asset: String,
    #[prost(uint64, tag = "3")]
    pub amount: u64,
}

impl Record {
    pub(super) fn new(arguments: Bytes, outcome: &Outcome) -> Self {
        let (is_done, code, reason, receipt) = match outcome {
            Outcome::Done(receipt) => (Some(true), None, "", *receipt),
            Outcome::Failed { code, reason } => (Some(false), *code, reason.as_str(), None),
            Outcome::Undecided(reason) => (None, None, reason.as_str(), None),
            Outcome::Lost => (None, None, "", None),
        };
        Self {
            arguments,
            is_done,
            code: code.map(|code| code as u32),
            reason: reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned(),
            tx_id: receipt.map_or_else(Bytes::new, |receipt| {
                Bytes::copy_from_slice(receipt.tx_id.as_bytes())
            }),
            block: receipt.map_or(0, |receipt| receipt.block),
            replayable: None,
            paid: None,
            is_resumable: false,
        }
    }

    /// Returns the outcome of an operation that is no longer stored.
    pub(super) fn outcome(self) -> Outcome {
        match self.is_done {
            Some(true) => {
                let tx_id = self.tx_id.as_ref().try_into().ok().map(TxId::from_bytes);
                let block = self.block;
                Outcome::Done(tx_id.map(|tx_id| Receipt { tx_id, block }))
            }
            Some(false) => Outcome::Failed {
                code: self
                    .code
                    .and_then(|code| Code::from_number(code.try_into().ok()?)),
                reason: self.reason,
            },
            None => Outcome::Lost,
        }
    }
}
