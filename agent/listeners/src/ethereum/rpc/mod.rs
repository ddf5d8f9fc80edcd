//! JSON-RPC client of a provider: an own Ethereum node or a public one.
//!
//! ```text
//! Provider::call ──┬── http(s) ─► Http: bounded answers
//!                  └── ws(s) ──► Websocket: one connection, opened again when it is lost or silent
//! ```
//!
//! After a rate limit it pauses as long as the provider asks for, at most five minutes.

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

/// Largest answer: the logs of some ten thousand deposits.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// Timeout of a call, including a new connection.
const CALL_TIME_MAX: Duration = Duration::from_secs(20);
/// Shortest pause after a rate limit.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// Longest quoted error text of a provider.
const WORDS_MAX: usize = 160;
/// Statuses with which providers refuse a request that is too large for them.
const REFUSALS: [u16; 2] = [400, 413];
/// Error code for rate limits, and for queries that are too large.
const LIMIT_EXCEEDED: i64 = -32005;
/// Error code for blocks of which a node has kept only the headers (EIP-4444).
const HISTORY_PRUNED: i64 = 4444;

/// Why a query to a provider has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProviderError {
    /// Unreachable, or no answer in time.
    Silent(String),
    /// Rate limited for this time.
    Busy(Duration),
    /// It has answered with an error; the query may be too large.
    Refused(String),
    /// It lacks a block, or its chain has changed during the query.
    Behind,
    /// It has deleted what happened in old blocks.
    Pruned,
    /// Its answer is invalid, or of another chain.
    Wrong(String),
}

impl ProviderError {
    /// Whether there was no answer to the query.
    pub(crate) fn is_silence(&self) -> bool {
        matches!(self, Self::Silent(_) | Self::Busy(_))
    }
}

impl fmt::Display for ProviderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent(why) => write!(f, "does not answer: {why}"),
            Self::Busy(rest) => write!(f, "allows no requests for {:.0}s", rest.as_secs_f64().ceil()),
            Self::Refused(why) => write!(f, "refuses: {why}"),
            Self::Behind => f.write_str("lacks blocks that others have"),
            Self::Pruned => f.write_str("has deleted what happened in old blocks"),
            Self::Wrong(why) => write!(f, "is of no use: {why}"),
        }
    }
}

impl std::error::Error for ProviderError {}

/// An Ethereum node with a JSON-RPC interface.
pub struct Provider {
    /// Scheme, host and port. The rest of its URL may be secret.
    name: String,
    url: Url,
    client: Mutex<Option<RpcClient>>,
    /// Rate limited until then.
    rests_until: parking_lot::Mutex<Option<Instant>>,
    /// For how many blocks it may be asked at a time.
    pub(crate) span: AtomicU64,
    /// It has shown that the contract is the right one.
    pub(crate) knows_contract: AtomicBool,
}

/// Makes the next call open a new connection unless this one is answered, also if the call is cancelled: the connection
/// may be dead.
struct ReconnectGuard<'a> {
    client: &'a Mutex<Option<RpcClient>>,
    is_answered: bool,
}

impl Drop for ReconnectGuard<'_> {
    fn drop(&mut self) {
        // If it is locked, another call is opening a new connection.
        if !self.is_answered
            && let Ok(mut client) = self.client.try_lock()
        {
            *client = None;
        }
    }
}

impl Provider {
    /// None if the URL is not valid for a provider.
    pub fn new(url: &str) -> Option<Self> {
        let url: Url = url.parse().ok()?;
        if !["http", "https", "ws", "wss"].contains(&url.scheme()) {
            return None;
        }
        let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
        Some(Self {
            name: format!("{}://{}{port}", url.scheme(), url.host_str()?),
            url,
            client: Mutex::default(),
            rests_until: parking_lot::Mutex::default(),
            span: AtomicU64::new(u64::MAX),
            knows_contract: AtomicBool::new(false),
        })
    }

    /// Whether both have the same URL.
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
        let late = |_| ProviderError::Silent(format!("nothing has come within {CALL_TIME_MAX:?}"));
        let answer = timeout(CALL_TIME_MAX, self.ask(method, params)).await;
        let trouble = match answer.map_err(late)? {
            Ok(answer) => return Ok(answer),
            Err(error) => read(&error),
        };
        if let ProviderError::Busy(rest) = trouble {
            *self.rests_until.lock() = Some(Instant::now() + rest);
        }
        Err(trouble)
    }

    /// Like [`call`](Self::call), but waits after a rate limit. For queries with many calls, which would otherwise all
    /// be repeated.
    pub(crate) async fn insist<R: RpcRecv>(
        &self,
        method: &'static str,
        params: Value,
    ) -> Result<R, ProviderError> {
        let end = Instant::now() + CALL_TIME_MAX;
        loop {
            match self.call(method, params.clone()).await {
                Err(ProviderError::Busy(rest)) if Instant::now() + rest < end => sleep(rest).await,
                answer => return answer,
            }
        }
    }

    /// The rest of its pause.
    fn rest(&self) -> Option<Duration> {
        let until = (*self.rests_until.lock())?;
        let rest = until.checked_duration_since(Instant::now());
        rest.filter(|rest| !rest.is_zero())
    }

    async fn ask<R: RpcRecv>(&self, method: &'static str, params: Value) -> Result<R, TransportError> {
        let client = self.connect().await?;
        let mut doubt = ReconnectGuard {
            client: &self.client,
            is_answered: false,
        };
        let answer = client.request::<Value, R>(method, params).await;
        doubt.is_answered = match &answer {
            Err(RpcError::Transport(kind)) => kind.is_http_error(),
            _ => true,
        };
        answer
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
    if let Some(rest) = rest_after(error) {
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
            None if kind.is_backend_gone() => ProviderError::Silent("the connection is lost".to_owned()),
            None => ProviderError::Silent(words(&cause(kind))),
        },
        _ => ProviderError::Wrong("its answer is not what was asked for".to_owned()),
    }
}

/// The pause after a rate limit, at most five minutes.
fn rest_after(error: &TransportError) -> Option<Duration> {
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

/// Whether the text of an error is about too many requests, and not about one that is too large.
fn is_about_rate(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let mut words = text.split(|letter: char| !letter.is_ascii_alphabetic());
    text.contains("too many requests") || words.any(|word| word == "rate" || word == "ratelimit")
}

/// Shortens a foreign text to one line.
fn words(text: &str) -> String {
    let text = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    text.take(WORDS_MAX).collect()
}
