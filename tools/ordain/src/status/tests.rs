use client::status::Implementation;
use node_api::readiness::{Certificate, ChannelReadiness, Disk, Reason, ReasonCode};

use super::*;

fn info(height: u64, id: u64, leader: u64, active: &[u64]) -> ChannelInfo {
    let info = serde_json::json!({
        "name": "mych", "url": "/u", "consensusRelation": "consenter", "status": "active", "height": height,
        "consensus": {"type": "etcdraft", "id": id, "leader": leader, "term": 3, "members": [1, 2, 3], "active": active},
    });
    serde_json::from_value(info).unwrap()
}

fn node(name: &str, channel: ChannelStatus) -> NodeStatus {
    NodeStatus {
        node: name.to_owned(),
        state: if channel.report.ready {
            NodeState::Ready
        } else {
            NodeState::NotReady
        },
        version: Some("0.1.0".to_owned()),
        disks: vec![Disk {
            purpose: "blocks".to_owned(),
            folder: "/data".to_owned(),
            free_bytes: 3 << 30,
            total_bytes: 12 << 30,
        }],
        certificates: vec![Certificate {
            purpose: "General.TLS.Certificate".to_owned(),
            file: "/s.crt".to_owned(),
            subject: "CN=a".to_owned(),
            not_after: "2036-01-01T00:00:00Z".to_owned(),
            days_left: 3000,
        }],
        channels: vec![channel],
        ..NodeStatus::default()
    }
}

fn channel(info: ChannelInfo, lag: u64, reason: Option<(ReasonCode, &str)>) -> ChannelStatus {
    let reason = reason.map(|(code, message)| Reason {
        code,
        message: message.to_owned(),
        blocking: true,
    });
    ChannelStatus {
        lag,
        report: ChannelReadiness {
            ready: reason.is_none(),
            behind: 0,
            seconds_since_block: None,
            newest_hash: None,
            maintenance: None,
            reasons: reason.into_iter().collect(),
            info,
        },
    }
}

#[test]
fn shows_nodes_then_channels_then_problems() {
    let gone = NodeStatus {
        node: "n3:7050".to_owned(),
        state: NodeState::Unreachable,
        error: Some("connection refused".to_owned()),
        ..NodeStatus::default()
    };
    let status = ClusterStatus {
        verdict: Verdict::Unreachable,
        nodes: vec![
            node("n1:7050", channel(info(12, 1, 1, &[1, 2]), 0, None)),
            node(
                "n2:7050",
                channel(
                    info(10, 2, 0, &[]),
                    2,
                    Some((ReasonCode::NoLeader, "an election is under way")),
                ),
            ),
            gone,
        ],
        missing_channel: None,
    };
    assert_eq!(
        show(&status, "", false),
        "\
NODE     STATE        VERSION  DISK FREE     CERTIFICATES
n1:7050  ready        0.1.0    3 GiB (25 %)  3000 days
n2:7050  not ready    0.1.0    3 GiB (25 %)  3000 days
n3:7050  unreachable  -        -             -

CHANNEL  NODE     STATE      ROLE       HEIGHT  LAG  TERM  ACTIVE
mych     n1:7050  ready      leader     12      0    3     2 of 3
mych     n2:7050  not ready  consenter  10      2    3     ? of 3

not ready mych at n2:7050: an election is under way (no_leader)
   next: start enough members to form a quorum; run ordain doctor to list the unreachable members. If all are running, check that they can reach each other at their addresses in the config. Fabric members can take two minutes to reconnect
unreachable n3:7050: connection refused

not all reachable: 1 of 3 nodes ready
"
    );
}

#[test]
fn missing_holder_is_a_note_with_its_cause_and_a_json_field() {
    for (leader, cause) in [(1, "all other consenters run"), (3, "the leader runs")] {
        let mut info = info(12, 1, leader, &[1, 2, 3]);
        info.consensus.as_mut().unwrap().lacks_holder = true;
        let status = ClusterStatus {
            verdict: Verdict::Well,
            nodes: vec![node("n1:7050", channel(info, 0, None))],
            missing_channel: None,
        };
        let text = show(&status, "", false);
        assert!(
            text.contains(&format!("loss of this node's disk, because {cause}")),
            "{text}"
        );
        let json = serde_json::to_value(&status).unwrap();
        assert_eq!(json["nodes"][0]["channels"][0]["consensus"]["lacksHolder"], true);
    }
}

#[test]
fn fabric_leader_is_one_note_and_a_json_field() {
    let follower = |name, id| {
        let mut info = info(12, id, 3, &[1, 2, 3]);
        info.consensus.as_mut().unwrap().is_led_by_fabric = true;
        node(name, channel(info, 0, None))
    };
    let status = ClusterStatus {
        verdict: Verdict::Well,
        nodes: vec![follower("n1:7050", 1), follower("n2:7050", 2)],
        missing_channel: None,
    };
    let text = show(&status, "", false);
    let end = "note mych at n1:7050, n2:7050: member 3 leads and runs Fabric, which does not deduplicate \
               forwarded envelopes\n\nall well: 2 of 2 nodes ready\n";
    assert!(text.ends_with(end), "{text}");
    let json = serde_json::to_value(&status).unwrap();
    assert_eq!(
        json["nodes"][0]["channels"][0]["consensus"]["isLedByFabric"],
        true
    );
}

#[test]
fn control_characters_from_a_node_are_escaped() {
    let reason = Some((ReasonCode::NoLeader, "CN=a\x1b[8m\nforged; next: b\x1b[8m"));
    let mut node = node("n1:7050", channel(info(10, 1, 0, &[]), 0, reason));
    node.version = Some("1\x1b[8m".to_owned());
    let status = ClusterStatus {
        verdict: Verdict::NotReady,
        nodes: vec![node],
        missing_channel: None,
    };
    let text = show(&status, "", true);
    assert_eq!(text.matches(r"\u{1b}[8m").count(), 3, "{text}");
    assert!(!text.contains("\x1b[8m") && !text.contains("\nforged"), "{text}");
}

#[test]
fn missing_member_is_one_warning_and_degrades_status() {
    let warned = |name, id| {
        let mut channel = channel(info(12, id, 1, &[1, 2]), 0, None);
        channel.report.reasons.push(Reason {
            code: ReasonCode::MemberMissing,
            message: "n3:7050 (member 3) does not answer the leader".to_owned(),
            blocking: false,
        });
        node(name, channel)
    };
    let mut status = ClusterStatus {
        verdict: Verdict::NotReady,
        nodes: vec![warned("n1:7050", 1), warned("n2:7050", 2)],
        missing_channel: None,
    };
    let text = show(&status, "", false);
    let end = "
warning mych at n1:7050, n2:7050: n3:7050 (member 3) does not answer the leader (member_missing)
   next: investigate the unresponsive member before another member fails

degraded: 2 of 2 nodes ready, 1 warning
";
    assert!(text.ends_with(end), "{text}");
    assert!(verdict(status.verdict).is_err());
    // Other warnings do not degrade the channels.
    status.verdict = Verdict::Well;
    let text = show(&status, "", false);
    assert!(
        text.ends_with("\nall ready: 2 of 2 nodes ready, 1 warning\n"),
        "{text}"
    );
}

#[test]
fn fabric_beside_ordain_is_shown_as_a_note() {
    let running = |name, implementation| NodeStatus {
        implementation: Some(implementation),
        ..node(name, channel(info(1, 1, 1, &[1, 2, 3]), 0, None))
    };
    let status = ClusterStatus {
        verdict: Verdict::Well,
        nodes: vec![
            running("n1", Implementation::Fabric),
            running("n2", Implementation::Ordain),
        ],
        missing_channel: None,
    };
    let text = show(&status, "", false);
    assert!(
        text.contains("\nnote versions: n1 runs Fabric") && !text.contains("warning"),
        "{text}"
    );
}

#[test]
fn missing_channel_is_reported_with_join_command() {
    let status = ClusterStatus {
        verdict: Verdict::NotReady,
        nodes: vec![NodeStatus {
            note: Some("its version is not known".to_owned()),
            ..node("n1:7050", channel(info(1, 1, 1, &[1, 2, 3]), 0, None))
        }],
        missing_channel: Some("other".to_owned()),
    };
    let text = show(&status, "ordain channel join --block other.block", false);
    let end = "
PROBLEM no node has joined channel other; next: ordain channel join --block other.block
note n1:7050: its version is not known

degraded: 1 of 1 node ready, 1 problem
";
    assert!(text.ends_with(end), "{text}");
}

#[test]
fn three_nodes_fit_a_terminal_of_80_columns() {
    let named = |name, id| {
        let mut info = info(123_456, id, 1, &[1, 2, 3]);
        info.name = "quickstart".to_owned();
        node(name, channel(info, 0, None))
    };
    let status = ClusterStatus {
        verdict: Verdict::Well,
        nodes: vec![named("127.0.0.1:34827", 1), named("127.0.0.1:34828", 2)],
        missing_channel: None,
    };
    let text = show(&status, "", false);
    assert!(text.lines().all(|line| line.len() <= 80), "{text}");
}

#[test]
fn bft_view_and_quorum_fit_80_columns() {
    let named = |name, id, active: &[u64]| {
        let mut info = info(123_456, id, 1, active);
        info.name = "quickstart".to_owned();
        let consensus = info.consensus.as_mut().unwrap();
        "BFT".clone_into(&mut consensus.kind);
        consensus.members.push(4);
        node(name, channel(info, 0, None))
    };
    let status = ClusterStatus {
        verdict: Verdict::Well,
        nodes: vec![
            named("127.0.0.1:34827", 1, &[1, 2, 3, 4]),
            named("127.0.0.1:34828", 2, &[]),
        ],
        missing_channel: None,
    };
    let text = show(&status, "", false);
    for part in ["LAG  VIEW  ACTIVE", "4 of 4 (min 3)", "? of 4 (min 3)"] {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
    assert!(text.lines().all(|line| line.len() <= 80), "{text}");
}

#[test]
fn sizes_use_largest_fitting_unit() {
    for (bytes, text) in [
        (5, "5 B"),
        (2048, "2 KiB"),
        (3 << 20, "3 MiB"),
        (5 << 40, "5 TiB"),
    ] {
        assert_eq!(size(bytes), text);
    }
}

#[test]
fn expiring_certificates_are_coloured() {
    let mut node = node("n", channel(info(1, 1, 1, &[1]), 0, None));
    for (days, cell) in [
        (3000, Cell::new("3000 days")),
        (3, Cell::colored("3 days", Color::Yellow)),
        (-1, Cell::colored("expired", Color::Red)),
    ] {
        node.certificates[0].days_left = days;
        assert_eq!(certificates(&node), cell);
    }
}
