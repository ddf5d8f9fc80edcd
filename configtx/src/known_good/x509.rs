//! The accepted form of certificates and revocation lists: strict DER with the fields of RFC 5280.

use identity::certificate::{Parts, has_only_text, right_aligned, text};
use identity::ecdsa::Pair;
use identity::go_reader::{self, BOOLEAN, EXTENSIONS, GENERALIZED_TIME, UTC_TIME, VERSION, each};
use identity::revocation::{AUTHORITY_KEY_ID, LIST_EXTENSIONS, RevocationList};
use identity::signature_algorithm::{Hash, SignatureAlgorithm};
use identity::{Certificate, CertificateError, Dialect, KeyAlgorithm, pem};
use protos::der::{BIT_STRING, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, Reader, SEQUENCE};
use x509_parser::asn1_rs::{Any, Tag};
use x509_parser::extensions::{GeneralName, ParsedExtension, X509Extension};

use super::{Rule, require};

/// Bounds the recursion. The fields of RFC 5280 need about half as many levels.
const DEPTH_MAX: usize = 16;

/// Checks a PEM file with a certificate, which its chain may follow.
pub fn check_certificate(file: &[u8]) -> Result<(), Rule> {
    const LABEL: &str = "CERTIFICATE";
    // Checked first, so that a harmless fault of form does not hide a fatal one.
    Certificate::from_pem(file)?.check_releases_agree()?;
    let blocks = pem::plain_blocks(file, LABEL).ok_or(Rule::Pem(LABEL))?;
    blocks
        .iter()
        .try_for_each(|der| check_one(&Certificate::from_der(der)?))
}

/// Checks a PEM file with a root CA of an MSP.
pub fn check_root(file: &[u8]) -> Result<(), Rule> {
    check_certificate(file)?;
    check_self_signed(&Certificate::from_pem(file)?)
}

/// Fabric needs the issuer of an ECDSA signature to normalize it. It does not verify other signatures of roots.
pub(super) fn check_self_signed(root: &Certificate) -> Result<(), Rule> {
    require(
        !root.signature_algorithm().is_ecdsa() || root.is_self_signed_ca(),
        Rule::NotSelfSigned,
    )
}

fn check_one(certificate: &Certificate) -> Result<(), Rule> {
    certificate.check_go_parses()?;
    certificate.check_releases_agree()?;
    let fields = go_reader::read(certificate.raw_tbs()).map_err(CertificateError::Go)?;
    check_signed(certificate.der())?;
    certificate_layout(certificate.raw_tbs(), fields.is_version_3).ok_or(Rule::Der("structure"))?;
    let key = certificate.public_key();
    let is_usable = |dialect| SignatureAlgorithm::Rsa(Hash::Sha256).is_supported(key, dialect);
    require(
        key.algorithm() != KeyAlgorithm::Unknown && Dialect::ALL.into_iter().all(is_usable),
        Rule::Key,
    )?;
    check_key_info(fields.key.raw)?;
    for extension in &fields.extensions {
        if let Some(name) = go_reader::extension_name(&extension.oid) {
            require(is_strict(extension.value), Rule::Der(name))?;
            check_usual(extension, name)?;
        }
    }
    let extensions = certificate.extensions();
    if let Some(constraints) = &extensions.name_constraints {
        require(constraints.are_plain(), Rule::NameConstraint)?;
    }
    require(
        !extensions.policy_rules.is_critical_constraint,
        Rule::CriticalPolicy,
    )?;
    certificate
        .check_legacy_parses()
        .map_err(|error| Rule::rejected((Dialect::Legacy, error)))?;
    // Checked last, because a signer is excused from this rule alone.
    refuse_ml_dsa(certificate.signature_algorithm())
}

fn refuse_ml_dsa(algorithm: SignatureAlgorithm) -> Result<(), Rule> {
    require(
        !matches!(algorithm, SignatureAlgorithm::MlDsa(_)),
        Rule::MlDsaSignature,
    )
}

/// Rejects values that Go tolerates but RFC 5280 does not: malformed URIs, and negative or huge numbers of certificates.
fn check_usual(extension: &X509Extension<'_>, name: &'static str) -> Result<(), Rule> {
    let is_count = |number: &[u8]| matches!(number, [0..0x80, ..]) && number.len() <= 4;
    let is_malformed_uri =
        |name: &GeneralName<'_>| matches!(name, GeneralName::URI(text) if !go_reader::uri::is_plain(text));
    match extension.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(names) => {
            require(!names.general_names.iter().any(is_malformed_uri), Rule::Uri)
        }
        ParsedExtension::PolicyConstraints(_) => {
            let numbers = members(extension.value);
            let are_counts = numbers.iter().all(|(_, number)| is_count(number));
            require(are_counts, Rule::Der(name))
        }
        ParsedExtension::InhibitAnyPolicy(_) => {
            let number = Reader::new(extension.value).read(INTEGER);
            require(number.is_some_and(is_count), Rule::Der(name))
        }
        _ => Ok(()),
    }
}

/// Checks the encoding of a `SubjectPublicKeyInfo`.
pub(super) fn check_key_info(der: &[u8]) -> Result<(), Rule> {
    require(
        is_strict(der) && matches!(members(der)[..], [(SEQUENCE, _), (BIT_STRING, [0, ..])]),
        Rule::Der("public key"),
    )
}

/// Checks a revocation list in PEM or DER. Does not verify its signature.
pub fn check_revocation_list(file: &[u8]) -> Result<(), Rule> {
    const LABEL: &str = "X509 CRL";
    let der = match file {
        [SEQUENCE, ..] => file.to_vec(),
        _ => pem::plain_blocks(file, LABEL)
            .filter(|_| file.starts_with(b"-"))
            .ok_or(Rule::Pem(LABEL))?
            .swap_remove(0),
    };
    let (parts, algorithm) = check_signed(&der)?;
    // The legacy rules ignore such a list, so it could not apply to committed blocks.
    require(!algorithm.is_sha1(), Rule::SignatureAlgorithm)?;
    refuse_ml_dsa(algorithm)?;
    list_layout(&parts).ok_or(Rule::Der("structure"))?;
    require(
        RevocationList::read(file).is_some_and(|list| list.is_unambiguous()),
        Rule::Der("structure"),
    )
}

/// Checks the parts that certificates and revocation lists share.
fn check_signed(der: &[u8]) -> Result<(Parts<'_>, SignatureAlgorithm), Rule> {
    let has_layout = matches!(
        members(der)[..],
        [(SEQUENCE, _), (SEQUENCE, _), (BIT_STRING, [0, _, ..])]
    );
    let parts = Parts::split(der)
        .filter(|_| has_layout)
        .ok_or(Rule::Der("structure"))?;
    require(is_strict(der), Rule::Der("content"))?;
    let algorithm = go_reader::algorithm(&mut Reader::new(parts.algorithm));
    let algorithm =
        algorithm.filter(|one| SignatureAlgorithm::is_standard(one) && members(parts.algorithm).len() <= 2);
    let algorithm = SignatureAlgorithm::read(&algorithm.ok_or(Rule::SignatureAlgorithm)?);
    let is_pair = Pair::read(&parts.signature).is_some_and(|pair| *pair.to_der() == *parts.signature);
    require(is_pair || !algorithm.is_ecdsa(), Rule::Der("signature"))?;
    Ok((parts, algorithm))
}

/// Rejects the fields that Go's parser skips.
fn certificate_layout(tbs: &[u8], is_version_3: bool) -> Option<()> {
    match &members(tbs)[..] {
        [(VERSION, _), _, _, _, _, _, _, (EXTENSIONS, list)] if is_version_3 => is_strict(list).then_some(()),
        [(VERSION, _), _, _, _, _, _, _] | [_, _, _, _, _, _] => Some(()),
        _ => None,
    }
}

fn list_layout(parts: &Parts<'_>) -> Option<()> {
    let mut fields = Reader::new(parts.tbs).sequence()?;
    let has_known_version = matches!(fields.read_optional(INTEGER), None | Some([0 | 1]));
    if !has_known_version || fields.element()? != parts.algorithm {
        return None;
    }
    go_reader::name(&mut fields).filter(has_only_text)?;
    go_reader::time(&mut fields)?;
    let _next = fields
        .read_optional(UTC_TIME)
        .or_else(|| fields.read_optional(GENERALIZED_TIME));
    each(
        Reader::new(fields.read_optional(SEQUENCE).unwrap_or_default()),
        |entries| {
            let mut entry = entries.sequence()?;
            entry.read(INTEGER)?;
            go_reader::time(&mut entry)?;
            if entry.is_empty() {
                Some(())
            } else {
                list_extensions(entry)
            }
        },
    )?;
    if let Some(extensions) = fields.read_optional(LIST_EXTENSIONS) {
        list_extensions(Reader::new(extensions))?;
    }
    fields.is_empty().then_some(())
}

/// Fabric reads only the value of the authority key identifier.
fn list_extensions(mut field: Reader<'_>) -> Option<()> {
    let extensions = each(field.sequence()?, go_reader::extension)?;
    let mut identifiers = extensions
        .iter()
        .filter(|one| one.id.as_bytes() == AUTHORITY_KEY_ID);
    let is_field = |(tag, _): &(u8, &[u8])| matches!(tag, 0x80 | 0xa1 | 0x82);
    (field.is_empty()
        && identifiers.all(|one| is_strict(one.value) && members(one.value).iter().all(is_field)))
    .then_some(())
}

/// Returns the tag and content of each member of a SEQUENCE, or nothing if it is malformed.
fn members(der: &[u8]) -> Vec<(u8, &[u8])> {
    Reader::new(der)
        .sequence()
        .and_then(|members| each(members, Reader::any))
        .unwrap_or_default()
}

/// Whether `der` is one element that consists only of common types in their strict encoding.
fn is_strict(der: &[u8]) -> bool {
    let mut reader = Reader::new(der);
    read_strict(&mut reader, DEPTH_MAX).is_some() && reader.is_empty()
}

fn read_strict(reader: &mut Reader<'_>, depth: usize) -> Option<()> {
    const NULL: u8 = 0x05;
    const VISIBLE_STRING: u8 = 0x1a;
    const SET: u8 = 0x31;
    let mut start = *reader;
    let (tag, content) = reader.any()?;
    let is_strict = match tag {
        SEQUENCE | SET | 0xa0..0xc0 => each(Reader::new(content), |members| {
            read_strict(members, depth.checked_sub(1)?)
        })
        .is_some(),
        OCTET_STRING | VISIBLE_STRING | 0x80..0xa0 => true,
        NULL => content.is_empty(),
        BOOLEAN => matches!(content, [0 | 0xff]),
        INTEGER => go_reader::is_minimal(content),
        BIT_STRING => right_aligned(content).is_some(),
        OBJECT_IDENTIFIER => go_reader::identifier(&mut start).is_some(),
        // Go would replace a validation time at the start of year 1 with the current time.
        GENERALIZED_TIME if content.starts_with(b"0000") => false,
        UTC_TIME | GENERALIZED_TIME => content.ends_with(b"Z") && go_reader::time(&mut start).is_some(),
        _ => text(&Any::from_tag_and_data(Tag(tag.into()), content)).is_some(),
    };
    is_strict.then_some(())
}

#[cfg(test)]
mod tests {
    use identity::testing::{Issuer, Spec, p256, sequence};
    use protos::der::encode;

    use super::*;

    fn with(last: u8, critical: bool, value: Vec<u8>) -> Spec {
        Spec {
            has_key_id: last != 14,
            more: vec![(last, critical, value)],
            ..Spec::ca("odd")
        }
    }

    #[test]
    fn forms_that_older_go_rejects_parse_but_are_not_known_good() {
        let never = sequence(&encode(0x80, &[&[0]]));
        // 2.25 followed by a 35-bit arc, as in UUID-based identifiers.
        let long = sequence(&sequence(&[
            OBJECT_IDENTIFIER,
            6,
            0x69,
            0x90,
            0x80,
            0x80,
            0x80,
            0,
        ]));
        for (last, value, rule) in [
            (36, never, Rule::CriticalPolicy),
            (54, vec![INTEGER, 1, 0], Rule::CriticalPolicy),
            (32, long, Rule::Der("certificatePolicies")),
        ] {
            let spec = with(last, true, value);
            let root = Issuer::root(&spec, p256());
            let parsed = Certificate::from_der(&root.der).unwrap();
            assert_eq!(go_reader::read(parsed.raw_tbs()).map(drop), Ok(()));
            assert_eq!(check_root(&root.pem()), Err(rule));
        }
    }

    #[test]
    fn unusual_names_are_refused_with_their_own_rule() {
        let without_scheme = sequence(&encode(0x86, &[b"www.example.org"]));
        let range = encode(0x87, &[&[192, 168, 1, 1, 255, 255, 255, 0]]);
        let with_host_bits = sequence(&encode(0xa0, &[&sequence(&range)]));
        for (last, value, rule) in [
            (17, without_scheme, Rule::Uri),
            (30, with_host_bits, Rule::NameConstraint),
        ] {
            let root = Issuer::root(&with(last, false, value), p256());
            assert_eq!(check_root(&root.pem()), Err(rule));
        }
    }
}
