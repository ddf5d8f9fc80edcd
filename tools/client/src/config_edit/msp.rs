//! An organisation's CAs and revocation lists.
//!
//! An organisation that is both an orderer and an application organisation has its MSP in two groups, which must be
//! equal (`docs/spec/rules.md` §8.1). So a change applies to every group with this MSP id. It also removes the listed
//! administrators that are revoked, because they could still sign. A change that adds a revocation list drops the lists
//! whose entries the remaining lists contain.

use bytes::Bytes;
use configtx::keys;
use identity::{Certificate, IDEMIX_MSP};
use prost::Message as _;
use protos::wire::common::{Config, ConfigGroup};
use protos::wire::msp::{FabricMspConfig, IdemixMspConfig, MspConfig};

use super::EditError;
use super::group::{Group, decode};
use super::organisation::{no_organisation, parents};
use crate::crypto::revocation::{Entries, merge};
use crate::msp_folder::{remove_revoked_admins, split_lists};

const X509: i32 = 0;

/// Replaces an organisation's CAs, administrators and roles with those in `settings`.
///
/// The revocation lists in `settings` are added to the existing ones, so that revoked certificates stay revoked.
pub fn set_msp(config: Config, name: &str, settings: &FabricMspConfig) -> Result<Config, EditError> {
    change_msp(config, name, |path, old| {
        if old.name != settings.name {
            return Err(EditError::MspId {
                path: path.to_owned(),
                is: old.name.clone(),
                given: settings.name.clone(),
            });
        }
        *old = FabricMspConfig {
            revocation_list: std::mem::take(&mut old.revocation_list),
            ..settings.clone()
        };
        merge(old, settings.revocation_list.clone());
        Ok(())
    })
}

/// Adds the revocation list `list` (PEM or DER) to an organisation's MSP.
///
/// The list must be issued by one of the organisation's CAs. It takes effect as soon as it is in the config, regardless
/// of its own dates.
pub fn revoke(config: Config, name: &str, list: &Bytes) -> Result<Config, EditError> {
    change_msp(config, name, |path, msp| {
        let Entries { issuer, .. } = Entries::read(list).ok_or_else(|| EditError::RevocationList {
            path: path.to_owned(),
        })?;
        let cas = msp.root_certs.iter().chain(&msp.intermediate_certs);
        let cas = cas.filter_map(|pem| Certificate::from_pem(pem).ok());
        let subjects: Vec<_> = cas.map(|one| one.subject().to_owned()).collect();
        if !subjects.contains(&issuer) {
            return Err(EditError::ForeignRevocationList {
                path: path.to_owned(),
                issuer,
                authorities: subjects,
            });
        }
        merge(msp, split_lists(list));
        Ok(())
    })
}

/// Changes the MSP of the organisation `name` in every group that has it.
fn change_msp(
    mut config: Config,
    name: &str,
    change: impl Fn(&str, &mut FabricMspConfig) -> Result<(), EditError>,
) -> Result<Config, EditError> {
    let id = id_of(&config, name)?;
    for (part, _) in parents(&config.clone()).into_iter().rev() {
        let parent = Group::find(&mut config, &part)?;
        for (org, group) in &mut parent.content.groups {
            let path = format!("{}/{org}", parent.path);
            if msp_id(&path, group)? == id {
                change_in(&mut Group { path, content: group }, &change)?;
            }
        }
    }
    Ok(config)
}

fn change_in(
    org: &mut Group<'_>,
    change: impl Fn(&str, &mut FabricMspConfig) -> Result<(), EditError>,
) -> Result<(), EditError> {
    let path = org.path_of(keys::MSP);
    let msp: MspConfig = org.value(keys::MSP)?;
    if msp.r#type != X509 {
        let kind = msp.r#type;
        return Err(EditError::MspType { path, kind });
    }
    let old: FabricMspConfig = decode(&path, &msp.config)?;
    let mut new = old.clone();
    change(&path, &mut new)?;
    remove_revoked_admins(&mut new);
    if new != old {
        let config = new.encode_to_vec().into();
        org.set(keys::MSP, &MspConfig { config, ..msp });
    }
    Ok(())
}

/// Returns the MSP id of the organisation `name`, searching application organisations first.
fn id_of(config: &Config, name: &str) -> Result<String, EditError> {
    for (part, parent) in parents(config) {
        if let Some(org) = parent.groups.get(name) {
            return msp_id(&format!("/Channel/{}/{name}", part.join("/")), org);
        }
    }
    Err(no_organisation(config, name))
}

/// Returns the MSP id of an organisation's group.
pub(super) fn msp_id(path: &str, org: &ConfigGroup) -> Result<String, EditError> {
    let path = format!("{path}/{}", keys::MSP);
    let Some(value) = org.values.get(keys::MSP) else {
        return Err(EditError::NoValue { path });
    };
    let msp: MspConfig = decode(&path, &value.value)?;
    match msp.r#type {
        IDEMIX_MSP => decode(&path, &msp.config).map(|msp: IdemixMspConfig| msp.name),
        _ => decode(&path, &msp.config).map(|msp: FabricMspConfig| msp.name),
    }
}
