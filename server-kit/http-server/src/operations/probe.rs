//! Requests `/healthz` from the process that runs on this machine with the given settings. Performs blocking I/O.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use ordain_tls::{Authorities, ClientTls, ServerInspector};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConnection, StreamOwned};
use settings::{Listen, ServerTls};

use crate::tls::OwnPair;

/// Shorter than the timeout of the image's health check.
const TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, thiserror::Error)]
#[error("the health check of {address} failed: {source}; see the log of the process")]
pub struct Unhealthy {
    address: String,
    source: io::Error,
}

/// If the operations listener has no fixed port, checks only that `fallback` accepts a connection.
pub fn check(operations: &Listen, tls: Option<&ServerTls>, fallback: &Listen) -> Result<(), Unhealthy> {
    let (listen, result) = match (operations.port, tls) {
        (0, _) => (fallback, connect(fallback).map(drop)),
        (_, None) => (operations, connect(operations).and_then(request)),
        (_, Some(tls)) => (operations, request_with_tls(operations, tls)),
    };
    result.map_err(|source| Unhealthy {
        address: listen.to_string(),
        source,
    })
}

fn connect(listen: &Listen) -> io::Result<TcpStream> {
    let host = match listen.host.as_str() {
        "" | "0.0.0.0" | "::" => "127.0.0.1",
        host => host,
    };
    let stream = TcpStream::connect((host, listen.port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

fn request(mut stream: impl Read + Write) -> io::Result<()> {
    stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n")?;
    let mut status = [0; "HTTP/1.0 200".len()];
    stream.read_exact(&mut status)?;
    if status.ends_with(b" 200") {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "/healthz returned {}",
        status.escape_ascii()
    )))
}

fn request_with_tls(listen: &Listen, tls: &ServerTls) -> io::Result<()> {
    let session = session(tls).map_err(io::Error::other)?;
    match request(StreamOwned::new(session, connect(listen)?)) {
        // The listener may admit only the clients of another CA. Its refusal shows that the process responds.
        Err(error) if tls.client_auth_required && is_alert(&error) => Ok(()),
        result => result,
    }
}

fn is_alert(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::AlertReceived(_)))
}

fn session(tls: &ServerTls) -> Result<ClientConnection, Box<dyn std::error::Error + Send + Sync>> {
    let verifier = Authorities::new(&[]).inspected_by(Arc::new(AnyServer));
    let config = if tls.client_auth_required {
        ClientTls::showing(OwnPair::for_listener(tls)?.shown(), verifier)?.config_for("http/1.1")
    } else {
        let mut config = ordain_tls::trusting_nobody()?;
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        config
    };
    Ok(ClientConnection::new(Arc::new(config), "localhost".try_into()?)?)
}

/// Like the kubelet, the probe does not verify the server. It sends no secret, and the certificate need not be valid
/// for a local address.
#[derive(Debug)]
struct AnyServer;

impl ServerInspector for AnyServer {
    fn inspect(&self, _: &CertificateDer<'_>, _: Result<(), rustls::Error>) -> Result<(), rustls::Error> {
        Ok(())
    }
}
