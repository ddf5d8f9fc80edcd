//! `ordain-agent listeners`

use cli::{Failure, output};
use serde_json::{Value, json};

use super::AgentArgs;
use crate::api::v1::listener::State;
use crate::api::v1::{ChannelRequest, Listener};
use crate::format::duration;

/// Show the state and the lag of this agent's listeners.
///
/// Listeners observe external events, such as deposits on Ethereum, and vote for them. The `Channel.Listeners` setting
/// selects the listeners to run.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent listeners
  ordain-agent listeners --json \\
      | jq '.listeners[] | select(.state == \"failed\") | .failure'")]
pub(crate) struct Args {
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let request = ChannelRequest {
            channel: agent.channel(),
        };
        let mut api = agent.connect_to_votes().await?;
        let found = api.list_listeners(request).await?.into_inner();
        if self.json {
            let listeners: Vec<_> = found.listeners.iter().map(to_json).collect();
            return output::json(&json!({"listeners": listeners, "waiting_events": found.waiting_events}));
        }
        if found.listeners.is_empty() {
            output::line("this agent has no listeners; configure them in Channel.Listeners")?;
        } else {
            let head = ["listener", "state", "behind", "why"];
            output::table(head, &found.listeners.iter().map(row).collect::<Vec<_>>())?;
        }
        match found.waiting_events {
            0 => Ok(()),
            1 => output::line("1 event is undecided; see ordain-agent resolutions list"),
            count => output::line(format_args!(
                "{count} events are undecided; see ordain-agent resolutions list"
            )),
        }
    }
}

fn state(listener: &Listener) -> String {
    listener.state().as_str_name().to_ascii_lowercase()
}

fn row(listener: &Listener) -> [String; 4] {
    let behind = if listener.is_following {
        duration(listener.behind_ms)
    } else {
        "-".to_owned()
    };
    let why = match listener.state() {
        State::Waiting => "waiting for the agent to catch up and for its organisation to be a voter",
        _ => listener.failure.as_str(),
    };
    [listener.name.clone(), state(listener), behind, why.to_owned()]
}

fn to_json(listener: &Listener) -> Value {
    json!({
        "name": listener.name,
        "state": state(listener),
        "failure": listener.failure,
        "failures": listener.failures,
        "behind_ms": listener.is_following.then_some(listener.behind_ms),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_shows_listener_lag_or_failure() {
        let running = Listener {
            name: "eth_deposits".to_owned(),
            state: State::Running.into(),
            is_following: true,
            behind_ms: 3000,
            ..Listener::default()
        };
        assert_eq!(row(&running), ["eth_deposits", "running", "3s", ""]);
        let failed = Listener {
            state: State::Failed.into(),
            is_following: false,
            failure: "Secret is not set".to_owned(),
            ..running
        };
        assert_eq!(row(&failed), ["eth_deposits", "failed", "-", "Secret is not set"]);
        assert_eq!(to_json(&failed)["behind_ms"], Value::Null);
    }
}
