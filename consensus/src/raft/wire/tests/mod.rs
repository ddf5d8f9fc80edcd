use bytes::Bytes;
use protos::block;
use protos::wire::raftpb::{
    self, ConfChange, ConfState, Entry, MessageType as Type, Snapshot, SnapshotMetadata,
};
use protos::{BlockNumber, ConsenterId};

use super::*;
use crate::raft::node::window::{LogPosition, Window};
use crate::raft::node::{Node, Settings};
use crate::wal::VoterChange;
use crate::wal::{EntryKind, HardState, LogEntry};

mod generated;
mod refusals;

const OWN: ConsenterId = ConsenterId(1);
const PEER: ConsenterId = ConsenterId(2);
const OTHER: ConsenterId = ConsenterId(3);

fn read(from: ConsenterId, payload: &Bytes, node: &Node) -> Result<Incoming, Refusal> {
    super::read(from, payload, node, BlockNumber::GENESIS)
}

fn block_bytes(number: u64) -> Bytes {
    let entries = vec![Bytes::from_static(b"envelope")];
    block::next(BlockNumber(number), &[7; 32], entries)
        .encode_to_vec()
        .into()
}

/// Returns a term-2 follower among members 1 to 3. Entries 4 to 6 hold blocks 1 to 3, and the commit index is 5.
fn follower() -> Node {
    follower_among(&[OWN, PEER, OTHER])
}

fn follower_among(voters: &[ConsenterId]) -> Node {
    let settings = Settings {
        id: OWN,
        seed: 1,
        election_ticks: 10,
        heartbeat_ticks: 1,
        append_bytes_max: 1 << 20,
        appends_max: 5,
        limits: crate::raft::Limits::default(),
    };
    let base = LogPosition {
        index: 3,
        term: 1,
        number: 0,
    };
    let entries = (4..=6).map(|index| LogEntry {
        index,
        term: 2,
        kind: EntryKind::Normal,
        data: block_bytes(index - 3),
    });
    let state = HardState {
        term: 2,
        vote: 0,
        commit: 5,
    };
    Node::new(&settings, Window::new(base, entries.collect(), state, voters), 3).unwrap()
}

#[test]
fn silent_leader_is_forgotten_even_by_non_voters() {
    for voters in [&[OWN, PEER, OTHER][..], &[PEER, OTHER]] {
        let mut node = follower_among(voters);
        settle(&mut node);
        step(&mut node, PEER, &message(Type::Heartbeat, |_| {})).unwrap();
        assert_eq!(node.leader(), Some(PEER));
        for _ in 0..20 {
            node.tick(true);
        }
        assert_eq!(node.leader(), None, "{voters:?}");
    }
}

#[test]
fn granted_vote_waits_for_sync_even_if_sender_becomes_leader() {
    let mut node = follower_among(&[OWN, PEER]);
    settle(&mut node);
    let vote = message(Type::Vote, |vote| {
        (vote.term, vote.log_term, vote.index) = (3, 2, 6);
    });
    let incoming = read(PEER, &vote.encode_to_vec().into(), &node).unwrap();
    node.step(incoming);
    node.apply_change(VoterChange::Remove(PEER));
    node.campaign();
    assert!(node.leads());
    let ready = node.take_ready();
    let to_peer = |sent: &Outgoing| sent.to == PEER;
    assert!(!ready.messages.iter().any(to_peer));
    assert!(ready.persisted_messages.iter().any(to_peer));
}

/// Returns the node from `follower` after its election in term 3.
fn leader() -> Node {
    let mut node = follower();
    settle(&mut node);
    node.campaign();
    for kind in [Type::PreVoteResp, Type::VoteResp] {
        settle(&mut node);
        let response = message(kind, |vote| vote.term = 3);
        step(&mut node, PEER, &response).unwrap();
    }
    settle(&mut node);
    assert!(node.leads());
    node
}

/// Processes all Raft output, treating every write as immediately durable.
fn settle(node: &mut Node) {
    while node.has_ready() {
        let output = node.take_ready();
        node.persisted(output.number);
        if let Some(last) = output.committed.last() {
            node.applied_to(last.index);
        }
    }
}

fn message(kind: Type, change: impl FnOnce(&mut raftpb::Message)) -> raftpb::Message {
    let mut message = raftpb::Message {
        r#type: kind as i32,
        to: OWN.0,
        from: PEER.0,
        term: 2,
        ..raftpb::Message::default()
    };
    change(&mut message);
    message
}

fn step(node: &mut Node, from: ConsenterId, message: &raftpb::Message) -> Result<(), Refusal> {
    let incoming = read(from, &message.encode_to_vec().into(), node)?;
    node.step(incoming);
    settle(node);
    Ok(())
}

fn refusal(message: &raftpb::Message) -> String {
    step(&mut follower(), PEER, message).unwrap_err().to_string()
}

fn entry(index: u64, term: u64, number: u64) -> Entry {
    Entry {
        r#type: 0,
        term,
        index,
        data: Some(block_bytes(number)),
    }
}

fn append(entries: Vec<Entry>) -> raftpb::Message {
    message(Type::App, |append| {
        append.index = 6;
        append.log_term = 2;
        append.entries = entries;
        append.commit = 6;
    })
}

fn change_entry(kind: i32, id: u64) -> Entry {
    let change = ConfChange {
        id: 0,
        r#type: kind,
        node_id: id,
        context: None,
    };
    Entry {
        r#type: 1,
        term: 2,
        index: 7,
        data: Some(change.encode_to_vec().into()),
    }
}

fn snapshot(voters: &[u64]) -> Snapshot {
    Snapshot {
        data: Some(block_bytes(9)),
        metadata: Some(SnapshotMetadata {
            conf_state: Some(ConfState {
                voters: voters.to_vec(),
                ..ConfState::default()
            }),
            index: 20,
            term: 2,
        }),
    }
}

fn snap(state: Option<Snapshot>) -> raftpb::Message {
    message(Type::Snap, |snap| snap.snapshot = state)
}

#[test]
fn valid_append_is_accepted() {
    let mut node = follower();
    step(&mut node, PEER, &append(vec![entry(7, 2, 4), entry(8, 2, 5)])).unwrap();
    assert_eq!((node.last_index(), node.commit()), (8, 6));
}

#[test]
fn sent_messages_round_trip() {
    let mut node = leader();
    let confirmation = message(Type::AppResp, |response| (response.term, response.index) = (3, 7));
    step(&mut node, PEER, &confirmation).unwrap();
    node.propose(block_bytes(4)).unwrap();
    let output = node.take_ready();
    let sent = output.messages.iter().find(|sent| sent.to == PEER).unwrap();
    assert_eq!(sent.kind, MessageKind::Append);
    let wire = raftpb::Message::decode(&sent.payload.concat()[..]).unwrap();
    assert_eq!(wire.encode_to_vec(), sent.payload.concat());
    assert_eq!(wire.entries.last().unwrap().data, Some(block_bytes(4)));
}

#[test]
fn fields_of_value_zero_are_written() {
    let message = to_wire(Message::default()).encode_to_vec();
    let mut expected = Vec::new();
    for tag in [1, 2, 3, 4, 5, 6, 8, 10, 11, 13] {
        expected.extend([tag << 3, 0]);
    }
    assert_eq!(message, expected);
}

/// etcd raft 3.5, which is used by Fabric v2.5.0 to v2.5.15 and v3.0.0 to v3.1.4, includes a snapshot field in every
/// message.
#[test]
fn commit_index_is_read_despite_empty_snapshot() {
    const EMPTY_SNAPSHOT: &[u8] = b"\x4a\x0a\x12\x08\x0a\x02\x28\x00\x10\x00\x18\x00";
    let append: [&[u8]; 3] = [
        // Type, to, from, term, log term, index, commit.
        b"\x08\x03\x10\x01\x18\x02\x20\x02\x28\x02\x30\x06\x40\x06",
        EMPTY_SNAPSHOT,
        // Reject, reject hint.
        b"\x50\x00\x58\x00",
    ];
    let node = follower();
    let read = |bytes: Vec<u8>| read(PEER, &bytes.into(), &node).unwrap();
    assert_eq!(read(append.concat()).commit, 6);
    assert_eq!(read([append[0], append[2]].concat()).commit, 6);
    let state = read(snap(Some(snapshot(&[1, 2]))).encode_to_vec());
    assert_eq!(state.commit, 20, "it stands for what is committed");
}

#[test]
fn heartbeat_commit_beyond_log_indicates_log_loss() {
    let heartbeat = message(Type::Heartbeat, |heartbeat| heartbeat.commit = 7);
    let error = step(&mut follower(), PEER, &heartbeat).unwrap_err();
    assert_eq!(error, Refusal::Lost { commit: 7, last: 6 });
    let old = message(Type::Heartbeat, |heartbeat| {
        (heartbeat.term, heartbeat.commit) = (1, 7);
    });
    step(&mut follower(), PEER, &old).unwrap();
}

#[test]
fn leader_refuses_ack_for_unsent_entry() {
    let response = message(Type::AppResp, |response| {
        (response.term, response.index) = (3, 99);
    });
    let error = step(&mut leader(), PEER, &response).unwrap_err();
    assert_eq!(error, Refusal::Unsent { index: 99, last: 7 });
}

#[test]
fn leader_refuses_ack_with_mismatched_entry_term() {
    let response = |index, term| {
        message(Type::AppResp, |response| {
            (response.term, response.index, response.log_term) = (3, index, term);
        })
    };
    let error = step(&mut leader(), PEER, &response(6, 1)).unwrap_err();
    assert_eq!(
        error,
        Refusal::OtherEntry {
            index: 6,
            term: 1,
            own: 2
        }
    );
    for good in [response(6, 2), response(6, 0)] {
        step(&mut leader(), PEER, &good).unwrap();
    }
}

#[test]
fn append_ack_carries_entry_term() {
    let mut node = follower();
    settle(&mut node);
    let append = append(vec![entry(7, 2, 4)]);
    node.step(read(PEER, &append.encode_to_vec().into(), &node).unwrap());
    let output = node.take_ready();
    let [response] = &output.persisted_messages[..] else {
        panic!("{output:?}");
    };
    let response = raftpb::Message::decode(&response.payload.concat()[..]).unwrap();
    assert_eq!(
        (response.r#type(), response.index, response.log_term),
        (Type::AppResp, 7, 2)
    );
}

#[test]
fn conflict_with_committed_entry_is_flagged() {
    let contradicts = |change: fn(&mut raftpb::Message)| {
        let mut append = append(vec![entry(7, 4, 4)]);
        append.term = 4;
        change(&mut append);
        read(PEER, &append.encode_to_vec().into(), &follower())
            .unwrap()
            .contradicts
    };
    assert!(!contradicts(|_| {}));
    assert!(
        !contradicts(|append| append.log_term = 1),
        "entry 6 is not committed"
    );
    assert!(contradicts(
        |append| (append.index, append.entries) = (4, vec![entry(5, 3, 2)])
    ));
    assert!(contradicts(|append| {
        (append.index, append.log_term, append.entries) = (5, 3, Vec::new());
    }));
    assert!(!contradicts(
        |append| (append.index, append.entries) = (4, vec![entry(5, 2, 2)])
    ));
    assert!(
        contradicts(|append| {
            let other = block::next(BlockNumber(2), &[7; 32], vec![Bytes::from_static(b"other")]);
            let other = Entry {
                data: Some(other.encode_to_vec().into()),
                ..entry(5, 2, 2)
            };
            (append.index, append.entries) = (4, vec![other]);
        }),
        "another block of the same term"
    );
    assert!(!contradicts(|old| {
        (old.term, old.index, old.log_term, old.entries) = (1, 5, 1, Vec::new());
    }));
}

/// The etcd Raft version in Fabric 2.4 and earlier sends such rejections.
#[test]
fn reject_hint_beyond_leader_log_retries_earlier_entry() {
    let mut node = leader();
    let refusal = message(Type::AppResp, |response| {
        (response.term, response.index) = (3, 6);
        (response.reject, response.reject_hint) = (true, 99);
    });
    node.step(read(PEER, &refusal.encode_to_vec().into(), &node).unwrap());
    let sent = node.take_ready().messages;
    let [append] = &sent[..] else {
        panic!("{sent:?}");
    };
    let append = raftpb::Message::decode(&append.payload.concat()[..]).unwrap();
    assert_eq!((append.to, append.index, append.entries.len()), (PEER.0, 5, 2));
}

#[test]
fn valid_snapshot_replaces_the_log() {
    let mut node = follower();
    step(&mut node, PEER, &snap(Some(snapshot(&[1, 2])))).unwrap();
    assert_eq!((node.last_index(), node.commit()), (20, 20));
    assert_eq!(node.voters(), [OWN, PEER]);
}

#[test]
fn a_replayed_append_changes_nothing() {
    let mut node = follower();
    let append = append(vec![entry(7, 2, 4)]);
    for _ in 0..3 {
        step(&mut node, PEER, &append).unwrap();
    }
    assert_eq!(node.last_index(), 7);
}

#[test]
fn only_an_unpadded_new_block_shares_its_message() {
    let data = block::next(BlockNumber(4), &[7; 32], vec![vec![1; 10_000].into()]).encode_to_vec();
    for (padding, is_shared) in [(0, true), (10_000, false)] {
        let append = message(Type::App, |append| {
            (append.index, append.log_term) = (6, 2);
            append.context = Some(vec![0; padding].into());
            append.entries.push(Entry {
                index: 7,
                term: 2,
                data: Some(data.clone().into()),
                ..Entry::default()
            });
        });
        let payload = Bytes::from(append.encode_to_vec());
        let kept = read(PEER, &payload, &follower()).unwrap().into_message();
        let block = &kept.entries[0].data;
        assert_eq!(block[..], data[..]);
        assert_eq!(payload.as_ptr_range().contains(&block.as_ptr()), is_shared);
    }
}
