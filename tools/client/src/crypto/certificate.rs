//! Builds X.509 certificates with the same subjects, extensions and validity as cryptogen (`docs/spec/tools.md` §1.3).
//!
//! The encoding is implemented here because certificate crates cannot express subjects in which an organisation's unit
//! and a node's role share one multi-valued part.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use x509_parser::time::ASN1Time;

use super::key::PrivateKey;
use super::{CryptoError, der};

const MINUTE: Duration = Duration::from_mins(1);
/// Certificates are backdated by this much to tolerate slow clocks.
const BACKDATED: Duration = Duration::from_mins(5);
const LIFETIME: Duration = Duration::from_hours(3650 * 24);

/// An attribute of a subject.
#[derive(Clone, Copy)]
pub(super) enum Attribute {
    CommonName,
    Country,
    Locality,
    Province,
    StreetAddress,
    Organization,
    OrganizationalUnit,
    PostalCode,
}

impl Attribute {
    fn oid(self) -> Vec<u8> {
        let last = match self {
            Self::CommonName => 3,
            Self::Country => 6,
            Self::Locality => 7,
            Self::Province => 8,
            Self::StreetAddress => 9,
            Self::Organization => 10,
            Self::OrganizationalUnit => 11,
            Self::PostalCode => 17,
        };
        der::oid(&[2, 5, 4, last])
    }
}

/// A distinguished name.
#[derive(Default)]
pub(super) struct Name {
    parts: Vec<Vec<u8>>,
}

impl Name {
    /// Adds one part that contains all `values` of `attribute`. Does nothing if there are no values.
    pub(super) fn with(mut self, attribute: Attribute, values: &[&str]) -> Self {
        let encoded: Vec<_> = values
            .iter()
            .filter(|value| !value.is_empty())
            .map(|value| der::sequence(&[attribute.oid(), der::text(value)]))
            .collect();
        if !encoded.is_empty() {
            self.parts.push(der::set_of(encoded));
        }
        self
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        der::sequence(&self.parts)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Validity {
    pub(super) not_before: SystemTime,
    pub(super) not_after: SystemTime,
}

impl Validity {
    /// Returns a validity period of ten years that starts five minutes before `now`, rounded to a minute.
    pub(super) fn starting(now: SystemTime) -> Self {
        let since = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let minutes = (since + MINUTE / 2).as_secs() / MINUTE.as_secs();
        let rounded = Duration::from_secs(minutes * MINUTE.as_secs());
        let not_before = SystemTime::UNIX_EPOCH + rounded.saturating_sub(BACKDATED);
        Self {
            not_before,
            not_after: not_before + LIFETIME,
        }
    }

    /// Shortens the validity period so that it starts no earlier than `start`.
    pub(super) fn since(self, start: SystemTime) -> Self {
        Self {
            not_before: self.not_before.max(start),
            ..self
        }
    }

    /// Shortens the validity period so that it ends no later than `end`.
    pub(super) fn until(self, end: SystemTime) -> Self {
        Self {
            not_after: self.not_after.min(end),
            ..self
        }
    }

    fn encode(self) -> Result<Vec<u8>, CryptoError> {
        Ok(der::sequence(&[time(self.not_before)?, time(self.not_after)?]))
    }
}

/// Converts a certificate date to system time. Dates before 1970 are clamped.
pub(super) fn to_system_time(date: ASN1Time) -> SystemTime {
    let seconds = u64::try_from(date.timestamp()).unwrap_or(0);
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
}

/// Encodes a time as `UTCTime` through 2049, and as `GeneralizedTime` afterwards (RFC 5280 §4.1.2.5).
pub(super) fn time(at: SystemTime) -> Result<Vec<u8>, CryptoError> {
    let at = jiff::Timestamp::try_from(at).map_err(|_| CryptoError::Clock)?;
    let generalized = at.strftime("%Y%m%d%H%M%SZ").to_string();
    Ok(if generalized.as_str() < "2050" {
        der::element(0x17, &generalized.as_bytes()[2..])
    } else {
        der::element(0x18, generalized.as_bytes())
    })
}

/// Determines the extensions of a certificate.
pub(super) enum Purpose {
    /// Signs other certificates.
    Authority,
    Enrolment,
    /// Authenticates TLS servers and clients. Each name is a DNS name or an IP address.
    Tls {
        names: Vec<String>,
    },
}

const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_ENCIPHERMENT: u8 = 0x20;
const CERT_SIGN: u8 = 0x04;
const CRL_SIGN: u8 = 0x02;
const SERVER_AUTH: &[u32] = &[1, 3, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[u32] = &[1, 3, 6, 1, 5, 5, 7, 3, 2];

impl Purpose {
    /// Takes the key identifiers of the subject and of the CA. A signing request has no CA yet.
    pub(super) fn extensions(&self, own: &[u8], ca: Option<&[u8]>) -> Result<Vec<Vec<u8>>, CryptoError> {
        let mut all = match self {
            Self::Authority => vec![
                key_usage(DIGITAL_SIGNATURE | KEY_ENCIPHERMENT | CERT_SIGN | CRL_SIGN),
                extended_key_usage(&[CLIENT_AUTH, SERVER_AUTH]),
                basic_constraints(true),
                extension(14, false, &der::octets(own)),
            ],
            Self::Enrolment => vec![key_usage(DIGITAL_SIGNATURE), basic_constraints(false)],
            Self::Tls { .. } => vec![
                // Certificates follow cryptogen, but a CA may refuse a request that violates RFC 8813.
                key_usage(DIGITAL_SIGNATURE | ca.map_or(0, |_| KEY_ENCIPHERMENT)),
                extended_key_usage(&[SERVER_AUTH, CLIENT_AUTH]),
                basic_constraints(false),
            ],
        };
        if !matches!(self, Self::Authority) {
            all.extend(ca.map(authority_key_identifier));
        }
        if let Self::Tls { names } = self
            && !names.is_empty()
        {
            all.push(alternative_names(&general_names(names)?));
        }
        Ok(all)
    }
}

/// Encodes the element that contains all of a certificate's extensions.
pub(super) fn extensions(all: &[Vec<u8>]) -> Vec<u8> {
    der::element(0xa3, &der::sequence(all))
}

/// Encodes an extension whose OID is under `2.5.29`.
fn extension(last_arc: u32, critical: bool, content: &[u8]) -> Vec<u8> {
    let mut parts = vec![der::oid(&[2, 5, 29, last_arc])];
    if critical {
        parts.push(der::yes());
    }
    parts.push(der::octets(content));
    der::sequence(&parts)
}

fn key_usage(bits: u8) -> Vec<u8> {
    extension(15, true, &der::named_bits(bits))
}

fn extended_key_usage(purposes: &[&[u32]]) -> Vec<u8> {
    let oids: Vec<_> = purposes.iter().map(|arcs| der::oid(arcs)).collect();
    extension(37, false, &der::sequence(&oids))
}

fn basic_constraints(ca: bool) -> Vec<u8> {
    let content = if ca { vec![der::yes()] } else { vec![] };
    extension(19, true, &der::sequence(&content))
}

pub(super) fn authority_key_identifier(identifier: &[u8]) -> Vec<u8> {
    extension(35, false, &der::sequence(&[der::element(0x80, identifier)]))
}

pub(super) fn alternative_names(general_names: &[Vec<u8>]) -> Vec<u8> {
    extension(17, false, &der::sequence(general_names))
}

/// Encodes each host, with DNS names before IP addresses.
pub(super) fn general_names(names: &[String]) -> Result<Vec<Vec<u8>>, CryptoError> {
    let (mut dns, mut ips) = (Vec::new(), Vec::new());
    for name in names {
        // An IPv4 address mapped to IPv6 is written as IPv4, as Go does, since clients look for that form.
        match name.parse().map(|ip: IpAddr| ip.to_canonical()) {
            Ok(IpAddr::V4(ip)) => ips.push(der::element(0x87, &ip.octets())),
            Ok(IpAddr::V6(ip)) => ips.push(der::element(0x87, &ip.octets())),
            // Clients accept a trailing dot in an address, but not in a certificate.
            Err(_) if name.is_ascii() => dns.push(der::element(0x82, name.trim_end_matches('.').as_bytes())),
            Err(_) => return Err(CryptoError::HostName { name: name.clone() }),
        }
    }
    dns.extend(ips);
    Ok(dns)
}

pub(super) struct Issuer<'a> {
    pub(super) name: &'a [u8],
    pub(super) key: &'a PrivateKey,
    /// Subject key identifier.
    pub(super) identifier: &'a [u8],
}

/// Issues a certificate, as PEM.
pub(super) fn issue(
    issuer: &Issuer<'_>,
    subject: &[u8],
    key: &PrivateKey,
    purpose: &Purpose,
    validity: Validity,
) -> Result<String, CryptoError> {
    let subject = Subject {
        name: subject,
        public_key_info: &key.public_key_info()?,
        extensions: &extensions(&purpose.extensions(&key.identifier(), Some(issuer.identifier))?),
    };
    certify(issuer, &subject, new_serial(), validity)
}

/// Returns a random serial number as a DER element.
pub(super) fn new_serial() -> Vec<u8> {
    der::unsigned(&rand::random::<[u8; 16]>())
}

/// The DER elements that describe a certificate's subject.
pub(super) struct Subject<'a> {
    pub(super) name: &'a [u8],
    pub(super) public_key_info: &'a [u8],
    /// The encoded extensions, including tag and length.
    pub(super) extensions: &'a [u8],
}

/// Issues a PEM certificate. The subject's private key is not required.
pub(super) fn certify(
    issuer: &Issuer<'_>,
    subject: &Subject<'_>,
    serial: Vec<u8>,
    validity: Validity,
) -> Result<String, CryptoError> {
    let to_sign = der::sequence(&[
        der::element(0xa0, &der::unsigned(&[2])),
        serial,
        issuer.key.signature_algorithm(),
        issuer.name.to_vec(),
        validity.encode()?,
        subject.name.to_vec(),
        subject.public_key_info.to_vec(),
        subject.extensions.to_vec(),
    ]);
    Ok(super::pem_block("CERTIFICATE", &issuer.key.signed(to_sign)?))
}
