//! Policies and access lists.

use configtx::{keys, tree};
use protos::wire::common::{Config, ConfigPolicy, Policy};
use protos::wire::protos::{AcLs, ApiResource};

use super::EditError;
use super::group::Group;

/// Sets the policy at `path`, such as `/Channel/Application/Org1MSP/Writers`. A new policy gets the `mod_policy`
/// `Admins`.
///
/// An existing policy keeps its `mod_policy`.
pub fn set_policy(mut config: Config, path: &str, policy: Policy) -> Result<Config, EditError> {
    let (groups, name) = split(path)?;
    let parent = Group::find(&mut config, &groups)?;
    tree::check_key(name).map_err(|reason| EditError::Name {
        path: parent.path.clone(),
        name: name.to_owned(),
        reason,
    })?;
    let new = || ConfigPolicy {
        mod_policy: keys::ADMINS.to_owned(),
        ..ConfigPolicy::default()
    };
    let entry = parent.content.policies.entry(name.to_owned()).or_insert_with(new);
    entry.policy = Some(policy);
    Ok(config)
}

/// Removes the policy at `path`.
pub fn remove_policy(mut config: Config, path: &str) -> Result<Config, EditError> {
    let (groups, name) = split(path)?;
    let parent = Group::find(&mut config, &groups)?;
    match parent.content.policies.remove(name) {
        Some(_) => Ok(config),
        None => Err(EditError::NoValue {
            path: path.to_owned(),
        }),
    }
}

/// Splits a policy path into the names of the groups below the root and the name of the policy.
fn split(path: &str) -> Result<(Vec<&str>, &str), EditError> {
    let refuse = || EditError::Path {
        path: path.to_owned(),
        what: "policy",
        example: "/Channel/Application/Writers",
    };
    let below = path.strip_prefix('/').ok_or_else(refuse)?;
    let below = below.strip_prefix(tree::ROOT).ok_or_else(refuse)?;
    let below = below.strip_prefix('/').ok_or_else(refuse)?;
    let mut names: Vec<_> = below.split('/').collect();
    let name = names.pop().filter(|name| !name.is_empty()).ok_or_else(refuse)?;
    Ok((names, name))
}

/// Sets the policy for `resource`, such as `event/Block`; `None` restores the default.
pub fn set_acl(mut config: Config, resource: &str, policy: Option<&str>) -> Result<Config, EditError> {
    let mut application = Group::application(&mut config)?;
    let mut acls: AcLs = application.value_or_default(keys::ACLS)?;
    match policy {
        Some(policy) => {
            let policy_ref = policy.to_owned();
            acls.acls.insert(resource.to_owned(), ApiResource { policy_ref });
        }
        None if acls.acls.remove(resource).is_some() => {}
        None => {
            let path = format!("{}/{resource}", application.path_of(keys::ACLS));
            return Err(EditError::NoValue { path });
        }
    }
    application.set(keys::ACLS, &acls);
    Ok(config)
}
