//! Server names, and whether a certificate is valid for them.
//!
//! An IPv4 address also has an IPv6 notation, such as `::ffff:10.0.0.1`. Go treats both as equal, whereas `webpki`
//! compares bytes. This module expects the IPv4 notation, and also accepts certificates that use the IPv6 notation.

use std::net::IpAddr;

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::TlsError;

/// The server name for `host`.
pub fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(ip.to_canonical().into());
    }
    ServerName::try_from(host.to_owned()).map_err(|_| TlsError::ServerName {
        name: host.to_owned(),
    })
}

/// Whether a certificate is valid for `host`.
pub fn holds_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    server_name(host).is_ok_and(|name| check_name(certificate, &name).is_ok())
}

/// Returns the hosts in a certificate's subjectAltName extension, which X.509 version 1 certificates lack. Clients
/// ignore common names.
pub fn hosts(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else {
        return Vec::new();
    };
    let names = parsed.subject_alternative_name().ok().flatten();
    let names = names.iter().flat_map(|names| &names.value.general_names);
    names.filter_map(host).collect()
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let short = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let ip = short.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            Some(ip.ok()?.to_string())
        }
        _ => None,
    }
}

/// Checks that a certificate is valid for `name`.
pub(super) fn check_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let holds = |name: &ServerName<'_>| {
        let parsed = ParsedCertificate::try_from(certificate);
        parsed.is_ok_and(|certificate| verify_server_name(&certificate, name).is_ok())
    };
    if holds(name) || long_form(name).is_some_and(|name| holds(&name)) {
        return Ok(());
    }
    let refusal = CertificateError::NotValidForNameContext {
        expected: name.to_owned(),
        presented: hosts(certificate),
    };
    Err(refusal.into())
}

/// The IPv6 notation of an IPv4 address.
fn long_form(name: &ServerName<'_>) -> Option<ServerName<'static>> {
    let ServerName::IpAddress(ip) = name else {
        return None;
    };
    match IpAddr::from(*ip) {
        IpAddr::V4(short) => Some(IpAddr::V6(short.to_ipv6_mapped()).into()),
        IpAddr::V6(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_mapped_address_is_canonicalized() {
        let short = server_name("10.0.0.1").unwrap();
        assert_eq!(server_name("::ffff:10.0.0.1").unwrap(), short);
        assert_ne!(server_name("::10.0.0.1").unwrap(), short);
        assert!(server_name("no name").is_err());
    }

    #[test]
    fn certificate_may_list_ipv4_in_either_form() {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        for ip in ["10.0.0.1", "::ffff:10.0.0.1"] {
            let mut params = rcgen::CertificateParams::default();
            params.subject_alt_names = vec![rcgen::SanType::IpAddress(ip.parse().unwrap())];
            let certificate = params.self_signed(&key).unwrap();
            for (host, holds) in [("10.0.0.1", true), ("::ffff:10.0.0.1", true), ("10.0.0.2", false)] {
                assert_eq!(holds_for(certificate.der(), host), holds, "{ip} for {host}");
            }
            assert_eq!(hosts(certificate.der()), [ip]);
        }
    }
}
