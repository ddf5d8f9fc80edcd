//! `ordain-agent relay status`

use cli::{Failure, output};
use serde_json::{Value, json};

use super::Relay;
use crate::api::v1::{ChannelRequest, RelaySession, StakedAmount};
use crate::format::{duration, short};

/// Show unsettled sessions with their deadlines, and the staked amounts.
///
/// A session is `active` while requests are served, `claiming` while suppliers submit claims, `claimed` while the
/// application can challenge the claims, and `proving` while suppliers submit proofs. `left` is the minimum time
/// remaining in the stage.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent relay status
  ordain-agent relay status --json | jq '.sessions[] | select(.is_late)'")]
pub(super) struct Args {
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

impl Args {
    pub(super) async fn run(self, api: &mut Relay, channel: String) -> Result<(), Failure> {
        let response = api.list_sessions(ChannelRequest { channel }).await?.into_inner();
        let (sessions, stakes) = (response.sessions, response.stakes);
        if self.json {
            let sessions: Vec<_> = sessions.iter().map(to_json).collect();
            let stakes: Vec<_> = stakes.iter().map(shown_stake).collect();
            return output::json(&json!({"sessions": sessions, "stakes": stakes}));
        }
        if sessions.is_empty() {
            output::line("no sessions")?;
        } else {
            let head = [
                "session", "service", "role", "stage", "requests", "amount", "asset", "left", "next",
            ];
            output::table(head, &sessions.iter().map(row).collect::<Vec<_>>())?;
        }
        if stakes.is_empty() {
            return output::line("nothing is staked");
        }
        let stakes = stakes
            .into_iter()
            .map(|staked| [staked.asset, staked.total.to_string(), staked.free.to_string()]);
        output::table(["asset", "staked", "free"], &stakes.collect::<Vec<_>>())
    }
}

fn row(session: &RelaySession) -> [String; 9] {
    let left = match session.left_ms {
        0 => "-".to_owned(),
        left => duration(left),
    };
    [
        short(&session.id).to_owned(),
        session.service.clone(),
        session.role.clone(),
        session.stage.clone(),
        session.requests.to_string(),
        session.amount.to_string(),
        session.asset.clone(),
        left,
        session.next.clone(),
    ]
}

fn to_json(session: &RelaySession) -> Value {
    json!({
        "id": session.id,
        "service": session.service,
        "role": session.role,
        "stage": session.stage,
        "requests": session.requests,
        "amount": session.amount,
        "asset": session.asset,
        "left_ms": session.left_ms,
        "next": session.next,
        "is_late": session.is_late,
    })
}

fn shown_stake(staked: &StakedAmount) -> Value {
    json!({"asset": staked.asset, "total": staked.total, "free": staked.free})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_shown_in_readable_units() {
        let session = |left_ms| RelaySession {
            id: "8a".repeat(32),
            left_ms,
            ..RelaySession::default()
        };
        let cells = row(&session(2_520_000));
        assert_eq!((cells[0].as_str(), cells[7].as_str()), ("8a8a8a8a", "42m"));
        assert_eq!(row(&session(0))[7], "-");
    }
}
