//! HTTP listener with one task per connection, timeouts and graceful shutdown.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use http::header::CONNECTION;
use http::{HeaderValue, Request, Response, StatusCode};
use http_server::tls::{Acceptor, Bounds, Connection, Incoming, Peer, bind};
use hyper::body::Incoming as RequestBody;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioTimer;
use metrics::Counter;
use settings::{Listen, ServerTls};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::body::Body;
use super::flush::{FlushCallback, FlushObserver};
use super::text;
use crate::error::RelayError;

/// TLS handshake timeout.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for idle connections and request headers. Longer than our own clients' idle timeout.
const HEADER_TIME: Duration = Duration::from_secs(30);
/// How often TLS files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerSettings {
    pub listen: Listen,
    /// `None` for plain HTTP.
    pub tls: Option<ServerTls>,
    pub connections_max: usize,
}

impl ListenerSettings {
    /// Returns settings for plain HTTP with the default connection limit.
    pub fn new(listen: Listen) -> Self {
        Self {
            listen,
            tls: None,
            connections_max: Bounds::default().connections,
        }
    }
}

/// Handles the requests that a listener receives.
pub(crate) trait Handler: Clone + Send + Sync + 'static {
    /// Handles a request. `out` is the flush callback of the request's connection.
    fn handle(
        &self,
        request: Request<RequestBody>,
        peer: &Peer,
        out: &FlushCallback,
    ) -> impl Future<Output = Response<Body>> + Send;
}

pub(crate) struct Listener {
    incoming: Incoming,
    /// Ends with the listener, because gateways start and stop while the process runs.
    _reloading: Option<AbortOnDropHandle<()>>,
}

impl Listener {
    /// Starts listening. TLS files are reloaded when they change.
    pub(crate) async fn open(settings: &ListenerSettings) -> Result<Self, RelayError> {
        let failed = |reason: String| RelayError::Listen {
            listen: settings.listen.to_string(),
            reason,
        };
        let acceptor = Acceptor::for_http(settings.tls.as_ref(), HANDSHAKE_TIMEOUT)
            .map_err(|error| failed(error.to_string()))?;
        acceptor.register("relay");
        let bounds = Bounds {
            connections: settings.connections_max,
            header_time: HEADER_TIME,
            refused: Counter::default(),
            ..Bounds::default()
        };
        let bound = bind(&settings.listen)
            .await
            .map_err(|error| failed(error.to_string()))?;
        let incoming = Incoming::bounded(bound, acceptor.clone(), bounds);
        let reloading = settings.tls.as_ref().map(|tls| {
            let files = [&tls.certificate, &tls.private_key].into_iter().cloned();
            let files = files.chain(tls.client_root_cas.iter().cloned()).collect();
            let watching = http_server::reload::watch(files, RELOAD_INTERVAL, move || read_again(&acceptor));
            AbortOnDropHandle::new(supervisor::Task::scoped("TLS reload").spawn(watching))
        });
        Ok(Self {
            incoming: incoming.map_err(|error| failed(error.to_string()))?,
            _reloading: reloading,
        })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.incoming.local_addr()
    }

    /// Serves until `stop` is cancelled. Pending requests then get a few seconds to finish. All connections are closed
    /// when this returns.
    pub(crate) async fn serve(self, responses: impl Handler, stop: CancellationToken) {
        let mut http1 = http1::Builder::new();
        http1.timer(TokioTimer::new()).header_read_timeout(HEADER_TIME);
        let connection_stop = stop.clone();
        let serve = move |connection| {
            let (http1, responses, stop) = (http1.clone(), responses.clone(), connection_stop.clone());
            async move { serve_connection(&http1, connection, responses, &stop).await }
        };
        http_server::http1::serve_each(self.incoming, serve, stop).await;
    }
}

fn read_again(acceptor: &Acceptor) {
    if let Err(error) = acceptor.reload() {
        tracing::error!("cannot reload the TLS files, so the previous ones remain in use: {error}");
    }
}

async fn serve_connection(
    http1: &http1::Builder,
    connection: Connection,
    responses: impl Handler,
    stop: &CancellationToken,
) {
    let (is_surplus, out) = (connection.is_surplus(), FlushCallback::default());
    let peer = connection.peer().clone();
    let stream = FlushObserver::new(connection, out.clone());
    let service = service_fn(move |request: Request<RequestBody>| {
        let (responses, peer, out) = (responses.clone(), peer.clone(), out.clone());
        async move {
            if is_surplus {
                return Ok::<_, Infallible>(overloaded_response());
            }
            Ok(responses.handle(request, &peer, &out).await)
        }
    });
    http_server::http1::serve_connection(http1, stream, service, stop).await;
}

fn overloaded_response() -> Response<Body> {
    let mut response = text(
        StatusCode::SERVICE_UNAVAILABLE,
        "this listener has reached its connection limit",
    );
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert(CONNECTION, close);
    response
}
