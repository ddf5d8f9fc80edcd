//! `BftValidator`: the rules of [`configtx::intake::bft`]. None of them depends on the live members.

use configtx::intake::bft;

use crate::consenter::{ConfigChange, MetadataError, MetadataValidator};

/// Checks configs of BFT channels.
#[derive(Clone, Copy, Debug, Default)]
pub struct BftValidator;

impl MetadataValidator for BftValidator {
    fn validate(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        Ok(bft::check(change.old, change.new)?)
    }

    fn validate_for_ordering(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        Ok(bft::check_for_ordering(change.old, change.new)?)
    }

    fn validate_proposal(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        Ok(bft::check_proposal(change.old, change.new)?)
    }
}

#[cfg(test)]
mod tests;
