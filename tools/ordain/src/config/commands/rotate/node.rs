//! A node whose keys are being rotated, as reported by its admin listener.

use std::time::Duration;

use client::status::{NodeAccess, cluster_status};
use identity::Certificate;
use node_api::participation::Consensus;
use node_api::participation::keys::{CertificateKind, ChannelKeys, KeyStatus, TlsCertificates};
use protos::ChannelId;
use sdk::connection::Target;
use sdk::connection_file::{ConnectionFile, OrdererAddresses};
use sdk::participation::{AdminClient, AdminError};

use crate::connect::{Wait, wait_for};
use crate::lookup::session::{Login, open};
use crate::organisation::issued::NewKeys;
use crate::quorum::stop::check_rotation;
use crate::quorum::vote::votes;
use crate::survey::Survey;
use crate::{Failure, output};

/// Timeout for querying a node's keys.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Node {
    /// The node's address in the connection file.
    pub(super) address: String,
    admin: AdminClient,
    pub(super) keys: KeyStatus,
    /// Channels in which the node is a consenter. Channels that cannot order without it come last.
    channels: Vec<Channel>,
}

pub(super) struct Channel {
    pub(super) id: ChannelId,
    pub(super) keys: ChannelKeys,
    /// `None` if the node was not participating when first queried.
    consensus: Option<Consensus>,
}

impl Channel {
    /// Whether the channel stalls while the node is down.
    pub(super) fn needs_node(&self) -> bool {
        let consensus = self.consensus.as_ref();
        consensus.is_some_and(|consensus| consensus.members.len() <= consensus.quorum())
    }
}

/// Returns the address and admin listener of each `named` node or, by default, of every node that has an admin
/// listener.
pub(super) fn admins(file: &ConnectionFile, named: &[String]) -> Result<Vec<(String, AdminClient)>, Failure> {
    let is =
        |node: &OrdererAddresses, name: &String| node.address == *name || node.admin.as_ref() == Some(name);
    let mut file = file.clone();
    file.orderers.retain(|node| node.admin.is_some());
    let hint = "use -c to specify a connection file that sets address and admin for each node";
    let is_unknown = |name: &&String| !file.orderers.iter().any(|node| is(node, name));
    if let Some(name) = named.iter().find(is_unknown) {
        return Err(Failure::usage(format!("the admin listener of {name} is not known")).hint(hint));
    }
    if file.orderers.is_empty() {
        return Err(Failure::usage("no node with an admin listener was specified").hint(hint));
    }
    file.orderers
        .retain(|node| named.is_empty() || named.iter().any(|name| is(node, name)));
    let admins = file.admins()?;
    Ok(file
        .orderers
        .into_iter()
        .map(|node| node.address)
        .zip(admins)
        .collect())
}

impl Node {
    pub(super) async fn request(
        address: String,
        admin: AdminClient,
        file: &ConnectionFile,
    ) -> Result<Self, Failure> {
        let mut wait = Wait::at_most(Some(RESPONSE_TIMEOUT));
        let keys = match wait
            .until(format!("a response from {}", admin.url()), admin.keys())
            .await?
        {
            Err(AdminError::Refused { status: 404, .. }) => {
                let hint = "run ordain config rotate-consenter-cert for each channel and then \
                     restart the node";
                return Err(Failure::new("the node runs Fabric's orderer").hint(hint));
            }
            response => response?,
        };
        let mut channels = Vec::new();
        for channel in &keys.channels {
            if channel.is_matched_by_address && !is_shown_at(&channel.address, &keys, file).await? {
                continue;
            }
            let id = ChannelId::parse(&channel.name).map_err(Failure::new)?;
            channels.push(Channel {
                consensus: admin.info(&id).await?.consensus,
                keys: channel.clone(),
                id,
            });
        }
        channels.sort_by_key(Channel::needs_node);
        Ok(Self {
            address,
            admin,
            keys,
            channels,
        })
    }

    /// Continues as if the node had reported `keys`.
    pub(super) async fn assume(&mut self, keys: &NewKeys, login: &Login) -> Result<(), Failure> {
        if let Some(pem) = &keys.tls {
            self.keys.tls = Some(TlsCertificates {
                server: pem.clone(),
                client: pem.clone(),
            });
        }
        if let Some(pem) = &keys.enrolment {
            self.keys.enrolment.clone_from(pem);
        }
        for channel in &mut self.channels {
            let is_bft = open(login, &channel.id).await?.1.orderer().is_bft();
            for (kind, is_new) in [
                (CertificateKind::Server, keys.tls.is_some()),
                (CertificateKind::Client, keys.tls.is_some()),
                (CertificateKind::Enrolment, keys.enrolment.is_some() && is_bft),
            ] {
                if is_new && !channel.keys.outdated.contains(&kind) {
                    channel.keys.outdated.push(kind);
                }
            }
        }
        Ok(())
    }

    /// Returns the channels whose configs lack one of the node's keys.
    pub(super) fn outdated(&self) -> impl Iterator<Item = &Channel> {
        self.channels
            .iter()
            .filter(|channel| !channel.keys.outdated.is_empty())
    }

    pub(super) fn has_work(&self) -> bool {
        self.keys.has_new_tls_key || self.keys.has_new_enrolment_key || self.outdated().next().is_some()
    }

    /// Returns the sort key for rotation. A node that is already down comes first, because no other node can be taken
    /// down until it is back. Leaders come last to minimise elections.
    pub(super) fn rotation_order(&self) -> (bool, usize) {
        let participating = || {
            self.channels
                .iter()
                .filter_map(|channel| channel.consensus.as_ref())
        };
        let led = participating().filter(|consensus| consensus.leader == consensus.id);
        (participating().count() == self.channels.len(), led.count())
    }

    /// Describes the step that follows the config updates.
    pub(super) fn last_step(&self) -> &'static str {
        if self.keys.has_new_enrolment_key {
            "restart the node to activate its new enrolment key"
        } else if self.keys.has_new_tls_key {
            "the node switches to its new TLS keys without a restart"
        } else {
            "the node already uses these keys"
        }
    }

    /// Waits until enough other members are up to form a quorum, or until all of them are up if there are too few for a
    /// quorum. Checks the channels to be updated, or all channels if a restart is needed.
    pub(super) async fn wait_until_spared(
        &self,
        file: &ConnectionFile,
        to_update: &[&Channel],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let all: Vec<_> = self.channels.iter().collect();
        let channels = if self.keys.has_new_enrolment_key {
            &all
        } else {
            to_update
        };
        let what = format!("the channels of {} to have a quorum without it", self.address);
        let access: Vec<_> = admins(file, &[])?
            .into_iter()
            .map(|(name, admin)| NodeAccess {
                name,
                operations: None,
                admin: Some(admin),
            })
            .collect();
        let check = async || {
            let nodes = cluster_status(&access).await.nodes;
            if !nodes
                .iter()
                .any(|node| node.node == self.address && node.answered())
            {
                return Err("its admin listener is not responding".to_owned());
            }
            channels.iter().try_for_each(|Channel { id, .. }| {
                let checked = check_rotation(&nodes, &self.address, id.as_str());
                checked.map_err(|shortfall| format!("{id}: it would lose its quorum: {shortfall}"))
            })
        };
        wait_for(&what, timeout, check).await
    }

    /// Activates the new keys. A restart also loads new TLS keys.
    pub(super) async fn switch_keys(&self) -> Result<(), Failure> {
        if self.keys.has_new_enrolment_key {
            return output::step(format!("{}: restart the node now", self.address));
        }
        match self.keys.tls.as_ref().filter(|_| self.keys.has_new_tls_key) {
            Some(tls) => Ok(self.admin.switch_tls_keys(tls).await?),
            None => Ok(()),
        }
    }

    pub(super) async fn wait_until_back(&self, timeout: Duration) -> Result<(), Failure> {
        let is_back = async || {
            let keys = self.admin.keys().await.map_err(|error| error.to_string())?;
            if keys.has_new_enrolment_key {
                return Err("the node has not been restarted".to_owned());
            }
            if let Some(channel) = self.outdated().find(|channel| !is_up_to_date(&keys, channel)) {
                return Err(format!(
                    "{}: the node has not yet received the block with the new config",
                    channel.id
                ));
            }
            self.check_channels().await
        };
        wait_for(
            &format!("{} to participate again", self.address),
            timeout,
            is_back,
        )
        .await
    }

    /// Whether the node has received a config for `channel` that contains all of the node's keys.
    pub(super) async fn has_update(&self, channel: &Channel) -> bool {
        self.admin
            .keys()
            .await
            .is_ok_and(|keys| is_up_to_date(&keys, channel))
    }

    async fn check_channels(&self) -> Result<(), String> {
        for channel in &self.channels {
            let survey = Survey::of_admins([(self.address.clone(), self.admin.clone())], &channel.id);
            let verdict = votes(&survey.reports().await, &self.address);
            verdict.map_err(|refusal| format!("{}: {refusal}", channel.id))?;
        }
        Ok(())
    }
}

fn is_up_to_date(keys: &KeyStatus, channel: &Channel) -> bool {
    let mut channels = keys.channels.iter();
    channels.any(|one| one.name == channel.keys.name && one.outdated.is_empty())
}

/// Whether this node is the one listening at a consenter's address. With wildcard certificates, the host and port may
/// also match other nodes.
async fn is_shown_at(address: &str, keys: &KeyStatus, file: &ConnectionFile) -> Result<bool, Failure> {
    let target = Target {
        address: address.parse().map_err(Failure::new)?,
        tls: file.targets()?.remove(0).tls,
    };
    let connection = target.connect().await.map_err(|error| {
        Failure::new(format!(
            "cannot determine whether the node is consenter {address}: {error}"
        ))
        .hint(
            "if the node is that consenter, use ordain config rotate-consenter-cert for each of its channels",
        )
    })?;
    let own = keys.server_in_use.as_ref();
    let own = own.and_then(|pem| Certificate::from_pem(pem.as_bytes()).ok());
    Ok(own.is_some_and(|own| connection.server_certificate() == Some(own.der())))
}
