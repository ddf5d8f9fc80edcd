//! Verifies a proof (`docs/spec/proofs.md` §3).

use bytes::Bytes;
use node_api::statement::Statement;
use protos::envelope::{Opened, check_entry, header_type};
use protos::hash::{Hash, Sha256};
use protos::wire::common::{BlockHeader, HeaderType};
use protos::{BlockTime, TxId, block};

use super::configs::{VerifiedConfig, Witnesses};
use super::format::{ConfigRecord, ProofFile, Signature, WholeBlock};
use super::{ProofError, Proven, Signer, invalid};
use crate::verify::{envelope_signer, keys_for_proof};

/// Verifies a proof against the header hash of the channel's genesis block, or of a later config block that the proof
/// contains. The hash must come from a trusted source.
///
/// Uses no network and no clock, so the result never changes.
pub fn verify(proof: &[u8], trusted_hash: &Hash) -> Result<Proven, ProofError> {
    let file = ProofFile::read(proof)?;
    let (ordered_under, last) = verify_configs(&file, trusted_hash)?;
    let index = usize::try_from(file.index).map_err(|_| ProofError::Malformed)?;
    let genesis_hash = match file.start() {
        0 => file.configs[0].hash(),
        _ => Hash::try_from(&file.genesis_hash[..]).unwrap_or_default(),
    };
    let witnesses = match &file.whole_block {
        None => last.statement_witnesses(&statement(&file, &genesis_hash, &last), &file.statements)?,
        Some(whole) => {
            let header = link_headers(&file, whole, &data_hash(&file.entry, index, whole)?)?;
            header_witnesses(&header, whole, &last)?
        }
    };
    let ordered = ordered_no_later_than(&file.statements, last.statements_needed());
    let is_bft = keys_for_proof(&witnesses.config) > 1;
    // The statements repeat the block's time, which is only as strong as the config that has signed the block.
    // One key can give a config any block number, unless several keys have signed that config too.
    let configs = [&ordered_under.bundle, &ordered_under.witnesses.config];
    let is_config_bft = configs.into_iter().all(|config| keys_for_proof(config) > 1);
    let is_block_bft = ordered_under.number < file.block && is_config_bft;
    let opened = Opened::open(file.entry).map_err(invalid)?;
    // The transaction's own signature keeps orderers from attributing data to a member.
    let signer = envelope_signer(&opened, &ordered_under.bundle).map_err(invalid)?;
    let header = opened.signature_header().map_err(invalid)?;
    let lacks_orderer_role = witnesses.lack_orderer_role();
    let orderers = witnesses.orderers.into_iter();
    Ok(Proven {
        channel: opened.channel_header.channel_id,
        genesis_hash,
        block: file.block,
        index,
        tx_id: TxId::compute(&header.nonce, &header.creator),
        signer: Signer::new(&signer),
        time: opened
            .channel_header
            .timestamp
            .and_then(|time| time.try_into().ok()),
        ordered_no_later_than: ordered.map(Into::into),
        is_time_bft: ordered.is_some() && is_bft && is_block_bft,
        data: opened.data,
        orderers: orderers.map(|orderer| Signer::new(&orderer.into())).collect(),
        is_bft,
        config_block: last.number,
        config_hash: last.hash,
        discloses_block: file.whole_block.is_some(),
        lacks_orderer_role,
    })
}

/// Returns the latest of the `needed` earliest times. One of these is from a correct orderer, so the others cannot
/// backdate the result. Surplus statements keep them from postponing it.
fn ordered_no_later_than(statements: &[Signature], needed: usize) -> Option<BlockTime> {
    let mut times: Vec<_> = statements.iter().filter_map(Signature::time).collect();
    times.sort_unstable();
    times.get(needed - 1).copied()
}

/// Returns the config that validates the entry's signer, and the last config. Ignores those before the trusted one.
fn verify_configs(
    file: &ProofFile,
    trusted_hash: &Hash,
) -> Result<(VerifiedConfig, VerifiedConfig), ProofError> {
    let mut later = file.configs.iter();
    let trusted = later.find(|record| record.hash() == *trusted_hash);
    let mut last = VerifiedConfig::trusted(trusted.ok_or(match file.start() {
        0 => ProofError::OtherGenesis,
        number => ProofError::OtherStart { number },
    })?)?;
    let mut ordered_under = last.clone();
    for record in later {
        last = last.successor(record)?;
        if last.number < file.block {
            ordered_under = last.clone();
        }
    }
    if !last.may_end_proof {
        return Err(invalid(format!(
            "config block {} changes nothing, so it cannot end a proof",
            last.number
        )));
    }
    Ok((ordered_under, last))
}

/// Returns the statement without the time, which each signer adds.
pub(super) fn statement(file: &ProofFile, genesis_hash: &Hash, last: &VerifiedConfig) -> Statement {
    Statement {
        genesis: *genesis_hash,
        config: last.hash,
        block: file.block,
        index: file.index,
        entry: Sha256::digest(&file.entry),
        time: None,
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
    // A config block before the trusted one may join a transaction and the config in one entry.
    let is_config = |entry| header_type(entry) == Some(HeaderType::Config as i32);
    if !whole.other_entries.is_empty() && entries().any(is_config) {
        return Err(invalid("the block contains a config among other entries"));
    }
    Ok(block::data_hash(entries().map(AsRef::as_ref)))
}

/// Rebuilds the headers, which must include the entry's block and all configs, and returns the last header.
///
/// They pass through the trusted block, because block signatures do not name a chain.
fn link_headers(
    file: &ProofFile,
    whole: &WholeBlock,
    block_data_hash: &Hash,
) -> Result<BlockHeader, ProofError> {
    let mut configs = file.configs.iter().peekable();
    let start = configs
        .next_if(|start| start.number < file.block)
        .map(ConfigRecord::hash);
    let mut hash = start
        .or_else(|| Hash::try_from(&whole.previous_hash[..]).ok())
        .ok_or(ProofError::Malformed)?;
    let mut header = BlockHeader::default();
    let mut has_block = false;
    let numbers = file.first_header()..=u64::MAX;
    for (number, data_hash) in numbers.zip(whole.data_hashes.chunks(size_of::<Hash>())) {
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
    if unlinked.is_none() && has_block {
        return Ok(header);
    }
    let number = unlinked.unwrap_or(file.block);
    Err(invalid(format!(
        "block {number} does not link to the trusted block"
    )))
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
