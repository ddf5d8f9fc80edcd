//! Opens the listeners.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::{Router, middleware};
use http_server::access::{self, Access};
use http_server::descriptors::DescriptorShare;
use http_server::guarded::ClientLimits;
use http_server::http1;
use http_server::http2::{self, Http2, Serve};
use settings::Limits;
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic_health::server::HealthReporter;

use super::RunError;
use super::consenter_keys::ConsenterKeys;
use super::key_rotation::KeyRotation;
use super::open_files::http_limits;
use super::routes::{ClusterRoutes, Routes};
use crate::api::admin::{self, Participation};
use crate::api::broadcast::Broadcast;
use crate::api::deliver::Deliver;
use crate::api::deliver::memory_budget::MemoryBudget;
use crate::api::request_trace::RequestTrace;
use crate::api::throttle::Throttle;
use crate::cluster::Step;
use crate::codec::ReceiveBudget;
use crate::config::{Config, General, Listen, ServerTls};
use crate::metrics::{Counter, Metrics};
use crate::multichannel::Manager;
use crate::multichannel::intake::Intake;
use crate::processor::cpu_budget::CORES;
use crate::tasks::Tasks;
use crate::telemetry::Telemetry;
use crate::tls::{self, Acceptor, Bounds, Incoming, OwnPair, OwnPairs, TlsError};

/// The name of the listener for clients.
const GENERAL: &str = "general";

pub(super) struct RunningListener {
    pub(super) name: &'static str,
    pub(super) acceptor: Acceptor,
    pub(super) address: std::net::SocketAddr,
    /// Tracks one task per connection, or `None` if connections are not counted.
    pub(super) connections: Option<TaskTracker>,
    pub(super) serving: JoinHandle<()>,
}

/// State shared by the gRPC listeners.
pub(super) struct ListenerContext {
    pub(super) health: HealthReporter,
    pub(super) tasks: Tasks,
    pub(super) telemetry: Option<Telemetry>,
    /// Writes Deliver requests to files, if that is enabled.
    pub(super) deliver_trace: Option<RequestTrace>,
    pub(super) stopping: watch::Receiver<bool>,
    pub(super) stop: CancellationToken,
    pub(super) metrics: Arc<Metrics>,
    /// Memory budget for large messages.
    pub(super) budget: ReceiveBudget,
    /// Memory budget for outgoing blocks.
    pub(super) memory: MemoryBudget,
    /// Certificates of this node.
    pub(super) own: OwnPairs,
}

pub(super) async fn start_grpc(
    config: &Config,
    manager: &Arc<Manager>,
    step: Option<Step>,
    front: ListenerContext,
) -> Result<RunningListener, RunError> {
    let general = &config.general;
    let intake = Intake::start(*CORES, Arc::clone(manager) as _, Arc::clone(manager.node()));
    let broadcast = Broadcast {
        intake: Arc::new(intake.map_err(RunError::Runtime)?),
        acknowledge: general.acknowledge,
        recv_bytes_max: general.recv_bytes_max,
        budget: front.budget.clone(),
        stopping: front.stopping.clone(),
        refusals: Arc::default(),
        tasks: front.tasks.clone(),
        trace: trace(config.debug.broadcast_trace.as_ref(), "Broadcast")?,
        metrics: Arc::clone(&front.metrics),
        throttle: throttle(general, &manager.node().metrics),
    };
    let deliver = deliver(config, manager, general.tls.as_ref(), &front);
    let consenters = ConsenterKeys::new(Arc::clone(manager));
    let routes = Routes::new(broadcast, deliver, step, consenters, front.health);
    let tls = general.tls.as_ref().zip(front.own.general);
    let endpoint = (GENERAL, &general.listen, tls);
    start_http2(config, &manager.node().metrics, endpoint, routes, front.stop).await
}

/// Starts a request trace that writes to `folder`, if a folder is set.
pub(super) fn trace(
    folder: Option<&PathBuf>,
    function: &'static str,
) -> Result<Option<RequestTrace>, RunError> {
    let started = folder.map(|folder| RequestTrace::start(folder.clone(), function));
    started.transpose().map_err(RunError::Runtime)
}

/// Creates the Deliver service for a listener with the given TLS settings.
fn deliver(
    config: &Config,
    manager: &Arc<Manager>,
    tls: Option<&ServerTls>,
    front: &ListenerContext,
) -> Deliver {
    let general = &config.general;
    Deliver {
        channels: Arc::clone(manager) as _,
        time_window: general.authentication.time_window,
        no_expiration_checks: general.authentication.no_expiration_checks,
        binds_to_tls: tls.is_some_and(|tls| tls.client_auth_required),
        recv_bytes_max: general.recv_bytes_max,
        budget: front.budget.clone(),
        memory: front.memory.clone(),
        stopping: front.stopping.clone(),
        refusals: Arc::default(),
        tasks: front.tasks.clone(),
        trace: front.deliver_trace.clone(),
        telemetry: front.telemetry.clone(),
        metrics: Arc::clone(&front.metrics),
    }
}

fn throttle(general: &General, metrics: &Metrics) -> Option<Throttle> {
    let throttled = metrics.families().protection.throttled.clone();
    general
        .throttling
        .map(|settings| Throttle::new(settings, throttled))
}

/// Opens the listener for other orderers, if there is one.
pub(super) async fn start_cluster(
    config: &Config,
    manager: &Arc<Manager>,
    step: Step,
    front: &ListenerContext,
) -> Result<Option<RunningListener>, RunError> {
    let Some(listener) = &config.general.cluster.listener else {
        return Ok(None);
    };
    let tls = Some(&listener.tls).zip(front.own.cluster.clone());
    let endpoint = ("cluster", &listener.listen, tls);
    let deliver = deliver(config, manager, Some(&listener.tls), front);
    let routes = ClusterRoutes { step, deliver };
    start_http2(
        config,
        &manager.node().metrics,
        endpoint,
        routes,
        front.stop.clone(),
    )
    .await
    .map(Some)
}

/// Reads the certificates of the gRPC listeners and of outgoing calls. An error in a shared key pair is attributed to
/// the listener.
pub(super) fn own_pairs(general: &General) -> Result<OwnPairs, RunError> {
    let cluster = general.cluster.listener.as_ref();
    let listeners = [
        (GENERAL, general.tls.as_ref()),
        ("cluster", cluster.map(|listener| &listener.tls)),
    ];
    for (listener, tls) in listeners {
        let tried = Acceptor::for_grpc(tls, general.connection_timeout);
        tried.map_err(|source| tls_error(listener, source))?;
    }
    OwnPairs::read(general).map_err(|source| RunError::ClusterTls(Box::new(source)))
}

fn tls_error(listener: &'static str, source: TlsError) -> RunError {
    RunError::Tls {
        listener,
        source: Box::new(source),
    }
}

/// Opens a gRPC listener with this name, address and TLS.
async fn start_http2(
    config: &Config,
    metrics: &Metrics,
    (name, at, tls): (&'static str, &Listen, Option<(&ServerTls, Arc<OwnPair>)>),
    routes: impl Serve,
    stop: CancellationToken,
) -> Result<RunningListener, RunError> {
    let general = &config.general;
    let mut acceptor = Acceptor::for_grpc_showing(tls, general.connection_timeout)
        .map_err(|source| tls_error(name, source))?;
    if general.throttling.is_some() {
        acceptor = acceptor.identifying_organisations();
    }
    let incoming = listen(name, at, acceptor.clone(), bounds(name, &general.limits, metrics)).await?;
    let settings = Http2 {
        keepalive: general.keepalive.clone(),
        streams_max: general.limits.streams_per_connection,
        client_limits: ClientLimits {
            ping_interval_min: general.keepalive.server_interval_min,
            preface_time: general.connection_timeout,
            header_time: general.limits.header_time,
            pinged: refused(metrics, name, "pings"),
            slow: refused(metrics, name, "slow_head"),
        },
    };
    let address = incoming.local_addr();
    let connections = TaskTracker::new();
    let serving = http2::serve(incoming, settings, routes, connections.clone(), stop);
    let serving = Task::permanent(format!("{name} listener")).spawn(serving);
    Ok(RunningListener {
        name,
        acceptor,
        address,
        connections: Some(connections),
        serving,
    })
}

pub(super) async fn start_admin(
    config: &Config,
    manager: &Arc<Manager>,
    keys: Arc<KeyRotation>,
    stop: CancellationToken,
) -> Result<RunningListener, RunError> {
    let listener = "admin";
    let timeout = config.general.connection_timeout;
    let acceptor = Acceptor::for_http(config.admin.tls.as_ref(), timeout)
        .map_err(|source| tls_error(listener, source))?;
    let bounds = bounds(
        listener,
        &http_limits(config.general.limits),
        &manager.node().metrics,
    );
    let incoming = listen(listener, &config.admin.listen, acceptor.clone(), bounds).await?;
    let address = incoming.local_addr();
    let router = admin_router(config, admin_access(config, address.ip())?, manager, keys);
    let serving = Task::permanent("admin listener").spawn(http1::serve(incoming, router, stop));
    Ok(RunningListener {
        name: listener,
        acceptor,
        address,
        connections: None,
        serving,
    })
}

fn admin_router(config: &Config, access: Access, manager: &Arc<Manager>, keys: Arc<KeyRotation>) -> Router {
    let router = if config.participation.is_enabled {
        let registrar = Arc::new(Participation(Arc::clone(manager)));
        admin::router(registrar, config.participation.request_body_bytes_max).merge(admin::keys::router(keys))
    } else {
        admin::routes::disabled()
    };
    router.layer(middleware::from_fn_with_state(access, access::enforce))
}

/// Returns the access rule of an admin listener that is bound to `ip`, or fails if it would be open by accident.
pub(crate) fn admin_access(config: &Config, ip: IpAddr) -> Result<Access, RunError> {
    let admin = &config.admin;
    let access = Access::new("Admin.TLS", &admin.listen);
    if ip.to_canonical().is_loopback() {
        return Ok(access);
    }
    let is_protected = admin.tls.is_some() || admin.is_firewalled || !config.participation.is_enabled;
    // After a takeover, the operator's tools rely on the listener that Fabric has served.
    if is_protected || config.fabric.is_some() {
        return Ok(access.for_any_caller());
    }
    Err(RunError::ExposedAdmin(admin.listen.to_string()))
}

fn bounds(listener: &'static str, limits: &Limits, metrics: &Metrics) -> Bounds {
    let mut bounds = Bounds::from_limits(limits, refused(metrics, listener, "too_many"));
    if listener == GENERAL {
        bounds.descriptors = DescriptorShare::Clients;
    }
    bounds
}

/// Returns a counter for `listener`'s connections that are refused or closed for the given reason.
fn refused(metrics: &Metrics, listener: &'static str, reason: &'static str) -> Counter {
    let connections = &metrics.families().protection.connections;
    connections.with(&[listener, reason])
}

async fn listen(
    listener: &'static str,
    listen: &Listen,
    acceptor: Acceptor,
    bounds: Bounds,
) -> Result<Incoming, RunError> {
    let failed = |source| RunError::Listen {
        listener,
        address: listen.to_string(),
        source,
    };
    let bound = tls::bind(listen).await.map_err(failed)?;
    Incoming::bounded(bound, acceptor, bounds).map_err(failed)
}
