//! Prints the result of a call that moved money, from the response headers [`PAID`] and [`RECEIPT`].

use std::fmt;

use cli::{Failure, output};
use serde_json::{Value, json};
use tonic::Response;

use super::outcome::undecided;
use crate::api::{PAID, RECEIPT};

/// The amount, the asset and the payee of a transfer or payment.
pub(super) struct Paid {
    amount: u64,
    asset: String,
    /// The account, if the agent has reported it.
    payee: Option<String>,
    payee_name: String,
}

impl Paid {
    /// Describes a request, in case the agent does not report what it has paid.
    pub(super) fn new(amount: u64, asset: &str, payee_name: &str) -> Self {
        Self {
            amount,
            asset: asset.to_owned(),
            payee: None,
            payee_name: payee_name.to_owned(),
        }
    }

    pub(super) fn with_account(self, account: &str) -> Self {
        let payee = Some(account.to_owned());
        Self { payee, ..self }
    }

    pub(super) fn read<T>(response: &Response<T>) -> Option<Self> {
        let mut words = response.metadata().get(PAID)?.to_str().ok()?.splitn(4, ' ');
        let (amount, asset, account) = (words.next()?.parse().ok()?, words.next()?, words.next()?);
        Some(Self::new(amount, asset, words.next().unwrap_or(account)).with_account(account))
    }

    pub(super) fn add_to(&self, mut result: Value) -> Value {
        result["amount"] = json!(self.amount);
        result["asset"] = json!(self.asset);
        result["payee"] = json!(self.payee);
        result["payee_name"] = json!(self.payee_name);
        result
    }
}

impl fmt::Display for Paid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.amount)?;
        if !self.asset.is_empty() {
            write!(f, " {}", self.asset)?;
        }
        if !self.payee_name.is_empty() {
            write!(f, " to {}", self.payee_name)?;
        }
        Ok(())
    }
}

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

/// The receipts in a response. Empty for off-chain payments.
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
            self.0.iter().for_each(|transaction| cli::note!("{transaction}"));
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
