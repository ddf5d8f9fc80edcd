//! Decides whether a channel keeps ordering if a change of its consenters fails, and whether the change has succeeded.

use client::participation::ChannelInfo;
use serde::Deserialize as _;

use crate::activity::{Activity, activity, own_address};
use crate::connect::{includes, is_same_address};

/// One config update. A node that it adds, moves or replaces does not count, because the others may not reach it.
pub(crate) struct Change {
    /// The number of consenters before the update.
    pub(crate) consenters: usize,
    /// The addresses of the consenters that the update leaves as they are.
    pub(crate) kept: Vec<String>,
    /// The addresses that the moved, replaced and removed consenters have before the update.
    pub(crate) vacated: Vec<String>,
    /// The quorum after the update.
    pub(crate) quorum: usize,
}

impl Change {
    /// Whether the channel would depend on the changed node even if all others are active. A sole consenter has no
    /// safer way to move, or to get a successor.
    pub(crate) fn depends_on_changed_node(&self) -> bool {
        self.consenters > 1 && self.kept.len() < self.quorum
    }

    /// Returns whether the operator's node at `node` reports enough of the kept consenters as active. Fails if it reports
    /// too many as inactive. A node that has left its old address knows neither.
    pub(crate) fn check(&self, node: &str, own: &ChannelInfo) -> Result<bool, String> {
        let Some(report) = &own.consensus else {
            return Ok(false);
        };
        let is_in_place = includes(&self.kept, node) && includes(&report.addresses, node);
        if !is_in_place && report.active.len() < report.quorum() {
            return Ok(false);
        }
        let kept = |wanted| {
            std::iter::zip(&report.members, &report.addresses).filter(move |(id, address)| {
                activity(report, **id) == wanted && includes(&self.kept, address)
            })
        };
        let inactive: Vec<_> = kept(Activity::Inactive)
            .map(|(_, address)| address.as_str())
            .collect();
        if self.kept.len() < self.needed() + inactive.len() {
            return Err(format!("{} is not active", inactive.join(", ")));
        }
        // A stopped BFT member stays active for a heartbeat timeout, which Fabric sets to a minute.
        let connected = reached_by(own).filter(|_| report.is_bft());
        let is_current = |id: &u64| *id == report.id || connected.as_ref().is_none_or(|ids| ids.contains(id));
        Ok(kept(Activity::Active).filter(|(id, _)| is_current(id)).count() >= self.needed())
    }

    /// Decides without a report, from the consenters that respond at their addresses. The others may only be unreachable
    /// from this host, so they cause a warning, unless a running node could commit the update and then lose its vote.
    pub(crate) fn check_running(&self, running: &[String]) -> Result<Option<String>, String> {
        let mut absent = self.kept.clone();
        absent.retain(|node| !includes(running, node));
        if self.kept.len() >= self.needed() + absent.len() {
            return Ok(None);
        }
        let cause = format!(
            "this host cannot reach {}, and no admin listener in the connection file confirms a quorum",
            absent.join(", ")
        );
        if self.vacated.iter().any(|node| includes(running, node)) {
            return Err(cause);
        }
        Ok(Some(format!(
            "cannot check that the unchanged consenters form a quorum: {cause}"
        )))
    }

    /// Returns how many of the kept consenters must be active. Beside a sole consenter, they cannot form a quorum.
    fn needed(&self) -> usize {
        self.quorum.min(self.kept.len())
    }

    /// Fails if the new quorum needs the reporting node, but too few of the kept consenters are connected to it. Activity
    /// shows only the connections of the leader, which may be the node that leaves.
    pub(crate) fn check_connections(&self, own: &ChannelInfo) -> Result<(), String> {
        let Some((report, reached_by)) = own.consensus.as_ref().zip(reached_by(own)) else {
            return Ok(());
        };
        let (node, mut others): (Vec<u64>, Vec<u64>) = std::iter::zip(&report.members, &report.addresses)
            .filter_map(|(id, address)| includes(&self.kept, address).then_some(*id))
            .partition(|id| *id == report.id);
        let active = others
            .iter()
            .filter(|id| activity(report, **id) != Activity::Inactive);
        let connected = others.iter().filter(|id| reached_by.contains(id));
        if node.is_empty() || active.count() >= self.quorum || 1 + connected.count() >= self.quorum {
            return Ok(());
        }
        others.retain(|id| !reached_by.contains(id));
        let names: Vec<_> = others.iter().map(|id| report.name(*id)).collect();
        Err(format!(
            "{} has no connection from {}",
            report.name(report.id),
            names.join(", ")
        ))
    }
}

fn reached_by(own: &ChannelInfo) -> Option<Vec<u64>> {
    Vec::deserialize(own.more.get("reachedBy")?).ok()
}

/// Whether waiting cannot confirm a move of this node, as with version 0.5.0 and Fabric's orderers.
pub(crate) fn never_reports_callers(own: &ChannelInfo) -> bool {
    (own.consensus.is_some() || own.is_ordering()) && reached_by(own).is_none()
}

/// The members that must have connected to a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Callers {
    /// The members that it needs to vote now. Fabric's Raft followers connect only to their leader.
    Needed,
    AllActive,
}

/// Fails unless a node's own report shows that `callers` are connected to it at `address`. Its activity does not show
/// this, because that may be old, or come over a connection to its former address.
pub(crate) fn check_reached(own: &ChannelInfo, address: &str, callers: Callers) -> Result<(), String> {
    let Some((report, reached_by)) = own.consensus.as_ref().zip(reached_by(own)) else {
        return match callers {
            Callers::Needed => Ok(()),
            Callers::AllActive => {
                Err("it does not report which members reach it; upgrade the node".to_owned())
            }
        };
    };
    if !own_address(report).is_some_and(|listed| is_same_address(listed, address)) {
        return Err("it has not received the config with this address".to_owned());
    }
    let mut absent = report.members.clone();
    absent.retain(|id| *id != report.id && !reached_by.contains(id));
    let is_required = |id: &u64| {
        *id == report.leader || (callers == Callers::AllActive && activity(report, *id) != Activity::Inactive)
    };
    let needs_only_leader =
        callers == Callers::Needed && !report.is_bft() && ![0, report.id].contains(&report.leader);
    let has_quorum = report.members.len() - absent.len() >= report.quorum();
    if (has_quorum || needs_only_leader) && !absent.iter().any(is_required) {
        return Ok(());
    }
    let names: Vec<_> = absent.iter().map(|id| report.name(*id)).collect();
    Err(format!(
        "it has no connection from {} at this address",
        names.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Each digit is a member.
    fn ids(digits: &str) -> Vec<u32> {
        digits.chars().map(|digit| digit.to_digit(10).unwrap()).collect()
    }

    fn addresses(digits: &str) -> Vec<String> {
        digits.chars().map(|id| format!("o:{id}")).collect()
    }

    fn change(members: &str, kept: &str, quorum: usize) -> Change {
        Change {
            consenters: members.len(),
            kept: addresses(kept),
            vacated: addresses(&members.replace(|id| kept.contains(id), "")),
            quorum,
        }
    }

    /// Returns the report of member 1.
    fn report(kind: &str, members: &str, leader: u64, active: &str, reached_by: &str) -> ChannelInfo {
        let consensus = json!({
            "type": kind, "id": 1, "leader": leader, "term": 1,
            "members": ids(members), "active": ids(active), "addresses": addresses(members),
        });
        let info = json!({
            "name": "ch", "url": "", "consensusRelation": "consenter", "status": "active", "height": 1,
            "consensus": consensus, "reachedBy": ids(reached_by),
        });
        serde_json::from_value(info).unwrap()
    }

    #[test]
    fn unchanged_consenters_must_form_a_quorum() {
        for (case, kind, members, active, kept, quorum, is_safe) in [
            ("sole node moves", "etcdraft", "1", "1", "", 1, true),
            ("sole node gets a successor", "etcdraft", "1", "1", "1", 2, true),
            ("one of two moves", "etcdraft", "12", "12", "1", 2, false),
            ("one of three moves", "etcdraft", "123", "12", "12", 2, true),
            ("another is down", "etcdraft", "123", "13", "12", 2, false),
            (
                "the moving node sees that",
                "etcdraft",
                "123",
                "13",
                "23",
                2,
                false,
            ),
            ("dead node is replaced", "BFT", "1234", "123", "123", 3, true),
            ("needed node is replaced", "BFT", "1234", "124", "123", 3, false),
            (
                "addition beside a dead node",
                "BFT",
                "1234",
                "123",
                "1234",
                4,
                false,
            ),
        ] {
            let change = change(members, kept, quorum);
            let report = report(kind, members, 1, active, active);
            assert_eq!(
                !change.depends_on_changed_node() && change.check("o:1", &report) == Ok(true),
                is_safe,
                "{case}"
            );
        }
    }

    #[test]
    fn unknown_or_stale_activity_is_no_evidence_of_a_quorum() {
        for (case, kind, members, leader, active, kept) in [
            ("no list yet", "etcdraft", "123", 2, "", "12"),
            ("no leader", "etcdraft", "123", 0, "123", "23"),
            ("the moved node is cut off", "BFT", "1234", 2, "1", "234"),
            ("member 4 has just stopped", "BFT", "1234", 2, "1234", "124"),
        ] {
            let report = report(kind, members, leader, active, "23");
            let change = change(members, kept, kept.len());
            assert_eq!(change.check("o:1", &report), Ok(false), "{case}");
        }
    }

    #[test]
    fn running_node_keeps_its_vote_unless_a_quorum_responds() {
        for (case, kept, quorum, running, has_warning) in [
            ("the others respond", "123", 3, "123", Some(false)),
            ("another is down", "123", 3, "124", None),
            ("the changed node is down too", "123", 3, "12", Some(true)),
            ("this host reaches none", "123", 3, "", Some(true)),
            ("addition beside a dead node", "1234", 4, "123", Some(true)),
        ] {
            let checked = change("1234", kept, quorum).check_running(&addresses(running));
            assert_eq!(checked.ok().map(|text| text.is_some()), has_warning, "{case}");
        }
        assert_eq!(change("1", "", 1).check_running(&addresses("1")), Ok(None));
    }

    #[test]
    fn only_connections_to_the_new_address_are_evidence() {
        for (kind, members, leader, active, reached_by, expected) in [
            ("etcdraft", "1", 1, "1", "", [true, true]),
            ("etcdraft", "123", 2, "123", "", [false, false]),
            ("etcdraft", "123", 1, "123", "", [false, false]),
            ("etcdraft", "123", 0, "", "", [false, false]),
            ("etcdraft", "123", 2, "123", "3", [false, false]),
            ("etcdraft", "123", 2, "12", "2", [true, true]),
            ("etcdraft", "1234", 2, "1234", "2", [true, false]),
            ("BFT", "1234", 2, "12", "2", [false, false]),
            ("BFT", "1234", 2, "1234", "23", [true, false]),
            ("BFT", "1234", 2, "1234", "234", [true, true]),
        ] {
            let own = report(kind, members, leader, active, reached_by);
            let check = |address| {
                [Callers::Needed, Callers::AllActive]
                    .map(|callers| check_reached(&own, address, callers).is_ok())
            };
            assert_eq!(check("o:1"), expected, "{own:?}");
            assert_eq!(check("new:1"), [false; 2]);
        }
    }

    #[test]
    fn removal_needs_connections_among_the_remaining_consenters() {
        for (case, members, active, kept, reached_by, is_safe) in [
            ("only the leaver connects", "123", "123", "13", "2", false),
            ("the other connects", "123", "123", "13", "3", true),
            ("sole successor", "12", "12", "1", "", true),
            ("the others suffice", "1234", "1234", "134", "2", true),
            ("another is down", "1234", "123", "134", "2", false),
            ("this node leaves", "123", "123", "23", "", true),
        ] {
            let change = change(members, kept, kept.len() / 2 + 1);
            let mut own = report("etcdraft", members, 2, active, reached_by);
            assert_eq!(change.check_connections(&own).is_ok(), is_safe, "{case}");
            own.more.clear();
            change.check_connections(&own).unwrap();
        }
    }

    #[test]
    fn older_node_cannot_confirm_a_move() {
        let mut own = report("etcdraft", "123", 2, "123", "23");
        assert!(!never_reports_callers(&own));
        own.more.clear();
        assert!(never_reports_callers(&own));
        check_reached(&own, "o:1", Callers::Needed).unwrap();
        check_reached(&own, "o:1", Callers::AllActive).unwrap_err();
    }
}
