//! Block signatures, checked against the config's `BlockValidation` policy (`docs/spec/rules.md` §2).

use configtx::block_verify;
use serde::Deserialize;
use serde_json::Value;

use crate::findings::Findings;
use crate::vectors::{Folder, parse};

#[derive(Deserialize)]
struct Case {
    file: String,
    channel_config_from: String,
    signatures_valid: bool,
}

/// Runs one case from `blocksigs/cases.json`.
pub(crate) fn check(folder: &Folder, case: &Value, findings: &mut Findings) -> Result<(), String> {
    let case: Case = parse(case)?;
    let bundle = folder.bundle(&case.channel_config_from)?;
    let block = folder.block(&case.file)?;
    let verdict = block_verify::verify_signatures(&block, &bundle);
    findings.verdict("signatures", case.signatures_valid, &verdict);
    Ok(())
}
