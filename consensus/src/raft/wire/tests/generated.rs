//! Tests with generated messages.

use proptest::prelude::*;

use super::*;

fn any_entry() -> impl Strategy<Value = Entry> {
    (0..3i32, 0..5u64, 0..12u64, 0..8u64, any::<bool>()).prop_map(|(kind, term, index, number, is_empty)| {
        Entry {
            r#type: kind,
            term,
            index,
            data: match kind {
                _ if is_empty => None,
                0 => Some(block_bytes(number)),
                _ => change_entry(kind - 1, number).data,
            },
        }
    })
}

fn any_number() -> impl Strategy<Value = u64> {
    prop_oneof![8 => 0..12u64, 1 => any::<u64>()]
}

prop_compose! {
    fn any_message()(
        kind in 0..24i32,
        from in 2..4u64,
        term in prop_oneof![8 => 1..6u64, 1 => any::<u64>()],
        (log_term, index, commit, reject_hint) in (0..6u64, any_number(), any_number(), any_number()),
        mut entries in prop::collection::vec(any_entry(), 0..4),
        is_in_line in prop::bool::weighted(0.7),
        reject in any::<bool>(),
        voters in prop::collection::vec(1..5u64, 0..4),
        has_snapshot in prop::bool::weighted(0.2),
        is_transfer in any::<bool>(),
    ) -> raftpb::Message {
        if is_in_line {
            for (position, entry) in (index.wrapping_add(1)..u64::MAX).zip(&mut entries) {
                entry.index = position;
                entry.term = term;
            }
        }
        let mut state = snapshot(&voters);
        let metadata = state.metadata.as_mut().unwrap();
        (metadata.index, metadata.term) = (index, log_term);
        raftpb::Message {
            r#type: kind,
            to: OWN.0,
            from,
            term,
            log_term,
            index,
            entries,
            commit,
            snapshot: has_snapshot.then_some(state),
            reject,
            reject_hint,
            context: is_transfer.then(|| Bytes::from_static(b"CampaignTransfer")),
            vote: 0,
            responses: Vec::new(),
        }
    }
}

proptest! {
    #[test]
    fn unknown_fields_do_not_change_a_message_or_its_verdict(
        message in any_message(),
        fields in unknown_fields::unknown_fields(),
        leads in any::<bool>(),
    ) {
        let node = if leads { leader() } else { follower() };
        let read = |payload: Bytes| read(ConsenterId(message.from), &payload, &node).map(Incoming::into_message);
        let plain = message.encode_to_vec();
        assert_eq!(read(fields.insert("raftpb.Message", &plain, &[])), read(plain.into()));
    }

    #[test]
    fn unknown_fields_in_blocks_and_changes_of_members_are_accepted(fields in unknown_fields::unknown_fields()) {
        for (message, embedded) in [
            (append(vec![entry(7, 2, 4)]), ("raftpb.Entry.data", "common.Block")),
            (append(vec![change_entry(0, 4)]), ("raftpb.Entry.data", "raftpb.ConfChange")),
            (snap(Some(snapshot(&[1, 2, 3]))), ("raftpb.Snapshot.data", "common.Block")),
        ] {
            let payload = fields.insert("raftpb.Message", &message.encode_to_vec(), &[embedded]);
            assert_eq!(read(PEER, &payload, &follower()).err(), None);
        }
    }

    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let node = follower();
        let _ = read(PEER, &Bytes::from(bytes), &node);
    }

    #[test]
    fn well_formed_message_sequences_never_panic(
        messages in prop::collection::vec((any_message(), any::<bool>()), 1..24),
        leads in any::<bool>(),
    ) {
        let mut node = if leads { leader() } else { follower() };
        for (message, ticks) in messages {
            let from = ConsenterId(message.from);
            let incoming = read(from, &message.encode_to_vec().into(), &node);
            // The core drops vote responses that arrive before the request could have been sent.
            let is_early = |incoming: &Incoming| incoming.class == MessageClass::VoteResponse && !node.is_all_persisted();
            if let Ok(incoming) = incoming
                && !is_early(&incoming)
            {
                node.step(incoming);
            }
            settle(&mut node);
            if ticks {
                node.tick(true);
                settle(&mut node);
            }
        }
    }
}
