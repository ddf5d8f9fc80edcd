//! Inserts unknown fields into each kind of message that a client reads from a node.

use std::fmt::Debug;

use bytes::Bytes;
use configtx::Bundle;
use configtx::block_verify::{verify_content, verify_signatures};
use fakeorderer::recorded;
use node_api::statement::StatementResponse;
use prost::Message;
use protos::SealedBlock;
use protos::envelope::Opened;
use protos::idempotent::{Disposition, IdempotentResponse};
use protos::limits::fields;
use protos::wire::orderer::BroadcastResponse;
use tokio::sync::mpsc;

use crate::broadcast::{BroadcastError, over_queues};
use crate::deliver::{ResponseContent, parse};
use crate::submit::watch::payload;

/// Field 99 with each wire type, and the greatest field number. The group contains fields with known numbers.
const UNKNOWN: [&[u8]; 6] = [
    b"\x98\x06\xff\x01",
    b"\x99\x0612345678",
    b"\x9a\x06\x02\x08\x01",
    b"\x9b\x06\x08\x01\x12\x00\x0b\x0c\x9c\x06",
    b"\x9d\x061234",
    b"\xf8\xff\xff\xff\x0f\x00",
];

/// Returns every copy of `message` with one unknown field in a message at `path`. Takes a repeated field's first value.
fn extended(message: &[u8], path: &[u32]) -> Vec<Bytes> {
    let fields: Vec<_> = fields(message).map(Result::unwrap).collect();
    let encoded: Vec<_> = fields.iter().map(|field| field.encoded).collect();
    let splice = |from: usize, to: usize, new: &[u8]| {
        Bytes::from([&encoded[..from], &[new], &encoded[to..]].concat().concat())
    };
    let Some((number, rest)) = path.split_first() else {
        let positions = 0..=fields.len();
        return positions
            .flat_map(|at| UNKNOWN.map(|field| splice(at, at, field)))
            .collect();
    };
    let at = fields.iter().position(|field| field.number == *number).unwrap();
    let replace = |content| {
        let mut field = Vec::new();
        prost::encoding::bytes::encode(*number, &content, &mut field);
        splice(at, at + 1, &field)
    };
    extended(fields[at].content.unwrap(), rest)
        .into_iter()
        .map(replace)
        .collect()
}

fn assert_decodes<M: Message + Default + PartialEq + Debug>(message: &M) {
    for copy in extended(&message.encode_to_vec(), &[]) {
        assert_eq!(&M::decode(copy).unwrap(), message);
    }
}

#[tokio::test]
async fn responses_keep_their_meaning() {
    assert_decodes(&IdempotentResponse::unavailable(
        Disposition::Retry,
        "paused".to_owned(),
    ));
    assert_decodes(&StatementResponse {
        status: 200,
        signer: "node".into(),
        signature: "signature".into(),
        time: 1,
    });
    for copy in extended(b"\x08\xc8\x01", &[]) {
        assert!(matches!(parse(copy), Ok(ResponseContent::Status(200))));
    }
    for (status, info) in [(200, ""), (503, "paused")] {
        let info = info.to_owned();
        for copy in extended(&BroadcastResponse { status, info }.encode_to_vec(), &[]) {
            let ((envelopes, _queue), (responding, responses)) = (mpsc::channel(1), mpsc::channel(1));
            let (sender, mut responses) = over_queues(envelopes, responses);
            sender.send(Bytes::new()).await.unwrap();
            responding.send(copy).await.unwrap();
            match responses.next().await {
                Err(BroadcastError::Refused { info, .. }) => assert_eq!((status, &*info), (503, "paused")),
                other => assert_eq!((status, other.unwrap()), (200, Some(0))),
            }
        }
    }
}

#[test]
fn delivered_blocks_stay_valid() {
    // The response, the block, its three parts, the first metadata slot and a signature.
    let paths: [&[u32]; 7] = [&[], &[2], &[2, 1], &[2, 2], &[2, 3], &[2, 3, 1], &[2, 3, 1, 2]];
    for blocks in ["ecdsa/chain/raft-three", "ecdsa/chain/bft-four"].map(recorded) {
        let config = Bundle::from_block(&blocks[0].decode().unwrap()).unwrap();
        let response = [&blocks[1].deliver_frame_head()[..], blocks[1].bytes()].concat();
        for copy in paths.iter().flat_map(|path| extended(&response, path)) {
            let Ok(ResponseContent::Block(bytes)) = parse(copy) else {
                panic!("the response has no block");
            };
            let block = SealedBlock::from_bytes(bytes).unwrap();
            assert_eq!(block.hash(), blocks[1].hash());
            verify_content(&block.decode().unwrap()).unwrap();
            verify_signatures(&block.decode().unwrap(), &config).unwrap();
        }
    }
}

#[test]
fn transactions_keep_their_content() {
    let envelope = crate::fake_orderer::signer().transaction("data".into()).bytes;
    let read = |envelope: Bytes| {
        let opened = Opened::open(envelope).unwrap();
        (
            opened.signature_header().unwrap(),
            opened.channel_header,
            opened.data,
        )
    };
    let paths: [&[u32]; 6] = [&[], &[1], &[1, 1], &[1, 1, 1], &[1, 1, 1, 3], &[1, 1, 2]];
    for copy in paths.iter().flat_map(|path| extended(&envelope, path)) {
        assert_eq!(read(copy), read(envelope.clone()));
    }
    // Fabric also skips a known number with another wire type.
    let mistyped = [&envelope[..], b"\x0d1234"].concat().into();
    for copy in extended(&envelope, &[]).into_iter().chain([mistyped]) {
        assert_eq!(payload(&copy), payload(&envelope));
    }
}
