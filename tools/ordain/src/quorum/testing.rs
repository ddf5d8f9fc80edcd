//! Reports for tests. In a string of members, each digit is an ID, and member N has the address `o:N`.

use client::status::{ChannelStatus, Implementation, NodeStatus};
use node_api::readiness::NodeState;
use serde_json::json;

use super::reports::{Report, Role};

pub(super) const RAFT: &str = "etcdraft";

fn ids(digits: &str) -> Vec<u64> {
    digits
        .chars()
        .map(|digit| digit.to_digit(10).unwrap().into())
        .collect()
}

pub(super) fn addresses(digits: &str) -> Vec<String> {
    digits.chars().map(|id| format!("o:{id}")).collect()
}

/// Returns the report of a node that does not list the members.
pub(super) fn fabric(id: u64, relation: &str, status: &str) -> Report {
    let info = json!({"name": "ch", "url": "", "consensusRelation": relation, "status": status, "height": 1});
    Report::new(&format!("o:{id}"), serde_json::from_value(info).unwrap())
}

/// Returns the report of an ordering member, to which the `active` members are connected.
pub(super) fn member(id: u64, kind: &str, members: &str, leader: u64, active: &str) -> Report {
    let cluster = json!({
        "type": kind, "id": id, "leader": leader, "term": 1,
        "members": ids(members), "active": ids(active), "addresses": addresses(members),
    });
    let mut report = fabric(id, "consenter", "active");
    report.info.as_mut().unwrap().consensus = serde_json::from_value(cluster).unwrap();
    report.with_callers(Some(active))
}

impl Report {
    pub(super) fn with_callers(mut self, members: Option<&str>) -> Self {
        self.info.as_mut().unwrap().reached_by = members.map(ids);
        self
    }

    pub(super) fn stalled(self) -> Self {
        let role = Role::Stalled("stalled".to_owned());
        Self { role, ..self }
    }
}

/// Returns the reports of the healthy members `o-0`, `o-1` and so on.
pub(crate) fn healthy(kind: &str, count: u64) -> Vec<NodeStatus> {
    let members: Vec<_> = (1..=count).collect();
    let node = |id: &u64| {
        let report = json!({
            "ready": true, "name": "ch", "url": "", "consensusRelation": "consenter", "status": "active", "height": 1,
            "consensus": {"type": kind, "id": id, "leader": 1, "term": 1, "members": members, "active": members},
        });
        let report = serde_json::from_value(report).unwrap();
        NodeStatus {
            channels: vec![ChannelStatus { lag: 0, report }],
            implementation: Some(Implementation::Ordain),
            ..without_channels(&format!("o-{}", id - 1), NodeState::Ready)
        }
    };
    members.iter().map(node).collect()
}

pub(crate) fn without_channels(name: &str, state: NodeState) -> NodeStatus {
    NodeStatus {
        node: name.to_owned(),
        state,
        ..NodeStatus::default()
    }
}
