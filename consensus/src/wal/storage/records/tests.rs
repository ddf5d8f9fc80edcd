use super::*;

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

#[test]
fn saved_envelopes_round_trip_with_their_numbers() {
    let left = |name: &'static str, number, state| SavedEnvelope {
        envelope: crate::testing::normal(name, 20, 3).envelope,
        kind: SubmissionKind::Normal,
        config_seq: ConfigSeq(3),
        number,
        forwarded_at: number.map(|_| BlockNumber(11)),
        state,
    };
    let config = SavedEnvelope {
        kind: SubmissionKind::Config,
        forwarded_at: Some(BlockNumber(0)),
        ..left("config", None, EnvelopeState::Pending)
    };
    let saved = SavedEnvelopes {
        term: 4,
        incarnation: 77,
        numbers: 9,
        forwarded: 3,
        seen: BlockNumber(12),
        envelopes: vec![
            left("one", Some(8), EnvelopeState::Ordered),
            left("two", Some(9), EnvelopeState::GivenUp),
            config,
            left("four", None, EnvelopeState::Pending),
        ],
    };
    let bytes = Bytes::from(saved_bytes(&saved));
    assert_eq!((bytes[0], bytes[1], bytes[9], bytes[33]), (1, 4, 77, 12));
    assert_eq!((bytes[41], bytes[49], bytes[57]), (3, 8, 11));
    assert_eq!(&bytes[73..77], [0, 1, 1, 1]);
    assert_eq!(read_saved(&bytes), Ok(saved));
    assert!(read_saved(&bytes.slice(..bytes.len() - 1)).is_err());
    assert_eq!(saved_bytes(&SavedEnvelopes::default()), [1]);
    assert_eq!(
        read_saved(&Bytes::from_static(&[1])),
        Ok(SavedEnvelopes::default())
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
