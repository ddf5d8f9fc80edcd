//! Decides whether a node votes, and whether the other members reach it.

use super::reports::{Activity, Report, Reports, Role, listed};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoVote {
    #[error("{}", .0.reason())]
    NotOrdering(Role),
    #[error("the other consenters do not hear from it")]
    Inactive,
    /// The node may vote, but the reports do not show that yet.
    #[error("no leader has reported it as active yet")]
    Unconfirmed,
    #[error("no admin listener in the connection file responds for it")]
    NoReport,
    #[error("it does not report which members reach it")]
    UnknownCallers,
    #[error("it has not received the config with this address")]
    OldConfig,
    #[error("it has no connection from {} at this address", .0.join(", "))]
    NotReached(Vec<String>),
}

/// Fails unless the node at `address` is ordering, and is active. If no node reports the members, as with Fabric's
/// orderers, the node's own role decides.
pub(crate) fn votes(reports: &Reports, address: &str) -> Result<(), NoVote> {
    let own = reports.of_node(address).ok_or(NoVote::NoReport)?;
    if own.role != Role::Voter {
        return Err(NoVote::NotOrdering(own.role.clone()));
    }
    let id = own.cluster().map(|cluster| cluster.id);
    match id
        .or_else(|| reports.id_at(address))
        .map(|id| reports.activity(listed, id))
    {
        Some(Activity::Active) => Ok(()),
        Some(Activity::Inactive) => Err(NoVote::Inactive),
        None if !reports.has_voter() => Ok(()),
        Some(Activity::Unknown) | None => Err(NoVote::Unconfirmed),
    }
}

/// Whether the channel has stopped while the consenter at `address` does not vote. `is_needed` tells whether the other
/// consenters are too few for a quorum.
pub(crate) fn has_stopped(reports: &Reports, address: &str, is_needed: bool) -> bool {
    let has_failed = matches!(
        votes(reports, address),
        Err(NoVote::NotOrdering(_) | NoVote::Inactive)
    );
    let has_other = reports
        .clusters()
        .any(|(report, _)| !report.is_listed_at(address));
    (is_needed && has_failed) || (has_other && !reports.has_voter())
}

/// Whether a node orders with exactly `consenters` members, under a leader that is one of them, and has `block`.
pub(crate) fn orders_with(report: &Report, consenters: usize, block: u64) -> bool {
    let has_members = report.cluster().is_none_or(|cluster| {
        cluster.members.len() == consenters && cluster.members.contains(&cluster.leader)
    });
    report.role == Role::Voter && report.height() > block && has_members
}

/// The members that must have connected to a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Callers {
    /// The members that it needs to vote now, as far as it reports them. Fabric's Raft followers connect only to their
    /// leader.
    Needed,
    AllActive,
}

/// Whether waiting cannot confirm a move of this node, as with Fabric's orderers.
pub(crate) fn never_reports_callers(own: &Report) -> bool {
    (own.cluster().is_some() || own.role == Role::Voter) && own.reached_by().is_none()
}

/// Fails unless the own report of the node at `address` shows that `callers` are connected to it there. Its activity does
/// not show this, because that may be old, or come over a connection to its former address.
pub(crate) fn is_reached(reports: &Reports, address: &str, callers: Callers) -> Result<(), NoVote> {
    let own = reports.of_node(address).filter(|own| own.info.is_some());
    let Some((cluster, reached_by)) = own.and_then(|own| own.cluster().zip(own.reached_by())) else {
        return match (callers, own) {
            (Callers::Needed, _) => Ok(()),
            (Callers::AllActive, Some(_)) => Err(NoVote::UnknownCallers),
            (Callers::AllActive, None) => Err(NoVote::NoReport),
        };
    };
    let Some(own) = own.filter(|own| own.is_listed_at(address)) else {
        return Err(NoVote::OldConfig);
    };
    let mut absent = cluster.members.clone();
    absent.retain(|id| *id != cluster.id && !reached_by.contains(id));
    let is_required = |id: &u64| {
        *id == cluster.leader || (callers == Callers::AllActive && listed(own, *id) != Activity::Inactive)
    };
    let needs_only_leader =
        callers == Callers::Needed && !cluster.is_bft() && ![0, cluster.id].contains(&cluster.leader);
    let has_quorum = cluster.members.len() - absent.len() >= cluster.quorum();
    if (has_quorum || needs_only_leader) && !absent.iter().any(is_required) {
        return Ok(());
    }
    Err(NoVote::NotReached(
        absent.iter().map(|id| cluster.name(*id)).collect(),
    ))
}

#[cfg(test)]
mod tests {
    use super::NoVote::{Inactive, NotOrdering, Unconfirmed};
    use super::*;
    use crate::quorum::testing::{RAFT, fabric, member};

    fn raft(id: u64, active: &str) -> Report {
        member(id, RAFT, "123", 1, active)
    }

    fn without_leader(id: u64, members: &str) -> Report {
        member(id, RAFT, members, 0, "").stalled()
    }

    #[test]
    fn vote_needs_an_ordering_node_that_all_witnesses_list() {
        let stalled = Err(NotOrdering(Role::Stalled("stalled".to_owned())));
        let old = || fabric(3, "consenter", "active");
        for (case, nodes, expected) in [
            ("healthy", vec![raft(1, "123"), raft(3, "123")], Ok(())),
            (
                "the leader misses it",
                vec![raft(1, "12"), raft(3, "123")],
                Err(Inactive),
            ),
            (
                "its own list omits it",
                vec![raft(1, "123"), raft(3, "12")],
                Err(Inactive),
            ),
            (
                "it cannot order",
                vec![raft(1, "123"), raft(3, "123").stalled()],
                stalled,
            ),
            (
                "another member is down",
                vec![raft(1, "13"), raft(3, "13")],
                Ok(()),
            ),
            (
                "it has no list yet",
                vec![raft(1, "123"), raft(3, "")],
                Err(Unconfirmed),
            ),
            (
                "it has no leader",
                vec![member(3, RAFT, "123", 0, "")],
                Err(Unconfirmed),
            ),
            (
                "another is cut off",
                vec![raft(2, "2").stalled(), raft(3, "13")],
                Ok(()),
            ),
            ("only its own report", vec![raft(3, "123")], Ok(())),
            ("only Fabric's report", vec![old()], Ok(())),
            ("Fabric, listed", vec![raft(1, "123"), old()], Ok(())),
            ("Fabric, missed", vec![raft(1, "12"), old()], Err(Inactive)),
            (
                "Fabric, no leader",
                vec![without_leader(1, "13"), old()],
                Err(Unconfirmed),
            ),
            (
                "Fabric, not applied",
                vec![member(1, RAFT, "12", 1, "12"), old()],
                Err(Unconfirmed),
            ),
        ] {
            assert_eq!(votes(&Reports::from_iter(nodes), "o:3"), expected, "{case}");
        }
    }

    #[test]
    fn channel_has_stopped_if_it_needs_the_node_or_no_other_orders() {
        let new = || without_leader(3, "123");
        for (case, nodes, expected) in [
            ("only the new node reports", vec![new()], [false, true]),
            ("another orders", vec![raft(1, "12"), new()], [false, true]),
            (
                "no other orders",
                vec![without_leader(1, "123"), new()],
                [true; 2],
            ),
            ("it may vote", vec![raft(1, "123"), raft(3, "")], [false; 2]),
        ] {
            let reports = Reports::from_iter(nodes);
            let found = [false, true].map(|is_needed| has_stopped(&reports, "o:3", is_needed));
            assert_eq!(found, expected, "{case}");
        }
    }

    #[test]
    fn removal_is_complete_once_a_remaining_member_leads() {
        for (members, leader, block, expected) in [
            ("123", 3, 0, false),
            ("12", 3, 0, false),
            ("12", 2, 0, true),
            ("12", 2, 1, false),
        ] {
            let report = member(1, RAFT, members, leader, members);
            assert_eq!(orders_with(&report, 2, block), expected, "{report:?}");
        }
    }

    #[test]
    fn only_connections_to_the_new_address_are_evidence() {
        for (kind, members, leader, active, reached_by, expected) in [
            (RAFT, "1", 1, "1", "", [true, true]),
            (RAFT, "123", 2, "123", "", [false, false]),
            (RAFT, "123", 1, "123", "", [false, false]),
            (RAFT, "123", 0, "", "", [false, false]),
            (RAFT, "123", 2, "123", "3", [false, false]),
            (RAFT, "123", 2, "12", "2", [true, true]),
            (RAFT, "1234", 2, "1234", "2", [true, false]),
            ("BFT", "1234", 2, "12", "2", [false, false]),
            ("BFT", "1234", 2, "1234", "23", [true, false]),
            ("BFT", "1234", 2, "1234", "234", [true, true]),
        ] {
            let own = member(1, kind, members, leader, active).with_callers(Some(reached_by));
            let check = |address: &str| {
                let node = address.to_owned();
                let reports = Reports::from_iter([Report { node, ..own.clone() }]);
                [Callers::Needed, Callers::AllActive]
                    .map(|callers| is_reached(&reports, address, callers).is_ok())
            };
            assert_eq!(check("o:1"), expected, "{own:?}");
            assert_eq!(check("new:1"), [false; 2]);
        }
    }

    #[test]
    fn older_node_cannot_confirm_a_move() {
        assert!(!never_reports_callers(&raft(1, "123")));
        let own = raft(1, "123").with_callers(None);
        assert!(never_reports_callers(&own));
        let reports = Reports::from_iter([own]);
        assert_eq!(is_reached(&reports, "o:1", Callers::Needed), Ok(()));
        assert_eq!(
            is_reached(&reports, "o:1", Callers::AllActive),
            Err(NoVote::UnknownCallers)
        );
    }
}
