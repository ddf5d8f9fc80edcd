//! The API listener: gRPC on top of the `http-server` crate, with server reflection and the standard health service.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ::settings::{Keepalive, Limits};
use cli::Failure;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use http_server::access::Access;
use http_server::grpc_message;
use http_server::guarded::ClientLimits;
use http_server::http2::{self, Http2, RequestBody, Serve};
use http_server::tls::{Acceptor, Bounds, Incoming, Peer, bind};
use metrics::Counter;
use metrics::grpc::OpenConnection;
use supervisor::Task;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::{Code, Status};
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};
use tonic_reflection::server::Builder;
use tower::ServiceExt as _;

use super::metrics::Metrics;
use super::relay;
use super::service::Service;
use super::{closed, modules, swaps, votes, watcher};
use crate::api::DESCRIPTORS;
use crate::api::v1::agent_server::AgentServer;
use crate::api::v1::arbitrator_server::ArbitratorServer;
use crate::api::v1::freshness_server::FreshnessServer;
use crate::api::v1::modules_server::ModulesServer;
use crate::api::v1::relay_server::RelayServer;
use crate::api::v1::snapshots_server::SnapshotsServer;
use crate::api::v1::swaps_server::SwapsServer;
use crate::api::v1::votes_server::VotesServer;
use crate::api::v1::watcher_server::WatcherServer;
use crate::config::Listener;
use crate::failure::{cannot_listen, in_settings};

/// Timeout for the TLS handshake, and for the first bytes of a connection.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Server limits, sized for a single member's applications.
pub(super) const LIMITS: Limits = Limits {
    connections: 1000,
    handshakes: 64,
    streams_per_connection: 1000,
    header_time: Duration::from_secs(10),
};

/// The health service is open to every client.
const HEALTH_PATH: &str = "/grpc.health.v1.Health/";

const UNKNOWN_CALL: &str = "the agent has no such call. To issue, transfer or redeem, call RunOnce with a key; to pay an \
     invoice, call PayCheckedInvoice with its payee and amount";

const KEEPALIVE: Keepalive = Keepalive {
    server_interval_min: Duration::from_secs(10),
    server_interval: Duration::from_mins(5),
    server_timeout: Duration::from_secs(20),
};

pub(super) struct Api {
    pub(super) address: SocketAddr,
    pub(super) acceptor: Acceptor,
    pub(super) serving: JoinHandle<()>,
}

#[derive(Clone)]
struct Services {
    routes: Routes,
    access: Access,
    metrics: Arc<Metrics>,
}

impl Serve for Services {
    type Body = Body;

    fn serve(
        &self,
        request: Request<RequestBody>,
        peer: &Peer,
    ) -> impl Future<Output = Response<Body>> + Send {
        let is_probe = request.uri().path().starts_with(HEALTH_PATH);
        let refusal = (!is_probe)
            .then(|| self.access.check(peer, request.headers()).err())
            .flatten();
        let routes = self.routes.clone();
        async move {
            if let Some(refusal) = refusal {
                return Status::permission_denied(refusal.to_string()).into_http();
            }
            match routes.oneshot(request).await {
                Ok(response) if is_unknown_call(&response) => Status::unimplemented(UNKNOWN_CALL).into_http(),
                Ok(response) => sanitized(response),
                Err(never) => match never {},
            }
        }
    }

    fn too_many_connections(&self) -> Response<Body> {
        let text = format!(
            "the agent has reached its limit of {} connections",
            LIMITS.connections
        );
        Status::unavailable(text).into_http()
    }

    fn connected(&self) -> OpenConnection {
        self.metrics.grpc.connected()
    }
}

fn is_unknown_call(response: &Response<Body>) -> bool {
    let status = Status::from_header_map(response.headers());
    status.is_some_and(|status| status.code() == Code::Unimplemented && status.message().is_empty())
}

/// Sanitizes the gRPC status message. The status is in the headers if the call fails immediately, and otherwise in the
/// trailers.
fn sanitized(mut response: Response<Body>) -> Response<Body> {
    grpc_message::sanitize(response.headers_mut());
    if response.headers().contains_key(Status::GRPC_STATUS) {
        return response;
    }
    response.map(|body| {
        Body::new(body.map_frame(|mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                grpc_message::sanitize(trailers);
            }
            frame
        }))
    })
}

pub(super) async fn start(
    settings: &Listener,
    service: Service,
    health: HealthReporter,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
) -> Result<Api, Failure> {
    let routes = routes(service, health)?;
    let tls = |error| in_settings(Failure::new(format!("API.TLS: {error}")));
    let acceptor = Acceptor::for_grpc(settings.tls.as_ref(), HANDSHAKE_TIMEOUT).map_err(tls)?;
    let failed = |error| cannot_listen("API", &settings.listen, &error);
    let bound = bind(&settings.listen).await.map_err(failed)?;
    let bounds = Bounds::from_limits(&LIMITS, Counter::default());
    let incoming = Incoming::bounded(bound, acceptor.clone(), bounds).map_err(failed)?;
    let address = incoming.local_addr();
    let http2 = Http2 {
        keepalive: KEEPALIVE,
        streams_max: LIMITS.streams_per_connection,
        client_limits: ClientLimits {
            ping_interval_min: KEEPALIVE.server_interval_min,
            preface_time: HANDSHAKE_TIMEOUT,
            header_time: LIMITS.header_time,
            pinged: Counter::default(),
            slow: Counter::default(),
        },
    };
    let access = Access::new("API.TLS", &settings.listen);
    let services = Services {
        routes,
        access,
        metrics,
    };
    let serving = http2::serve(incoming, http2, services, TaskTracker::new(), stop);
    Ok(Api {
        address,
        acceptor,
        serving: Task::permanent("API listener").spawn(serving),
    })
}

/// Builds the routes. Reflection is also served under its previous service name, for older clients.
pub(super) fn api_routes(service: Service) -> Routes {
    let relay = relay::Service {
        channels: Arc::clone(&service.channels),
        stop: service.stop.clone(),
    };
    let swaps = swaps::Service {
        channels: Arc::clone(&service.channels),
    };
    let votes = votes::Service {
        channels: Arc::clone(&service.channels),
    };
    let closed = closed::Service {
        channels: Arc::clone(&service.channels),
        stop: service.stop.clone(),
    };
    let modules = modules::Service {
        channels: Arc::clone(&service.channels),
    };
    let freshness = super::freshness::Service(Arc::clone(&service.channels));
    let snapshots = super::snapshots::Service {
        channels: Arc::clone(&service.channels),
    };
    let watcher = watcher::Service::new(Arc::clone(&service.channels), service.stop.clone());
    Routes::new(AgentServer::new(service))
        .add_service(RelayServer::new(relay))
        .add_service(SwapsServer::new(swaps))
        .add_service(VotesServer::new(votes))
        .add_service(ArbitratorServer::new(closed))
        .add_service(ModulesServer::new(modules))
        .add_service(SnapshotsServer::new(snapshots))
        .add_service(WatcherServer::new(watcher))
        .add_service(FreshnessServer::new(freshness))
}

fn routes(service: Service, health: HealthReporter) -> Result<Routes, Failure> {
    let failed = |error| Failure::new(format!("cannot load the API descriptors: {error}"));
    let describe = || Builder::configure().register_encoded_file_descriptor_set(DESCRIPTORS);
    Ok(api_routes(service)
        .add_service(HealthServer::new(HealthService::from_health_reporter(health)))
        .add_service(describe().build_v1().map_err(failed)?)
        .add_service(describe().build_v1alpha().map_err(failed)?))
}
