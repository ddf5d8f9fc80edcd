use super::*;
use crate::bft::testing::{decide, entry, genesis, next, sign};

const NORMAL: HeaderType = HeaderType::EndorserTransaction;

fn refusal(proposal: &Proposal, expected: &ExpectedBlock) -> String {
    check(proposal, expected).unwrap_err().to_string()
}

#[test]
fn unsigned_metadata_does_not_change_decision() {
    use configtx::chain_verify::ChainVerifier;
    use protos::SealedBlock;

    let read = |number| {
        let path = format!("chain/bft-four/o1-00{number}.block");
        Block::decode(crate::testing::vector(&path)).unwrap()
    };
    let mut chain = ChainVerifier::for_channel(None);
    chain.check(&SealedBlock::seal(&read(0)).unwrap()).unwrap();
    let (original, mut altered) = (read(1), read(1));
    altered.metadata.as_mut().unwrap().metadata[2] = Bytes::from_static(&[1]);

    let is_stored = chain.check(&SealedBlock::seal(&altered).unwrap()).is_ok();
    let proposal = |block| Decision::from_block(block, ConfigSeq(0)).unwrap().proposal;
    assert!(
        !is_stored || proposal(&altered) == proposal(&original),
        "the altered block verifies, and gives another last decision"
    );
}

#[test]
fn mismatched_proposal_is_rejected_with_the_difference() {
    type Change = fn(&mut ExpectedBlock);
    let cases: [(Change, &str); 7] = [
        (|e| e.number.0 = 2, "proposal is for block 1, expected 2"),
        (
            |e| e.previous_hash = [1; 32],
            "previous hash does not match the hash of the last block",
        ),
        (|e| e.config_seq.0 = 1, "verification sequence is 0, expected 1"),
        (
            |e| e.metadata.view_id = 1,
            "proposal is decision 0 of view 0 with sequence 1, expected decision 0 of view 1 with sequence 1",
        ),
        (
            |e| e.last_config.0 = 1,
            "block metadata does not match the expected metadata of the next block",
        ),
        (
            |e| e.count_max = 1,
            "proposal has 2 requests, which exceeds the limit of 1",
        ),
        (
            |e| e.bytes_max = 57,
            "total request size of 58 bytes exceeds the limit of 57",
        ),
    ];
    let expected = next(&genesis().proposal);
    let proposal = build(&expected, vec![entry(NORMAL, "a"), entry(NORMAL, "b")]);
    assert_eq!(check(&proposal, &expected).unwrap().entries.len(), 2);
    for (change, reason) in cases {
        let mut expected = expected.clone();
        change(&mut expected);
        assert_eq!(refusal(&proposal, &expected), reason);
    }
}

#[test]
fn verified_block_converts_to_decision() {
    use configtx::chain_verify::ChainVerifier;
    use protos::SealedBlock;
    use protos::wire::common::{MetadataSignature, SignatureHeader};

    let read = |number| {
        let path = format!("chain/bft-four/o1-00{number}.block");
        Block::decode(crate::testing::vector(&path)).unwrap()
    };
    let mut chain = ChainVerifier::for_channel(None);
    chain.check(&SealedBlock::seal(&read(0)).unwrap()).unwrap();
    let mut altered = read(1);
    let mut slot = block::metadata(&altered, SLOT_SIGNATURES).unwrap();
    let header = SignatureHeader {
        creator: Bytes::from_static(b"nobody"),
        nonce: Bytes::new(),
    };
    slot.signatures.push(MetadataSignature {
        signature_header: header.encode_to_vec().into(),
        signature: Bytes::new(),
        identifier_header: Bytes::from_static(&[0xff]),
    });
    altered.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();

    let is_stored = chain.check(&SealedBlock::seal(&altered).unwrap()).is_ok();
    let unreadable = Decision::from_block(&altered, ConfigSeq(0)).err();
    assert!(
        !is_stored || unreadable.is_none(),
        "the altered block verifies, but no chain can start on it: {unreadable:?}"
    );
}

#[test]
fn unreadable_duplicate_or_batched_config_requests_are_rejected() {
    let expected = next(&genesis().proposal);
    let refused = |entries| refusal(&build(&expected, entries), &expected);
    let (one, config) = (entry(NORMAL, "a"), entry(HeaderType::Config, "a"));
    assert!(refused(vec![one.clone(), one.clone()]).starts_with("proposal contains duplicate request "));
    assert_eq!(
        refused(vec![one, config.clone()]),
        "config request 1 is not the only request in the block"
    );
    // A config envelope without its config update.
    assert_eq!(refused(vec![config]), "cannot decode the identity of request 0");
    assert_eq!(refused(Vec::new()), "block has no data entries");
    assert_eq!(
        refused(vec![Bytes::new(); 100]),
        "cannot decode the proposal's data"
    );
}

#[test]
fn data_hash_mismatch_is_rejected() {
    let (first, second) = (decide(&genesis(), "a", &[]), decide(&genesis(), "b", &[]));
    let mixed = Proposal {
        payload: second.proposal.payload,
        ..first.proposal
    };
    let reason = refusal(&mixed, &next(&genesis().proposal));
    assert_eq!(reason, "data hash does not match the block data");
}

#[test]
fn non_canonical_encodings_are_rejected() {
    let good = decide(&genesis(), "a", &[]).proposal;
    let (data, metadata) = split_payload(&good.payload).unwrap();
    // Appends an unknown field, which decoding discards.
    let longer = |bytes: &Bytes| [&bytes[..], &[0x10, 1]].concat();
    let payload = |data: &[u8], metadata: &[u8]| {
        let fields = [data, metadata].map(|field| der::encode(OCTET_STRING, &[field]));
        Bytes::from(der::encode(SEQUENCE, &[&fields[0], &fields[1]]))
    };
    assert_eq!(payload(&data, &metadata), good.payload);
    for (payload, part) in [
        (payload(&longer(&data), &metadata), "data"),
        (payload(&data, &longer(&metadata)), "metadata"),
        (payload(&data, &[0x0a, 0].repeat(1000)), "metadata"),
        (longer(&good.payload).into(), "payload"),
        (Bytes::new(), "payload"),
    ] {
        let changed = Proposal {
            payload,
            ..good.clone()
        };
        let reason = refusal(&changed, &next(&genesis().proposal));
        assert_eq!(reason, format!("cannot decode the proposal's {part}"));
        assert!(into_block(&changed, &[]).is_err());
    }
}

#[test]
fn decision_round_trips_through_block() {
    let decision = decide(&genesis(), "a", &[3, 1, 2]);
    let block = into_block(&decision.proposal, &decision.signatures).unwrap();
    assert_eq!(Decision::from_block(&block, ConfigSeq(0)).unwrap(), decision);
    let damaged = Signature {
        msg: Bytes::from_static(b"?"),
        ..sign(&decision.proposal, 1)
    };
    let refused = into_block(&decision.proposal, &[damaged]).unwrap_err();
    assert_eq!(refused, BadProposal::Unreadable { part: "signature" });
}

#[test]
fn block_signed_by_one_orderer_has_no_view_metadata() {
    let genesis = into_block(&genesis().proposal, &[]).unwrap();
    let honest = crate::bft::testing::raft_config(&genesis);
    let mut forged = honest.clone();
    let metadata = ViewMetadata {
        view_id: 7,
        latest_sequence: 1000,
        ..ViewMetadata::default()
    };
    let slot = Metadata {
        value: block::orderer_metadata_value(BlockNumber(1), metadata.encode_to_vec().into()),
        ..block::metadata(&honest, SLOT_SIGNATURES).unwrap()
    };
    forged.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();
    let proposal = |block| Decision::from_block(block, ConfigSeq(1)).unwrap().proposal;
    assert_eq!(proposal(&forged), proposal(&honest));
}
