//! A diagnostic TLS handshake that records whether the server's certificate is valid instead of rejecting it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error};
use sdk::connection::{Address, dial as host};
use sdk::tls::fault::certificate_fault;
use sdk::tls::{Authorities, ClientTls, ServerInspector, TlsConnection, server_name};
use tokio::io::AsyncReadExt as _;

use super::Code;

/// Timeout for the TCP connection, and again for the TLS handshake.
const STEP_TIMEOUT: Duration = Duration::from_secs(4);
/// How long to wait for the server to reject the client certificate.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(700);

/// The certificate that a server presented, and the outcome of the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shown {
    /// The server's certificate, in DER.
    pub certificate: Vec<u8>,
    /// The result of verifying the certificate against the CAs, for the dialled name and the current time.
    pub verdict: Result<(), String>,
    /// Whether the server accepted the client certificate or its absence; otherwise the server's error.
    pub accepted: Result<(), String>,
}

/// The reason that no certificate was received.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// The TCP connection failed.
    #[error("{0}")]
    Tcp(String),
    /// The TCP connection succeeded, but the TLS handshake failed.
    #[error("TLS handshake failed: {0}")]
    Tls(String),
}

/// Whether the HTTP/1.1 listener at `address` uses TLS; `None` if the connection fails.
pub async fn speaks_tls(address: &Address, tls: &ClientTls) -> Option<bool> {
    match shake_hands(address, tls, &[], "http/1.1").await {
        Ok(_) => Some(true),
        Err(DialError::Tls(_)) => Some(false),
        Err(DialError::Tcp(_)) => None,
    }
}

/// Connects to `address` with the client certificate of `tls`, and verifies the server against `cas` (DER).
pub async fn dial(address: &Address, tls: &ClientTls, cas: &[Vec<u8>]) -> Result<Shown, DialError> {
    Ok(inspect(address, tls, cas).await?.0)
}

/// Like [`dial`], and also classifies the fault of the server's certificate.
pub(super) async fn inspect(
    address: &Address,
    tls: &ClientTls,
    cas: &[Vec<u8>],
) -> Result<(Shown, Option<Code>), DialError> {
    let (seen, connected) = shake_hands(address, tls, cas, "h2").await?;
    let accepted = match connected {
        Ok(stream) => taken(stream).await,
        Err(refusal) => Err(refusal),
    };
    let fault = seen.verdict.as_ref().err().map(fault_code);
    let shown = Shown {
        certificate: seen.certificate,
        verdict: seen.verdict.map_err(|error| certificate_fault(&error)),
        accepted,
    };
    Ok((shown, fault))
}

fn fault_code(error: &Error) -> Code {
    use CertificateError as Fault;
    match error {
        Error::InvalidCertificate(Fault::Expired | Fault::ExpiredContext { .. }) => {
            Code::ServerCertificateExpired
        }
        Error::InvalidCertificate(Fault::NotValidForName | Fault::NotValidForNameContext { .. }) => {
            Code::ServerCertificateWrongHost
        }
        // `Other` covers the remaining certificate chain errors.
        Error::InvalidCertificate(Fault::UnknownIssuer | Fault::Other(_)) => Code::ServerCertificateUntrusted,
        _ => Code::ServerCertificateInvalid,
    }
}

/// Returns the server's certificate, and the connection or the handshake error.
async fn shake_hands(
    address: &Address,
    tls: &ClientTls,
    cas: &[Vec<u8>],
    protocol: &str,
) -> Result<(ServerCertificate, Result<TlsConnection, String>), DialError> {
    let no_tls = |error: &dyn std::fmt::Display| DialError::Tls(error.to_string());
    let connecting = host::dial((address.host(), address.port()), STEP_TIMEOUT, |tcp| async {
        Ok(tcp)
    });
    let tcp = connecting.await.map_err(|error| match error {
        host::DialError::Timeout => DialError::Tcp(format!("no response within {STEP_TIMEOUT:?}")),
        error => DialError::Tcp(std::io::Error::from(error).to_string()),
    })?;
    let name = server_name(address.host()).map_err(|error| no_tls(&error))?;
    let trusted: Vec<_> = cas.iter().map(|der| CertificateDer::from(&der[..])).collect();
    let witness = Arc::new(Witness::default());
    let verifier = Authorities::new(&trusted).inspected_by(Arc::clone(&witness) as _);
    let mut config = tls.config_for(protocol);
    config.dangerous().set_certificate_verifier(Arc::new(verifier));
    let handshake = TlsConnection::open(Arc::new(config), name, tcp);
    let outcome = match tokio::time::timeout(STEP_TIMEOUT, handshake).await {
        Ok(outcome) => outcome.map_err(|error| error.to_string()),
        Err(_) => Err(format!("timed out after {STEP_TIMEOUT:?}")),
    };
    match witness.0.lock().take() {
        Some(seen) => Ok((seen, outcome)),
        None => Err(DialError::Tls(outcome.err().unwrap_or_default())),
    }
}

/// Waits for a late rejection: in TLS 1.3 the server rejects a client after the client has completed the handshake.
async fn taken(mut stream: TlsConnection) -> Result<(), String> {
    let mut first = [0];
    match tokio::time::timeout(REFUSAL_TIMEOUT, stream.read(&mut first)).await {
        Ok(Ok(0)) => Err("the server closed the connection".to_owned()),
        Ok(Err(error)) => Err(error.to_string()),
        // The server sent data, or is waiting for the client.
        Ok(Ok(_)) | Err(_) => Ok(()),
    }
}

/// Accepts every certificate, and records it with its verification result.
#[derive(Debug, Default)]
struct Witness(Mutex<Option<ServerCertificate>>);

#[derive(Debug)]
struct ServerCertificate {
    certificate: Vec<u8>,
    verdict: Result<(), Error>,
}

impl ServerInspector for Witness {
    fn inspect(&self, certificate: &CertificateDer<'_>, verdict: Result<(), Error>) -> Result<(), Error> {
        *self.0.lock() = Some(ServerCertificate {
            certificate: certificate.to_vec(),
            verdict,
        });
        Ok(())
    }
}
