//! Finds the identities, organisations and administrators that a config update would lock out.
//!
//! A config lists few identities. The known identities are validated under both configs, and the effect on all others
//! is derived from the CAs and policies.
//!
//! | module | contents |
//! |---|---|
//! | `identities` | the known identities |
//! | `definition` | the CAs, roles and revocation lists of one MSP |
//! | `msps` | changes to an MSP that affect all identities of a CA |
//! | `policies` | the right to change the config, to read and to write |
//! | `revocations` | revocation lists that would not take effect |

mod definition;
mod identities;
mod msps;
mod policies;
mod revocations;

use bytes::Bytes;
use configtx::Bundle;
use configtx::validator::consenters::identity_faults;

use crate::config_change::facts::plain;
use crate::config_update::UpdateEnvelope;
pub(crate) use definition::Definition;
use identities::Known;
pub(crate) use revocations::defective_lists;
pub use revocations::ineffective_revocation;

/// The effect of an update on access to the channel, one line for each finding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Impact {
    /// Losses of access that the update does not state, or that cannot be undone.
    pub lockouts: Vec<String>,
    /// Losses of access that the update states, such as a revocation, and new settings that cannot work.
    pub warnings: Vec<String>,
}

impl Impact {
    /// Compares `current` with `new`, the result of `update`. `own` are serialized identities that are in use, in
    /// addition to the update's signers.
    pub fn new(current: &Bundle, new: &Bundle, update: &UpdateEnvelope, own: &[Bytes]) -> Self {
        let known = Known::new(current, [&update.creators(), own].concat());
        let mut impact = Self::default();
        msps::check(current, new, &known, &mut impact);
        known.check(current, new, &mut impact);
        policies::check(current, new, update, &known, &mut impact);
        impact.check_revoked_consenters(current, new);
        impact
    }

    /// A BFT config keeps a node's certificate after a renewal, so a list of old certificates can disable the node.
    fn check_revoked_consenters(&mut self, current: &Bundle, new: &Bundle) {
        let known = identity_faults(current);
        for fault in identity_faults(new) {
            if fault.problem.is_revocation() && !known.iter().any(|old| old.entry == fault.entry) {
                self.lock_out(&format!(
                    "{fault}. The consenter would count as failed. Remove it first or, if it has a renewed certificate, \
                     put that into the config: ordain config replace-consenter NODE NODE --identity MSPID:NEW.pem"
                ));
            }
        }
    }

    /// Validates the signers of `update` under the MSPs that it writes. No other check is possible without the config.
    pub fn without_config(update: &UpdateEnvelope) -> Self {
        let mut impact = Self::default();
        identities::check_written_msps(update, &mut impact);
        impact
    }

    fn lock_out(&mut self, text: &str) {
        self.lockouts.push(plain(text));
    }

    fn warn(&mut self, text: &str) {
        self.warnings.push(plain(text));
    }

    fn add(&mut self, is_lockout: bool, text: &str) {
        if is_lockout {
            self.lock_out(text);
        } else {
            self.warn(text);
        }
    }
}
