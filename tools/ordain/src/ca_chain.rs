//! Builds chains of CAs from certificates in any order.

use std::path::Path;
use std::sync::Arc;

use configtx::identity::Certificate;

use crate::{Failure, files};

const PEM_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const PEM_END: &str = "-----END CERTIFICATE-----";
/// Longer than any real hierarchy. It also ends a cycle of CAs that have signed each other.
const CHAIN_MAX: usize = 8;

/// Returns the PEM blocks in `text` that are labelled as certificates. A truncated block extends to the end.
pub(crate) fn blocks(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive(PEM_END)
        .filter_map(|part| Some(&part[part.find(PEM_BEGIN)?..]))
}

/// Reads all certificates in a PEM or DER file.
pub(crate) fn read(path: &Path) -> Result<Vec<Arc<Certificate>>, Failure> {
    let text = Certificate::pem_text(&files::read(path)?).unwrap_or_default();
    let found: Result<Vec<_>, _> = blocks(&text)
        .map(|pem| Certificate::from_pem(pem.as_bytes()).map(Arc::new))
        .collect();
    found.map_err(|error| Failure::new(format!("{}: {error}", path.display())))
}

/// Returns the CAs of `leaf`, from its issuer to the root. Earlier entries of `cas` take precedence.
pub(crate) fn issuers(
    cas: &[Arc<Certificate>],
    leaf: &Certificate,
) -> Result<Vec<Arc<Certificate>>, Failure> {
    let (mut chain, mut last) = (Vec::new(), leaf);
    while chain.len() < CHAIN_MAX
        && let Some(ca) = cas.iter().find(|ca| last.is_signed_by(ca))
    {
        chain.push(Arc::clone(ca));
        if ca.is_signed_by(ca) {
            return Ok(chain);
        }
        last = ca.as_ref();
    }
    Err(Failure::new(format!(
        "the certificate of the CA {} is missing",
        last.issuer()
    )))
}

/// Returns the only issuing CA in `cas`, followed by its issuers. Issuers in `known` take precedence.
pub(crate) fn single(
    cas: &[Arc<Certificate>],
    known: &[Arc<Certificate>],
) -> Result<Vec<Arc<Certificate>>, Failure> {
    let is_parent = |ca: &Certificate| {
        cas.iter()
            .any(|other| other.public_key() != ca.public_key() && other.is_signed_by(ca))
    };
    let mut issuing: Vec<_> = cas
        .iter()
        .filter(|ca| ca.may_issue() && !is_parent(ca))
        .cloned()
        .collect();
    issuing.dedup_by(|one, other| one.public_key() == other.public_key());
    let [ca] = &issuing[..] else {
        return Err(Failure::new(format!(
            "expected one issuing CA, found {}",
            issuing.len()
        )));
    };
    if !ca.is_signed_by(ca) {
        let parents = issuers(&[known, cas].concat(), ca)?;
        issuing.extend(parents);
    }
    Ok(issuing)
}
