//! Fields that a later release of Fabric may add to the messages of clients, and to the blocks of other orderers.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use configtx::chain_verify::ChainVerifier;
use consensus::bft::RequestId;
use consensus::bft::proposal::into_block;
use orderer::api::deliver::request::SeekRequest;
use proptest::prelude::*;
use prost::Message as _;
use protos::wire::common::Envelope;
use protos::wire::orderer::SeekInfo;
use protos::{BlockNumber, SealedBlock};
use tokio::runtime::{Builder, Runtime};
use unknown_fields::{UnknownFields, unknown_fields};

use crate::node::{BFT, FAULTY, Voter, transaction};
use crate::testing;

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().enable_all().build().unwrap());

const HEADERS: [(&str, &str); 3] = [
    ("common.Header.channel_header", "common.ChannelHeader"),
    ("common.Header.signature_header", "common.SignatureHeader"),
    ("common.SignatureHeader.creator", "msp.SerializedIdentity"),
];

/// Extends an envelope of [`FAULTY`] and the messages in it, and signs it again. `data` is the type of its data.
fn extended(envelope: Bytes, fields: &UnknownFields, data: Option<&str>) -> Bytes {
    let data = data.map(|kind| ("common.Payload.data", kind));
    let embedded: Vec<_> = HEADERS.into_iter().chain(data).collect();
    let payload = fields.insert(
        "common.Payload",
        &Envelope::decode(envelope).unwrap().payload,
        &embedded,
    );
    let signature = FAULTY.sign(&payload).into();
    fields.insert(
        "common.Envelope",
        &Envelope { payload, signature }.encode_to_vec(),
        &[],
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn transaction_with_unknown_fields_gets_a_vote(fields in unknown_fields()) {
        let _runtime = RUNTIME.enter();
        let received = extended(transaction(), &fields, None);
        let entry = protos::Envelope::from_received(received).unwrap().into_entry();
        assert!(RequestId::from_entry(&entry).is_some());
        let voter = Voter::new(2);
        assert!(RUNTIME.block_on(voter.votes_for(&voter.propose(entry))));
    }

    #[test]
    fn deliver_request_with_unknown_fields_is_read(fields in unknown_fields()) {
        let plain = testing::seek(&FAULTY, BFT, &SeekInfo { behavior: 1, ..SeekInfo::default() });
        let request = SeekRequest::parse(extended(plain, &fields, Some("orderer.SeekInfo"))).unwrap();
        request.check_time(SystemTime::now(), Duration::from_hours(1)).unwrap();
        assert_eq!(request.seek_info().unwrap().behavior, 1);
    }

    #[test]
    fn fetched_block_with_unknown_fields_is_stored_without_them(fields in unknown_fields()) {
        let _runtime = RUNTIME.enter();
        let voters = [2, 3, 4].map(Voter::new);
        let proposal = voters[0].propose(transaction());
        let block = into_block(&proposal, &voters.each_ref().map(|voter| voter.sign(&proposal))).unwrap();
        let stored = |bytes: Bytes| {
            let (genesis, hash) = (BlockNumber::GENESIS, voters[0].expected.previous_hash);
            let mut verifier = ChainVerifier::after((genesis, hash), genesis, voters[0].support().config());
            verifier.check_for_storage(&SealedBlock::from_bytes(bytes).unwrap()).unwrap().0
        };
        let plain = block.encode_to_vec();
        assert_eq!(stored(fields.insert("common.Block", &plain, &[])), stored(plain.into()));
    }
}
