//! Decides whether a channel keeps ordering if a change of its consenters fails.

use super::reports::{Activity, Report, Reports, listed, listed_and_connected};
use super::{NoQuorum, remains};
use crate::connect::includes;

/// A node that lags by fewer blocks than this counts as caught up.
pub(crate) const LAG_TOLERANCE: u64 = 10;

/// The kept consenters that do not count, if the others are too few for a quorum.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Absent {
    #[error("{} is not active", .0.join(", "))]
    Inactive(Vec<String>),
    #[error(
        "this host cannot reach {}, and no admin listener in the connection file confirms a quorum",
        nodes.join(", ")
    )]
    Unreachable {
        nodes: Vec<String>,
        /// Whether a running node could commit the update and then lose its vote. Otherwise the update does no harm, and
        /// the consenters may only be unreachable from this host.
        risks_a_vote: bool,
    },
}

/// Returns the height that more than `faulty` nodes have reached.
pub(crate) fn proven_height(mut heights: Vec<u64>, faulty: usize) -> u64 {
    heights.sort_unstable();
    heights.into_iter().nth_back(faulty).unwrap_or(0)
}

/// Whether a node that serves `height` blocks cannot vote in a channel that has `proven` blocks.
pub(crate) fn lacks_blocks(height: u64, proven: u64) -> bool {
    proven > 0 && (height == 0 || height.saturating_add(LAG_TOLERANCE) < proven)
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{node} has no connection from {}", absent.join(", "))]
pub(crate) struct Disconnected {
    node: String,
    absent: Vec<String>,
    absent_ids: Vec<u64>,
}

impl Disconnected {
    /// Whether the absent members are known to run Ordain. Fabric's orderers connect only to their leader.
    pub(crate) fn is_proven(&self, reports: &Reports) -> bool {
        self.absent_ids.iter().all(|id| reports.of_member(*id).is_some())
    }
}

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

    /// Fails unless `reports` show enough of the kept consenters as active.
    pub(crate) fn check(&self, reports: &Reports) -> Result<(), NoQuorum> {
        let informed = reports.nodes.iter().filter(|report| !self.is_cut_off(report));
        let reports: Reports = informed.cloned().collect();
        let kept: Vec<_> = self.kept.iter().map(|address| reports.id_at(address)).collect();
        remains(&reports, listed_and_connected, &kept, self.needed())
    }

    /// Whether the node has left its address in the config, and therefore misses members that are active.
    fn is_cut_off(&self, report: &Report) -> bool {
        report.cluster().is_some_and(|cluster| {
            let is_in_place =
                includes(&self.kept, &report.node) && includes(&cluster.addresses, &report.node);
            !is_in_place && cluster.active.len() < cluster.quorum()
        })
    }

    /// Decides from the consenters that respond at their addresses, except those that are known to be `inactive`.
    pub(crate) fn check_running(&self, running: &[String], inactive: &[String]) -> Result<(), Absent> {
        let (inactive, mut nodes): (Vec<_>, Vec<_>) = self
            .kept
            .iter()
            .cloned()
            .partition(|node| includes(inactive, node));
        let Some(spare) = nodes.len().checked_sub(self.needed()) else {
            return Err(Absent::Inactive(inactive));
        };
        nodes.retain(|node| !includes(running, node));
        if nodes.len() <= spare {
            return Ok(());
        }
        let risks_a_vote = self.vacated.iter().any(|node| includes(running, node));
        Err(Absent::Unreachable { nodes, risks_a_vote })
    }

    /// Returns how many of the kept consenters must be active. Beside a sole consenter, they cannot form a quorum.
    fn needed(&self) -> usize {
        self.quorum.min(self.kept.len())
    }

    /// Fails if the new quorum needs the reporting node, but too few of the kept consenters are connected to it. Activity
    /// shows only the connections of the leader, which may be the node that leaves.
    pub(crate) fn check_connections(&self, own: &Report) -> Result<(), Disconnected> {
        let Some((report, reached_by)) = own.cluster().zip(own.reached_by()) else {
            return Ok(());
        };
        let (node, mut others): (Vec<u64>, Vec<u64>) = std::iter::zip(&report.members, &report.addresses)
            .filter_map(|(id, address)| includes(&self.kept, address).then_some(*id))
            .partition(|id| *id == report.id);
        let active = others.iter().filter(|id| listed(own, **id) != Activity::Inactive);
        let connected = others.iter().filter(|id| reached_by.contains(id));
        if node.is_empty() || active.count() >= self.quorum || 1 + connected.count() >= self.quorum {
            return Ok(());
        }
        others.retain(|id| !reached_by.contains(id));
        Err(Disconnected {
            node: report.name(report.id),
            absent: others.iter().map(|id| report.name(*id)).collect(),
            absent_ids: others,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::testing::{RAFT, addresses, member};

    fn change(members: &str, kept: &str, quorum: usize) -> Change {
        Change {
            consenters: members.len(),
            kept: addresses(kept),
            vacated: addresses(&members.replace(|id| kept.contains(id), "")),
            quorum,
        }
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
            let reports = Reports::from_iter([member(1, kind, members, 1, active)]);
            assert_eq!(
                !change.depends_on_changed_node() && change.check(&reports).is_ok(),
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
            let report = member(1, kind, members, leader, active).with_callers(Some("23"));
            let change = change(members, kept, kept.len());
            let checked = change.check(&Reports::from_iter([report]));
            assert!(
                matches!(checked, Err(NoQuorum::Unconfirmed { .. })),
                "{case}: {checked:?}"
            );
        }
    }

    #[test]
    fn bft_member_that_misses_others_discounts_only_itself() {
        let (four, seven) = ("1234", "1234567");
        // Each list is the view of one member, in the order of the IDs. The last member leaves.
        for (case, members, lists, is_safe) in [
            ("a cut between two of six", seven, &["134567", "234567"][..], true),
            ("one misses the others", seven, &[seven, "127"], true),
            ("two miss the others", seven, &[seven, "127", "137"], false),
            ("two are down", seven, &["12347", "12347"], false),
            ("the leaver misses one", four, &[four, four, four, "124"], true),
            ("a cut between two of three", four, &[four, "124", "134"], false),
            ("a needed member misses one", four, &[four, "124"], false),
        ] {
            let change = change(members, &members[..members.len() - 1], members.len() * 2 / 3 + 1);
            let views = std::iter::zip(1.., lists);
            let reports: Reports = views
                .map(|(id, list)| member(id, "BFT", members, 3, list))
                .collect();
            assert_eq!(change.check(&reports).is_ok(), is_safe, "{case}");
        }
    }

    #[test]
    fn kept_consenter_that_reports_a_failure_does_not_count() {
        let nodes = [
            member(1, RAFT, "123", 1, "123"),
            member(2, RAFT, "123", 1, "123").stalled(),
        ];
        let reports = Reports::from_iter(nodes);
        let refusal = change("123", "12", 2).check(&reports).unwrap_err();
        assert_eq!(refusal.to_string(), "o:2 is not active");
        assert_eq!(change("123", "13", 2).check(&reports), Ok(()));
    }

    #[test]
    fn running_node_keeps_its_vote_unless_a_quorum_responds() {
        for (case, kept, quorum, running, expected) in [
            ("the others respond", "123", 3, "123", Ok(())),
            ("another is down", "123", 3, "124", Err(true)),
            ("the changed node is down too", "123", 3, "12", Err(false)),
            ("this host reaches none", "123", 3, "", Err(false)),
            ("addition beside a dead node", "1234", 4, "123", Err(false)),
        ] {
            let checked = change("1234", kept, quorum).check_running(&addresses(running), &[]);
            assert_eq!(
                checked.map_err(|refusal| matches!(
                    refusal,
                    Absent::Unreachable {
                        risks_a_vote: true,
                        ..
                    }
                )),
                expected,
                "{case}"
            );
        }
        assert_eq!(change("1", "", 1).check_running(&addresses("1"), &[]), Ok(()));
    }

    #[test]
    fn inactive_consenter_does_not_count_although_it_responds() {
        let check = |running, inactive| {
            change("12345", "1234", 3).check_running(&addresses(running), &addresses(inactive))
        };
        assert_eq!(check("12345", "45"), Ok(()));
        assert_eq!(check("12345", "34"), Err(Absent::Inactive(addresses("34"))));
        let (nodes, risks_a_vote) = (addresses("3"), true);
        assert_eq!(
            check("1245", "4"),
            Err(Absent::Unreachable { nodes, risks_a_vote })
        );
    }

    #[test]
    fn node_lacks_blocks_only_behind_a_proven_height() {
        for (case, heights, faulty, expected) in [
            ("a short lag", [50, 49, 40], 0, false),
            ("it is fetching", [50, 49, 5], 0, true),
            ("it refuses readers", [2, 2, 0], 0, true),
            ("all refuse this reader", [0, 0, 0], 0, false),
            ("a faulty node exaggerates", [u64::MAX, 50, 50], 1, false),
        ] {
            let proven = proven_height(heights.into(), faulty);
            assert_eq!(lacks_blocks(heights[2], proven), expected, "{case}");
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
            let own = member(1, RAFT, members, 2, active).with_callers(Some(reached_by));
            assert_eq!(change.check_connections(&own).is_ok(), is_safe, "{case}");
            change.check_connections(&own.with_callers(None)).unwrap();
        }
    }
}
