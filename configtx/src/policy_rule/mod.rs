//! Parses policies from the text form that operators write: a type and a rule.
//!
//! ```text
//! ImplicitMeta   ANY Readers                                      parse_implicit
//! Signature      OR('Org1MSP.admin', AND('A.peer', 'B.peer'))     parse_signature
//!                OutOf(2, 'A.member', 'B.member', 'C.member')
//! ```
//!
//! A signature rule is a gate, whose arguments are quoted principals and nested gates. Principals are numbered from the
//! inside out: the principals of nested gates come first, from left to right, followed by the gate's own principals. A
//! principal that is named twice appears in the policy twice.
//!
//! Source: `docs/spec/tools.md` §2.4.

mod grammar;
#[cfg(test)]
mod tests;

use prost::Message as _;
use protos::wire::common::implicit_meta_policy::Rule;
use protos::wire::common::policy::PolicyType;
use protos::wire::common::{ImplicitMetaPolicy, Policy, SignaturePolicyEnvelope};

use grammar::Parser;

/// Maximum nesting depth of gates.
///
/// Nodes decode at most 100 nested messages, and each gate uses two, so no node could join a channel with deeper
/// nesting.
pub const GATES_NESTED_MAX: usize = 32;

/// Maximum number of characters of a rule shown in an error.
const SHOWN_MAX: usize = 200;

/// An error from parsing a policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyRuleError {
    /// The type is neither `ImplicitMeta` nor `Signature`.
    #[error("unknown policy type {found:?}: expected ImplicitMeta or Signature")]
    Type { found: String },
    /// The rule is not two words separated by one space.
    #[error(
        "implicit rule {rule:?} should be two words separated by a single space, such as \"ANY Readers\""
    )]
    ImplicitWords { rule: String },
    /// The first word of an implicit rule is not ANY, ALL or MAJORITY.
    #[error("implicit rule {rule:?} begins with {found:?}: expected ANY, ALL or MAJORITY")]
    ImplicitQuantity {
        rule: String,
        /// The first word of the rule.
        found: String,
    },
    /// A signature rule that does not follow the grammar.
    #[error("signature rule {:?}, column {column}: {fault}", excerpt(rule, *column))]
    Signature {
        rule: String,
        /// One-based position of the error, in characters.
        column: usize,
        fault: Fault,
    },
}

/// An error in a signature rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// An unexpected token.
    #[error("expected {expected}, found {found}")]
    Expected { expected: &'static str, found: String },
    /// No gate has this name.
    #[error("unknown gate {found:?}: expected AND, And, OR, Or, OutOf, OUTOF or outof")]
    Gate { found: String },
    /// A principal without a known role.
    #[error("principal {found:?} does not end in .member, .admin, .client, .peer or .orderer")]
    Role { found: String },
    /// A principal's MSP ID cannot be expressed in a rule.
    #[error("MSP ID {found:?} in a rule may contain only letters, digits, dots and dashes")]
    MspId { found: String },
    /// A gate has no arguments.
    #[error("a gate must contain at least one principal or nested gate")]
    Empty,
    /// The gate requires more signatures than it has arguments.
    #[error("a threshold of {n} out of {arguments} can never be satisfied")]
    TooMany {
        /// The required number.
        n: u32,
        arguments: usize,
    },
    #[error("gates are nested more than {GATES_NESTED_MAX} levels deep")]
    TooDeep,
}

/// Shortens a long rule to the text around the error.
fn excerpt(rule: &str, column: usize) -> String {
    let count = rule.chars().count();
    if count <= SHOWN_MAX {
        return rule.to_owned();
    }
    let first = column.saturating_sub(SHOWN_MAX / 2).min(count - SHOWN_MAX);
    let shown: String = rule.chars().skip(first).take(SHOWN_MAX).collect();
    let before = if first > 0 { "..." } else { "" };
    let after = if first + SHOWN_MAX < count { "..." } else { "" };
    format!("{before}{shown}{after}")
}

/// Parses `rule` as a policy of type `kind`, which must be `ImplicitMeta` or `Signature`.
pub fn parse_policy(kind: &str, rule: &str) -> Result<Policy, PolicyRuleError> {
    let (kind, value) = match kind {
        "ImplicitMeta" => (PolicyType::ImplicitMeta, parse_implicit(rule)?.encode_to_vec()),
        "Signature" => (PolicyType::Signature, parse_signature(rule)?.encode_to_vec()),
        _ => {
            return Err(PolicyRuleError::Type {
                found: kind.to_owned(),
            });
        }
    };
    Ok(Policy {
        r#type: kind as i32,
        value: value.into(),
    })
}

/// Parses `ANY`, `ALL` or `MAJORITY` followed by the name of the sub-policies, which may be any text without spaces.
pub fn parse_implicit(rule: &str) -> Result<ImplicitMetaPolicy, PolicyRuleError> {
    let words = rule.split_once(' ').filter(|(_, name)| !name.contains(' '));
    let Some((quantity, sub_policy)) = words else {
        return Err(PolicyRuleError::ImplicitWords {
            rule: rule.to_owned(),
        });
    };
    let parsed = match quantity {
        "ANY" => Rule::Any,
        "ALL" => Rule::All,
        "MAJORITY" => Rule::Majority,
        _ => {
            return Err(PolicyRuleError::ImplicitQuantity {
                rule: rule.to_owned(),
                found: quantity.to_owned(),
            });
        }
    };
    Ok(ImplicitMetaPolicy {
        sub_policy: sub_policy.to_owned(),
        rule: parsed as i32,
    })
}

/// Parses a signature rule: a gate whose arguments are principals and nested gates.
///
/// `OutOf` accepts a quoted or unquoted number from 0 to the number of its arguments plus one. Whitespace between
/// tokens and a trailing comma are allowed.
pub fn parse_signature(rule: &str) -> Result<SignaturePolicyEnvelope, PolicyRuleError> {
    let mut parser = Parser::new(rule);
    parser.whole_rule().map_err(|fault| PolicyRuleError::Signature {
        rule: rule.to_owned(),
        column: parser.column(),
        fault,
    })
}
