//! The extensions that Go parses, and the conditions under which it rejects them.

use std::collections::BTreeSet;

use x509_parser::asn1_rs::{Oid, Tag};
use x509_parser::extensions::{
    BasicConstraints, CRLDistributionPoints, ExtendedKeyUsage, GeneralName, GeneralSubtree, InhibitAnyPolicy,
    KeyIdentifier, KeyUsage, NameConstraints, ParsedExtension as Parsed, PolicyConstraints,
    PolicyInformation, PolicyMapping, PolicyMappings, SubjectAlternativeName, X509Extension,
};

use super::{GoFault, RawExtension, each, flag, identifier, is_minimal, long_identifier, right_aligned, uri};
use crate::der::{BIT_STRING, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, Reader};

const URI: u8 = 0x86;
/// Stands in for an absent limit.
const NO_LIMIT: &[u8] = &i64::MAX.to_be_bytes();

type Parse = fn(Reader<'_>) -> Option<Parsed<'_>>;

/// Returns the name of an extension that Go parses, whether it may be critical, and its parser.
fn known(id: &Oid<'_>) -> Option<(&'static str, bool, Parse)> {
    Some(match id.as_bytes() {
        [0x55, 0x1d, 14] => ("subjectKeyIdentifier", false, key_id),
        [0x55, 0x1d, 15] => ("keyUsage", true, key_usage),
        [0x55, 0x1d, 17] => ("subjectAltName", true, names),
        [0x55, 0x1d, 19] => ("basicConstraints", true, constraints),
        [0x55, 0x1d, 30] => ("nameConstraints", true, name_constraints),
        [0x55, 0x1d, 31] => ("cRLDistributionPoints", true, list_points),
        [0x55, 0x1d, 32] => ("certificatePolicies", true, policies),
        [0x55, 0x1d, 33] => ("policyMappings", true, mappings),
        [0x55, 0x1d, 35] => ("authorityKeyIdentifier", false, issuer_key),
        [0x55, 0x1d, 36] => ("policyConstraints", true, policy_constraints),
        [0x55, 0x1d, 37] => ("extKeyUsage", true, extended_usage),
        [0x55, 0x1d, 54] => ("inhibitAnyPolicy", true, inhibit),
        [0x2b, 6, 1, 5, 5, 7, 1, 1] => ("authorityInfoAccess", false, access),
        _ => return None,
    })
}

/// Returns `None` for an extension whose value Go never reads.
pub fn name(id: &Oid<'_>) -> Option<&'static str> {
    known(id).map(|(name, ..)| name)
}

/// Go rejects a certificate if a known extension is malformed, critical or not.
pub(super) fn parse(raw: RawExtension<'_>) -> Result<X509Extension<'_>, GoFault> {
    let parsed = match known(&raw.id) {
        None => Parsed::Unparsed,
        Some((name, false, _)) if raw.is_critical => return Err(GoFault::Critical(name)),
        Some((name, _, parse)) => parse(Reader::new(raw.value)).ok_or(GoFault::Form(name))?,
    };
    Ok(X509Extension::new(raw.id, raw.is_critical, raw.value, parsed))
}

fn key_id(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    Some(Parsed::SubjectKeyIdentifier(KeyIdentifier(
        value.read(OCTET_STRING)?,
    )))
}

fn key_usage(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    let bits = value
        .read(BIT_STRING)
        .filter(|bits| right_aligned(bits).is_some())?;
    let byte = |index: usize| bits.get(index).map_or(0, |byte| byte.reverse_bits());
    // Nine usages are defined.
    let flags = u16::from_le_bytes([byte(1), byte(2) & 1]);
    Some(Parsed::KeyUsage(KeyUsage { flags }))
}

fn general_name<'a>(list: &mut Reader<'a>) -> Option<GeneralName<'a>> {
    let (kind, name) = list.any()?;
    let text = || std::str::from_utf8(name).ok();
    Some(match kind {
        0x81 => GeneralName::RFC822Name(text()?),
        0x82 => GeneralName::DNSName(text()?),
        URI => GeneralName::URI(text()?),
        0x87 => GeneralName::IPAddress(name),
        // Go reads no other type, so all count as `otherName`.
        _ => GeneralName::Invalid(Tag(0), name),
    })
}

fn names(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    let general_names = each(value.sequence()?, |list| {
        general_name(list).filter(|name| !matches!(name, GeneralName::URI(text) if !uri::reads(text)))
    })?;
    Some(Parsed::SubjectAlternativeName(SubjectAlternativeName {
        general_names,
    }))
}

fn constraints(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    let mut fields = value.sequence()?;
    let ca = flag(&mut fields)?;
    let length = number(fields.read_or(INTEGER, NO_LIMIT)?)?;
    (length >= 0).then_some(Parsed::BasicConstraints(BasicConstraints {
        ca,
        path_len_constraint: limit(length),
    }))
}

fn name_constraints(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    let mut fields = value.sequence()?;
    let [permitted, excluded] = [0xa0, 0xa1].map(|tag| {
        each(
            Reader::new(fields.read_optional(tag).unwrap_or_default()),
            subtree,
        )
    });
    (value.is_empty() && fields.is_empty()).then_some(Parsed::NameConstraints(NameConstraints {
        permitted_subtrees: Some(permitted?),
        excluded_subtrees: Some(excluded?),
    }))
}

fn subtree<'a>(list: &mut Reader<'a>) -> Option<GeneralSubtree<'a>> {
    match general_name(&mut list.sequence()?)? {
        GeneralName::RFC822Name(text) if text.contains('@') && !uri::is_mailbox(text) => None,
        GeneralName::RFC822Name(".") | GeneralName::DNSName(".") | GeneralName::URI(".") => None,
        base => Some(GeneralSubtree { base }),
    }
}

fn list_points(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    const NAME: u8 = 0xa0;
    /// The other form, a name relative to the issuer, is not supported.
    const FULL_NAME: u8 = 0xa0;
    each(value.sequence()?, |list| {
        let name = list.sequence()?.read_or(NAME, &[FULL_NAME, 0])?;
        let mut names = Reader::new(Reader::new(name).read(FULL_NAME)?);
        while names.read_optional(URI).is_some() {}
        names.read_or(URI, &[])
    })?;
    Some(Parsed::CRLDistributionPoints(CRLDistributionPoints {
        points: Vec::new(),
    }))
}

fn policies(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    let mut seen = BTreeSet::new();
    let policies = each(value.sequence()?, |list| {
        let policy_id = long_identifier(&mut list.sequence()?)?;
        seen.insert(policy_id.as_bytes().to_vec())
            .then_some(PolicyInformation {
                policy_id,
                policy_qualifiers: None,
            })
    });
    policies.map(Parsed::CertificatePolicies)
}

fn mappings(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    let mappings = each(value.sequence()?, |list| {
        let mut mapping = list.sequence()?;
        let mut policy = || Some(Oid::new(mapping.read(OBJECT_IDENTIFIER)?.into()));
        Some(PolicyMapping::new(policy()?, policy()?))
    })?;
    Some(Parsed::PolicyMappings(PolicyMappings { mappings }))
}

fn issuer_key(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    value.sequence()?.read_or(0x80, &[]).map(|_| Parsed::Unparsed)
}

fn policy_constraints(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    let mut fields = value.sequence()?;
    let [explicit, mapping] = [0x80, 0x81].map(|tag| number(fields.read_or(tag, NO_LIMIT)?));
    Some(Parsed::PolicyConstraints(PolicyConstraints {
        require_explicit_policy: limit(explicit?),
        inhibit_policy_mapping: limit(mapping?),
    }))
}

fn extended_usage(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    let usages = each(value.sequence()?, identifier)?;
    let has = |id: &[u8]| usages.iter().any(|usage| usage.as_bytes() == id);
    Some(Parsed::ExtendedKeyUsage(ExtendedKeyUsage {
        any: has(&[0x55, 0x1d, 37, 0]),
        server_auth: has(&[0x2b, 6, 1, 5, 5, 7, 3, 1]),
        client_auth: has(&[0x2b, 6, 1, 5, 5, 7, 3, 2]),
        code_signing: false,
        email_protection: false,
        time_stamping: false,
        ocsp_signing: false,
        other: usages,
    }))
}

fn inhibit(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    let skip_certs = limit(number(value.read(INTEGER)?)?).unwrap_or(u32::MAX);
    Some(Parsed::InhibitAnyPolicy(InhibitAnyPolicy { skip_certs }))
}

fn access(mut value: Reader<'_>) -> Option<Parsed<'_>> {
    each(value.sequence()?, |list| {
        let mut entry = list.sequence()?;
        identifier(&mut entry)?;
        entry.read_or(URI, &[])
    })
    .map(|_| Parsed::Unparsed)
}

/// Decodes the content of an INTEGER.
fn number(content: &[u8]) -> Option<i64> {
    let sign = -i64::from(content.first()? >> 7);
    (is_minimal(content) && content.len() <= 8).then(|| {
        content
            .iter()
            .fold(sign, |high, byte| high << 8 | i64::from(*byte))
    })
}

/// A negative or very large number of certificates limits no chain.
fn limit(certificates: i64) -> Option<u32> {
    certificates.try_into().ok()
}
