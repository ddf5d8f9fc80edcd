//! Detects certificates that Ordain can parse but Go programs cannot.
//!
//! Peers and other orderers parse the certificates in a config with Go's x509 parser. They cannot process a config
//! block that contains a certificate that this parser rejects, so these certificates must not enter a block. The
//! certificates are still accepted in committed blocks. Source: `docs/spec/rules.md` §10.1.
//!
//! The rules are those of Go 1.17 to 1.26. The input has already been accepted by [`Certificate`], so string and key
//! types are not checked. A few rare forms that Go accepts are rejected.

mod extensions;
mod uri;

use std::fmt;

use super::certificate::Certificate;
use super::der::{BIT_STRING, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, Reader, SEQUENCE};

const BOOLEAN: u8 = 0x01;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const BMP_STRING: u8 = 0x1e;
const SET: u8 = 0x31;
/// Context-specific tags of certificate fields.
const VERSION: u8 = 0xa0;
const ISSUER_ID: u8 = 0x81;
const SUBJECT_ID: u8 = 0x82;
const EXTENSIONS: u8 = 0xa3;

/// The reason that Go rejects a certificate or revocation list.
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
    /// An extension supported since Go 1.24. Earlier versions cannot use a certificate that marks it critical.
    #[error(
        "its extension {0} is marked critical, which is not supported by programs built with Go versions before 1.24"
    )]
    CriticalAndNew(&'static str),
    /// A field is malformed.
    #[error("its {0} is malformed")]
    Form(&'static str),
}

/// A DER object that other nodes must be able to parse.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DerObject<'a> {
    Certificate(&'a [u8]),
    /// The signed part of the list.
    RevocationList(&'a [u8]),
}

impl DerObject<'_> {
    /// Checks that Go accepts the object.
    pub(crate) fn check(self) -> Result<(), GoFault> {
        match self {
            Self::Certificate(der) => check_certificate(der),
            Self::RevocationList(signed) => check_revocation_list(signed),
        }
    }
}

impl fmt::Display for DerObject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certificate(der) => match Certificate::from_der(der) {
                Ok(certificate) => write!(f, "certificate {}", certificate.subject()),
                Err(_) => f.write_str("a certificate"),
            },
            Self::RevocationList(_) => f.write_str("a revocation list"),
        }
    }
}

/// Checks that Go accepts a certificate.
fn check_certificate(der: &[u8]) -> Result<(), GoFault> {
    let mut fields = fields(der).ok_or(GoFault::Form("header"))?;
    let version = version(&mut fields).ok_or(GoFault::Form("version"))?;
    check_serial(fields.read(INTEGER).ok_or(GoFault::Form("serial number"))?)?;
    let part = |name, read: Option<()>| read.ok_or(GoFault::Form(name));
    part("signature algorithm", algorithm(&mut fields))?;
    part("issuer", name(&mut fields))?;
    part("validity", validity(&mut fields))?;
    part("subject", name(&mut fields))?;
    part("public key", public_key(&mut fields))?;
    // Versions count from 0.
    if version > 0 {
        fields.read_optional(ISSUER_ID);
        fields.read_optional(SUBJECT_ID);
    }
    match fields.read_optional(EXTENSIONS) {
        Some(content) if version == 2 => check_extensions(content),
        _ => Ok(()),
    }
}

/// Checks that Go accepts the signed part of a revocation list.
fn check_revocation_list(signed: &[u8]) -> Result<(), GoFault> {
    let mut entries = entries(signed).ok_or(GoFault::Form("header"))?;
    while !entries.is_empty() {
        let serial = entries.sequence().and_then(|mut entry| entry.read(INTEGER));
        match check_serial(serial.ok_or(GoFault::Form("list"))?) {
            // Go accepts negative serial numbers in a list.
            Ok(()) | Err(GoFault::NegativeSerial) => {}
            Err(fault) => return Err(fault),
        }
    }
    Ok(())
}

/// The entries of a revocation list.
fn entries(signed: &[u8]) -> Option<Reader<'_>> {
    let mut fields = Reader::new(signed).sequence()?;
    fields.read_optional(INTEGER);
    fields.sequence()?;
    fields.sequence()?;
    for _ in 0..2 {
        fields.read_optional(UTC_TIME);
        fields.read_optional(GENERALIZED_TIME);
    }
    // An empty list omits this field.
    Some(Reader::new(fields.read_optional(SEQUENCE).unwrap_or_default()))
}

/// The fields of the signed part.
fn fields(der: &[u8]) -> Option<Reader<'_>> {
    Reader::new(der).sequence()?.sequence()
}

fn version(fields: &mut Reader<'_>) -> Option<u8> {
    let Some(content) = fields.read_optional(VERSION) else {
        return Some(0);
    };
    let mut content = Reader::new(content);
    match content.read(INTEGER)? {
        [version @ 0..=2] if content.is_empty() => Some(*version),
        _ => None,
    }
}

fn check_serial(content: &[u8]) -> Result<(), GoFault> {
    match content {
        [] => Err(GoFault::Form("serial number")),
        [0, next, ..] if next & 0x80 == 0 => Err(GoFault::LongSerial),
        [0xff, next, ..] if next & 0x80 != 0 => Err(GoFault::LongSerial),
        [first, ..] if first & 0x80 != 0 => Err(GoFault::NegativeSerial),
        _ => Ok(()),
    }
}

fn algorithm(fields: &mut Reader<'_>) -> Option<()> {
    identifier(&mut fields.sequence()?).map(drop)
}

fn name(fields: &mut Reader<'_>) -> Option<()> {
    let mut parts = fields.sequence()?;
    while !parts.is_empty() {
        let mut attributes = Reader::new(parts.read(SET)?);
        while !attributes.is_empty() {
            let mut attribute = attributes.sequence()?;
            identifier(&mut attribute)?;
            let (tag, text) = attribute.any()?;
            (tag != BMP_STRING || is_two_byte_text(text)).then_some(())?;
        }
    }
    Some(())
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

fn validity(fields: &mut Reader<'_>) -> Option<()> {
    let mut times = fields.sequence()?;
    for _ in 0..2 {
        let (tag, text) = times.any()?;
        let digits = text.strip_suffix(b"Z")?;
        let is_written_so = match tag {
            UTC_TIME => matches!(digits.len(), 10 | 12),
            GENERALIZED_TIME => digits.len() == 14,
            _ => false,
        };
        (is_written_so && digits.iter().all(u8::is_ascii_digit)).then_some(())?;
    }
    Some(())
}

fn public_key(fields: &mut Reader<'_>) -> Option<()> {
    let mut key = fields.sequence()?;
    algorithm(&mut key)?;
    bits(&mut key)
}

/// Reads a BIT STRING, whose unused bits must be 0.
fn bits(reader: &mut Reader<'_>) -> Option<()> {
    let (&unused, bytes) = reader.read(BIT_STRING)?.split_first()?;
    let is_clean = match bytes.last() {
        Some(last) => unused < 8 && last.trailing_zeros() >= u32::from(unused),
        None => unused == 0,
    };
    is_clean.then_some(())
}

/// Reads an OBJECT IDENTIFIER and returns its content. Each arc must be minimally encoded and fit in 31 bits.
fn identifier<'a>(reader: &mut Reader<'a>) -> Option<&'a [u8]> {
    let content = reader.read(OBJECT_IDENTIFIER)?;
    let is_ended = content.last().is_some_and(|last| last & 0x80 == 0);
    let mut numbers = content.split_inclusive(|byte| byte & 0x80 == 0);
    (is_ended && numbers.all(is_small)).then_some(content)
}

/// Checks one arc of an identifier, encoded with seven bits per byte.
fn is_small(number: &[u8]) -> bool {
    let join = |value: i32, byte: &u8| Some(value.checked_mul(0x80)? | i32::from(byte & 0x7f));
    number.first() != Some(&0x80) && number.iter().try_fold(0, join).is_some()
}

fn check_extensions(content: &[u8]) -> Result<(), GoFault> {
    let form = || GoFault::Form("list of extensions");
    let mut list = Reader::new(content).sequence().ok_or_else(form)?;
    while !list.is_empty() {
        let mut extension = list.sequence().ok_or_else(form)?;
        let id = identifier(&mut extension).ok_or_else(form)?;
        let is_critical = flag(&mut extension).ok_or_else(form)?;
        let value = extension.read(OCTET_STRING).ok_or_else(form)?;
        extensions::check(id, is_critical, value)?;
    }
    Ok(())
}

/// Reads an optional BOOLEAN, which defaults to false.
fn flag(reader: &mut Reader<'_>) -> Option<bool> {
    match reader.read_optional(BOOLEAN) {
        None | Some([0]) => Some(false),
        Some([0xff]) => Some(true),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests;
