//! The functions with which `ordain` checks and refreshes a connection file. They are not part of the API.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use configtx::Bundle;
use futures_util::future::join_all;
use tokio::time::timeout;

use super::endpoints::{Endpoints, Selection, includes};
use super::saved::Rollback;
use super::task::select;
use super::{addresses_of, target};
use crate::channel::Channel;
use crate::connection::{Address, Target};
use crate::connection_file::{OrdererAddresses, io_error};
use crate::{Client, Error};

impl Client {
    /// Returns the config that a new client starts from: the saved config, or else the genesis config.
    #[doc(hidden)]
    pub fn starting_config(&self) -> Option<Arc<Bundle>> {
        Some(self.current().channel.starting_config()?.config.bundle)
    }

    /// Returns the text to append to a connection error, if other endpoints have failed too.
    #[doc(hidden)]
    pub fn failover_error(&self) -> String {
        self.current().channel.discovery.failover_error().clone()
    }

    /// Whether a new client would reach an orderer while the first listed one is down.
    #[doc(hidden)]
    pub async fn can_fail_over(&self) -> Result<bool, Error> {
        let channel = self.channel().await;
        let listed = channel.discovery.file.targets()?;
        let mut selection = Selection::new(addresses_of(&listed));
        let mut config = Endpoints::default();
        if let Some(start) = channel.starting_config() {
            config = Endpoints::from_config(&start.config.bundle, &selection.listed);
            selection.observe(&[start.endpoints, config.addresses()].concat());
        }
        let time_limit = channel.options.connect;
        select(&mut selection, &config, &listed, &channel.signer, time_limit).await;
        let mut others = selection.used;
        others.retain(|address| !address.is_same(&listed[0].address));
        Ok(!channel.reachable(others, &config, &listed).await.is_empty())
    }

    /// Saves the newest verified config, adds its reachable endpoints to `orderers`, and drops the nodes that are gone.
    /// Returns the number of its block, or `None` if there is no genesis block or the saved config is newer.
    ///
    /// Only a client that [is pinned](Self::listed_orderers_only) needs no confirmation, replaces a newer config, and
    /// drops nodes that have an admin address.
    #[doc(hidden)]
    pub async fn refresh(&self, orderers: &mut Vec<OrdererAddresses>) -> Result<Option<u64>, Error> {
        let channel = self.channel().await;
        let (Some(file), Some(saved)) = (&channel.discovery.config_file, channel.starting_config()) else {
            return Ok(None);
        };
        let newest = channel
            .refresh_config()
            .await?
            .ok_or_else(|| Error::Unavailable {
                reason: format!(
                    "too few orderers responded to verify the config{}",
                    self.failover_error()
                ),
            })?;
        let listed: Vec<Address> = orderers.iter().flat_map(|node| node.address.parse()).collect();
        let config = Endpoints::from_config(&newest.bundle, &listed);
        let targets = channel.discovery.file.targets()?;
        let is_pinned = channel.discovery.is_pinned.load(Ordering::Relaxed);
        let is_new = newest.block.hash() != saved.config.block.hash() && newest.rank() >= saved.config.rank();
        if is_new && !is_pinned && channel.confirmation(&newest, &saved, &targets).await.is_none() {
            let number = newest.block.number();
            let reason = format!("too few of the known orderers confirm config block {number}");
            return Err(Error::Unavailable { reason });
        }
        let rollback = if is_pinned {
            Rollback::Allowed
        } else {
            Rollback::Refused
        };
        let written = file.write(&newest, config.addresses(), rollback);
        if !written.map_err(io_error(file.path()))? {
            return Ok(None);
        }
        let endpoints = channel.starting_config().map(|start| start.endpoints);
        let mut nodes = listed.clone();
        nodes.retain(|address| includes(endpoints.as_deref().unwrap_or_default(), address));
        let (running_nodes, running_members) = tokio::join!(
            channel.reachable(nodes.clone(), &config, &targets),
            channel.reachable(config.addresses(), &config, &targets),
        );
        nodes.retain(|address| {
            !includes(&running_nodes, address) && config.is_gone(address, &running_members)
        });
        orderers.retain(|node| {
            let is_gone = node
                .address
                .parse()
                .is_ok_and(|address| includes(&nodes, &address));
            // An own node may only be stopped for a repair, and its admin address cannot be learned again.
            !is_gone || (node.admin.is_some() && !is_pinned)
        });
        // A server name would apply to the new entries too.
        let tls = channel.discovery.file.tls.as_ref();
        if tls.is_none_or(|tls| tls.server_name.is_none()) {
            let added = running_members
                .iter()
                .filter(|address| !includes(&listed, address));
            orderers.extend(added.map(|address| OrdererAddresses {
                address: address.to_string(),
                ..OrdererAddresses::default()
            }));
        }
        Ok(Some(newest.block.number().0))
    }
}

impl Channel {
    /// Returns the addresses that accept a connection.
    async fn reachable(
        &self,
        addresses: Vec<Address>,
        config: &Endpoints,
        listed: &[Target],
    ) -> Vec<Address> {
        let mut attempts = Vec::new();
        for address in addresses {
            let target = target(listed, &config.at(&address));
            attempts.push(async move {
                timeout(self.options.connect, target.connect()).await.ok()?.ok()?;
                Some(address)
            });
        }
        join_all(attempts).await.into_iter().flatten().collect()
    }
}
