//! The HTTP proxy of a supplier: serves signed requests and counts them.
//!
//! ```text
//! request ─> admission: session, signature, number, share ─> back end ─> response, hashed on its way ─> signature as trailer
//!                                                                                                       │ written in full
//!                                                                                   RelaysObservable <──┘
//! ```
//!
//! What the application has signed is the hash of a body that is still coming. A body of up to 64 KiB is read before anything is
//! done, and one that does not fit is refused. A larger one streams, and the back end gets its last piece once the hash is right:
//! it never has a whole request that nobody has signed.
//!
//! | file | holds |
//! |---|---|
//! | `admission` | what all servers share: checks, keys, and the way to the miner |
//! | `server` | one listener: from a request to its response |
//! | `custom` | servers that a program registers, and their streamed answers |
//! | `response` | responses that are signed at their end |
//! | `pieces` | answers that are paid in pieces |
//! | `back_end` | where a service is, with time limits and repeated attempts |

mod admission;
mod back_end;
mod custom;
mod pieces;
mod response;
mod server;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use metrics::Counter;
use rustls::pki_types::CertificateDer;
use services::AccountKey;
use services::watch::Ct;

use crate::asset::ServiceAsset;
use crate::channel::Channel;
use crate::contracts::{RelayServer, RelayerProxy, RelaysObservable, StartStop};
use crate::error::{OptionError, RelayError};
use crate::meter::RelayMeter;
use crate::miner::joined;
use crate::web::calls::Timeouts;
use crate::web::listener::ListenerSettings;
pub use admission::{Admission, AdmittedRequest};
use back_end::BackEnd;
pub use custom::{
    AnswerFrame, RegisterError, ServerContext, ServerError, StreamedAnswer, register_relay_server,
};
use server::{BackEnds, HttpServer};

/// Most pending relays and relays that wait for the miner: some 40 MB.
const WAITING_MAX: usize = 65_536;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackEndSettings {
    /// Base URL of the server, or `custom:NAME[:ARGUMENT]` for a [registered](register_relay_server) one.
    pub url: String,
    /// The lowest price for which it is served.
    pub price_min: u64,
    pub patience: Timeouts,
    /// Most attempts to connect.
    pub attempts: u32,
}

#[derive(Clone, Debug)]
pub struct RelayerProxySettings {
    /// Its listeners. Each serves all services.
    pub listeners: Vec<ListenerSettings>,
    /// Services by name.
    pub services: BTreeMap<String, BackEndSettings>,
    /// Additional root certificates for back ends, in DER.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Most pending relays and relays that wait for the miner. Further requests are refused.
    pub waiting_max: usize,
    pub counts: RelayCounts,
}

/// Requests by result.
#[derive(Clone, Debug)]
pub struct RelayCounts {
    /// Served, and counted.
    pub served: Counter,
    /// Refused, by the name of the refusal.
    pub refused: BTreeMap<&'static str, Counter>,
    /// Started but not counted: the back end has failed, or the application has disconnected before
    /// any of the response has left.
    pub failed: Counter,
}

/// The proxy of one supplier.
pub struct HttpProxy {
    admission: Arc<Admission>,
    /// The listeners of the settings.
    own: Vec<Arc<HttpServer>>,
    servers: Vec<Arc<dyn RelayServer>>,
    /// Serializes starts and stops.
    running: tokio::sync::Mutex<()>,
}

impl Default for RelayCounts {
    fn default() -> Self {
        Self {
            served: Counter::default(),
            refused: RelayError::REFUSALS.map(|name| (name, Counter::default())).into(),
            failed: Counter::default(),
        }
    }
}

impl BackEndSettings {
    /// At this URL, for any price.
    pub fn new(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            price_min: 0,
            patience: Timeouts::default(),
            attempts: 3,
        }
    }
}

impl Default for RelayerProxySettings {
    fn default() -> Self {
        Self {
            listeners: Vec::new(),
            services: BTreeMap::new(),
            trusted: Vec::new(),
            waiting_max: WAITING_MAX,
            counts: RelayCounts::default(),
        }
    }
}

impl HttpProxy {
    /// Signs responses with `key`. The sessions manager has to use the same `meter`.
    pub fn new(
        channel: Arc<dyn Channel>,
        key: AccountKey,
        meter: RelayMeter,
        settings: RelayerProxySettings,
    ) -> Result<Self, OptionError> {
        Self::with_assets(channel, key, meter, settings, BTreeMap::new())
    }

    /// Like [`new`](Self::new), but serves the services in `assets` only in sessions of their asset.
    pub fn with_assets(
        channel: Arc<dyn Channel>,
        key: AccountKey,
        meter: RelayMeter,
        settings: RelayerProxySettings,
        assets: BTreeMap<String, ServiceAsset>,
    ) -> Result<Self, OptionError> {
        if settings.waiting_max == 0 {
            return Err(OptionError {
                name: "waiting_max",
                reason: "no request could be served; choose 1 or more".to_owned(),
            });
        }
        let services = settings.services.iter();
        let prices = services
            .clone()
            .map(|(name, service)| (name.clone(), service.price_min));
        let admission = Admission::new(channel, key, meter, prices.collect()).with_assets(assets);
        let admission = Arc::new(admission.with_limits(settings.waiting_max, settings.counts));
        let custom = services
            .clone()
            .filter_map(|(name, service)| custom::create(&admission, name, service));
        let custom = custom.collect::<Result<Vec<_>, _>>()?;
        let over_http = services.filter(|(_, service)| service.custom_server().is_none());
        let back_ends = over_http.map(|(name, service)| {
            let back_end = BackEnd::new(service, &settings.trusted)?;
            Ok((name.clone(), back_end))
        });
        let back_ends = Arc::new(back_ends.collect::<Result<BackEnds, OptionError>>()?);
        let listeners = settings.listeners.into_iter();
        let own: Vec<_> = listeners
            .map(|listener| {
                let (admission, back_ends) = (Arc::clone(&admission), Arc::clone(&back_ends));
                Arc::new(HttpServer::new(admission, back_ends, listener))
            })
            .collect();
        let servers = own
            .iter()
            .map(|server| Arc::clone(server) as Arc<dyn RelayServer>);
        Ok(Self {
            servers: servers.chain(custom).collect(),
            admission,
            own,
            running: tokio::sync::Mutex::default(),
        })
    }

    /// Adds a server, which is started and stopped with the others.
    #[must_use]
    pub fn with_server(mut self, server: Arc<dyn RelayServer>) -> Self {
        self.servers.push(server);
        self
    }

    /// Where servers of another kind have their requests for these services checked and counted.
    pub fn admission(&self) -> Arc<Admission> {
        Arc::clone(&self.admission)
    }

    /// Addresses of its own listeners, once they have started.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.own.iter().filter_map(|server| server.address()).collect()
    }
}

#[async_trait]
impl StartStop for HttpProxy {
    /// Starts all servers. The first error stops those that run.
    async fn start(&self, ct: Ct) -> Result<(), RelayError> {
        let _one_at_a_time = self.running.lock().await;
        self.admission.start(ct.clone()).await?;
        for (started, server) in self.servers.iter().enumerate() {
            if let Err(error) = server.start(ct.clone()).await {
                // The error of the start is the relevant one.
                drop(stop_all(&self.servers[..started], &ct).await);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Stops all servers, also after an error of one.
    async fn stop(&self, ct: Ct) -> Result<(), RelayError> {
        let _one_at_a_time = self.running.lock().await;
        let stopped = stop_all(&self.servers, &ct).await;
        self.admission.end();
        stopped
    }
}

async fn stop_all(servers: &[Arc<dyn RelayServer>], ct: &Ct) -> Result<(), RelayError> {
    let stopping = servers.iter().map(|server| server.stop(ct.clone()));
    joined(futures::future::join_all(stopping).await)
}

impl RelayerProxy for HttpProxy {
    fn served_relays(&self) -> RelaysObservable {
        self.admission.served_relays()
    }
}
