//! Implicit meta policies, which combine the policies of a group's direct sub-groups.

use std::sync::Arc;

use protos::wire::common::ImplicitMetaPolicy;
use protos::wire::common::implicit_meta_policy::Rule;

use super::{Policy, Reading};

#[derive(Debug)]
pub(super) struct ImplicitMeta {
    /// One per sub-group that has the policy. The other sub-groups count as unsatisfied.
    policies: Vec<Arc<Policy>>,
    sub_policy: String,
    sub_groups: usize,
    threshold: Threshold,
    is_disputed: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Threshold {
    AtLeast(usize),
    /// Fabric's behaviour for an unknown rule number. Intake rejects such a rule, but in a committed block all nodes
    /// must treat it alike.
    None,
}

impl ImplicitMeta {
    /// `sub_groups` has one entry per direct sub-group, holding the sub-policy that `wire` names.
    pub(super) fn new(wire: &ImplicitMetaPolicy, sub_groups: Vec<Option<Arc<Policy>>>) -> Self {
        let threshold = threshold(wire.rule, sub_groups.len());
        let is_disputed = |policy: &Arc<Policy>| {
            policy.is_disputed() || !Reading::Legacy.resolves(&wire.sub_policy, policy)
        };
        Self {
            is_disputed: sub_groups.iter().flatten().any(is_disputed),
            sub_policy: wire.sub_policy.clone(),
            sub_groups: sub_groups.len(),
            policies: sub_groups.into_iter().flatten().collect(),
            threshold,
        }
    }

    /// Returns true if the rule number is unknown (`docs/spec/rules.md` §9).
    pub(super) fn is_unknown(&self) -> bool {
        self.threshold == Threshold::None
    }

    pub(super) fn is_disputed(&self) -> bool {
        self.is_disputed
    }

    /// Returns the sub-policies found in the sub-groups.
    pub(super) fn policies(&self) -> &[Arc<Policy>] {
        &self.policies
    }

    /// The number of sub-groups.
    pub(super) fn sub_groups(&self) -> usize {
        self.sub_groups
    }

    /// The number of policies that must be satisfied, or `None` if the rule is unknown.
    pub(super) fn needed(&self) -> Option<usize> {
        match self.threshold {
            Threshold::AtLeast(count) => Some(count),
            Threshold::None => None,
        }
    }

    /// Combines the verdicts of the sub-policies. Returns `None` if the result depends on one that has no verdict.
    pub(super) fn combine(
        &self,
        reading: Reading,
        mut verdict: impl FnMut(&Policy) -> Option<bool>,
    ) -> Option<bool> {
        let needed = self.needed().unwrap_or(1);
        let mut satisfied = 0;
        let mut undecided = 0;
        for policy in self
            .policies
            .iter()
            .filter(|policy| reading.resolves(&self.sub_policy, policy))
        {
            if satisfied == needed {
                break;
            }
            match verdict(policy) {
                Some(holds) => satisfied += usize::from(holds),
                None => undecided += 1,
            }
        }
        let is_reached = satisfied == needed;
        if !is_reached && satisfied + undecided >= needed {
            return None;
        }
        Some(is_reached != self.is_unknown())
    }
}

fn threshold(rule: i32, sub_groups: usize) -> Threshold {
    match Rule::try_from(rule) {
        Ok(_) if sub_groups == 0 => Threshold::AtLeast(0),
        Ok(Rule::Any) => Threshold::AtLeast(1),
        Ok(Rule::All) => Threshold::AtLeast(sub_groups),
        Ok(Rule::Majority) => Threshold::AtLeast(sub_groups / 2 + 1),
        Err(_) => Threshold::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_follow_the_number_of_sub_groups() {
        for (sub_groups, any, all, majority) in [
            (0, 0, 0, 0),
            (1, 1, 1, 1),
            (2, 1, 2, 2),
            (3, 1, 3, 2),
            (4, 1, 4, 3),
        ] {
            for (rule, expected) in [(Rule::Any, any), (Rule::All, all), (Rule::Majority, majority)] {
                assert_eq!(
                    threshold(rule as i32, sub_groups),
                    Threshold::AtLeast(expected),
                    "{rule:?}"
                );
            }
        }
        assert_eq!(threshold(3, 2), Threshold::None);
        assert_eq!(threshold(-1, 2), Threshold::None);
    }
}
