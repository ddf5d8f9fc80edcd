//! One-line descriptions of certificates and revocation lists.

use std::time::SystemTime;

use identity::Certificate;
use jiff::Timestamp;
use prost::Message as _;
use protos::wire::msp::SerializedIdentity;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _};

use super::facts::{fingerprint, plain};

/// Returns the subject, serial number and expiry date of the first certificate in `pem`.
pub fn line(pem: &[u8]) -> String {
    match Certificate::from_pem(pem) {
        Ok(certificate) => describe(&certificate),
        Err(_) => format!("no certificate: {}", fingerprint(pem)),
    }
}

/// Describes a certificate in a config. The fingerprint covers the key and all other fields.
pub(super) fn entry(pem: &[u8]) -> String {
    let start = Certificate::from_pem(pem).map(|one| format!(", valid from {}", day(one.valid_from())));
    format!("{}{} {}", line(pem), start.unwrap_or_default(), file_summary(pem))
}

/// Returns the fingerprint of a file and, if it has several PEM blocks, their labels. A block may be a private key, so
/// its content is never shown.
pub(super) fn file_summary(file: &[u8]) -> String {
    let blocks = pem::parse_many(file).unwrap_or_default();
    let labels: Vec<_> = blocks.iter().map(|block| plain(block.tag())).collect();
    match labels.len() {
        0 | 1 => format!("({})", fingerprint(file)),
        _ => format!("({}; contains {})", fingerprint(file), labels.join(", ")),
    }
}

/// Returns the common name and serial number, which identify a certificate described elsewhere.
pub fn name(pem: &[u8]) -> String {
    match Certificate::from_pem(pem) {
        Ok(certificate) => {
            let serial = hex::encode(certificate.serial());
            format!("CN={}, serial {serial}", plain(certificate.common_name()))
        }
        Err(_) => line(pem),
    }
}

fn describe(certificate: &Certificate) -> String {
    let serial = hex::encode(certificate.serial());
    let (subject, expiry) = (plain(certificate.subject()), day(certificate.expires_at()));
    format!("{subject}, serial {serial}, expires {expiry}")
}

/// Returns the MSP id and certificate of a `msp.SerializedIdentity`.
pub fn identity(serialized: &[u8]) -> String {
    match SerializedIdentity::decode(serialized) {
        Ok(identity) => format!("{}: {}", plain(&identity.mspid), entry(&identity.id_bytes)),
        Err(_) => format!("invalid identity: {}", fingerprint(serialized)),
    }
}

/// Formats the UTC date of `time`, such as `2036-11-18`.
pub fn day(time: SystemTime) -> String {
    Timestamp::try_from(time).map_or_else(
        |_| "in the far future".to_owned(),
        |time| time.strftime("%Y-%m-%d").to_string(),
    )
}

/// Returns the issuer, date and serial numbers of a revocation list (PEM or DER).
pub fn revocation_list(list: &[u8]) -> String {
    let block = pem::parse(list).ok();
    let der = block.as_ref().map_or(list, pem::Pem::contents);
    let Ok((_, list)) = CertificateRevocationList::from_der(der) else {
        return format!("invalid revocation list: {}", fingerprint(list));
    };
    let serials: Vec<_> = list
        .iter_revoked_certificates()
        .map(|entry| hex::encode(entry.raw_serial()))
        .collect();
    format!(
        "by {}, revokes {}: {}",
        plain(&list.issuer().to_string()),
        serials.len(),
        serials.join(", ")
    )
}
