//! Proofs that the SDK makes from a chain, and the export of chains for the Python and Node.js packages.

use std::path::Path;

use fakeorderer::{FakeOrderer, Faults};
use protos::SealedBlock;
use sdk::connection_file::{IdentityFiles, OrdererAddresses};
use sdk::proof::Proof;
use sdk::{Client, ConnectionFile, Options};
use serde_json::json;

use crate::consortium::{CHANNEL, Consortium, transaction};

/// Returns a verified proof for the victim's transaction in block `number`.
pub(crate) async fn prove(consortium: &Consortium, blocks: &[SealedBlock], number: u64) -> Proof {
    let (_, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks.to_vec()).await;
    let genesis = consortium.folder.path().join("genesis.block");
    std::fs::write(&genesis, blocks[0].bytes()).unwrap();
    let victim = consortium.victim();
    let file = ConnectionFile {
        channel: CHANNEL.to_owned(),
        genesis: Some(genesis),
        identity: IdentityFiles {
            msp_id: victim.msp_id.clone(),
            msp: victim.paths.user_msp(&victim.paths.admin_name()),
        },
        identities: Vec::new(),
        tls: None,
        admin_tls: None,
        operations_tls: None,
        orderers: vec![OrdererAddresses {
            address: address.to_string(),
            ..OrdererAddresses::default()
        }],
    };
    let client = Client::new(&file, Options::default())
        .unwrap()
        .listed_orderers_only()
        .allow_whole_block_proofs();
    let proof = client
        .proof(number, 0)
        .await
        .expect("the SDK should make and verify a proof");
    assert_eq!(proof.proven.genesis_hash, *blocks[0].hash());
    assert_eq!(proof.proven.signer.msp_id, victim.msp_id);
    let chain_bytes: usize = blocks.iter().map(|block| block.bytes().len()).sum();
    assert!(
        proof.bytes.len() <= chain_bytes,
        "the proof is larger than the chain"
    );
    proof
}

/// Writes the input of `tests/interop/lib/administrator.py`. The first proof ends at the faulty organisation's config.
pub(crate) fn export(file: &Path, consortium: &Consortium, blocks: &[SealedBlock], proofs: &[Proof]) {
    let valid = consortium
        .correct
        .iter()
        .map(|org| (&org.user, org.msp_id.as_str()));
    let forged = consortium.forgeries.iter().map(|(_, forgery)| (forgery, ""));
    let envelopes = valid
        .chain(forged)
        .map(|(creator, signer)| json!({"bytes": hex::encode(transaction(creator)), "signer": signer}));
    let describe = |Proof { bytes, proven, .. }: &Proof| {
        json!({
            "bytes": hex::encode(bytes),
            "block": proven.block,
            "signer": proven.signer.msp_id,
            "config": proven.config_block,
        })
    };
    let case = json!({
        "blocks": blocks.iter().map(|block| hex::encode(block.bytes())).collect::<Vec<_>>(),
        "proofs": proofs.iter().map(describe).collect::<Vec<_>>(),
        "envelopes": envelopes.collect::<Vec<_>>(),
    });
    std::fs::write(file, case.to_string()).unwrap();
}
