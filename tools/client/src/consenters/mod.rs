//! Verifies the consenters of a Raft or BFT config before a command writes or submits it.
//!
//! | check | against |
//! |---|---|
//! | [`check_update`] | the MSPs, with the rules of [`configtx::validator::consenters`], and the host names in TLS certificates |
//! | [`RunningNodes::check_update`] | the keys of the nodes that can be reached |

mod running;
mod settings;
#[cfg(test)]
mod tests;

use std::time::SystemTime;

use configtx::Bundle;
use configtx::intake::bft::has_derived_policy;
use configtx::keys::{BLOCK_VALIDATION_PATH, ORDERER};
use configtx::validator::consenters::{self, ConsenterError, Fault, address, entries};
use identity::Certificate;
use protos::wire::common::Consenter;
use sdk::tls::{holds_for, names};

pub use running::{Mismatch, RunningNode, RunningNodes};
pub use settings::{NEW_VIEW_ADVICE, oversized_new_view, reduced_tolerance};

/// The reason that a config update would harm the channel.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// An entry is not valid under the MSPs.
    #[error(transparent)]
    Invalid(#[from] ConsenterError),
    /// An entry's TLS server certificate is for other hosts.
    #[error(transparent)]
    Host(#[from] WrongHost),
    /// The policy for block signatures does not name the consenters.
    #[error("policy {BLOCK_VALIDATION_PATH} does not match the BFT consenters")]
    BlockValidation,
    /// An entry's keys do not match those of the node at its address.
    #[error(transparent)]
    Mismatch(Box<Mismatch>),
    /// A running node does not listen at its new address.
    #[error("consenter {given} is running, but does not respond at this address")]
    Address {
        /// The address in the entry.
        given: String,
    },
    /// The channel would not accept the blocks that a running node signs.
    #[error("the channel would reject blocks signed by the node at {address}: {problem}")]
    Signer {
        /// Address of the node.
        address: String,
        /// The reason that the node's enrolment certificate is invalid.
        problem: Box<consenters::Problem>,
    },
}

/// A TLS server certificate that is not valid for the host of its consenter.
#[derive(Debug, thiserror::Error)]
#[error("the other consenters would be unable to connect to {address}: its certificate is for {hosts}")]
pub struct WrongHost {
    address: String,
    hosts: String,
}

/// Checks the consenters in an update from `old` to `new`, and returns warnings.
///
/// This check is stricter than a node's own validation: only a revocation may invalidate an unchanged entry. The TLS
/// certificates of unchanged BFT entries are left to [`RunningNodes::check_update`]. The caller adds
/// [`reduced_tolerance`], because that warning depends on the whole plan.
pub fn check_update(old: &Bundle, new: &Bundle, now: SystemTime) -> Result<Vec<String>, UpdateError> {
    let mut warnings = Vec::new();
    for fault in consenters::check_update(old, new, now)? {
        if is_bft_tls_fault(new, &fault) {
            warnings.push(format!("{fault}. The node must use a renewed certificate"));
            continue;
        }
        // `lockout` decides on a revocation.
        if !fault.problem.is_revocation() {
            return Err(ConsenterError::Invalid(Box::new(fault)).into());
        }
    }
    let before = entries(old);
    for entry in entries(new) {
        let is_unchanged =
            |known: &Consenter| known.host == entry.host && known.server_tls_cert == entry.server_tls_cert;
        if !before.iter().any(is_unchanged) {
            check_host(&entry)?;
        }
    }
    if new.orderer().is_bft() && !has_derived_policy(new) {
        return Err(UpdateError::BlockValidation);
    }
    warnings.extend(settings::warnings(old, new));
    Ok(warnings)
}

/// Checks the host names in the entry's TLS server certificate. An unreadable certificate is not reported here, but by
/// the validation of the entry.
pub fn check_host(entry: &Consenter) -> Result<(), WrongHost> {
    let Ok(certificate) = Certificate::from_pem(&entry.server_tls_cert) else {
        return Ok(());
    };
    let der = certificate.der().to_vec().into();
    if holds_for(&der, entry.host.trim_matches(['[', ']'])) {
        return Ok(());
    }
    Err(WrongHost {
        address: address(entry),
        hosts: names::hosts(&der).join(", "),
    })
}

/// Whether the update changes the consenters, or the orderer organisations and policies that decide their validity.
pub fn are_affected(old: &Bundle, new: &Bundle) -> bool {
    let rules = |config: &Bundle| {
        let orderer = config.config().channel_group.as_ref()?.groups.get(ORDERER)?;
        Some((orderer.groups.clone(), orderer.policies.clone()))
    };
    entries(old) != entries(new) || rules(old) != rules(new) || old.capabilities() != new.capabilities()
}

/// Whether `fault` concerns the TLS certificate of a BFT member. BFT members can renew their TLS certificates without a
/// config update.
fn is_bft_tls_fault(config: &Bundle, fault: &Fault) -> bool {
    config.orderer().is_bft() && !fault.problem.is_about_identity()
}
