//! Validates the known identities under the current and the new config.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use configtx::update::Update;
use configtx::{Bundle, keys};
use identity::{BrokenRule, Identity, IdentityError, Msp, MspLevel};
use prost::Message as _;
use protos::wire::common::msp_principal::Classification;
use protos::wire::common::msp_role::MspRoleType as Role;
use protos::wire::common::{MspPrincipal, MspRole};
use protos::wire::msp::SerializedIdentity;

use super::definition::msp_config;
use super::policies::{READERS, WRITERS};
use super::{Definition, Impact};
use crate::config_update::UpdateEnvelope;

/// Serialized identities.
pub(super) struct Known {
    /// The signers and the caller's own identities.
    in_use: BTreeSet<Bytes>,
    /// The administrators that the current config lists.
    listed: BTreeSet<Bytes>,
}

impl Known {
    pub(super) fn new(current: &Bundle, in_use: Vec<Bytes>) -> Self {
        let listed = Definition::all(current).flat_map(|Definition { settings, .. }| {
            settings.admins.into_iter().map(move |id_bytes| {
                let mspid = settings.name.clone();
                SerializedIdentity { mspid, id_bytes }.encode_to_vec().into()
            })
        });
        Self {
            in_use: in_use.into_iter().collect(),
            listed: listed.collect(),
        }
    }

    pub(super) fn has_admin(&self, config: &Bundle, msp_id: &str) -> bool {
        let mut all = self
            .in_use
            .union(&self.listed)
            .filter_map(|one| valid(config, one).ok());
        all.any(|identity| identity.msp_id() == msp_id && is_admin(config, &identity))
    }

    /// Whether an identity in use matches `principal`.
    pub(super) fn satisfies(&self, config: &Bundle, principal: &MspPrincipal) -> bool {
        let principal = config.msps().principal(principal);
        let mut identities = self.in_use.iter().filter_map(|one| config.identify(one).ok());
        identities.any(|identity| identity.satisfies(&principal))
    }

    pub(super) fn check(&self, current: &Bundle, new: &Bundle, impact: &mut Impact) {
        for serialized in self.in_use.union(&self.listed) {
            // An update that removes an organisation names it.
            let before = valid(current, serialized).ok();
            let Some(before) = before.filter(|before| new.msps().contains(before.msp_id())) else {
                continue;
            };
            let name = before.name();
            match valid(new, serialized) {
                Err(error) => {
                    let is_lockout = self.in_use.contains(serialized) && !is_revocation(&error);
                    impact.add(is_lockout, &format!("{name} becomes invalid: {error}"));
                }
                Ok(after) => {
                    let had = rights(current, &before);
                    let has = rights(new, &after);
                    for right in had.iter().filter(|right| !has.contains(right)) {
                        impact.warn(&format!("{name} will no longer satisfy {right}"));
                    }
                }
            }
        }
        for id in new.msps().msp_ids() {
            if self.has_admin(current, id) && !self.has_admin(new, id) {
                impact.lock_out(&format!(
                    "no known administrator of {id} remains, so the organisation could not undo the update. If \
                     another administrator remains, have that administrator sign"
                ));
            }
        }
    }
}

pub(super) fn check_written_msps(update: &UpdateEnvelope, impact: &mut Impact) {
    let Ok(read) = Update::read(update.data()) else {
        return;
    };
    let written = read
        .write_set()
        .iter()
        .filter(|(key, _)| key.path.ends_with(keys::MSP));
    let msps =
        written.filter_map(|(_, element)| Msp::new(&msp_config(&element.content)?, MspLevel::V3_0).ok());
    let creators = update.creators();
    for msp in msps {
        let verdicts = creators
            .iter()
            .map(|creator| msp.deserialize(creator)?.validate());
        let own = verdicts.filter(|verdict| !matches!(verdict, Err(IdentityError::OtherMsp { .. })));
        let own: Vec<_> = own.collect();
        let has_valid = own.iter().any(Result::is_ok);
        for error in own.into_iter().filter_map(Result::err) {
            let text = format!("a signer is invalid under the new MSP: {error}");
            impact.add(!has_valid || !is_revocation(&error), &text);
        }
    }
}

pub(super) fn valid(config: &Bundle, serialized: &[u8]) -> Result<Arc<Identity>, IdentityError> {
    let identity = config.identify(serialized)?;
    identity.check_as_fabric()?;
    identity.validate().map(|()| identity)
}

fn rights(config: &Bundle, identity: &Arc<Identity>) -> Vec<&'static str> {
    let satisfies = |path: &&str| {
        let policy = config.policy(path);
        policy.is_some_and(|policy| policy.evaluate_identities(std::slice::from_ref(identity)).is_ok())
    };
    let policies = [READERS, WRITERS].into_iter().filter(satisfies);
    policies
        .chain(is_admin(config, identity).then_some("the admin role"))
        .collect()
}

fn is_admin(config: &Bundle, identity: &Identity) -> bool {
    let role = MspRole {
        msp_identifier: identity.msp_id().to_owned(),
        role: Role::Admin.into(),
    };
    identity.satisfies(&config.msps().principal(&MspPrincipal {
        principal_classification: Classification::Role.into(),
        principal: role.encode_to_vec().into(),
    }))
}

fn is_revocation(error: &IdentityError) -> bool {
    matches!(error, IdentityError::Invalid { rule, .. } if *rule == BrokenRule::Revoked)
}
