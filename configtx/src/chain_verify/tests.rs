use std::path::PathBuf;

use bytes::Bytes;
use identity::SigningIdentity;
use protos::block::{METADATA_SLOTS, orderer_metadata_value, signed_bytes};
use protos::wire::common::{BlockMetadata, Metadata, MetadataSignature, SignatureHeader};
use protos::wire::orderer::BatchTimeout;

use super::*;
use crate::block_verify::verify_block;
use crate::testing::{config_block, orderer_admin, signed, with_value};
use crate::update::Update;

fn vectors() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../tests/vectors")
}

/// Chains recorded from live Fabric orderers, identified by vector set and channel.
const CHAINS: [&str; 5] = [
    "ecdsa/chain/raft-one",
    "ecdsa/chain/raft-three",
    "ecdsa/chain/bft-four",
    "ed25519/chain/raft-one",
    "ed25519/chain/raft-three",
];

/// The first orderer's copy of the chain.
fn chain(name: &str) -> Vec<SealedBlock> {
    chain_of(name, 1)
}

/// The given orderer's copy of the chain, or empty if there is no such orderer.
fn chain_of(name: &str, orderer: u32) -> Vec<SealedBlock> {
    let read = |number| std::fs::read(vectors().join(format!("{name}/o{orderer}-{number:03}.block")));
    let blocks = (0..).map_while(|number: u32| read(number).ok());
    blocks
        .map(|bytes| SealedBlock::from_bytes(bytes.into()).unwrap())
        .collect()
}

/// Signs `block` as the channel's first orderer would, with `last_config` as the last config index.
fn sealed(mut block: Block, last_config: u64) -> SealedBlock {
    let folder =
        vectors().join("ecdsa/crypto/ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test/msp");
    let read = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
    let (certificate, key) = (
        read("signcerts/o1.ord.vec.test-cert.pem"),
        read("keystore/priv_sk"),
    );
    let signer = SigningIdentity::new("OrdererMSP", &certificate, &key).unwrap();
    let value = orderer_metadata_value(BlockNumber(last_config), Bytes::new());
    let header = SignatureHeader {
        creator: signer.serialized().clone(),
        nonce: Bytes::from_static(b"nonce"),
    };
    let header = Bytes::from(header.encode_to_vec());
    let signature = signer.sign(&signed_bytes(&value, &header, block.header.as_ref().unwrap()));
    let signatures = Metadata {
        value,
        signatures: vec![MetadataSignature {
            signature_header: header,
            signature: signature.into(),
            identifier_header: Bytes::new(),
        }],
    };
    let mut metadata = vec![Bytes::new(); METADATA_SLOTS];
    metadata[0] = signatures.encode_to_vec().into();
    metadata[SLOT_LAST_CONFIG] = Metadata {
        value: LastConfig { index: last_config }.encode_to_vec().into(),
        signatures: Vec::new(),
    }
    .encode_to_vec()
    .into();
    block.metadata = Some(BlockMetadata { metadata });
    SealedBlock::seal(&block).unwrap()
}

/// Builds block 1 after `genesis` from an admin's update of the batch timeout. The block's config contains `timeout`.
fn reconfigured(genesis: &SealedBlock, timeout: &str) -> Block {
    let bundle = Bundle::from_block(&genesis.decode().unwrap()).unwrap();
    let value = |timeout: &str| BatchTimeout {
        timeout: timeout.to_owned(),
    };
    let update = signed(
        &with_value(&bundle, "BatchTimeout", &value("3s")),
        &[&orderer_admin()],
    );
    let mut config = Update::read(update.clone())
        .unwrap()
        .apply(&bundle)
        .unwrap()
        .config;
    let orderer = config
        .channel_group
        .as_mut()
        .unwrap()
        .groups
        .get_mut("Orderer")
        .unwrap();
    orderer.values.get_mut("BatchTimeout").unwrap().value = value(timeout).encode_to_vec().into();
    let mut block = config_block(bundle.channel_id().as_str(), &config, update);
    block.header.as_mut().unwrap().previous_hash = Bytes::copy_from_slice(genesis.hash());
    block
}

#[test]
fn fabric_chains_verify() {
    let all = CHAINS
        .iter()
        .flat_map(|name| (1..=4).map(move |orderer| chain_of(name, orderer)));
    let chains: Vec<_> = all.filter(|chain| !chain.is_empty()).collect();
    assert_eq!(chains.len(), 12);
    for chain in chains {
        let (mut strict, mut whole) = (ChainVerifier::default(), ChainVerifier::default());
        for block in &chain {
            let checked = strict.check(block);
            let config = checked.unwrap_or_else(|error| panic!("{:?}: {error}", strict.channel()));
            let mut taken = whole.take(block);
            assert_eq!(config.is_some(), taken.is_config());
            assert_eq!(taken.has_signers(), block.number() != BlockNumber::GENESIS);
            taken.finish();
            assert!(taken.faults.is_empty(), "{:?}", taken.faults);
        }
        assert_eq!(strict.next(), whole.next());
    }
}

#[test]
fn signed_config_that_contradicts_its_update_is_rejected() {
    let genesis = chain("ecdsa/chain/raft-three").remove(0);
    let first = |timeout| sealed(reconfigured(&genesis, timeout), 1);
    let mut verifier = ChainVerifier::default();
    verifier.check(&genesis).unwrap();

    // The block passes if only its link, signatures and resulting config are checked.
    let (forged, before) = (
        first("4s"),
        Bundle::from_block(&genesis.decode().unwrap()).unwrap(),
    );
    verify_block(genesis.header(), &forged.decode().unwrap(), &before).unwrap();
    Bundle::from_block(&forged.decode().unwrap()).unwrap();

    let error = verifier.check(&forged).unwrap_err();
    assert!(matches!(error, ChainError::Config { .. }), "{error}");
    assert!(
        error
            .to_string()
            .contains("config does not match the result of its last update")
    );
    assert!(verifier.check(&first("3s")).unwrap().is_some());
}

#[test]
fn wrong_last_config_index_is_rejected() {
    let genesis = chain("ecdsa/chain/raft-three").remove(0);
    let mut verifier = ChainVerifier::default();
    verifier.check(&genesis).unwrap();
    let error = verifier
        .check(&sealed(reconfigured(&genesis, "3s"), 0))
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "block 1 specifies block 0 as the last config block, expected block 1"
    );
}

#[test]
fn last_config_index_confirms_known_config_after_gap() {
    let chain = chain("ecdsa/chain/raft-three");
    let mut verifier = ChainVerifier::for_channel(Some(ChannelId::parse("raft-three").unwrap()));
    verifier.take(&chain[0]);
    verifier.skip();
    let mut taken = verifier.take(&chain[2]);
    assert!(taken.has_signers());
    taken.finish();
    assert!(taken.faults.is_empty(), "{:?}", taken.faults);
}

/// Returns `block` with `change` applied to slot 0 and to the list of slots.
fn altered(block: &SealedBlock, change: impl FnOnce(&mut Metadata, &mut Vec<Bytes>)) -> SealedBlock {
    let mut block = block.decode().unwrap();
    let slots = &mut block.metadata.as_mut().unwrap().metadata;
    let mut first = Metadata::decode(slots[0].clone()).unwrap();
    change(&mut first, slots);
    slots[0] = first.encode_to_vec().into();
    SealedBlock::seal(&block).unwrap()
}

/// Returns the stored form of `received`, which is verified as block 1 of `chain`.
fn stored(chain: &[SealedBlock], received: &SealedBlock) -> SealedBlock {
    let mut verifier = ChainVerifier::default();
    verifier.check(&chain[0]).unwrap();
    verifier.check_for_storage(received).unwrap().0
}

#[test]
fn unaltered_blocks_are_stored_byte_for_byte() {
    for name in CHAINS {
        let mut verifier = ChainVerifier::default();
        for block in chain(name) {
            assert_eq!(verifier.check_for_storage(&block).unwrap().0, block, "{name}");
        }
    }
}

#[test]
fn invalid_repeated_and_foreign_signatures_are_not_stored() {
    for name in ["ecdsa/chain/bft-four", "ecdsa/chain/raft-three"] {
        let chain = chain(name);
        let padded = altered(&chain[1], |slot, _| {
            let invalid = MetadataSignature {
                signature: Bytes::from_static(b"invalid"),
                ..slot.signatures[0].clone()
            };
            let client = crate::testing::org1_admin();
            let (creator, nonce) = (client.serialized().clone(), Bytes::from_static(b"nonce"));
            let sign = |bytes: &[u8]| client.sign(bytes).into();
            let mut foreign = block::signature(&slot.value, chain[1].header(), creator, nonce, sign);
            foreign.identifier_header = Bytes::from_static(&[0xff]);
            slot.signatures.extend_from_within(..);
            slot.signatures.insert(0, invalid);
            slot.signatures.insert(0, foreign);
        });
        assert_eq!(stored(&chain, &padded), chain[1], "{name}");
    }
}

#[test]
fn unsigned_content_of_a_bft_block_is_not_stored() {
    let chain = chain("ecdsa/chain/bft-four");
    let filled = altered(&chain[1], |_, slots| {
        slots[2] = Bytes::from_static(b"x");
        slots.push(Bytes::from_static(b"y"));
    });
    let unknown_field = [&chain[1].bytes()[..], &[0xfa, 0x01, 0x01, 0x7f]].concat();
    for received in [filled, SealedBlock::from_bytes(unknown_field.into()).unwrap()] {
        assert_eq!(stored(&chain, &received), chain[1]);
    }
}

#[test]
fn unsigned_last_config_slot_does_not_choose_the_config() {
    let chain = chain("ecdsa/chain/bft-four");
    let older = chain[1].decode().unwrap().metadata.unwrap().metadata[SLOT_LAST_CONFIG].clone();
    let changed = altered(&chain[3], |_, slots| slots[SLOT_LAST_CONFIG] = older);
    assert_eq!(block::last_config(&changed.decode().unwrap()), Ok(BlockNumber(2)));
    let mut verifier = ChainVerifier::default();
    verifier.check(&chain[0]).unwrap();
    verifier.jump_to(&changed);
    let error = verifier.check(&changed).unwrap_err();
    assert!(matches!(error, ChainError::LastConfig { .. }), "{error}");
}

#[test]
fn blocks_with_four_metadata_slots_verify_and_keep_their_bytes() {
    let mut verifier = ChainVerifier::default();
    for block in chain("ecdsa/chain/raft-three") {
        let old = altered(&block, |_, slots| slots.truncate(4));
        let (stored, _) = verifier.check_for_storage(&old).unwrap();
        assert_eq!(stored.bytes(), old.bytes());
    }
    assert!(verifier.next() > BlockNumber(1));
}

/// Appends `count` signed data blocks to `chain`.
fn with_data(mut chain: Vec<SealedBlock>, count: usize) -> Vec<SealedBlock> {
    let entries = self::chain(CHAINS[0])
        .into_iter()
        .map(|block| block.decode().unwrap());
    let entries = entries
        .filter(|block| !is_config_block(block))
        .find_map(|block| block.data);
    let entries = entries.unwrap().data;
    for _ in 0..count {
        let tip = chain.last().unwrap();
        let block = block::next(tip.number().next(), tip.hash(), entries.clone());
        chain.push(sealed(block, tip.last_config().unwrap().0));
    }
    chain
}

fn unsigned(block: &SealedBlock) -> SealedBlock {
    let (last_config, mut block) = (block.last_config().unwrap(), block.decode().unwrap());
    let value = orderer_metadata_value(last_config, Bytes::new());
    block::set_signatures(&mut block, last_config, value, Vec::new());
    SealedBlock::seal(&block).unwrap()
}

/// Returns the length of the run after the genesis block, and checks that the verifier has advanced as far.
fn run_length(chain: &[SealedBlock]) -> usize {
    let mut verifier = ChainVerifier::default();
    verifier.check(&chain[0]).unwrap();
    let count = verifier.check_run(&chain[1..]);
    assert_eq!(
        verifier.tip(),
        Some((chain[count].number(), *chain[count].hash()))
    );
    count
}

#[test]
fn run_ends_at_the_last_block_that_signatures_prove() {
    let real = with_data(chain(CHAINS[0])[..1].to_vec(), 4);
    let without = |numbers: &[usize]| {
        let mut chain = real.clone();
        for number in numbers {
            chain[*number] = unsigned(&chain[*number]);
        }
        run_length(&chain)
    };
    assert_eq!(without(&[]), 4);
    assert_eq!(without(&[1, 2, 3]), 4);
    assert_eq!(without(&[4]), 3);
    assert_eq!(without(&[1, 2, 3, 4]), 0);
}

#[test]
fn last_signature_proves_no_altered_or_foreign_block() {
    let real = with_data(chain(CHAINS[0])[..1].to_vec(), 4);
    let mut altered = real[2].decode().unwrap();
    let data = altered.data.as_mut().unwrap();
    data.data.push(data.data[0].clone());
    let mut rehashed = altered.clone();
    rehashed.header.as_mut().unwrap().data_hash = block::block_data_hash(altered.data.as_ref().unwrap())
        .to_vec()
        .into();
    let other_config = sealed(real[2].decode().unwrap(), 1).decode().unwrap();
    for forged in [altered, rehashed, other_config, real[3].decode().unwrap()] {
        let mut chain = real.clone();
        chain[2] = SealedBlock::seal(&forged).unwrap();
        assert_eq!(run_length(&chain), 1);
    }
}

#[test]
fn run_stops_before_a_config_block() {
    let genesis = chain(CHAINS[0]).remove(0);
    let config = sealed(reconfigured(&genesis, "3s"), 1);
    assert_eq!(run_length(&with_data(vec![genesis.clone(), config], 2)), 0);
    assert_eq!(
        ChainVerifier::default().check_run(&with_data(vec![genesis], 2)),
        0
    );
}
