//! Organisations, their endpoints and anchor peers.

use configtx::{keys, tree};
use protos::address::host_port;
use protos::wire::common::{Config, ConfigGroup, OrdererAddresses, Orderers};
use protos::wire::protos::{AnchorPeer, AnchorPeers};
use sdk::connection::Address;

use super::EditError;
use super::group::Group;
use super::msp::msp_id;

/// An organisation's role in a channel. An organisation can have both roles, in which case it has two groups with the
/// same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// An orderer organisation.
    Orderer,
    /// An application organisation.
    Application,
}

impl Part {
    fn group(self) -> &'static str {
        match self {
            Self::Orderer => keys::ORDERER,
            Self::Application => keys::APPLICATION,
        }
    }
}

/// Adds the organisation `name`. Its group is the same as in genesis blocks: see
/// [`configtx::genesis::orderer_org_group`] and [`configtx::genesis::application_org_group`].
pub fn add_organisation(
    mut config: Config,
    part: Part,
    name: &str,
    group: ConfigGroup,
) -> Result<Config, EditError> {
    insert(&mut Group::find(&mut config, &[part.group()])?, name, group)?;
    Ok(config)
}

/// Adds the organisation `name` to a consortium of a system channel. Anchor peers in `group` are omitted.
pub fn add_to_consortium(
    mut config: Config,
    consortium: &str,
    name: &str,
    mut group: ConfigGroup,
) -> Result<Config, EditError> {
    group.values.remove(keys::ANCHOR_PEERS);
    insert(
        &mut Group::find(&mut config, &[keys::CONSORTIUMS, consortium])?,
        name,
        group,
    )?;
    Ok(config)
}

fn insert(parent: &mut Group<'_>, name: &str, group: ConfigGroup) -> Result<(), EditError> {
    let path = parent.path_of(name);
    tree::check_key(name).map_err(|reason| EditError::Name {
        path: parent.path.clone(),
        name: name.to_owned(),
        reason,
    })?;
    if parent.content.groups.contains_key(name) {
        return Err(EditError::Exists { path });
    }
    parent.content.groups.insert(name.to_owned(), group);
    Ok(())
}

/// Removes an organisation from one part of the channel.
///
/// The last organisation cannot be removed, because the organisations' administrators administer the group. Neither can
/// an organisation with BFT consenters. Raft consenters belong to no organisation in the config; nodes reject the
/// removal of a consenter's CA.
pub fn remove_organisation(config: Config, part: Part, name: &str) -> Result<Config, EditError> {
    remove(config, &[part.group()], name)
}

/// Removes an organisation from a consortium. The last one stays, because anyone may create channels in an empty
/// consortium.
pub fn remove_from_consortium(config: Config, consortium: &str, name: &str) -> Result<Config, EditError> {
    remove(config, &[keys::CONSORTIUMS, consortium], name)
}

/// Returns the consortium, name and MSP ID of each organisation in the consortiums of a system channel.
pub(crate) fn consortium_members(config: &Config) -> Vec<(&str, &str, String)> {
    let mut members = Vec::new();
    for (path, group) in parents(config) {
        if let [keys::CONSORTIUMS, consortium] = path[..] {
            for (name, org) in &group.groups {
                members.push((consortium, name.as_str(), msp_id(name, org).unwrap_or_default()));
            }
        }
    }
    members
}

/// Like [`remove_from_consortium`], but removes the whole consortium with its last organisation.
pub(crate) fn leave_consortium(
    mut config: Config,
    consortium: &str,
    name: &str,
) -> Result<Config, EditError> {
    let all = Group::find(&mut config, &[keys::CONSORTIUMS])?.content;
    let is_last = |group: &ConfigGroup| group.groups.keys().eq([name]);
    if all.groups.get(consortium).is_some_and(is_last) {
        all.groups.remove(consortium);
        return Ok(config);
    }
    remove_from_consortium(config, consortium, name)
}

fn remove(mut config: Config, from: &[&str], name: &str) -> Result<Config, EditError> {
    let parent = Group::find(&mut config, from)?;
    let path = parent.path_of(name);
    let Some(org) = parent.content.groups.get(name) else {
        return Err(no_organisation(&config, name));
    };
    if parent.content.groups.len() == 1 {
        return Err(EditError::LastOrganisation { path });
    }
    if from == [keys::ORDERER] {
        let id = msp_id(&path, org)?;
        let consenters: Orderers = parent.value_or_default(keys::ORDERERS)?;
        let own = consenters.consenter_mapping.iter().filter(|one| one.msp_id == id);
        let consenters: Vec<_> = own.map(|one| host_port(&one.host, one.port)).collect();
        let mut others = parent.content.groups.iter().filter(|(other, _)| *other != name);
        let is_shared = others.any(|(_, other)| msp_id(&path, other).is_ok_and(|other| other == id));
        if !consenters.is_empty() && !is_shared {
            return Err(EditError::HasConsenters { path, consenters });
        }
    }
    parent.content.groups.remove(name);
    Ok(config)
}

/// Replaces the anchor peers of an application organisation.
pub fn set_anchor_peers(mut config: Config, name: &str, peers: &[Address]) -> Result<Config, EditError> {
    let known = organisations(&config);
    let mut org = org_of(&mut config, Part::Application, name, known)?;
    let anchor_peers = peers.iter().map(|peer| AnchorPeer {
        host: peer.host().to_owned(),
        port: peer.port().into(),
    });
    let peers = AnchorPeers {
        anchor_peers: anchor_peers.collect(),
    };
    org.set(keys::ANCHOR_PEERS, &peers);
    Ok(config)
}

/// Replaces the endpoints of an orderer organisation.
pub fn set_endpoints(mut config: Config, name: &str, addresses: &[Address]) -> Result<Config, EditError> {
    let known = organisations(&config);
    let mut org = org_of(&mut config, Part::Orderer, name, known)?;
    let addresses = OrdererAddresses {
        addresses: addresses.iter().map(ToString::to_string).collect(),
    };
    org.set(keys::ENDPOINTS, &addresses);
    Ok(config)
}

/// Adds an endpoint to the orderer organisation with MSP id `id`, unless it is already listed.
pub fn add_endpoint(mut config: Config, id: &str, address: &Address) -> Result<Config, EditError> {
    let orderer = Group::orderer(&mut config)?;
    let mut orgs = orderer.content.groups.iter();
    let own = orgs.find(|(name, org)| msp_id(&orderer.path_of(name), org).is_ok_and(|own| own == id));
    let Some(name) = own.map(|(name, _)| name.clone()) else {
        return Err(no_organisation(&config, id));
    };
    let mut org = orderer.child(&name)?;
    let mut endpoints: OrdererAddresses = org.value_or_default(keys::ENDPOINTS)?;
    if !endpoints.addresses.contains(&address.to_string()) {
        endpoints.addresses.push(address.to_string());
        org.set(keys::ENDPOINTS, &endpoints);
    }
    Ok(config)
}

fn org_of<'a>(
    config: &'a mut Config,
    part: Part,
    name: &str,
    known: Vec<String>,
) -> Result<Group<'a>, EditError> {
    let missing = |_| EditError::NoOrganisation {
        name: name.to_owned(),
        known,
    };
    Group::find(config, &[part.group()])?.child(name).map_err(missing)
}

/// Returns the groups that contain organisations, each with its path below the root.
pub(super) fn parents(config: &Config) -> Vec<(Vec<&str>, &ConfigGroup)> {
    let mut parents = Vec::new();
    for (name, group) in config.channel_group.iter().flat_map(|root| &root.groups) {
        if name == keys::CONSORTIUMS {
            parents.extend(
                group
                    .groups
                    .iter()
                    .map(|(name, group)| (vec![keys::CONSORTIUMS, name], group)),
            );
        } else {
            parents.push((vec![name.as_str()], group));
        }
    }
    parents
}

pub(super) fn organisations(config: &Config) -> Vec<String> {
    let paths = parents(config).into_iter().flat_map(|(parent, group)| {
        group
            .groups
            .keys()
            .map(move |name| format!("/{}/{}/{name}", tree::ROOT, parent.join("/")))
    });
    paths.collect()
}

pub(super) fn no_organisation(config: &Config, name: &str) -> EditError {
    EditError::NoOrganisation {
        name: name.to_owned(),
        known: organisations(config),
    }
}
