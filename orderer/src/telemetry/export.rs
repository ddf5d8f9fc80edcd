//! The task that sends spans to the collector, batched per second, with a new connection for each request.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Uri;
use http::header::CONTENT_TYPE;
use logging::limiter::{LogLimiter, suppressed_note};
use reqwest::redirect::Policy;
use tokio::sync::mpsc;

use super::span::{self, Span};
use crate::LOGGER;

/// Time between two requests.
const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of spans per request.
const SPANS_MAX: usize = 512;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum interval between log lines about lost spans.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Logs spans that could not be sent.
#[derive(Debug)]
pub(super) struct LostSpans(LogLimiter<()>);

impl Default for LostSpans {
    fn default() -> Self {
        Self(LogLimiter::new(1, LOG_INTERVAL))
    }
}

impl LostSpans {
    pub(super) fn add(&self, count: usize, reason: &str) {
        if let Some(suppressed) = self.0.admit((), Instant::now()) {
            let more = suppressed_note(suppressed);
            tracing::warn!(target: LOGGER, "failed to export {count} spans to the collector: {reason}{more}");
        }
    }
}

/// Sends spans until the queue is closed.
pub(super) async fn run(
    endpoint: Uri,
    node: String,
    mut queued: mpsc::Receiver<Vec<Span>>,
    lost: Arc<LostSpans>,
) {
    let service = [
        ("service.name", "ordain-orderer".to_owned()),
        ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
        ("service.instance.id", node),
        ("process.pid", std::process::id().to_string()),
    ];
    while let Some(mut spans) = queued.recv().await {
        gather(&mut spans, &mut queued).await;
        let body = span::request(&service, &spans).to_string();
        if let Err(error) = post(&endpoint, body).await {
            let mut reason: &dyn Error = &*error;
            while let Some(source) = reason.source() {
                reason = source;
            }
            lost.add(spans.len(), &format!("{endpoint}: {reason}"));
        }
    }
}

/// Adds the spans that arrive within [`INTERVAL`].
async fn gather(spans: &mut Vec<Span>, queued: &mut mpsc::Receiver<Vec<Span>>) {
    let full = async {
        while spans.len() < SPANS_MAX {
            match queued.recv().await {
                Some(more) => spans.extend(more),
                None => return,
            }
        }
    };
    let _ = tokio::time::timeout(INTERVAL, full).await;
}

async fn post(endpoint: &Uri, body: String) -> Result<(), Box<dyn Error + Send + Sync>> {
    let client = reqwest::Client::builder()
        .no_proxy()
        .redirect(Policy::none())
        .timeout(REQUEST_TIMEOUT)
        .tls_backend_preconfigured(ordain_tls::trusting_nobody()?)
        .build()?;
    let request = client
        .post(endpoint.to_string())
        .header(CONTENT_TYPE, "application/json");
    match request.body(body).send().await?.status() {
        status if status.is_success() => Ok(()),
        status => Err(format!("the collector responded with {status}").into()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn collector_is_reachable_over_ipv4_and_ipv6() {
        for address in ["127.0.0.1:0", "[::1]:0"] {
            let Ok(listener) = TcpListener::bind(address).await else {
                assert_ne!(address, "127.0.0.1:0");
                continue; // a machine without IPv6
            };
            let endpoint = format!("http://{}/v1/traces", listener.local_addr().unwrap());
            let collector = tokio::spawn(async move {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut head = [0; 16];
                stream.read_exact(&mut head).await.unwrap();
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
                    .await
                    .unwrap();
                head
            });
            post(&endpoint.parse().unwrap(), "{}".to_owned()).await.unwrap();
            assert_eq!(&collector.await.unwrap(), b"POST /v1/traces ");
        }
    }
}
