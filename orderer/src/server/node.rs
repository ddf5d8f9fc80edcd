//! The components of a node, and the order in which they start and stop.

use std::sync::{Arc, OnceLock};

use consensus::ConsenterTable;
use identity::SigningIdentity;
use ledger::LedgerOptions;
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use super::gauges::{self, GaugeSources};
use super::key_rotation::KeyRotation;
use super::listeners::{
    ListenerContext, RunningListener, own_pairs, start_admin, start_cluster, start_grpc, trace,
};
use super::peer_network::PeerNetwork;
use super::running_node::{Listener, RunningNode};
use super::{LOGGER, RunError, archive, authorities};
use crate::api::deliver::memory_budget::MemoryBudget;
use crate::cluster::catchup::Puller;
use crate::cluster::{Cluster, Step};
use crate::codec::ReceiveBudget;
use crate::config::{Config, MetricsProvider};
use crate::metrics::{Metrics, statsd};
use crate::multichannel::NodeContext;
use crate::multichannel::consenters::NodeConsenters;
use crate::multichannel::manager::Manager;
use crate::multichannel::manager::system::SystemChannel;
use crate::multichannel::refused::Reports;
use crate::multichannel::repair;
use crate::multichannel::retention::{self, Retention};
use crate::server::cache_sweep;
use crate::server::disk_guard;
use crate::server::expiry::{self, LoadedCertificates};
use crate::server::foreign;
use crate::server::local_msp;
use crate::server::operations::Operations;
use crate::server::shutdown;
use crate::server::tls_files;
use crate::server::write_monitor;
use crate::tasks::Tasks;
use crate::telemetry::Telemetry;
use crate::tls::OwnPairs;

pub struct Node {
    manager: Arc<Manager>,
    cluster: Arc<Cluster>,
    puller: Arc<Puller>,
    own: OwnPairs,
    pub(super) certificates: Arc<LoadedCertificates>,
    keys: Arc<KeyRotation>,
    metrics: Arc<Metrics>,
    /// Sends metrics to a statsd server, if that is enabled.
    statsd: Option<JoinHandle<()>>,
    tasks: Tasks,
    /// Set to the failure reason when the raft log can only be repaired by a restart.
    raft_log_needs_restart: Arc<OnceLock<String>>,
    pub(super) log_open_error: Option<consensus::wal::LogError>,
    /// Chains stay idle until this is true.
    serving: watch::Sender<bool>,
    /// The gRPC health service.
    health: HealthReporter,
    grpc: RunningListener,
    /// The cluster listener. If `None`, other orderers use `grpc`.
    orderers: Option<RunningListener>,
    admin: RunningListener,
    /// True once the chains have stopped.
    stopping: watch::Sender<bool>,
    /// Closes the listeners. This token is cancelled last.
    stop: CancellationToken,
}

impl Node {
    /// Opens all channels and listeners. Must be called within a `tokio` runtime.
    pub async fn start(config: &Config, metrics: Arc<Metrics>) -> Result<Self, RunError> {
        let node = Self::prepare(config, metrics).await?;
        node.begin();
        Ok(node)
    }

    /// Lets the chains elect leaders.
    pub(super) fn begin(&self) {
        self.serving.send_replace(true);
    }

    /// Like [`start`](Self::start), but leaves the chains idle: envelopes wait as if there were no leader.
    pub(super) async fn prepare(config: &Config, metrics: Arc<Metrics>) -> Result<Self, RunError> {
        let cluster_error = |source| RunError::ClusterTls(Box::new(source));
        let own = own_pairs(&config.general)?;
        let cluster = Cluster::new(&config.general, &own, Arc::clone(&metrics)).map_err(cluster_error)?;
        let identity = load_identity(config, &metrics)?;
        let puller = Puller::load(&config.general, &own, Arc::clone(&identity)).map_err(cluster_error)?;
        let serving = watch::Sender::new(false);
        foreign::refuse(config)?;
        let opened =
            NodeConsenters::open(config, &metrics, serving.subscribe()).map_err(RunError::LogShortage)?;
        let consenters = Arc::new(opened.table);
        let puller = Arc::new(puller.with_consenters(Arc::clone(&consenters)));
        let network = PeerNetwork {
            cluster: Arc::clone(&cluster),
            puller: Arc::clone(&puller),
        };
        let telemetry = start_telemetry(config, &identity);
        let common = Common {
            metrics: Arc::clone(&metrics),
            telemetry: telemetry.clone(),
            consenters,
        };
        let manager = Arc::new(open_manager(config, identity, network, common)?);
        // A hand-back may have ended while this node waited for the locks.
        foreign::check_owner(config)?;
        foreign::lock_out_fabric(config);
        manager.start_creating().await;
        let (stopping, stopping_seen) = watch::channel(false);
        let stop = CancellationToken::new();
        let health = HealthReporter::new();
        let tasks = Tasks::default();
        let front = ListenerContext {
            health: health.clone(),
            tasks: tasks.clone(),
            stopping: stopping_seen,
            stop: stop.clone(),
            metrics: Arc::clone(&metrics),
            budget: ReceiveBudget::default(),
            memory: MemoryBudget::with_gauge(metrics.families().protection.reader_bytes.clone()),
            telemetry,
            deliver_trace: trace(config.debug.deliver_trace.as_ref(), "Deliver")?,
            own: own.clone(),
        };
        let ingress = Step::new(
            Arc::clone(&cluster),
            Arc::clone(&manager) as _,
            config.general.recv_bytes_max,
            front.stopping.clone(),
        );
        let orderers = start_cluster(config, &manager, ingress.clone(), &front).await?;
        let shared = orderers.is_none().then_some(ingress);
        let grpc = start_grpc(config, &manager, shared, front).await?;
        set_health(&health, ServingStatus::Serving, orderers.is_none()).await;
        let acceptors = [Some(&grpc), orderers.as_ref()].into_iter().flatten();
        let acceptors = acceptors.map(|listening| listening.acceptor.clone()).collect();
        authorities::start(&manager, &cluster, acceptors);
        let keys = Arc::new(KeyRotation {
            general: config.general.clone(),
            own: own.clone(),
            cluster: Arc::clone(&cluster),
            puller: Arc::clone(&puller),
            manager: Arc::downgrade(&manager),
        });
        let admin = start_admin(config, &manager, Arc::clone(&keys), stop.clone()).await?;
        let listeners = [&grpc].into_iter().chain(&orderers).chain([&admin]);
        let listeners = listeners.map(|one| (one.name, one.acceptor.clone())).collect();
        let certificates = Arc::new(LoadedCertificates::new(config, &manager, &cluster, listeners));
        expiry::start(Arc::clone(&certificates), own.client.clone());
        let sources = GaugeSources {
            manager: Arc::downgrade(&manager),
            keys: Arc::downgrade(&keys),
            cluster: Arc::clone(&cluster),
            folders: gauges::folders(config),
            certificates: Arc::clone(&certificates),
        };
        metrics.sample_with(move |metrics| sources.sample(metrics));
        let statsd = start_statsd(config, &metrics, &stop);
        start_maintenance(config, &manager);
        Ok(Self {
            manager,
            cluster,
            puller,
            own,
            certificates,
            keys,
            metrics,
            statsd,
            tasks,
            raft_log_needs_restart: opened.log_needs_restart,
            log_open_error: opened.log_open_error,
            serving,
            health,
            grpc,
            orderers,
            admin,
            stopping,
            stop,
        })
    }

    /// Connections to other orderers.
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Certificates of the gRPC listeners.
    pub fn own_pairs(&self) -> &OwnPairs {
        &self.own
    }

    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    pub fn manager(&self) -> &Arc<Manager> {
        &self.manager
    }

    /// Address of the gRPC listener.
    pub fn grpc_address(&self) -> std::net::SocketAddr {
        self.grpc.address
    }

    /// Returns a cell that is set to the failure reason when the raft log can only be repaired by a restart.
    pub fn raft_log_needs_restart(&self) -> Arc<OnceLock<String>> {
        Arc::clone(&self.raft_log_needs_restart)
    }

    /// Returns the target of signal handlers: this node and its operations listener.
    pub(super) fn running(&self, operations: &Operations) -> RunningNode {
        let listeners = [Some(&self.grpc), self.orderers.as_ref(), Some(&self.admin)];
        let listener = |listening: &RunningListener| Listener {
            name: listening.name,
            address: listening.address,
            acceptor: listening.acceptor.clone(),
            connections: listening.connections.clone(),
        };
        let listeners = listeners.into_iter().flatten().map(listener);
        let operations = Listener {
            name: "operations",
            address: operations.address(),
            acceptor: operations.acceptor().clone(),
            connections: None,
        };
        RunningNode {
            manager: Arc::downgrade(&self.manager),
            cluster: Arc::clone(&self.cluster),
            puller: Arc::clone(&self.puller),
            keys: Arc::clone(&self.keys),
            listeners: listeners.chain([operations]).collect(),
            tasks: self.tasks.clone(),
        }
    }

    /// Stops the node in the order described in [`shutdown`], in bounded time.
    pub async fn stop(self) {
        let Self {
            manager,
            health,
            grpc,
            orderers,
            admin,
            stopping,
            stop,
            statsd,
            ..
        } = self;
        // Report `NOT_SERVING` before stopping anything else, so that load balancers switch to other nodes.
        set_health(&health, ServingStatus::NotServing, orderers.is_none()).await;
        let listeners = [Some(grpc), orderers, Some(admin)].into_iter().flatten();
        let servers = listeners.map(|listening| listening.serving).collect();
        shutdown::drain(&manager, &stopping, &stop, servers).await;
        if let Some(statsd) = statsd {
            // The task exits within a bounded time after `stop`.
            let _ = statsd.await;
        }
    }
}

/// Sets the status of the node and of each service, because probes may query a service by name.
async fn set_health(health: &HealthReporter, status: ServingStatus, with_cluster: bool) {
    let services = [
        "",
        "orderer.AtomicBroadcast",
        "grpc.health.v1.Health",
        node_api::statement::SERVICE,
    ];
    for service in services
        .into_iter()
        .chain(with_cluster.then_some("orderer.Cluster"))
    {
        health.set_service_status(service, status).await;
    }
}

/// Node-wide services shared with the channels.
struct Common {
    metrics: Arc<Metrics>,
    telemetry: Option<Telemetry>,
    consenters: Arc<ConsenterTable>,
}

/// Starts the background tasks for disks, the HSM and old blocks.
fn start_maintenance(config: &Config, manager: &Arc<Manager>) {
    for warning in tls_files::warnings(config) {
        tracing::warn!(target: LOGGER, "{warning}");
    }
    disk_guard::start(config, manager);
    write_monitor::start(manager);
    cache_sweep::start(manager);
    manager.start_reopening();
    repair::start(manager, config.ledger.check_rate);
    retention::start(manager, config.ledger.check_rate);
}

fn load_identity(config: &Config, metrics: &Metrics) -> Result<Arc<SigningIdentity>, RunError> {
    let sign_time = metrics.families().ordain.host.hsm_sign_time.clone();
    let identity = local_msp::load_observed(&config.general, move |time| sign_time.observe_time(time))?;
    Ok(Arc::new(identity))
}

fn start_telemetry(config: &Config, identity: &SigningIdentity) -> Option<Telemetry> {
    let name = format!("{}/{}", identity.msp_id(), identity.certificate().common_name());
    Some(Telemetry::start(config.general.tracing.as_ref()?, name))
}

fn open_manager(
    config: &Config,
    identity: Arc<SigningIdentity>,
    network: PeerNetwork,
    common: Common,
) -> Result<Manager, RunError> {
    let reports = Reports::below(&config.ledger.location);
    let archive = config.ledger.archive.as_ref();
    let archive = archive
        .map(|location| archive::open(location, &settings::environment()))
        .transpose();
    let node = NodeContext {
        retention: Retention::new(config.ledger.retain, archive.map_err(RunError::Archive)?),
        fabric_chains: config
            .fabric
            .as_ref()
            .map(|fabric| fabric.location.join("chains")),
        no_expiration_checks: config.general.authentication.no_expiration_checks,
        public_channels: config.general.authentication.public_channels.clone(),
        sign_when_refused: config.general.authentication.sign_when_refused,
        cut_when_idle: config.general.cut_when_idle,
        min_cut_interval: config.general.min_cut_interval,
        cluster: Arc::new(network),
        system: Arc::new(SystemChannel::new(config.general.bootstrap_file.clone())),
        metrics: common.metrics,
        telemetry: common.telemetry,
        ..NodeContext::standalone(identity, reports, common.consenters)
    };
    let options = LedgerOptions {
        segment_bytes_max: config.ledger.segment_bytes,
        ..LedgerOptions::at(&config.ledger.location)
    };
    Ok(Manager::open(&options, node)?)
}

/// Sends metrics to a statsd server, if that is enabled.
fn start_statsd(config: &Config, metrics: &Arc<Metrics>, stop: &CancellationToken) -> Option<JoinHandle<()>> {
    let MetricsProvider::Statsd(settings) = &config.metrics else {
        return None;
    };
    let metrics = Arc::clone(metrics);
    let writing = statsd::run(move || metrics.collect(), settings.clone(), stop.clone());
    Some(Task::permanent("statsd").spawn(writing))
}
