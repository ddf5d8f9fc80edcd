//! The agent's server.
//!
//! ```text
//! Config ─► operations listener, which runs until the end
//!        ─► channels: one `services` member per channel
//!        ─► API listener ─► service, streams, pay
//! signal ─► health NOT_SERVING, API, channels, operations listener
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`channels`] | the members |
//! | [`findings`] | diagnostics for each channel |
//! | `certificates` | expiry and reload |
//! | `checks` | validation of requests before they reach the channel |
//! | `service`, `status`, `streams`, `orders`, `pay`, `payments`, `invoices`, `contracts`, `votes` | the API handlers |
//! | `closed`, `modules`, `watcher` | closed payment channels; modules and payment channels of applications |
//! | `parse`, `names` | accounts, ids and partners' names in requests |
//! | `outcomes`, `once` | what a call reports about money; calls with a key |
//! | `partners` | problems between the agent, its partners and its guards |
//! | [`relay`] | metered services, with their calls |
//! | `swaps` | the calls for swap channels |
//! | `voting` | listeners and votes |
//! | `listener` | the API listener |
//! | `operations`, `metrics` | probes and monitoring |
//! | `clock` | how long the next beat is overdue |
//! | `sums` | checks that all balances add up |
//! | `signals` | shutdown and TLS reload |

mod certificates;
pub(crate) mod channels;
mod checks;
mod clock;
mod closed;
mod contracts;
pub(crate) mod findings;
mod freshness;
mod invoices;
mod keys;
mod listener;
mod metrics;
mod modules;
mod names;
mod once;
mod operations;
mod orders;
mod outcomes;
mod parse;
mod partners;
mod pay;
mod payments;
mod receipts;
pub(crate) mod relay;
mod rules;
mod service;
mod signals;
mod snapshots;
mod status;
mod streams;
mod sums;
mod swaps;
mod votes;
mod voting;
mod watcher;

use std::sync::Arc;
use std::time::Duration;

use cli::Failure;
use http_server::operations::{ListenerOptions, Operations, StartError};
use logging::Logging;
use supervisor::{Cause, TaskFailure};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use self::metrics::Metrics;
use crate::config::{Config, Listener};
use crate::failure::{cannot_listen, in_settings};
use crate::owner;
use channels::{Channels, Program};
use listener::{HANDSHAKE_TIMEOUT, LIMITS};
use operations::AgentProbe;
use service::Service;
use signals::Signals;

/// How long tasks may run after everything else has stopped.
const RUNTIME_STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// How long calls may take to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Names registered with the health service: the server as a whole, and each API service.
const HEALTH_NAMES: [&str; 10] = [
    "",
    "ordain.agent.v1.Agent",
    "ordain.agent.v1.Arbitrator",
    "ordain.agent.v1.Freshness",
    "ordain.agent.v1.Modules",
    "ordain.agent.v1.Relay",
    "ordain.agent.v1.Snapshots",
    "ordain.agent.v1.Swaps",
    "ordain.agent.v1.Votes",
    "ordain.agent.v1.Watcher",
];

/// Runs the agent until a signal or a fatal error.
pub(crate) fn run(config: &Config, program: Program<'_>, logging: Logging) -> Result<(), Failure> {
    hsm::spawn_threads_with(|name, work| supervisor::Task::scoped(name).spawn_thread(work));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(format!("cannot start: {error}")))?;
    let served = runtime.block_on(serve(config, program, Arc::new(logging)));
    runtime.shutdown_timeout(RUNTIME_STOP_TIMEOUT);
    // Stop the operations listener last, so that probes get a response during shutdown.
    served.map(Operations::stop)
}

async fn serve(config: &Config, program: Program<'_>, logging: Arc<Logging>) -> Result<Operations, Failure> {
    let watched = Arc::<AgentProbe>::default();
    let operations = start_operations(&config.operations, &watched, logging).await?;
    let key = owner::read_key(config).map_err(in_settings)?;
    let metrics = Arc::new(Metrics::new());
    let channels = Arc::new(Channels::start(config, &key, program, |name| metrics.counters(name)).await?);
    watched.serving(Arc::clone(&channels));
    expose(&operations, &metrics, &channels);
    let health = HealthReporter::new();
    let stop = CancellationToken::new();
    let service = Service {
        channels: Arc::clone(&channels),
        stop: stop.clone(),
    };
    let api = listener::start(&config.api, service, health.clone(), metrics, stop.clone()).await?;
    set_health(&health, ServingStatus::Serving).await;
    api.acceptor.register("API");
    operations.acceptor().register("operations");
    supervisor::Task::permanent("certificates").spawn(certificates::monitor(Arc::downgrade(&channels)));
    let signals = Signals::install()?;
    tracing::info!("The API is served at {}", api.address);
    tracing::info!("Beginning to serve requests");
    http_server::operations::systemd::notify_ready();
    let failure = tokio::select! {
        () = signals.ended(|| drop(certificates::reload(&[]))) => None,
        failure = supervisor::first_failure() => Some(failure),
        name = channels.failed() => Some(TaskFailure {
            task: format!("channel {name}"),
            cause: Cause::Exited,
        }),
    };
    tracing::info!("stopping");
    operations.stopping(failure.as_ref());
    set_health(&health, ServingStatus::NotServing).await;
    stop.cancel();
    if timeout(DRAIN_TIMEOUT, api.serving).await.is_err() {
        tracing::warn!("cancelling calls that are still in flight after {DRAIN_TIMEOUT:?}");
    }
    channels.stop().await;
    match failure {
        None => Ok(operations),
        Some(failure) => {
            Err(Failure::new(failure).hint("restart the agent, and report this bug with the log"))
        }
    }
}

async fn start_operations(
    settings: &Listener,
    watched: &Arc<AgentProbe>,
    logging: Arc<Logging>,
) -> Result<Operations, Failure> {
    let options = ListenerOptions {
        listen: settings.listen.clone(),
        tls: settings.tls.clone(),
        handshake_timeout: HANDSHAKE_TIMEOUT,
        limits: LIMITS,
    };
    let started = Operations::start(options, Arc::clone(watched) as _, logging).await;
    started.map_err(|error| match error {
        StartError::Tls(error) => in_settings(Failure::new(format!("Operations.TLS: {error}"))),
        StartError::Listen(error) => cannot_listen("Operations", &settings.listen, &error),
        error @ StartError::Thread(_) => Failure::new(error),
    })
}

fn expose(operations: &Operations, metrics: &Arc<Metrics>, channels: &Arc<Channels>) {
    let (metrics, channels) = (Arc::clone(metrics), Arc::clone(channels));
    operations.expose(Arc::new(move || metrics.render(&channels)));
}

async fn set_health(health: &HealthReporter, status: ServingStatus) {
    for name in HEALTH_NAMES {
        health.set_service_status(name, status).await;
    }
}

/// Starts the channels and builds the API for a simulated machine.
#[cfg(test)]
pub(crate) async fn start_without_listeners(
    config: &Config,
    key: &services::AccountKey,
    rules: &services::modules::Rules,
) -> (Arc<Channels>, tonic::service::Routes) {
    let metrics = Metrics::new();
    let arbitrator = &services::arbitrator::Extensions::default();
    let channels = Channels::start(config, key, Program { rules, arbitrator }, |name| {
        metrics.counters(name)
    });
    let channels = Arc::new(channels.await.unwrap());
    let service = Service {
        channels: Arc::clone(&channels),
        stop: CancellationToken::new(),
    };
    (channels, listener::api_routes(service))
}

#[cfg(test)]
mod tests {
    use prost_reflect::DescriptorPool;

    use super::*;
    use crate::api::DESCRIPTORS;

    #[test]
    fn health_service_lists_every_api_service() {
        let described = DescriptorPool::decode(DESCRIPTORS).unwrap();
        let names: Vec<String> = described
            .services()
            .map(|service| service.full_name().to_owned())
            .collect();
        assert!(names.len() > 1, "{names:?}");
        for name in names {
            assert!(HEALTH_NAMES.contains(&name.as_str()), "{name}");
        }
    }
}
