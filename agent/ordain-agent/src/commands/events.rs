//! `ordain-agent events`

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cli::{Failure, output};
use serde_json::{Value, json};

use super::AgentArgs;
use crate::api::v1::{Event, ReadEventsRequest};
use crate::messages;

/// Print the events of the channel's modules as JSON.
///
/// Prints one object for each booking, setup and payment channel change.
///
/// Accounts, ids and hashes are printed in hexadecimal. The event data of custom modules is printed in base64.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent events
  ordain-agent events --first 120 --follow
  ordain-agent events --module asset | jq \\
      -c 'select(.kind == \"ordain.asset.Redeemed\") | .data'")]
pub(crate) struct Args {
    /// Number of the first event.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    first: u64,
    /// Show only events of this module.
    #[arg(long, value_name = "NAME", default_value = "")]
    module: String,
    /// Keep printing new events until Ctrl-C.
    #[arg(short, long)]
    follow: bool,
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let request = ReadEventsRequest {
            channel: agent.channel(),
            first: self.first,
            module: self.module,
            follow: self.follow,
        };
        let response = agent.connect().await?.read_events(request).await?;
        let mut messages = response.into_inner();
        while let Some(message) = messages.message().await? {
            for event in &message.events {
                output::json(&to_json(event))?;
            }
        }
        if self.follow {
            return Err(Failure::new("the agent has stopped"));
        }
        Ok(())
    }
}

fn to_json(event: &Event) -> Value {
    let data = messages::to_json(&event.kind, &event.data);
    json!({
        "number": event.number,
        "block": event.block,
        "sent_at": event.sent_at,
        "kind": event.kind,
        "data": data.unwrap_or_else(|| json!(STANDARD.encode(&event.data))),
    })
}
