//! A block is stored with valid signatures from a quorum of the preceding config's members.
//!
//! Source: `docs/spec/bft.md` §3.5.

use consensus::bft::options::BftConfig;
use consensus::bft::proposal::Decision;
use consensus::bft::signature::distinct_valid;
use consensus::support::Keys;
use protos::wire::common::Block;

use crate::invariants::Violation;

/// Checks a block against the preceding config.
pub fn check(block: &Block, config: &BftConfig, keys: &dyn Keys) -> Result<(), Violation> {
    let number = block.header.as_ref().map_or(0, |header| header.number);
    let decision = Decision::from_block(block, config.sequence)
        .map_err(|error| format!("signed: block {number} is not a decision: {error}"))?;
    let (valid, quorum) = (distinct_valid(&decision, config, keys), config.quorum());
    if valid < quorum {
        return Err(format!(
            "signed: block {number} has {valid} valid signatures and needs {quorum}"
        ));
    }
    Ok(())
}
