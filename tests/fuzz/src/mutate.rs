//! A mutator for nested Protobuf, PEM and DER. It changes one element and corrects the lengths of the enclosing ones.
//! Byte-level mutations alone would rarely get past the outermost length prefix.

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use protos::der;

/// Slightly more than the nesting depth of a certificate extension in a config block.
const DEPTH_MAX: usize = 24;
/// The number of bytes by which one byte-level mutation may grow an element.
const GROWTH_MAX: usize = 64;

#[derive(Clone)]
enum Element {
    Varint(u32, u64),
    Delimited(u32, Vec<u8>),
    Der(u8, Vec<u8>),
}

/// `SplitMix64`.
struct Random(u64);

pub fn mutate(buffer: &mut [u8], size: usize, size_max: usize, seed: u32) -> usize {
    let mut random = Random(seed.into());
    let depth = random.below(DEPTH_MAX);
    let mutated = nested(&buffer[..size], false, depth, &mut random);
    if mutated.len() > size_max {
        return libfuzzer_sys::fuzzer_mutate(buffer, size, size_max);
    }
    buffer[..mutated.len()].copy_from_slice(&mutated);
    mutated.len()
}

/// Mutates an element at most `depth` levels below `bytes`.
fn nested(bytes: &[u8], is_der: bool, depth: usize, random: &mut Random) -> Vec<u8> {
    if depth == 0 && random.below(3) == 0 {
        return flat(bytes, random);
    }
    if bytes.starts_with(b"-----BEGIN")
        && let Ok(block) = pem::parse(bytes)
    {
        let contents = nested(block.contents(), true, depth, random);
        let format = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        return pem::encode_config(&pem::Pem::new(block.tag(), contents), format).into_bytes();
    }
    let may_be_der = is_der || bytes.first() == Some(&der::SEQUENCE);
    let elements = may_be_der.then(|| read_der(bytes)).flatten();
    let elements = elements.or_else(|| read_protobuf(bytes));
    let Some(mut elements) = elements.filter(|elements| !elements.is_empty()) else {
        return flat(bytes, random);
    };
    let index = random.weighted(&elements);
    match &mut elements[index] {
        _ if depth == 0 => rearrange(&mut elements, index, random),
        Element::Varint(_, value) => *value = random.number_like(*value),
        Element::Delimited(_, content) => *content = nested(content, false, depth - 1, random),
        Element::Der(_, content) => *content = nested(content, true, depth - 1, random),
    }
    write(&elements)
}

/// Deletes, duplicates, swaps, empties, retags or adds an element.
fn rearrange(elements: &mut Vec<Element>, index: usize, random: &mut Random) {
    let (other, field) = (random.below(elements.len()), 1 + random.below(16) as u32);
    match (random.below(7), &mut elements[index]) {
        (0 | 1, _) => drop(elements.remove(index)),
        (2, element) => {
            let copy = element.clone();
            elements.insert(other, copy);
        }
        (3, _) => elements.swap(index, other),
        (4, Element::Delimited(_, content) | Element::Der(_, content)) => content.clear(),
        (5, Element::Delimited(number, _)) => *number = field,
        (_, Element::Der(tag, _)) => *tag = (*tag ^ (1 << random.below(8))) ^ random.below(8) as u8,
        _ => elements.push(Element::Varint(field, random.number_like(0))),
    }
}

/// Replaces a decimal number in a text, or applies one of libFuzzer's mutations.
fn flat(bytes: &[u8], random: &mut Random) -> Vec<u8> {
    let from = random.below(bytes.len() + 1);
    if random.below(4) == 0
        && bytes.is_ascii()
        && let Some(skipped) = bytes[from..].iter().position(u8::is_ascii_digit)
    {
        let (before, rest) = bytes.split_at(from + skipped);
        let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        return [
            before,
            random.number_like(0).to_string().as_bytes(),
            &rest[digits..],
        ]
        .concat();
    }
    let (mut buffer, size_max) = (bytes.to_vec(), bytes.len() + GROWTH_MAX);
    buffer.resize(size_max, 0);
    let size = libfuzzer_sys::fuzzer_mutate(&mut buffer, bytes.len(), size_max);
    buffer.truncate(size);
    buffer
}

fn read_der(bytes: &[u8]) -> Option<Vec<Element>> {
    let (mut reader, mut elements) = (der::Reader::new(bytes), Vec::new());
    while !reader.is_empty() {
        let (tag, content) = reader.any()?;
        elements.push(Element::Der(tag, content.to_vec()));
    }
    Some(elements)
}

fn read_protobuf(mut bytes: &[u8]) -> Option<Vec<Element>> {
    let mut elements = Vec::new();
    while !bytes.is_empty() {
        let (number, wire_type) = decode_key(&mut bytes).ok()?;
        let value = decode_varint(&mut bytes).ok()?;
        elements.push(match wire_type {
            WireType::Varint => Element::Varint(number, value),
            WireType::LengthDelimited => {
                Element::Delimited(number, bytes.split_off(..usize::try_from(value).ok()?)?.to_vec())
            }
            _ => return None,
        });
    }
    Some(elements)
}

fn write(elements: &[Element]) -> Vec<u8> {
    let mut out = Vec::new();
    for element in elements {
        match element {
            Element::Varint(number, value) => {
                encode_key(*number, WireType::Varint, &mut out);
                encode_varint(*value, &mut out);
            }
            Element::Delimited(number, content) => {
                encode_key(*number, WireType::LengthDelimited, &mut out);
                encode_varint(content.len() as u64, &mut out);
                out.extend_from_slice(content);
            }
            Element::Der(tag, content) => out.extend_from_slice(&der::encode(*tag, &[content])),
        }
    }
    out
}

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }

    /// Selects an element. Larger ones are more likely, because they contain more elements.
    fn weighted(&mut self, elements: &[Element]) -> usize {
        let weight = |element: &Element| match element {
            Element::Varint(..) => 2,
            Element::Delimited(_, content) | Element::Der(_, content) => 1 + content.len().isqrt(),
        };
        let (chosen, mut sum) = (self.below(elements.iter().map(weight).sum()), 0);
        let is_chosen = |element| {
            sum += weight(element);
            chosen < sum
        };
        elements.iter().position(is_chosen).unwrap()
    }

    /// Returns a neighbour of `value`, a small number, or a number near a power of two.
    fn number_like(&mut self, value: u64) -> u64 {
        match self.below(6) {
            0 => value.wrapping_add(1),
            1 => value.wrapping_sub(1),
            2 | 3 => self.below(16) as u64,
            4 => (1 << self.below(64)) - self.below(2) as u64,
            _ => [u64::MAX, u64::MAX - 1, u64::MAX >> 1, u32::MAX.into()][self.below(4)],
        }
    }
}
