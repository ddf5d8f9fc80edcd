//! One TLS handshake in which the server's certificate is judged and not refused, so that more can be said of it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

use super::Code;
use crate::connection::Address;
use crate::tls::fault::certificate_fault;
use crate::tls::{Authorities, ClientTls, ServerInspector, TlsConnection, server_name};

/// How long TCP, and then TLS, may take.
const STEP_TIME_MAX: Duration = Duration::from_secs(4);
/// How long a server may take to say that it does not want our certificate.
const REFUSAL_TIME_MAX: Duration = Duration::from_millis(700);

/// What a server showed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shown {
    /// Its certificate, in DER.
    pub certificate: Vec<u8>,
    /// Whether the authorities vouch for it under the name that was dialled, now; if not, why.
    pub verdict: Result<(), String>,
    /// Whether it took our certificate, or the lack of one; if not, what it said.
    pub accepted: Result<(), String>,
}

/// Why nothing was shown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// No connection.
    #[error("{0}")]
    Tcp(String),
    /// A connection, and no TLS on it.
    #[error("no TLS there: {0}")]
    Tls(String),
}

/// Whether the HTTP/1.1 listener at `address` speaks TLS; `None` if nobody answers there.
pub async fn speaks_tls(address: &Address, tls: &ClientTls) -> Option<bool> {
    match shake_hands(address, tls, &[], "http/1.1").await {
        Ok(_) => Some(true),
        Err(DialError::Tls(_)) => Some(false),
        Err(DialError::Tcp(_)) => None,
    }
}

/// Dials `address` as a caller with the certificate of `tls`. `authorities` (DER) are to vouch for the server.
pub async fn dial(address: &Address, tls: &ClientTls, authorities: &[Vec<u8>]) -> Result<Shown, DialError> {
    Ok(inspect(address, tls, authorities).await?.0)
}

/// Like [`dial`], and also classifies the fault of the server's certificate.
pub(super) async fn inspect(
    address: &Address,
    tls: &ClientTls,
    authorities: &[Vec<u8>],
) -> Result<(Shown, Option<Code>), DialError> {
    let (seen, shaken) = shake_hands(address, tls, authorities, "h2").await?;
    let accepted = match shaken {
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
        // `Other` holds the remaining faults of the certificate chain.
        Error::InvalidCertificate(Fault::UnknownIssuer | Fault::Other(_)) => Code::ServerCertificateUntrusted,
        _ => Code::ServerCertificateInvalid,
    }
}

/// What the server showed, and the connection or why there is none.
async fn shake_hands(
    address: &Address,
    tls: &ClientTls,
    authorities: &[Vec<u8>],
    protocol: &str,
) -> Result<(ServerCertificate, Result<TlsConnection, String>), DialError> {
    let no_tls = |error: &dyn std::fmt::Display| DialError::Tls(error.to_string());
    let connecting = TcpStream::connect((address.host(), address.port()));
    let tcp = match tokio::time::timeout(STEP_TIME_MAX, connecting).await {
        Ok(connected) => connected.map_err(|error| DialError::Tcp(error.to_string()))?,
        Err(_) => return Err(DialError::Tcp(format!("no answer within {STEP_TIME_MAX:?}"))),
    };
    let name = server_name(address.host()).map_err(|error| no_tls(&error))?;
    let trusted: Vec<_> = authorities
        .iter()
        .map(|der| CertificateDer::from(&der[..]))
        .collect();
    let witness = Arc::new(Witness::default());
    let verifier = Authorities::new(&trusted).inspected_by(Arc::clone(&witness) as _);
    let mut config = tls.config_for(protocol);
    config.dangerous().set_certificate_verifier(Arc::new(verifier));
    let shaking = TlsConnection::open(Arc::new(config), name, tcp);
    let shaken = match tokio::time::timeout(STEP_TIME_MAX, shaking).await {
        Ok(shaken) => shaken.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no handshake within {STEP_TIME_MAX:?}")),
    };
    match witness.0.lock().take() {
        Some(seen) => Ok((seen, shaken)),
        None => Err(DialError::Tls(shaken.err().unwrap_or_default())),
    }
}

/// A server of TLS 1.3 refuses a client after the client thinks that all is done.
async fn taken(mut stream: TlsConnection) -> Result<(), String> {
    let mut first = [0];
    match tokio::time::timeout(REFUSAL_TIME_MAX, stream.read(&mut first)).await {
        Ok(Ok(0)) => Err("it closed the connection".to_owned()),
        Ok(Err(error)) => Err(error.to_string()),
        // It speaks, or waits for us to.
        Ok(Ok(_)) | Err(_) => Ok(()),
    }
}

/// Lets every certificate pass, and remembers it with what the authorities say.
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
