//! DER and protobuf builders that also produce malformed encodings.

use base64::Engine as _;
use prost::encoding::encode_varint;

pub(crate) type Der = Vec<u8>;

pub(crate) const UTF8: u8 = 0x0c;
pub(crate) const PRINTABLE: u8 = 0x13;
pub(crate) const IA5: u8 = 0x16;
pub(crate) const UTC: u8 = 0x17;
pub(crate) const GENERALIZED: u8 = 0x18;
pub(crate) const BMP: u8 = 0x1e;
pub(crate) const EMAIL: u8 = 0x81;
pub(crate) const DNS: u8 = 0x82;
pub(crate) const URI: u8 = 0x86;
pub(crate) const IP: u8 = 0x87;
pub(crate) const NULL: &[u8] = &[5, 0];
pub(crate) const TRUE: &[u8] = &[1, 1, 0xff];
pub(crate) const UUID: &str = "2.25.123456789012345678901234567890123456789";

pub(crate) fn tagged(tag: u8, content: impl AsRef<[u8]>) -> Der {
    protos::der::encode(tag, &[content.as_ref()])
}

pub(crate) fn seq(members: &[&[u8]]) -> Der {
    protos::der::encode(0x30, members)
}

pub(crate) fn int(value: i64) -> Der {
    protos::der::encode_signed(value)
}

pub(crate) fn bits(content: &[u8]) -> Der {
    protos::der::encode(3, &[&[0], content])
}

pub(crate) fn oid(text: &str) -> Der {
    let mut arcs: Vec<u128> = text.split('.').map(|arc| arc.parse().unwrap()).collect();
    arcs[1] += 40 * arcs[0];
    let digits = |arc: &u128| {
        let (arc, highest) = (*arc, arc.checked_ilog(128).unwrap_or(0));
        (0..=highest)
            .rev()
            .map(move |at| (arc >> (7 * at)).to_le_bytes()[0] & 0x7f | u8::from(at > 0) << 7)
    };
    tagged(6, arcs[1..].iter().flat_map(digits).collect::<Der>())
}

/// One component of a name.
pub(crate) fn attribute(id: &str, tag: u8, text: impl AsRef<[u8]>) -> Der {
    tagged(0x31, seq(&[&oid(id), &tagged(tag, text)]))
}

pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    let base64 = base64::engine::general_purpose::STANDARD;
    let lines: Vec<_> = der.chunks(48).map(|line| base64.encode(line)).collect();
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        lines.join("\n")
    )
}

/// A length-delimited protobuf field.
pub(crate) fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    let mut encoded = vec![number << 3 | 2];
    encode_varint(content.as_ref().len() as u64, &mut encoded);
    [&encoded, content.as_ref()].concat()
}
