use consensus::ClusterStatus;
use protos::{ChannelId, ConsenterId, Height};

use super::*;
use crate::api::admin::ConsensusInfo;

const GIB: u64 = 1024 * 1024 * 1024;

fn info(relation: Relation, status: ChannelStatus) -> ChannelInfo {
    ChannelInfo {
        name: ChannelId::parse("ch").unwrap(),
        relation,
        status,
        height: Height(7),
        consensus: None,
        reason: None,
        retention: None,
    }
}

fn ids(numbers: &[u64]) -> Vec<ConsenterId> {
    numbers.iter().copied().map(ConsenterId).collect()
}

/// Returns the facts for one member of a three-node channel.
pub(in crate::server::operations) fn member(
    leader: Option<u64>,
    active: &[u64],
    problem: Option<&str>,
) -> ChannelFacts {
    let cluster = ClusterStatus {
        id: ConsenterId(1),
        members: ids(&[1, 2, 3]),
        quorum: 2,
        term: 4,
        leader: leader.map(ConsenterId),
        active: ids(active),
        is_led_by_fabric: false,
        lacks_holder: false,
        incompatible: Vec::new(),
        answering: leader.is_none().then_some(active.len()),
        trouble: problem.map(str::to_owned),
    };
    let consensus = ConsensusInfo {
        kind: "etcdraft".to_owned(),
        cluster,
        addresses: [1, 2, 3].map(|number| format!("o{number}:7050")).to_vec(),
        reached_by: Vec::new(),
    };
    ChannelFacts {
        info: ChannelInfo {
            consensus: Some(consensus),
            ..info(Relation::Consenter, ChannelStatus::Active)
        },
        health: Health::Running,
        behind: 0,
        stalled: Duration::ZERO,
        since_block: Duration::ZERO,
        newest_hash: None,
        maintenance: None,
        identity_refusal: None,
        is_published_without_vote: false,
        clock_skew: ClockSkew::Members(0),
        damaged: None,
    }
}

fn reason_codes(facts: ChannelFacts) -> Vec<(ReasonCode, bool)> {
    let reasons = evaluate_channel(facts).reasons;
    reasons
        .iter()
        .map(|reason| (reason.code.clone(), reason.blocking))
        .collect()
}

#[test]
fn a_member_is_ready_while_a_leader_has_a_quorum() {
    for (facts, expected) in [
        (member(Some(2), &[1, 2, 3], None), vec![]),
        (member(Some(2), &[], None), vec![]),
        (
            member(Some(1), &[1, 2], None),
            vec![(ReasonCode::MemberMissing, false)],
        ),
        (
            member(Some(1), &[1], None),
            vec![(ReasonCode::NoQuorum, true), (ReasonCode::MemberMissing, false)],
        ),
        (
            member(None, &[1], Some("1 of 3 consenters are responding, 2 are needed")),
            vec![(ReasonCode::NoQuorum, true)],
        ),
        (
            member(None, &[1, 2], Some("an election is under way")),
            vec![(ReasonCode::NoLeader, true)],
        ),
        (
            member(Some(2), &[1, 2, 3], Some("blocks are being fetched")),
            vec![(ReasonCode::NotOrdering, true)],
        ),
        (
            member(
                Some(2),
                &[1],
                Some("1 of 3 consenters are responding, 2 are needed"),
            ),
            vec![(ReasonCode::NoQuorum, true), (ReasonCode::MemberMissing, false)],
        ),
    ] {
        let shown = format!("{facts:?}");
        assert_eq!(reason_codes(facts), expected, "{shown}");
    }
}

#[test]
fn missing_member_is_reported_with_remaining_fault_tolerance() {
    let report = evaluate_channel(member(Some(1), &[1, 3], None));
    assert!(report.is_ready());
    assert_eq!(
        report.reasons[0].message,
        "o2:7050 (member 2) does not answer the leader; if one more node fails, the channel stops"
    );
    let report = evaluate_channel(member(Some(1), &[1], None));
    assert_eq!(
        report.reasons[1].message,
        "o2:7050 (member 2), o3:7050 (member 3) do not answer the leader"
    );
}

#[test]
fn bft_member_names_peers_it_cannot_reach() {
    let mut facts = member(Some(2), &[1, 2], None);
    let consensus = facts.info.consensus.as_mut().unwrap();
    "BFT".clone_into(&mut consensus.kind);
    assert_eq!(
        evaluate_channel(facts).reasons[0].message,
        "o3:7050 (member 3) does not answer this node; the channel has stopped unless all other members vote, \
         which only their own status shows"
    );
}

#[test]
fn one_or_two_member_channel_is_ready_with_all_active() {
    for numbers in [&[1][..], &[1, 2]] {
        let mut facts = member(Some(1), numbers, None);
        let consensus = facts.info.consensus.as_mut().unwrap();
        consensus.cluster.members = ids(numbers);
        consensus.cluster.quorum = numbers.len();
        assert_eq!(reason_codes(facts), [], "{numbers:?}");
    }
}

#[test]
fn channel_not_ordered_here_reports_the_reason() {
    let consenter = || info(Relation::Consenter, ChannelStatus::Inactive);
    let follower = || info(Relation::Follower, ChannelStatus::Active);
    let following = |reason: Option<&str>| Health::Following {
        reason: reason.map(str::to_owned),
    };
    let onboarding = info(Relation::Follower, ChannelStatus::Onboarding);
    let stuck = ChannelInfo {
        reason: Some("no node has block 7".to_owned()),
        ..follower()
    };
    for (info, health, expected) in [
        (
            consenter(),
            Health::Quarantined("torn".to_owned()),
            Some(ReasonCode::Quarantined),
        ),
        (consenter(), Health::Starting, Some(ReasonCode::Starting)),
        (consenter(), Health::Stopped, Some(ReasonCode::Stopping)),
        (consenter(), Health::Removing, Some(ReasonCode::Removing)),
        (
            consenter(),
            Health::HalfRemoved("busy".to_owned()),
            Some(ReasonCode::Removing),
        ),
        (follower(), following(None), None),
        (
            follower(),
            following(Some("its log is lost")),
            Some(ReasonCode::NotTakingPart),
        ),
        (onboarding, following(None), Some(ReasonCode::Onboarding)),
        (stuck, following(None), Some(ReasonCode::Behind)),
        (
            info(Relation::Consenter, ChannelStatus::Active),
            Health::Running,
            None,
        ),
    ] {
        let shown = format!("{health:?}");
        let expected: Vec<_> = expected.map(|code| (code, true)).into_iter().collect();
        let facts = ChannelFacts {
            info,
            health,
            ..member(None, &[], None)
        };
        assert_eq!(reason_codes(facts), expected, "{shown}");
    }
}

#[test]
fn lagging_member_is_not_ready() {
    for (behind, expected) in [(500, vec![]), (501, vec![(ReasonCode::Behind, true)])] {
        let facts = ChannelFacts {
            behind,
            ..member(Some(2), &[1, 2, 3], None)
        };
        assert_eq!(reason_codes(facts), expected, "{behind}");
    }
}

#[test]
fn member_stalled_a_few_blocks_behind_is_not_ready() {
    for (behind, seconds, expected) in [
        (62, 59, vec![]),
        (0, 6000, vec![]),
        (62, 600, vec![(ReasonCode::Behind, true)]),
    ] {
        let facts = ChannelFacts {
            behind,
            stalled: Duration::from_secs(seconds),
            ..member(Some(2), &[1, 2, 3], None)
        };
        assert_eq!(reason_codes(facts), expected, "{behind} {seconds}");
    }
}

fn disk(free_bytes: u64, total_bytes: u64) -> Disk {
    Disk {
        purpose: "blocks".to_owned(),
        folder: "/data".into(),
        free_bytes,
        total_bytes,
    }
}

fn certificate(seconds_left: i64) -> Certificate {
    Certificate {
        role: Role::Server("general"),
        purpose: "General.TLS.Certificate",
        file: "/tls/server.crt".into(),
        subject: "CN=o1".to_owned(),
        not_after: "2027-01-01T00:00:00Z".to_owned(),
        days_left: seconds_left.div_euclid(DAY_SECONDS),
        seconds_left,
    }
}

fn node(stage: Stage) -> Facts {
    Facts {
        stage,
        disks: vec![disk(50 * GIB, 100 * GIB)],
        disk_full_reason: None,
        disk_hang: None,
        descriptor_shortage: None,
        hsm_fault: None,
        log_open_error: None,
        free_bytes_min: GIB,
        certificates: vec![certificate(100 * DAY_SECONDS)],
        certificate_warning_time: Duration::from_hours(7 * 24),
        new_keys: Vec::new(),
        awaiting_restart: BTreeSet::new(),
        unreadable: Vec::new(),
        channels: Vec::new(),
    }
}

#[test]
fn healthy_node_without_channels_is_ready() {
    let report = evaluate(node(Stage::Serving));
    assert!(report.node_is_ready());
    assert_eq!(report.reasons, []);
}

#[test]
fn a_node_is_not_ready_before_and_after_it_serves() {
    for (stage, code) in [
        (Stage::Starting, ReasonCode::Starting),
        (Stage::Stopping, ReasonCode::Stopping),
    ] {
        let report = evaluate(node(stage));
        assert!(!report.node_is_ready());
        assert_eq!(report.reasons[0].code, code);
    }
}

#[test]
fn low_disk_space_warns_and_full_disk_blocks() {
    for (free, total, expected) in [
        (50 * GIB, 100 * GIB, vec![]),
        (GIB / 2, 2 * GIB, vec![(ReasonCode::DiskLow, false)]),
        (4 * GIB, 100 * GIB, vec![]),
        (0, 0, vec![(ReasonCode::DiskLow, false)]),
    ] {
        let facts = Facts {
            disks: vec![disk(free, total)],
            ..node(Stage::Serving)
        };
        let reasons = evaluate(facts).reasons;
        let reported: Vec<_> = reasons
            .iter()
            .map(|reason| (reason.code.clone(), reason.blocking))
            .collect();
        assert_eq!(reported, expected, "{free} of {total}");
    }
    let facts = Facts {
        disk_full_reason: Some("5 MB are free".to_owned()),
        ..node(Stage::Serving)
    };
    assert!(!evaluate(facts).node_is_ready());
}

#[test]
fn expired_ca_of_another_member_does_not_block() {
    let facts = Facts {
        certificates: vec![Certificate {
            role: Role::ChannelAuthority,
            ..certificate(-5)
        }],
        ..node(Stage::Serving)
    };
    let report = evaluate(facts);
    assert!(report.node_is_ready());
    assert_eq!(report.reasons[0].code, ReasonCode::CertificateExpired);
}

#[test]
fn shared_certificate_causes_one_warning() {
    let used_by = |purpose, file: &str| Certificate {
        purpose,
        file: file.into(),
        ..certificate(DAY_SECONDS)
    };
    let facts = Facts {
        certificates: vec![
            used_by("General.TLS.Certificate", "/node/tls/server.crt"),
            used_by("Admin.TLS.Certificate", "tls/server.crt"),
            used_by("General.Cluster.ClientCertificate", "tls/client.crt"),
        ],
        ..node(Stage::Serving)
    };
    let reasons = evaluate(facts).reasons;
    let reported: Vec<_> = reasons
        .iter()
        .map(|reason| reason.message.split(' ').next())
        .collect();
    assert_eq!(
        reported,
        [
            Some("General.TLS.Certificate,"),
            Some("General.Cluster.ClientCertificate:")
        ]
    );
    assert!(
        reasons[0]
            .message
            .contains(", Admin.TLS.Certificate: /node/tls/server.crt expires")
    );
}

#[test]
fn doctor_recognises_reported_certificates() {
    for (seconds_left, expected) in [(8 * DAY_SECONDS, 0), (3 * DAY_SECONDS, 1), (-5, 1)] {
        let report = evaluate(Facts {
            certificates: vec![certificate(seconds_left)],
            ..node(Stage::Serving)
        });
        let status = client::status::ClusterStatus {
            verdict: client::status::Verdict::Well,
            nodes: vec![client::status::NodeStatus {
                reasons: report.reasons,
                certificates: report.certificates.iter().map(Certificate::report).collect(),
                ..Default::default()
            }],
            missing_channel: None,
        };
        let recognised = client::diagnostics::nodes::expiring(&status);
        assert_eq!(recognised.len(), expected, "{seconds_left}");
    }
}

#[test]
fn certificate_warns_before_expiry_and_blocks_after() {
    for (seconds_left, expected) in [
        (8 * DAY_SECONDS, None),
        (3 * DAY_SECONDS, Some((ReasonCode::CertificateExpires, false))),
        (0, Some((ReasonCode::CertificateExpired, true))),
        (-5, Some((ReasonCode::CertificateExpired, true))),
    ] {
        let facts = Facts {
            certificates: vec![certificate(seconds_left)],
            ..node(Stage::Serving)
        };
        let reasons = evaluate(facts).reasons;
        let reported = reasons
            .first()
            .map(|reason| (reason.code.clone(), reason.blocking));
        assert_eq!(reported, expected, "{seconds_left}");
        if let Some(reason) = reasons.first() {
            assert!(reason.message.contains("/tls/server.crt"), "{reason:?}");
        }
    }
}

#[test]
fn members_of_another_protocol_are_not_reported_as_unresponsive() {
    let with_incompatible = |mut facts: ChannelFacts, members: &[u64]| {
        let cluster = &mut facts.info.consensus.as_mut().unwrap().cluster;
        cluster.incompatible = members.iter().map(|id| (ConsenterId(*id), 2)).collect();
        facts
    };
    let one = with_incompatible(member(Some(1), &[1, 2], None), &[3]);
    assert_eq!(reason_codes(one), [(ReasonCode::IncompatibleProtocol, false)]);
    let with_silent = with_incompatible(member(Some(1), &[1], Some("no quorum")), &[3]);
    assert_eq!(
        reason_codes(with_silent),
        [(ReasonCode::IncompatibleProtocol, true)]
    );
    for leader in [Some(1), None] {
        let two = evaluate_channel(with_incompatible(
            member(leader, &[1], Some("no quorum")),
            &[2, 3],
        ));
        let message = "unsupported BFT protocol: o2:7050 (member 2) speaks version 2, o3:7050 (member 3) speaks \
                       version 2; the other members are not a quorum";
        assert_eq!(
            two.reasons,
            [Reason::blocking(ReasonCode::IncompatibleProtocol, message)]
        );
    }
}
