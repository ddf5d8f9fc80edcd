//! Lists problems below the status tables, each with the nodes that report it and the next step.

use client::diagnostics::{Code, Severity, nodes};
use client::status::{ClusterStatus, NodeStatus};
use input::escape;
use node_api::participation::ChannelInfo;
use node_api::readiness::Reason;

use super::super::table::Color;

/// The kind of problem, which is printed as the first word of its line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Unreachable,
    NotReady,
    Warning,
    /// Information that needs no action, such as the reason that a check could not be completed.
    Note,
}

impl Kind {
    fn word(self, colors: bool) -> String {
        let (word, color) = match self {
            Self::Unreachable => ("unreachable", Color::Red),
            Self::NotReady => ("not ready", Color::Red),
            Self::Warning => ("warning", Color::Yellow),
            Self::Note => ("note", Color::Faint),
        };
        color.paint(word, colors)
    }
}

pub(super) struct Problem<'a> {
    pub(super) kind: Kind,
    channel: Option<&'a str>,
    message: String,
    next: Option<String>,
    /// The affected nodes, or the property on which the nodes differ.
    nodes: Vec<String>,
}

impl Problem<'_> {
    pub(super) fn text(&self, colors: bool) -> String {
        let nodes = self.nodes.join(", ");
        let location = match self.channel {
            Some(channel) => format!("{channel} at {nodes}"),
            None => nodes,
        };
        let problem = escape::line(&format!("{location}: {}", self.message));
        let next = self
            .next
            .as_ref()
            .map(|next| format!("   next: {}\n", escape::line(next)));
        format!(
            "{} {problem}\n{}",
            self.kind.word(colors),
            next.unwrap_or_default()
        )
    }
}

/// Returns all problems, with notes last. A channel problem that several nodes share is listed once.
pub(super) fn problems(status: &ClusterStatus) -> Vec<Problem<'_>> {
    let mut found: Vec<Problem<'_>> = Vec::new();
    for problem in status.nodes.iter().flat_map(node_problems) {
        let same = |other: &&mut Problem<'_>| {
            (other.kind, other.channel, &other.message) == (problem.kind, problem.channel, &problem.message)
        };
        match found.iter_mut().find(same) {
            Some(other) => other.nodes.extend(problem.nodes),
            None => found.push(problem),
        }
    }
    let differences = nodes::differences(status).into_iter();
    let differences = differences.filter(|finding| finding.code != Code::Ok);
    found.extend(differences.map(|finding| Problem {
        kind: if finding.severity == Severity::Ok {
            Kind::Note
        } else {
            Kind::Warning
        },
        channel: None,
        message: finding.what,
        next: finding.next,
        nodes: vec![finding.place],
    }));
    found.sort_by_key(|problem| problem.kind == Kind::Note);
    found
}

fn node_problems(node: &NodeStatus) -> Vec<Problem<'_>> {
    let problem = |kind, channel, message| Problem {
        kind,
        channel,
        message,
        next: None,
        nodes: vec![node.node.clone()],
    };
    let of_reason = |channel, reason: &Reason| {
        let kind = if reason.blocking {
            Kind::NotReady
        } else {
            Kind::Warning
        };
        let (what, next) = nodes::explain(reason);
        Problem {
            next: Some(next.to_owned()),
            ..problem(kind, channel, format!("{what} ({})", reason.code))
        }
    };
    let failure = if node.answered() {
        Kind::Warning
    } else {
        Kind::Unreachable
    };
    let mut found = Vec::new();
    found.extend(
        node.error
            .iter()
            .map(|error| problem(failure, None, error.clone())),
    );
    found.extend(node.reasons.iter().map(|reason| of_reason(None, reason)));
    for channel in &node.channels {
        let name = Some(channel.report.info.name.as_str());
        found.extend(
            channel
                .report
                .reasons
                .iter()
                .map(|reason| of_reason(name, reason)),
        );
        let notes = [fabric_leader, missing_holder].map(|note| note(&channel.report.info));
        found.extend(
            notes
                .into_iter()
                .flatten()
                .map(|note| problem(Kind::Note, name, note)),
        );
    }
    found.extend(
        node.note
            .iter()
            .map(|note| problem(Kind::Note, None, note.clone())),
    );
    found
}

fn fabric_leader(info: &ChannelInfo) -> Option<String> {
    let consensus = info.consensus.as_ref()?;
    consensus.is_led_by_fabric.then(|| {
        let leader = consensus.name(consensus.leader);
        format!("{leader} leads and runs Fabric, which does not deduplicate forwarded envelopes")
    })
}

fn missing_holder(info: &ChannelInfo) -> Option<String> {
    let consensus = info
        .consensus
        .as_ref()
        .filter(|consensus| consensus.lacks_holder)?;
    let cause = if consensus.members.len() == 1 {
        "the channel has one consenter"
    } else if consensus.leader == consensus.id || consensus.leader == 0 {
        "all other consenters run Fabric or Ordain 0.8.0"
    } else {
        "the leader runs Fabric or Ordain 0.8.0"
    };
    Some(format!(
        "SUCCESS at level accepted does not survive the loss of this node's disk, because {cause}"
    ))
}
