//! A supplier's HTTP proxy, which serves and counts signed requests.
//!
//! ```text
//! request ─> admission: session, signature, number, share ─> back end ─> response, hashed in transit ─> signature as trailer
//!                                                                                                       │ written in full
//!                                                                                   RelaysObservable <──┘
//! ```
//!
//! The application signs the hash of the body, which can be verified only once the body has arrived. A body of up to 64
//! KiB is read first and refused if the hash does not match. A larger body is streamed, and its last chunk is withheld
//! until the hash is verified, so the back end never receives a complete unsigned request.
//!
//! | file | contents |
//! |---|---|
//! | `admission` | state shared by all servers: checks, keys and the queue to the miner |
//! | `server` | request handling for one listener |
//! | `custom` | servers that a program registers, and their streamed responses |
//! | `response` | responses with a trailing signature |
//! | `pieces` | responses that are paid in pieces |
//! | `back_end` | the connection to a service, with timeouts and retries |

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
use tokio_util::sync::CancellationToken;

use crate::asset::{MissingLimits, PriceLimit};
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

/// Maximum number of relays that are pending or queued for the miner. A full queue uses about 40 MB.
const WAITING_MAX: usize = 65_536;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackEndSettings {
    /// Base URL of the server, or `custom:NAME[:ARGUMENT]` for a [registered](register_relay_server) one.
    pub url: String,
    /// The minimum price at which the service is served, in the only asset that is accepted.
    pub price_min: PriceLimit,
    pub patience: Timeouts,
    /// Maximum number of connection attempts.
    pub attempts: u32,
}

#[derive(Clone, Debug)]
pub struct RelayerProxySettings {
    /// The listeners. Each serves all services.
    pub listeners: Vec<ListenerSettings>,
    /// Services by name.
    pub services: BTreeMap<String, BackEndSettings>,
    /// Additional root certificates for back ends, in DER.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Maximum number of relays that are pending or queued for the miner. Further requests are refused.
    pub waiting_max: usize,
    pub counts: RelayCounts,
}

/// Request counters, one for each outcome.
#[derive(Clone, Debug)]
pub struct RelayCounts {
    /// Requests that were served and counted.
    pub served: Counter,
    /// Refused requests, by refusal name.
    pub refused: BTreeMap<&'static str, Counter>,
    /// Requests that were started but not counted, because the back end failed or the application disconnected before
    /// any of the response was sent.
    pub failed: Counter,
}

/// A supplier's HTTP proxy.
pub struct HttpProxy {
    admission: Arc<Admission>,
    /// The configured listeners.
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
    /// Returns the default settings for `url`. They sell nothing until [`price_min`](Self::price_min) is set.
    pub fn new(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            price_min: Err(MissingLimits::default()),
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
    /// Creates a proxy that signs responses with `key`. The sessions manager must use the same `meter`.
    pub fn new(
        channel: Arc<dyn Channel>,
        key: AccountKey,
        meter: RelayMeter,
        settings: RelayerProxySettings,
    ) -> Result<Self, OptionError> {
        if settings.waiting_max == 0 {
            return Err(OptionError {
                name: "waiting_max",
                reason: "must be at least 1, otherwise no request can be served".to_owned(),
            });
        }
        let services = settings.services.iter();
        let prices = services
            .clone()
            .filter_map(|(name, service)| Some((name.clone(), service.price_min.clone().ok()?)));
        let admission = Admission::new(channel, key, meter, prices.collect());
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

    /// Returns the `Admission` that other kinds of server use to validate and count requests for these services.
    pub fn admission(&self) -> Arc<Admission> {
        Arc::clone(&self.admission)
    }

    /// Returns the addresses of the proxy's own listeners, once they have started.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.own.iter().filter_map(|server| server.address()).collect()
    }
}

#[async_trait]
impl StartStop for HttpProxy {
    /// Starts all servers. On the first error, stops those already running.
    async fn start(&self, ct: CancellationToken) -> Result<(), RelayError> {
        let _one_at_a_time = self.running.lock().await;
        for (started, server) in self.servers.iter().enumerate() {
            if let Err(error) = server.start(ct.clone()).await {
                // Report the start error rather than a failure to stop.
                drop(stop_all(&self.servers[..started], &ct).await);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Stops all servers, even if some fail to stop.
    async fn stop(&self, ct: CancellationToken) -> Result<(), RelayError> {
        let _one_at_a_time = self.running.lock().await;
        let stopped = stop_all(&self.servers, &ct).await;
        self.admission.end();
        stopped
    }
}

async fn stop_all(servers: &[Arc<dyn RelayServer>], ct: &CancellationToken) -> Result<(), RelayError> {
    let stopping = servers.iter().map(|server| server.stop(ct.clone()));
    joined(futures::future::join_all(stopping).await)
}

impl RelayerProxy for HttpProxy {
    fn served_relays(&self) -> RelaysObservable {
        self.admission.served_relays()
    }
}
