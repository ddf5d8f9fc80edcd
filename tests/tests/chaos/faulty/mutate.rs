//! Mutates one field at any depth of a message, and renews the lengths and the member's own signatures around it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use identity::SigningIdentity;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use protos::envelope::Opened;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _, SliceRandom as _};

use super::schema::{Field, delimited, descriptor, fields, head, nested, varint};

/// No message type has a field with this number.
const UNKNOWN_FIELD: u32 = 1999;
const GENERATED_DEPTHS: [usize; 4] = [0, 8, 24, 80];
const KEY_BYTES: usize = 4;

/// An encoding in pieces, so that a large field is not copied for each enclosing message.
type Parts = Vec<Bytes>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutation {
    /// Sets a number to a nearby or extreme value, or corrupts a string.
    Change,
    Remove,
    /// Adds padding in an earlier occurrence of a field, which decoders overwrite.
    Shadow,
    /// Lengthens a string, or adds an unknown field.
    Extend,
    /// Repeats an element of a list and extends another field, because some costs are the product of both.
    Repeat,
    /// Fills a list with minimal, deeply nested elements.
    Fill,
}

impl Mutation {
    pub(crate) const ALL: [Self; 6] = [
        Self::Change,
        Self::Remove,
        Self::Shadow,
        Self::Extend,
        Self::Repeat,
        Self::Fill,
    ];

    pub(crate) fn grows(self) -> bool {
        !matches!(self, Self::Change | Self::Remove)
    }

    fn suits(self, site: &Site) -> bool {
        let is_list = site.field.is_list() || site.field.is_map();
        match self {
            Self::Change => site.is_leaf,
            Self::Remove => site.index.is_some(),
            Self::Shadow | Self::Extend => site.index.is_some() && is_delimited(&site.field),
            Self::Repeat => site.index.is_some() && is_list,
            Self::Fill => is_list,
        }
    }
}

/// The growth of a message in relation to a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    Allowed,
    Excessive,
}

impl Size {
    pub(super) fn draw(self, limit: usize, rng: &mut StdRng) -> usize {
        match self {
            Self::Allowed if rng.random() => limit >> rng.random_range(0..16),
            Self::Allowed => rng.random_range(limit / 2..limit),
            Self::Excessive => rng.random_range(2 * limit..8 * limit),
        }
    }
}

/// A field that can be mutated.
struct Site {
    /// The index and type of each enclosing message below the root.
    path: Vec<(usize, MessageDescriptor)>,
    field: FieldDescriptor,
    /// The field's index in its message, or `None` if it is absent.
    index: Option<usize>,
    is_leaf: bool,
    /// Distinguishes the uses of a message type: the field's name, and the types of the enclosing envelopes.
    name: String,
}

pub(super) struct Mutator {
    identity: Arc<SigningIdentity>,
    rng: StdRng,
    /// The number of mutations of each site. The least used site is next, so a short run reaches all of them.
    uses: BTreeMap<String, usize>,
    /// The mutated sites, oldest first.
    used: Vec<String>,
}

impl Mutator {
    pub(super) fn new(identity: Arc<SigningIdentity>, rng: StdRng) -> Self {
        Self {
            identity,
            rng,
            uses: BTreeMap::new(),
            used: Vec::new(),
        }
    }

    /// Mutates a message of the named type. A mutation that grows the message adds about `growth` bytes.
    pub(super) fn mutate(&mut self, name: &str, message: &Bytes, mutation: Mutation, growth: usize) -> Bytes {
        let root = descriptor(name);
        let mut sites = self.sites(&root, message, &[], "");
        sites.shuffle(&mut self.rng);
        let rank = |site: &&Site| {
            (
                !mutation.suits(site),
                self.uses.get(&site.name).copied().unwrap_or(0),
            )
        };
        let site = sites.iter().min_by_key(rank).expect("a message type with fields");
        *self.uses.entry(site.name.clone()).or_default() += 1;
        self.used.push(site.name.clone());
        let mut enclosing = Vec::new();
        let mut inner = (&root, message.clone());
        for (index, kind) in &site.path {
            let field = fields(&inner.1).nth(*index).expect("a field on the path");
            enclosing.push((std::mem::replace(&mut inner, (kind, field.content)), *index));
        }
        let mut parts = self.apply(site, &inner.1, mutation, growth);
        for ((kind, message), index) in enclosing.iter().rev() {
            parts = self.replace(kind, message, *index, &parts);
        }
        parts.concat().into()
    }

    /// Treats the sites of the last `count` mutations as unused.
    pub(super) fn retry(&mut self, count: usize) {
        for name in self.used.drain(self.used.len() - count..) {
            self.uses.entry(name).and_modify(|uses| *uses -= 1);
        }
    }

    /// Lists all fields, descending into one random element of each list.
    fn sites(
        &mut self,
        kind: &MessageDescriptor,
        message: &Bytes,
        path: &[(usize, MessageDescriptor)],
        scope: &str,
    ) -> Vec<Site> {
        let scope = match envelope(kind, message) {
            Some(opened) => format!("{scope}{}/", opened.channel_header.r#type),
            None => scope.to_owned(),
        };
        let (present, mut sites): (Vec<Field>, _) = (fields(message).collect(), Vec::new());
        for field in kind.fields() {
            let occurrences = (0..present.len()).filter(|index| present[*index].number == field.number());
            let (index, inner) = (occurrences.choose(&mut self.rng), nested(&field, message));
            if let (Some(index), Some(inner)) = (index, &inner) {
                let path = [path, &[(index, inner.clone())]].concat();
                sites.extend(self.sites(inner, &present[index].content, &path, &scope));
            }
            let name = format!("{scope}{}", field.full_name());
            sites.push(Site {
                path: path.to_vec(),
                field,
                index,
                is_leaf: inner.is_none(),
                name,
            });
        }
        sites
    }

    /// Mutates a direct field of `message`.
    fn apply(&mut self, site: &Site, message: &Bytes, mutation: Mutation, growth: usize) -> Parts {
        let present: Vec<Field> = fields(message).collect();
        let mut parts: Vec<Parts> = present.iter().map(|field| vec![field.encoded.clone()]).collect();
        parts.push(Vec::new());
        let (field, number, index) = (
            &site.field,
            site.field.number(),
            site.index.unwrap_or(present.len()),
        );
        let (value, content) = present
            .get(index)
            .map_or((0, Bytes::new()), |old| (old.varint, old.content.clone()));
        let old = parts[index].clone();
        parts[index] = match mutation {
            Mutation::Change if is_delimited(field) => vec![delimited(number, &[&self.corrupt(&content)])],
            Mutation::Change => vec![varint(number, self.other_number(value))],
            Mutation::Remove => Vec::new(),
            Mutation::Shadow => [padded(number, Bytes::new(), site.is_leaf, growth), old].concat(),
            Mutation::Extend if self.rng.random_ratio(1, 4) => [old, padding(false, growth)].concat(),
            Mutation::Extend => padded(number, content, site.is_leaf, growth),
            Mutation::Repeat => {
                let others = present.iter().zip(&mut parts);
                let others = others.filter(|(other, _)| other.number != number && !other.content.is_empty());
                if let Some((other, part)) = others.choose(&mut self.rng) {
                    *part = padded(other.number, other.content.clone(), false, growth / 2);
                }
                [old, vec![copies(field, &content, growth / 2)]].concat()
            }
            Mutation::Fill => {
                let element = minimal(field, *GENERATED_DEPTHS.choose(&mut self.rng).expect("a depth"));
                [old, vec![copies(field, &element, growth)]].concat()
            }
        };
        parts.concat()
    }

    /// Replaces the content of a field, and signs it if it is the signed part of the member's envelope or of view data.
    fn replace(&self, kind: &MessageDescriptor, message: &Bytes, index: usize, content: &[Bytes]) -> Parts {
        let header = envelope(kind, message).and_then(|opened| opened.signature_header().ok());
        let is_signer = kind.name() == "SignedViewData"
            || header.is_some_and(|header| header.creator == self.identity.serialized());
        let signature = kind
            .get_field_by_name("signature")
            .filter(|_| is_signer)
            .map(|field| field.number());
        let length = content.iter().map(Bytes::len).sum();
        let encode = |(at, field): (usize, Field)| match field.number {
            number if at == index => [&[head(number, length)], content].concat(),
            number if Some(number) == signature => {
                vec![delimited(number, &[&self.identity.sign(&content.concat())])]
            }
            _ => vec![field.encoded],
        };
        fields(message).enumerate().flat_map(encode).collect()
    }

    fn other_number(&mut self, value: u64) -> u64 {
        let (small, power) = (self.rng.random_range(0..8), 1 << self.rng.random_range(0..64));
        let choices = [
            value.wrapping_add(1),
            value.wrapping_sub(1),
            small,
            power,
            power - 1,
            u64::MAX,
        ];
        *choices.choose(&mut self.rng).expect("a choice")
    }

    fn corrupt(&mut self, content: &[u8]) -> Vec<u8> {
        let (mut bytes, at) = (content.to_vec(), self.rng.random_range(0..=content.len()));
        match bytes.get_mut(at) {
            None => bytes.push(self.rng.random()),
            Some(byte) if self.rng.random() => *byte ^= 1 << self.rng.random_range(0..8),
            Some(_) => bytes.truncate(at),
        }
        bytes
    }
}

fn envelope(kind: &MessageDescriptor, message: &Bytes) -> Option<Opened> {
    (kind.name() == "Envelope").then(|| Opened::open(message.clone()).ok())?
}

fn is_delimited(field: &FieldDescriptor) -> bool {
    matches!(field.kind(), Kind::Bytes | Kind::String | Kind::Message(_))
}

/// Returns bytes that are valid at the end of a string, or else at the end of a message.
fn padding(is_string: bool, bytes: usize) -> Parts {
    let key = (!is_string).then(|| head(UNKNOWN_FIELD, bytes));
    key.into_iter().chain([vec![0; bytes].into()]).collect()
}

fn padded(number: u32, content: Bytes, is_string: bool, bytes: usize) -> Parts {
    let content = [vec![content], padding(is_string, bytes)].concat();
    [vec![head(number, content.iter().map(Bytes::len).sum())], content].concat()
}

/// Returns the content of `field` with one of each nested message, and no other data.
fn minimal(field: &FieldDescriptor, depth: usize) -> Vec<u8> {
    let (Kind::Message(kind), 1..) = (field.kind(), depth) else {
        return Vec::new();
    };
    let inner = kind.fields().filter(|inner| inner.kind().as_message().is_some());
    inner
        .flat_map(|inner| delimited(inner.number(), &[&minimal(&inner, depth - 1)]))
        .collect()
}

/// Repeats a field up to a total size. A key or an unknown field makes the copies distinct, so that no cache hides
/// their cost.
fn copies(field: &FieldDescriptor, content: &[u8], bytes: usize) -> Bytes {
    let key = if field.is_map() {
        delimited(1, &[&[0; KEY_BYTES]])
    } else if content.is_empty() {
        Bytes::new()
    } else {
        delimited(UNKNOWN_FIELD, &[&[0; KEY_BYTES]])
    };
    let one = delimited(field.number(), &[content, &key]);
    let mut all = one.repeat(bytes.div_ceil(one.len()));
    if !key.is_empty() {
        for (index, copy) in all.chunks_mut(one.len()).enumerate() {
            let digit = |place: usize| b"abcdefghijklmnopqrstuvwxyz012345"[(index >> (5 * place)) % 32];
            copy[one.len() - KEY_BYTES..].copy_from_slice(&[digit(0), digit(1), digit(2), digit(3)]);
        }
    }
    all.into()
}
