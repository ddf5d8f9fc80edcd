//! `ordain status`

mod problems;

use std::fmt::Write as _;
use std::io::IsTerminal as _;
use std::time::{Duration, SystemTime};

use client::diagnostics::certificates;
use client::status::{ChannelStatus, ClusterStatus, NodeStatus, Verdict};
use node_api::participation::{ChannelInfo, Consensus, Status};
use node_api::readiness::NodeState;

use super::connect::Wait;
use super::nodes::NodesArgs;
use super::table::{self, Cell, Color};
use super::{Failure, health, output};
use problems::{Kind, Problem, problems};

/// Refresh interval on a terminal.
const INTERVAL_SECONDS: u64 = 2;
/// Certificates that expire within this many days are shown in yellow.
const DAYS_FEW: i64 = 30;

/// Show the state of all nodes and their channels, and any problems.
///
/// Queries the operations listener of each node (/readyz). Less information is available from an admin listener alone,
/// and from Fabric's orderers. On a terminal the table is refreshed every two seconds until Ctrl-C; otherwise it is
/// printed once.
///
/// A node without either listener, such as another organisation's, is shown as external if it delivers blocks.
///
/// LAG is the number of blocks by which the node trails another node. ACTIVE is the number of members that participate
/// in consensus; for BFT, the quorum size is also shown. VIEW is the BFT equivalent of TERM.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain status -c ordain-quickstart/connection.json
  ordain status -c connection.json --once
  ordain status -c connection.json --json | jq -r .verdict
  ordain status --operations node1:8443 --operations node2:8443 --ca tlsca.pem \\
      --client-cert a.crt --client-key a.key

Exit status: 0 all channels are ready and have all their members; 1 a node does not respond; 2 invalid command line; 3 all \
respond, but a node or a channel is not ready, a member is missing, a channel is in maintenance mode, or no node has the \
connection file's channel.")]
pub(super) struct Args {
    /// Refresh at this interval, even if standard output is not a terminal.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3600))]
    watch: Option<u64>,
    /// Print once and exit, even on a terminal.
    #[arg(long, conflicts_with = "watch")]
    once: bool,
    /// Print everything as JSON, one object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodesArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let options = self.nodes.file_options();
        let nodes = self.nodes.resolve().await?;
        let expiring = certificates::findings(&nodes.certificates(), &[], SystemTime::now()).into_iter();
        output::warn(&expiring.map(|finding| finding.what).collect::<Vec<_>>());
        let is_terminal = std::io::stdout().is_terminal();
        let live = is_terminal && !self.once && !self.json;
        let interval = self.watch.or(live.then_some(INTERVAL_SECONDS));
        let mut wait = Wait::default();
        loop {
            let status = wait
                .until("responses from all nodes", health::status(&nodes))
                .await?;
            if self.json {
                output::json(&status)?;
            } else {
                let text = show(
                    &status,
                    &nodes.missing_channel_advice(&options),
                    table::has_colors(),
                );
                output::bytes(frame(text, is_terminal && interval.is_some()).as_bytes())?;
            }
            let Some(seconds) = interval else {
                return verdict(status.verdict);
            };
            tokio::time::sleep(Duration::from_secs(seconds)).await;
        }
    }
}

fn verdict(verdict: Verdict) -> Result<(), Failure> {
    match verdict {
        Verdict::Well => Ok(()),
        Verdict::NotReady => Err(Failure::problems_found()),
        Verdict::Unreachable => Err(Failure::silent()),
    }
}

/// Draws the table over the previous one.
fn frame(text: String, replaces: bool) -> String {
    if !replaces {
        return text;
    }
    // Moves the cursor home, and clears the rest of each line and of the screen.
    format!("\x1b[H{}\x1b[J", text.replace('\n', "\x1b[K\n"))
}

/// `advice` is the next step for a missing channel.
fn show(status: &ClusterStatus, advice: &str, colors: bool) -> String {
    let mut text = table::render(&node_rows(&status.nodes), colors);
    let channels = channel_rows(&status.nodes);
    if channels.len() > 1 {
        text.push('\n');
        text.push_str(&table::render(&channels, colors));
    }
    let problems = problems(status);
    let missing = status.missing_channel.as_ref().map(|channel| {
        let word = Color::Red.paint("PROBLEM", colors);
        let problem = format!("no node has joined channel {channel}; next: {advice}");
        format!("{word} {}\n", input::escape::line(&problem))
    });
    let lines = problems.iter().map(|problem| problem.text(colors));
    let lines: String = missing.into_iter().chain(lines).collect();
    if !lines.is_empty() {
        text.push('\n');
        text.push_str(&lines);
    }
    text.push('\n');
    text.push_str(&summary(status, &problems, colors));
    text
}

fn heading(names: &[&str]) -> Vec<Cell> {
    names
        .iter()
        .map(|name| Cell::colored(*name, Color::Faint))
        .collect()
}

fn node_rows(nodes: &[NodeStatus]) -> Vec<Vec<Cell>> {
    let rows = nodes.iter().map(|node| {
        vec![
            Cell::new(&node.node),
            state(&node.state),
            Cell::new(node.version.as_deref().unwrap_or("-")),
            Cell::new(free(node)),
            certificates(node),
        ]
    });
    let heading = heading(&["NODE", "STATE", "VERSION", "DISK FREE", "CERTIFICATES"]);
    std::iter::once(heading).chain(rows).collect()
}

fn state(state: &NodeState) -> Cell {
    let color = match state {
        NodeState::Ready => Color::Green,
        NodeState::Starting | NodeState::Stopping | NodeState::Alive => Color::Yellow,
        NodeState::External => Color::None,
        _ => Color::Red,
    };
    Cell::colored(state.as_str().replace('_', " "), color)
}

/// Formats the free space of the fullest file system.
fn free(node: &NodeStatus) -> String {
    let share = |disk: &&node_api::readiness::Disk| {
        u128::from(disk.free_bytes) * 1000 / u128::from(disk.total_bytes.max(1))
    };
    let Some(disk) = node.disks.iter().min_by_key(share) else {
        return "-".to_owned();
    };
    format!("{} ({} %)", size(disk.free_bytes), share(&disk) / 10)
}

fn size(bytes: u64) -> String {
    const UNITS: [(u64, &str); 4] = [
        (1 << 40, "TiB"),
        (1 << 30, "GiB"),
        (1 << 20, "MiB"),
        (1 << 10, "KiB"),
    ];
    let unit = UNITS.iter().find(|(unit, _)| bytes >= *unit);
    unit.map_or_else(
        || format!("{bytes} B"),
        |(unit, name)| format!("{} {name}", bytes / unit),
    )
}

/// Returns the table cell for the certificate that expires first.
fn certificates(node: &NodeStatus) -> Cell {
    let days = node
        .certificates
        .iter()
        .map(|certificate| certificate.days_left)
        .min();
    match days {
        None => Cell::new("-"),
        Some(days) if days < 0 => Cell::colored("expired", Color::Red),
        Some(days) if days < DAYS_FEW => Cell::colored(format!("{days} days"), Color::Yellow),
        Some(days) => Cell::new(format!("{days} days")),
    }
}

/// Builds the channel table's rows, sorted by channel name.
fn channel_rows(nodes: &[NodeStatus]) -> Vec<Vec<Cell>> {
    let mut all: Vec<(&NodeStatus, &ChannelStatus)> = nodes
        .iter()
        .flat_map(|node| node.channels.iter().map(move |channel| (node, channel)))
        .collect();
    // Use a stable sort to preserve the node order.
    all.sort_by(|(_, a), (_, b)| a.report.info.name.cmp(&b.report.info.name));
    let mut clusters = all
        .iter()
        .filter_map(|(_, channel)| channel.report.info.consensus.as_ref())
        .peekable();
    let has_views = clusters.peek().is_some() && clusters.all(Consensus::is_bft);
    let term = if has_views { "VIEW" } else { "TERM" };
    let heading = heading(&[
        "CHANNEL", "NODE", "STATE", "ROLE", "HEIGHT", "LAG", term, "ACTIVE",
    ]);
    let rows = all.into_iter().map(|(node, channel)| channel_row(node, channel));
    std::iter::once(heading).chain(rows).collect()
}

fn channel_row(node: &NodeStatus, channel: &ChannelStatus) -> Vec<Cell> {
    let info = &channel.report.info;
    let ready = if channel.report.ready {
        NodeState::Ready
    } else {
        NodeState::NotReady
    };
    let consensus = info.consensus.as_ref();
    let lag = match channel.lag {
        0 => Cell::new("0"),
        lag => Cell::colored(lag.to_string(), Color::Yellow),
    };
    vec![
        Cell::new(&info.name),
        Cell::new(&node.node),
        state(&ready),
        Cell::new(role(info)),
        Cell::new(info.height.to_string()),
        lag,
        Cell::new(consensus.map_or_else(|| "-".to_owned(), |consensus| consensus.term.to_string())),
        consensus.map_or_else(|| Cell::new("-"), active),
    ]
}

fn role(info: &ChannelInfo) -> String {
    let leads = |consensus: &Consensus| consensus.leader == consensus.id;
    match &info.status {
        Status::Active if info.consensus.as_ref().is_some_and(leads) => "leader".to_owned(),
        Status::Active => info.consensus_relation.to_string(),
        status => format!("{}, {status}", info.consensus_relation),
    }
}

/// Formats the number of active consenters and the total.
fn active(consensus: &Consensus) -> Cell {
    let mut members = consensus.members.len().to_string();
    if consensus.is_bft() {
        // Writing to a `String` cannot fail.
        let _ = write!(members, " (min {})", consensus.quorum());
    }
    // Without a leader, the list is stale.
    if consensus.active.is_empty() || consensus.leader == 0 {
        return Cell::new(format!("? of {members}"));
    }
    let color = if consensus.missing().is_empty() {
        Color::None
    } else {
        Color::Yellow
    };
    Cell::colored(format!("{} of {members}", consensus.active.len()), color)
}

fn summary(status: &ClusterStatus, problems: &[Problem<'_>], colors: bool) -> String {
    let warnings = problems.iter().filter(|problem| problem.kind == Kind::Warning);
    let warnings = warnings.count();
    let (word, color) = match status.verdict {
        Verdict::Well if warnings == 0 => ("all well", Color::Green),
        Verdict::Well => ("all ready", Color::Yellow),
        Verdict::NotReady if status.is_degraded() => ("degraded", Color::Yellow),
        Verdict::NotReady => ("not all ready", Color::Red),
        Verdict::Unreachable => ("not all reachable", Color::Red),
    };
    let external = status
        .nodes
        .iter()
        .filter(|node| node.state == NodeState::External)
        .count();
    let nodes = status.nodes.len() - external;
    let ready = status
        .nodes
        .iter()
        .filter(|node| node.state == NodeState::Ready)
        .count();
    let problems = usize::from(status.missing_channel.is_some());
    format!(
        "{}: {ready} of {} ready{}{}{}\n",
        color.paint(word, colors),
        output::counted(nodes, "node"),
        listed(external, "external node"),
        listed(problems, "problem"),
        listed(warnings, "warning"),
    )
}

/// Formats the count as a list item, or returns an empty string if the count is 0.
fn listed(count: usize, what: &str) -> String {
    match count {
        0 => String::new(),
        _ => format!(", {}", output::counted(count, what)),
    }
}

#[cfg(test)]
mod tests;
