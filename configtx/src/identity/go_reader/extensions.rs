//! The extensions that Go parses, and the conditions under which it rejects them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{GoFault, bits, flag, identifier, uri};
use crate::identity::der::{INTEGER, OCTET_STRING, Reader};

/// Tags of the name types in name lists.
const EMAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const URI: u8 = 0x86;
const ADDRESS: u8 = 0x87;

/// How Go treats a critical extension.
enum Critical {
    Allowed,
    Refused,
    /// Understood since Go 1.24.
    New,
}

struct KnownExtension {
    /// The DER content bytes of the object identifier.
    id: &'static [u8],
    name: &'static str,
    critical: Critical,
    read: fn(Reader<'_>) -> Option<()>,
}

const fn known(
    id: &'static [u8],
    name: &'static str,
    critical: Critical,
    read: fn(Reader<'_>) -> Option<()>,
) -> KnownExtension {
    KnownExtension {
        id,
        name,
        critical,
        read,
    }
}

/// Go refuses a certificate if any of these is malformed, critical or not.
const KNOWN: [KnownExtension; 13] = [
    known(
        &[0x55, 0x1d, 14],
        "subjectKeyIdentifier",
        Critical::Refused,
        key_id,
    ),
    known(&[0x55, 0x1d, 15], "keyUsage", Critical::Allowed, key_usage),
    known(&[0x55, 0x1d, 17], "subjectAltName", Critical::Allowed, names),
    known(
        &[0x55, 0x1d, 19],
        "basicConstraints",
        Critical::Allowed,
        constraints,
    ),
    known(
        &[0x55, 0x1d, 30],
        "nameConstraints",
        Critical::Allowed,
        name_constraints,
    ),
    known(
        &[0x55, 0x1d, 31],
        "cRLDistributionPoints",
        Critical::Allowed,
        list_points,
    ),
    known(
        &[0x55, 0x1d, 32],
        "certificatePolicies",
        Critical::Allowed,
        policies,
    ),
    known(&[0x55, 0x1d, 33], "policyMappings", Critical::New, mappings),
    known(
        &[0x55, 0x1d, 35],
        "authorityKeyIdentifier",
        Critical::Refused,
        issuer_key,
    ),
    known(
        &[0x55, 0x1d, 36],
        "policyConstraints",
        Critical::New,
        policy_constraints,
    ),
    known(
        &[0x55, 0x1d, 37],
        "extKeyUsage",
        Critical::Allowed,
        extended_usage,
    ),
    known(&[0x55, 0x1d, 54], "inhibitAnyPolicy", Critical::New, inhibit),
    known(
        &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x01, 0x01],
        "authorityInfoAccess",
        Critical::Refused,
        access,
    ),
];

/// Checks the extension with this identifier. Extensions that Go does not parse are accepted.
pub(super) fn check(id: &[u8], is_critical: bool, value: &[u8]) -> Result<(), GoFault> {
    let Some(known) = KNOWN.iter().find(|known| known.id == id) else {
        return Ok(());
    };
    match known.critical {
        Critical::Refused if is_critical => return Err(GoFault::Critical(known.name)),
        Critical::New if is_critical => return Err(GoFault::CriticalAndNew(known.name)),
        _ => {}
    }
    (known.read)(Reader::new(value)).ok_or(GoFault::Form(known.name))
}

fn key_id(mut value: Reader<'_>) -> Option<()> {
    value.read(OCTET_STRING).map(drop)
}

fn key_usage(mut value: Reader<'_>) -> Option<()> {
    bits(&mut value)
}

fn names(mut value: Reader<'_>) -> Option<()> {
    each(value.sequence()?, |list| {
        let (kind, name) = list.any()?;
        let is_read = match kind {
            EMAIL | DNS => name.is_ascii(),
            URI => std::str::from_utf8(name).is_ok_and(uri::reads),
            ADDRESS => matches!(name.len(), 4 | 16),
            _ => true,
        };
        is_read.then_some(())
    })
}

fn constraints(mut value: Reader<'_>) -> Option<()> {
    let mut fields = value.sequence()?;
    flag(&mut fields)?;
    optional_number(&mut fields, INTEGER)
}

fn name_constraints(mut value: Reader<'_>) -> Option<()> {
    let mut fields = value.sequence()?;
    let [permitted, excluded] = [0xa0, 0xa1].map(|tag| fields.read_optional(tag).unwrap_or_default());
    let is_whole = value.is_empty() && fields.is_empty();
    (is_whole && !(permitted.is_empty() && excluded.is_empty())).then_some(())?;
    each(Reader::new(permitted), subtree)?;
    each(Reader::new(excluded), subtree)
}

fn subtree(list: &mut Reader<'_>) -> Option<()> {
    let (kind, name) = list.sequence()?.any()?;
    let text = std::str::from_utf8(name).unwrap_or_default();
    let is_read = match kind {
        EMAIL if text.contains('@') => uri::is_mailbox(text),
        URI if text.parse::<IpAddr>().is_ok() => false,
        EMAIL | DNS | URI => name.is_ascii() && uri::is_domain(text.strip_prefix('.').unwrap_or(text)),
        ADDRESS => matches!(name.len(), 8 | 32),
        _ => true,
    };
    is_read.then_some(())
}

fn list_points(mut value: Reader<'_>) -> Option<()> {
    const NAME: u8 = 0xa0;
    /// The other form, a name relative to the issuer, is not supported.
    const FULL_NAME: u8 = 0xa0;
    each(value.sequence()?, |list| {
        let mut point = list.sequence()?;
        match point.read_optional(NAME) {
            Some(name) => Reader::new(name).read(FULL_NAME).map(drop),
            None => Some(()),
        }
    })
}

fn policies(mut value: Reader<'_>) -> Option<()> {
    let mut seen = BTreeSet::new();
    each(value.sequence()?, |list| {
        seen.insert(identifier(&mut list.sequence()?)?).then_some(())
    })
}

fn mappings(mut value: Reader<'_>) -> Option<()> {
    each(value.sequence()?, |list| {
        let mut mapping = list.sequence()?;
        identifier(&mut mapping)?;
        identifier(&mut mapping).map(drop)
    })
}

fn issuer_key(mut value: Reader<'_>) -> Option<()> {
    value.sequence().map(drop)
}

fn policy_constraints(mut value: Reader<'_>) -> Option<()> {
    let mut fields = value.sequence()?;
    optional_number(&mut fields, 0x80)?;
    optional_number(&mut fields, 0x81)
}

fn extended_usage(mut value: Reader<'_>) -> Option<()> {
    each(value.sequence()?, |list| identifier(list).map(drop))
}

fn inhibit(mut value: Reader<'_>) -> Option<()> {
    (!value.is_empty()).then_some(())?;
    optional_number(&mut value, INTEGER)?;
    value.is_empty().then_some(())
}

fn access(mut value: Reader<'_>) -> Option<()> {
    each(value.sequence()?, |list| {
        identifier(&mut list.sequence()?).map(drop)
    })
}

fn each<'a>(mut list: Reader<'a>, mut read: impl FnMut(&mut Reader<'a>) -> Option<()>) -> Option<()> {
    while !list.is_empty() {
        read(&mut list)?;
    }
    Some(())
}

/// Reads an optional integer with this tag. The integer must be non-negative, minimally encoded and at most seven bytes
/// long.
fn optional_number(reader: &mut Reader<'_>, tag: u8) -> Option<()> {
    let is_read = match reader.read_optional(tag) {
        None => true,
        Some([0, next, ..]) if next & 0x80 == 0 => false,
        Some(content) => content.first().is_some_and(|first| first & 0x80 == 0) && content.len() < 8,
    };
    is_read.then_some(())
}
