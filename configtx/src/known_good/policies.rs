//! Checks what policies require, and the names by which a config refers to policies.

use bytes::Bytes;
use protos::decode::decode;
use protos::wire::common::policy::PolicyType;
use protos::wire::common::{ImplicitMetaPolicy, Policy};
use protos::wire::protos::AcLs;

use super::{Fault, Report, Rule, require};
use crate::tree::{Content, Element, Key, Kind, ROOT};
use crate::{Bundle, keys};

/// Checks one element. An unchanged policy can get a fault, because a new group can have the path that it names.
pub(super) fn check(config: &Bundle, key: &Key, element: &Element, report: &mut Report<'_>) {
    let name = key.path.rsplit('/').next().unwrap_or_default();
    check_reference(&key.path, "mod_policy", &element.mod_policy, report);
    match &element.content {
        Content::Value(value) if name == keys::ACLS => {
            for (resource, acl) in decode::<AcLs>(value.clone()).unwrap_or_default().acls {
                check_reference(&key.path, &format!("entry {resource:?}"), &acl.policy_ref, report);
            }
        }
        Content::Policy(Some(policy)) => {
            let result = check_rule(config, &key.path).and(check_sub_policy(config, report.owner, policy));
            report.add(&format!("policy {name}"), &policy.value, result);
        }
        _ => {}
    }
}

/// Fabric skips the character after the root's name without reading it, and panics if there is none.
fn check_reference(element: &str, field: &str, path: &str, report: &mut Report<'_>) {
    let rest = path.strip_prefix('/').and_then(|path| path.strip_prefix(ROOT));
    if rest.is_some_and(|rest| !rest.starts_with('/')) {
        // Includes the element, so that an existing fault does not excuse a copy.
        let content = Bytes::from([element, path].concat());
        report
            .faults
            .push(Fault::new(element, field, &content, Rule::PolicyPath));
    }
}

fn check_rule(config: &Bundle, path: &str) -> Result<(), Rule> {
    let Some(policy) = config.policy(path) else {
        return Ok(());
    };
    require(!policy.has_negative_threshold(), Rule::NegativeThreshold)?;
    require(!policy.has_oversized_principal(), Rule::OversizedPrincipal)
}

fn check_sub_policy(config: &Bundle, group: &str, policy: &Policy) -> Result<(), Rule> {
    if policy.r#type != PolicyType::ImplicitMeta as i32 {
        return Ok(());
    }
    let ImplicitMetaPolicy { sub_policy, .. } = decode(policy.value.clone()).unwrap_or_default();
    let is_plain = !sub_policy.contains('/');
    let is_child = sub_policy
        .rsplit_once('/')
        .is_some_and(|(parent, _)| parent == group);
    let key = Key {
        kind: Kind::Group,
        path: sub_policy,
    };
    require(
        !is_child || config.tree().get(&key).is_none(),
        Rule::SubPolicyIsGroup,
    )?;
    require(is_plain, Rule::SubPolicy)
}
