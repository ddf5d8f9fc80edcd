//! `ordain node can-stop`

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::arguments::duration;
use crate::nodes::NodesArgs;
use crate::quorum::stop::{Cause, Obstacle, SmallChannels, obstacles};
use crate::{Failure, output};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Check that every channel keeps its quorum without a node.
///
/// Run it before each restart. The node's own report is sufficient, but also list the other nodes that you can reach:
/// their reports reveal a member that has just failed, or that responds without voting.
///
/// A node that does not respond fails the check, because its channels are unknown. Restart a dead or hung node without
/// the check. Fabric's orderer does not report the members, so the command cannot tell whether it can stop.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain node can-stop orderer2:7050 -c connection.json --timeout 1m
  ordain node can-stop --operations localhost:8443 && systemctl restart orderer

Exit status: 0 the nodes can stop; 2 invalid command line; 3 a channel needs them, they do not respond, or the \
command cannot tell.")]
pub(super) struct Args {
    /// The nodes to stop together, named as in ordain status [default: the only listed node].
    #[arg(value_name = "NODE")]
    stopping: Vec<String>,
    /// How long to wait until the nodes can stop [default: check once].
    #[arg(long, value_name = "TIME", value_parser = duration)]
    timeout: Option<Duration>,
    /// How to treat channels that tolerate no failure, such as those with one or two members.
    #[arg(long, value_name = "POLICY", default_value = "protect")]
    small_channels: SmallChannels,
    #[command(flatten)]
    nodes: NodesArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let nodes = self.nodes.resolve().await?;
        let stopping = select(
            nodes.access.iter().map(|node| node.name.as_str()).collect(),
            &self.stopping,
        )?;
        let started_at = Instant::now();
        loop {
            let found = obstacles(&nodes.status().await.nodes, &stopping, self.small_channels);
            let reasons: Vec<_> = found.iter().map(ToString::to_string).collect();
            let json = serde_json::json!({"can_stop": reasons.is_empty(), "reasons": reasons});
            if reasons.is_empty() {
                return output::result(format_args!("{} can stop", stopping.join(", ")), &json);
            }
            if started_at.elapsed() >= self.timeout.unwrap_or_default() {
                output::result(reasons.join("\n"), &json)?;
                return Err(Failure::problems_found().hint(advice(&found)));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the next step for each kind of obstacle.
fn advice(obstacles: &[Obstacle]) -> String {
    let steps: BTreeSet<_> = obstacles.iter().map(next_step).collect();
    Vec::from_iter(steps).join("; ")
}

fn next_step(obstacle: &Obstacle) -> &'static str {
    const INTERRUPT: &str =
        "pass --small-channels interrupt to accept an outage of the channels that tolerate no failure";
    match obstacle {
        Obstacle::UnknownChannels { .. } => {
            "run ordain status to check the node. A dead or hung node never passes this check, so restart it without \
             the check"
        }
        Obstacle::UnknownMembers { .. } => {
            "check yourself that the other consenters are active and form a quorum, for example with ordain status on \
             one that runs Ordain"
        }
        Obstacle::Solo { .. } => INTERRUPT,
        Obstacle::Needed { cause, .. } => match cause {
            Cause::UnavailableMembers => "run ordain status, and repair the unavailable members first",
            Cause::SmallChannel => INTERRUPT,
            Cause::TooManyStopping => "stop fewer nodes at a time",
        },
    }
}

fn select<'a>(mut listed: Vec<&'a str>, named: &[String]) -> Result<Vec<&'a str>, Failure> {
    let choices = format!("choose from {}", listed.join(", "));
    if named.is_empty() && listed.len() > 1 {
        return Err(Failure::usage("no node specified").hint(choices));
    }
    if let Some(unknown) = named.iter().find(|name| !listed.contains(&name.as_str())) {
        return Err(Failure::usage(format!("unknown node {unknown}")).hint(choices));
    }
    listed.retain(|node| named.is_empty() || named.iter().any(|name| name == node));
    Ok(listed)
}

#[cfg(test)]
mod tests {
    use client::status::NodeStatus;
    use node_api::readiness::NodeState;

    use super::*;
    use crate::quorum::testing::{healthy, without_channels};

    #[test]
    fn advice_follows_from_the_cause() {
        let with_dead_node = |count| {
            let mut nodes = healthy("etcdraft", count);
            nodes[1] = without_channels("o-1", NodeState::Unreachable);
            nodes
        };
        let mut solo = healthy("etcdraft", 1);
        solo[0].channels[0].report.info.consensus = None;
        let steps = [
            "--small-channels interrupt",
            "repair",
            "fewer nodes",
            "dead or hung",
        ];
        let [interrupt, repair, fewer, restart] = steps;
        let cases: [(Vec<NodeStatus>, &[&str], &[&str]); _] = [
            (solo, &["o-0"], &[interrupt]),
            (healthy("etcdraft", 1), &["o-0"], &[interrupt]),
            (healthy("etcdraft", 2), &["o-0"], &[interrupt]),
            (healthy("etcdraft", 3), &["o-0", "o-1"], &[fewer]),
            (healthy("BFT", 4), &["o-0", "o-1"], &[fewer]),
            (with_dead_node(2), &["o-0"], &[repair]),
            (with_dead_node(3), &["o-0"], &[repair]),
            (with_dead_node(3), &["o-1"], &[restart]),
            (with_dead_node(3), &["o-0", "o-1"], &[repair, restart]),
        ];
        for (nodes, stopping, expected) in cases {
            let advice = advice(&obstacles(&nodes, stopping, SmallChannels::Protect));
            let given: Vec<_> = steps.into_iter().filter(|step| advice.contains(step)).collect();
            assert_eq!(given, expected, "{stopping:?} of {}: {advice}", nodes.len());
        }
    }
}
