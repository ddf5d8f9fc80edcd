//! Builds valid proofs, and forgeries by parties that hold some of the keys.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use fakeorderer::SignedChain;
use fakeorderer::recorded;
use identity::SigningIdentity;
use prost::Message as _;
use protos::block::{self, SLOT_SIGNATURES};
use protos::wire::common::{BlockHeader, ConfigEnvelope, Envelope, HeaderType, Payload, SignatureHeader};
use protos::{ChannelId, SealedBlock};

use super::vectors;
use crate::envelope::EnvelopeSigner;
use crate::proof::configs::VerifiedConfig;
use crate::proof::fetch::blocks::{config_record, entries, valid_signatures};
use crate::proof::format::{ConfigRecord, ProofFile, Signature, WholeBlock};
use crate::proof::verification::statement;

fn identity(msp_id: &str, folder: &str, certificate: &str, key: &str) -> SigningIdentity {
    let read =
        |file| std::fs::read_to_string(vectors().join("ecdsa/crypto").join(folder).join(file)).unwrap();
    SigningIdentity::new(msp_id, &read(certificate), &read(key)).unwrap()
}

pub(super) fn consenter(number: u32) -> SigningIdentity {
    let name = format!("o{number}.ord.vec.test");
    let folder = format!("ordererOrganizations/ord.vec.test/orderers/{name}/msp");
    identity(
        "OrdererMSP",
        &folder,
        &format!("signcerts/{name}-cert.pem"),
        "keystore/priv_sk",
    )
}

pub(super) fn user(msp_id: &str, name: &str) -> SigningIdentity {
    identity(msp_id, &format!("extra/{name}"), "cert.pem", "key.pem")
}

pub(super) fn transaction(name: &str, channel: &str) -> Bytes {
    let signer = EnvelopeSigner::new(
        Arc::new(user("Org1MSP", name)),
        ChannelId::parse(channel).unwrap(),
    );
    let time = UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    signer
        .sign(HeaderType::EndorserTransaction, "hello".into(), [7; 24], time)
        .bytes
}

pub(super) fn hello() -> Bytes {
    transaction("admin-org1", SignedChain::CHANNEL)
}

/// Chains with different ports have the same name and keys, but different genesis blocks.
pub(super) fn raft(port: u16) -> SignedChain {
    SignedChain::raft(&[([127, 0, 0, 1], port).into(); 4])
}

pub(super) fn with(mut chain: SignedChain, entry: Bytes) -> SignedChain {
    chain.append(entry);
    chain
}

/// Returns an unsigned proof of the first entry of block 1.
fn unsigned(blocks: &[SealedBlock]) -> (ProofFile, VerifiedConfig) {
    let mut configs = vec![config_record(&blocks[0], None).unwrap()];
    let mut last = VerifiedConfig::trusted(&configs[0]).unwrap();
    for block in blocks[1..]
        .iter()
        .filter(|block| block::is_config_block(&block.decode().unwrap()))
    {
        configs.push(config_record(block, Some(&last)).unwrap());
        last = last.successor(configs.last().unwrap()).unwrap();
    }
    let file = ProofFile {
        configs,
        block: 1,
        entry: entries(&blocks[1]).unwrap().remove(0),
        ..ProofFile::default()
    };
    (file, last)
}

pub(super) fn stated(chain: &SignedChain, signers: &[SigningIdentity]) -> ProofFile {
    sign(unsigned(&chain.blocks).0, signers)
}

/// Replaces the statements of a proof that starts at the genesis block.
pub(super) fn sign(mut file: ProofFile, signers: &[SigningIdentity]) -> ProofFile {
    let last = VerifiedConfig::trusted(file.configs.last().unwrap()).unwrap();
    let statement = statement(&file, &file.configs[0].hash(), &last);
    let signatures = signers.iter().map(|signer| Signature {
        signer: signer.serialized().clone(),
        value: signer.sign(&statement.signed_bytes(signer.serialized())).into(),
        time: 0,
    });
    file.statements = signatures.collect();
    file
}

/// Makes the second config the first one.
pub(super) fn from_later_config(mut file: ProofFile) -> ProofFile {
    let genesis = Bytes::copy_from_slice(&file.configs.remove(0).hash());
    file.configs[0].value.clear();
    file.configs[0].signatures.clear();
    match &mut file.whole_block {
        Some(whole) => whole.previous_hash = genesis,
        None => file.genesis_hash = genesis,
    }
    file
}

/// Returns a proof of the entry of a chain's first config update.
fn whole_config_block() -> ProofFile {
    let blocks = recorded("ecdsa/chain/bft-four");
    let number = unsigned(&blocks).0.configs[1].number;
    let blocks = &blocks[..=usize::try_from(number).unwrap()];
    ProofFile {
        block: number,
        entry: entries(blocks.last().unwrap()).unwrap().remove(0),
        whole_block: Some(WholeBlock {
            data_hashes: data_hashes(&blocks[1..]),
            ..WholeBlock::default()
        }),
        ..unsigned(blocks).0
    }
}

/// Returns a proof of block 3 that starts at config block 2.
fn whole_after_later_config() -> ProofFile {
    let chain = with(with(raft(1), hello()).migrated(), hello());
    let mut file = from_later_config(whole(&chain.blocks, 0));
    (file.block, file.entry) = (3, entries(&chain.blocks[3]).unwrap().remove(0));
    let whole = file.whole_block.as_mut().unwrap();
    whole.data_hashes = chain.blocks[3].header().data_hash.clone();
    whole.previous_hash.clear();
    file
}

pub(super) fn whole(blocks: &[SealedBlock], index: usize) -> ProofFile {
    let ((mut file, last), tip) = (unsigned(blocks), blocks.last().unwrap());
    let mut whole = WholeBlock {
        data_hashes: data_hashes(&blocks[1..]),
        other_entries: entries(&blocks[1]).unwrap(),
        ..WholeBlock::default()
    };
    if tip.number().0 > last.number {
        (whole.value, whole.signatures) = valid_signatures(tip, &last).unwrap();
    }
    (file.index, file.entry) = (index as u64, whole.other_entries.remove(index));
    file.whole_block = Some(whole);
    file
}

pub(super) fn valid() -> Vec<(&'static str, ProofFile)> {
    let migrated = with(raft(1), hello()).migrated();
    let expired = with(raft(1), transaction("expired", SignedChain::CHANNEL));
    vec![
        ("raft-expired-signer", stated(&expired, &[consenter(1)])),
        ("padded-signatures", with_padded_signatures()),
        ("migrated", stated(&migrated, &[consenter(1), consenter(2)])),
        (
            "migrated-block",
            whole(&migrated.clone().with_data(1, "later").blocks, 0),
        ),
        ("fabric-bft-block", whole(&recorded("ecdsa/chain/bft-four"), 0)),
        (
            "fabric-raft-block",
            whole(&recorded("ed25519/chain/raft-three")[..4], 2),
        ),
        (
            "later-config",
            from_later_config(stated(&migrated, &[consenter(1), consenter(2)])),
        ),
        (
            "later-config-earlier-block",
            from_later_config(whole(&migrated.blocks, 0)),
        ),
        ("later-config-later-block", whole_after_later_config()),
        ("config-block", whole_config_block()),
    ]
}

/// Returns each forgery with a part of the expected error.
pub(super) fn forged() -> Vec<(&'static str, ProofFile, &'static str)> {
    let (plain, twin) = (with(raft(1), hello()), with(raft(2), hello()));
    let bft = with(plain.bft_from_genesis(), hello());
    let by_one = |entry| stated(&with(raft(1), entry), &[consenter(1)]);
    let moved = |mut file: ProofFile| {
        file.configs[0] = config_record(&plain.blocks[0], None).unwrap();
        file
    };
    let mut altered = hello().to_vec();
    *altered.last_mut().unwrap() ^= 1;
    let (admin, client) = (user("OrdererMSP", "admin-ord"), user("Org1MSP", "admin-org1"));
    let unaccepted = "a signature of the statement";
    vec![
        ("bft-one-member", stated(&bft, &[consenter(1)]), "1 of the 2"),
        (
            "bft-member-twice",
            stated(&bft, &[consenter(1), consenter(1)]),
            unaccepted,
        ),
        (
            "bft-non-consenter",
            stated(&bft, &[consenter(1), admin]),
            unaccepted,
        ),
        ("bft-raft-signatures", with_raft_signatures(&bft), "block 1"),
        (
            "raft-administrator",
            stated(&plain, &[user("OrdererMSP", "admin-ord")]),
            unaccepted,
        ),
        (
            "raft-administrator-block",
            with_block_of_administrator(&plain),
            "a signature of block 1",
        ),
        ("raft-client", stated(&plain, &[client]), unaccepted),
        (
            "other-chain-statement",
            moved(stated(&twin, &[consenter(1)])),
            unaccepted,
        ),
        (
            "other-chain-block",
            moved(whole(&twin.blocks, 0)),
            "signatures on block 1",
        ),
        (
            "other-chain-config",
            with_foreign_config(),
            "block 2 does not link",
        ),
        (
            "config-without-administrators",
            with_invented_config(),
            "does not match the result",
        ),
        ("value-moved-into-header", with_moved_value(), "block 3"),
        (
            "joined-config",
            with_joined_config(3),
            "config block 2 is malformed",
        ),
        (
            "joined-config-split",
            with_joined_config(2),
            "config block 2 is malformed",
        ),
        (
            "joined-config-before-start",
            before_later_config(),
            "contains a config",
        ),
        ("merged-entries", with_merged_entries(), "an entry is malformed"),
        (
            "transaction-altered",
            by_one(altered.into()),
            "signature is wrong",
        ),
        (
            "transaction-of-other-channel",
            by_one(transaction("admin-org1", "other")),
            "another channel",
        ),
        (
            "transaction-of-impostor",
            by_one(transaction("admin-org2", SignedChain::CHANNEL)),
            "not a member",
        ),
    ]
}

/// Orderers accept bytes after an ECDSA signature, both in transactions and in blocks.
fn with_padded_signatures() -> ProofFile {
    let pad = |signature: &mut Bytes| *signature = [&signature[..], b"padding"].concat().into();
    let mut envelope = Envelope::decode(hello()).unwrap();
    pad(&mut envelope.signature);
    let mut blocks = with(raft(1).bft_from_genesis(), envelope.encode_to_vec().into()).blocks;
    let mut block = blocks[1].decode().unwrap();
    let mut slot = block::metadata(&block, SLOT_SIGNATURES).unwrap();
    pad(&mut slot.signatures[0].signature);
    block::set_signatures(&mut block, blocks[0].number(), slot.value, slot.signatures);
    blocks[1] = SealedBlock::seal(&block).unwrap();
    whole(&blocks, 0)
}

/// A Raft orderer signs a config that differs from the one that the administrators authorised.
fn with_invented_config() -> ProofFile {
    let mut file = whole(&with(raft(1), hello()).migrated().blocks, 0);
    let record = &mut file.configs[1];
    let mut envelope = Envelope::decode(record.entry.clone()).unwrap();
    let mut payload = Payload::decode(envelope.payload).unwrap();
    let mut config = ConfigEnvelope::decode(payload.data).unwrap();
    let root = config.config.as_mut().unwrap().channel_group.as_mut().unwrap();
    root.groups.remove("Application");
    payload.data = config.encode_to_vec().into();
    envelope.payload = payload.encode_to_vec().into();
    record.entry = envelope.encode_to_vec().into();
    let message = block::signed_bytes(&record.value, &record.signatures[0].signer, &record.header());
    record.signatures[0].value = consenter(4).sign(&message).into();
    let hashes = &mut file.whole_block.as_mut().unwrap().data_hashes;
    *hashes = [&hashes[..32], &record.header().data_hash].concat().into();
    file
}

/// The `BlockValidation` policy accepts the signature.
fn with_block_of_administrator(chain: &SignedChain) -> ProofFile {
    let mut file = whole(&chain.blocks, 0);
    let whole = file.whole_block.as_mut().unwrap();
    whole.signatures = vec![block_signature(
        &user("OrdererMSP", "admin-ord"),
        &whole.value,
        chain.blocks[1].header(),
    )];
    file
}

pub(super) fn block_signature(signer: &SigningIdentity, value: &[u8], header: &BlockHeader) -> Signature {
    let named = SignatureHeader {
        creator: signer.serialized().clone(),
        nonce: Bytes::from_static(b"nonce"),
    };
    let named = named.encode_to_vec();
    Signature {
        value: signer.sign(&block::signed_bytes(value, &named, header)).into(),
        signer: named.into(),
        time: 0,
    }
}

fn with_raft_signatures(bft: &SignedChain) -> ProofFile {
    let mut file = whole(&bft.blocks, 0);
    let block = bft.with_merged_raft_signatures()[1].decode().unwrap();
    let signatures = block::metadata(&block, SLOT_SIGNATURES).unwrap().signatures;
    let signatures = signatures.into_iter().map(|one| Signature {
        signer: one.signature_header,
        value: one.signature,
        time: 0,
    });
    file.whole_block.as_mut().unwrap().signatures = signatures.collect();
    file
}

/// The config block is validly signed, but follows another block 1.
fn with_foreign_config() -> ProofFile {
    let mut file = whole(&with(raft(1), hello()).migrated().blocks, 0);
    file.configs = unsigned(&raft(1).with_data(1, "other").migrated().blocks)
        .0
        .configs;
    file
}

/// Keeps the signed bytes, but hides the last config that they name.
fn with_moved_value() -> ProofFile {
    let mut file = whole(&recorded("ecdsa/chain/raft-three")[..4], 0);
    let record = &mut file.configs[1];
    let moved = std::mem::take(&mut record.value);
    record.signatures[0].signer = [moved, record.signatures[0].signer.clone()].concat().into();
    file
}

/// Lowers the index without changing the data hash.
fn with_merged_entries() -> ProofFile {
    let mut file = whole(&recorded("ecdsa/chain/raft-three")[..2], 2);
    let others = &mut file.whole_block.as_mut().unwrap().other_entries;
    others[1] = others[..2].concat().into();
    others.remove(0);
    file.index = 1;
    file
}

/// Returns a chain whose config block 2 has a transaction before the config in its only entry, and that config.
fn joined_chain() -> (SignedChain, Bytes) {
    let mut chain = with(raft(1), hello()).with_updates(1);
    let config = entries(&chain.blocks.pop().unwrap()).unwrap().remove(0);
    (with(chain, [hello(), config.clone()].concat().into()), config)
}

/// Returns the record of a config block with one signature, without verifying the block.
fn unverified_record(block: &SealedBlock) -> ConfigRecord {
    let value = block::metadata(&block.decode().unwrap(), SLOT_SIGNATURES)
        .unwrap()
        .value;
    ConfigRecord {
        signatures: vec![block_signature(&consenter(1), &value, block.header())],
        value,
        ..config_record(block, None).unwrap()
    }
}

fn data_hashes(blocks: &[SealedBlock]) -> Bytes {
    blocks
        .iter()
        .flat_map(|block| block.header().data_hash.clone())
        .collect()
}

/// Proves the transaction that is hidden in block 2, or the ordinary one in block 3.
fn with_joined_config(block: u64) -> ProofFile {
    let (chain, config) = joined_chain();
    let blocks = with(chain, hello()).blocks;
    let ConfigRecord {
        value, signatures, ..
    } = unverified_record(&blocks[3]);
    ProofFile {
        configs: vec![
            config_record(&blocks[0], None).unwrap(),
            unverified_record(&blocks[2]),
        ],
        block,
        entry: hello(),
        whole_block: Some(WholeBlock {
            value,
            signatures,
            data_hashes: data_hashes(&blocks[1..]),
            other_entries: (block == 2).then_some(config).into_iter().collect(),
            ..WholeBlock::default()
        }),
        ..ProofFile::default()
    }
}

/// Proves the hidden transaction from a later config, so that its block is not among the proof's configs.
fn before_later_config() -> ProofFile {
    let (chain, config) = joined_chain();
    let blocks = chain.with_updates(1).blocks;
    ProofFile {
        configs: vec![config_record(&blocks[3], None).unwrap()],
        block: 2,
        entry: hello(),
        whole_block: Some(WholeBlock {
            data_hashes: data_hashes(&blocks[2..]),
            other_entries: vec![config],
            previous_hash: blocks[2].header().previous_hash.clone(),
            ..WholeBlock::default()
        }),
        ..ProofFile::default()
    }
}
