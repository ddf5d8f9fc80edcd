//! Fuzzes the blocks and block metadata that a node receives when it catches up or joins a channel.

use std::sync::LazyLock;

use bytes::Bytes;
use configtx::chain_verify::ChainVerifier;
use configtx::{bft, join};
use consensus::bft::proposal::{self, Decision, ExpectedBlock};
use consensus::raft::read_block_metadata;
use prost::Message;
use protos::block::{self, SLOT_SIGNATURES};
use protos::wire::common::{Block, IdentifierHeader};
use protos::{SealedBlock, block_file};

use crate::{Input, Step, accepted, select, vectors};

/// A block whose hashes and signatures are recomputed after the mutation.
const SIGNED: u64 = 0;
const UNCHANGED: u64 = 1;
/// A record in a block file.
const RECORD: u64 = 2;

const CHAINS: [&str; 3] = [
    "ecdsa/chain/bft-four",
    "ecdsa/chain/raft-three",
    "ed25519/chain/raft-one",
];

/// Every block in the chains, paired with a verifier positioned just before that block.
static POSITIONS: LazyLock<Vec<(ChainVerifier, SealedBlock)>> = LazyLock::new(|| {
    let mut positions = Vec::new();
    for chain in CHAINS {
        let mut verifier = ChainVerifier::default();
        let paths = vectors::files(chain, ".block").into_iter();
        for path in paths.filter(|path| path.to_string_lossy().contains("/o1-")) {
            let block = SealedBlock::from_bytes(vectors::read(path)).unwrap();
            positions.push((verifier.clone(), block.clone()));
            verifier.check(&block).unwrap();
        }
    }
    positions
});

pub fn run(input: &Input) {
    let (verifier, _) = select(&POSITIONS, input.variant);
    for step in &input.steps {
        let block = match step.kind {
            SIGNED => signed(&step.data, verifier),
            UNCHANGED => accepted(SealedBlock::from_bytes(step.data.clone())),
            _ => block_file::read(step.data.clone()).and_then(|block| SealedBlock::seal(&block).ok()),
        };
        if let Some(block) = block {
            parse(&block.decode().unwrap());
            verify(&block, verifier);
        }
    }
}

fn signed(bytes: &Bytes, verifier: &ChainVerifier) -> Option<SealedBlock> {
    let mut block = Block::decode(bytes.clone()).ok()?;
    let mut slot = block::metadata(&block, SLOT_SIGNATURES).ok()?;
    let header = block.header.as_mut()?;
    header.data_hash = block::block_data_hash(block.data.as_ref()?).to_vec().into();
    for signature in &mut slot.signatures {
        let message = |signer: &[u8]| block::signed_bytes(&slot.value, signer, header);
        let by_id = || {
            let id = IdentifierHeader::decode(signature.identifier_header.clone()).ok()?;
            let identity = bft::serialized_identity(verifier.bundle()?.orderer().consenter(id.identifier)?);
            vectors::sign(&identity, &message(&signature.identifier_header))
        };
        let creator = &signature.signature_header;
        let renewed = vectors::sign_as_creator(creator, &message(creator)).or_else(by_id);
        signature.signature = renewed.unwrap_or_default();
    }
    block.metadata.as_mut()?.metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();
    SealedBlock::seal(&block).ok()
}

/// Calls the parsers that need no config.
fn parse(block: &Block) {
    let header = block.header.as_ref().unwrap();
    let encoded = block::header_bytes(header).into();
    assert_eq!(block::read_header_bytes(&encoded).as_ref(), Some(header));
    accepted(block::last_config(block));
    accepted(read_block_metadata(block));

    let mut record = Bytes::from(block_file::record(block));
    assert_eq!(block_file::number(&mut record), Some(record.len() as u64));
    if let Some(read) = block_file::read(record) {
        assert_eq!(read.header, block.header);
        assert_eq!(
            read.data.unwrap_or_default(),
            block.data.clone().unwrap_or_default()
        );
    }
}

fn verify(block: &SealedBlock, before: &ChainVerifier) {
    let decoded = block.decode().unwrap();
    let Some(config) = before.bundle() else {
        accepted(join::check_join_block(&decoded));
        return;
    };
    let decision = accepted(Decision::from_block(&decoded, config.sequence()));
    if let Some(decision) = &decision {
        let expected = ExpectedBlock {
            number: before.next(),
            previous_hash: before.tip().unwrap().1,
            last_config: block::last_config(&decoded).unwrap_or_default(),
            config_seq: config.sequence(),
            metadata: decision.metadata(),
            count_max: 10,
            bytes_max: 1 << 16,
        };
        accepted(proposal::check(&decision.proposal, &expected));
    }

    let Some((stored, _)) = accepted(before.clone().check_for_storage(block)) else {
        return;
    };
    assert_eq!(stored.hash(), block.hash());
    let (again, _) = before.clone().check_for_storage(&stored).unwrap();
    assert_eq!(
        again, stored,
        "a stored block must be served and stored unchanged"
    );
    if before.is_bft() {
        Decision::from_block(&stored.decode().unwrap(), config.sequence()).unwrap();
    }
}

pub fn seeds() -> Vec<Input> {
    let mut seeds = Vec::new();
    let signature_cases = vectors::files("ecdsa/blocksigs", ".block")
        .into_iter()
        .map(vectors::read);
    let signature_cases: Vec<_> = signature_cases
        .map(|bytes| SealedBlock::from_bytes(bytes).unwrap())
        .collect();
    for (variant, (_, block)) in POSITIONS.iter().enumerate() {
        let mut record = Bytes::from(block_file::record(&block.decode().unwrap()));
        block_file::number(&mut record);
        seeds.push(Input::new(variant, [Step::new(RECORD, record)]));
        let cases = signature_cases
            .iter()
            .filter(|case| case.previous_hash() == block.previous_hash());
        for block in cases.chain([block]) {
            let steps = [SIGNED, UNCHANGED].map(|kind| Step::new(kind, block.bytes().clone()));
            seeds.extend(steps.map(|step| Input::new(variant, [step])));
        }
    }
    seeds
}
