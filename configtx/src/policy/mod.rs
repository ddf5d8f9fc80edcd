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
//! | `reading` | [`Reading`]: the rules on which releases disagree |
//! | `unsatisfied` | explains why a set of signers does not satisfy a policy |
//! | `state` | [`PolicyState`]: which signatures a policy has, and which it lacks |
//! | `tree` | [`PolicyTree`]: the policies of a configuration by path |

mod implicit;
mod reading;
mod signature;
mod state;
mod tree;
mod unsatisfied;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use protos::wire::common::Policy as WirePolicy;
use protos::wire::common::policy::PolicyType;

use identity::{AnyIdentity, Identity, MspManager, Principal};

use implicit::ImplicitMeta;
pub use reading::Reading;
use signature::SignaturePolicy;
pub use state::{PolicyState, Requirement};
pub use tree::{PolicyFault, PolicyTree, PolicyTreeError};
pub(crate) use unsatisfied::RejectedSignature;

/// The most rules that intake allows in the policies of one organisation. A committed policy may have millions, and is
/// then evaluated only if the other policies do not determine the result.
pub(crate) const RULES_MAX: usize = 10_000;
/// The most rules that are evaluated for a request, about a millisecond of CPU time.
const REQUEST_WORK_MAX: u64 = 1 << 17;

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

    /// Like [`evaluate`](Self::evaluate), which accepts what any reading accepts, but with one reading.
    pub fn is_satisfied_in(&self, reading: Reading, signed: &[SignedData<'_>]) -> bool {
        self.holds_in(reading, &accepted_identities(&self.msps, signed))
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

    /// Evaluates over the signer of a request, at a bounded cost. Refuses the signer if only an oversized policy or
    /// only some readings authorise it, so this function must never decide whether a block or a proposal is valid.
    pub fn evaluate_request(&self, signer: Option<&AnyIdentity>) -> Result<(), PolicyError> {
        let signers = signer.map_or(&[][..], std::slice::from_ref);
        let mut verdicts = Reading::all(self.is_disputed()).map(|reading| {
            let mut work = REQUEST_WORK_MAX;
            self.holds_within(signers, reading, &mut work)
        });
        match verdicts.find(|verdict| *verdict != Some(true)).unwrap_or(Some(true)) {
            Some(true) => Ok(()),
            Some(false) => Err(self.not_satisfied(self.explain_failure(signers, 1))),
            None => Err(self.not_satisfied(format!(
                "the result depends on more than {REQUEST_WORK_MAX} rules, which are not evaluated for a request"
            ))),
        }
    }

    fn decide(&self, identities: &[AnyIdentity], reason: impl FnOnce() -> String) -> Result<(), PolicyError> {
        if self.holds(identities) {
            return Ok(());
        }
        Err(self.not_satisfied(reason()))
    }

    fn not_satisfied(&self, reason: String) -> PolicyError {
        let policy = self.path.clone();
        PolicyError::NotSatisfied { policy, reason }
    }

    /// Whether this policy's own rule has a threshold below 0.
    pub(crate) fn has_negative_threshold(&self) -> bool {
        matches!(&self.rule, Rule::Signature(rule) if rule.has_negative_threshold())
    }

    /// Whether this policy's own rule has a principal that only some Fabric releases evaluate.
    pub(crate) fn has_oversized_principal(&self) -> bool {
        matches!(&self.rule, Rule::Signature(rule) if rule.has_oversized_principal())
    }

    /// Whether the readings can disagree on this policy.
    pub(crate) fn is_disputed(&self) -> bool {
        match &self.rule {
            Rule::Signature(rule) => rule.has_oversized_principal(),
            Rule::ImplicitMeta(rule) => rule.is_disputed(),
        }
    }

    /// Returns the MSP IDs in this policy's own rule that belong to no organisation.
    fn unknown_msp_ids(&self) -> Vec<&str> {
        let Rule::Signature(rule) = &self.rule else {
            return Vec::new();
        };
        let named = rule.referenced(usize::MAX).flat_map(Principal::msp_ids);
        named.filter(|msp_id| !self.msps.contains(msp_id)).collect()
    }

    /// Whether a signature of `identity` counts towards the policy. A sub-policy must need no other signature, because
    /// its organisation can withhold one.
    pub(crate) fn counts(&self, identity: &AnyIdentity) -> bool {
        let alone = std::slice::from_ref(identity);
        self.holds(alone)
            || match &self.rule {
                Rule::Signature(_) => self.names(identity),
                Rule::ImplicitMeta(rule) => rule.policies().iter().any(|policy| policy.holds(alone)),
            }
    }

    fn holds(&self, identities: &[AnyIdentity]) -> bool {
        Reading::all(self.is_disputed()).any(|reading| self.holds_in(reading, identities))
    }

    fn holds_in(&self, reading: Reading, identities: &[AnyIdentity]) -> bool {
        let mut unlimited = u64::MAX;
        self.holds_within(identities, reading, &mut unlimited) == Some(true)
    }

    /// Evaluates the policy, and subtracts the cost, rules times signers, from `work`. Returns `None` if `work` is not
    /// enough. Any other result is the same as without a limit.
    pub(crate) fn holds_within(
        &self,
        identities: &[AnyIdentity],
        reading: Reading,
        work: &mut u64,
    ) -> Option<bool> {
        self.verdict(identities, reading, RULES_MAX, work)
            .or_else(|| self.verdict(identities, reading, usize::MAX, work))
    }

    /// Skips the signature policies that have more than `rules_max` rules, or cost more than the remaining `work`.
    fn verdict(
        &self,
        identities: &[AnyIdentity],
        reading: Reading,
        rules_max: usize,
        work: &mut u64,
    ) -> Option<bool> {
        match &self.rule {
            Rule::Signature(rule) if rule.rules() > rules_max => None,
            Rule::Signature(rule) => {
                let cost = rule.rules().saturating_mul(identities.len().max(1));
                *work = work.checked_sub(cost as u64)?;
                Some(rule.holds(identities, reading))
            }
            Rule::ImplicitMeta(rule) => rule.combine(reading, |policy| {
                policy.verdict(identities, reading, rules_max, work)
            }),
        }
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Policy({})", self.path)
    }
}

/// Returns the number of rules in an encoded policy, where a long principal counts as several. Passes each listed
/// identity to `visit` instead of reading it.
pub(crate) fn count_rules(policy: &WirePolicy, visit: &dyn Fn(&[u8])) -> usize {
    if policy.r#type != PolicyType::Signature as i32 {
        return 1;
    }
    let read = |serialized: &[u8]| {
        visit(serialized);
        None
    };
    SignaturePolicy::compile(&policy.value, &read).map_or(0, |rule| rule.rules())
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
