//! `ordain-agent payment received`

use cli::{Failure, output};
use serde_json::{Value, json};

use super::Agent;
use crate::api::v1::{ReadPaymentsRequest, ReceivedPayment};

/// Number of payments that `payment list --json` shows.
const LISTED: u32 = 10;

/// Print received payments from a given number onwards, one JSON object each, including those received while no client
/// was watching.
///
/// To avoid missing payments, store the number of the last payment and resume from the next number. The agent keeps the
/// most recent one million payments.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent payment received
  ordain-agent payment received --newest 5
  ordain-agent payment received --first 120 --follow
  ordain-agent payment received | jq 'select(.reference == \"order 17\")'")]
pub(super) struct Args {
    /// Number of the first payment.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    first: u64,
    /// Number of most recent payments to start with.
    #[arg(long, value_name = "COUNT", conflicts_with = "first", value_parser = clap::value_parser!(u32).range(1..))]
    newest: Option<u32>,
    /// Keep printing new payments until Ctrl-C.
    #[arg(short, long)]
    follow: bool,
}

impl Args {
    pub(super) async fn run(self, api: &mut Agent, channel: String) -> Result<(), Failure> {
        let request = ReadPaymentsRequest {
            channel,
            first: self.first,
            follow: self.follow,
            newest: self.newest.unwrap_or_default(),
        };
        let mut messages = api.read_payments(request).await?.into_inner();
        while let Some(message) = messages.message().await? {
            for payment in message.payments {
                output::json(&to_json(&payment))?;
            }
        }
        if self.follow {
            return Err(Failure::new("the agent has stopped"));
        }
        Ok(())
    }
}

/// Returns the most recently received payments.
pub(super) async fn newest(api: &mut Agent, channel: &str) -> Result<Vec<Value>, Failure> {
    let request = ReadPaymentsRequest {
        channel: channel.to_owned(),
        newest: LISTED,
        ..ReadPaymentsRequest::default()
    };
    let mut messages = api.read_payments(request).await?.into_inner();
    let mut newest = Vec::new();
    while let Some(message) = messages.message().await? {
        newest.extend(message.payments.iter().map(to_json));
    }
    Ok(newest)
}

fn to_json(payment: &ReceivedPayment) -> Value {
    json!({
        "number": payment.number,
        "id": payment.id,
        "asset": payment.asset,
        "amount": payment.amount,
        "reference": String::from_utf8_lossy(&payment.reference),
    })
}
