use node_api::readiness::{Reason, ReasonCode};

use super::*;
use crate::quorum::testing::{healthy, without_channels};

fn can_stop(nodes: &[NodeStatus], stopping: &[&str]) -> bool {
    obstacles(nodes, stopping, SmallChannels::Protect).is_empty()
}

#[test]
fn healthy_channel_spares_the_members_beyond_its_quorum() {
    for (kind, members, spare) in [
        ("etcdraft", 2, 0),
        ("etcdraft", 3, 1),
        ("etcdraft", 5, 2),
        ("BFT", 4, 1),
        ("BFT", 5, 1),
        ("BFT", 7, 2),
    ] {
        for count in 1..=3 {
            let stopping = &["o-0", "o-1", "o-2"][..count];
            assert_eq!(
                can_stop(&healthy(kind, members), stopping),
                count <= spare,
                "{kind}: {count} of {members}"
            );
        }
    }
}

#[test]
fn lone_report_relies_on_its_active_list() {
    for (active, expected) in [(vec![1, 2, 3], true), (vec![1, 2], false), (vec![], false)] {
        let mut node = healthy("etcdraft", 3).remove(0);
        node.channels[0].report.info.consensus.as_mut().unwrap().active = active;
        assert_eq!(can_stop(&[node], &["o-0"]), expected);
    }
}

#[test]
fn failed_member_does_not_count_although_listed_as_active() {
    let faults: [fn(&mut NodeStatus); 4] = [
        |node| *node = without_channels("o-1", NodeState::Starting),
        |node| node.channels.clear(),
        |node| node.channels[0].report.ready = false,
        |node| {
            node.reasons.push(Reason {
                code: ReasonCode::DiskFull,
                message: String::new(),
                blocking: true,
            });
        },
    ];
    for fault in faults {
        let mut nodes = healthy("etcdraft", 3);
        fault(&mut nodes[1]);
        assert!(!can_stop(&nodes, &["o-0"]), "{nodes:?}");
        assert!(can_stop(&nodes, &["o-1"]), "{nodes:?}");
    }
}

#[test]
fn unreachable_node_neither_counts_nor_may_stop() {
    let mut nodes = healthy("etcdraft", 3);
    nodes[1] = without_channels("o-1", NodeState::Unreachable);
    assert!(!can_stop(&nodes, &["o-0"]));
    assert!(!can_stop(&nodes, &["o-1"]));
}

#[test]
fn follower_is_not_a_member() {
    let mut follower = healthy("etcdraft", 3).remove(2);
    follower.channels[0].report.info.consensus_relation = Relation::Follower;
    let nodes = [healthy("etcdraft", 2), vec![follower]].concat();
    assert!(!can_stop(&nodes, &["o-0"]));
    assert!(can_stop(&nodes, &["o-2"]));
}

#[test]
fn small_channel_is_interrupted_only_with_all_members() {
    let mut nodes = healthy("etcdraft", 2);
    assert!(obstacles(&nodes, &["o-0"], SmallChannels::Interrupt).is_empty());
    nodes[1].channels.clear();
    assert_eq!(obstacles(&nodes, &["o-0"], SmallChannels::Interrupt).len(), 1);
}

#[test]
fn stop_needs_a_ready_node_whose_list_shows_a_quorum() {
    let (all, none) = (&[1, 2, 3, 4, 5][..], &[][..]);
    for (case, members, reports, expected) in [
        ("lone report, not ready", 3, &[(false, all)][..], [false; 2]),
        (
            "a follower has no list",
            3,
            &[(true, all), (true, none)],
            [false; 2],
        ),
        (
            "a failed node has no list",
            3,
            &[(false, none), (true, all)],
            [true; 2],
        ),
        (
            "a failed node is cut off",
            3,
            &[(false, &[1]), (true, all)],
            [true; 2],
        ),
        (
            "lists miss one each",
            5,
            &[(true, &[1, 2, 3, 4]), (true, &[1, 2, 3, 5])],
            [false; 2],
        ),
        ("sole member", 1, &[(true, all)], [false, true]),
        ("sole member, not ready", 1, &[(false, all)], [false; 2]),
        (
            "one of two, not ready",
            2,
            &[(false, all), (true, all)],
            [false; 2],
        ),
    ] {
        let mut nodes = healthy("etcdraft", members);
        nodes.truncate(reports.len());
        for (node, (is_ready, active)) in nodes.iter_mut().zip(reports) {
            let report = &mut node.channels[0].report;
            report.ready = *is_ready;
            report.info.consensus.as_mut().unwrap().active = active.to_vec();
        }
        let verdicts = [SmallChannels::Protect, SmallChannels::Interrupt]
            .map(|small| obstacles(&nodes, &["o-0"], small).is_empty());
        assert_eq!(verdicts, expected, "{case}");
    }
}

#[test]
fn bft_views_are_counted_separately() {
    let mut nodes = healthy("BFT", 7);
    for (node, missing) in [(0, 2), (1, 1)] {
        let cluster = nodes[node].channels[0].report.info.consensus.as_mut().unwrap();
        cluster.active.retain(|id| *id != missing);
    }
    assert!(can_stop(&nodes, &["o-6"]));
    assert!(!can_stop(&nodes, &["o-5", "o-6"]));
}

#[test]
fn dead_node_counts_as_failed_only_once() {
    let mut nodes = healthy("etcdraft", 5);
    nodes.truncate(1);
    nodes[0].channels[0]
        .report
        .info
        .consensus
        .as_mut()
        .unwrap()
        .active = vec![1, 2, 3, 4];
    nodes.push(without_channels("o-4", NodeState::Unreachable));
    assert!(can_stop(&nodes, &["o-0"]));
}

#[test]
fn node_without_members_is_needed_or_cannot_be_checked() {
    let mut nodes = healthy("etcdraft", 4);
    nodes[0].channels[0].report.info.consensus = None;
    let cause = |nodes: &[NodeStatus]| obstacles(nodes, &["o-0"], SmallChannels::Protect).remove(0);
    assert!(matches!(cause(&nodes), Obstacle::Solo { .. }));
    nodes[0].implementation = Some(Implementation::Fabric);
    assert!(cause(&nodes).to_string().starts_with("cannot tell"));
}

#[test]
fn rotation_needs_enough_other_members() {
    for (kind, members, leader, active, expected) in [
        ("etcdraft", 1, 1, &[1][..], true),
        ("etcdraft", 2, 1, &[1, 2], true),
        ("etcdraft", 2, 1, &[1], false),
        ("etcdraft", 3, 2, &[1, 2, 3], true),
        ("etcdraft", 3, 2, &[1, 2], false),
        ("etcdraft", 3, 0, &[1, 2, 3], false),
        ("etcdraft", 5, 2, &[1, 2, 3, 4], true),
        ("etcdraft", 5, 2, &[1, 2, 3], false),
        ("BFT", 4, 2, &[1, 2, 3, 4], true),
        ("BFT", 4, 2, &[1, 2, 3], false),
        ("BFT", 7, 2, &[1, 2, 3, 4, 5], false),
    ] {
        for is_ready in [true, false] {
            let mut nodes = [
                healthy(kind, members).remove(0),
                without_channels("o-1", NodeState::Unreachable),
            ];
            let report = &mut nodes[0].channels[0].report;
            report.ready = is_ready;
            let cluster = report.info.consensus.as_mut().unwrap();
            (cluster.leader, cluster.active) = (leader, active.to_vec());
            let found = check_rotation(&nodes, "o-0", "ch");
            assert_eq!(found.is_ok(), expected, "{kind} {members} {active:?}: {found:?}");
        }
    }
}

#[test]
fn active_member_that_does_not_vote_blocks_other_rotations() {
    let mut nodes = healthy("BFT", 4);
    nodes[3].channels[0].report.ready = false;
    assert!(check_rotation(&nodes, "o-0", "ch").is_err());
    assert_eq!(check_rotation(&nodes, "o-0", "other"), Ok(()));
    assert_eq!(check_rotation(&nodes[3..], "o-3", "ch"), Ok(()));
}
