//! Follows and proves transactions through an orderer that serves a signed chain.

use std::net::SocketAddr;
use std::path::Path;

use fakeorderer::{FakeOrderer, Faults, SignedChain};
use prost::Message as _;
use protos::SealedBlock;
use protos::wire::common::Envelope;

use super::cases::{hello, raft, transaction, with};
use super::vectors;
use crate::connection_file::{IdentityFiles, OrdererAddresses};
use crate::proof::verify;
use crate::{Client, ConnectionFile, Error, Options, Start};

/// Starts an orderer that, like Fabric's, signs no statements.
async fn orderer(blocks: &[SealedBlock]) -> SocketAddr {
    FakeOrderer::start_with_blocks(Faults::default(), SignedChain::CHANNEL, blocks.to_vec())
        .await
        .1
}

async fn client(blocks: &[SealedBlock], genesis: Option<&Path>) -> Client {
    client_of(&[orderer(blocks).await], genesis).allow_whole_block_proofs()
}

fn client_of(addresses: &[SocketAddr], genesis: Option<&Path>) -> Client {
    let listed = |address: &SocketAddr| OrdererAddresses {
        address: address.to_string(),
        ..OrdererAddresses::default()
    };
    let file = ConnectionFile {
        channel: SignedChain::CHANNEL.to_owned(),
        genesis: genesis.map(Path::to_owned),
        identity: IdentityFiles {
            msp_id: "Org1MSP".to_owned(),
            msp: vectors().join("ecdsa/crypto/peerOrganizations/org1.vec.test/users/User1@org1.vec.test/msp"),
        },
        identities: Vec::new(),
        tls: None,
        admin_tls: None,
        operations_tls: None,
        orderers: addresses.iter().map(listed).collect(),
    };
    Client::new(&file, Options::default())
        .unwrap()
        .listed_orderers_only()
}

#[tokio::test]
async fn follow_names_only_validated_signers() {
    let mut copy = Envelope::decode(hello()).unwrap();
    copy.signature = "forged".into();
    let impostor = transaction("admin-org2", SignedChain::CHANNEL);
    let entries = [
        copy.encode_to_vec().into(),
        impostor,
        transaction("admin-org1", "other"),
        hello(),
        hello(),
    ];
    let plain = entries.into_iter().fold(raft(1), with).with_data(1, "unsigned");
    let migrated = with(
        plain.clone().migrated(),
        transaction("expired", SignedChain::CHANNEL),
    );
    let folder = tempfile::tempdir().unwrap();
    let genesis = folder.path().join("genesis.block");
    std::fs::write(&genesis, plain.blocks[0].bytes()).unwrap();
    // Block 5 repeats block 4, whereas block 1 only has its ID.
    let named = [(1, ""), (2, ""), (3, ""), (4, "Org1MSP"), (8, "Org1MSP")];
    for (chain, genesis) in [
        (&plain, None),
        (&plain, Some(&*genesis)),
        (&migrated, Some(&*genesis)),
    ] {
        for first in [0, 1, 4] {
            let client = client(&chain.blocks, genesis).await;
            let mut transactions = client.follow(Start::Block(first)).await.unwrap();
            let range = first..chain.blocks.len() as u64;
            for (block, msp_id) in named.into_iter().filter(|(block, _)| range.contains(block)) {
                let (mut found, mut details) = transactions.next_with_details().await.unwrap().unwrap();
                if found.data == "unsigned" {
                    (found, details) = transactions.next_with_details().await.unwrap().unwrap();
                }
                assert_eq!((found.block, &*found.msp_id), (block, msp_id));
                assert_eq!(details.signer.map_or_default(|signer| signer.msp_id), msp_id);
                assert!(details.time.is_some());
            }
        }
    }
}

#[tokio::test]
async fn proof_from_a_later_config_covers_earlier_and_later_blocks() {
    let chain = with(with(raft(1), hello()).migrated(), hello());
    let client = client(&chain.blocks, None).await;
    for block in [1, 3] {
        let proof = client.proof_from_config(2, block, 0).await.unwrap();
        assert_eq!(verify(&proof.bytes, chain.blocks[2].hash()).unwrap().block, block);
        assert!(proof.bytes.len() < client.proof(block, 0).await.unwrap().bytes.len());
    }
    for config in [1, 4] {
        let refused = client.proof_from_config(config, 1, 0).await;
        assert!(matches!(refused, Err(Error::Refused { .. })), "{refused:?}");
    }
}

#[tokio::test]
async fn channel_of_three_consenters_gives_a_proof_that_is_not_bft() {
    let chain = with(raft(1).bft_founded_by(3), hello());
    let proof = client(&chain.blocks, None).await.proof(1, 0).await.unwrap();
    assert!(!proof.proven.is_bft);
}

#[tokio::test]
async fn unreachable_orderer_does_not_disclose_the_block() {
    let chain = with(raft(1), hello());
    let (first, second) = (orderer(&chain.blocks).await, orderer(&chain.blocks).await);
    let client = client_of(&[first, second], None);
    assert!(matches!(
        client.proof(1, 0).await,
        Err(Error::WholeBlock { block: 1 })
    ));
    let proof = client.allow_whole_block_proofs().proof(1, 0).await.unwrap();
    assert!(proof.proven.discloses_block);
    // Reserves a port that refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let client = client_of(&[first, second, socket.local_addr().unwrap()], None);
    let error = client.proof(1, 0).await.err();
    assert!(matches!(error, Some(Error::Unavailable { .. })), "{error:?}");
}
