//! The strictness of config validation, which depends on whether the config has been ordered.

/// The stage at which a config is checked.
///
/// Before a config is ordered, it is safe to be stricter than Fabric. Once it is committed, a node must accept
/// whatever a supported release accepts (`docs/spec/rules.md` §8.6); otherwise channels would fork.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// A config that is proposed, or that a node joins with.
    Intake,
    /// A config found in a committed block.
    Commit,
}
