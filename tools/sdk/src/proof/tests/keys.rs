//! Builds proofs of BFT channels whose consenters are few or revoked (`docs/spec/proofs.md` §4).

use std::time::SystemTime;

use bytes::Bytes;
use client::config_edit::msp::revoke;
use client::crypto::revocation::RevocationList;
use fakeorderer::SignedChain;
use identity::{Certificate, Msp, MspLevel};
use prost::Message as _;
use protos::block;
use protos::wire::common::IdentifierHeader;
use protos::wire::msp::{FabricMspConfig, MspConfig, SerializedIdentity};
use serde_json::Value;

use super::cases::{consenter, hello, raft, stated, whole, with};
use super::{genesis, vectors};
use crate::proof::format::{ProofFile, Signature};
use crate::proof::{ProofError, verify};

fn four() -> SignedChain {
    with(raft(1).bft_from_genesis(), hello())
}

fn stated_by(chain: &SignedChain, numbers: &[u32]) -> ProofFile {
    stated(chain, &numbers.iter().copied().map(consenter).collect::<Vec<_>>())
}

/// Returns a chain whose last config revokes consenter 4.
fn with_revocation() -> SignedChain {
    let ca = vectors().join("ecdsa/crypto/ordererOrganizations/ord.vec.test/ca");
    let pem = SerializedIdentity::decode(consenter(4).serialized().clone())
        .unwrap()
        .id_bytes;
    let list = RevocationList::issue(&ca, &Certificate::from_pem(&pem).unwrap(), SystemTime::now());
    let (mut chain, list) = (four(), list.unwrap().to_pem().into());
    chain.update(|config| *config = revoke(config.clone(), "OrdererOrg", &list).unwrap());
    chain
}

/// Returns each proof, and whether it is BFT.
pub(super) fn valid() -> Vec<(&'static str, ProofFile, bool)> {
    let three = four().with_consenters(3);
    let four_again = three.clone().with_consenters(4);
    let sole = with(raft(1).bft_founded_by(1), hello());
    vec![
        ("keys-sole-block", whole(&sole.blocks, 0), false),
        ("keys-one-of-three", stated_by(&three, &[1]), false),
        ("keys-all-of-three", stated_by(&three, &[1, 2, 3]), false),
        ("keys-config-block-of-three", whole(&four_again.blocks, 0), false),
        ("keys-four-again", stated_by(&four_again, &[1, 4]), true),
        (
            "keys-beside-revoked",
            stated_by(&with_revocation(), &[1, 2]),
            true,
        ),
    ]
}

/// Returns each forgery with a part of the expected error.
pub(super) fn forged() -> Vec<(&'static str, ProofFile, &'static str)> {
    let statement = stated_by(&with_revocation(), &[1, 4]);
    vec![
        (
            "keys-revoked-statement",
            statement,
            "a signature of the statement",
        ),
        (
            "keys-revoked-block",
            with_block_of_revoked(),
            "signatures on block 3",
        ),
    ]
}

/// The revoked consenter completes the quorum.
fn with_block_of_revoked() -> ProofFile {
    let blocks = with_revocation().with_data(1, "later").blocks;
    let mut file = whole(&blocks, 0);
    let whole = file.whole_block.as_mut().unwrap();
    let named = IdentifierHeader {
        identifier: 4,
        ..IdentifierHeader::default()
    };
    let named = named.encode_to_vec();
    let signed = block::signed_bytes(&whole.value, &named, blocks[3].header());
    whole.signatures[2] = Signature {
        value: consenter(4).sign(&signed).into(),
        signer: named.into(),
        time: 0,
    };
    file
}

#[test]
fn proof_is_bft_only_under_four_or_more_consenters() {
    for (name, file, is_bft) in valid() {
        let proven = verify(&file.to_bytes(), &genesis(&file)).expect(name);
        let expected = (!is_bft).then_some(ProofError::NotBft);
        assert_eq!(proven.require_bft().err(), expected, "{name}");
    }
}

#[test]
fn revocation_vectors_keep_their_verdicts() {
    let cases = std::fs::read(vectors().join("revocations/cases.json")).unwrap();
    for case in serde_json::from_slice::<Vec<Value>>(&cases).unwrap() {
        let pem = |name: &str| Bytes::from(case[name].as_str().unwrap().to_owned());
        for list in case["lists"].as_array().unwrap() {
            let settings = FabricMspConfig {
                name: "A".to_owned(),
                root_certs: vec![pem("ca")],
                revocation_list: vec![hex::decode(list["der"].as_str().unwrap()).unwrap().into()],
                ..FabricMspConfig::default()
            };
            let config = MspConfig {
                config: settings.encode_to_vec().into(),
                ..MspConfig::default()
            };
            let msp = Msp::new(&config, MspLevel::V1_3).unwrap();
            let revokes = msp.revokes(&Certificate::from_pem(&pem("certificate")).unwrap());
            assert_eq!(revokes, list["revokes"], "{}: {}", case["key"], list["what"]);
        }
    }
}
