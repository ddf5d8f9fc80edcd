//! Prints the transaction id and the block of a call that moved money, from the response header [`RECEIPT`].

use std::fmt;

use cli::{Failure, output};
use serde_json::{Value, json};
use tonic::Response;

use super::outcome::undecided;
use crate::api::RECEIPT;

struct Transaction {
    channel: String,
    block: u64,
    tx_id: String,
}

impl Transaction {
    fn parse(header: &str) -> Option<Self> {
        let mut words = header.split(' ');
        Some(Self {
            channel: words.next()?.to_owned(),
            block: words.next()?.parse().ok()?,
            tx_id: words.next()?.to_owned(),
        })
    }

    fn to_json(&self) -> Value {
        json!({"channel": self.channel, "tx_id": self.tx_id, "block": self.block})
    }
}

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            channel,
            block,
            tx_id,
        } = self;
        write!(f, "transaction {tx_id} in block {block} of {channel}")
    }
}

/// The receipts in a response. Empty for off-chain payments and for older agents.
#[derive(Default)]
pub(super) struct Receipts(Vec<Transaction>);

impl Receipts {
    pub(super) fn read<T>(response: &Response<T>) -> Self {
        let headers = response.metadata().get_all(RECEIPT).iter();
        Self(
            headers
                .filter_map(|header| Transaction::parse(header.to_str().ok()?))
                .collect(),
        )
    }

    /// Prints `text` followed by a line for each transaction. With `--json`, prints the `result` object with the
    /// transactions added.
    pub(super) fn print(&self, text: &str, result: Value) -> Result<(), Failure> {
        let lines = self.0.iter().map(Transaction::to_string);
        let lines: Vec<_> = std::iter::once(text.to_owned()).chain(lines).collect();
        output::result(lines.join("\n"), &self.add_to(result)).map_err(undecided)
    }

    /// Prints the id to standard output and the transactions to standard error, so that scripts can capture the id
    /// alone.
    pub(super) fn print_id(&self, id: &str) -> Result<(), Failure> {
        if !output::is_json() {
            self.0.iter().for_each(|transaction| eprintln!("{transaction}"));
        }
        output::result(id, &self.add_to(json!({"id": id}))).map_err(undecided)
    }

    fn add_to(&self, mut result: Value) -> Value {
        result["tx_id"] = json!(self.0.first().map(|first| &first.tx_id));
        result["block"] = json!(self.0.first().map(|first| first.block));
        result["transactions"] = self.0.iter().map(Transaction::to_json).collect();
        result
    }
}
