//! Invalid cluster messages are rejected and logged, while all channels keep ordering.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use protos::ChannelId;
use protos::wire::orderer::{ForwardMark, ForwardedCopy};
use protos::wire::raftpb;
use raftpb::{Entry, EntryType, MessageType};
use sdk::Target;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::member::TlsFiles;
use tests::fixture::cluster::peer::{self, PeerConnection};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::raw::{RawConnection, WINDOW_BYTES, framed, prefix};
use tests::oracle::Oracle;
use tonic::{Code, Status};

const CHANNEL: &str = "fixture";
/// A channel whose members are nodes 0 and 2.
const OTHER: &str = "other";

/// Default of `General.MaxRecvMsgSize`.
const MESSAGE_BYTES_MAX: usize = 100 << 20;

/// Delay before a message is resent.
const RESEND_DELAY: Duration = Duration::from_millis(300);

/// Error returned to a caller whose certificate does not belong to a member.
const NOT_AUTHORIZED: &str = "certificate extracted from TLS connection isn't authorized";

/// Three nodes with two working channels: one with all three members and one with two.
struct Field {
    cluster: Cluster,
    oracle: std::sync::Arc<Oracle>,
    other: std::sync::Arc<Oracle>,
}

impl Field {
    async fn start(spec: &ClusterSpec) -> Self {
        let cluster = Cluster::start(spec).await;
        let block = cluster.first_block_of(OTHER, &[0, 2]);
        for node in [0, 2] {
            cluster.join_with(node, &block).await;
        }
        let field = Self {
            cluster,
            oracle: oracle(),
            other: oracle(),
        };
        field.assert_progress().await;
        field
    }

    /// Asserts that the targeted node orders on both channels and that no process has panicked.
    async fn assert_progress(&self) {
        let other = ChannelId::parse(OTHER).expect("the channel name should be valid");
        self.cluster.orders(&[0, 1, 2], &self.oracle).await;
        let signer = self.cluster.signer_of(&other);
        self.cluster.orders_through(0, &signer, &self.other).await;
        self.cluster.assert_no_panic();
    }

    /// Like `assert_progress`, and also asserts that all nodes have the same chain.
    async fn assert_converged(&self) {
        self.assert_progress().await;
        self.cluster.assert_converged(&[0, 1, 2], &self.oracle).await;
    }

    /// Returns the certificate that node 1 presents to its peers.
    fn member(&self) -> TlsFiles {
        self.cluster.members[1].tls_files()
    }

    /// Asserts that node 0 closes a stream from node 1 that carries these messages, and counts the rejection.
    async fn refuses(&self, what: &str, messages: &[Bytes]) -> Status {
        let before = self.refusals();
        let peer = PeerConnection::open(&self.cluster, 0, &self.member()).await;
        let status = peer.send(messages).await;
        assert_refused(what, &status);
        self.until_counted(what, before).await;
        self.assert_progress().await;
        status
    }

    /// Asserts that node 0 counts a rejection of this message from node 1. The stream may stay open, because the
    /// member's other messages are unaffected. Rejection logging is rate-limited, so the message is resent until it is
    /// logged.
    async fn assert_rejects(&self, what: &str, message: Bytes) {
        let before = self.refusals();
        let peer = PeerConnection::open(&self.cluster, 0, &self.member()).await;
        let mut call = peer.call().await;
        let counted = async || (self.refusals() > before).then_some(());
        let what = format!("{what} is counted");
        let waiting = self.cluster.wait_for_some(&what, counted);
        let sending = async {
            // Sending fails once the node has closed the stream.
            while call.send(message.clone()).await.is_ok() {
                tokio::time::sleep(RESEND_DELAY).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = waiting => {}
            () = sending => {}
        }
    }

    /// Waits until node 0 has counted more rejections than `before`.
    async fn until_counted(&self, what: &str, before: u64) {
        let counted = async || (self.refusals() > before).then_some(());
        self.cluster
            .wait_for_some(&format!("{what} is counted"), counted)
            .await;
    }

    /// Returns the number of rejections that node 0 has logged.
    fn refusals(&self) -> u64 {
        refusals(&self.cluster.members[0].node.log())
    }
}

/// Counts rejected streams and messages. With the log levels of [`telling`], every rejection is logged.
fn refusals(log: &str) -> u64 {
    let is_refusal = |line: &&str| {
        (line.contains("Stream from ") && line.contains(" ended: "))
            || line.contains("Rejected a message from consenter ")
    };
    log.lines().filter(is_refusal).count() as u64
}

/// Returns a spec for nodes that log every rejection, including repeats. The election timeout tolerates CPU scheduling
/// delays.
fn telling(members: usize) -> ClusterSpec {
    let logging = "orderer.common.cluster=debug:orderer.consensus.etcdraft=debug:info";
    let variable = ("FABRIC_LOGGING_SPEC".to_owned(), logging.to_owned());
    ClusterSpec {
        variables: vec![variable],
        ..ClusterSpec::with_members(members).with_stable_leader()
    }
}

fn assert_refused(what: &str, status: &Status) {
    assert!(
        ![Code::Ok, Code::DeadlineExceeded].contains(&status.code()),
        "{what} was not refused: {status:?}"
    );
}

fn assert_not_authorized(status: &Status) {
    assert_eq!(status.code(), Code::PermissionDenied, "{status:?}");
    assert!(status.message().contains(NOT_AUTHORIZED), "{status:?}");
}

/// A valid message from node 1 to node 0 that has no effect because its term is stale.
fn old_heartbeat() -> raftpb::Message {
    raftpb::Message {
        r#type: MessageType::Heartbeat as i32,
        to: 1,
        from: 2,
        term: 1,
        ..raftpb::Message::default()
    }
}

pub(crate) async fn callers_without_member_certificate_are_rejected() {
    let field = Field::start(&telling(3).with_spares(1)).await;
    let message = peer::consensus(CHANNEL, &old_heartbeat());
    for files in [
        field.cluster.admin_tls_files(),
        field.cluster.members[3].tls_files(),
    ] {
        let before = field.refusals();
        let peer = PeerConnection::open(&field.cluster, 0, &files).await;
        let status = peer.send(std::slice::from_ref(&message)).await;
        assert_not_authorized(&status);
        field.until_counted("a caller that is no member", before).await;
        field.assert_progress().await;
    }
    let before = field.refusals();
    let ca = std::fs::read(field.member().ca).expect("a certificate");
    let target = Target {
        address: field.cluster.members[0].addresses().client.clone(),
        tls: Some(sdk::tls::ClientTls::new(&ca, None).expect("TLS settings")),
    };
    let anonymous = RawConnection::open_to(&target, WINDOW_BYTES).await;
    let mut call = anonymous.call_path("/orderer.Cluster/Step").await;
    let _ = call.send(message).await;
    assert_refused("a caller without certificate", &call.outcome().await.status);
    field.until_counted("a caller without certificate", before).await;
    field.assert_converged().await;
}

pub(crate) async fn undecodable_messages_are_rejected() {
    let field = Field::start(&telling(3)).await;
    let garbage = Bytes::from_static(&[0xff; 40]);
    let cases = [
        ("bytes that are no request", framed(&garbage)),
        ("a request of neither kind", framed(&[])),
        (
            "an envelope that is none",
            peer::submit(CHANNEL, garbage.clone(), None),
        ),
    ];
    for (what, message) in cases {
        field.refuses(what, &[message]).await;
    }
    let nonsense = [
        ("bytes that are no raft message", garbage),
        ("no raft message at all", Bytes::new()),
    ];
    for (what, payload) in nonsense {
        field
            .assert_rejects(what, peer::consensus_bytes(CHANNEL, payload))
            .await;
        field.assert_progress().await;
    }
    field.assert_converged().await;
}

pub(crate) async fn messages_for_another_channel_are_refused() {
    let field = Field::start(&telling(3)).await;
    for (what, channel) in [
        ("a channel that is not here", "nowhere"),
        ("a name that no channel has", "No such\nname"),
        ("no channel", ""),
        ("a channel of which the caller is no member", OTHER),
    ] {
        let status = field
            .refuses(what, &[peer::consensus(channel, &old_heartbeat())])
            .await;
        if channel == OTHER {
            assert_not_authorized(&status);
        }
    }
    // Every message on a stream is validated, not only the first.
    let messages = [CHANNEL, OTHER].map(|channel| peer::consensus(channel, &old_heartbeat()));
    field
        .refuses("a second channel on the stream of the first", &messages)
        .await;
    field.assert_converged().await;
}

pub(crate) async fn messages_of_a_removed_member_are_refused() {
    let field = Field::start(&telling(4)).await;
    let files = field.cluster.members[3].tls_files();
    let from_fourth = raftpb::Message {
        from: 4,
        ..old_heartbeat()
    };
    let message = peer::consensus(CHANNEL, &from_fourth);
    let peer = PeerConnection::open(&field.cluster, 0, &files).await;
    let mut started = peer.call().await;
    started
        .send(message.clone())
        .await
        .expect("a member should be able to send");
    let before = field.refusals();
    field.cluster.remove(0, 3).await;
    field.assert_progress().await;
    // Test both the existing stream and a new one.
    let _ = started.send(message.clone()).await;
    let ended = tokio::time::timeout(TIMEOUT, started.outcome()).await;
    assert_refused(
        "a stream of a removed member",
        &ended.expect("the stream ends").status,
    );
    let status = peer.send(&[message]).await;
    assert_not_authorized(&status);
    field.until_counted("a removed member", before).await;
    field.assert_converged().await;
}

pub(crate) async fn messages_impersonating_another_member_are_rejected() {
    let field = Field::start(&telling(3)).await;
    for from in [0, 1, 3, 4, u64::MAX] {
        let message = raftpb::Message {
            from,
            ..old_heartbeat()
        };
        let what = format!("a message from {from}");
        field
            .assert_rejects(&what, peer::consensus(CHANNEL, &message))
            .await;
        field.assert_progress().await;
    }
    field.assert_converged().await;
}

fn entry(kind: EntryType, index: u64, term: u64, data: Bytes) -> Entry {
    Entry {
        r#type: kind as i32,
        index,
        term,
        data: Some(data),
    }
}

fn append(entries: Vec<Entry>) -> raftpb::Message {
    raftpb::Message {
        r#type: MessageType::App as i32,
        term: HIGH_TERM,
        entries,
        ..old_heartbeat()
    }
}

/// A term above any real term, so that Raft cannot discard the message as stale.
const HIGH_TERM: u64 = 1_000;

/// Messages with which a faulty member could harm the others.
fn broken_messages() -> Vec<(&'static str, raftpb::Message)> {
    let of_type = |kind: MessageType| raftpb::Message {
        r#type: kind as i32,
        ..old_heartbeat()
    };
    let noise = Bytes::from_static(&[0xff; 30]);
    let change = |kind: i32, node_id: u64| {
        let change = raftpb::ConfChange {
            id: 0,
            r#type: kind,
            node_id,
            context: None,
        };
        Bytes::from(change.encode_to_vec())
    };
    vec![
        ("a proposal", of_type(MessageType::Prop)),
        ("a call to campaign", of_type(MessageType::Hup)),
        ("a tick", of_type(MessageType::Beat)),
        ("a report about a peer", of_type(MessageType::Unreachable)),
        ("a report about a snapshot", of_type(MessageType::SnapStatus)),
        ("a request to read", of_type(MessageType::ReadIndex)),
        ("a message of the disk", of_type(MessageType::StorageAppend)),
        (
            "a type that does not exist",
            raftpb::Message {
                r#type: 99,
                ..old_heartbeat()
            },
        ),
        (
            "entries with a gap",
            append(vec![
                entry(EntryType::Normal, 1, 1, Bytes::new()),
                entry(EntryType::Normal, 3, 1, Bytes::new()),
            ]),
        ),
        (
            "entries of falling terms",
            append(vec![
                entry(EntryType::Normal, 1, 2, Bytes::new()),
                entry(EntryType::Normal, 2, 1, Bytes::new()),
            ]),
        ),
        (
            "an entry of a later term",
            append(vec![entry(EntryType::Normal, 1, HIGH_TERM + 1, Bytes::new())]),
        ),
        (
            "an entry that is no block",
            append(vec![entry(EntryType::Normal, 1, 1, noise.clone())]),
        ),
        (
            "a membership change that does not decode",
            append(vec![entry(EntryType::ConfChange, 1, 1, noise)]),
        ),
        (
            "a membership change of another kind",
            append(vec![entry(EntryType::ConfChange, 1, 1, change(3, 9))]),
        ),
        (
            "a membership change of another version",
            append(vec![entry(EntryType::ConfChangeV2, 1, 1, Bytes::new())]),
        ),
        (
            "a commit that no log reaches",
            raftpb::Message {
                term: HIGH_TERM,
                commit: u64::MAX,
                ..old_heartbeat()
            },
        ),
        (
            "a snapshot of nothing",
            raftpb::Message {
                r#type: MessageType::Snap as i32,
                term: HIGH_TERM,
                snapshot: Some(raftpb::Snapshot::default()),
                ..old_heartbeat()
            },
        ),
        (
            "a snapshot without a snapshot",
            raftpb::Message {
                r#type: MessageType::Snap as i32,
                term: HIGH_TERM,
                ..old_heartbeat()
            },
        ),
    ]
}

pub(crate) async fn invalid_raft_messages_are_rejected() {
    let field = Field::start(&telling(3)).await;
    let messages = broken_messages();
    let leader = field.cluster.leader().await;
    for (what, message) in messages {
        field
            .assert_rejects(what, peer::consensus(CHANNEL, &message))
            .await;
    }
    assert_eq!(
        field.cluster.leader().await,
        leader,
        "the leader should not change"
    );
    field.assert_converged().await;
}

pub(crate) async fn oversized_messages_are_refused() {
    let field = Field::start(&telling(3)).await;
    for bytes in [MESSAGE_BYTES_MAX + 1, u32::MAX as usize] {
        let status = field
            .refuses("a message that is too long", &[prefix(bytes)])
            .await;
        assert_eq!(status.code(), Code::ResourceExhausted, "{status:?}");
    }
    field.assert_converged().await;
}

/// A member's messages are replayed. Envelopes must be ordered only once, and no node may change state.
pub(crate) async fn replayed_messages_change_nothing() {
    const TERMS: std::ops::RangeInclusive<u64> = 1..=8;
    let field = Field::start(&telling(3)).await;
    let leader = field.cluster.leader().await;
    let sender = (leader + 1) % 3;
    let files = field.cluster.members[sender].tls_files();
    let envelope = field
        .cluster
        .signer()
        .transaction(Bytes::from_static(b"once"))
        .bytes;
    field.oracle.sent(&envelope);
    field.oracle.acknowledged(&envelope);
    // Only the submission for the leader's current term is ordered, and only once.
    let submissions: Vec<Bytes> = TERMS
        .chain(TERMS)
        .chain(TERMS)
        .map(|term| {
            let mark = ForwardMark {
                term,
                incarnation: 7,
                number: 1,
                sender: 0,
                is_saved: false,
                copy: Some(ForwardedCopy {
                    absent_below: 1,
                    ..ForwardedCopy::default()
                }),
            };
            peer::submit(CHANNEL, envelope.clone(), Some(mark))
        })
        .collect();
    let peer = PeerConnection::open(&field.cluster, leader, &files).await;
    let mut call = peer.call().await;
    for message in submissions {
        call.send(message).await.expect("the stream should stay open");
    }
    let (from, to) = (sender as u64 + 1, leader as u64 + 1);
    let mut consensus = peer.call().await;
    for kind in [
        MessageType::Heartbeat,
        MessageType::App,
        MessageType::Vote,
        MessageType::AppResp,
    ] {
        let message = raftpb::Message {
            r#type: kind as i32,
            from,
            to,
            ..old_heartbeat()
        };
        for _ in 0..3 {
            // The message may be rejected, but must have no effect.
            let _ = consensus.send(peer::consensus(CHANNEL, &message)).await;
        }
    }
    field.assert_progress().await;
    assert_eq!(
        field.cluster.leader().await,
        leader,
        "the leader should not change"
    );
    field.assert_converged().await;
}

pub(crate) async fn services_of_other_consensus_types_are_refused() {
    let field = Field::start(&telling(3)).await;
    let target = Target {
        address: field.cluster.members[0].addresses().client.clone(),
        tls: Some(field.member().client()),
    };
    let connection = RawConnection::open_to(&target, WINDOW_BYTES).await;
    let mut call = connection.call_path("/orderer.ClusterNodeService/Step").await;
    let _ = call.send(framed(&[])).await;
    let status = call.outcome().await.status;
    assert_eq!(status.code(), Code::Unauthenticated, "{status:?}");
    field.assert_converged().await;
}
