use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::crypto::{self, KeyType, OrgKind, OrgSpec};
use client::msp_folder;
use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use protos::wire::common::{ChannelHeader, Envelope, Header, HeaderType, Payload};
use protos::wire::protos::{ChaincodeHeaderExtension, ChaincodeId};
use protos::{BlockNumber, ChannelId, SealedBlock};
use sdk::connection::Target;
use sdk::deliver::{BlockReader, DeliverService};
use sdk::envelope::EnvelopeSigner;

use super::*;

/// Reads from a fake orderer as a new user.
async fn connect(address: SocketAddr) -> BlockReader {
    let folder = tempfile::tempdir().unwrap();
    let org = OrgSpec::new(OrgKind::Peer, "org1.test", KeyType::Ed25519).with_users(1);
    let made = crypto::make(folder.path(), &[org], SystemTime::now()).unwrap();
    let identity = msp_folder::signing_identity(&made[0].user_msp("User1@org1.test"), "Org1MSP").unwrap();
    let signer = EnvelopeSigner::new(Arc::new(identity), ChannelId::parse(CHANNEL).unwrap());
    let target = Target {
        address: address.to_string().parse().unwrap(),
        tls: None,
    };
    BlockReader::new(target.connect().await.unwrap(), signer, DeliverService::Orderer)
}

/// Loads blocks recorded from Fabric orderers.
fn recorded() -> Vec<SealedBlock> {
    fakeorderer::recorded("ecdsa/chain/raft-three")
}

fn indexed(blocks: &[SealedBlock]) -> Vec<IndexedBlock> {
    let read = blocks.iter().map(BlockSummary::read);
    read.map(|(summary, ids)| IndexedBlock { summary, ids }).collect()
}

fn new_index() -> (tempfile::TempDir, TransactionIndex) {
    let folder = tempfile::tempdir().unwrap();
    let index = TransactionIndex::open(&folder.path().join("new/index")).unwrap();
    (folder, index)
}

#[test]
fn blocks_and_transactions_are_found_by_hash_and_id() {
    let (_folder, index) = new_index();
    assert_eq!(index.range().unwrap(), None);
    let blocks = indexed(&recorded());
    index.append(&blocks[..3]).unwrap();
    index.append(&blocks[1..]).unwrap();
    assert_eq!(index.range().unwrap(), Some((0, 5)));
    for IndexedBlock { summary, ids } in &blocks {
        let hash = summary.hash[..].try_into().unwrap();
        let location = Location {
            block: summary.number,
            envelope: None,
        };
        assert_eq!(index.find(&hash).unwrap(), Some(location));
        for (envelope, id) in ids {
            let location = Location {
                envelope: Some(*envelope),
                ..location
            };
            assert_eq!(index.find(id.as_bytes()).unwrap(), Some(location));
        }
    }
    assert!(blocks[1].ids.len() > 1);
    assert_eq!(index.find(&[7; 32]).unwrap(), None);
}

#[test]
fn blocks_are_filtered_by_content_and_paginated() {
    let (_folder, index) = new_index();
    let blocks = indexed(&recorded());
    index.append(&blocks).unwrap();
    let config = Filter {
        kind: Some("config".to_owned()),
        ..Filter::default()
    };
    let newest_first = blocks.iter().rev().map(|block| &block.summary);
    let expected = newest_first
        .filter(|block| block.is_config)
        .map(|block| block.number);
    let expected: Vec<u64> = expected.collect();
    assert!(expected.len() > 1 && expected.len() < blocks.len());
    let all = index.select(u64::MAX, &config, 50, 50).unwrap();
    assert_eq!(
        all.blocks.iter().map(|block| block.number).collect::<Vec<_>>(),
        expected
    );
    assert_eq!((all.searched, all.next), (5, None));

    let page = index.select(u64::MAX, &Filter::default(), 2, 50).unwrap();
    assert_eq!(page.next, Some(3));
    let rest = index.select(3, &Filter::default(), 50, 2).unwrap();
    assert_eq!((rest.blocks.len(), rest.next), (2, Some(1)));
}

#[test]
fn foreign_block_is_rejected_and_corrupt_file_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("index");
    std::fs::write(&path, "no index").unwrap();
    let index = TransactionIndex::open(&path).unwrap();
    let mut blocks = indexed(&recorded());
    index.append(&blocks[..2]).unwrap();
    blocks[2].summary.previous_hash = vec![1; 32];
    let refused = index.append(&blocks[2..]).unwrap_err();
    assert!(
        matches!(refused, IndexError::BrokenLink { number: 2 }),
        "{refused}"
    );
    index.clear().unwrap();
    index.append(&blocks[2..]).unwrap();
    assert_eq!(index.range().unwrap(), Some((2, 5)));
}

#[tokio::test]
async fn different_chain_replaces_index_but_broken_chain_does_not() {
    let (_folder, index) = new_index();
    let index = Arc::new(index);
    index.append(&indexed(&recorded())).unwrap();
    let reader = reader(Faults::default(), 9).await;
    let other = fill(&index, &reader, Some(8), |_| {}).await;
    assert!(matches!(other, Err(FillError::Emptied)), "{other:?}");
    fill(&index, &reader, Some(8), |_| {}).await.unwrap();
    assert_eq!(index.range().unwrap(), Some((0, 9)));

    let next = |number| SealedBlock::seal(&protos::block::next(BlockNumber(number), &[7; 32], vec![]));
    let broken = (0..3).map(|number| next(number).unwrap()).collect();
    let (_orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), "test", broken).await;
    let reader = connect(address).await;
    let (_folder, index) = new_index();
    let index = Arc::new(index);
    for _ in 0..2 {
        let broken = fill(&index, &reader, Some(2), |_| {}).await;
        let is_named = matches!(
            broken,
            Err(FillError::Index(IndexError::BrokenLink { number: 1 }))
        );
        assert!(is_named, "{broken:?}");
        assert_eq!(index.range().unwrap(), Some((0, 1)), "linked blocks are kept");
    }
}

/// Builds an unsigned envelope, as another client might send.
fn envelope(kind: i32, chaincode: &str) -> Bytes {
    let extension = ChaincodeHeaderExtension {
        chaincode_id: Some(ChaincodeId {
            name: chaincode.to_owned(),
            ..ChaincodeId::default()
        }),
    };
    let header = ChannelHeader {
        r#type: kind,
        extension: extension.encode_to_vec().into(),
        timestamp: Some(SystemTime::UNIX_EPOCH.into()),
        ..ChannelHeader::default()
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: header.encode_to_vec().into(),
            ..Header::default()
        }),
        ..Payload::default()
    };
    let envelope = Envelope {
        payload: payload.encode_to_vec().into(),
        ..Envelope::default()
    };
    envelope.encode_to_vec().into()
}

#[test]
fn hostile_blocks_produce_bounded_summaries() {
    let transaction = HeaderType::EndorserTransaction as i32;
    let mut entries: Vec<Bytes> = (100..1100).map(|kind| envelope(kind, "")).collect();
    entries.extend((0..1000).map(|number| envelope(transaction, &format!("{number}{}", "x".repeat(9000)))));
    entries.push(Bytes::from_static(b"no envelope"));
    let block = protos::block::next(BlockNumber(0), &[0; 32], entries);
    let (summary, ids) = BlockSummary::read(&SealedBlock::seal(&block).unwrap());
    assert_eq!((summary.envelopes, ids.len()), (2001, 0));
    assert_eq!(summary.types.values().sum::<u32>(), 2001);
    assert!(summary.encoded_len() < 20_000, "{}", summary.encoded_len());
}

async fn reader(faults: Faults, blocks: u64) -> BlockReader {
    let (_orderer, address) = FakeOrderer::start(faults, blocks, None).await;
    connect(address).await
}

#[tokio::test]
async fn index_fills_to_newest_block_and_resumes() {
    let folder = tempfile::tempdir().unwrap();
    let breaking = Faults {
        break_deliver_after: Some(30),
        ..Faults::default()
    };
    let reader = reader(breaking, 50).await;
    let index = Arc::new(open_for(&reader, folder.path()).await.unwrap());
    let broken = fill(&index, &reader, Some(49), |_| {}).await;
    assert!(matches!(broken, Err(FillError::Deliver(_))), "{broken:?}");
    assert_eq!(index.range().unwrap(), Some((0, 30)), "received blocks are kept");
    let mut progress = Vec::new();
    fill(&index, &reader, Some(49), |next| progress.push(next))
        .await
        .unwrap();
    assert_eq!(progress.last(), Some(&50));
    drop(index);
    // Another process may have the index open.
    let again = open_for(&reader, folder.path()).await.unwrap();
    let other = tokio::time::timeout(Duration::from_secs(10), open_for(&reader, folder.path())).await;
    assert_eq!(other.unwrap().unwrap().range().unwrap(), again.range().unwrap());
}

fn prefix(id: &[u8]) -> IdPrefix {
    hex::encode(id).parse().unwrap()
}

#[test]
fn prefixes_are_parsed_or_rejected_with_the_cause() {
    for text in ["3f2a9", " 0x3F2A9\r\n", "3f2a9…"] {
        assert_eq!(text.parse::<IdPrefix>().unwrap().to_string(), "3f2a9");
    }
    let base64 = format!("{}+/s=", "+/v7".repeat(10));
    for (text, character) in [
        (format!(r#""previous_hash": "{base64}","#), '"'),
        (format!("[{}]", "fb".repeat(32)), '['),
        (["FB"; 32].join(":"), ':'),
        (format!("{}\u{a0}", "fb".repeat(32)), '\u{a0}'),
    ] {
        assert_eq!(text.parse::<IdPrefix>(), Err(IdPrefixError::Character(character)));
    }
    for text in [
        base64.replace('+', "-").replace('/', "_"),
        base64,
        "FB".repeat(32),
    ] {
        assert_eq!(text.parse::<IdPrefix>().unwrap().to_string(), "fb".repeat(32));
    }
    assert!(r#""lot":7731"#.parse::<IdPrefix>().is_err());
    assert_eq!("3f2".parse::<IdPrefix>(), Err(IdPrefixError::Length(3)));
    assert_eq!("0".repeat(65).parse::<IdPrefix>(), Err(IdPrefixError::Length(65)));
    assert_eq!("3f2aO".parse::<IdPrefix>(), Err(IdPrefixError::Character('o')));
}

#[test]
fn prefix_lookup_needs_exactly_one_match_below_the_height() {
    let (_folder, index) = new_index();
    let mut blocks = indexed(&recorded()[..2]);
    blocks[0].summary.hash = [&[0xab, 0xcd, 0x10][..], &[0xff; 29]].concat();
    blocks[1].summary.previous_hash = blocks[0].summary.hash.clone();
    blocks[1].summary.hash = [&[0xab, 0xcd, 0x20][..], &[0; 29]].concat();
    index.append(&blocks).unwrap();
    let find = |text: &str, height| index.find_prefix(&text.parse().unwrap(), height).unwrap();
    let block = |block| {
        Lookup::Unique(Location {
            block,
            envelope: None,
        })
    };
    assert_eq!(find("abcd", 2), Lookup::Ambiguous);
    assert_eq!(find("abcd", 1), block(0));
    assert_eq!(find("abcd1", 2), block(0));
    assert_eq!(find("abcd2", 2), block(1));
    assert_eq!(find(&hex::encode(&blocks[1].summary.hash), 2), block(1));
    assert_eq!(find("abcd3", 2), Lookup::Missing);
}

#[test]
fn id_with_any_wrong_digit_is_missing() {
    let (_folder, index) = new_index();
    let blocks = indexed(&recorded());
    index.append(&blocks).unwrap();
    let (_, tx_id) = blocks.iter().flat_map(|block| &block.ids).next().unwrap();
    let find = |text: &str| index.find_prefix(&text.parse().unwrap(), u64::MAX).unwrap();
    for id in [hex::encode(&blocks[1].summary.hash), tx_id.to_string()] {
        assert!(matches!(find(&id), Lookup::Unique(_)));
        for at in 0..id.len() {
            let mut wrong = id.clone();
            wrong.replace_range(at..=at, if &id[at..=at] == "0" { "1" } else { "0" });
            assert_eq!(find(&wrong), Lookup::Missing, "digit {at}");
            assert_eq!(find(&wrong[..=at.max(15)]), Lookup::Missing, "digit {at}");
        }
    }
}

/// Creates a chain of `height` blocks. All such chains have the same genesis block.
fn chain(data: &'static str, height: u64) -> Vec<SealedBlock> {
    let seal = |number, previous: &[u8; 32], entries| {
        SealedBlock::seal(&protos::block::next(BlockNumber(number), previous, entries)).unwrap()
    };
    let mut blocks = vec![seal(0, &[0; 32], vec![])];
    for number in 1..height {
        blocks.push(seal(number, blocks.last().unwrap().hash(), vec![data.into()]));
    }
    blocks
}

#[tokio::test]
async fn replaced_chain_is_noticed_at_any_height() {
    let old = chain("old", 4);
    for height in 1..=5 {
        let (_folder, index) = new_index();
        let index = Arc::new(index);
        index.append(&indexed(&old)).unwrap();
        let new = chain("new", height);
        let (_orderer, address) =
            FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, new.clone()).await;
        let reached = catch_up(&index, &connect(address).await, |_, _| {}).await;
        assert_eq!(reached.unwrap(), height);
        let find = |block: &SealedBlock| index.find_prefix(&prefix(block.hash()), height).unwrap();
        assert!(
            old[1..].iter().all(|block| find(block) == Lookup::Missing),
            "{height}"
        );
        assert!(
            new.iter().all(|block| matches!(find(block), Lookup::Unique(_))),
            "{height}"
        );
    }
}

#[tokio::test]
async fn lagging_node_does_not_empty_the_index() {
    let (_folder, index) = new_index();
    let index = Arc::new(index);
    index.append(&indexed(&chain("old", 4))).unwrap();
    let (_orderer, address) =
        FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain("old", 2)).await;
    assert_eq!(
        catch_up(&index, &connect(address).await, |_, _| {})
            .await
            .unwrap(),
        2
    );
    assert_eq!(index.range().unwrap(), Some((0, 4)));
    let diverged = index.append(&indexed(&chain("new", 2))).unwrap_err();
    assert!(
        matches!(diverged, IndexError::Diverged { number: 1 }),
        "{diverged}"
    );
}
