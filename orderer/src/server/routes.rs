//! Dispatches gRPC methods to their services.

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Request, Response, StatusCode};
use http_body_util::Either;
use http_server::http2::{RequestBody, Serve};
use hyper::body::Body;
use tonic::body::Body as TonicBody;
use tonic::{Code, Status};
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};
use tower::ServiceExt as _;

use super::consenter_keys::ConsenterKeys;
use crate::api::broadcast::Broadcast;
use crate::api::deliver::{self, Client, Deliver};
use crate::cluster::{NODE_STEP, STEP, Step, clock};
use crate::codec::{self, ReplyBody};
use crate::metrics::Call;
use crate::metrics::grpc::{Method, OpenConnection};
use crate::tls::Peer;

/// Path of the Broadcast method.
const BROADCAST: &str = "/orderer.AtomicBroadcast/Broadcast";
/// Path of the Deliver method.
const DELIVER: &str = "/orderer.AtomicBroadcast/Deliver";
/// Prefix of the standard health service.
const HEALTH: &str = "/grpc.health.v1.Health/";
/// Path of the health service's unary method.
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";

/// The services on the client listener.
#[derive(Clone)]
pub struct Routes {
    broadcast: Arc<Broadcast>,
    deliver: Deliver,
    /// `None` if other orderers use a separate listener.
    step: Option<Step>,
    consenters: Arc<ConsenterKeys>,
    health: HealthServer<HealthService>,
    health_check: Arc<Method>,
}

/// The services of the cluster listener. It also serves blocks, because other orderers may be unable to reach the
/// client listener.
#[derive(Clone)]
pub struct ClusterRoutes {
    pub step: Step,
    pub deliver: Deliver,
}

pub type Reply = Response<AnyBody>;

type AnyBody = Either<ReplyBody, TonicBody>;

impl Routes {
    /// Creates routes for the given services, and for the standard health service with the status in `health`.
    pub(super) fn new(
        broadcast: Broadcast,
        deliver: Deliver,
        step: Option<Step>,
        consenters: ConsenterKeys,
        health: HealthReporter,
    ) -> Self {
        let health = HealthService::from_health_reporter(health);
        Self {
            health_check: Arc::clone(&broadcast.metrics.families().grpc.health_check),
            broadcast: Arc::new(broadcast),
            deliver,
            step,
            consenters: Arc::new(consenters),
            health: HealthServer::new(health),
        }
    }

    /// Serves one call from `peer`.
    pub async fn call<B>(&self, request: Request<B>, peer: &Peer) -> Reply
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::error::Error + Send + Sync + 'static,
    {
        if !is_grpc(&request) {
            return not_grpc();
        }
        let path = request.uri().path();
        let reply = match path {
            BROADCAST => self.broadcast.call(request, peer).await,
            DELIVER => call_deliver(&self.deliver, request, peer),
            node_api::statement::PATH => {
                let client = Client::new(peer.remote_addr, peer.certificate());
                self.deliver
                    .call_method(deliver::Method::SignStatement, request, client)
            }
            _ if path.starts_with(HEALTH) => return self.check_health(request).await,
            _ => call_cluster(self.step.as_ref(), request, peer),
        };
        reply.map(Either::Left)
    }

    async fn check_health<B>(&self, request: Request<B>) -> Reply
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::error::Error + Send + Sync + 'static,
    {
        let check = (request.uri().path() == HEALTH_CHECK).then(|| self.health_check.begin());
        match self.health.clone().oneshot(request).await {
            Ok(response) => {
                if let Some(mut check) = check {
                    // An error response carries its status in the headers.
                    check.end(
                        Status::from_header_map(response.headers()).map_or(Code::Ok, |status| status.code()),
                    );
                }
                response.map(Either::Right)
            }
            Err(never) => match never {},
        }
    }
}

impl Serve for Routes {
    type Body = AnyBody;

    async fn serve(&self, request: Request<RequestBody>, peer: &Peer) -> Reply {
        self.call(request, peer).await
    }

    fn too_many_connections(&self) -> Reply {
        too_many_connections()
    }

    fn is_essential(&self, peer: &Peer) -> bool {
        peer.certificate()
            .is_some_and(|certificate| self.consenters.contains(certificate))
    }

    fn connected(&self) -> OpenConnection {
        self.broadcast.metrics.families().grpc.connected()
    }
}

impl Serve for ClusterRoutes {
    type Body = AnyBody;

    async fn serve(&self, request: Request<RequestBody>, peer: &Peer) -> Reply {
        if !is_grpc(&request) {
            return not_grpc();
        }
        let reply = match request.uri().path() {
            DELIVER => call_deliver(&self.deliver, request, peer),
            _ => call_cluster(Some(&self.step), request, peer),
        };
        reply.map(Either::Left)
    }

    fn too_many_connections(&self) -> Reply {
        too_many_connections()
    }

    fn connected(&self) -> OpenConnection {
        self.step.metrics().families().grpc.connected()
    }
}

fn call_deliver<B>(deliver: &Deliver, request: Request<B>, peer: &Peer) -> Response<ReplyBody>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: std::error::Error + Send + Sync + 'static,
{
    let client = Client::new(peer.remote_addr, peer.certificate());
    deliver.call(request, client)
}

/// Serves the cluster methods, if `step` is set.
fn call_cluster<B>(step: Option<&Step>, request: Request<B>, peer: &Peer) -> Response<ReplyBody>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: std::error::Error + Send + Sync + 'static,
{
    match (request.uri().path(), step) {
        (STEP, Some(step)) => step.call(request, peer),
        (NODE_STEP, Some(step)) => step.call_node(request, peer),
        (clock::CLOCK, Some(_)) => clock::respond(),
        (path, _) => {
            let status = Status::unimplemented(format!("unknown method {path}"));
            codec::refusal(&status, Call::unseen())
        }
    }
}

fn is_grpc<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// Builds the response for a connection that exceeds the connection limit.
fn too_many_connections() -> Reply {
    let text = "this listener has reached its connection limit (General.Limits.Connections)";
    codec::refusal(&Status::unavailable(text), Call::unseen()).map(Either::Left)
}

fn not_grpc() -> Reply {
    let mut response = codec::refusal(&Status::invalid_argument("not a gRPC request"), Call::unseen());
    *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    response.map(Either::Left)
}
