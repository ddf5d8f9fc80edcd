//! Reports the signatures that a policy has and still needs, for operators who collect them.

use std::sync::Arc;

use identity::{AnyIdentity, Identity, SignerName};

use super::implicit::ImplicitMeta;
use super::signature::SignaturePolicy;
use super::{Policy, Rule, as_signers};

/// The state of a policy for a set of signers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyState {
    pub path: String,
    /// Whether the signers satisfy the policy.
    pub satisfied: bool,
    pub requirement: Requirement,
}

/// The requirements of a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Requirement {
    Signatures {
        /// The rule as text, such as `1 of [Org1MSP.admin]`.
        rule: String,
        /// The signers that match one of the principals.
        signed: Vec<SignerName>,
        /// The principals that no signer matches.
        open: Vec<String>,
    },
    SubPolicies {
        /// The number of sub-policies that must be satisfied. `None` for an unknown rule, which is satisfied only if
        /// none of the sub-policies is satisfied.
        needed: Option<usize>,
        /// The number of sub-groups, including those without such a policy, which count as unsatisfied.
        sub_groups: usize,
        parts: Vec<PolicyState>,
    },
}

impl PolicyState {
    /// Returns the distinct signers that count towards the policy or its sub-policies.
    pub fn signed(&self) -> Vec<SignerName> {
        let mut names = match &self.requirement {
            Requirement::Signatures { signed, .. } => signed.clone(),
            Requirement::SubPolicies { parts, .. } => parts.iter().flat_map(Self::signed).collect(),
        };
        names.sort();
        names.dedup();
        names
    }

    /// Returns the distinct principals whose signatures are still needed. Empty if the policy is satisfied.
    pub fn could_sign(&self) -> Vec<String> {
        if self.satisfied {
            return Vec::new();
        }
        let mut principals = match &self.requirement {
            Requirement::Signatures { open, .. } => open.clone(),
            Requirement::SubPolicies { parts, .. } => parts.iter().flat_map(Self::could_sign).collect(),
        };
        principals.sort();
        principals.dedup();
        principals
    }
}

impl Policy {
    /// The state of the policy if `identities` have signed.
    pub fn state(&self, identities: &[Arc<Identity>]) -> PolicyState {
        self.state_for(&as_signers(identities))
    }

    pub(crate) fn state_for(&self, identities: &[AnyIdentity]) -> PolicyState {
        PolicyState {
            path: self.path().to_owned(),
            satisfied: self.holds(identities),
            requirement: match &self.rule {
                Rule::Signature(rule) => signatures(rule, identities),
                Rule::ImplicitMeta(rule) => sub_policies(rule, identities),
            },
        }
    }
}

fn signatures(rule: &SignaturePolicy, identities: &[AnyIdentity]) -> Requirement {
    let principals = rule.principals();
    let is_referenced = |identity: &&AnyIdentity| principals.iter().any(|one| identity.satisfies(one));
    let is_open =
        |principal: &&identity::Principal| !identities.iter().any(|identity| identity.satisfies(principal));
    Requirement::Signatures {
        rule: rule.to_string(),
        signed: identities
            .iter()
            .filter(is_referenced)
            .map(AnyIdentity::name)
            .collect(),
        open: principals
            .iter()
            .filter(is_open)
            .map(ToString::to_string)
            .collect(),
    }
}

fn sub_policies(rule: &ImplicitMeta, identities: &[AnyIdentity]) -> Requirement {
    let parts = rule.policies().iter();
    Requirement::SubPolicies {
        needed: rule.needed(),
        sub_groups: rule.sub_groups(),
        parts: parts.map(|policy| policy.state_for(identities)).collect(),
    }
}
