//! A member's relay miner, which serves the configured services and claims payment for served requests.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http_server::tls::roots;
use relayer::channel::{Channel, MemberChannel};
use relayer::mining::DifficultyMiner;
use relayer::proxy::{HttpProxy, RelayCounts, RelayerProxySettings};
use relayer::sessions::{
    LoggedSessions, RelayerSessionsManagerSettings, SessionCounts, SessionStatus, SessionsParts,
};
use relayer::{RelayMeter, RelayMiner, StartStop as _};
use services::member::Member;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::config::RelayConfig;

/// Subfolder of the channel's folder that stores served requests.
const FOLDER: &str = "relays";
/// Shutdown timeout. It exceeds the 5 s grace period for in-flight requests.
const STOP_TIMEOUT: Duration = Duration::from_secs(7);

#[derive(Clone, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) relays: RelayCounts,
    pub(crate) sessions: SessionCounts,
}

pub(crate) struct Miner {
    relays: RelayMiner,
    proxy: Arc<HttpProxy>,
    sessions: Arc<LoggedSessions>,
    meter: RelayMeter,
}

impl Miner {
    /// Starts the miner. Without a config, it only claims previously served requests.
    pub(crate) async fn start(
        member: &Member,
        folder: &Path,
        config: Option<&RelayConfig>,
        counts: &Counts,
    ) -> Result<Self, String> {
        let miner = Self::new(member, folder, config, counts)?;
        let started = miner.relays.start(CancellationToken::new()).await;
        started.map_err(|error| error.to_string())?;
        Ok(miner)
    }

    fn new(
        member: &Member,
        folder: &Path,
        config: Option<&RelayConfig>,
        counts: &Counts,
    ) -> Result<Self, String> {
        let channel: Arc<dyn Channel> = Arc::new(MemberChannel::new(member));
        let key = member.key().clone();
        let meter = RelayMeter::new(Arc::clone(&channel), key.account());
        let settings = proxy_settings(config, counts)?;
        let proxy = HttpProxy::new(Arc::clone(&channel), key.clone(), meter.clone(), settings);
        let proxy = Arc::new(proxy.map_err(|error| error.to_string())?);
        let mining = DifficultyMiner::new(key.clone(), *channel.tag(), meter.clone());
        let parts = SessionsParts {
            channel,
            key,
            records: member.records().clone(),
            folder: folder.join(FOLDER),
            meter: meter.clone(),
        };
        let settings = RelayerSessionsManagerSettings {
            counts: counts.sessions.clone(),
            ..RelayerSessionsManagerSettings::default()
        };
        let sessions = Arc::new(LoggedSessions::new(parts, settings));
        Ok(Self {
            relays: RelayMiner::new(
                Arc::clone(&proxy) as _,
                Arc::new(mining),
                Arc::clone(&sessions) as _,
            ),
            proxy,
            sessions,
            meter,
        })
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.proxy.addresses()
    }

    /// Returns the meter, which tracks the required bonds.
    pub(super) fn meter(&self) -> RelayMeter {
        self.meter.clone()
    }

    /// Returns the status of each unsettled session.
    pub(super) fn status(&self) -> Vec<SessionStatus> {
        self.sessions.status()
    }

    /// Stops the miner, with a timeout.
    pub(crate) async fn stop(&self) {
        match timeout(STOP_TIMEOUT, self.relays.stop(CancellationToken::new())).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!("the relay miner did not stop cleanly: {error}"),
            Err(_) => {
                tracing::warn!(
                    "the relay miner did not stop within {STOP_TIMEOUT:?}; exiting without waiting for it"
                );
            }
        }
    }
}

fn proxy_settings(config: Option<&RelayConfig>, counts: &Counts) -> Result<RelayerProxySettings, String> {
    let root_cas = config.map_or(&[][..], |config| &config.root_cas[..]);
    let mut settings = RelayerProxySettings {
        counts: counts.relays.clone(),
        trusted: roots::read(root_cas).map_err(|error| error.to_string())?,
        ..RelayerProxySettings::default()
    };
    if let Some(config) = config {
        if config
            .services
            .values()
            .any(|service| service.custom_server().is_none())
        {
            settings.listeners = vec![config.listener.clone()];
        }
        settings.services = config.services.clone();
    }
    Ok(settings)
}
