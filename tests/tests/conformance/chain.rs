//! Blocks fetched from live orderers: hashes, metadata, links, signatures (`docs/spec/rules.md` §1, §2).

use std::sync::Arc;

use configtx::{Bundle, block_verify, validator};
use prost::Message;
use protos::block;
use protos::wire::common::{Block, IdentifierHeader};
use serde::Deserialize;
use serde_json::Value;

use crate::findings::Findings;
use crate::vectors::{Folder, parse};

#[derive(Deserialize)]
struct Case {
    file: String,
    number: u64,
    previous_hash_hex: String,
    data_hash_hex: String,
    header_hash_hex: String,
    transactions: usize,
    well_formed: bool,
    config_block: bool,
    last_config_index: u64,
    consenter_metadata_hex: String,
    signatures: usize,
    identifier_headers: Vec<u32>,
    /// Sequence of the config in the block. Set only for config blocks.
    config_sequence: Option<u64>,
    from_orderer: u64,
    /// Validity under the config that precedes the block. Not set for the genesis block.
    signatures_valid: Option<bool>,
}

/// Runs one case from `chain/cases.json`.
pub(crate) fn check(folder: &Folder, case: &Value, findings: &mut Findings) -> Result<(), String> {
    let all = folder.cases("chain")?.into_iter();
    let chains = Chains {
        folder,
        cases: all.filter_map(|(_, other)| parse(&other).ok()).collect(),
    };
    chains.check(&parse(case)?, findings)
}

/// The blocks of all chains. Validating a block requires its predecessors.
struct Chains<'a> {
    folder: &'a Folder,
    cases: Vec<Case>,
}

impl Chains<'_> {
    fn check(&self, case: &Case, findings: &mut Findings) -> Result<(), String> {
        let found = self.folder.block(&case.file)?;
        header_and_data(case, &found, findings)?;
        metadata(case, &found, findings)?;
        config_sequence(case, &found, findings)?;
        if let Some(expected) = case.signatures_valid {
            let bundle = self.config_before(case)?;
            findings.verdict(
                "signatures",
                expected,
                &block_verify::verify_signatures(&found, &bundle),
            );
            findings.verdict("content", case.well_formed, &block_verify::verify_content(&found));
        }
        if case.config_block && case.number > 0 {
            let committed = validator::validate(&*self.config_before(case)?, &found);
            findings.verdict("commit", true, &committed.map(drop));
        }
        if let Some(previous) = self.before(case).find(|before| before.number + 1 == case.number) {
            let previous = self.folder.block(&previous.file)?.header.unwrap_or_default();
            findings.verdict("link", true, &block_verify::verify_link(&previous, &found));
        }
        Ok(())
    }

    /// Returns the earlier blocks of the same chain from the same orderer.
    fn before<'a>(&'a self, case: &'a Case) -> impl Iterator<Item = &'a Case> {
        self.cases.iter().filter(|other| {
            other.chain() == case.chain()
                && other.from_orderer == case.from_orderer
                && other.number < case.number
        })
    }

    /// Returns the config that applies to the block, taken from the newest preceding config block or from the genesis
    /// block.
    fn config_before(&self, case: &Case) -> Result<Arc<Bundle>, String> {
        let newest = self
            .before(case)
            .filter(|before| before.config_block)
            .max_by_key(|before| before.number);
        let genesis = || format!("blocks/{}.block", case.chain());
        self.folder
            .bundle(&newest.map_or_else(genesis, |config| config.file.clone()))
    }
}

impl Case {
    /// Returns the channel, which is the name of the block's folder.
    fn chain(&self) -> &str {
        self.file.rsplit('/').nth(1).unwrap_or_default()
    }
}

fn header_and_data(case: &Case, found: &Block, findings: &mut Findings) -> Result<(), String> {
    let header = found.header.as_ref().ok_or("the block has no header")?;
    let data = found.data.clone().unwrap_or_default();
    findings.equal("number", &case.number, &header.number);
    findings.hex("previous hash", &case.previous_hash_hex, &header.previous_hash);
    findings.hex("data hash", &case.data_hash_hex, block::block_data_hash(&data));
    findings.hex("data hash in header", &case.data_hash_hex, &header.data_hash);
    findings.hex("header hash", &case.header_hash_hex, block::header_hash(header));
    findings.equal("transactions", &case.transactions, &data.data.len());
    findings.verdict("well-formed", case.well_formed, &block::check_well_formed(&data));
    findings.equal("config block", &case.config_block, &block::is_config_block(found));
    Ok(())
}

fn metadata(case: &Case, found: &Block, findings: &mut Findings) -> Result<(), String> {
    let text = |error: block::MetadataError| error.to_string();
    let orderer = block::orderer_metadata(found)
        .map_err(text)?
        .ok_or("slot 0 is empty")?;
    let slot = block::metadata(found, block::SLOT_SIGNATURES).map_err(text)?;
    let last_config = block::last_config(found).map_err(text)?;
    findings.equal("last config", &case.last_config_index, &last_config.0);
    findings.hex(
        "consenter metadata",
        &case.consenter_metadata_hex,
        &orderer.consenter_metadata,
    );
    findings.equal("signatures", &case.signatures, &slot.signatures.len());
    let named = slot
        .signatures
        .iter()
        .map(|signature| &signature.identifier_header);
    let identifiers: Vec<u32> = named
        .filter(|header| !header.is_empty())
        .map(|header| IdentifierHeader::decode(header.clone()).map(|header| header.identifier))
        .collect::<Result<_, _>>()
        .map_err(|error| format!("identifier header: {error}"))?;
    let (expected, got) = (
        format!("{:?}", case.identifier_headers),
        format!("{identifiers:?}"),
    );
    findings.equal("identifier headers", &expected, &got);
    Ok(())
}

fn config_sequence(case: &Case, found: &Block, findings: &mut Findings) -> Result<(), String> {
    if let Some(expected) = case.config_sequence {
        let bundle = Bundle::from_block(found).map_err(|error| error.to_string())?;
        findings.equal("config sequence", &expected, &bundle.sequence().0);
    }
    Ok(())
}
