//! Verifies a proof (`docs/spec/proofs.md` §3).

use bytes::Bytes;
use configtx::Bundle;
use protos::envelope::{Opened, check_entry};
use protos::hash::{Hash, Sha256};
use protos::wire::common::BlockHeader;
use protos::{TxId, block};

use super::configs::{VerifiedConfig, Witnesses};
use super::format::{ProofFile, WholeBlock};
use super::statement::Statement;
use super::{ProofError, Proven, Signer, invalid};

/// Verifies a proof against the header hash of the channel's genesis block, which must come from a trusted source.
///
/// Uses no network and no clock, so the result never changes.
pub fn verify(proof: &[u8], genesis_hash: &Hash) -> Result<Proven, ProofError> {
    let file = ProofFile::read(proof)?;
    let (ordered_under, last) = verify_configs(&file, genesis_hash)?;
    let index = usize::try_from(file.index).map_err(|_| ProofError::Malformed)?;
    let witnesses = match &file.whole_block {
        None => last.statement_witnesses(&statement(&file, genesis_hash, &last), &file.statements)?,
        Some(_) if !file.statements.is_empty() => return Err(ProofError::Malformed),
        Some(whole) => {
            let header = link_headers(&file, whole, &data_hash(&file.entry, index, whole)?, genesis_hash)?;
            header_witnesses(&header, whole, &last)?
        }
    };
    let opened = Opened::open(file.entry).map_err(invalid)?;
    let (tx_id, signer) = verify_transaction(&opened, &ordered_under.bundle)?;
    let orderers = witnesses.orderers.into_iter();
    Ok(Proven {
        channel: opened.channel_header.channel_id,
        genesis_hash: *genesis_hash,
        block: file.block,
        index,
        tx_id,
        signer,
        time: opened
            .channel_header
            .timestamp
            .and_then(|time| time.try_into().ok()),
        data: opened.data,
        orderers: orderers.map(|orderer| Signer::new(&orderer.into())).collect(),
        is_bft: witnesses.is_bft,
        config_block: last.number,
        config_hash: last.hash,
        discloses_block: file.whole_block.is_some(),
    })
}

/// Returns the config under which the entry was ordered, and the last config.
fn verify_configs(
    file: &ProofFile,
    genesis_hash: &Hash,
) -> Result<(VerifiedConfig, VerifiedConfig), ProofError> {
    let configs = file.configs.split_first().filter(|_| file.block > 0);
    let (genesis, later) = configs.ok_or(ProofError::Malformed)?;
    let mut last = VerifiedConfig::genesis(genesis, genesis_hash)?;
    let mut ordered_under = last.clone();
    for record in later {
        last = last.successor(record)?;
        if last.number < file.block {
            ordered_under = last.clone();
        }
    }
    Ok((ordered_under, last))
}

pub(super) fn statement(file: &ProofFile, genesis_hash: &Hash, last: &VerifiedConfig) -> Statement {
    Statement {
        genesis: *genesis_hash,
        config: last.hash,
        block: file.block,
        index: file.index,
        entry: Sha256::digest(&file.entry),
    }
}

/// Returns the data hash of the block that has `entry` at `index`.
fn data_hash(entry: &Bytes, index: usize, whole: &WholeBlock) -> Result<Hash, ProofError> {
    let (before, after) = whole
        .other_entries
        .split_at_checked(index)
        .ok_or(ProofError::Malformed)?;
    let entries = || before.iter().chain([entry]).chain(after);
    // The hash does not cover the boundaries between entries.
    entries()
        .try_for_each(check_entry)
        .map_err(|error| invalid(format!("an entry is malformed: {error}")))?;
    Ok(block::data_hash(entries().map(AsRef::as_ref)))
}

/// Rebuilds the headers, which must include the entry's block and all configs, and returns the last header.
///
/// They start at the genesis block, because block signatures do not name a chain.
fn link_headers(
    file: &ProofFile,
    whole: &WholeBlock,
    block_data_hash: &Hash,
    genesis_hash: &Hash,
) -> Result<BlockHeader, ProofError> {
    let (mut header, mut hash) = (BlockHeader::default(), *genesis_hash);
    let mut configs = file.configs.iter().skip(1).peekable();
    let mut has_block = false;
    for (number, data_hash) in (1..).zip(whole.data_hashes.chunks(size_of::<Hash>())) {
        header = BlockHeader {
            number,
            previous_hash: Bytes::copy_from_slice(&hash),
            data_hash: whole.data_hashes.slice_ref(data_hash),
        };
        hash = block::header_hash(&header);
        configs.next_if(|config| config.number == number && config.header() == header);
        has_block |= number == file.block && data_hash == block_data_hash;
    }
    let unlinked = configs.next().map(|config| config.number);
    match unlinked.or((!has_block).then_some(file.block)) {
        Some(number) => Err(invalid(format!(
            "block {number} does not link to the genesis block"
        ))),
        None => Ok(header),
    }
}

fn header_witnesses(
    header: &BlockHeader,
    whole: &WholeBlock,
    last: &VerifiedConfig,
) -> Result<Witnesses, ProofError> {
    if header.number > last.number {
        last.block_witnesses(header, last.number, &whole.value, &whole.signatures)
    } else if whole.value.is_empty() && whole.signatures.is_empty() {
        Ok(last.witnesses.clone())
    } else {
        Err(ProofError::Malformed)
    }
}

/// Checks the transaction's own signature, so that orderers cannot attribute data to a member.
fn verify_transaction(opened: &Opened, config: &Bundle) -> Result<(TxId, Signer), ProofError> {
    if opened.channel_header.channel_id != config.channel_id().as_str() {
        return Err(invalid("the transaction names another channel"));
    }
    let header = opened.signature_header().map_err(invalid)?;
    let not_member = |error| {
        invalid(format!(
            "the transaction's signer is not a member of the channel: {error}"
        ))
    };
    let signer = config.msps().any_identity(&header.creator).map_err(not_member)?;
    signer
        .validate()
        .and(signer.check_pseudonym())
        .map_err(not_member)?;
    if !signer.verify(&opened.payload, &opened.signature) {
        return Err(invalid("the transaction's signature is wrong"));
    }
    Ok((
        TxId::compute(&header.nonce, &header.creator),
        Signer::new(&signer),
    ))
}
