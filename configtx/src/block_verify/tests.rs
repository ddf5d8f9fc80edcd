use std::path::PathBuf;

use bytes::Bytes;
use identity::SigningIdentity;
use proptest::prelude::*;
use protos::wire::common::{
    BlockMetadata, ConfigValue, IdentifierHeader, MetadataSignature, SignatureHeader,
};
use serde::Deserialize;

use super::*;
use crate::bft;

fn vectors() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../tests/vectors")
}

fn block(path: &str) -> Block {
    Block::decode(&std::fs::read(vectors().join(path)).unwrap()[..]).unwrap()
}

fn bundle(path: &str) -> Bundle {
    Bundle::from_block(&block(path)).unwrap()
}

/// Returns the signing identity of the first node in the test vectors, as a member of `msp_id`.
fn first_node(msp_id: &str) -> SigningIdentity {
    node(1, msp_id)
}

fn node(number: u32, msp_id: &str) -> SigningIdentity {
    let name = format!("o{number}.ord.vec.test");
    let folder = format!("ecdsa/crypto/ordererOrganizations/ord.vec.test/orderers/{name}/msp");
    let file = |name: &str| std::fs::read_to_string(vectors().join(&folder).join(name)).unwrap();
    let certificate = file(&format!("signcerts/{name}-cert.pem"));
    SigningIdentity::new(msp_id, &certificate, &file("keystore/priv_sk")).unwrap()
}

#[test]
fn only_nodes_of_channel_organisations_may_sign_blocks() {
    let bundle = bundle("ecdsa/blocks/raft-three.block");
    assert_eq!(accepts_signer(&bundle, &first_node("OrdererMSP")), Ok(()));
    let refused = accepts_signer(&bundle, &first_node("OtherMSP")).unwrap_err();
    assert!(refused.to_string().contains(BLOCK_VALIDATION_PATH), "{refused}");
}

#[derive(Deserialize)]
struct SignatureCase {
    id: String,
    file: String,
    channel_config_from: String,
    signatures_valid: bool,
}

#[test]
fn block_signature_results_match_fabric() {
    for set in ["ecdsa", "ed25519"] {
        let cases = std::fs::read(vectors().join(set).join("blocksigs/cases.json")).unwrap();
        let cases: Vec<SignatureCase> = serde_json::from_slice(&cases).unwrap();
        assert!(cases.len() > 10);
        for case in cases {
            let bundle = bundle(&format!("{set}/{}", case.channel_config_from));
            let block = block(&format!("{set}/{}", case.file));
            let verdict = verify_signatures(&block, &bundle);
            assert_eq!(
                verdict.is_ok(),
                case.signatures_valid,
                "{set} {}: {verdict:?}",
                case.id
            );
        }
    }
}

/// Lists every chain in the test vectors by set, channel and node, with its number of blocks.
fn chains() -> impl Iterator<Item = (String, u64)> {
    let node = |set: &'static str, channel: &'static str, nodes: u32, blocks: u64| {
        (1..=nodes).map(move |node| (format!("{set}/chain/{channel}/o{node}"), blocks))
    };
    node("ecdsa", "raft-three", 3, 5)
        .chain(node("ecdsa", "bft-four", 4, 4))
        .chain(node("ecdsa", "raft-one", 1, 2))
        .chain(node("ed25519", "raft-three", 3, 5))
        .chain(node("ed25519", "raft-one", 1, 2))
}

#[test]
fn chains_of_live_orderers_verify_block_by_block() {
    for (chain, blocks) in chains() {
        let mut previous = block(&format!("{chain}-000.block"));
        let mut bundle = Bundle::from_block(&previous).unwrap();
        for number in 1..blocks {
            let next = block(&format!("{chain}-{number:03}.block"));
            verify_block(previous.header.as_ref().unwrap(), &next, &bundle)
                .unwrap_or_else(|error| panic!("{chain} {number}: {error}"));
            if block::is_config_block(&next) {
                bundle = Bundle::from_block(&next).unwrap();
            }
            previous = next;
        }
    }
}

#[test]
fn config_after_bft_migration_verifies_against_earlier_policy() {
    let raft = bundle("ecdsa/blocks/raft-three.block");
    let blocks = (1..4).map(|number| block(&format!("ecdsa/chain/bft-four/o1-00{number}.block")));
    let mut later = blocks.into_iter().find(block::is_config_block).unwrap();
    assert!(verify_signatures(&later, &raft).is_err());
    assert_eq!(verify_later_config(&later, &raft), Ok(()));
    rewrite_slot(&mut later, |slot| slot.signatures.clear());
    assert!(verify_later_config(&later, &raft).is_err());
}

/// Applies `change` to block 1 of a Raft chain, and verifies the result against block 0.
fn changed(change: impl FnOnce(&mut Block)) -> BlockVerifyError {
    let genesis = block("ecdsa/chain/raft-three/o1-000.block");
    let mut next = block("ecdsa/chain/raft-three/o1-001.block");
    change(&mut next);
    let bundle = Bundle::from_block(&genesis).unwrap();
    verify_block(genesis.header.as_ref().unwrap(), &next, &bundle).unwrap_err()
}

fn rewrite_slot(block: &mut Block, change: impl FnOnce(&mut Metadata)) {
    let slots = &mut block.metadata.as_mut().unwrap().metadata;
    let mut slot = Metadata::decode(slots[SLOT_SIGNATURES].clone()).unwrap();
    change(&mut slot);
    slots[SLOT_SIGNATURES] = slot.encode_to_vec().into();
}

#[test]
fn block_with_broken_link_is_rejected() {
    let number = BlockNumber(1);
    assert_eq!(changed(|b| b.header = None), BlockVerifyError::NoHeader);
    assert_eq!(
        changed(|b| b.header.as_mut().unwrap().number = 2),
        BlockVerifyError::Number {
            expected: number,
            found: BlockNumber(2)
        }
    );
    assert_eq!(
        changed(|b| b.header.as_mut().unwrap().previous_hash = Bytes::new()),
        BlockVerifyError::PreviousHash { number }
    );
}

#[test]
fn block_with_modified_content_is_rejected() {
    let number = BlockNumber(1);
    assert_eq!(
        changed(|b| b.metadata = Some(BlockMetadata::default())),
        BlockVerifyError::MetadataSlots { number, found: 0 }
    );
    assert_eq!(
        changed(|b| b.metadata.as_mut().unwrap().metadata.truncate(3)),
        BlockVerifyError::MetadataSlots { number, found: 3 }
    );
    assert_eq!(
        changed(|b| b.data = None),
        BlockVerifyError::Data {
            number,
            source: IllFormed::Empty
        }
    );
    assert!(matches!(
        changed(|b| b.data.as_mut().unwrap().data.push(Bytes::new())),
        BlockVerifyError::Data { .. }
    ));
    assert_eq!(
        changed(|b| drop(b.data.as_mut().unwrap().data.pop())),
        BlockVerifyError::DataHash { number }
    );
}

#[test]
fn block_without_valid_signatures_is_rejected() {
    let broken = Bytes::from_static(&[0xff]);
    assert!(matches!(
        changed(|b| b.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = broken.clone()),
        BlockVerifyError::Metadata { .. }
    ));
    assert!(matches!(
        changed(|b| rewrite_slot(b, |slot| slot.signatures[0].signature_header = broken.clone())),
        BlockVerifyError::SignatureHeader { index: 0, .. }
    ));
    assert!(matches!(
        changed(|b| rewrite_slot(b, |slot| slot.signatures.clear())),
        BlockVerifyError::Signatures { .. }
    ));
}

#[test]
fn block_is_refused_only_above_64_signatures() {
    let bundle = bundle("ecdsa/blocks/bft-four.block");
    let verify = |count| {
        let mut block = block("ecdsa/blocksigs/bft-three.block");
        rewrite_slot(&mut block, |slot| {
            slot.signatures.resize(count, slot.signatures[0].clone());
        });
        verify_signatures(&block, &bundle)
            .map(drop)
            .map_err(|error| error.to_string())
    };
    assert_eq!(verify(64), Ok(()));
    assert!(verify(65).unwrap_err().contains("limit of 64"));
}

#[test]
fn both_kinds_of_header_may_sign_one_bft_block() {
    let mut block = block("ecdsa/blocksigs/bft-three.block");
    let bundle = bundle("ecdsa/blocks/bft-four.block");
    let node = first_node("OrdererMSP");
    let header = block.header.clone().unwrap();
    rewrite_slot(&mut block, |slot| {
        let own_header = SignatureHeader {
            creator: node.serialized().clone(),
            nonce: Bytes::from_static(&[1; 24]),
        };
        let own_header = own_header.encode_to_vec();
        let signature = node.sign(&block::signed_bytes(&slot.value, &own_header, &header));
        let first = &mut slot.signatures[0];
        let named = IdentifierHeader::decode(first.identifier_header.clone()).unwrap();
        assert_eq!(named.identifier, 1, "the signature of o1 is replaced");
        *first = MetadataSignature {
            signature_header: own_header.into(),
            signature: signature.into(),
            identifier_header: Bytes::new(),
        };
    });
    assert_eq!(verify_signatures(&block, &bundle), Ok(()));
}

#[test]
fn block_with_excess_signatures_is_rejected() {
    let bundle = bundle("ecdsa/blocks/bft-four.block");
    let mut taken = Vec::new();
    for count in [1_000, 2_000, 4_000] {
        // Appended after a valid quorum, so that the first list satisfies the policy and the test stays short.
        let mut block = block("ecdsa/blocksigs/bft-three.block");
        let mut views = Vec::new();
        rewrite_slot(&mut block, |slot| {
            views.resize(slot.signatures.len(), None);
            for view in 0..count {
                let named = IdentifierHeader {
                    identifier: 1,
                    nonce: bft::nonce(view, 1).to_vec().into(),
                };
                let for_view = MetadataSignature {
                    identifier_header: named.encode_to_vec().into(),
                    ..MetadataSignature::default()
                };
                slot.signatures.extend([for_view, MetadataSignature::default()]);
                views.extend([Some(view), None]);
            }
        });
        if verify_signatures(&block, &bundle).is_ok() {
            let index_count: usize = bft::proof_sets(&views).iter().map(Vec::len).sum();
            taken.push(format!(
                "{} signatures, a block of {} bytes, lists of {} bytes",
                views.len(),
                block.encoded_len(),
                index_count * size_of::<usize>()
            ));
        }
    }
    assert!(taken.is_empty(), "verified to the end: {taken:#?}");
}

#[test]
fn signatures_of_different_views_do_not_prove_a_block_together() {
    let bundle = bundle("ecdsa/blocks/bft-four.block");
    let verdict = |views: [u64; 3]| {
        let mut block = block("ecdsa/blocksigs/bft-three.block");
        let header = block.header.clone().unwrap();
        rewrite_slot(&mut block, |slot| {
            let signatures = (1..).zip(views).map(|(identifier, view)| {
                let named = IdentifierHeader {
                    identifier,
                    nonce: bft::nonce(view, 1).to_vec().into(),
                };
                let named = Bytes::from(named.encode_to_vec());
                let signed = block::signed_bytes(&slot.value, &named, &header);
                MetadataSignature {
                    signature_header: Bytes::new(),
                    signature: node(identifier, "OrdererMSP").sign(&signed).into(),
                    identifier_header: named,
                }
            });
            slot.signatures = signatures.collect();
        });
        verify_signatures(&block, &bundle)
    };
    assert_eq!(verdict([4, 4, 4]), Ok(()));
    assert!(matches!(
        verdict([4, 3, 4]),
        Err(BlockVerifyError::Signatures { .. })
    ));
}

#[test]
fn consenter_metadata_moved_into_signature_headers_is_rejected() {
    for chain in ["bft-four", "raft-three"] {
        let bundle = bundle(&format!("ecdsa/chain/{chain}/o1-000.block"));
        let mut block = block(&format!("ecdsa/chain/{chain}/o1-001.block"));
        rewrite_slot(&mut block, |slot| {
            let kept = block::orderer_metadata_value(BlockNumber::GENESIS, Bytes::new());
            let moved = slot.value.split_off(kept.len());
            assert!(slot.value == kept && !moved.is_empty());
            for one in &mut slot.signatures {
                for header in [&mut one.identifier_header, &mut one.signature_header] {
                    if !header.is_empty() {
                        *header = [&moved[..], header].concat().into();
                    }
                }
            }
        });
        let error = verify_signatures(&block, &bundle).unwrap_err();
        assert!(matches!(error, BlockVerifyError::Signatures { .. }), "{error}");
    }
}

#[test]
fn excess_signatures_are_rejected_before_they_are_decoded() {
    let error = changed(|block| {
        let undecodable = [0x12, 0x02, 0x08, 0x01].repeat(1000);
        block.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = undecodable.into();
    });
    assert!(error.to_string().contains("1000 signatures"), "{error}");
}

/// Returns the config of a Raft channel with capability `V3_0`, plus an `Orderers` value in which `count` IDs refer to
/// node 1.
fn raft_with_consenters(count: u32) -> Bundle {
    let first = bundle("ecdsa/blocks/bft-four.block").orderer().consenters[0].clone();
    let consenter_mapping = (1..=count).map(|id| Consenter { id, ..first.clone() }).collect();
    let value = ConfigValue {
        value: Orderers { consenter_mapping }.encode_to_vec().into(),
        ..ConfigValue::default()
    };
    let raft = bundle("ecdsa/blocks/raft-three.block");
    let mut config = raft.config().clone();
    let orderer = config.channel_group.as_mut().unwrap().groups.get_mut(ORDERER);
    orderer.unwrap().values.insert(ORDERERS.to_owned(), value);
    Bundle::new(raft.channel_id().clone(), config).unwrap()
}

/// Returns a signature by node 1 that identifies the node by its certificate.
fn signature_by_certificate(value: &[u8], header: &BlockHeader) -> MetadataSignature {
    let node = first_node("OrdererMSP");
    let (creator, nonce) = (node.serialized().clone(), Bytes::from_static(b"nonce"));
    block::signature(value, header, creator, nonce, |bytes| node.sign(bytes).into())
}

#[test]
fn capability_v3_allows_signer_ids_without_bft() {
    let block = block("ecdsa/blocksigs/bft-three.block");
    assert_eq!(verify_signatures(&block, &raft_with_consenters(1)), Ok(()));
}

#[test]
fn large_channel_allows_four_signatures_per_consenter() {
    let mut block = block("ecdsa/blocksigs/bft-three.block");
    rewrite_slot(&mut block, |slot| {
        slot.signatures.resize(81, MetadataSignature::default());
    });
    let error = verify_signatures(&block, &raft_with_consenters(20)).unwrap_err();
    assert!(error.to_string().contains("limit of 80"), "{error}");
}

#[test]
fn consenter_that_signed_twice_keeps_signature_with_id() {
    let mut block = block("ecdsa/blocksigs/bft-three.block");
    let (header, original) = (
        block.header.clone().unwrap(),
        block::metadata(&block, SLOT_SIGNATURES),
    );
    rewrite_slot(&mut block, |slot| {
        slot.signatures
            .insert(0, signature_by_certificate(&slot.value, &header));
    });
    let proof = proving_signatures(&block, &bundle("ecdsa/blocks/bft-four.block"));
    assert_eq!(proof.unwrap(), original.unwrap());
}

#[test]
fn identifier_header_with_signature_header_is_ignored_and_dropped() {
    let mut block = block("ecdsa/chain/raft-three/o1-001.block");
    let original = block::metadata(&block, SLOT_SIGNATURES).unwrap();
    rewrite_slot(&mut block, |slot| {
        slot.signatures[0].identifier_header = Bytes::from_static(&[0xff]);
    });
    assert_eq!(proving_signatures(&block, &raft_with_consenters(1)), Ok(original));
}

#[test]
fn header_must_be_canonical_only_without_consenter_metadata() {
    let (bundle, node) = (raft_with_consenters(1), first_node("OrdererMSP"));
    let unknown_field = [0x78, 0x01];
    for (metadata, suffix, counts) in [
        ("", &[][..], true),
        ("", &unknown_field, false),
        ("m", &unknown_field, true),
    ] {
        let mut block = block("ecdsa/blocksigs/bft-three.block");
        let value = block::orderer_metadata_value(BlockNumber::GENESIS, metadata.into());
        let header = IdentifierHeader {
            identifier: 1,
            nonce: Bytes::new(),
        };
        let header = [&header.encode_to_vec(), suffix].concat();
        let signed = block::signed_bytes(&value, &header, block.header.as_ref().unwrap());
        let signature = MetadataSignature {
            signature_header: Bytes::new(),
            signature: node.sign(&signed).into(),
            identifier_header: header.into(),
        };
        block::set_signatures(&mut block, BlockNumber::GENESIS, value, vec![signature]);
        assert_eq!(
            verify_signatures(&block, &bundle).is_ok(),
            counts,
            "{metadata:?}, {suffix:?}"
        );
    }
}

#[test]
fn raft_block_without_surplus_signatures_keeps_its_encoding() {
    let mut block = block("ecdsa/chain/raft-three/o1-001.block");
    let unknown_field = [0x78, 0x01];
    let slot = &mut block.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES];
    *slot = [&slot[..], &unknown_field].concat().into();
    let bytes = [&block.encode_to_vec()[..], &unknown_field].concat();
    let received = SealedBlock::from_bytes(bytes.into()).unwrap();
    let proof = proving_signatures(&block, &bundle("ecdsa/blocks/raft-three.block")).unwrap();
    let stored = without_additions(&received, block, proof, false).unwrap();
    assert_eq!(stored.bytes(), received.bytes());
}

proptest! {
    #[test]
    fn corrupt_block_never_panics(
        corruption in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8)
    ) {
        let genesis = block("ecdsa/chain/bft-four/o1-000.block");
        let bundle = Bundle::from_block(&genesis).unwrap();
        let mut bytes = std::fs::read(vectors().join("ecdsa/chain/bft-four/o1-001.block")).unwrap();
        for (index, value) in corruption {
            let index = index.index(bytes.len());
            bytes[index] = value;
        }
        if let Ok(damaged) = Block::decode(&bytes[..]) {
            let _ = verify_block(genesis.header.as_ref().unwrap(), &damaged, &bundle);
            let _ = verify_signatures(&damaged, &bundle);
            let _ = crate::join::check_join_block(&damaged);
        }
    }
}
