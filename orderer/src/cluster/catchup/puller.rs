//! Connects to other orderers to fetch blocks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use configtx::Bundle;
use consensus::{ConsenterMetadata, ConsenterTable, Member};
use identity::SigningIdentity;
use ordain_tls::{Authorities, ClientTls};
use parking_lot::Mutex;
use protos::ChannelId;
use rustls::pki_types::CertificateDer;
use sdk::connection::{Connection, Target};

use super::endpoints::{self, Endpoint};
use super::permits::Permits;
use super::plan::{Limits, SourceError};
use super::pool::{Pool, Purpose};
use crate::cause::cause;
use crate::cluster::limits::{ANY_CONFIG_BLOCK_BYTES, block_bytes_max};
use crate::config::General;
use crate::tls::{OwnPair, OwnPairs, TlsError, roots};

/// Interval at which the other sources' heights are polled while one source is being followed.
const COMPARE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of shared connections. Each change to an organisation's endpoints or TLS CAs leads to new ones.
const SHARED_MAX: usize = 512;

/// Connects to other orderers to fetch blocks. Shared by all channels of a node.
#[derive(Debug)]
pub struct Puller {
    identity: Arc<SigningIdentity>,
    /// `None` for plaintext.
    tls: Option<PullTls>,
    /// Reads the consenters of a config.
    consenters: Arc<ConsenterTable>,
    limits: Limits,
    system_config: ArcSwapOption<Bundle>,
    /// Connections shared by height probes, short block ranges and streams that follow a channel. Long ranges use
    /// dedicated connections, so that a channel with a slow disk does not delay other channels.
    shared: ArcSwap<Mutex<Pool>>,
    large_response_turns: Mutex<BTreeMap<ChannelId, Arc<tokio::sync::Mutex<()>>>>,
    pub(super) permits: Permits,
}

#[derive(Debug)]
struct PullTls {
    own_pair: Arc<OwnPair>,
    own: OwnPairs,
    /// CA files trusted in addition to the channel's CAs.
    root_cas: Vec<PathBuf>,
    /// The certificates loaded from `root_cas`.
    trusted: ArcSwap<Vec<CertificateDer<'static>>>,
    shift: Duration,
}

impl Puller {
    /// Loads the CA files. Uses plaintext if neither `General.TLS` nor a cluster client certificate is configured.
    pub fn load(general: &General, own: &OwnPairs, identity: Arc<SigningIdentity>) -> Result<Self, TlsError> {
        let replication = &general.cluster.replication;
        let limits = Limits {
            buffer_bytes: replication.buffer_bytes,
            block_bytes_max: ANY_CONFIG_BLOCK_BYTES,
            pull_timeout: replication.pull_timeout,
            retry_backoff_max: replication.retry_timeout,
            compare_interval: COMPARE_INTERVAL,
        };
        let tls = own.client.as_ref();
        let tls = tls.map(|shown| PullTls::load(general, own, Arc::clone(shown)));
        Ok(Self {
            tls: tls.transpose()?,
            ..Self::plain(identity, limits)
        })
    }

    /// Reloads the TLS files for new connections. On error, the previous settings stay in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        if let Some(tls) = &self.tls {
            tls.reload()?;
            self.reconnect();
        }
        Ok(())
    }

    /// Drops all shared connections; they are re-established on next use.
    pub fn reconnect(&self) {
        // Handshakes in progress may use outdated TLS settings, so they must add their connections to the previous pool.
        self.shared.store(Arc::new(Mutex::new(Pool::new(SHARED_MAX))));
    }

    pub(crate) fn plain(identity: Arc<SigningIdentity>, limits: Limits) -> Self {
        Self {
            identity,
            tls: None,
            consenters: Arc::new(consensus::consenters(None)),
            limits,
            system_config: ArcSwapOption::empty(),
            shared: ArcSwap::from_pointee(Mutex::new(Pool::new(SHARED_MAX))),
            large_response_turns: Mutex::default(),
            permits: Permits::default(),
        }
    }

    /// Uses the membership rules of these consensus types.
    #[must_use]
    pub fn with_consenters(self, consenters: Arc<ConsenterTable>) -> Self {
        Self { consenters, ..self }
    }

    /// Returns all block sources listed in `config` or in the system channel's config.
    pub fn sources(&self, config: &Bundle) -> Vec<Endpoint> {
        self.with_system(config, |config| endpoints::sources(config, &self.consenters))
    }

    /// Adds the system channel's orderers to a channel's own, which may all be gone if `config` is old.
    pub(super) fn with_system(
        &self,
        config: &Bundle,
        list: impl Fn(&Bundle) -> Vec<Endpoint>,
    ) -> Vec<Endpoint> {
        let mut found = list(config);
        // The system channel's orderers have no say in a BFT channel.
        if let Some(system) = self
            .system_config
            .load_full()
            .filter(|_| !config.orderer().has_signature_quorum())
        {
            for endpoint in list(&system) {
                endpoints::merge(&mut found, endpoint);
            }
        }
        found
    }

    pub(crate) fn set_system_config(&self, config: Option<Arc<Bundle>>) {
        self.system_config.store(config);
    }

    /// Returns the consenters in `config`, or an empty list if there are none or they cannot be read.
    pub fn members(&self, config: &Bundle) -> Vec<Member> {
        let members = self.consenters.members(config, &ConsenterMetadata::default());
        members.ok().flatten().unwrap_or_default()
    }

    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// Returns the limits for fetching blocks that `config` allows.
    pub(super) fn limits_under(&self, config: &Bundle) -> Limits {
        let block_bytes_max = self.limits.block_bytes_max.max(block_bytes_max(config));
        Limits {
            block_bytes_max,
            ..self.limits
        }
    }

    pub fn identity(&self) -> &Arc<SigningIdentity> {
        &self.identity
    }

    pub(super) async fn connect(&self, endpoint: &Endpoint) -> Result<Connection, SourceError> {
        let tls = self
            .tls
            .as_ref()
            .map(|tls| tls.for_endpoint(endpoint))
            .transpose();
        let target = Target {
            address: endpoint.address.clone(),
            tls: tls.map_err(|error| SourceError::Unreachable(cause(error)))?,
        };
        let connection = target
            .connect()
            .await
            .map_err(|error| SourceError::Unreachable(cause(error)))?;
        let is_itself = self.tls.as_ref().is_some_and(|tls| {
            let certificate = connection.server_certificate();
            certificate.is_some_and(|certificate| tls.own.is_listener_certificate(certificate))
        });
        if is_itself {
            return Err(SourceError::IsSelf);
        }
        Ok(connection)
    }

    /// Returns a connection that may be shared with other channels.
    pub(super) async fn connect_shared(&self, endpoint: &Endpoint) -> Result<Connection, SourceError> {
        self.connect_pooled(endpoint, Purpose::Request).await
    }

    /// Returns a shared connection for a stream that stays open.
    pub(super) async fn connect_to_follow(&self, endpoint: &Endpoint) -> Result<Connection, SourceError> {
        self.connect_pooled(endpoint, Purpose::Follow).await
    }

    async fn connect_pooled(&self, endpoint: &Endpoint, purpose: Purpose) -> Result<Connection, SourceError> {
        let (pool, key) = (self.shared.load_full(), key(endpoint));
        if let Some(connection) = pool.lock().get(&key, purpose) {
            return Ok(connection);
        }
        let connection = self.connect(endpoint).await?;
        Ok(pool.lock().get_or_insert(key, connection, purpose))
    }

    /// Returns the lock under which `channel` receives an unusually large block from a client endpoint.
    pub(super) fn large_response_turn(&self, channel: &ChannelId) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.large_response_turns.lock();
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        Arc::clone(turns.entry(channel.clone()).or_default())
    }

    /// Drops a broken shared connection; it is re-established on next use.
    pub(super) fn forget_shared(&self, endpoint: &Endpoint) {
        let key = key(endpoint);
        self.shared.load().lock().remove(&key);
    }
}

/// Builds a cache key from the address and CAs, since channels may trust different CAs for one address.
fn key(endpoint: &Endpoint) -> String {
    let mut cas = protos::hash::Sha256::default();
    for der in &endpoint.root_cas {
        cas.update(der.len().to_be_bytes());
        cas.update(der);
    }
    format!("{} {:x?}", endpoint.address, &cas.finalize()[..])
}

impl PullTls {
    fn load(general: &General, own: &OwnPairs, own_pair: Arc<OwnPair>) -> Result<Self, TlsError> {
        let settings = &general.cluster;
        Ok(Self {
            own_pair,
            own: own.clone(),
            trusted: ArcSwap::from_pointee(roots::read(&settings.root_cas)?),
            root_cas: settings.root_cas.clone(),
            shift: settings.handshake_time_shift,
        })
    }

    fn reload(&self) -> Result<(), TlsError> {
        let trusted = roots::read(&self.root_cas)?;
        self.own_pair.renew()?;
        self.trusted.store(Arc::new(trusted));
        Ok(())
    }

    fn for_endpoint(&self, endpoint: &Endpoint) -> Result<ClientTls, ordain_tls::TlsError> {
        let mut trusted = Vec::clone(&self.trusted.load());
        trusted.extend(endpoint.root_cas.iter().map(|der| der.to_vec().into()));
        let tls = ClientTls::showing(self.own_pair.shown(), Authorities::new(&trusted))?;
        Ok(tls.looking_back(self.shift))
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Fault, in_time, limits, orderers, puller};
    use super::*;
    use crate::cluster::dial::STREAMS_MAX;

    fn cached_keys(puller: &Puller) -> Vec<String> {
        puller.shared.load().lock().keys()
    }

    #[tokio::test]
    async fn concurrent_followers_keep_one_connection() {
        let (chain, orderers) = orderers(1, &[Fault::None]).await;
        let puller = puller(crate::testing::orderer());
        let source = puller.sources(&chain.bundle()).remove(0);
        let followers = (0..20).map(|_| puller.connect_to_follow(&source));
        let _connections = futures::future::try_join_all(followers).await.unwrap();
        in_time(async {
            while orderers[0].accepted_connections() < 20 || orderers[0].open_connections() != 1 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await;
    }

    #[tokio::test]
    async fn streams_to_one_source_evict_no_other_connection() {
        let (chain, _orderers) = orderers(1, &[Fault::None, Fault::None]).await;
        let puller = puller(crate::testing::orderer());
        let sources = puller.sources(&chain.bundle());
        puller.connect_shared(&sources[0]).await.unwrap();
        for _ in 0..STREAMS_MAX {
            puller.connect_to_follow(&sources[1]).await.unwrap();
        }
        assert!(cached_keys(&puller).contains(&key(&sources[0])));
    }

    #[tokio::test]
    async fn connection_started_before_reconnect_is_not_cached() {
        let (chain, _orderers) = orderers(1, &[Fault::None]).await;
        let puller = puller(crate::testing::orderer());
        let source = puller.sources(&chain.bundle()).remove(0);
        let mut connecting = Box::pin(puller.connect_shared(&source));
        assert!(futures::FutureExt::now_or_never(&mut connecting).is_none());
        puller.reconnect();
        connecting.await.unwrap();
        assert!(cached_keys(&puller).is_empty());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn changing_cas_do_not_accumulate_connections() {
        let (chain, _orderers) = orderers(1, &[Fault::None]).await;
        let puller = Puller {
            shared: ArcSwap::from_pointee(Mutex::new(Pool::new(2))),
            ..Puller::plain(Arc::new(crate::testing::orderer()), limits())
        };
        let source = puller.sources(&chain.bundle()).remove(0);
        let with_ca = |ca: u8| Endpoint {
            root_cas: vec![vec![ca].into()],
            ..source.clone()
        };
        for ca in [0, 1, 0, 2, 0, 3] {
            puller.connect_shared(&with_ca(ca)).await.unwrap();
        }
        assert_eq!(cached_keys(&puller), [0, 3].map(|ca| key(&with_ca(ca))));
    }
}
