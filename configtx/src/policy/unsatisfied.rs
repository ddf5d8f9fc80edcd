//! Explains why signers do not satisfy a policy, by listing the identities that match none of its roles.

use identity::{AnyIdentity, IdentityError, Principal};

use super::{Policy, RULES_MAX, Rule};

/// Maximum number of roles or organizational units in a message. A policy may name thousands.
const LISTED_MAX: usize = 8;
/// Maximum number of items searched for distinct ones. Formatting a principal may parse a certificate.
const SEARCHED_MAX: usize = 64;

/// Why a signature does not count.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RejectedSignature {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("the signature does not verify")]
    Signature,
}

impl Policy {
    /// Explains why `identities`, the valid signers among `given` signatures, do not satisfy the policy.
    pub(super) fn explain_failure(&self, identities: &[AnyIdentity], given: usize) -> String {
        let referenced = self.principals(RULES_MAX);
        let is_unfit =
            |identity: &&AnyIdentity| !referenced.iter().any(|principal| identity.satisfies(principal));
        match identities.iter().find(is_unfit) {
            Some(unfit) => describe_mismatch(unfit, &referenced),
            None => format!(
                "not enough valid signatures: only {} of {given} signatures were accepted",
                identities.len()
            ),
        }
    }

    /// Whether `identity` has any of the roles that the policy asks for.
    pub(crate) fn names(&self, identity: &AnyIdentity) -> bool {
        let is_named = |rules_max| {
            let principals = self.principals(rules_max);
            principals.iter().any(|principal| identity.satisfies(principal))
        };
        is_named(RULES_MAX) || is_named(usize::MAX)
    }

    /// Returns the principals of the policy or of its sub-policies, up to a weight of `rules_max` from each.
    fn principals(&self, rules_max: usize) -> Vec<&Principal> {
        match &self.rule {
            Rule::Signature(rule) => rule.referenced(rules_max).collect(),
            Rule::ImplicitMeta(rule) => {
                let policies = rule.policies().iter();
                policies.flat_map(|policy| policy.principals(rules_max)).collect()
            }
        }
    }
}

/// Returns a description such as `Org1MSP (OU=peer) matches none of Org1MSP.admin, Org1MSP.client`.
fn describe_mismatch(identity: &AnyIdentity, referenced: &[&Principal]) -> String {
    if let Err(fault) = identity.validate() {
        return fault.to_string();
    }
    let msp_id = identity.msp_id();
    let (units, lacks_node_ous) = match identity {
        AnyIdentity::X509(identity) => {
            let units = identity.organizational_units().iter();
            (
                listed(units.map(|unit| format!("OU={unit}"))),
                !identity.msp().has_node_ous(),
            )
        }
        AnyIdentity::Idemix(identity) => (format!("Idemix, OU={}", identity.organizational_unit()), false),
    };
    let units = if units.is_empty() { "no OU" } else { &units };
    // Principals of the identity's own organisation are the most useful. If there are none, list all.
    let same_msp = referenced.iter().filter(|principal| principal.allows_msp(msp_id));
    let mut roles = listed(same_msp.map(ToString::to_string));
    if roles.is_empty() {
        roles = listed(referenced.iter().map(ToString::to_string));
    }
    if roles.is_empty() {
        return "no identity can satisfy the policy".to_owned();
    }
    let hint = if lacks_node_ous {
        "; NodeOUs are not enabled in its MSP, so OUs do not map to roles"
    } else {
        ""
    };
    format!("{msp_id} ({units}) matches none of {roles}{hint}")
}

/// Joins the first distinct items of `all`.
fn listed(all: impl Iterator<Item = String>) -> String {
    let mut shown: Vec<String> = Vec::new();
    for one in all.take(SEARCHED_MAX) {
        if shown.contains(&one) {
            continue;
        }
        if shown.len() == LISTED_MAX {
            shown.push("...".to_owned());
            break;
        }
        shown.push(one);
    }
    shown.join(", ")
}
