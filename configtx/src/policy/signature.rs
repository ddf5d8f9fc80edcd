//! Signature policies: trees of n-out-of rules over principals.
//!
//! Evaluation is greedy, without backtracking: a `signed_by` takes the first unused identity that fits, rules run left
//! to right without stopping early, and a failed rule releases its identities (`docs/spec/rules.md` §9). So the order
//! of signatures and of rules matters.

use std::fmt;

use protos::wire::common::signature_policy::Type;
use protos::wire::common::{SignaturePolicy as WireRule, SignaturePolicyEnvelope};

use super::PolicyFault;
use crate::identity::{AnyIdentity, MspManager, Principal};

#[derive(Debug)]
pub(super) struct SignaturePolicy {
    principals: Vec<Principal>,
    rule: Rule,
}

#[derive(Debug)]
enum Rule {
    /// Index into the principals.
    SignedBy(usize),
    NOutOf {
        n: i32,
        rules: Vec<Rule>,
    },
}

impl SignaturePolicy {
    /// Nesting is bounded by what the decoder of `envelope` accepted.
    pub(super) fn compile(
        envelope: &SignaturePolicyEnvelope,
        msps: &MspManager,
    ) -> Result<Self, PolicyFault> {
        if envelope.version != 0 {
            return Err(PolicyFault::Version {
                found: envelope.version,
            });
        }
        let rule = envelope.rule.as_ref().ok_or(PolicyFault::NoRule)?;
        let rule = Rule::compile(rule, envelope.identities.len())?;
        let principals = envelope
            .identities
            .iter()
            .map(|principal| msps.principal(principal))
            .collect();
        Ok(Self { principals, rule })
    }

    /// All principals of the policy, including unused ones.
    pub(super) fn principals(&self) -> &[Principal] {
        &self.principals
    }

    /// Appends the principals that the rule refers to, which may be a subset of the policy's principals.
    pub(super) fn add_referenced_principals<'a>(&'a self, referenced: &mut Vec<&'a Principal>) {
        let indices = self.rule.principals();
        referenced.extend(indices.iter().map(|index| &self.principals[*index]));
    }

    fn describe(&self, rule: &Rule) -> String {
        match rule {
            Rule::SignedBy(index) => self.principals[*index].to_string(),
            Rule::NOutOf { n, rules } => {
                let rules: Vec<_> = rules.iter().map(|rule| self.describe(rule)).collect();
                format!("{n} of [{}]", rules.join(", "))
            }
        }
    }

    pub(super) fn holds(&self, identities: &[AnyIdentity]) -> bool {
        let mut used_up = UsedIdentities {
            used: vec![false; identities.len()],
            order: Vec::new(),
        };
        self.evaluate(&self.rule, identities, &mut used_up)
    }

    /// Evaluates `rule`. If the rule fails, `used_up` is left unchanged.
    fn evaluate(&self, rule: &Rule, identities: &[AnyIdentity], used_up: &mut UsedIdentities) -> bool {
        match rule {
            Rule::SignedBy(index) => {
                let principal = &self.principals[*index];
                let fits = |index: &usize| !used_up.used[*index] && identities[*index].satisfies(principal);
                let found = (0..identities.len()).find(fits);
                found.inspect(|index| used_up.take(*index)).is_some()
            }
            Rule::NOutOf { n, rules } => {
                let before = used_up.order.len();
                let holding = rules
                    .iter()
                    .filter(|rule| self.evaluate(rule, identities, used_up))
                    .count();
                let holds = usize::try_from(*n).is_ok_and(|n| holding >= n) || *n <= 0;
                if !holds {
                    used_up.rollback(before);
                }
                holds
            }
        }
    }
}

impl fmt::Display for SignaturePolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(&self.rule))
    }
}

impl Rule {
    /// Returns the indices of the principals that the rule refers to.
    fn principals(&self) -> Vec<usize> {
        match self {
            Self::SignedBy(index) => vec![*index],
            Self::NOutOf { rules, .. } => rules.iter().flat_map(Self::principals).collect(),
        }
    }

    fn compile(rule: &WireRule, principals: usize) -> Result<Self, PolicyFault> {
        match rule.r#type.as_ref().ok_or(PolicyFault::NoRule)? {
            Type::SignedBy(index) => usize::try_from(*index)
                .ok()
                .filter(|index| *index < principals)
                .map(Self::SignedBy)
                .ok_or(PolicyFault::Index {
                    index: *index,
                    principals,
                }),
            Type::NOutOf(gate) => {
                let rules = gate.rules.iter().map(|rule| Self::compile(rule, principals));
                Ok(Self::NOutOf {
                    n: gate.n,
                    rules: rules.collect::<Result<_, _>>()?,
                })
            }
        }
    }
}

/// The identities counted so far, in the order of use.
struct UsedIdentities {
    used: Vec<bool>,
    order: Vec<usize>,
}

impl UsedIdentities {
    fn take(&mut self, index: usize) {
        self.used[index] = true;
        self.order.push(index);
    }

    fn rollback(&mut self, keep: usize) {
        self.order
            .drain(keep..)
            .for_each(|position| self.used[position] = false);
    }
}
