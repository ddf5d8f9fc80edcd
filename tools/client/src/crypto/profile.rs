//! The content that a node's or user's certificate needs: requests it, issues it, and validates another CA's result.

use std::net::IpAddr;
use std::path::Path;
use std::time::SystemTime;

use identity::Certificate;
use jiff::Timestamp;
use protos::der::Reader;
use rustls::pki_types::{CertificateDer, UnixTime};
use sdk::tls::fault::certificate_fault;
use sdk::tls::{Authorities, holds_for};
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME;
use x509_parser::prelude::{FromDer as _, GeneralName, ParsedExtension, X509Certificate};

use super::authority::{Authority, private_key};
use super::certificate::{Attribute, Name, Purpose, alternative_names, general_names};
use super::key::PrivateKey;
use super::{CryptoError, KeyType, SubjectSpec, der, pem_block};

const EXTENSION_REQUEST: &[u32] = &[1, 2, 840, 113_549, 1, 9, 14];
const ROLES: [&str; 4] = ["admin", "client", "orderer", "peer"];
const REQUEST_LABEL: &str = "CERTIFICATE REQUEST";

/// Describes one certificate.
#[derive(Clone, Debug)]
pub struct Profile {
    /// The organisation's domain.
    pub domain: String,
    /// The common name.
    pub name: String,
    /// The purpose of the certificate.
    pub usage: Usage,
}

/// The use of a certificate.
#[derive(Clone, Debug)]
pub enum Usage {
    /// Signs messages in this role.
    Enrolment(String),
    /// Authenticates a TLS client, and a server at these hosts.
    Tls(Vec<String>),
}

/// Generates a P-256 key, as PEM.
pub fn new_key() -> Result<String, CryptoError> {
    Ok(PrivateKey::generate(KeyType::P256)?.pem())
}

/// A certificate signing request (PKCS #10). A generated CA uses only its key.
#[derive(Clone, Debug)]
pub struct Request {
    der: Vec<u8>,
    key_info: Vec<u8>,
    key: Vec<u8>,
}

impl Request {
    /// Parses DER.
    pub fn parse(der: Vec<u8>) -> Option<Self> {
        let (_, request) = X509CertificationRequest::from_der(&der).ok()?;
        let info = request.certification_request_info.subject_pki;
        let key_info = info.raw.to_vec();
        let key = info.subject_public_key.data.to_vec();
        Some(Self { der, key_info, key })
    }

    /// The raw public key.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Encodes the request as PEM.
    pub fn to_pem(&self) -> String {
        pem_block(REQUEST_LABEL, &self.der)
    }
}

impl Profile {
    /// Creates the request for a PEM private key, which was read from `path`.
    pub fn request(&self, key: &str, path: &Path) -> Result<Request, CryptoError> {
        self.renewal_request(key, path, None)
    }

    /// Like [`request`](Self::request), with the subject and the alternative names of the `installed` certificate.
    pub fn renewal_request(
        &self,
        key: &str,
        path: &Path,
        installed: Option<&Certificate>,
    ) -> Result<Request, CryptoError> {
        let key = private_key(key).map_err(|reason| CryptoError::Authority {
            path: path.to_owned(),
            reason,
        })?;
        let installed = installed.and_then(|one| Some(X509Certificate::from_der(one.der()).ok()?.1));
        let (purpose, hosts) = match &self.usage {
            Usage::Enrolment(_) => (Purpose::Enrolment, Vec::new()),
            Usage::Tls(hosts) => (Purpose::Tls { names: Vec::new() }, general_names(hosts)?),
        };
        let mut names = installed.as_ref().and_then(encoded_names).unwrap_or_default();
        for host in hosts {
            if !names.contains(&host) {
                names.push(host);
            }
        }
        let mut extensions = purpose.extensions(&key.identifier(), None)?;
        extensions.extend((!names.is_empty()).then(|| alternative_names(&names)));
        let extensions = der::set_of(vec![der::sequence(&extensions)]);
        let info = der::sequence(&[
            der::unsigned(&[0]),
            installed.map_or_else(|| self.subject(), |one| one.subject().as_raw().to_vec()),
            key.public_key_info()?,
            der::element(0xa0, &der::sequence(&[der::oid(EXTENSION_REQUEST), extensions])),
        ]);
        Request::parse(key.signed(info)?).ok_or(CryptoError::Key)
    }

    /// Returns a privilege that `request` asks for, and that this profile does not grant.
    pub fn excess(&self, request: &Request) -> Option<String> {
        let (_, parsed) = X509CertificationRequest::from_der(&request.der).ok()?;
        let (role, hosts) = match &self.usage {
            Usage::Enrolment(role) => (Some(role.as_str()), &[][..]),
            Usage::Tls(hosts) => (None, &hosts[..]),
        };
        let subject = &parsed.certification_request_info.subject;
        for unit in subject.iter_organizational_unit() {
            match unit.as_str() {
                Ok(unit) if ROLES.contains(&unit) && role.is_some_and(|own| own != unit) => {
                    return Some(format!("the role OU={unit}"));
                }
                Ok(_) => {}
                Err(_) => return Some("an OU that is not UTF-8".to_owned()),
            }
        }
        parsed
            .requested_extensions()?
            .find_map(|extension| match extension {
                ParsedExtension::BasicConstraints(constraints) if constraints.ca => {
                    Some("CA:TRUE".to_owned())
                }
                ParsedExtension::SubjectAlternativeName(names) => {
                    let other = names
                        .general_names
                        .iter()
                        .find(|name| is_other_host(name, hosts))?;
                    Some(format!("the host {}", other.to_string().escape_debug()))
                }
                _ => None,
            })
    }

    /// Has the CA in the folder `ca` issue the certificate, as PEM.
    pub fn issue(&self, ca: &Path, request: &Request, now: SystemTime) -> Result<String, CryptoError> {
        let ca = Authority::open(ca, &SubjectSpec::default(), now)?;
        ca.certify_key(&self.subject(), &request.key_info, &self.purpose())
    }

    /// Returns the property that `certificate` lacks for this use at `now`. `ca` is its issuer.
    pub fn check(&self, certificate: &Certificate, ca: &Certificate, now: SystemTime) -> Result<(), String> {
        let date = |time| Timestamp::try_from(time).unwrap_or(Timestamp::MAX);
        if now < certificate.valid_from() {
            return Err(format!(
                "it is not valid before {}",
                date(certificate.valid_from())
            ));
        }
        if certificate.expires_at() < now {
            return Err(format!("it expired on {}", date(certificate.expires_at())));
        }
        if certificate.is_ca() {
            return Err("it is a CA certificate, but needs the basicConstraints CA:FALSE".to_owned());
        }
        let (_, parsed) = X509Certificate::from_der(certificate.der()).map_err(|error| error.to_string())?;
        let key_usage = parsed.key_usage().map_err(|error| error.to_string())?;
        if key_usage.is_some_and(|usage| !usage.value.digital_signature()) {
            return Err("its keyUsage lacks digitalSignature".to_owned());
        }
        match &self.usage {
            Usage::Enrolment(role) if certificate.organizational_units().contains(role) => Ok(()),
            Usage::Enrolment(role) => Err(format!("the subject lacks OU={role}")),
            Usage::Tls(hosts) => {
                check_extended_key_usage(&parsed, !hosts.is_empty())?;
                check_handshake(certificate, ca, hosts, now)
            }
        }
    }

    fn subject(&self) -> Vec<u8> {
        let unit = match &self.usage {
            Usage::Enrolment(role) => role.as_str(),
            Usage::Tls(_) => "",
        };
        Name::default()
            .with(Attribute::Organization, &[&self.domain])
            .with(Attribute::OrganizationalUnit, &[unit])
            .with(Attribute::CommonName, &[&self.name])
            .encode()
    }

    fn purpose(&self) -> Purpose {
        match &self.usage {
            Usage::Enrolment(_) => Purpose::Enrolment,
            Usage::Tls(hosts) => Purpose::Tls { names: hosts.clone() },
        }
    }
}

/// Returns the elements of the subjectAltName extension, of whichever type.
fn encoded_names(certificate: &X509Certificate<'_>) -> Option<Vec<Vec<u8>>> {
    let extension = certificate
        .get_extension_unique(&OID_X509_EXT_SUBJECT_ALT_NAME)
        .ok()??;
    let mut names = Reader::new(extension.value).sequence()?;
    Some(std::iter::from_fn(|| names.element().map(<[u8]>::to_vec)).collect())
}

fn is_other_host(name: &GeneralName<'_>, hosts: &[String]) -> bool {
    let is_same = |host: &String| match (name, host.parse()) {
        (GeneralName::DNSName(name), _) => name.eq_ignore_ascii_case(host),
        (GeneralName::IPAddress(bytes), Ok(IpAddr::V4(own))) => **bytes == own.octets(),
        (GeneralName::IPAddress(bytes), Ok(IpAddr::V6(own))) => **bytes == own.octets(),
        _ => false,
    };
    matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_)) && !hosts.iter().any(is_same)
}

/// A server also needs `clientAuth`, because it connects to other nodes with the same certificate.
fn check_extended_key_usage(certificate: &X509Certificate<'_>, is_server: bool) -> Result<(), String> {
    let usage = certificate.extended_key_usage();
    match usage.map_err(|error| error.to_string())? {
        Some(usage) if is_server && !usage.value.server_auth => {
            Err("its extendedKeyUsage lacks serverAuth".to_owned())
        }
        Some(usage) if !usage.value.client_auth => Err("its extendedKeyUsage lacks clientAuth".to_owned()),
        _ => Ok(()),
    }
}

fn check_handshake(
    certificate: &Certificate,
    ca: &Certificate,
    hosts: &[String],
    now: SystemTime,
) -> Result<(), String> {
    let der = CertificateDer::from(&certificate.der()[..]);
    if let Some(host) = hosts.iter().find(|host| !holds_for(&der, host)) {
        return Err(format!(
            "its subjectAltName lacks {host} (OpenSSL drops it without -copy_extensions copy)"
        ));
    }
    let now = UnixTime::since_unix_epoch(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
    Authorities::new(&[CertificateDer::from(&ca.der()[..])])
        .check_client(&der, &[], now)
        .map_err(|error| certificate_fault(&error))
}
