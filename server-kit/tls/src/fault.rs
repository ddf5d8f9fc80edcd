//! User-facing descriptions of certificate and TLS errors. The library's own messages are aimed at programmers.

use std::io;

use identity::TlsCertificateError;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription as Alert, CertificateError, Error, InconsistentKeys, Side};
use x509_parser::time::ASN1Time;

/// Maximum number of hosts listed in a message.
const HOSTS_MAX: usize = 5;

/// Describes a connection error. `other` identifies the remote side.
pub fn connection_fault(error: &io::Error, other: Side) -> String {
    let error = unwrapped(error);
    if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
        return tls_fault(error, other);
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            "the connection was closed unexpectedly".to_owned()
        }
        _ => error.to_string(),
    }
}

/// Describes a certificate error, such as `it expired on ...`.
pub fn certificate_fault(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(fault) => format!("it {}", predicate(fault)),
        other => tls_fault(other, Side::Server),
    }
}

/// Describes why certificate and key do not match.
pub fn pair_fault(error: &Error) -> String {
    match error {
        Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
            "the key does not match the certificate".to_owned()
        }
        Error::InvalidCertificate(fault) => format!("the certificate {}", predicate(fault)),
        other => other.to_string(),
    }
}

/// Unwraps nested errors.
fn unwrapped(error: &io::Error) -> &io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    inner.map_or(error, unwrapped)
}

fn tls_fault(error: &Error, other: Side) -> String {
    let who = match other {
        Side::Client => "client",
        Side::Server => "server",
    };
    match error {
        Error::InvalidCertificate(fault) => format!("the {who}'s certificate {}", predicate(fault)),
        Error::AlertReceived(alert) => alert_fault(*alert, who),
        Error::NoCertificatesPresented => format!("the {who} presented no certificate, but one is required"),
        Error::NoApplicationProtocol => other_protocol(who),
        Error::InvalidMessage(_) => format!("the {who} does not speak TLS"),
        Error::PeerIncompatible(_) => {
            format!("the {who} offers no supported TLS version or cipher; TLS 1.2 or 1.3 is required")
        }
        Error::PeerMisbehaved(_)
        | Error::InappropriateMessage { .. }
        | Error::InappropriateHandshakeMessage { .. }
        | Error::DecryptError
        | Error::PeerSentOversizedRecord => format!("the {who} violated the TLS protocol"),
        other => other.to_string(),
    }
}

/// Describes an alert. Users search for `tls: bad certificate`, which `docs/spec/dropin.md` §2 requires for all alerts about
/// certificates.
fn alert_fault(alert: Alert, who: &str) -> String {
    let reason = match alert {
        Alert::BadCertificate | Alert::CertificateUnknown => None,
        Alert::UnknownCA => Some("does not trust its CA"),
        Alert::CertificateExpired => Some("reports that it has expired"),
        Alert::CertificateRevoked => Some("reports that it has been revoked"),
        Alert::UnsupportedCertificate => Some("reports that it was issued for another purpose"),
        Alert::DecryptError => {
            Some("cannot verify a signature; it may trust a CA with the same name but a different key")
        }
        Alert::AccessDenied => Some("expects a different certificate"),
        Alert::CertificateRequired | Alert::NoCertificate => {
            return format!(
                "remote error: tls: certificate required (the {who} requires a client certificate)"
            );
        }
        Alert::NoApplicationProtocol => return other_protocol(who),
        Alert::UnrecognisedName => {
            return format!("the {who} has no certificate for the requested server name");
        }
        Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity => {
            return format!(
                "the {who} accepts none of the offered TLS versions or ciphers, or requires a certificate"
            );
        }
        other => {
            return format!(
                "the {who} closed the connection with TLS alert {}",
                u8::from(other)
            );
        }
    };
    let reason = reason.map_or_else(String::new, |reason| format!(" (the {who} {reason})"));
    format!("remote error: tls: bad certificate{reason}")
}

fn other_protocol(who: &str) -> String {
    format!("the {who} uses a different protocol: gRPC (HTTP/2) and HTTP/1.1 have separate listeners")
}

/// Returns the predicate of a sentence about a certificate, such as `expired on ...`.
fn predicate(fault: &CertificateError) -> String {
    match fault {
        CertificateError::BadEncoding => "cannot be parsed as X.509".to_owned(),
        CertificateError::Expired => "has expired, or is not valid yet".to_owned(),
        CertificateError::ExpiredContext { not_after, .. } => format!("expired on {}", date(*not_after)),
        CertificateError::NotValidYet => "is not valid yet".to_owned(),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!(
                "is not valid before {}: check the system clocks",
                date(*not_before)
            )
        }
        CertificateError::UnknownIssuer => "is signed by an untrusted CA".to_owned(),
        CertificateError::BadSignature => "does not match the key used on the connection".to_owned(),
        CertificateError::NotValidForName => "is not valid for the name that was dialled".to_owned(),
        CertificateError::NotValidForNameContext { expected, presented } => {
            format!("is not valid for {}{}", expected.to_str(), instead(presented))
        }
        CertificateError::InvalidPurpose => "was issued for another purpose (extendedKeyUsage)".to_owned(),
        CertificateError::InvalidPurposeContext { required, .. } => {
            format!("is not valid for {required} (extendedKeyUsage)")
        }
        CertificateError::ApplicationVerificationFailure => {
            "does not match the expected certificate".to_owned()
        }
        CertificateError::Other(reason) => match reason.0.downcast_ref() {
            Some(TlsCertificateError::Chain(reason)) => format!("cannot be verified: {reason}"),
            _ => "cannot be verified".to_owned(),
        },
        _ => "cannot be verified".to_owned(),
    }
}

/// Lists the hosts of a certificate that does not match the dialled host.
fn instead(hosts: &[String]) -> String {
    if hosts.is_empty() {
        return ": it has no subjectAltName; reissue it with the server's host names".to_owned();
    }
    let more = if hosts.len() > HOSTS_MAX { ", ..." } else { "" };
    let first = hosts.iter().take(HOSTS_MAX).cloned().collect::<Vec<_>>();
    format!(", only for {}{more}", first.join(", "))
}

fn date(time: UnixTime) -> String {
    let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    ASN1Time::from_timestamp(seconds).map_or_else(|_| seconds.to_string(), |time| time.to_string())
}
