//! Changes the contents of certificates and revocation lists, and signs them again.

use identity::{Signer, SigningIdentity};
use protos::der::{BIT_STRING, OBJECT_IDENTIFIER, OCTET_STRING, Reader, SEQUENCE, encode, encode_unsigned};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::Organisation;
use super::certificates::{PUBLIC_KEY, SERIAL};

const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
const ECDSA_WITH_SHA384: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3];
const CONSTRUCTED: u8 = 0x20;

/// The signed part of a certificate or revocation list.
#[derive(Clone)]
pub(super) struct Draft {
    label: String,
    fields: Vec<Vec<u8>>,
}

/// How a draft deviates from what its CA would sign.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flaw {
    None,
    OtherKey,
    /// Declares another hash function than the one that is used.
    OtherHash,
    /// Removes, repeats or changes one DER element at any depth.
    Element,
}

impl Draft {
    pub(super) fn read(text: &[u8]) -> Option<Self> {
        let block = pem::parse(text).ok()?;
        let signed = Reader::new(block.contents()).sequence()?.read(SEQUENCE)?;
        Some(Self {
            label: block.tag().to_owned(),
            fields: elements(signed),
        })
    }

    pub(super) fn of(identity: &SigningIdentity) -> Self {
        Self::read(identity.certificate().to_pem().as_bytes()).unwrap()
    }

    /// Gives a certificate the key with this index.
    pub(super) fn with_key(mut self, index: usize) -> Self {
        let algorithm = Reader::new(&self.fields[PUBLIC_KEY])
            .sequence()
            .unwrap()
            .element()
            .unwrap();
        let point = encode(BIT_STRING, &[&[0], key(index).public_key().as_bytes()]);
        self.fields[PUBLIC_KEY] = encode(SEQUENCE, &[algorithm, &point]);
        self
    }

    pub(super) fn with_serial(mut self, serial: usize) -> Self {
        self.fields[SERIAL] = encode_unsigned(&serial.to_be_bytes());
        self
    }

    /// Returns PEM. `sign` uses the issuer's key.
    pub(super) fn sign(mut self, flaw: Flaw, random: &mut StdRng, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
        let position = self
            .fields
            .iter()
            .position(|field| field[0] == SEQUENCE)
            .unwrap_or(0);
        if flaw == Flaw::OtherHash {
            self.fields[position] = encode(SEQUENCE, &[&encode(OBJECT_IDENTIFIER, &[ECDSA_WITH_SHA384])]);
        }
        let mut signed = encode(SEQUENCE, &[&self.fields.concat()]);
        if flaw == Flaw::Element {
            signed = encode(SEQUENCE, &[&distort_one(self.fields.clone(), random)]);
        }
        let signature = match flaw {
            Flaw::OtherKey => key(usize::MAX).sign(&signed),
            _ => sign(&signed),
        };
        let signature = encode(BIT_STRING, &[&[0], &signature]);
        to_pem(
            &self.label,
            encode(SEQUENCE, &[&signed, &self.fields[position], &signature]),
        )
    }
}

impl Flaw {
    pub(super) fn draw(random: &mut StdRng) -> Self {
        *[Self::None, Self::OtherKey, Self::OtherHash, Self::Element]
            .choose(random)
            .unwrap()
    }
}

/// Returns an administrator with a new key, from the organisation's CA or from the first CA that it may have added.
pub(super) fn new_administrator(own: &Organisation, random: &mut StdRng) -> Option<SigningIdentity> {
    let index = random.random_range(1000..2000);
    let draft = Draft::of(&own.admin).with_key(index).with_serial(index);
    let flaw = *[Flaw::None, Flaw::Element].choose(random)?;
    let certificate = if random.random_bool(0.7) {
        draft.sign(flaw, random, |signed| own.ca.0.sign(signed))
    } else {
        draft.sign(flaw, random, |signed| key(0).sign(signed))
    };
    SigningIdentity::new(
        &own.msp_id,
        &certificate,
        &to_pem("EC PRIVATE KEY", private_key(index)),
    )
    .ok()
}

/// Returns a P-256 key that depends only on `index`.
pub(super) fn key(index: usize) -> Signer {
    Signer::from_der(&private_key(index)).unwrap()
}

fn private_key(index: usize) -> Vec<u8> {
    let scalar = encode(OCTET_STRING, &[&[1; 24], &(index as u64).to_be_bytes()]);
    let curve = encode(0xa0, &[&encode(OBJECT_IDENTIFIER, &[P256])]);
    encode(SEQUENCE, &[&encode_unsigned(&[1]), &scalar, &curve])
}

pub(super) fn to_pem(label: &str, der: Vec<u8>) -> String {
    let format = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new(label, der), format)
}

fn elements(content: &[u8]) -> Vec<Vec<u8>> {
    let mut reader = Reader::new(content);
    std::iter::from_fn(|| reader.element().map(<[u8]>::to_vec)).collect()
}

/// Distorts one of `elements`, and concatenates them.
fn distort_one(mut elements: Vec<Vec<u8>>, random: &mut StdRng) -> Vec<u8> {
    if !elements.is_empty() {
        let index = random.random_range(0..elements.len());
        elements[index] = distort(&elements[index], random);
    }
    elements.concat()
}

fn distort(element: &[u8], random: &mut StdRng) -> Vec<u8> {
    let (tag, content) = Reader::new(element).any().unwrap();
    let inner = elements(content);
    // The value of an extension is one element in an octet string.
    let is_extension = tag == OCTET_STRING && matches!(&inner[..], [only] if only == content);
    if (tag & CONSTRUCTED != 0 || is_extension) && random.random_bool(0.85) {
        return encode(tag, &[&distort_one(inner, random)]);
    }
    let (last, start) = content.split_last().unwrap_or((&0, &[]));
    match random.random_range(0..6) {
        0 => Vec::new(),
        1 => element.repeat(2),
        2 => encode(tag, &[]),
        3 => encode(tag, &[&[0], content]),
        4 => encode(tag, &[start, &[last.wrapping_add(1)]]),
        // Among others, these tags are the types of strings and times.
        _ => encode(
            *[0x0c, 0x13, 0x14, 0x16, 0x17, 0x18].choose(random).unwrap(),
            &[content],
        ),
    }
}
