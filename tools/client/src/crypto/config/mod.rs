//! `crypto-config.yaml`: the organisations to create (`docs/spec/tools.md` §1.1).
//!
//! As in cryptogen, keys are case-sensitive and unknown ones have no effect, but here they cause a warning. Values on
//! which cryptogen fails half-way (unknown key algorithms, names that lead out of their folder, empty list elements)
//! are refused before anything is created.

mod keys;
mod names;
mod node;
mod values;

use std::path::Path;

use yaml::{Cursor, Document, YamlError};

use super::{CaSpec, KeyType, OrgKind, OrgSpec, SubjectSpec, UserSpec};
use node::NodeEntry;

/// The built-in `crypto-config.yaml`, with an orderer organisation, two peer organisations, and comments.
pub const TEMPLATE: &str = include_str!("template.yaml");
/// Name of the template in error messages.
const TEMPLATE_NAME: &str = "(built-in template)";
/// Maximum node or user count. Each node or user takes about 10 KiB of memory until all are written.
pub const COUNT_MAX: i64 = 100_000;

/// The parsed content of a `crypto-config.yaml` file.
#[derive(Clone, Debug)]
pub struct CryptoConfig {
    /// The organisations in creation order, with peer organisations first.
    pub organisations: Vec<OrgSpec>,
    /// Warnings about keys that have no effect, one line each.
    pub warnings: Vec<String>,
}

impl CryptoConfig {
    /// Reads `file`.
    pub fn read(file: &Path) -> Result<Self, YamlError> {
        let document = yaml::read(file)?;
        let warnings = document.root().map(|root| keys::without_effect(&root));
        Ok(Self {
            organisations: organisations(&document)?,
            warnings: warnings.transpose()?.unwrap_or_default(),
        })
    }
}

/// Reads the organisations in `file`, discarding any warnings.
pub fn read(file: &Path) -> Result<Vec<OrgSpec>, YamlError> {
    organisations(&yaml::read(file)?)
}

/// Returns the organisations in the [built-in template](TEMPLATE).
pub fn template() -> Result<Vec<OrgSpec>, YamlError> {
    organisations(&yaml::parse(Path::new(TEMPLATE_NAME), TEMPLATE)?)
}

fn organisations(document: &Document) -> Result<Vec<OrgSpec>, YamlError> {
    let mut orgs: Vec<OrgSpec> = Vec::new();
    let Some(root) = document.root() else {
        return Ok(orgs);
    };
    for (key, kind) in [("PeerOrgs", OrgKind::Peer), ("OrdererOrgs", OrgKind::Orderer)] {
        for cursor in elements(&root, key)? {
            let org = organisation(&cursor, kind)?;
            if orgs
                .iter()
                .any(|other| other.kind == kind && other.domain == org.domain)
            {
                return Err(cursor.wrong(format!("duplicate organisation with the domain {:?}", org.domain)));
            }
            orgs.push(org);
        }
    }
    Ok(orgs)
}

fn organisation(cursor: &Cursor<'_>, kind: OrgKind) -> Result<OrgSpec, YamlError> {
    text(cursor, "Name")?;
    let domain = text(cursor, "Domain")?;
    if !domain.is_empty() {
        check_file_name(cursor, &domain)?;
    }
    let mut nodes = Vec::new();
    for spec in elements(cursor, "Specs")? {
        nodes.push(NodeEntry::read(&spec)?.node(&domain)?);
    }
    if let Some(template) = cursor.get("Template")? {
        let prefix = match kind {
            OrgKind::Orderer => "orderer",
            OrgKind::Peer => "peer",
        };
        nodes.extend(node::series(&template, prefix, &domain)?);
    }
    Ok(OrgSpec {
        kind,
        node_ous: optional(cursor, "EnableNodeOUs", values::flag)?.unwrap_or(false),
        ca: ca_spec(cursor, &domain)?,
        nodes,
        users: users(cursor, kind, &domain)?,
        // Always P-256, as in cryptogen, regardless of the other key types.
        admin_key: KeyType::P256,
        domain,
    })
}

fn ca_spec(org: &Cursor<'_>, domain: &str) -> Result<CaSpec, YamlError> {
    // cryptogen's defaults.
    let default = SubjectSpec {
        country: "US".into(),
        province: "California".into(),
        locality: "San Francisco".into(),
        ..SubjectSpec::default()
    };
    let Some(cursor) = org.get("CA")? else {
        return Ok(CaSpec {
            subject: default,
            ..OrgSpec::new(OrgKind::Peer, domain, KeyType::P256).ca
        });
    };
    let mut entry = NodeEntry::read(&cursor)?;
    if entry.hostname.is_empty() {
        "ca".clone_into(&mut entry.hostname);
    }
    let common_name = entry.common_name(domain)?;
    let part =
        |key, default: String| text(&cursor, key).map(|text| if text.is_empty() { default } else { text });
    Ok(CaSpec {
        key: entry.key(&format!("the CAs of {domain}"))?,
        common_name,
        subject: SubjectSpec {
            country: part("Country", default.country)?,
            province: part("Province", default.province)?,
            locality: part("Locality", default.locality)?,
            organizational_unit: part("OrganizationalUnit", String::new())?,
            street_address: part("StreetAddress", String::new())?,
            postal_code: part("PostalCode", String::new())?,
        },
    })
}

/// Only peer organisations have users in addition to the administrator.
fn users(org: &Cursor<'_>, kind: OrgKind, domain: &str) -> Result<Vec<UserSpec>, YamlError> {
    let Some(cursor) = org.get("Users")? else {
        return Ok(Vec::new());
    };
    let (count, algorithm) = (count(&cursor)?, cursor.get("PublicKeyAlgorithm")?);
    let numbers = if kind == OrgKind::Peer { 1..count + 1 } else { 1..1 };
    numbers
        .map(|number| {
            let common_name = format!("User{number}@{domain}");
            Ok(UserSpec {
                key: key(algorithm.as_ref(), &common_name)?,
                common_name,
            })
        })
        .collect()
}

/// Returns the key type for `algorithm`. `whose` identifies the key's owner in error messages.
fn key(algorithm: Option<&Cursor<'_>>, whose: &str) -> Result<KeyType, YamlError> {
    let Some(cursor) = algorithm else {
        return Ok(KeyType::P256);
    };
    match values::text(cursor)?.as_str() {
        "" | "ecdsa" => Ok(KeyType::P256),
        "ed25519" => Ok(KeyType::Ed25519),
        other => Err(cursor.wrong(format!(
            "unsupported key type {other:?} for {whose}; use ecdsa or ed25519 (lowercase)"
        ))),
    }
}

/// Reads the `Count` key. Negative counts are treated as 0.
fn count(cursor: &Cursor<'_>) -> Result<i64, YamlError> {
    let Some(count) = cursor.get("Count")? else {
        return Ok(0);
    };
    let number = values::integer(&count)?;
    if number > COUNT_MAX {
        return Err(count.wrong(format!("{number} exceeds the maximum of {COUNT_MAX}")));
    }
    Ok(number.max(0))
}

/// Returns the text of `key`, or an empty string if the key is missing.
fn text(cursor: &Cursor<'_>, key: &str) -> Result<String, YamlError> {
    Ok(optional(cursor, key, values::text)?.unwrap_or_default())
}

fn optional<T>(
    cursor: &Cursor<'_>,
    key: &str,
    read: fn(&Cursor<'_>) -> Result<T, YamlError>,
) -> Result<Option<T>, YamlError> {
    cursor.get(key)?.as_ref().map(read).transpose()
}

/// Returns the elements of the list `key`. Null elements are rejected.
fn elements<'a>(cursor: &Cursor<'a>, key: &str) -> Result<Vec<Cursor<'a>>, YamlError> {
    let Some(list) = cursor.get(key)? else {
        return Ok(Vec::new());
    };
    let elements = list.elements()?;
    match elements.iter().find(|element| element.is_null()) {
        Some(null) => Err(null.wrong("this list element is empty")),
        None => Ok(elements),
    }
}

/// Checks that a domain or common name can be used as a folder or file name.
fn check_file_name(cursor: &Cursor<'_>, name: &str) -> Result<(), YamlError> {
    if matches!(name, "" | "." | "..") || name.contains(['/', '\0']) {
        return Err(cursor.wrong(format!("{name:?} is not a valid directory name")));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
