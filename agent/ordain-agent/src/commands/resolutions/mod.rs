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

/// See what the channel votes on, and vote.
///
/// Organisations vote on what happens elsewhere, and on who votes. With enough votes the channel carries it out. Listeners vote by
/// themselves for what they have seen; the rest is voted for here.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent resolutions list
  ordain-agent resolutions show 5f1c
  ordain-agent resolutions vote 5f1c")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Show what is open and what this agent votes for: who has voted, who is missing, and for how long votes count.
    #[command(after_long_help = "Examples:
  ordain-agent resolutions list
  ordain-agent resolutions list --json | jq -r '.resolutions[] | select(.stage == \"open\") | .missing[]' | sort | uniq -c")]
    List {
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Show a resolution with its body, and why it has failed if it has.
    #[command(after_long_help = "Examples:
  ordain-agent resolutions show 5f1c
  ordain-agent resolutions show 5f1c --json | jq .body")]
    Show {
        /// Its id, or the beginning of that.
        id: String,
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Vote for a resolution, or take the vote back. The agent votes again, if need be, until the resolution is done.
    ///
    /// A new resolution is named by its type and body. A body is one text, or a NAME=VALUE for each field: `validator_join` has
    /// organisation, power and `release_key`, `validator_remove` has organisation, and `kv_set` has key and value. Bytes that are no
    /// text are written as 0x and hexadecimal digits.
    #[command(after_long_help = "Examples:
  ordain-agent resolutions vote 5f1c
  ordain-agent resolutions vote 5f1c --take-back
  ordain-agent resolutions vote delivery '17 arrived'
  ordain-agent resolutions vote validator_join organisation=ShopMSP power=1
  ordain-agent resolutions vote validator_remove organisation=ShopMSP
  ordain-agent resolutions vote kv_set key=rate value=1.25")]
    Vote {
        /// Id of a resolution that is open, or the beginning of that; or the type of a new one.
        what: String,
        /// Body of a new one.
        #[arg(value_name = "BODY")]
        body: Vec<String>,
        /// Do not vote for it any more.
        #[arg(long, conflicts_with = "body")]
        take_back: bool,
    },
    /// Show the organisations that vote, and their power.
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
        /// Its name.
        key: String,
        /// Print a JSON object, which also says how often it was set.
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
                    "the agent does not vote for it any more",
                    &json!({"id": what, "is_wanted": false}),
                )
            }
            Action::Vote { what, body, .. } => voting::vote(&mut api, &channel, what, &body).await,
            Action::Voters { json } => voters(&mut api, channel, json).await,
            Action::Value { key, json } => {
                let request = GetValueRequest {
                    channel,
                    key: ballot::bytes_of(&key).into(),
                };
                let found = api.get_value(request).await?.into_inner();
                if json {
                    let value = ballot::text_of(&found.value);
                    return output::json(&json!({"value": value, "changes": found.changes}));
                }
                if found.changes == 0 {
                    return Err(Failure::new(format!("the voters have never set {key}")));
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
        return output::line("nothing is voted on");
    }
    let head = ["id", "type", "votes", "missing", "power", "left", "stage"];
    output::table(head, &resolutions.iter().map(row).collect::<Vec<_>>())?;
    if found.are_more {
        output::line(format_args!("and more than these {}", resolutions.len()))?;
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
            "votes count for"
        } else {
            "next try in"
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
        return output::line("nobody votes; the channel's setup names voters (ordain-agent setup make)");
    }
    let rows = found.iter().map(|voter| {
        let remark = match (voter.power, voter.is_in_config) {
            (0, _) => "votes no more",
            (_, false) => "is not in the channel's config",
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
    fn a_row_says_who_is_missing_and_for_how_long_votes_count() {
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
    fn a_failure_is_told_with_its_reason() {
        let failed = Resolution {
            failure: "no such parcel".to_owned(),
            ..resolution(Stage::Over)
        };
        assert_eq!(stage(&failed), "failed: no such parcel");
        assert_eq!(stage(&resolution(Stage::Over)), "too few votes in time");
        let value = to_json(&failed, false);
        assert_eq!((&value["stage"], &value["body"]), (&json!("over"), &Value::Null));
    }
}
