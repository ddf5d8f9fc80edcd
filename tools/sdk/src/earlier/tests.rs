use std::time::SystemTime;

use bytes::Bytes;
use protos::wire::common::HeaderType;
use serde::Deserialize;
use tempfile::TempDir;

use super::*;
use crate::envelope::EnvelopeSigner;
use crate::fake_orderer::{FakeOrderer, Faults, connection_file};
use crate::{Client, Options, Start};

#[derive(Deserialize)]
struct Case {
    name: String,
    blocks: Vec<Vec<String>>,
    start: Vec<usize>,
    pruned_below: u64,
    unread_below: u64,
    returns: Vec<String>,
}

/// Signs `NAME` or `NAME@HEIGHT`.
fn entry(signer: &EnvelopeSigner, text: &str) -> Bytes {
    let mut nonce = match text.split_once('@') {
        Some((_, height)) => [b"OTN1", &height.parse::<u64>().unwrap().to_be_bytes()[..]].concat(),
        None => Vec::new(),
    };
    nonce.extend(text.bytes());
    nonce.resize(24, 0);
    let (data, nonce) = (text.to_owned().into(), nonce.try_into().unwrap());
    signer
        .sign(HeaderType::Message, data, nonce, SystemTime::UNIX_EPOCH)
        .bytes
}

async fn serving(blocks: &[Vec<String>], pruned_below: u64) -> (Arc<FakeOrderer>, Client, TempDir) {
    let faults = Faults {
        pruned_below: Some(pruned_below),
        ..Faults::default()
    };
    let (orderer, address) = FakeOrderer::start(faults, 1, None).await;
    let folder = tempfile::tempdir().unwrap();
    let client = Client::new(&connection_file(folder.path(), address), Options::default()).unwrap();
    for block in blocks {
        orderer.append(block.iter().map(|text| entry(client.signer(), text)).collect());
    }
    (orderer, client, folder)
}

#[tokio::test]
async fn shared_cases_return_each_transaction_once() {
    let cases = include_str!("../../../../tests/vectors/reading/repeats.json");
    for mut case in serde_json::from_str::<Vec<Case>>(cases).unwrap() {
        let end = format!("end@{}", case.blocks.len() + 1);
        case.blocks.push(vec![end.clone()]);
        let (orderer, client, _folder) = serving(&case.blocks, case.pruned_below).await;
        let start = match case.start[..] {
            [block, index] => {
                let position =
                    CursorPosition::new(client.signer().channel(), &orderer.blocks()[block], index);
                Start::after(&position.to_string()).unwrap()
            }
            _ => Start::Block(case.start[0] as u64),
        };
        let mut transactions = client.follow(start).await.unwrap();
        for expected in case.returns.iter().chain([&end]) {
            let data = transactions.next().await.unwrap().unwrap().data;
            assert_eq!(data, *expected, "{}", case.name);
        }
        let filter = transactions.filter.unwrap();
        if case.unread_below > 0 {
            assert!(!filter.window.is_complete(), "{}", case.name);
            let is_needed = |block: &u64| *block >= case.unread_below;
            assert!(filter.searched.spans.keys().all(is_needed), "{}", case.name);
        }
    }
}

fn keys(number: usize, height: u64) -> Keys {
    let own = (number as u128).to_be_bytes();
    Keys {
        own,
        signed: own,
        height: Some(height),
    }
}

#[tokio::test]
async fn repeat_beyond_the_window_is_found_at_its_height() {
    let (orderer, client, _folder) = serving(&[vec!["a@1".to_owned()], vec!["b@2".to_owned()]], 0).await;
    let channel = client.channel().await;
    let block = orderer.blocks().remove(1);
    let mut position = CursorPosition::new(client.signer().channel(), &block, 0);
    let (_, first) = reread::keys(OpenedBlock::new(block)).next().unwrap();
    let mut filter = Filter::new(1, None);
    assert!(filter.is_new(&channel, first, &position, false).await.unwrap());
    position.block = 2;
    for number in 0..WINDOW {
        assert!(
            filter
                .is_new(&channel, keys(number, 2), &position, false)
                .await
                .unwrap()
        );
    }
    position.block = 3;
    assert!(!filter.window.has(&first));
    assert!(!filter.is_new(&channel, first, &position, false).await.unwrap());
    assert!(
        filter
            .is_new(&channel, keys(WINDOW, 1), &position, false)
            .await
            .unwrap()
    );
}

#[tokio::test]
async fn heights_in_any_order_read_each_block_once() {
    let blocks = ["a@1", "b@2", "c@3", "d@4"].map(|text| vec![text.to_owned()]);
    let (_orderer, client, _folder) = serving(&blocks, 0).await;
    let (channel, mut searched) = (client.channel().await, Searched::default());
    for (height, blocks_read) in [(4, 1), (3, 2), (4, 2), (1, 4), (2, 4)] {
        let finding = searched.search(&channel, &keys(0, height), height..5).await;
        assert_eq!(finding.unwrap(), Finding::NoCopy);
        assert_eq!(searched.size, blocks_read * ENTRY_BYTES_MIN as u64);
    }
}

#[test]
fn search_limit_counts_from_the_stated_height() {
    let span = |block, size| (block, Span { end: block + 1, size });
    let mut searched = Searched {
        spans: [span(5, 1), span(6, READ_BYTES_MAX - 1)].into(),
        ..Searched::default()
    };
    assert_eq!(searched.finding(&keys(0, 5), &(5..9)), Some(Finding::Unknown));
    assert_eq!(searched.finding(&keys(0, 6), &(6..9)), None);
    assert_eq!(searched.finding(&keys(0, 5), &(5..7)), Some(Finding::NoCopy));
}
