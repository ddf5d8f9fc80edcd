//! `ordain-agent resolutions`

mod ballot;
mod view;
mod voting;

use cli::{Failure, output};
use serde_json::{Value, json};

use super::{AgentArgs, Votes};
use crate::api::v1::resolution::Stage;
use crate::api::v1::{ChannelRequest, GetValueRequest, Resolution, ResolutionRequest, Voter};
use crate::format::{duration, short};
use view::{names, power, stage, to_json};

/// List the channel's resolutions, and vote on them.
///
/// Organisations vote on external events and on changes to the voter set. The channel executes a resolution once it has
/// enough votes. Listeners vote automatically for the events they observe; use this command for all other votes.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent resolutions list
  ordain-agent resolutions show 5f1c2a3b
  ordain-agent resolutions vote 5f1c2a3b")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List open resolutions and resolutions that this agent is voting for, with votes cast, votes missing and time
    /// remaining.
    #[command(after_long_help = "Examples:
  ordain-agent resolutions list
  ordain-agent resolutions list --json \\
      | jq -r '.resolutions[] | select(.stage == \"open\") | .missing[]' | sort \\
      | uniq -c")]
    List {
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Show a resolution with its body and, if it failed, the reason.
    #[command(after_long_help = "Examples:
  ordain-agent resolutions show 5f1c2a3b
  ordain-agent resolutions show 5f1c2a3b --json | jq .body")]
    Show {
        /// Id or id prefix of the resolution.
        id: String,
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Vote for a resolution, or withdraw the vote. The agent repeats the vote as needed until the resolution is
    /// executed.
    ///
    /// Specify a new resolution by type and body. The body is a single argument, or one NAME=VALUE per field:
    /// `validator_join` takes organisation, power and `release_key`, `validator_remove` takes organisation, and
    /// `kv_set` takes key and value. Write binary data as 0x followed by hexadecimal digits.
    #[command(after_long_help = "Examples:
  ordain-agent resolutions vote 5f1c2a3b
  ordain-agent resolutions vote 5f1c2a3b --take-back
  ordain-agent resolutions vote delivery '17 arrived'
  ordain-agent resolutions vote validator_join organisation=ShopMSP power=1
  ordain-agent resolutions vote validator_remove organisation=ShopMSP
  ordain-agent resolutions vote kv_set key=rate value=1.25")]
    Vote {
        /// Id or id prefix of an open resolution, or the type of a new one.
        what: String,
        /// Body of a new resolution.
        #[arg(value_name = "BODY")]
        body: Vec<String>,
        /// Withdraw the vote.
        #[arg(long, conflicts_with = "body")]
        take_back: bool,
    },
    /// List the voting organisations and their voting power.
    #[command(after_long_help = "Examples:
  ordain-agent resolutions voters
  ordain-agent resolutions voters --json | jq -r '.voters[].organisation'")]
    Voters {
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Print a value that the voters have set with `kv_set`.
    #[command(after_long_help = "Example:
  ordain-agent resolutions value rate")]
    Value {
        /// Key of the value.
        key: String,
        /// Print a JSON object, including the number of times the value was set.
        #[arg(long)]
        json: bool,
    },
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let (mut api, channel) = (agent.connect_to_votes().await?, agent.channel());
        match self.action {
            Action::List { json } => list(&mut api, channel, json).await,
            Action::Show { id, json } => {
                let request = ResolutionRequest { channel, id };
                let found = api.get_resolution(request).await?.into_inner();
                if json {
                    output::json(&to_json(&found, true))
                } else {
                    show(&found)
                }
            }
            Action::Vote {
                what,
                take_back: true,
                ..
            } => {
                let request = ResolutionRequest {
                    channel,
                    id: what.clone(),
                };
                api.take_back_vote(request).await?;
                output::result(
                    "the agent has stopped voting for this resolution",
                    &json!({"id": what, "is_wanted": false}),
                )
            }
            Action::Vote { what, body, .. } => voting::vote(&mut api, &channel, what, &body).await,
            Action::Voters { json } => voters(&mut api, channel, json).await,
            Action::Value { key, json } => {
                let request = GetValueRequest {
                    channel,
                    key: ballot::text_to_bytes(&key).into(),
                };
                let found = api.get_value(request).await?.into_inner();
                if json {
                    let value = ballot::text_of(&found.value);
                    return output::json(&json!({"value": value, "changes": found.changes}));
                }
                if found.changes == 0 {
                    return Err(Failure::new(format!("key {key} has not been set by the voters")));
                }
                output::line(ballot::text_of(&found.value))
            }
        }
    }
}

async fn list(api: &mut Votes, channel: String, json: bool) -> Result<(), Failure> {
    let found = api
        .list_resolutions(ChannelRequest { channel })
        .await?
        .into_inner();
    let resolutions = found.resolutions;
    if json {
        let list: Vec<_> = resolutions
            .iter()
            .map(|resolution| to_json(resolution, false))
            .collect();
        return output::json(&json!({"resolutions": list, "are_more": found.are_more}));
    }
    if resolutions.is_empty() {
        return output::line("no open resolutions");
    }
    let head = ["id", "type", "votes", "missing", "power", "left", "stage"];
    output::table(head, &resolutions.iter().map(row).collect::<Vec<_>>())?;
    if found.are_more {
        output::line(format_args!(
            "only the first {} resolutions are shown",
            resolutions.len()
        ))?;
    }
    Ok(())
}

fn row(resolution: &Resolution) -> [String; 7] {
    let left = match resolution.left_ms {
        0 => "-".to_owned(),
        left => duration(left),
    };
    [
        short(&resolution.id).to_owned(),
        resolution.r#type.clone(),
        names(&resolution.votes),
        names(&resolution.missing),
        power(resolution),
        left,
        stage(resolution),
    ]
}

fn show(resolution: &Resolution) -> Result<(), Failure> {
    let mut lines = vec![("id", resolution.id.clone())];
    if !resolution.r#type.is_empty() {
        lines.push(("type", resolution.r#type.clone()));
        let body = match ballot::to_json(&resolution.r#type, &resolution.body) {
            Value::String(text) => text,
            fields => fields.to_string(),
        };
        lines.push(("body", body));
    }
    lines.push(("stage", stage(resolution)));
    if resolution.stage() == Stage::Open {
        lines.push(("votes", names(&resolution.votes)));
        lines.push(("missing", names(&resolution.missing)));
        lines.push(("power", power(resolution)));
        lines.push(("opened by", resolution.proposer.clone()));
    }
    if resolution.left_ms > 0 {
        let name = if resolution.stage() == Stage::Open {
            "votes expire in"
        } else {
            "next attempt in"
        };
        lines.push((name, duration(resolution.left_ms)));
    }
    for (name, value) in lines {
        output::line(format_args!("{name:<15}  {value}"))?;
    }
    Ok(())
}

async fn voters(api: &mut Votes, channel: String, json: bool) -> Result<(), Failure> {
    let found = api
        .list_voters(ChannelRequest { channel })
        .await?
        .into_inner()
        .voters;
    let key = |voter: &Voter| ballot::text_of(&voter.release_key);
    if json {
        let voters = found.iter().map(|voter| {
            json!({
                "organisation": voter.organisation,
                "power": voter.power,
                "release_key": key(voter),
                "is_in_config": voter.is_in_config,
                "changes": voter.changes,
            })
        });
        return output::json(&json!({"voters": voters.collect::<Vec<_>>()}));
    }
    if found.is_empty() {
        return output::line("the channel has no voters; add them in its setup (ordain-agent setup make)");
    }
    let rows = found.iter().map(|voter| {
        let remark = match (voter.power, voter.is_in_config) {
            (0, _) => "no longer votes",
            (_, false) => "not in the channel config",
            _ => "",
        };
        [
            voter.organisation.clone(),
            voter.power.to_string(),
            key(voter),
            remark.to_owned(),
        ]
    });
    output::table(
        ["organisation", "power", "release key", ""],
        &rows.collect::<Vec<_>>(),
    )
}

#[cfg(test)]
mod tests {
    use super::view::resolution;
    use super::*;

    #[test]
    fn row_shows_missing_voters_and_time_left() {
        let open = Resolution {
            missing: vec!["east".to_owned()],
            ..resolution(Stage::Open)
        };
        let expected = [
            "5f1c2a3b",
            "delivery",
            "north, south",
            "east",
            "2 of 3",
            "1m",
            "open",
        ];
        assert_eq!(row(&open), expected);
    }

    #[test]
    fn failed_resolution_shows_its_reason() {
        let failed = Resolution {
            failure: "no such parcel".to_owned(),
            ..resolution(Stage::Over)
        };
        assert_eq!(stage(&failed), "failed: no such parcel");
        assert_eq!(stage(&resolution(Stage::Over)), "expired with too few votes");
        let value = to_json(&failed, false);
        assert_eq!((&value["stage"], &value["body"]), (&json!("over"), &Value::Null));
    }
}
