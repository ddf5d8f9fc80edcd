//! Tests that malformed and oversized messages are refused.

use super::*;

#[test]
fn lists_in_a_message_are_limited_before_decoding() {
    let is_limited =
        |bytes: Vec<u8>| matches!(read(PEER, &bytes.into(), &follower()), Err(Refusal::Limit(_)));
    let floor = protos::limits::LIST_ELEMENTS_FLOOR;
    for more in [0, 1] {
        let with_block = message(Type::App, |append| {
            let mut block = block::next(BlockNumber(1), &[0; 32], vec![Bytes::new(); floor - 1 + more]);
            (block.header, block.metadata) = (None, None);
            append.entries.push(Entry {
                data: Some(block.encode_to_vec().into()),
                ..Entry::default()
            });
        });
        let with_voters = message(Type::Snap, |snap| {
            // Two bytes for each voter, and ten for the other fields.
            let conf_state = Some(ConfState {
                voters: vec![1; (1 << 19) - 5 + more],
                ..ConfState::default()
            });
            let snapshot = snap.snapshot.insert(Snapshot::default());
            snapshot.metadata.insert(SnapshotMetadata::default()).conf_state = conf_state;
        });
        let empty_entries = [0x3a, 0x00].repeat(floor + more);
        let inputs = [
            empty_entries,
            with_block.encode_to_vec(),
            with_voters.encode_to_vec(),
        ];
        assert_eq!(inputs.map(is_limited), [more == 1; 3]);
    }
    let smallest_entries = message(Type::App, |append| {
        append.entries = vec![Entry::default(); 2 * floor];
    });
    assert!(!is_limited(smallest_entries.encode_to_vec()));
}

#[test]
fn nested_message_is_refused_before_decoding() {
    let mut heartbeat = message(Type::Heartbeat, |_| {});
    assert_eq!(step(&mut follower(), PEER, &heartbeat), Ok(()));
    heartbeat.responses.push(raftpb::Message::default());
    let refused = step(&mut follower(), PEER, &heartbeat);
    assert!(matches!(refused, Err(Refusal::Limit(_))), "{refused:?}");
}

#[test]
fn a_message_that_does_not_decode_is_refused() {
    let error = read(PEER, &Bytes::from_static(b"\xff\xff"), &follower()).unwrap_err();
    assert!(error.to_string().starts_with("cannot decode message"), "{error}");
}

#[test]
fn an_oversized_message_is_refused() {
    let payload = Bytes::from(vec![0; (128 << 20) + 1]);
    let error = read(PEER, &payload, &follower()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "message size of 134217729 bytes exceeds the limit of 134217728"
    );
}

#[test]
fn mismatched_sender_id_is_refused() {
    let heartbeat = message(Type::Heartbeat, |heartbeat| heartbeat.from = 3);
    assert_eq!(
        refusal(&heartbeat),
        "message claims to be from 3, but its sender is 2"
    );
}

#[test]
fn a_message_to_another_id_is_refused() {
    let heartbeat = message(Type::Heartbeat, |heartbeat| heartbeat.to = 5);
    assert_eq!(
        refusal(&heartbeat),
        "message is addressed to member 5, but this node is member 1"
    );
}

#[test]
fn unexpected_message_types_are_refused() {
    for kind in [0, 1, 2, 10, 11, 12, 13, 15, 16, 19, 20, 21, 22, 23, 24, -1] {
        let message = message(Type::Hup, |message| message.r#type = kind);
        let expected = format!("message type {kind} is not allowed between members");
        assert_eq!(refusal(&message), expected);
    }
}

#[test]
fn numbers_out_of_range_are_refused() {
    type Change = fn(&mut raftpb::Message);
    let cases: [(Change, &str); 7] = [
        (|m| m.term = 0, "term 0 is out of range"),
        (|m| m.term = u64::MAX, "term 18446744073709551615 is out of range"),
        (
            |m| m.index = u64::MAX,
            "index 18446744073709551615 is out of range",
        ),
        (
            |m| m.commit = u64::MAX,
            "commit 18446744073709551615 is out of range",
        ),
        (|m| m.index = 9, "log term 0 is out of range"),
        (|m| m.log_term = 1, "log term 1 is out of range"),
        (|m| (m.index, m.log_term) = (9, 3), "log term 3 is out of range"),
    ];
    for (change, expected) in cases {
        assert_eq!(refusal(&message(Type::App, change)), expected);
    }
}

#[test]
fn a_gap_in_the_entries_is_refused() {
    let gap = append(vec![entry(7, 2, 4), entry(9, 2, 5)]);
    assert_eq!(refusal(&gap), "expected entry 8, found entry 9");
    let ahead = append(vec![entry(8, 2, 4)]);
    assert_eq!(refusal(&ahead), "expected entry 7, found entry 8");
}

#[test]
fn decreasing_and_future_entry_terms_are_refused() {
    let falling = append(vec![entry(7, 1, 4)]);
    assert_eq!(
        refusal(&falling),
        "entry 7 has term 1, but the previous entry has term 2 and the message has term 2"
    );
    let future = append(vec![entry(7, 3, 4)]);
    assert_eq!(
        refusal(&future),
        "entry 7 has term 3, but the previous entry has term 2 and the message has term 2"
    );
}

#[test]
fn non_consecutive_blocks_are_refused() {
    let skipped = append(vec![entry(7, 2, 5)]);
    assert_eq!(refusal(&skipped), "entry 7 contains block 5, expected block 4");
    let replayed = append(vec![entry(7, 2, 4), entry(8, 2, 4)]);
    assert_eq!(refusal(&replayed), "entry 8 contains block 4, expected block 5");
}

#[test]
fn overwritten_entry_does_not_constrain_later_blocks() {
    let mut node = follower();
    let append = message(Type::App, |append| {
        (append.term, append.index, append.log_term) = (4, 6, 3);
        append.entries = vec![entry(7, 3, 9)];
    });
    step(&mut node, PEER, &append).unwrap();
    assert_eq!(node.last_index(), 6, "raft asks for what is before");
}

#[test]
fn non_block_entries_are_refused() {
    let mut rubbish = entry(7, 2, 4);
    rubbish.data = Some(Bytes::from_static(b"\x0a\xff"));
    assert_eq!(
        refusal(&append(vec![rubbish])),
        "entry 7 does not contain a block"
    );
    let mut headless = entry(7, 2, 4);
    headless.data = Some(Bytes::from_static(b"\x12\x00"));
    assert_eq!(
        refusal(&append(vec![headless])),
        "entry 7 does not contain a block"
    );
}

#[test]
fn only_single_voter_changes_are_accepted() {
    for (kind, id) in [(2, 4), (3, 4), (0, 0), (9, 4)] {
        let append = append(vec![change_entry(kind, id)]);
        assert_eq!(
            refusal(&append),
            "entry 7 is not a valid single-member configuration change"
        );
    }
    for kind in [2, 7] {
        let mut entry = change_entry(0, 4);
        entry.r#type = kind;
        let expected = format!("entry 7 has unsupported type {kind}");
        assert_eq!(refusal(&append(vec![entry])), expected);
    }
    step(&mut follower(), PEER, &append(vec![change_entry(0, 4)])).unwrap();
}

#[test]
fn second_leader_in_same_term_is_refused() {
    let mut node = follower();
    step(&mut node, PEER, &message(Type::Heartbeat, |_| {})).unwrap();
    for kind in [Type::Heartbeat, Type::App, Type::TimeoutNow] {
        let second = message(kind, |second| second.from = OTHER.0);
        let error = step(&mut node, OTHER, &second).unwrap_err();
        assert_eq!(error.to_string(), "the leader of term 2 is 2, not 3");
    }
}

#[test]
fn malformed_snapshots_are_refused() {
    let mut learners = snapshot(&[1, 2]);
    learners
        .metadata
        .as_mut()
        .unwrap()
        .conf_state
        .as_mut()
        .unwrap()
        .learners = vec![3];
    let mut no_block = snapshot(&[1, 2]);
    no_block.data = Some(Bytes::from_static(b"state"));
    let mut no_index = snapshot(&[1, 2]);
    no_index.metadata.as_mut().unwrap().index = 0;
    let mut future = snapshot(&[1, 2]);
    future.metadata.as_mut().unwrap().term = 9;
    for (state, expected) in [
        (None, "snapshot is missing"),
        (Some(Snapshot::default()), "snapshot has no metadata"),
        (Some(no_index), "snapshot has an out-of-range index"),
        (Some(future), "snapshot has an out-of-range term"),
        (Some(no_block), "snapshot contains no block"),
        (Some(learners), "snapshot has an unfinished membership change"),
        (
            Some(snapshot(&[])),
            "snapshot has an empty voter list, duplicate voters, or a voter with id 0",
        ),
        (
            Some(snapshot(&[1, 1])),
            "snapshot has an empty voter list, duplicate voters, or a voter with id 0",
        ),
        (
            Some(snapshot(&[0, 1])),
            "snapshot has an empty voter list, duplicate voters, or a voter with id 0",
        ),
    ] {
        assert_eq!(refusal(&snap(state)), expected);
    }
}

#[test]
fn entries_and_snapshots_in_wrong_message_types_are_refused() {
    let mut heartbeat = message(Type::Heartbeat, |_| {});
    heartbeat.entries = vec![entry(7, 2, 4)];
    assert_eq!(
        refusal(&heartbeat),
        "this message type must not contain entries or a snapshot"
    );
    let mut append = append(vec![entry(7, 2, 4)]);
    append.snapshot = Some(snapshot(&[1, 2]));
    assert_eq!(
        refusal(&append),
        "this message type must not contain entries or a snapshot"
    );
    let mut snap = snap(Some(snapshot(&[1, 2])));
    snap.entries = vec![entry(7, 2, 4)];
    assert_eq!(
        refusal(&snap),
        "this message type must not contain entries or a snapshot"
    );
}
