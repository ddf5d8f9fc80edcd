//! JSON-RPC client for a provider: a self-hosted or public Ethereum node.
//!
//! ```text
//! Provider::call ──┬── http(s) ─► Http: bounded responses
//!                  └── ws(s) ──► Websocket: one connection, reopened when it is lost or unresponsive
//! ```
//!
//! After a rate limit, the client backs off for as long as the provider requests, up to five minutes.

mod http;
#[cfg(test)]
mod tests;
mod websocket;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use alloy_json_rpc::{RpcError, RpcRecv};
use alloy_rpc_client::RpcClient;
use alloy_transport::layers::{RateLimitRetryPolicy, RetryPolicy as _};
use alloy_transport::{TransportError, TransportErrorKind};
use reqwest::Url;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use http::{Http, TOO_MANY_REQUESTS, cause};
use websocket::Websocket;

/// Maximum response size, enough for the logs of about ten thousand deposits.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// Timeout for a call, including the time to open a new connection.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Includes the name lookup, in which each silent name server costs 5 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(12);
/// Minimum backoff after a rate limit.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// Maximum length of a provider's error text when it is quoted.
const ERROR_CHARS_MAX: usize = 160;
/// HTTP status codes that providers return for a request that is too large.
const REFUSALS: [u16; 2] = [400, 413];
/// Error code for rate limits, and for queries that are too large.
const LIMIT_EXCEEDED: i64 = -32005;
/// Error code returned when a node has kept only the headers of the requested blocks (EIP-4444).
const HISTORY_PRUNED: i64 = 4444;

/// An error from a query to a provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProviderError {
    /// The provider is unreachable or timed out.
    Silent(String),
    /// The provider is rate limited for this duration.
    Busy(Duration),
    /// The provider returned an error; the query may be too large.
    Refused(String),
    /// The provider lacks a block, or its chain changed during the query.
    Behind,
    /// The provider has pruned the history of old blocks.
    Pruned,
    /// The response is invalid, or is for another chain.
    Wrong(String),
}

impl ProviderError {
    /// Returns whether the query got no response.
    pub(crate) fn is_silence(&self) -> bool {
        matches!(self, Self::Silent(_) | Self::Busy(_))
    }
}

impl fmt::Display for ProviderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent(why) => write!(f, "is not responding: {why}"),
            Self::Busy(rest) => write!(f, "is rate limited for {:.0}s", rest.as_secs_f64().ceil()),
            Self::Refused(why) => write!(f, "rejected the request: {why}"),
            Self::Behind => f.write_str("is missing blocks that other providers have"),
            Self::Pruned => f.write_str("has pruned the history of old blocks"),
            Self::Wrong(why) => write!(f, "is unusable: {why}"),
        }
    }
}

impl std::error::Error for ProviderError {}

/// An Ethereum node with a JSON-RPC interface.
pub struct Provider {
    /// Scheme, host and port. The rest of the URL may be secret.
    name: String,
    url: Url,
    client: Mutex<Option<RpcClient>>,
    /// End of the current rate limit backoff.
    backoff_until: parking_lot::Mutex<Option<Instant>>,
    /// Maximum number of blocks per request to this provider.
    pub(crate) span: AtomicU64,
    /// Whether this provider has confirmed that the contract belongs to the channel.
    pub(crate) knows_contract: AtomicBool,
}

/// Forces a reconnect on the next call unless this call gets a response, even if it is cancelled, because the
/// connection may be dead.
struct ReconnectGuard<'a> {
    client: &'a Mutex<Option<RpcClient>>,
    has_response: bool,
}

impl Drop for ReconnectGuard<'_> {
    fn drop(&mut self) {
        // If the lock is held, another call is already opening a new connection.
        if !self.has_response
            && let Ok(mut client) = self.client.try_lock()
        {
            *client = None;
        }
    }
}

impl Provider {
    /// Creates a provider. Returns `None` if the URL is invalid or has an unsupported scheme.
    pub fn new(url: &str) -> Option<Self> {
        let url: Url = url.parse().ok()?;
        if !["http", "https", "ws", "wss"].contains(&url.scheme()) {
            return None;
        }
        let port = url.port().map_or_default(|port| format!(":{port}"));
        Some(Self {
            name: format!("{}://{}{port}", url.scheme(), url.host_str()?),
            url,
            client: Mutex::default(),
            backoff_until: parking_lot::Mutex::default(),
            span: AtomicU64::new(u64::MAX),
            knows_contract: AtomicBool::new(false),
        })
    }

    /// Returns whether the two providers have the same URL.
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.url == other.url
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Calls a method. `params` is an array.
    pub async fn call<R: RpcRecv>(&self, method: &'static str, params: Value) -> Result<R, ProviderError> {
        if let Some(rest) = self.rest() {
            return Err(ProviderError::Busy(rest));
        }
        let late = |_| ProviderError::Silent(format!("timed out after {CALL_TIMEOUT:?}"));
        let response = timeout(CALL_TIMEOUT, self.request(method, params)).await;
        let failure = match response.map_err(late)? {
            Ok(response) => return Ok(response),
            Err(error) => read(&error),
        };
        if let ProviderError::Busy(rest) = failure {
            *self.backoff_until.lock() = Some(Instant::now() + rest);
        }
        Err(failure)
    }

    /// Like [`call`](Self::call), but waits out a rate limit. Used for queries with many calls, which would otherwise
    /// all be repeated.
    pub(crate) async fn call_with_retry<R: RpcRecv>(
        &self,
        method: &'static str,
        params: Value,
    ) -> Result<R, ProviderError> {
        let end = Instant::now() + CALL_TIMEOUT;
        loop {
            match self.call(method, params.clone()).await {
                Err(ProviderError::Busy(rest)) if Instant::now() + rest < end => sleep(rest).await,
                response => return response,
            }
        }
    }

    /// Returns the remaining backoff.
    fn rest(&self) -> Option<Duration> {
        let until = (*self.backoff_until.lock())?;
        let rest = until.checked_duration_since(Instant::now());
        rest.filter(|rest| !rest.is_zero())
    }

    async fn request<R: RpcRecv>(&self, method: &'static str, params: Value) -> Result<R, TransportError> {
        let client = self.connect().await?;
        let mut guard = ReconnectGuard {
            client: &self.client,
            has_response: false,
        };
        let response = client.request::<Value, R>(method, params).await;
        guard.has_response = match &response {
            Err(RpcError::Transport(kind)) => kind.is_http_error(),
            _ => true,
        };
        response
    }

    async fn connect(&self) -> Result<RpcClient, TransportError> {
        let mut client = self.client.lock().await;
        if let Some(client) = &*client {
            return Ok(client.clone());
        }
        let new = if self.url.scheme().starts_with("http") {
            let http = Http::new(self.url.clone());
            let http = http.map_err(|why| TransportErrorKind::custom_str(&why))?;
            RpcClient::new(http, false)
        } else {
            RpcClient::connect_pubsub(Websocket::new(&self.url)).await?
        };
        *client = Some(new.clone());
        Ok(new)
    }
}

fn read(error: &TransportError) -> ProviderError {
    if let Some(rest) = backoff_after(error) {
        return ProviderError::Busy(rest);
    }
    match error {
        RpcError::ErrorResp(payload) if payload.code == HISTORY_PRUNED => ProviderError::Pruned,
        RpcError::ErrorResp(payload) => ProviderError::Refused(words(&payload.message)),
        RpcError::Transport(kind) => match kind.as_http_error().map(|error| error.status) {
            Some(status) if REFUSALS.contains(&status) => {
                ProviderError::Refused(format!("HTTP status {status}"))
            }
            Some(status) => ProviderError::Silent(format!("HTTP status {status}")),
            None if kind.is_backend_gone() => ProviderError::Silent("the connection was lost".to_owned()),
            None => ProviderError::Silent(words(&cause(kind))),
        },
        _ => ProviderError::Wrong("the response does not match the request".to_owned()),
    }
}

/// Returns the backoff after a rate limit, at most five minutes.
fn backoff_after(error: &TransportError) -> Option<Duration> {
    let is_asked_too_often = match error {
        RpcError::ErrorResp(payload) => {
            is_about_rate(&payload.message) || (payload.is_retry_err() && payload.code != LIMIT_EXCEEDED)
        }
        RpcError::Transport(kind) => {
            let status = kind.as_http_error().map(|error| error.status);
            status == Some(TOO_MANY_REQUESTS) || kind.retry_after().is_some()
        }
        _ => false,
    };
    let wanted = RateLimitRetryPolicy::default().backoff_hint(error);
    is_asked_too_often.then(|| wanted.unwrap_or_default().max(BACKOFF_MIN))
}

/// Returns whether an error text is about too many requests, as opposed to a request that is too large.
fn is_about_rate(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let mut words = text.split(|letter: char| !letter.is_ascii_alphabetic());
    text.contains("too many requests") || words.any(|word| word == "rate" || word == "ratelimit")
}

/// Truncates a provider's text to one line.
fn words(text: &str) -> String {
    let text = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    text.take(ERROR_CHARS_MAX).collect()
}
