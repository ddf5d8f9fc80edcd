//! Asks the operator's nodes for their reports on one channel, concurrently. `quorum` draws the conclusions.

use client::status::NodeAccess;
use configtx::validator::consenters::address;
use futures::future::join_all;
use protos::ChannelId;
use protos::wire::common::Consenter;
use sdk::ConnectionFile;
use sdk::connection::Target;
use sdk::deliver::{DeliverError, Position};
use sdk::envelope::EnvelopeSigner;
use sdk::participation::{AdminClient, AdminError};
use tokio::time::timeout;

use crate::Failure;
use crate::connect::silence::is_silent;
use crate::connect::{RESPONSE_TIMEOUT, is_same_address};
use crate::consenters::is_same_node;
use crate::lookup::channels::listeners;
use crate::lookup::history::fetch;
use crate::nodes::Nodes;
use crate::quorum::reports::{Report, Reports, Role};

pub(crate) struct Survey {
    pub(crate) channel: ChannelId,
    nodes: Vec<NodeAccess>,
}

impl Survey {
    /// Uses each node's admin listener, or else its operations listener. Config commands do not require either, so
    /// listeners with unusable settings are left out.
    pub(crate) async fn new(file: &ConnectionFile, channel: &ChannelId) -> Self {
        let mut survey = Self::of_admins(listeners(file).await.unwrap_or_default(), channel);
        let mut others = ConnectionFile {
            admin_tls: None,
            ..file.clone()
        };
        others.orderers.retain(|node| node.admin.is_none());
        let others = Nodes::from_file(&others).map(|nodes| nodes.access);
        survey.nodes.extend(others.unwrap_or_default());
        survey
    }

    /// Each listener comes with its node's address.
    pub(crate) fn of_admins(
        admins: impl IntoIterator<Item = (String, AdminClient)>,
        channel: &ChannelId,
    ) -> Self {
        let node = |(name, admin)| NodeAccess {
            name,
            operations: None,
            admin: Some(admin),
        };
        Self {
            channel: channel.clone(),
            nodes: admins.into_iter().map(node).collect(),
        }
    }

    /// Gives the node with the keys of `entry` that entry's address. With a separate cluster listener, the connection file
    /// has another address, and a follower's report has none.
    pub(crate) async fn identify(&mut self, entry: &Consenter) {
        let wanted = address(entry);
        if self.nodes.iter().any(|node| is_same_address(&node.name, &wanted)) {
            return;
        }
        let rename = async |node: &mut NodeAccess| {
            let admin = node.admin.as_ref().filter(|admin| !is_silent(admin.url()))?;
            let keys = timeout(RESPONSE_TIMEOUT, admin.keys()).await.ok()?.ok()?;
            let own = Consenter {
                identity: keys.enrolment.into(),
                server_tls_cert: keys.tls?.server.into(),
                ..Consenter::default()
            };
            is_same_node(&own, entry).then(|| node.name.clone_from(&wanted))
        };
        join_all(self.nodes.iter_mut().map(rename)).await;
    }

    /// Returns the reports of the nodes that respond.
    pub(crate) async fn reports(&self) -> Reports {
        let queries = self
            .nodes
            .iter()
            .map(|node| timeout(RESPONSE_TIMEOUT, self.query(node)));
        join_all(queries).await.into_iter().flatten().flatten().collect()
    }

    async fn query(&self, node: &NodeAccess) -> Option<Report> {
        let info = match &node.admin {
            Some(admin) if is_silent(admin.url()) => return None,
            Some(admin) => match admin.info(&self.channel).await {
                Err(AdminError::Refused { status: 404, .. }) => None,
                info => Some(info.ok()?),
            },
            // A node that is starting omits channels, so an absent channel proves nothing here.
            None => {
                let channels = node.operations.as_ref()?.readiness().await.ok()?.channels;
                let mut infos = channels.into_iter().map(|channel| channel.info);
                Some(infos.find(|info| info.name == self.channel.as_str())?)
            }
        };
        Some(Report::new(&node.name, info))
    }
}

/// Finds the role of a node as any reader of the channel can.
pub(crate) async fn role_by_deliver(target: &Target, signer: &EnvelopeSigner) -> Role {
    if is_silent(&target.address.to_string()) {
        return Role::Unreachable("no response".to_owned());
    }
    match timeout(RESPONSE_TIMEOUT, ask_for_newest_block(target, signer)).await {
        Ok(role) => role.unwrap_or_else(|failure| Role::Unreachable(failure.to_string())),
        Err(_) => Role::Unreachable(format!("no response within {RESPONSE_TIMEOUT:?}")),
    }
}

/// Returns the number of blocks that a node serves to a reader, which is 0 if it refuses the request.
pub(crate) async fn height_by_deliver(target: &Target, signer: &EnvelopeSigner) -> Option<u64> {
    let query = async {
        match fetch(&target.connect().await.ok()?, signer, Position::Newest, true).await {
            Ok(block) => Some(block.number().0.saturating_add(1)),
            Err(DeliverError::Refused { .. }) => Some(0),
            Err(_) => None,
        }
    };
    timeout(RESPONSE_TIMEOUT, query).await.ok()?
}

/// A follower responds like a node that has not joined. A consenter that cannot order serves only best-effort requests.
async fn ask_for_newest_block(target: &Target, signer: &EnvelopeSigner) -> Result<Role, Failure> {
    let connection = target.connect().await?;
    let newest = |best_effort| fetch(&connection, signer, Position::Newest, best_effort);
    match newest(false).await {
        Ok(_) => Ok(Role::Voter),
        Err(error @ DeliverError::Refused { status: 404 | 503 }) => Ok(match newest(true).await {
            Ok(_) | Err(DeliverError::Refused { status: 403 }) => Role::Stalled(error.to_string()),
            Err(_) => Role::Follower("it is a follower, or has not joined the channel".to_owned()),
        }),
        Err(error) => Err(error.into()),
    }
}
