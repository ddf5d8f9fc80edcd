//! A member's metered services on one channel: the services it sells, and the gateways through which it buys.
//!
//! ```text
//! gateways of other members ─► Miner ─► HTTP servers in the settings
//!                                └─► claims, proofs ─┐
//!                                                    ├─► channel
//!                                ┌─► challenges ─────┘
//! local applications ───────► Gateways ─► remote suppliers
//! ```
//!
//! Every agent has a relay miner, even with no services to sell, because earlier requests must still be claimed.
//! Components that fail to start are reported, and payments continue.
//!
//! | file | contents |
//! |---|---|
//! | [`miner`] | the relay miner |
//! | [`gateways`] | gateways, one for each service |
//! | [`session`] | sessions with their stage and deadline |
//! | [`findings`] | diagnostics |
//! | `challenger` | challenges in other accounts' sessions |
//! | [`metrics`] | metrics |
//! | [`service`] | the API handlers |

mod challenger;
mod findings;
mod gateways;
mod metrics;
mod miner;
mod service;
mod session;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http_server::tls::roots;
use relayer::channel::ChannelError;
use sdk::tls::expiry::{ExpiringCertificate, authorities};
use services::member::Member;
use services::modules::{relay, setup};
use supervisor::Task;

use crate::config::RelayConfig;
use session::Clock;

pub(crate) use self::metrics::Families;
pub(crate) use findings::Snapshot;
pub(crate) use gateways::Gateways;
pub(crate) use miner::{Counts, Miner};
pub(crate) use service::Service;
pub(crate) use session::Session;

pub(crate) struct Relay {
    member: Member,
    config: RelayConfig,
    counts: Counts,
    /// `None` if the miner failed to start. The reason is in `errors`.
    miner: Option<Miner>,
    gateways: Arc<Gateways>,
    /// Error messages for the components that failed to start.
    errors: Vec<String>,
    /// The CAs for back ends and suppliers, as loaded at the start.
    pub(super) cas: Vec<ExpiringCertificate>,
}

fn read_cas(config: &RelayConfig) -> Vec<ExpiringCertificate> {
    let files = config.root_cas.iter().chain(&config.supplier_root_cas);
    files
        .flat_map(|file| {
            let trusted = roots::read(std::slice::from_ref(file)).unwrap_or_default();
            authorities(&file.display().to_string(), &trusted)
        })
        .collect()
}

impl Relay {
    /// Starts the configured components.
    pub(crate) async fn start(member: &Member, folder: &Path, config: &RelayConfig, counts: Counts) -> Self {
        let mut errors = Vec::new();
        let serving = (!config.services.is_empty()).then_some(config);
        let mut miner = Miner::start(member, folder, serving, &counts).await;
        if serving.is_some()
            && let Err(reason) = &miner
        {
            errors.push(format!("cannot serve other members: {reason}"));
            miner = Miner::start(member, folder, None, &counts).await;
        }
        if let Err(reason) = &miner {
            errors.push(format!("cannot claim served requests: {reason}"));
        }
        let meter = miner.as_ref().ok().map(Miner::meter);
        let gateways = Gateways::new(member, config, meter);
        if let Some(gateway) = &config.gateway {
            let service = &gateway.settings.service;
            match gateways.open(gateway.clone()).await {
                Ok(address) => {
                    tracing::info!("serving {service} to applications at {}", gateways.url(address));
                }
                Err(reason) => errors.push(format!("cannot start the gateway for {service}: {reason}")),
            }
        }
        gateways.watch();
        if !config.challenge_for.is_empty() {
            Task::permanent("relay challenger")
                .spawn(challenger::run(member.clone(), config.challenge_for.clone()));
        }
        for error in &errors {
            tracing::error!("channel {}: {error}", member.channel());
        }
        let relay = Self {
            member: member.clone(),
            config: config.clone(),
            counts,
            miner: miner.ok(),
            gateways,
            errors,
            cas: read_cas(config),
        };
        let location = format!("channel {}", member.channel());
        for finding in Snapshot::from_relay(&relay)
            .unwrap_or_default()
            .missing_limits(&location)
        {
            tracing::warn!(
                "{location}: {}; next: {}",
                finding.what,
                finding.next.unwrap_or_default()
            );
        }
        relay
    }

    /// Whether the CA files have changed since the start.
    pub(super) fn has_outdated_cas(&self) -> bool {
        read_cas(&self.config) != self.cas
    }

    /// Gateways stop first, since they still send requests. Served requests are on disk when this returns.
    pub(crate) async fn stop(&self) {
        self.gateways.stop().await;
        if let Some(miner) = &self.miner {
            miner.stop().await;
        }
    }

    /// Returns the unsettled sessions that this member serves, followed by those that it pays for.
    pub(crate) fn sessions(&self) -> Result<Vec<Session>, ChannelError> {
        let served = self.miner.as_ref().map_or_default(Miner::status);
        let account = self.member.account();
        let beat = self.member.replica().position().borrow().beat;
        let (clock, claims) = self.member.replica().read(|state| {
            let interval = Duration::from_millis(setup::current(state).interval_ms);
            // Omits sessions that have just been settled.
            let claims = served.iter().map(|session| {
                let id = &session.header.id;
                let is_open = relay::outcome(state, id, account).is_none();
                is_open.then(|| relay::claimed(state, id, account))
            });
            (Clock { beat, interval }, claims.collect::<Vec<_>>())
        })?;
        let served = served.into_iter().zip(claims);
        let served =
            served.filter_map(|(session, claimed)| Some(session::served(session, claimed?.as_ref(), clock)));
        let paid = self.gateways.sessions()?.into_iter();
        let paid = paid.map(|session| session::paid(session, clock));
        Ok(served.chain(paid).collect())
    }
}
