//! Decides whether a member of a Raft or BFT channel is active, from the report of one node.

use client::participation::Consensus;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    Active,
    /// The leader has not heard from the member recently.
    Inactive,
    /// The reporting node knows no leader, no list of active members, or no such member. This can last, so each caller
    /// must choose whether to wait.
    Unknown,
}

pub(crate) fn activity(report: &Consensus, member: u64) -> Activity {
    let is_reporting_leader = member == report.id && member == report.leader;
    if report.missing().contains(&member) {
        Activity::Inactive
    } else if report.leader != 0 && (is_reporting_leader || report.active.contains(&member)) {
        Activity::Active
    } else {
        Activity::Unknown
    }
}

/// Returns the address at which the reporting node's config lists that node.
pub(crate) fn own_address(report: &Consensus) -> Option<&str> {
    let index = report.members.iter().position(|id| *id == report.id)?;
    report.addresses.get(index).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Activity::{Active, Inactive, Unknown};
    use super::*;

    #[test]
    fn activity_is_unknown_without_leader_or_list() {
        for (leader, active, expected) in [
            (1, &[1, 2, 3][..], [Active, Active, Active, Unknown]),
            (2, &[1, 2], [Active, Active, Inactive, Unknown]),
            (2, &[2, 3], [Inactive, Active, Active, Unknown]),
            (1, &[], [Active, Unknown, Unknown, Unknown]),
            (2, &[], [Unknown; 4]),
            (0, &[1, 2], [Unknown; 4]),
        ] {
            let report = json!({"type": "etcdraft", "id": 1, "leader": leader, "term": 1, "members": [1, 2, 3], "active": active});
            let report = serde_json::from_value(report).unwrap();
            assert_eq!(
                [1, 2, 3, 4].map(|member| activity(&report, member)),
                expected,
                "{report:?}"
            );
        }
    }
}
