//! Checks certificate policies along a chain (RFC 9618).
//!
//! Go has checked policies since 1.24. The legacy dialect checks them only if a constraint is critical.

use std::collections::{BTreeMap, BTreeSet};

use x509_parser::extensions::{CertificatePolicies, InhibitAnyPolicy, PolicyConstraints, PolicyMappings};

use super::Dialect;
use super::chain::Chain;

/// The encoded identifier of `anyPolicy`.
const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0];

type Policy = Box<[u8]>;

/// The policy extensions of a certificate.
#[derive(Debug, Default)]
pub struct PolicyRules {
    policies: BTreeSet<Policy>,
    /// Pairs of issuer domain policy and subject domain policy.
    mappings: Vec<(Policy, Policy)>,
    /// Number of further certificates after which an explicit policy is required.
    explicit_after: Option<u32>,
    /// Number of further certificates after which a mapping removes the policy that it names.
    no_mapping_after: Option<u32>,
    /// Number of further certificates after which `anyPolicy` no longer matches.
    no_any_after: Option<u32>,
    /// Whether any extension that constrains policies is critical.
    pub is_critical_constraint: bool,
}

impl PolicyRules {
    pub(crate) fn set_policies(&mut self, found: &CertificatePolicies<'_>) {
        self.policies = found
            .iter()
            .map(|policy| policy.policy_id.as_bytes().into())
            .collect();
    }

    pub(crate) fn set_mappings(&mut self, found: &PolicyMappings<'_>) {
        let mapping = found.mappings.iter().map(|mapping| {
            let [issuer, subject] = [&mapping.issuer_domain_policy, &mapping.subject_domain_policy];
            (issuer.as_bytes().into(), subject.as_bytes().into())
        });
        self.mappings = mapping.collect();
    }

    pub(crate) fn set_constraints(&mut self, found: &PolicyConstraints) {
        self.explicit_after = found.require_explicit_policy;
        self.no_mapping_after = found.inhibit_policy_mapping;
    }

    pub(crate) fn set_inhibition(&mut self, found: &InhibitAnyPolicy) {
        self.no_any_after = Some(found.skip_certs);
    }

    /// Returns the policies from `above` that remain valid at this certificate.
    fn propagate(&self, above: &ValidPolicies, any_counts: bool) -> ValidPolicies {
        let continued: BTreeSet<_> = above.continued().collect();
        let is_inherited = |policy: &Policy| above.0.contains_key(ANY) || continued.contains(policy);
        let own = self
            .policies
            .iter()
            .filter(|policy| ***policy != *ANY && is_inherited(policy));
        let mut valid = ValidPolicies(
            own.map(|policy| (policy.clone(), [policy.clone()].into()))
                .collect(),
        );
        if any_counts && self.policies.contains(ANY) {
            for &policy in &continued {
                let entry = valid.0.entry(policy.clone());
                entry.or_insert_with(|| [policy.clone()].into());
            }
        }
        valid
    }

    /// Applies the policy mappings for subsequent certificates. Returns false if a mapping is illegal.
    fn rename(&self, valid: &mut ValidPolicies, may_map: bool) -> bool {
        if !may_map {
            for (issuer, _) in &self.mappings {
                valid.0.remove(issuer);
            }
            return true;
        }
        let mut renamed: BTreeMap<&Policy, BTreeSet<Policy>> = BTreeMap::new();
        for (issuer, subject) in &self.mappings {
            if **issuer == *ANY || **subject == *ANY {
                return false;
            }
            renamed.entry(issuer).or_default().insert(subject.clone());
        }
        for (issuer, subjects) in renamed {
            if valid.0.contains_key(issuer) || valid.0.contains_key(ANY) {
                valid.0.insert(issuer.clone(), subjects);
            }
        }
        true
    }
}

/// The policies that are valid from the root down to a certificate, each mapped to the policies that match it in the
/// next certificate.
struct ValidPolicies(BTreeMap<Policy, BTreeSet<Policy>>);

impl ValidPolicies {
    fn continued(&self) -> impl Iterator<Item = &Policy> {
        self.0.values().flatten()
    }
}

/// Returns true if `chain` meets the policy requirements of its certificates, or if no certificate requires a policy.
pub(crate) fn hold(chain: &Chain, dialect: Dialect) -> bool {
    let mut rules = chain.iter().map(|link| &link.extensions().policy_rules);
    dialect == Dialect::Legacy && !rules.any(|rules| rules.is_critical_constraint) || check_policies(chain)
}

fn check_policies(chain: &Chain) -> bool {
    // The root's policy extensions are ignored.
    let Some((_, [leaf, cas @ ..])) = chain.split_last() else {
        return true;
    };
    let never = u32::try_from(chain.len()).unwrap_or(u32::MAX);
    let (mut explicit, mut mapping, mut any) = (never, never, never);
    let mut valid = Some(ValidPolicies([(ANY.into(), [ANY.into()].into())].into()));
    for ca in cas.iter().rev() {
        let rules = &ca.extensions().policy_rules;
        let is_self_issued = ca.raw_issuer() == ca.raw_subject();
        valid = valid
            .filter(|_| !rules.policies.is_empty())
            .map(|above| rules.propagate(&above, any > 0 || is_self_issued));
        let is_renamed = valid
            .as_mut()
            .is_none_or(|valid| rules.rename(valid, mapping > 0));
        if !is_renamed || (explicit == 0 && valid.is_none()) {
            return false;
        }
        let passed = u32::from(!is_self_issued);
        let next = |left: u32, wanted: Option<u32>| left.saturating_sub(passed).min(wanted.unwrap_or(never));
        explicit = next(explicit, rules.explicit_after);
        mapping = next(mapping, rules.no_mapping_after);
        any = next(any, rules.no_any_after);
    }
    let rules = &leaf.extensions().policy_rules;
    let valid = valid
        .filter(|_| !rules.policies.is_empty())
        .map(|above| rules.propagate(&above, any > 0));
    let must_have_one = explicit <= 1 || rules.explicit_after == Some(0);
    !must_have_one || valid.is_some_and(|valid| !valid.0.is_empty())
}

#[cfg(test)]
mod tests;
