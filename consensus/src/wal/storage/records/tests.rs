use protos::ConfigSeq;

use super::*;
use crate::chain::SubmissionKind;
use crate::wal::{Save, SavedEnvelope};

fn ids(ids: &[u64]) -> Vec<ConsenterId> {
    ids.iter().copied().map(ConsenterId).collect()
}

#[test]
fn the_bytes_of_each_record_are_pinned() {
    let number = |number: u8| [number, 0, 0, 0, 0, 0, 0, 0];
    let pinned = |numbers: &[u8], tail: &[u8]| {
        let numbers = numbers.iter().flat_map(|one| number(*one));
        [vec![1], numbers.collect(), tail.to_vec()].concat()
    };

    assert_eq!(number_bytes(0x0102), [1, 2, 1, 0, 0, 0, 0, 0, 0]);
    assert_eq!(read_number(&number_bytes(7)), Ok(7));

    let marker = Marker {
        number: 2,
        inode: 11,
        created: 7,
        changed: 8,
    };
    assert_eq!(marker_bytes(marker), pinned(&[2, 11, 7, 8], b""));
    assert_eq!(read_marker(&marker_bytes(marker)), Ok(marker));

    let bounds = Bounds { first: 3, next: 9 };
    assert_eq!(bounds_bytes(bounds), pinned(&[3, 9], b""));
    assert_eq!(read_bounds(&bounds_bytes(bounds)), Ok(bounds));

    let state = HardState {
        term: 2,
        vote: 1,
        commit: 5,
    };
    assert_eq!(hard_state_bytes(state), pinned(&[2, 1, 5], b""));
    assert_eq!(read_hard_state(&hard_state_bytes(state)), Ok(state));

    let members = MembersAt {
        index: 4,
        voters: ids(&[1, 3]),
    };
    assert_eq!(members_bytes(&members), pinned(&[4, 1, 3], b""));
    assert_eq!(read_members(&members_bytes(&members)), Ok(members));

    let participants = Participants {
        term: 2,
        known_from: 1,
        ids: ids(&[1, 3]).into_iter().collect(),
    };
    assert_eq!(participants_bytes(&participants), pinned(&[2, 1, 1, 3], b""));
    assert_eq!(
        read_participants(&participants_bytes(&participants)),
        Ok(participants)
    );
}

#[test]
fn identity_record_includes_loss_reason() {
    for (lost, tail) in [(None, &b"\0"[..]), (Some("log deleted"), b"\x01log deleted")] {
        let identity = Identity {
            id: ConsenterId(3),
            lost: lost.map(|reason| Loss::Incomplete(reason.to_owned())),
            votes_from: 5,
            pulled: u64::MAX,
        };
        let bytes = identity_bytes(&identity);
        assert_eq!((bytes[9], bytes[17]), (5, 255));
        assert_eq!(&bytes[25..], tail);
        assert_eq!(read_identity(&bytes), Ok(identity));
    }
}

#[test]
fn losses_keep_their_released_tags() {
    let copied = "the raft log is a copy, and may lack votes and blocks of the original:";
    let unproven = "the raft log is missing, which would show whether these blocks are the newest;";
    for (loss, tag) in [(Loss::Copied, copied), (Loss::Unproven, unproven)] {
        assert!(loss_text(&loss).starts_with(tag));
        assert_eq!(read_loss(format!("{tag} any advice").as_bytes()), loss);
    }
}

#[test]
fn retired_record_identifies_its_chain() {
    let retired = |first| RetiredLogOrigin {
        genesis: [7; 32],
        first,
        members: Bytes::from_static(b"members"),
    };
    for (first, tail) in [(None, vec![0]), (Some([8; 32]), [vec![1], vec![8; 32]].concat())] {
        let bytes = retired_bytes(Some(&retired(first)));
        let expected = [&[1][..], &[7; 32], &tail, b"members"].concat();
        assert_eq!(bytes, expected);
        assert_eq!(read_retired(&bytes.into()), Ok(Some(retired(first))));
    }
    assert_eq!(retired_bytes(None), [1]);
    assert_eq!(read_retired(&Bytes::from_static(&[1])), Ok(None));
    assert!(read_retired(&Bytes::from_static(&[1; 40])).is_err());
}

fn saved(name: &str, id: u64, kind: SubmissionKind) -> SavedEnvelope {
    SavedEnvelope {
        id,
        incarnation: 77,
        envelope: crate::testing::envelope(name, 0),
        kind,
        config_seq: ConfigSeq(3),
    }
}

#[test]
fn the_bytes_of_a_save_are_pinned() {
    let save = Save {
        extends: 2,
        searched: BlockNumber(12),
        pending: vec![4..6, 9..10],
        added: vec![
            saved("a", 5, SubmissionKind::Config),
            saved("b", 9, SubmissionKind::Normal),
        ],
    };
    let bytes = save_bytes(&save);
    let expected = [
        record([2, 12, 2, 4, 6, 9, 10, 5, 77, 3, 3]),
        b"\x01\x12\x01a".to_vec(),
        record([9, 77, 3, 3])[1..].to_vec(),
        b"\x00\x12\x01b".to_vec(),
    ];
    assert_eq!(bytes, expected.concat());
    let mut with_flag_of_0_8 = bytes.to_vec();
    with_flag_of_0_8[bytes.len() - 4] = 2;
    assert_eq!(read_save(&with_flag_of_0_8.into()).as_ref(), Ok(&save));
    assert_eq!(read_save(&bytes), Ok(save));
    assert!(read_save(&bytes.slice(..bytes.len() - 1)).is_err());
    assert!(read_save(&record([0, 0, u64::MAX]).into()).is_err());
}

#[test]
fn record_of_a_shutdown_keeps_its_numbers_and_continues_them() {
    let mut bytes = record([4, 77, 9, 3, 12]);
    for (name, number, flags) in [
        (b'a', 7, [0, 1, 1, 1]), // ordered
        (b'b', 8, [0, 1, 1, 0]),
        (b'c', 9, [0, 1, 1, 2]), // abandoned
        (b'd', 0, [1, 0, 1, 0]),
        (b'e', 0, [0, 0, 0, 0]),
    ] {
        bytes.extend_from_slice(&record([3, number, 11, 3])[1..]);
        bytes.extend(flags.into_iter().chain([0x12, 1, name]));
    }
    let (bytes, mut state) = (Bytes::from(bytes), LogState::default());
    assert!(read_record(UNORDERED, &bytes.slice(..bytes.len() - 1), &mut state).is_err());
    read_record(UNORDERED, &Bytes::from_static(&[1]), &mut state).unwrap();
    assert_eq!(state, LogState::default());
    read_record(UNORDERED, &bytes, &mut state).unwrap();
    let expected = [
        saved("b", 8, SubmissionKind::Normal),
        saved("d", 10, SubmissionKind::Config),
        saved("e", 11, SubmissionKind::Normal),
    ];
    assert_eq!(
        (state.saved.searched, &state.saved.envelopes[..]),
        (BlockNumber(12), &expected[..])
    );
}

#[test]
fn a_checkpoint_ends_with_its_block() {
    let checkpoint = Checkpoint {
        index: 12,
        term: 2,
        voters: ids(&[1, 2, 4]),
        block_number: BlockNumber(7),
        block: Bytes::from_static(b"block"),
    };
    let bytes = checkpoint_bytes(&checkpoint);
    assert_eq!((bytes.len(), bytes[0]), (1 + 7 * 8 + 5, 1));
    assert_eq!(&bytes[57..], b"block");
    assert_eq!(read_checkpoint(&bytes), Ok(checkpoint));
}

#[test]
fn invalid_records_are_rejected() {
    assert!(read_number(b"").is_err());
    assert!(read_number(&[2, 0, 0, 0, 0, 0, 0, 0, 0]).is_err());
    assert!(read_bounds(&number_bytes(1)).is_err());
    assert!(read_hard_state(&[number_bytes(1), vec![0; 17]].concat()).is_err());
    assert!(read_members(&[1; 10]).is_err());
    assert!(read_participants(&number_bytes(1)).is_err());
    assert!(read_identity(&[number_bytes(1), vec![7]].concat()).is_err());
    let huge = record([1, 1, 1, u64::MAX]);
    assert!(read_checkpoint(&huge.into()).is_err());
}
