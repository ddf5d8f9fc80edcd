//! Parses the certificates that Go 1.26 or Go 1.27 parses, which is how Fabric's peers and orderers read them.
//!
//! Go is strict about the fields that it uses, and ignores most data that follows them. [`Certificate`](super::Certificate)
//! checks the characters of names and the points of keys. Source: `docs/spec/rules.md` §8.7.

mod extensions;
pub mod uri;

use std::borrow::Cow;

use x509_parser::asn1_rs::{ASN1DateTime, ASN1TimeZone, Any, BitString, Oid, Tag};
use x509_parser::extensions::X509Extension;
use x509_parser::x509::{
    AlgorithmIdentifier, AttributeTypeAndValue, RelativeDistinguishedName, SubjectPublicKeyInfo, X509Name,
};

use super::certificate::{Fields, right_aligned};
use super::der::{BIT_STRING, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, Reader, SEQUENCE};

pub use extensions::name as extension_name;

pub const BOOLEAN: u8 = 0x01;
pub const UTC_TIME: u8 = 0x17;
pub const GENERALIZED_TIME: u8 = 0x18;
const SET: u8 = 0x31;
/// Context-specific tags of certificate fields.
pub const VERSION: u8 = 0xa0;
const ISSUER_ID: u8 = 0x81;
const SUBJECT_ID: u8 = 0x82;
pub const EXTENSIONS: u8 = 0xa3;

/// The reason that Go rejects a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GoFault {
    /// Refused since Go 1.23.
    #[error("its serial number is negative")]
    NegativeSerial,
    /// The serial number has a redundant leading 00 or ff byte.
    #[error("it contains a serial number that is not minimally encoded")]
    LongSerial,
    /// An extension that must not be marked critical.
    #[error("its extension {0} is marked critical, which is not allowed")]
    Critical(&'static str),
    /// Accepted since Go 1.27.
    #[error("its subject or issuer has an attribute that is not text")]
    NameType,
    /// A field is malformed.
    #[error("its {0} is malformed")]
    Form(&'static str),
}

/// Parses the signed part of a certificate.
pub fn read(tbs: &[u8]) -> Result<Fields<'_>, GoFault> {
    let fields = &mut Reader::new(tbs).sequence().ok_or(GoFault::Form("header"))?;
    let version = version(fields).ok_or(GoFault::Form("version"))?;
    Ok(Fields {
        is_version_3: version == 2,
        serial: serial(fields)?,
        algorithm: algorithm(fields).ok_or(GoFault::Form("signature algorithm"))?,
        issuer: name(fields).ok_or(GoFault::Form("issuer"))?,
        validity: validity(fields).ok_or(GoFault::Form("validity"))?,
        subject: name(fields).ok_or(GoFault::Form("subject"))?,
        key: public_key(fields).ok_or(GoFault::Form("public key"))?,
        extensions: read_extensions(fields, version)?,
    })
}

/// Versions count from 0.
fn version(fields: &mut Reader<'_>) -> Option<u8> {
    match fields.read_or(VERSION, &[INTEGER, 1, 0])? {
        [INTEGER, 1, version @ 0..=2] => Some(*version),
        _ => None,
    }
}

fn serial<'a>(fields: &mut Reader<'a>) -> Result<&'a [u8], GoFault> {
    match fields.read(INTEGER) {
        None | Some([]) => Err(GoFault::Form("serial number")),
        Some(content) if !is_minimal(content) => Err(GoFault::LongSerial),
        Some([0x80..=0xff, ..]) => Err(GoFault::NegativeSerial),
        Some(content) => Ok(content),
    }
}

/// Whether the content of an INTEGER has no redundant first byte.
pub fn is_minimal(integer: &[u8]) -> bool {
    !matches!(integer, [] | [0, 0..0x80, ..] | [0xff, 0x80..=0xff, ..])
}

pub fn algorithm<'a>(fields: &mut Reader<'a>) -> Option<AlgorithmIdentifier<'a>> {
    let mut algorithm = fields.sequence()?;
    let id = identifier(&mut algorithm)?;
    let parameters = if algorithm.is_empty() {
        None
    } else {
        Some(any(&mut algorithm)?)
    };
    Some(AlgorithmIdentifier::new(id, parameters))
}

fn any<'a>(reader: &mut Reader<'a>) -> Option<Any<'a>> {
    let (tag, content) = reader.any()?;
    Some(Any::from_tag_and_data(Tag(tag.into()), content))
}

pub fn name<'a>(fields: &mut Reader<'a>) -> Option<X509Name<'a>> {
    let raw = fields.element()?;
    let parts = each(Reader::new(raw).sequence()?, |parts| {
        each(Reader::new(parts.read(SET)?), attribute).map(RelativeDistinguishedName::new)
    });
    Some(X509Name::new(parts?, raw))
}

fn attribute<'a>(attributes: &mut Reader<'a>) -> Option<AttributeTypeAndValue<'a>> {
    let mut attribute = attributes.sequence()?;
    let id = identifier(&mut attribute)?;
    let mut value = any(&mut attribute)?;
    if value.tag() == Tag::BmpString {
        is_two_byte_text(value.data).then_some(())?;
        value.data = value.data.strip_suffix(&[0, 0]).unwrap_or(value.data);
    }
    Some(AttributeTypeAndValue::new(id, value))
}

/// Checks for two-byte characters, excluding surrogates and noncharacters.
fn is_two_byte_text(bytes: &[u8]) -> bool {
    let (units, rest) = bytes.as_chunks::<2>();
    let is_character = |unit: &[u8; 2]| {
        !matches!(
            u16::from_be_bytes(*unit),
            0xd800..=0xdfff | 0xfdd0..=0xfdef | 0xfffe | 0xffff
        )
    };
    rest.is_empty() && units.iter().all(is_character)
}

fn validity(fields: &mut Reader<'_>) -> Option<(i64, i64)> {
    let mut times = fields.sequence()?;
    Some((time(&mut times)?, time(&mut times)?))
}

/// Reads a time as Unix seconds.
pub fn time(reader: &mut Reader<'_>) -> Option<i64> {
    let (tag, text) = reader.any()?;
    let (digits, zone) = text.split_at(text.iter().position(|byte| !byte.is_ascii_digit())?);
    let mut numbers = two_digit_numbers(digits)?;
    if tag == UTC_TIME && matches!(numbers.len(), 5 | 6) {
        numbers.insert(0, if numbers[0] < 50 { 20 } else { 19 });
        // The seconds are optional.
        numbers.resize(7, 0);
    } else if tag != GENERALIZED_TIME {
        return None;
    }
    let [century, year, month, day, hour, minute, second] = numbers.try_into().ok()?;
    let year = u32::from(century) * 100 + u32::from(year);
    let local = ASN1DateTime::new(year, month, day, hour, minute, second, None, ASN1TimeZone::Z);
    Some(local.to_datetime().ok()?.unix_timestamp() - offset_seconds(zone)?)
}

/// An offset of zero must be written as `Z`.
fn offset_seconds(zone: &[u8]) -> Option<i64> {
    let (sign, digits) = match zone {
        b"Z" => return Some(0),
        [b'+', digits @ ..] => (60, digits),
        [b'-', digits @ ..] => (-60, digits),
        _ => return None,
    };
    match two_digit_numbers(digits)?[..] {
        [0, 0] => None,
        [hours @ 0..=24, minutes @ 0..60] => Some(sign * (i64::from(hours) * 60 + i64::from(minutes))),
        _ => None,
    }
}

fn two_digit_numbers(digits: &[u8]) -> Option<Vec<u8>> {
    let number = |pair: &[u8]| match pair {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => Some((tens - b'0') * 10 + (ones - b'0')),
        _ => None,
    };
    digits.chunks(2).map(number).collect()
}

fn public_key<'a>(fields: &mut Reader<'a>) -> Option<SubjectPublicKeyInfo<'a>> {
    let raw = fields.element()?;
    let mut key = Reader::new(raw).sequence()?;
    Some(SubjectPublicKeyInfo {
        algorithm: algorithm(&mut key)?,
        subject_public_key: BitString {
            unused_bits: 0,
            data: Cow::Owned(right_aligned(key.read(BIT_STRING)?)?.into()),
        },
        raw,
    })
}

/// Reads an OBJECT IDENTIFIER whose arcs fit in 31 bits.
pub fn identifier<'a>(reader: &mut Reader<'a>) -> Option<Oid<'a>> {
    let is_small = |arc: &[u8]| arc.len() < 5 || arc.len() == 5 && arc[0] < 0x88;
    long_identifier(reader).filter(|id| arcs(id.as_bytes()).all(is_small))
}

/// Reads an OBJECT IDENTIFIER whose arcs are minimally encoded.
fn long_identifier<'a>(reader: &mut Reader<'a>) -> Option<Oid<'a>> {
    let content = reader.read(OBJECT_IDENTIFIER)?;
    (*content.last()? < 0x80 && arcs(content).all(|arc| arc[0] != 0x80)).then(|| Oid::new(content.into()))
}

/// Splits an identifier into its arcs, which have seven bits per byte.
fn arcs(content: &[u8]) -> impl Iterator<Item = &[u8]> {
    content.split_inclusive(|byte| *byte < 0x80)
}

fn read_extensions<'a>(fields: &mut Reader<'a>, version: u8) -> Result<Vec<X509Extension<'a>>, GoFault> {
    let list = raw_extensions(fields, version).ok_or(GoFault::Form("list of extensions"))?;
    list.into_iter().map(extensions::parse).collect()
}

fn raw_extensions<'a>(fields: &mut Reader<'a>, version: u8) -> Option<Vec<RawExtension<'a>>> {
    if version > 0 {
        fields.read_or(ISSUER_ID, &[])?;
        fields.read_or(SUBJECT_ID, &[])?;
    }
    if version < 2 {
        return Some(Vec::new());
    }
    each(
        Reader::new(fields.read_or(EXTENSIONS, &[SEQUENCE, 0])?).sequence()?,
        extension,
    )
}

/// An extension of a certificate or revocation list, with its value still encoded.
pub struct RawExtension<'a> {
    pub id: Oid<'a>,
    is_critical: bool,
    pub value: &'a [u8],
}

pub fn extension<'a>(list: &mut Reader<'a>) -> Option<RawExtension<'a>> {
    let mut extension = list.sequence()?;
    Some(RawExtension {
        id: identifier(&mut extension)?,
        is_critical: flag(&mut extension)?,
        value: extension.read(OCTET_STRING)?,
    })
}

/// Reads an optional BOOLEAN, which defaults to false.
fn flag(reader: &mut Reader<'_>) -> Option<bool> {
    match reader.read_or(BOOLEAN, &[0])? {
        [0] => Some(false),
        [0xff] => Some(true),
        _ => None,
    }
}

/// Reads all elements of `list`. Each call of `read` must consume at least one.
pub fn each<'a, T>(
    mut list: Reader<'a>,
    mut read: impl FnMut(&mut Reader<'a>) -> Option<T>,
) -> Option<Vec<T>> {
    std::iter::from_fn(|| (!list.is_empty()).then(|| read(&mut list))).collect()
}

#[cfg(test)]
mod tests;
