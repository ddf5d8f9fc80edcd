//! A certificate authority of an organisation.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use identity::Certificate;
use protos::der::{INTEGER, OBJECT_IDENTIFIER};
use x509_parser::prelude::{FromDer as _, ParsedExtension, X509Certificate, X509Extension};

use super::certificate::{
    Attribute, Issuer, Name, Purpose, Subject, Validity, authority_key_identifier, certify, extensions,
    issue, new_serial, time, to_system_time,
};
use super::key::{KeyType, PrivateKey};
use super::revocation::authority_key_id;
use super::{CryptoError, SubjectSpec, der};

pub(super) const KEY_ENDING: &str = "_sk";
const NO_CERTIFICATE: &str = "the file contains no PEM certificate; convert a DER certificate with openssl x509 -inform DER -in OLD -out NEW";

/// TLS always uses P-256, regardless of the signing key type: clients based on `BoringSSL`, such as gRPC for Python, do
/// not accept Ed25519 certificates.
pub(super) const TLS_KEY: KeyType = KeyType::P256;

/// A key and its certificate, in PEM.
pub(super) struct KeyAndCertificate {
    pub(super) key: String,
    pub(super) certificate: String,
}

pub(super) struct Authority {
    /// The subject attributes shared by all certificates that this CA issues.
    subject: SubjectSpec,
    /// The CA's own subject, in DER.
    name: Vec<u8>,
    key: PrivateKey,
    /// Subject key identifier.
    identifier: Vec<u8>,
    /// The CA's certificate, in PEM.
    certificate: String,
    /// Validity period of issued certificates.
    validity: Validity,
    /// Expiry time of the CA's own certificate.
    pub(super) expires_at: SystemTime,
}

impl Authority {
    /// Creates the key and the self-signed certificate `common_name` for a CA of `domain`.
    pub(super) fn create(
        common_name: &str,
        domain: &str,
        subject: &SubjectSpec,
        kind: KeyType,
        now: SystemTime,
    ) -> Result<Self, CryptoError> {
        let validity = Validity::starting(now);
        let key = PrivateKey::generate(kind)?;
        let name = base_name(subject)
            .with(Attribute::Organization, &[domain])
            .with(Attribute::OrganizationalUnit, &[&subject.organizational_unit])
            .with(Attribute::CommonName, &[common_name])
            .encode();
        let identifier = key.identifier().to_vec();
        let issuer = Issuer {
            name: &name,
            key: &key,
            identifier: &identifier,
        };
        let certificate = issue(&issuer, &name, &key, &Purpose::Authority, validity)?;
        Ok(Self {
            subject: subject.clone(),
            name,
            key,
            identifier,
            certificate,
            validity,
            expires_at: validity.not_after,
        })
    }

    /// Reads the CA in `folder`: the first file ending in `.pem`, and its key from a file ending in `_sk`.
    ///
    /// The CA's name and identifier are read from its certificate; `subject` applies to the certificates that the CA
    /// issues.
    pub(super) fn open(folder: &Path, subject: &SubjectSpec, now: SystemTime) -> Result<Self, CryptoError> {
        let key_paths = find(folder, KEY_ENDING)?;
        let certificate_path = find(folder, ".pem")?.remove(0);
        let certificate = read(&certificate_path)?;
        let unfit = |path: &Path, reason| CryptoError::Authority {
            path: path.to_owned(),
            reason,
        };
        let der = pem::parse(&certificate).map_err(|_| unfit(&certificate_path, NO_CERTIFICATE))?;
        let (_, parsed) = X509Certificate::from_der(der.contents())
            .map_err(|_| unfit(&certificate_path, "not a valid X.509 certificate"))?;
        let matching_key = |path: &PathBuf| {
            let key = private_key(&read(path)?).map_err(|reason| unfit(path, reason))?;
            if parsed.public_key().raw != key.public_key_info()? {
                return Err(unfit(
                    &certificate_path,
                    "the certificate does not match the key in the same directory",
                ));
            }
            Ok(key)
        };
        let key = key_paths[1..]
            .iter()
            .fold(matching_key(&key_paths[0]), |found, path| {
                found.or_else(|_| matching_key(path))
            })?;
        let identifier = subject_key_identifier(&parsed).ok_or_else(|| {
            unfit(
                &certificate_path,
                "not a CA certificate: it has no subject key identifier",
            )
        })?;
        Ok(Self {
            subject: subject.clone(),
            name: parsed.subject().as_raw().to_vec(),
            identifier,
            key,
            // An MSP validates a chain at the start of the certificate's validity, so the CA must be valid by then.
            validity: Validity::starting(now).since(to_system_time(parsed.validity().not_before)),
            expires_at: to_system_time(parsed.validity().not_after),
            certificate,
        })
    }

    pub(super) fn certificate(&self) -> &str {
        &self.certificate
    }

    pub(super) fn key_pem(&self) -> String {
        self.key.pem()
    }

    /// Issues a certificate for signing messages. `role` becomes an organizational unit.
    pub(super) fn enrol(
        &self,
        common_name: &str,
        role: Option<&str>,
        kind: KeyType,
    ) -> Result<KeyAndCertificate, CryptoError> {
        self.issue(common_name, role, kind, &Purpose::Enrolment)
    }

    /// Issues a TLS certificate for a server with these `names`, also usable as a client.
    pub(super) fn issue_tls(
        &self,
        common_name: &str,
        names: &[String],
    ) -> Result<KeyAndCertificate, CryptoError> {
        let purpose = Purpose::Tls {
            names: names.to_vec(),
        };
        self.issue(common_name, None, TLS_KEY, &purpose)
    }

    /// Whether this CA issued `certificate`. Compares the issuer name and key identifier, but does not verify the
    /// signature.
    pub(super) fn has_issued(&self, certificate: &X509Certificate<'_>) -> bool {
        let named = authority_key_id(certificate.extensions());
        certificate.issuer().as_raw() == self.name && named.is_none_or(|named| named == self.identifier)
    }

    /// Issues a certificate like `old` for `new_key`, or else for the old key. Also returns its expiry date.
    pub(super) fn renew(
        &self,
        old: &X509Certificate<'_>,
        new_key: Option<&PrivateKey>,
    ) -> Result<(String, SystemTime), CryptoError> {
        // Revocation lists name serial numbers, and must cover every version of a user's certificate.
        let is_enrolment = matches!(old.extended_key_usage(), Ok(None));
        let serial = if is_enrolment && new_key.is_none() && self.has_issued(old) {
            der::element(INTEGER, old.raw_serial())
        } else {
            new_serial()
        };
        self.reissue(old, new_key, serial, self.validity.until(self.expires_at))
    }

    /// Like [`renew`](Self::renew), with the given DER serial number and validity period.
    pub(super) fn reissue(
        &self,
        old: &X509Certificate<'_>,
        new_key: Option<&PrivateKey>,
        serial: Vec<u8>,
        validity: Validity,
    ) -> Result<(String, SystemTime), CryptoError> {
        let extension = |extension: &X509Extension<'_>| {
            let mut parts = vec![der::element(OBJECT_IDENTIFIER, extension.oid.as_bytes())];
            if extension.critical {
                parts.push(der::yes());
            }
            parts.push(match (extension.parsed_extension(), new_key) {
                (ParsedExtension::SubjectKeyIdentifier(_), Some(key)) => {
                    der::octets(&der::octets(&key.identifier()))
                }
                (ParsedExtension::AuthorityKeyIdentifier(_), _) if !self.has_issued(old) => {
                    return authority_key_identifier(&self.identifier);
                }
                _ => der::octets(extension.value),
            });
            der::sequence(&parts)
        };
        let new_key_info = new_key.map(PrivateKey::public_key_info).transpose()?;
        let all: Vec<_> = old.extensions().iter().map(extension).collect();
        let subject = Subject {
            name: old.subject().as_raw(),
            public_key_info: new_key_info.as_deref().unwrap_or(old.public_key().raw),
            extensions: &extensions(&all),
        };
        Ok((
            certify(&self.issuer(), &subject, serial, validity)?,
            validity.not_after,
        ))
    }

    /// Issues a certificate for another CA, given its name and public key in DER.
    pub(super) fn certify_ca(
        &self,
        name: &[u8],
        public_key_info: &[u8],
        identifier: &[u8],
    ) -> Result<String, CryptoError> {
        let mut all = Purpose::Authority.extensions(identifier, None)?;
        all.push(authority_key_identifier(&self.identifier));
        let subject = Subject {
            name,
            public_key_info,
            extensions: &extensions(&all),
        };
        certify(&self.issuer(), &subject, new_serial(), self.validity)
    }

    /// Issues a certificate for a node or user, given its name and public key in DER.
    pub(super) fn certify_key(
        &self,
        name: &[u8],
        public_key_info: &[u8],
        purpose: &Purpose,
    ) -> Result<String, CryptoError> {
        let subject = Subject {
            name,
            public_key_info,
            extensions: &extensions(&purpose.extensions(&[], Some(&self.identifier))?),
        };
        certify(&self.issuer(), &subject, new_serial(), self.validity)
    }

    /// Returns a DER revocation list with one entry.
    pub(super) fn revoke(
        &self,
        certificate: &X509Certificate<'_>,
        now: SystemTime,
    ) -> Result<Vec<u8>, CryptoError> {
        let entry = der::sequence(&[der::element(INTEGER, certificate.raw_serial()), time(now)?]);
        self.key.signed(der::sequence(&[
            der::unsigned(&[1]),
            self.key.signature_algorithm(),
            self.name.clone(),
            time(now)?,
            time(self.validity.not_after)?,
            der::sequence(&[entry]),
            der::element(
                0xa0,
                &der::sequence(&[authority_key_identifier(&self.identifier)]),
            ),
        ]))
    }

    fn issuer(&self) -> Issuer<'_> {
        Issuer {
            name: &self.name,
            key: &self.key,
            identifier: &self.identifier,
        }
    }

    fn issue(
        &self,
        common_name: &str,
        role: Option<&str>,
        kind: KeyType,
        purpose: &Purpose,
    ) -> Result<KeyAndCertificate, CryptoError> {
        let key = PrivateKey::generate(kind)?;
        let units = [
            self.subject.organizational_unit.as_str(),
            role.unwrap_or_default(),
        ];
        let subject = base_name(&self.subject)
            .with(Attribute::OrganizationalUnit, &units)
            .with(Attribute::CommonName, &[common_name])
            .encode();
        Ok(KeyAndCertificate {
            certificate: issue(&self.issuer(), &subject, &key, purpose, self.validity)?,
            key: key.pem(),
        })
    }
}

/// Returns the attributes shared by all subjects in an organisation, in cryptogen's order.
fn base_name(subject: &SubjectSpec) -> Name {
    Name::default()
        .with(Attribute::Country, &[&subject.country])
        .with(Attribute::Province, &[&subject.province])
        .with(Attribute::Locality, &[&subject.locality])
        .with(Attribute::StreetAddress, &[&subject.street_address])
        .with(Attribute::PostalCode, &[&subject.postal_code])
}

fn subject_key_identifier(certificate: &X509Certificate<'_>) -> Option<Vec<u8>> {
    let mut extensions = certificate.extensions().iter();
    extensions.find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(identifier) => Some(identifier.0.to_vec()),
        _ => None,
    })
}

/// Whether the CA in `folder` has signed `certificate`. The CA's key is not needed.
pub(super) fn is_issuer(folder: &Path, certificate: &Certificate) -> bool {
    let pem = find(folder, ".pem").and_then(|files| read(&files[0]));
    pem.is_ok_and(|pem| Certificate::from_pem(pem.as_bytes()).is_ok_and(|ca| certificate.is_signed_by(&ca)))
}

/// Returns the files in `folder` whose names end in `ending`, sorted by name. Fails if there are none.
fn find(folder: &Path, ending: &str) -> Result<Vec<PathBuf>, CryptoError> {
    let entries = std::fs::read_dir(folder).map_err(|source| CryptoError::read(folder, source))?;
    let mut names: Vec<_> = entries
        .flatten()
        .map(|entry| entry.file_name())
        .filter(|name| name.to_string_lossy().ends_with(ending) && folder.join(name).exists())
        .collect();
    names.sort();
    if names.is_empty() {
        return Err(CryptoError::NoFile {
            folder: folder.to_owned(),
            ending: ending.to_owned(),
        });
    }
    Ok(names.iter().map(|name| folder.join(name)).collect())
}

/// Reads a file as text. Invalid UTF-8 is skipped, since PEM is ASCII.
fn read(path: &Path) -> Result<String, CryptoError> {
    let content = input::file::read_text_or_binary(path).map_err(|source| CryptoError::read(path, source))?;
    Ok(String::from_utf8_lossy(&content).into_owned())
}

pub(super) fn private_key(text: &str) -> Result<PrivateKey, &'static str> {
    let blocks = pem::parse_many(text).unwrap_or_default();
    let mut keys = blocks.iter().filter(|block| block.tag().ends_with("PRIVATE KEY"));
    let key = keys.next().ok_or("the file contains no PEM private key")?;
    if key.tag().starts_with("ENCRYPTED") || key.headers().get("Proc-Type").is_some() {
        return Err("the key is encrypted; decrypt it with openssl pkcs8 -topk8 -nocrypt -in OLD -out NEW");
    }
    PrivateKey::from_der(key.contents()).ok_or("the key is neither P-256 nor Ed25519")
}
