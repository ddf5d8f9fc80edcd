//! JSON-RPC over HTTP, with a limit on the response size.

use std::error::Error;
use std::task::{Context, Poll};
use std::time::Duration;

use ::settings::Listen;
use alloy_json_rpc::{RequestPacket, ResponsePacket};
use alloy_transport::{TransportError, TransportErrorKind, TransportFut};
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Client, Response, Url};
use tower::Service;

use super::{CONNECT_TIMEOUT, RESPONSE_BYTES_MAX};

pub(super) const TOO_MANY_REQUESTS: u16 = 429;

/// The client for one URL. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Http {
    client: Client,
    url: Url,
}

impl Http {
    pub(super) fn new(url: Url) -> Result<Self, String> {
        let client = Client::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            // Only the configured server may respond.
            .redirect(Policy::none());
        // Plain HTTP needs no CA certificates, which a minimal image may lack.
        let client = if url.scheme() == "http" {
            client.tls_certs_only([])
        } else {
            client
        };
        // A proxy cannot reach this machine's loopback addresses.
        let client = if is_local(&url) { client.no_proxy() } else { client };
        let client = client.build().map_err(|error| cause(&error))?;
        Ok(Self { client, url })
    }

    async fn send(self, request: RequestPacket) -> Result<ResponsePacket, TransportError> {
        let body = serde_json::to_vec(&request).map_err(TransportError::ser_err)?;
        let request = self
            .client
            .post(self.url)
            .header(CONTENT_TYPE, "application/json")
            .body(body);
        let mut response = request.send().await.map_err(|error| failed(&error))?;
        let status = response.status().as_u16();
        let rest = retry_after(&response);
        let mut reply = Vec::new();
        while let Some(part) = response.chunk().await.map_err(|error| failed(&error))? {
            if reply.len() + part.len() > RESPONSE_BYTES_MAX {
                let text = format!("the response exceeds {} MB", RESPONSE_BYTES_MAX >> 20);
                return Err(TransportErrorKind::custom_str(&text));
            }
            reply.extend_from_slice(&part);
        }
        let is_good = (200..300).contains(&status);
        // Some JSON-RPC errors have an HTTP error status.
        match serde_json::from_slice(&reply) {
            Ok(packet) if status != TOO_MANY_REQUESTS => Ok(packet),
            Err(error) if is_good => Err(TransportError::deser_err(error, "")),
            _ => Err(TransportErrorKind::http_error_with_retry_after(
                status,
                String::new(),
                rest,
            )),
        }
    }
}

/// Reads `Retry-After` as seconds. Providers do not use the date form.
fn retry_after(response: &Response) -> Option<Duration> {
    let header = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    header.trim().parse::<u64>().ok().map(Duration::from_secs)
}

fn is_local(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let listen = Listen {
        host: host.trim_matches(['[', ']']).to_owned(),
        port: 0,
    };
    listen.is_loopback()
}

/// Returns the innermost source of an error. The outer messages contain the full URL, which may be secret.
pub(super) fn cause(error: &(dyn Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

fn failed(error: &reqwest::Error) -> TransportError {
    // An error without a source would contain the URL.
    let text = match error.source() {
        Some(source) => cause(source),
        None => "the connection failed".to_owned(),
    };
    TransportErrorKind::custom_str(&text)
}

impl Service<RequestPacket> for Http {
    type Response = ResponsePacket;
    type Error = TransportError;
    type Future = TransportFut<'static>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), TransportError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: RequestPacket) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}
