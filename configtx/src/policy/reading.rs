//! The ways in which the supported releases evaluate the rare policies on which they disagree (`docs/spec/rules.md` §8.7).

use super::Policy;

/// One release's rules for evaluating a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reading {
    /// Fabric before v3.1.6. Any byte may follow the group's path in an absolute policy name.
    OlderFabric,
    /// Fabric v3.1.6. In addition, no signer satisfies an oversized combined principal.
    NewerFabric,
    /// Ordain up to 0.8.0, and the agents' rules. All principals count, and an absolute name must be exact.
    Legacy,
}

impl Reading {
    /// The readings to evaluate. One suffices unless they can disagree.
    pub(crate) fn all(may_disagree: bool) -> impl Iterator<Item = Self> {
        let all = [Self::OlderFabric, Self::NewerFabric, Self::Legacy];
        all.into_iter().take(if may_disagree { all.len() } else { 1 })
    }

    /// Whether this reading finds `policy` by `name`, as Fabric does.
    pub(crate) fn resolves(self, name: &str, policy: &Policy) -> bool {
        self != Self::Legacy || !name.starts_with('/') || name == policy.path()
    }
}
