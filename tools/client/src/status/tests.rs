use std::net::SocketAddr;

use jiff::Timestamp;
use node_api::participation::Consensus;
use protos::status::IDENTITY_REFUSED;
use protos::{BlockNumber, SealedBlock, block};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::query::{clock_ms, derive_readiness};
use super::*;

fn channel(name: &str, height: u64, status: &str) -> ChannelStatus {
    let info = serde_json::json!({
        "name": name, "url": "/u", "consensusRelation": "consenter", "status": status, "height": height,
    });
    ChannelStatus {
        lag: 0,
        report: derive_readiness(serde_json::from_value(info).unwrap()),
    }
}

fn node(name: &str, channels: Vec<ChannelStatus>) -> NodeStatus {
    NodeStatus {
        node: name.to_owned(),
        state: NodeState::Ready,
        channels,
        ..NodeStatus::default()
    }
}

#[test]
fn lag_is_measured_against_highest_node() {
    let status = compare(vec![
        node("a", vec![channel("x", 7, "active"), channel("y", 1, "active")]),
        node("b", vec![channel("x", 5, "active")]),
    ]);
    let lags: Vec<_> = status
        .nodes
        .iter()
        .flat_map(|node| &node.channels)
        .map(|channel| channel.lag)
        .collect();
    assert_eq!(lags, [0, 0, 2]);
    assert_eq!(status.verdict, Verdict::Well);
}

#[test]
fn persistent_lag_is_reported_with_duration() {
    let lagging = |seconds: u64| {
        let mut lagging = channel("x", 5, "active");
        lagging.report.seconds_since_block = Some(seconds);
        compare(vec![
            node("a", vec![channel("x", 7, "active")]),
            node("b", vec![lagging]),
        ])
    };
    assert_eq!(lagging(59).verdict, Verdict::Well);
    let status = lagging(300);
    assert_eq!(status.verdict, Verdict::NotReady);
    assert_eq!(status.nodes[1].state, NodeState::NotReady);
    assert_eq!(
        status.nodes[1].channels[0].report.reasons[0].message,
        "2 blocks that other nodes have are missing on this node, and no block has arrived for 5 min"
    );
}

#[test]
fn slow_response_is_no_clock_offset() {
    let at = |second| Timestamp::from_second(second).unwrap();
    for (second, offset) in [(30, -10_000), (40, 0), (60, 0), (70, 10_000)] {
        assert_eq!(clock_ms(&at(second).to_string(), at(40), at(60)), Some(offset));
    }
    assert_eq!(clock_ms("noon", at(40), at(60)), None);
}

#[test]
fn corrupt_block_is_warning_on_active_channel() {
    for (status, blocking) in [("active", false), ("inactive", true)] {
        let mut info = channel("x", 7, status).report.info;
        info.reason = Some("block 3 is damaged".to_owned());
        let readiness = derive_readiness(info);
        assert_eq!(
            (readiness.ready, readiness.reasons.len()),
            (!blocking, 1),
            "{readiness:?}"
        );
        assert_eq!(readiness.reasons[0].blocking, blocking);
    }
}

#[test]
fn rejected_node_identity_makes_channel_not_ready() {
    let mut info = channel("x", 7, "active").report.info;
    info.reason = Some(format!("{IDENTITY_REFUSED}: it is of Typo"));
    let readiness = derive_readiness(info);
    assert_eq!(
        (readiness.ready, readiness.reasons[0].code.as_str()),
        (false, "identity_refused")
    );
}

/// Creates a working channel with one unresponsive member.
fn without_a_member() -> ChannelStatus {
    let mut info = channel("x", 7, "active").report.info;
    info.consensus = Some(Consensus {
        kind: "etcdraft".to_owned(),
        id: 1,
        leader: 2,
        is_led_by_fabric: false,
        lacks_holder: false,
        incompatible: Vec::new(),
        term: 3,
        members: vec![1, 2, 4],
        active: vec![1, 2],
        addresses: ["o1:7050", "o2:7050", "o3:7050"].map(str::to_owned).to_vec(),
        trouble: None,
    });
    ChannelStatus {
        lag: 0,
        report: derive_readiness(info),
    }
}

#[test]
fn missing_channel_is_problem_only_for_consenters() {
    let status = compare(vec![
        node("o1:7050", vec![without_a_member()]),
        node("o3:7050", Vec::new()),
        node("o4:7050", Vec::new()),
    ]);
    let found: Vec<_> = status.nodes.iter().map(|node| node.state.clone()).collect();
    assert_eq!(found, [NodeState::Ready, NodeState::NotReady, NodeState::Ready]);
    assert_eq!(
        status.nodes[1].reasons[0].message,
        "the node is a consenter of x, but has not joined that channel"
    );
}

#[test]
fn unresponsive_member_is_named_by_address() {
    let readiness = without_a_member().report;
    assert!(readiness.ready);
    assert_eq!(
        readiness.reasons[0].message,
        "o3:7050 (member 4) does not answer the leader; if one more node fails, the channel stops"
    );
}

#[test]
fn outage_warning_uses_bft_quorum_or_raft_majority() {
    let five_of_seven = |kind: &str| Consensus {
        kind: kind.to_owned(),
        members: (1..=7).collect(),
        active: (1..=5).collect(),
        ..without_a_member().report.info.consensus.unwrap()
    };
    for (kind, is_last) in [("BFT", true), ("etcdraft", false)] {
        let message = missing_members(&five_of_seven(kind)).unwrap().message;
        assert_eq!(message.contains("the channel "), is_last, "{message}");
    }
}

#[test]
fn channel_on_no_node_is_reported_missing() {
    let well = || node("a", vec![channel("x", 7, "active")]);
    let starting = || NodeStatus::new("b", NodeState::Starting);
    let gone = || NodeStatus::unreachable("c", "refused".to_owned());
    for (nodes, wanted, is_missing) in [
        (vec![well(), node("b", vec![])], "x", false),
        (vec![well(), node("b", vec![])], "y", true),
        (vec![node("b", vec![])], "x", true),
        // These nodes may have the channel.
        (vec![well(), starting()], "y", false),
        (vec![well(), gone()], "y", false),
        (vec![NodeStatus::new("fabric", NodeState::Alive)], "y", false),
    ] {
        let mut status = compare(nodes);
        let before = status.verdict;
        status.expect_channel(wanted);
        assert_eq!(status.missing_channel.is_some(), is_missing, "{status:?}");
        let after = if is_missing { Verdict::NotReady } else { before };
        assert_eq!(status.verdict, after, "{status:?}");
    }
}

#[test]
fn worst_node_determines_verdict() {
    let well = || node("a", vec![channel("x", 7, "active")]);
    let onboarding = || node("b", vec![channel("x", 7, "onboarding")]);
    let gone = || NodeStatus::unreachable("c", "refused".to_owned());
    let incomplete = || node("b", vec![without_a_member()]);
    for (nodes, verdict, is_degraded) in [
        (vec![well(), well()], Verdict::Well, false),
        (vec![well(), incomplete()], Verdict::NotReady, true),
        (
            vec![well(), NodeStatus::new("b", NodeState::Alive)],
            Verdict::NotReady,
            true,
        ),
        (vec![incomplete(), onboarding()], Verdict::NotReady, false),
        (vec![onboarding(), gone()], Verdict::Unreachable, false),
    ] {
        let status = compare(nodes);
        assert_eq!((status.verdict, status.is_degraded()), (verdict, is_degraded));
    }
}

/// Serves GET requests with the bodies in `routes`. Other paths get the not-found response of Fabric's orderers.
async fn serve(routes: &'static [(&'static str, &'static str)]) -> SocketAddr {
    let routes = routes.iter();
    let routes = routes.map(|(path, body)| ((*path).to_owned(), body.as_bytes().to_vec()));
    serve_bytes(routes.collect()).await
}

async fn serve_bytes(routes: Vec<(String, Vec<u8>)>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") && socket.read_buf(&mut request).await.unwrap() > 0 {}
            let request = String::from_utf8(request).unwrap();
            let path = request.split(' ').nth(1).unwrap_or_default();
            let found = routes.iter().find(|(route, _)| *route == path);
            let (status, body) = found
                .map_or(("404 Not Found", &b"404 page not found\n"[..]), |(_, body)| {
                    ("200 OK", &body[..])
                });
            let length = body.len();
            let head = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
            socket.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
        }
    });
    address
}

/// Starts an admin listener that serves these blocks for the channel `ch`.
async fn serve_chain(chain: &[SealedBlock]) -> SocketAddr {
    let info = format!(
        r#"{{"name":"ch","url":"/u","consensusRelation":"consenter","status":"active","height":{}}}"#,
        chain.len()
    );
    let list = r#"{"channels":[{"name":"ch","url":"/participation/v1/channels/ch"}]}"#;
    let mut routes = vec![
        ("/participation/v1/channels".to_owned(), list.into()),
        ("/participation/v1/channels/ch".to_owned(), info.into()),
    ];
    for block in chain {
        let path = format!("/participation/v1/channels/ch/blocks/{}", block.number());
        routes.push((path, block.bytes().to_vec()));
    }
    serve_bytes(routes).await
}

fn extend(chain: &mut Vec<SealedBlock>, entry: &'static str, count: usize) {
    for _ in 0..count {
        let previous = chain.last().map_or_default(|block| *block.hash());
        let number = BlockNumber(chain.len() as u64);
        let block = block::next(number, &previous, vec![entry.into()]);
        chain.push(SealedBlock::seal(&block).unwrap());
    }
}

#[tokio::test]
async fn fork_is_reported_with_first_differing_block() {
    let mut ours = Vec::new();
    extend(&mut ours, "same", 11);
    let mut theirs = ours.clone();
    extend(&mut ours, "ours", 5);
    let short = theirs.clone();
    extend(&mut theirs, "theirs", 3);
    for (other, differs) in [(&theirs, true), (&short, false)] {
        let mut nodes = Vec::new();
        for (name, chain) in [("n1", &ours), ("n2", other)] {
            let mut node = access(None, Some(serve_chain(chain).await));
            name.clone_into(&mut node.name);
            nodes.push(node);
        }
        let status = cluster_status(&nodes).await;
        let verdict = if differs { Verdict::NotReady } else { Verdict::Well };
        assert_eq!(status.verdict, verdict, "{status:?}");
        for node in &status.nodes {
            let reasons = &node.channels[0].report.reasons;
            assert_eq!(reasons.len(), usize::from(differs), "{reasons:?}");
            let expected = "block 11 is the first block that differs between n1 and n2";
            assert!(
                reasons.iter().all(|reason| reason.message.ends_with(expected)),
                "{reasons:?}"
            );
        }
    }
}

const HEALTH: (&str, &str) = (
    "/healthz",
    r#"{"status":"OK","time":"2026-11-21T01:45:22.640640667Z"}"#,
);
const VERSION: (&str, &str) = ("/version", r#"{"CommitSHA":"1","Version":"v3.1.0"}"#);

fn access(operations: Option<SocketAddr>, admin: Option<SocketAddr>) -> NodeAccess {
    let parse = |address: SocketAddr| address.to_string().parse().unwrap();
    NodeAccess {
        name: "n1".to_owned(),
        operations: operations.map(|address| OperationsClient::new(&parse(address), None).unwrap()),
        admin: admin.map(|address| AdminClient::new(&parse(address), None).unwrap()),
    }
}

#[tokio::test]
async fn status_without_readyz_uses_health_and_channels() {
    let operations = serve(&[HEALTH, VERSION]).await;
    let admin = serve(&[
        (
            "/participation/v1/channels",
            r#"{"systemChannel":null,"channels":[{"name":"ch","url":"/participation/v1/channels/ch"}]}"#,
        ),
        (
            "/participation/v1/channels/ch",
            r#"{"name":"ch","url":"/u","consensusRelation":"consenter","status":"active","height":3}"#,
        ),
    ])
    .await;
    let status = cluster_status(&[access(Some(operations), Some(admin))]).await;
    let node = &status.nodes[0];
    assert_eq!(
        (status.verdict, node.state.clone()),
        (Verdict::Well, NodeState::Ready),
        "{node:?}"
    );
    assert_eq!(
        (node.version.as_deref(), node.error.as_deref()),
        (Some("v3.1.0"), None)
    );
    assert_eq!(node.implementation, Some(Implementation::Fabric));
    assert!(node.has("ch") && node.clock_ms.is_some(), "{node:?}");
    assert!(node.note.as_ref().unwrap().contains("Fabric"), "{node:?}");
}

#[tokio::test]
async fn health_alone_does_not_imply_ready() {
    let operations = serve(&[HEALTH, VERSION]).await;
    let status = cluster_status(&[access(Some(operations), None)]).await;
    let node = &status.nodes[0];
    assert_eq!(
        (status.verdict, node.state.clone()),
        (Verdict::NotReady, NodeState::Alive),
        "{node:?}"
    );
}

#[tokio::test]
async fn missing_operations_listener_adds_note() {
    let admin = serve(&[(
        "/participation/v1/channels",
        r#"{"systemChannel":null,"channels":null}"#,
    )])
    .await;
    let status = cluster_status(&[access(None, Some(admin))]).await;
    let note = status.nodes[0].note.as_deref().unwrap();
    assert!(
        note.contains("version, disk and certificate status are unavailable"),
        "{note}"
    );
    assert_eq!(status.verdict, Verdict::Well);
}
