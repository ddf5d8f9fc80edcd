//! Explains what an update changes, which signatures it has and which it requires.

use configtx::Bundle;
use configtx::explain::{Explanation, explain};
use configtx::policy::PolicyState;
use configtx::update::{Update, UpdateError};
use identity::AnyIdentity;
use protos::wire::common::{Config, ConfigGroup};

use super::UpdateEnvelope;
use crate::config_change::{Change, changes};

/// An update compared with the current config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplainedUpdate {
    /// Differences from the current config.
    pub changes: Vec<Change>,
    /// The policies that the update must satisfy, and its signatures.
    pub explanation: Explanation,
}

impl ExplainedUpdate {
    /// Validates `update` as a node with the config `current` would.
    pub fn new(current: &Bundle, update: &UpdateEnvelope) -> Result<Self, UpdateError> {
        let update = Update::read(update.data())?;
        let mut explanation = explain(&update, current)?;
        // A self-made certificate can have a correct signature under any MSP ID.
        let signers = update.signers(current.msps())?.accepted;
        let valid = signers
            .iter()
            .filter(|signer| signer.validate().and(signer.check_pseudonym()).is_ok());
        explanation.counted = valid.map(AnyIdentity::name).collect();
        let after = after(&update, current)?;
        let before = current.config().channel_group.clone().unwrap_or_default();
        Ok(Self {
            changes: changes(&before, &after),
            explanation,
        })
    }

    /// Signers that could help to satisfy the policies, such as `Org1MSP.admin`.
    pub fn missing(&self) -> Vec<String> {
        let policies = self.explanation.policies.values();
        let mut missing: Vec<_> = policies.flat_map(PolicyState::could_sign).collect();
        missing.sort();
        missing.dedup();
        missing
    }
}

impl UpdateEnvelope {
    /// Returns the config that results from applying the update to `current`, ignoring signatures.
    pub fn applied_to(&self, current: &Bundle) -> Result<Config, UpdateError> {
        Ok(Config {
            sequence: current.sequence().0.wrapping_add(1),
            channel_group: Some(after(&Update::read(self.data())?, current)?),
        })
    }
}

/// Returns the root group after the update.
fn after(update: &Update, current: &Bundle) -> Result<ConfigGroup, UpdateError> {
    let mut tree = current.tree().clone();
    for change in update.delta(current)? {
        tree.insert(change.key.clone(), change.new.clone());
    }
    Ok(tree.rebuild()?)
}
