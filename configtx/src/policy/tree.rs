//! The policies of a configuration by path (`docs/spec/rules.md` §6).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use identity::MspManager;
use protos::decode::decode;
use protos::wire::common::policy::PolicyType;
use protos::wire::common::{ConfigGroup, ConfigPolicy, ImplicitMetaPolicy, Policy as WirePolicy};

use super::{ImplicitMeta, Policy, PolicyError, Rule, SignaturePolicy, SignedData};

/// Path of the root group.
const ROOT: &str = "/Channel";

/// All policies in a configuration, indexed by path relative to the root group.
#[derive(Debug)]
pub struct PolicyTree {
    table: Table,
}

/// Policies by their path relative to one group.
type Table = BTreeMap<String, Arc<Policy>>;

/// A policy that does not compile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("policy {policy}: {fault}")]
pub struct PolicyTreeError {
    pub policy: String,
    pub fault: PolicyFault,
}

/// The reason that a policy does not compile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyFault {
    /// The entry holds no policy.
    #[error("is empty")]
    Missing,
    /// Neither a signature nor an implicit meta policy.
    #[error("has unsupported type {found}, expected 1 (signature) or 3 (implicit meta)")]
    Type { found: i32 },
    /// The policy's value cannot be decoded.
    #[error("cannot be decoded")]
    Malformed,
    /// Only version 0 exists.
    #[error("has unsupported version {found}, expected 0")]
    Version { found: i32 },
    /// A rule at some level has no type.
    #[error("has an empty rule")]
    NoRule,
    /// A rule refers to a principal index that is out of range.
    #[error("refers to principal {index}, but defines only {principals} principals")]
    Index { index: i32, principals: usize },
}

impl PolicyTree {
    /// Compiles every policy in and below `root`, the channel group.
    pub fn new(root: &ConfigGroup, msps: &Arc<MspManager>) -> Result<Self, PolicyTreeError> {
        compile_group(ROOT, root, msps).map(|table| Self { table })
    }

    /// Returns the policy with this absolute or root-relative name: `/Channel/Orderer/Admins` or `Orderer/Admins`.
    pub fn get(&self, name: &str) -> Option<&Arc<Policy>> {
        find(&self.table, ROOT, name)
    }

    /// Resolves `name` in the group at `group` (such as `/Channel/Orderer`). Absolute names start at the root, and
    /// relative names at the group.
    pub fn resolve(&self, group: &str, name: &str) -> Option<&Arc<Policy>> {
        if name.is_empty() || name.starts_with('/') {
            return self.get(name);
        }
        self.get(&format!("{group}/{name}"))
    }

    /// Evaluates the named policy. An unknown policy is never satisfied.
    pub fn evaluate(&self, name: &str, signed: &[SignedData<'_>]) -> Result<(), PolicyError> {
        let unknown = || PolicyError::Unknown {
            policy: name.to_owned(),
        };
        self.get(name).ok_or_else(unknown)?.evaluate(signed)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.table.values()
    }

    /// Returns a policy path and MSP ID for each reference to an MSP ID that no organisation has. An organisation added
    /// later with this ID could sign for the policy.
    pub fn unknown_msp_ids(&self) -> BTreeSet<(&str, &str)> {
        self.iter()
            .flat_map(|policy| {
                let msp_ids = policy.unknown_msp_ids().into_iter();
                msp_ids.map(move |msp_id| (policy.path(), msp_id))
            })
            .collect()
    }

    /// Returns the implicit meta policies whose rule is not ANY, ALL or MAJORITY. They must be rejected at intake, but
    /// accepted in a committed block (`docs/spec/rules.md` §9).
    pub fn with_unknown_rule(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.iter()
            .filter(|policy| matches!(&policy.rule, Rule::ImplicitMeta(rule) if rule.is_unknown()))
    }
}

/// Looks `name` up in the table of the group at `path`. Absolute names must begin with that path. As in Fabric, any
/// byte may take the place of the slash after it.
fn find<'a>(table: &'a Table, path: &str, name: &str) -> Option<&'a Arc<Policy>> {
    let relative = match name.strip_prefix('/') {
        None => name,
        Some(_) => name.strip_prefix(path)?.get(1..)?,
    };
    table.get(relative)
}

/// Builds a group's policy table, which holds the group's own policies and its descendants' policies by relative path.
fn compile_group(path: &str, group: &ConfigGroup, msps: &Arc<MspManager>) -> Result<Table, PolicyTreeError> {
    let mut sub_groups = Vec::with_capacity(group.groups.len());
    for (name, sub_group) in &group.groups {
        let sub_path = format!("{path}/{name}");
        sub_groups.push((name, compile_group(&sub_path, sub_group, msps)?, sub_path));
    }
    let in_sub_groups = |name: &str| {
        sub_groups
            .iter()
            .map(|(_, table, path)| find(table, path, name).cloned())
            .collect::<Vec<_>>()
    };
    let mut table = Table::new();
    for (name, policy) in &group.policies {
        let policy_path = format!("{path}/{name}");
        let rule = compile(policy, msps, in_sub_groups).map_err(|fault| PolicyTreeError {
            policy: policy_path.clone(),
            fault,
        })?;
        table.insert(
            name.clone(),
            Arc::new(Policy {
                path: policy_path,
                msps: msps.clone(),
                rule,
            }),
        );
    }
    for (group, policies, _) in sub_groups {
        table.extend(
            policies
                .into_iter()
                .map(|(name, policy)| (format!("{group}/{name}"), policy)),
        );
    }
    Ok(table)
}

fn compile(
    policy: &ConfigPolicy,
    msps: &MspManager,
    in_sub_groups: impl Fn(&str) -> Vec<Option<Arc<Policy>>>,
) -> Result<Rule, PolicyFault> {
    let WirePolicy { r#type, value } = policy.policy.as_ref().ok_or(PolicyFault::Missing)?;
    match PolicyType::try_from(*r#type) {
        Ok(PolicyType::Signature) => {
            let read = |serialized: &[u8]| msps.any_identity(serialized).ok();
            SignaturePolicy::compile(value, &read).map(Rule::Signature)
        }
        Ok(PolicyType::ImplicitMeta) => {
            let meta = decode::<ImplicitMetaPolicy>(value.clone()).map_err(|_| PolicyFault::Malformed)?;
            Ok(Rule::ImplicitMeta(ImplicitMeta::new(
                &meta,
                in_sub_groups(&meta.sub_policy),
            )))
        }
        _ => Err(PolicyFault::Type { found: *r#type }),
    }
}
