//! Detects config updates that their signers could not undo.

use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use protos::wire::common::ConfigGroup;

use crate::{Failure, output};

const ADMINS: &str = "Admins";

/// Rejects capability changes that lock out the signers. A changed `Admins` policy causes only a warning, since it may
/// be an intentional handover.
pub(crate) fn check(current: &Bundle, new: &Bundle, update: &UpdateEnvelope) -> Result<(), Failure> {
    if update.locks_out_signers(current, new) {
        return Err(Failure::new(
            "with these capabilities the signers would no longer be administrators, so the update could not be undone",
        )
        .hint("check the capability: identities with Ed25519 keys need V3_0"));
    }
    let (Some(before), Some(after)) = (&current.config().channel_group, &new.config().channel_group) else {
        return Ok(());
    };
    for path in changed_admin_policies(before, after, "/Channel") {
        if update.signers_satisfy(current, &path) && !update.signers_satisfy(new, &path) {
            output::warn(&[format!(
                "the signers of this update will no longer satisfy {path}, so they cannot undo it; make sure \
                 that the new rule can be satisfied"
            )]);
        }
    }
    Ok(())
}

fn changed_admin_policies(before: &ConfigGroup, after: &ConfigGroup, path: &str) -> Vec<String> {
    let rule = |group: &ConfigGroup| group.policies.get(ADMINS).and_then(|entry| entry.policy.clone());
    let mut paths = Vec::from_iter((rule(before) != rule(after)).then(|| format!("{path}/{ADMINS}")));
    for (name, old) in &before.groups {
        if let Some(new) = after.groups.get(name) {
            paths.extend(changed_admin_policies(old, new, &format!("{path}/{name}")));
        }
    }
    paths
}
