//! The DER encodings needed for certificates. Each function returns one complete element.

use protos::der::{BIT_STRING, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, encode};
pub(super) use protos::der::{encode_text as text, encode_unsigned as unsigned};

/// Encodes an element with the given tag and content.
pub(super) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    encode(tag, &[content])
}

pub(super) fn sequence(parts: &[Vec<u8>]) -> Vec<u8> {
    element(SEQUENCE, &parts.concat())
}

/// Encodes a SET OF. DER requires its members to be sorted by their encodings.
pub(super) fn set_of(mut parts: Vec<Vec<u8>>) -> Vec<u8> {
    parts.sort();
    element(0x31, &parts.concat())
}

/// Encodes an object identifier, which must have at least two arcs.
pub(super) fn oid(arcs: &[u32]) -> Vec<u8> {
    let mut content = Vec::new();
    if let [first, second, rest @ ..] = arcs {
        base128(&mut content, first * 40 + second);
        for arc in rest {
            base128(&mut content, *arc);
        }
    }
    element(OBJECT_IDENTIFIER, &content)
}

fn base128(out: &mut Vec<u8>, number: u32) {
    for shift in [28, 21, 14, 7] {
        if number >> shift != 0 {
            out.push(0x80 | low_bits(number >> shift));
        }
    }
    out.push(low_bits(number));
}

fn low_bits(number: u32) -> u8 {
    u8::try_from(number & 0x7f).unwrap_or(0)
}

/// Encodes a bit string that consists of whole bytes.
pub(super) fn bit_string(bytes: &[u8]) -> Vec<u8> {
    encode(BIT_STRING, &[&[0], bytes])
}

/// Encodes a named bit list, most significant bit first. Trailing zero bits are omitted.
pub(super) fn named_bits(bits: u8) -> Vec<u8> {
    let unused = u8::try_from(bits.trailing_zeros().min(7)).unwrap_or(0);
    element(BIT_STRING, &[unused, bits])
}

pub(super) fn octets(bytes: &[u8]) -> Vec<u8> {
    element(OCTET_STRING, bytes)
}

pub(super) fn yes() -> Vec<u8> {
    element(0x01, &[0xff])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_identifiers_use_base_128() {
        let rsa = [0x06, 0x06, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d];
        assert_eq!(oid(&[1, 2, 840, 113_549]), rsa);
    }

    #[test]
    fn members_of_a_set_are_sorted_by_their_encoding() {
        assert_eq!(
            set_of(vec![text("Operations"), text("peer")]),
            set_of(vec![text("peer"), text("Operations")])
        );
        assert_eq!(set_of(vec![text("Operations"), text("peer")])[2..4], [0x13, 4]);
    }
}
