//! Formats the nodes' status as a table for terminals, or as one line for pipes and files.

use std::fmt::Write as _;

use indicatif::HumanCount;

use super::status::{ClusterStatus, Leader, NodeStatus, State};

pub(super) fn rows(status: &ClusterStatus) -> Vec<String> {
    let head = format!(
        "{:<10} {:<10} {:>6} {:>10} {:>8}",
        "node",
        "role",
        status.term_name(),
        "height",
        "lag"
    );
    let lines = status.0.iter().map(|node| row(node, status.height()));
    std::iter::once(head).chain(lines).collect()
}

fn row(NodeStatus { name, state }: &NodeStatus, highest: u64) -> String {
    match state {
        State::Down => format!("{name:<10} {:<10} {:>6} {:>10} {:>8}", "down", "-", "-", "-"),
        State::Up { height, term, role } => {
            let lag = HumanCount(highest.saturating_sub(*height)).to_string();
            let (role, term) = (role.as_str(), term.number);
            let height = HumanCount(*height).to_string();
            format!("{name:<10} {role:<10} {term:>6} {height:>10} {lag:>8}")
        }
    }
}

pub(super) fn line(status: &ClusterStatus) -> String {
    let mut text = match status.leader() {
        Some(leader) => {
            let name = status.0.get(leader.node).map_or("", |node| &node.name);
            format!("cluster   {}, {name} leads; blocks:", leader.term)
        }
        None => "cluster   no leader; blocks:".to_owned(),
    };
    let highest = status.height();
    for (number, NodeStatus { name, state }) in status.0.iter().enumerate() {
        let comma = if number == 0 { "" } else { "," };
        // Writing to a `String` cannot fail.
        let _ = match state {
            State::Down => write!(text, "{comma} {name} is down"),
            State::Up { height, .. } => write!(text, "{comma} {name} {}", HumanCount(*height)),
        };
        if let State::Up { height, .. } = state
            && highest > *height
        {
            let _ = write!(text, " (lags {})", HumanCount(highest - height));
        }
    }
    text
}

/// Returns the leader, and which nodes respond.
pub(super) fn leader_and_up(status: &ClusterStatus) -> (Option<Leader>, Vec<bool>) {
    let is_up = |node: &NodeStatus| node.state != State::Down;
    (status.leader(), status.0.iter().map(is_up).collect())
}

#[cfg(test)]
mod tests {
    use super::super::status::{Role, Term};
    use super::*;

    fn members() -> ClusterStatus {
        let up = |height, role| State::Up {
            height,
            term: Term {
                number: 2,
                name: "term",
            },
            role,
        };
        let states = [up(1041, Role::Leader), up(1038, Role::Consenter), State::Down];
        let member = |(number, state)| NodeStatus {
            name: format!("orderer{number}"),
            state,
        };
        ClusterStatus((1..).zip(states).map(member).collect())
    }

    #[test]
    fn the_table_has_leader_term_height_and_lag_of_each_node() {
        assert_eq!(
            rows(&members()),
            [
                "node       role         term     height      lag",
                "orderer1   leader          2      1,041        0",
                "orderer2   consenter       2      1,038        3",
                "orderer3   down            -          -        -",
            ]
        );
    }

    #[test]
    fn status_line_has_leader_term_height_and_lag() {
        assert_eq!(
            line(&members()),
            "cluster   term 2, orderer1 leads; blocks: orderer1 1,041, orderer2 1,038 (lags 3), orderer3 is down"
        );
    }
}
