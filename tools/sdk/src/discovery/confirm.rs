//! Decides whether to save a verified config. One Raft orderer can sign a config that the channel does not have, and a
//! lagging orderer reports an old config, so other orderers must confirm it.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use protos::block::Hash;
use tokio::time::timeout;

use super::endpoints::{Endpoints, includes};
use super::saved::{Rollback, SavedConfig};
use super::{addresses_of, target};
use crate::channel::Channel;
use crate::connection::{Address, Target};
use crate::consensus::VerifiedConfig;
use crate::history::{header, last_config};

impl Channel {
    /// Replaces `saved` with `config` if the orderers confirm it. A failure only postpones this until the next call.
    pub(super) async fn save_if_confirmed(
        &self,
        config: &VerifiedConfig,
        saved: &SavedConfig,
        listed: &[Target],
    ) -> Option<()> {
        let file = self.discovery.config_file.as_ref()?;
        if config.block.hash() == saved.config.block.hash() || !file.is_writable() {
            return None;
        }
        let rollback = self.confirmation(config, saved, listed).await?;
        let endpoints = Endpoints::from_config(&config.bundle, &addresses_of(listed)).addresses();
        file.write(config, endpoints, rollback).ok().map(drop)
    }

    /// Returns how `config` may replace `saved`, or `None` if the orderers do not confirm it.
    pub(super) async fn confirmation(
        &self,
        config: &VerifiedConfig,
        saved: &SavedConfig,
        listed: &[Target],
    ) -> Option<Rollback> {
        let addresses = addresses_of(listed);
        let old = Endpoints::from_config(&saved.config.bundle, &addresses);
        let new = Endpoints::from_config(&config.bundle, &addresses);
        let targets = |config: &Endpoints, addresses: &[Address]| {
            let targets = addresses
                .iter()
                .map(|address| target(listed, &config.at(address)));
            targets.collect::<Vec<_>>()
        };

        // The new config must not choose its own witnesses, or their CAs.
        let mut witnesses = old.addresses();
        witnesses.retain(|address| !includes(&addresses, address));
        witnesses.extend(addresses);
        let (agreeing, disagreeing) = self.poll(targets(&old, &witnesses), config).await;
        if !old.confirms(agreeing.len(), disagreeing) {
            return None;
        }
        if config.rank() >= saved.config.rank() {
            return Some(Rollback::Refused);
        }
        let (agreeing, _) = self.poll(targets(&new, &new.addresses()), config).await;
        new.has_majority(&agreeing).then_some(Rollback::Allowed)
    }

    /// Returns the orderers whose current config is `config`, and the number of those with another. Stops at a majority.
    async fn poll(&self, targets: Vec<Target>, config: &VerifiedConfig) -> (Vec<Address>, usize) {
        let majority = targets.len() / 2 + 1;
        let mut requests = FuturesUnordered::new();
        for target in targets {
            requests.push(async move {
                let hash = timeout(self.options.connect, self.current_config_hash(&target)).await;
                (target.address, hash.ok().flatten())
            });
        }
        let mut agreeing = Vec::new();
        let mut disagreeing = 0;
        while agreeing.len() < majority
            && let Some((address, hash)) = requests.next().await
        {
            match hash {
                Some(hash) if hash == *config.block.hash() => agreeing.push(address),
                Some(_) => disagreeing += 1,
                None => {}
            }
        }
        (agreeing, disagreeing)
    }

    /// Returns `None` unless the orderer is ordering the channel.
    async fn current_config_hash(&self, target: &Target) -> Option<Hash> {
        let connection = target.connect().await.ok()?;
        let number = last_config(&self.newest(&connection, false).await.ok()?).ok()?;
        Some(*self.block(&connection, header(number)).await.ok()?.hash())
    }
}
