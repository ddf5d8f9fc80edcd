//! Looks up policies by path and evaluates them against signatures (`docs/spec/rules.md` §6, §9).
//!
//! ```text
//! [SignedData] --verify, one by one--> [Identity] --Policy--> satisfied or not
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `signature` | n-of trees over principals, each identity used once |
//! | `implicit` | any, all or the majority of the sub-groups' policies |
//! | `unsatisfied` | explains why a set of signers does not satisfy a policy |
//! | `state` | [`PolicyState`]: which signatures a policy has, and which it lacks |
//! | `tree` | [`PolicyTree`]: the policies of a configuration by path |

mod implicit;
mod signature;
mod state;
mod tree;
mod unsatisfied;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::identity::{AnyIdentity, Identity, MspManager, Principal};

use implicit::ImplicitMeta;
use signature::SignaturePolicy;
pub use state::{PolicyState, Requirement, SignerName};
pub use tree::{PolicyFault, PolicyTree, PolicyTreeError};
pub(crate) use unsatisfied::RejectedSignature;

/// A signature as received.
#[derive(Clone, Copy, Debug)]
pub struct SignedData<'a> {
    /// The encoded `SerializedIdentity` of the signer.
    pub identity: &'a [u8],
    /// The bytes that were signed.
    pub data: &'a [u8],
    pub signature: &'a [u8],
}

/// Why a policy is not satisfied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyError {
    /// There are not enough valid signatures.
    #[error("policy {policy} is not satisfied: {reason}")]
    NotSatisfied {
        policy: String,
        /// The reason that the signers are insufficient.
        reason: String,
    },
    /// There is no such policy, so it is never satisfied.
    #[error("policy {policy:?} does not exist")]
    Unknown {
        /// The requested policy name.
        policy: String,
    },
}

pub struct Policy {
    path: String,
    msps: Arc<MspManager>,
    rule: Rule,
}

enum Rule {
    Signature(SignaturePolicy),
    ImplicitMeta(ImplicitMeta),
}

impl Policy {
    /// The policy's absolute path, such as `/Channel/Writers`.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Verifies each signature individually, and evaluates the policy over the signers of the valid ones.
    pub fn evaluate(&self, signed: &[SignedData<'_>]) -> Result<(), PolicyError> {
        let (accepted, uncounted) = accept(&self.msps, signed);
        self.evaluate_verified(&accepted, signed.len(), uncounted.as_ref())
    }

    /// Evaluates the policy over the distinct valid signers. `given` is the total number of signatures, and `rejected`
    /// is the error from one invalid signature.
    pub(crate) fn evaluate_verified(
        &self,
        signers: &[AnyIdentity],
        given: usize,
        rejected: Option<&RejectedSignature>,
    ) -> Result<(), PolicyError> {
        match rejected {
            Some(reason) if signers.is_empty() => self.decide(signers, || reason.to_string()),
            _ => self.decide(signers, || self.explain_failure(signers, given)),
        }
    }

    /// Evaluates over distinct signers whose signatures are already verified.
    pub fn evaluate_signers(&self, signers: &[AnyIdentity]) -> Result<(), PolicyError> {
        self.decide(signers, || self.explain_failure(signers, signers.len()))
    }

    /// [`evaluate_signers`](Self::evaluate_signers) for X.509 identities.
    pub fn evaluate_identities(&self, identities: &[Arc<Identity>]) -> Result<(), PolicyError> {
        self.evaluate_signers(&as_signers(identities))
    }

    fn decide(&self, identities: &[AnyIdentity], reason: impl FnOnce() -> String) -> Result<(), PolicyError> {
        if self.holds(identities) {
            return Ok(());
        }
        Err(PolicyError::NotSatisfied {
            policy: self.path.clone(),
            reason: reason(),
        })
    }

    /// Returns the MSP IDs in this policy's own rule that belong to no organisation.
    fn unknown_msp_ids(&self) -> Vec<&str> {
        let mut referenced = Vec::new();
        if let Rule::Signature(rule) = &self.rule {
            rule.add_referenced_principals(&mut referenced);
        }
        let named = referenced.into_iter().flat_map(Principal::msp_ids);
        named.filter(|msp_id| !self.msps.contains(msp_id)).collect()
    }

    fn holds(&self, identities: &[AnyIdentity]) -> bool {
        match &self.rule {
            Rule::Signature(rule) => rule.holds(identities),
            Rule::ImplicitMeta(rule) => rule.holds(identities),
        }
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Policy({})", self.path)
    }
}

fn as_signers(identities: &[Arc<Identity>]) -> Vec<AnyIdentity> {
    identities.iter().cloned().map(AnyIdentity::X509).collect()
}

/// Returns the distinct signers of the valid signatures, in order.
///
/// Unparsable identities and invalid signatures are skipped. A later valid signature by the same identity still counts.
/// Identities are validated only as far as parsing requires.
pub fn accepted_identities(msps: &MspManager, signed: &[SignedData<'_>]) -> Vec<AnyIdentity> {
    accept(msps, signed).0
}

/// Like [`accepted_identities`], but also returns the error of the last rejected signature.
fn accept(msps: &MspManager, signed: &[SignedData<'_>]) -> (Vec<AnyIdentity>, Option<RejectedSignature>) {
    let (mut valid, mut uncounted) = (Vec::new(), None);
    for one in signed {
        match verified_signer(msps, one) {
            Ok(identity) => valid.push(identity),
            Err(fault) => uncounted = Some(fault),
        }
    }
    (distinct_signers(valid), uncounted)
}

/// Removes duplicate signers, keeping the first identity for each and preserving the order.
pub(crate) fn distinct_signers(identities: Vec<AnyIdentity>) -> Vec<AnyIdentity> {
    if identities.len() < 2 {
        return identities;
    }
    let mut seen = BTreeSet::new();
    let distinct = identities.iter().filter(|&one| seen.insert(one.signer_key()));
    distinct.cloned().collect()
}

/// Verifies a signature and returns its signer.
pub(crate) fn verified_signer(
    msps: &MspManager,
    signed: &SignedData<'_>,
) -> Result<AnyIdentity, RejectedSignature> {
    let identity = msps.any_identity(signed.identity)?;
    if !identity.verify(signed.data, signed.signature) {
        return Err(RejectedSignature::Signature);
    }
    Ok(identity)
}

#[cfg(test)]
mod tests;
