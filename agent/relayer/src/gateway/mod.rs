//! The application side: a gateway from ordinary HTTP clients to metered services.
//!
//! ```text
//! client ─> Relays: session, supplier, number, signature ─> proxy of a supplier ─> signature checked ─> client
//!              └── keeper, at each block: opens the next session in advance, and challenges excessive claims
//! ```
//!
//! The request body is buffered, since its hash is signed. A small, prompt response is verified before the client sees
//! any of it. Other responses are streamed, and aborted at the end if the signature is invalid. A request is retried
//! with another supplier if the first one did not execute it, or if the method is idempotent (such as GET or PUT, but
//! not POST).
//!
//! A session whose suppliers are all unreachable is ignored: a new one is opened if there are other suppliers and
//! enough funds. Otherwise requests fail immediately until a supplier is reachable again.
//!
//! A supplier can claim every signed request, served or not. A supplier that has served few of its recent requests is
//! therefore throttled to one request at a time, with a backoff of up to five minutes, in this session and later ones.
//!
//! | file | contents |
//! |---|---|
//! | `exchange` | one request to one supplier |
//! | `maintenance` | opening sessions in advance and challenging claims |
//! | `session`, `supplier` | supplier selection |
//! | `lost` | unreachable suppliers |
//! | `numbers` | unique request numbers |
//! | `pieces` | responses that are paid in pieces |
//! | `options` | settings |

mod exchange;
mod lost;
mod maintenance;
mod numbers;
mod options;
mod pieces;
mod session;
mod supplier;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::{HOST, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_server::access::{Access, Refusal};
use http_server::tls::Peer;
use hyper::body::Incoming;
use parking_lot::Mutex;
use services::modules::relay::SUPPLIERS_MAX;
use services::store::Store;
use services::wire::relay::SessionHeader;
use services::{Account, AccountKey};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::asset::PriceLimit;
use crate::channel::{Channel, ChannelError};
use crate::error::{OptionError, RelayError};
use crate::web::body::{PartialBody, begin};
use crate::web::calls::Caller;
use crate::web::listener::{Handler, Listener, ListenerSettings};
use crate::web::{Body, FORWARDED_HOST, FORWARDED_PROTO, FlushCallback, text};
use exchange::Failure;
pub use options::GatewaySettings;
use session::{ContactedSuppliers, Session, SessionSupplier};
use supplier::{PROBE_INTERVAL, Supplier};

/// Initial delay of the exponential backoff for temporarily refused requests. Retries are delayed because suppliers can
/// claim payment for every signed request.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub struct GatewayParts {
    /// The channel on which sessions are opened and claims are made.
    pub channel: Arc<dyn Channel>,
    /// The application's key.
    pub key: AccountKey,
    /// The member's own records.
    pub records: Store,
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GatewayError {
    #[error("there is no session for the service: {0}")]
    NoSession(String),
    /// No supplier is reachable.
    #[error(
        "the suppliers cannot be reached (still retrying), and no session with other suppliers is available: {0}"
    )]
    Lost(String),
    /// There was no valid response. The request may have been executed.
    #[error("no supplier responded: {0}")]
    Unanswered(String),
    /// This member's records cannot be read or written.
    #[error(transparent)]
    Channel(#[from] ChannelError),
}

/// Status of a session on the application's side.
#[derive(Clone, Debug, PartialEq)]
pub struct ApplicationSession {
    pub header: SessionHeader,
    /// Number of signed requests. A crash loses the most recent counts, in which case even an honest claim is
    /// challenged.
    pub signed: u64,
    /// Whether a claim is too high and has not been challenged yet.
    pub is_doubted: bool,
}

/// The last error when opening a session.
#[derive(Clone)]
struct OpenFailure {
    reason: String,
    /// Time of the next attempt.
    until: Instant,
}

/// A gateway to a metered service. Cheap to clone; runs until [`stop`](Self::stop).
#[derive(Clone)]
pub struct Relays(Arc<Shared>);

struct Shared {
    channel: Arc<dyn Channel>,
    key: AccountKey,
    account: Account,
    records: Store,
    settings: GatewaySettings,
    /// The beat at which the gateway started. Older sessions were used by a previous run.
    first_beat: u64,
    caller: Caller,
    /// Unsettled sessions, oldest first.
    sessions: watch::Sender<Vec<Arc<Session>>>,
    suppliers: Mutex<BTreeMap<Account, Arc<Supplier>>>,
    /// Number of requests waiting for a session.
    waiting: AtomicUsize,
    wanted: Notify,
    open_failure: watch::Sender<OpenFailure>,
    over: CancellationToken,
    tasks: TaskTracker,
}

impl Relays {
    /// Starts with the account's existing sessions. Must be called within a Tokio runtime.
    pub fn start(parts: GatewayParts, settings: GatewaySettings) -> Result<Self, OptionError> {
        if !(1..=SUPPLIERS_MAX).contains(&settings.suppliers_max) {
            return Err(OptionError {
                name: "suppliers_max",
                reason: format!("a session must have 1 to {SUPPLIERS_MAX} suppliers"),
            });
        }
        let caller =
            Caller::new(settings.patience, &settings.trusted, settings.reach()).map_err(|error| {
                OptionError {
                    name: "trusted",
                    reason: error.to_string(),
                }
            })?;
        let shared = Arc::new(Shared {
            account: parts.key.account(),
            first_beat: parts.channel.now().beat,
            channel: parts.channel,
            key: parts.key,
            records: parts.records,
            settings,
            caller,
            sessions: watch::Sender::new(Vec::new()),
            suppliers: Mutex::default(),
            waiting: AtomicUsize::new(0),
            wanted: Notify::new(),
            open_failure: watch::Sender::new(OpenFailure {
                reason: "timed out waiting for a session to open".to_owned(),
                until: Instant::now(),
            }),
            over: CancellationToken::new(),
            tasks: TaskTracker::new(),
        });
        let keeping = Arc::clone(&shared);
        shared
            .tasks
            .spawn(supervisor::Task::scoped("gateway sessions").run(async move {
                keeping.over.run_until_cancelled(keeping.maintain()).await;
            }));
        Ok(Self(shared))
    }

    /// Sends the request to a supplier, failing over to others if necessary. The URL's host and scheme are ignored.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, GatewayError> {
        self.0.price_max().map_err(GatewayError::NoSession)?;
        let (head, body) = request.into_parts();
        let until = Instant::now() + self.0.settings.opening_time;
        let (mut tried, mut last, mut may_try_again) = (ContactedSuppliers::new(), None, false);
        let mut backoff = INITIAL_BACKOFF;
        loop {
            let may_wait = matches!(last, None | Some(Failure::Over(_) | Failure::Lost(_)));
            let Some((session, lane)) = self.0.choose(&tried, may_wait, until).await? else {
                if !std::mem::take(&mut may_try_again) || Instant::now() >= until {
                    break;
                }
                sleep(backoff.min(until - Instant::now())).await;
                backoff *= 2;
                tried.clear();
                continue;
            };
            let failure = match self.0.send_request(&session, &lane, (&head, &body), until).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            tracing::debug!("supplier {}: {failure}", lane.supplier.account);
            if matches!(failure, Failure::Lost(_)) {
                self.0.lose(&lane.supplier, &failure); // the supplier is retried if it becomes reachable in time
            } else {
                tried.insert((session.header.id.clone(), lane.supplier.account));
            }
            may_try_again |= matches!(failure, Failure::Again(_));
            let may_retry = failure.has_done_nothing() || head.method.is_idempotent();
            last = Some(failure);
            if !may_retry {
                break;
            }
        }
        match last {
            Some(Failure::Failed(response)) => Ok(*response),
            Some(failure) => Err(GatewayError::Unanswered(failure.to_string())),
            None => Err(self.0.no_session()),
        }
    }

    /// Serves HTTP clients until the gateway is stopped. Returns the bound address.
    pub async fn serve(&self, listener: &ListenerSettings) -> Result<SocketAddr, RelayError> {
        let front = Frontend {
            relays: self.clone(),
            access: Access::new("Relay.Gateway.TLS", &listener.listen)
                .with_pages(self.0.settings.hosts.clone()),
            scheme: if listener.tls.is_some() { "https" } else { "http" },
        };
        let listener = Listener::open(listener).await?;
        let address = listener.address();
        let serving = listener.serve(front, self.0.over.clone());
        self.0
            .tasks
            .spawn(supervisor::Task::scoped("gateway listener").run(serving));
        Ok(address)
    }

    /// Returns the maximum price per request.
    pub fn price_max(&self) -> &PriceLimit {
        &self.0.settings.price_max
    }

    /// Returns the unsettled sessions, oldest first.
    pub fn sessions(&self) -> Result<Vec<ApplicationSession>, ChannelError> {
        let sessions = self.0.sessions.borrow().clone();
        let asked = |session: &Arc<Session>| {
            let (mut signed, mut is_doubted) = (0, false);
            for lane in &session.lanes {
                signed += lane.numbers.signed();
                is_doubted |= self.0.count_to_challenge(session, lane)?.is_some();
            }
            Ok(ApplicationSession {
                header: session.header.clone(),
                signed,
                is_doubted,
            })
        };
        sessions.iter().map(asked).collect()
    }

    /// Stops the gateway. Sessions stay open and are resumed at the next start.
    pub async fn stop(&self) -> Result<(), ChannelError> {
        self.0.over.cancel();
        self.0.tasks.close();
        self.0.tasks.wait().await;
        let sessions = self.0.sessions.borrow().clone();
        for lane in sessions.iter().flat_map(|session| &session.lanes) {
            lane.numbers.close().await?;
        }
        Ok(())
    }
}

/// Counts a request as waiting for a session until dropped.
struct WaitGuard<'a>(&'a AtomicUsize);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Shared {
    /// Chooses an untried supplier from the oldest open session, waiting for a session if there is none. Returns `None`
    /// if all suppliers were tried.
    async fn choose(
        &self,
        tried: &ContactedSuppliers,
        may_wait: bool,
        until: Instant,
    ) -> Result<Option<(Arc<Session>, Arc<SessionSupplier>)>, GatewayError> {
        let (mut changes, mut open_failure) = (self.sessions.subscribe(), self.open_failure.subscribe());
        loop {
            let sessions = changes.borrow_and_update().clone();
            let beat = self.channel.now().beat;
            let mut is_any_open = false;
            for session in sessions.iter().filter(|session| session.is_ready(beat)) {
                is_any_open = true;
                if let Some(lane) = session.choose(tried) {
                    session.note_use(beat);
                    return Ok(Some((Arc::clone(session), lane)));
                }
            }
            if is_any_open || !may_wait {
                return Ok(None);
            }
            let next_try = open_failure.borrow().until;
            if Instant::now() < next_try && (self.is_anyone_lost() || self.refusal().is_some()) {
                return Err(self.no_session()); // the last attempt found no other suppliers
            }
            self.waiting.fetch_add(1, Ordering::Relaxed);
            let _waiting = WaitGuard(&self.waiting);
            self.wanted.notify_one();
            let exists = tokio::select! {
                _ = changes.changed() => true,
                _ = open_failure.changed() => false,
                () = sleep_until(until) => false,
            };
            if !exists {
                return Err(self.no_session());
            }
        }
    }

    /// Returns a recent refusal in a session that has not ended.
    fn refusal(&self) -> Option<String> {
        self.live_suppliers().iter().find_map(|lane| lane.refusal())
    }

    fn no_session(&self) -> GatewayError {
        let reason = self.open_failure.borrow().reason.clone();
        if self.is_anyone_lost() {
            GatewayError::Lost(reason)
        } else {
            GatewayError::NoSession(reason)
        }
    }
}

/// One of the gateway's HTTP listeners.
#[derive(Clone)]
struct Frontend {
    relays: Relays,
    access: Access,
    scheme: &'static str,
}

impl Frontend {
    /// Adds headers that give the back end the host and scheme that the client used, unless a proxy in front of the
    /// gateway has already set these headers.
    fn add_client_address(&self, headers: &mut HeaderMap) {
        if let Some(host) = headers.get(HOST).cloned() {
            let scheme = HeaderValue::from_static(self.scheme);
            headers.entry(FORWARDED_HOST).or_insert(host);
            headers.entry(FORWARDED_PROTO).or_insert(scheme);
        }
    }
}

impl Handler for Frontend {
    async fn handle(&self, request: Request<Incoming>, peer: &Peer, _out: &FlushCallback) -> Response<Body> {
        let settings = &self.relays.0.settings;
        if let Err(refusal) = self.access.check(peer, request.headers()) {
            let alternative = match refusal {
                Refusal::Caller { .. } => "",
                Refusal::Host(_) | Refusal::Origin => ", or add the host name to Relay.Gateway.Hosts",
            };
            return text(StatusCode::FORBIDDEN, &format!("{refusal}{alternative}"));
        }
        let (mut head, body) = request.into_parts();
        self.add_client_address(&mut head.headers);
        let bytes = match begin(body, settings.body_bytes_max, settings.patience.idle).await {
            Ok(PartialBody::Whole(bytes, _)) => bytes,
            Ok(PartialBody::Part(..)) => {
                let most = format!(
                    "the request body exceeds the limit of {} bytes; next: raise Relay.Gateway.LargestRequest",
                    settings.body_bytes_max
                );
                return text(StatusCode::PAYLOAD_TOO_LARGE, &most);
            }
            Err(error) => return text(StatusCode::BAD_REQUEST, &error.to_string()),
        };
        match self.relays.send(Request::from_parts(head, bytes)).await {
            Ok(response) => response,
            Err(error) => explain(&error),
        }
    }
}

fn explain(error: &GatewayError) -> Response<Body> {
    let status = match error {
        GatewayError::Unanswered(_) => StatusCode::BAD_GATEWAY,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    let mut response = text(status, &error.to_string());
    if matches!(error, GatewayError::Lost(_)) {
        let seconds = HeaderValue::from(PROBE_INTERVAL.as_secs());
        response.headers_mut().insert(RETRY_AFTER, seconds);
    }
    response
}
