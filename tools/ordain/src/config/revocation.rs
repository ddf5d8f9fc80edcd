//! Applies a revocation to one config, and checks the result with the nodes' code.

use std::sync::Arc;

use client::config_change::facts::plain;
use client::config_edit::msp;
use client::crypto::revocation::{RevocationList, merge};
use configtx::Bundle;
use configtx::policy::Policy;
use identity::{Certificate, ListFault, Msp, MspLevel};
use prost::Message as _;
use protos::wire::msp::{FabricMspConfig, MspConfig};

use crate::config::checks::preflight::new_config;
use crate::lookup::channels::{group_name, msp_settings};
use crate::organisation::revoked::encode;
use crate::{Failure, ca_chain};

pub(crate) struct Revocation {
    pub(crate) lists: Vec<RevocationList>,
    /// The certificate that `--user` names.
    pub(crate) user: Option<Arc<Certificate>>,
}

impl Revocation {
    /// Returns the part that concerns `config`. In another channel, the MSP id may stand for other CAs.
    pub(crate) fn part_for(&self, config: &Bundle, msp_id: &str) -> Option<Self> {
        let msp = config.msps().msp(msp_id)?;
        let mut lists = self.lists.clone();
        lists.retain(|list| msp.has_signed_revocation_list(list.to_pem().as_bytes()));
        let user = self.user.clone();
        (!lists.is_empty()).then_some(Self { lists, user })
    }

    pub(crate) fn apply(&self, current: &Bundle, msp_id: &str) -> Result<Bundle, Failure> {
        let name = group_name(current, msp_id)?;
        let mut config = current.config().clone();
        if let Some(user) = &self.user
            && ca_chain::is_revoked(current, msp_id, user)
        {
            // The channel needs no further list, but may still list the user as an administrator.
            return new_config(
                current,
                msp::set_msp(config, name, &msp_settings(current, msp_id)?)?,
            );
        }
        for list in &self.lists {
            config = msp::revoke(config, name, &list.to_pem().into())?;
        }
        let new = new_config(current, config)?;
        self.require_effect(&new, msp_id)?;
        Ok(new)
    }

    /// The check of every update covers only the lists that the update adds, and accepts lists from TLS CAs.
    fn require_effect(&self, new: &Bundle, msp_id: &str) -> Result<(), Failure> {
        let refusal = |cause: &str| {
            Failure::new(format!(
                "the revocation would not take effect in {msp_id}: {cause}"
            ))
        };
        let settings = msp_settings(new, msp_id)?;
        let msp = new
            .msps()
            .msp(msp_id)
            .ok_or_else(|| refusal("it is not a member"))?;
        for list in self.lists.iter().map(RevocationList::to_pem) {
            match msp.check_revocation_list(list.as_bytes()).err() {
                // The check of the update reports these as a lockout or a warning.
                None | Some(ListFault::NoKeyId) => {}
                Some(ListFault::ParentCa | ListFault::NegativeSerial)
                    if self.revokes_any(&settings, msp.level()) => {}
                Some(fault) => return Err(refusal(&format!("nodes ignore the list, because {fault}"))),
            }
            let mut complete = settings.clone();
            merge(&mut complete, vec![list.into()]);
            if complete != settings {
                return Err(refusal("another organisation's group has the same name")
                    .hint("add the list to the config with ordain config fetch and ordain config diff"));
            }
        }
        match &self.user {
            Some(user) if !msp.revokes(user) => Err(refusal(&format!(
                "{} is not one of its identities",
                user.subject()
            ))
            .hint("specify the enrolment certificate of a user or node")),
            _ => Ok(()),
        }
    }

    /// Whether the lists alone revoke any identity of an MSP with these settings.
    fn revokes_any(&self, settings: &FabricMspConfig, level: MspLevel) -> bool {
        let with_lists = |lists: &[RevocationList]| {
            let settings = FabricMspConfig {
                revocation_list: encode(lists),
                ..settings.clone()
            };
            let config = settings.encode_to_vec().into();
            Msp::new(&MspConfig { r#type: 0, config }, level).ok()
        };
        let msps = with_lists(&[]).zip(with_lists(&self.lists));
        msps.is_some_and(|(without, with)| without.lacks_revocations_of(&with))
    }

    /// Returns the organisations through which a revoked certificate keeps access to `new`.
    pub(crate) fn remaining_access(&self, new: &Bundle, msp_id: &str) -> Vec<String> {
        let open = open_policies(new, msp_id);
        let accepting = new.msps().msps().filter(|other| match &self.user {
            Some(user) => satisfied(new, other.name(), user)
                .iter()
                .any(|path| !open.contains(path)),
            None => new
                .msps()
                .msp(msp_id)
                .is_some_and(|own| other.lacks_revocations_of(own) || !own.revoked_admins(other).is_empty()),
        });
        accepting.map(|other| plain(other.name())).collect()
    }
}

/// Returns the policies that accept any certificate, even an invalid one. A CA's certificate is never a valid identity.
pub(crate) fn open_policies<'a>(config: &'a Bundle, msp_id: &str) -> Vec<&'a str> {
    let ca = config.msps().msp(msp_id).and_then(|msp| msp.all_cas().next());
    ca.map_or_else(Vec::new, |ca| satisfied(config, msp_id, ca))
}

/// Returns the policies that need a signature, and that `certificate` alone satisfies as a member of `msp_id`.
fn satisfied<'a>(config: &'a Bundle, msp_id: &str, certificate: &Certificate) -> Vec<&'a str> {
    let Ok(identity) = ca_chain::identify(config, msp_id, certificate).map(Into::into) else {
        return Vec::new();
    };
    let policies = config.policies().iter().map(|policy| &**policy);
    policies
        .filter(|policy| {
            policy.evaluate_request(Some(&identity)).is_ok() && policy.evaluate_request(None).is_err()
        })
        .map(Policy::path)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use client::config_edit::policy::set_policy;
    use configtx::policy_rule::parse_policy;
    use protos::wire::common::msp_principal::Classification;
    use protos::wire::common::{Block, MspPrincipal, SignaturePolicyEnvelope};

    use super::*;

    const REVOKED: &str = "crypto/extra/revoked/cert.pem";

    fn vector(path: &str) -> Vec<u8> {
        fs::read(format!(
            "{}/../../tests/vectors/ecdsa/{path}",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap()
    }

    fn channel(name: &str) -> Bundle {
        Bundle::from_block(&Block::decode(&vector(&format!("blocks/{name}.block"))[..]).unwrap()).unwrap()
    }

    fn revocation(user: &str) -> Revocation {
        let list = vector("crypto/extra/org1-msp-crl/crls/crl.pem");
        Revocation {
            lists: vec![RevocationList::from_pem(&list).unwrap()],
            user: Some(Certificate::from_pem(&vector(user)).unwrap().into()),
        }
    }

    #[test]
    fn only_the_given_lists_count_as_revoking() {
        let settings = msp_settings(&channel("raft-one-crl"), "Org1MSP").unwrap();
        let mut revocation = revocation(REVOKED);
        assert!(revocation.revokes_any(&settings, MspLevel::V3_0));
        revocation.lists.clear();
        assert!(!revocation.revokes_any(&settings, MspLevel::V3_0));
    }

    #[test]
    fn list_that_omits_the_user_is_refused() {
        let current = channel("raft-one");
        revocation(REVOKED).apply(&current, "Org1MSP").unwrap();
        let other = revocation("crypto/extra/admin-org1/cert.pem");
        let error = other.apply(&current, "Org1MSP").unwrap_err().to_string();
        assert!(error.contains("would not take effect"), "{error}");
    }

    #[test]
    fn repeated_revocation_unlists_a_revoked_administrator() {
        let genesis = channel("raft-one-crl");
        let mut settings = msp_settings(&genesis, "Org1MSP").unwrap();
        settings.admins.push(vector(REVOKED).into());
        let msp = MspConfig {
            r#type: 0,
            config: settings.encode_to_vec().into(),
        };
        let mut config = genesis.config().clone();
        let root = config.channel_group.as_mut().unwrap();
        let org = root
            .groups
            .get_mut("Application")
            .unwrap()
            .groups
            .get_mut("Org1")
            .unwrap();
        org.values.get_mut("MSP").unwrap().value = msp.encode_to_vec().into();
        let current = new_config(&genesis, config).unwrap();
        let revocation = revocation(REVOKED);
        let new = revocation.apply(&current, "Org1MSP").unwrap();
        assert_eq!(
            [current, new].map(|config| revocation.remaining_access(&config, "Org1MSP").len()),
            [1, 0]
        );
    }

    #[test]
    fn policy_for_any_certificate_is_reported_as_open() {
        let current = channel("raft-one-crl");
        let mut policy = parse_policy("Signature", "OR('Org1MSP.member')").unwrap();
        let mut rule = SignaturePolicyEnvelope::decode(policy.value.clone()).unwrap();
        rule.identities = vec![MspPrincipal {
            principal_classification: Classification::Anonymity.into(),
            ..MspPrincipal::default()
        }];
        policy.value = rule.encode_to_vec().into();
        let path = "/Channel/Application/Open";
        let new = new_config(
            &current,
            set_policy(current.config().clone(), path, policy).unwrap(),
        )
        .unwrap();
        assert_eq!(open_policies(&new, "Org1MSP"), [path]);
        assert_eq!(revocation(REVOKED).remaining_access(&new, "Org1MSP"), [""; 0]);
    }
}
