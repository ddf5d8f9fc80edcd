//! The ways to change one field.

use std::fmt;

use identity::Certificate;
use protos::limits::Field;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::Organisation;
use super::contents::{Draft, Flaw, key};
use super::fields::{Path, UNKNOWN, distinct_fields, element, varint};

const BOUNDARIES: [u64; 5] = [0, (1 << 31) - 1, 1 << 31, (1 << 32) - 1, u64::MAX];
/// One more than the last value of the longest enum in a config.
const ENUM_MAX: u64 = 5;
/// The enums that a config stores as text.
const WORDS: [&[&str]; 4] = [
    &["SHA2", "SHA3"],
    &["SHA256", "SHA3_256"],
    &["Admins", "Readers", "Writers", "/Channel/Admins"],
    &["admin", "client", "orderer", "peer"],
];
/// The last field number of the longest message in a group.
const FIELD_NUMBER_MAX: u32 = 11;
const FEW: usize = 3;
/// Exceeds the limits that do not depend on the size of the config.
const MANY: usize = 130;
/// The numbers of certificates or lists that one mutation adds.
const COUNTS: [usize; 4] = [1, FEW, 40, MANY];
/// An upper bound for the keys and lengths around a field.
const FRAMING_BYTES: usize = 64;

/// New lists and certificates are not derived from existing fields, so their operators have to know these positions.
const MSP_NAME: [u32; 5] = [3, 2, 2, 2, 1];
const REVOCATION_LIST: u32 = 5;
const ADMINS: u32 = 4;
const ROOTS: [u32; 2] = [2, 9];
const INTERMEDIATES: [u32; 2] = [3, 10];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operator {
    Remove,
    Repeat,
    /// Pads the field, up to the size limit.
    Lengthen,
    /// Adds distinct copies of the field, up to the size limit.
    Multiply,
    /// Adds a few distinct copies of a name.
    Extend,
    Boundary,
    /// Writes a small number into the field, or into an absent field next to it.
    Enum,
    Word,
    AddUnknownField,
    /// Copies the other organisation's field to the same position, or to another field of the same message.
    Copy,
    /// Like `Copy` for a certificate, but with the faulty organisation's key.
    Imitate,
    Revoke,
    /// Lists copies of the administrator's certificate with new keys.
    IssueAdmins,
    /// Lists the CA's certificate as any kind of CA, or copies of it with new keys.
    IssueCas,
    /// Like `Revoke`, with any number of lists, which may be flawed.
    IssueLists,
    /// Replaces a certificate or list with a flawed copy, or adds one.
    Distort,
}

/// A field of the faulty organisation.
pub(super) struct Site<'a> {
    pub(super) path: Path,
    pub(super) field: Field<'a>,
    /// The message that contains the field.
    pub(super) parent: &'a [u8],
    /// The content of the same field of the other organisation.
    pub(super) model: Option<&'a [u8]>,
}

pub(super) struct Edit {
    position: Position,
    fields: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
enum Position {
    Instead,
    Before,
    After,
}

impl Operator {
    /// The operators that change the contents of certificates and lists.
    pub(crate) const CONTENTS: [Self; 4] =
        [Self::IssueAdmins, Self::IssueCas, Self::IssueLists, Self::Distort];

    /// All other operators except `Extend`. Ends with the ones that can lock out the administrator.
    pub(crate) const MAIN: [Self; 11] = [
        Self::Repeat,
        Self::Imitate,
        Self::Multiply,
        Self::Lengthen,
        Self::AddUnknownField,
        Self::Boundary,
        Self::Enum,
        Self::Copy,
        Self::Remove,
        Self::Word,
        Self::Revoke,
    ];

    pub(super) fn suits(self, site: &Site<'_>) -> bool {
        let content = site.field.content;
        match self {
            Self::Remove | Self::Repeat | Self::AddUnknownField => true,
            Self::Lengthen | Self::Multiply => content.is_some(),
            Self::Extend => content.is_some_and(|content| is_text(content) && !is_pem(content)),
            Self::Boundary => content.is_none(),
            Self::Enum => site.enum_number().is_some(),
            Self::Word => content.and_then(synonyms).is_some(),
            Self::Copy => site.model.is_some() && site.model != content,
            Self::Imitate => site.model.and_then(certificate).is_some(),
            Self::Revoke | Self::IssueAdmins | Self::IssueCas | Self::IssueLists => site.path == MSP_NAME,
            Self::Distort => content.is_some_and(is_pem),
        }
    }

    pub(super) fn edit(
        self,
        site: &Site<'_>,
        own: &Organisation,
        free_bytes: usize,
        random: &mut StdRng,
    ) -> Option<Edit> {
        use Position::{After, Before, Instead};
        let number = site.field.number;
        let content = site.field.content.unwrap_or_default();
        let growth = (free_bytes / *[1, 8, 64, 64].choose(random)?).saturating_sub(FRAMING_BYTES);
        let count = *[1, MANY].choose(random)?;
        let beside = *[Before, After].choose(random)?;
        let anywhere = *[Instead, Before, After].choose(random)?;
        let other_number = random.random_range(1..=FIELD_NUMBER_MAX);
        let destination = *[number, number, other_number].choose(random)?;
        let distinct_copy = |index| element(number, &varied(content, index, own));
        let (position, fields) = match self {
            Self::Remove => (Instead, Vec::new()),
            Self::Repeat => (After, fill(count, free_bytes, |_| site.field.encoded.to_vec())),
            Self::Lengthen => (Instead, element(number, &padded(content, growth))),
            Self::Multiply => (beside, fill(usize::MAX, growth, distinct_copy)),
            Self::Extend => (beside, fill(FEW, free_bytes, distinct_copy)),
            Self::Boundary => (Instead, varint(number, *BOUNDARIES.choose(random)?)),
            Self::Enum => (
                After,
                varint(site.enum_number()?, random.random_range(0..=ENUM_MAX)),
            ),
            Self::Word => (
                Instead,
                element(number, synonyms(content)?.choose(random)?.as_bytes()),
            ),
            Self::AddUnknownField => (After, varint(UNKNOWN, 1)),
            Self::Copy => (anywhere, element(destination, site.model?)),
            Self::Imitate => {
                let model = site.model?;
                let copy = |index| element(destination, &varied(model, index, own));
                (anywhere, fill(count, free_bytes, copy))
            }
            Self::Revoke => (After, element(REVOCATION_LIST, &revocation_list(own, random))),
            Self::IssueAdmins => (After, new_admins(own, free_bytes, random)?),
            Self::IssueCas => (After, new_cas(own, free_bytes, random)?),
            Self::IssueLists => (After, new_lists(own, free_bytes, random)?),
            Self::Distort => {
                let flawed =
                    Draft::read(content)?.sign(Flaw::Element, random, |signed| own.ca.0.sign(signed));
                (anywhere, element(number, flawed.as_bytes()))
            }
        };
        (self == Self::Remove || !fields.is_empty()).then_some(Edit { position, fields })
    }
}

impl Site<'_> {
    /// An enum with the value 0 is not encoded, and is one of the first two fields of its message.
    fn enum_number(&self) -> Option<u32> {
        if self.field.content.is_none() {
            return Some(self.field.number);
        }
        let present = distinct_fields(self.parent);
        (1..=2).find(|number| present.iter().all(|field| field.number != *number))
    }
}

impl Edit {
    pub(super) fn apply(&self, field: &Field<'_>) -> Vec<u8> {
        match self.position {
            Position::Instead => self.fields.clone(),
            Position::Before => [&self.fields, field.encoded].concat(),
            Position::After => [field.encoded, &self.fields].concat(),
        }
    }
}

impl fmt::Display for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.fields.len();
        let start = self.fields[..bytes.min(24)].escape_ascii();
        write!(f, "{:?}, {bytes} bytes, \"{start}\"", self.position)
    }
}

pub(super) fn is_text(content: &[u8]) -> bool {
    is_pem(content) || content.iter().all(u8::is_ascii_graphic)
}

fn is_pem(content: &[u8]) -> bool {
    content.starts_with(b"-----BEGIN")
}

fn certificate(content: &[u8]) -> Option<Certificate> {
    is_pem(content).then(|| Certificate::from_pem(content).ok())?
}

fn synonyms(content: &[u8]) -> Option<&'static [&'static str]> {
    WORDS
        .into_iter()
        .find(|words| words.iter().any(|word| word.as_bytes() == content))
}

/// Concatenates up to `count` fields, within `bytes_max`.
fn fill(count: usize, bytes_max: usize, field: impl FnMut(usize) -> Vec<u8>) -> Vec<u8> {
    let mut fields = Vec::new();
    for next in (0..count).map(field) {
        if fields.len() + next.len() > bytes_max {
            break;
        }
        fields.extend(next);
    }
    fields
}

fn padded(content: &[u8], bytes: usize) -> Vec<u8> {
    if is_pem(content) {
        [content, &vec![b'\n'; bytes]].concat()
    } else if is_text(content) {
        [&vec![b'a'; bytes], content].concat()
    } else {
        [content, &element(UNKNOWN, &vec![0; bytes])].concat()
    }
}

/// Returns a copy of `content` in which the first certificate or name is different for each index.
fn varied(content: &[u8], index: usize, own: &Organisation) -> Vec<u8> {
    if is_pem(content) {
        let imitation = certificate(content).map(|model| own.ca.imitate(&model, index).into_bytes());
        return imitation.unwrap_or_else(|| content.to_vec());
    }
    if is_text(content) {
        return [format!("g{index}-").as_bytes(), content].concat();
    }
    let vary = |field: Field<'_>| match field.content {
        Some(first) if field.number == 1 => element(1, &varied(first, index, own)),
        _ => field.encoded.to_vec(),
    };
    protos::limits::fields(content).flatten().flat_map(vary).collect()
}

fn revocation_list(own: &Organisation, random: &mut StdRng) -> Vec<u8> {
    let mut revoked = Vec::new();
    if random.random_bool(0.8) {
        revoked.extend(own.nodes.iter().map(|node| &node.identity));
    }
    for (identity, probability) in [(&own.user, 0.5), (&own.admin, 0.15)] {
        revoked.extend(random.random_bool(probability).then_some(identity));
    }
    own.ca.revoke(&revoked).into_bytes()
}

fn new_admins(own: &Organisation, bytes_max: usize, random: &mut StdRng) -> Option<Vec<u8>> {
    let count = *COUNTS.choose(random)?;
    let flaw = if count == 1 {
        Flaw::draw(random)
    } else {
        Flaw::None
    };
    Some(fill(count, bytes_max, |index| {
        let draft = Draft::of(&own.admin).with_key(index);
        element(
            ADMINS,
            draft
                .sign(flaw, random, |signed| own.ca.0.sign(signed))
                .as_bytes(),
        )
    }))
}

fn new_cas(own: &Organisation, bytes_max: usize, random: &mut StdRng) -> Option<Vec<u8>> {
    let number = *[ROOTS, ROOTS, INTERMEDIATES].choose(random)?.choose(random)?;
    if random.random_bool(0.3) {
        return Some(element(number, own.ca.0.certificate().to_pem().as_bytes()));
    }
    let count = *COUNTS.choose(random)?;
    let flaw = if count == 1 {
        Flaw::draw(random)
    } else {
        Flaw::None
    };
    Some(fill(count, bytes_max, |index| {
        let draft = Draft::of(&own.ca.0).with_key(index);
        let certificate = if ROOTS.contains(&number) {
            draft.sign(flaw, random, |signed| key(index).sign(signed))
        } else {
            draft.sign(flaw, random, |signed| own.ca.0.sign(signed))
        };
        element(number, certificate.as_bytes())
    }))
}

fn new_lists(own: &Organisation, bytes_max: usize, random: &mut StdRng) -> Option<Vec<u8>> {
    let mut revoked: Vec<_> = own
        .nodes
        .iter()
        .map(|node| &node.identity)
        .chain([&own.user, &own.admin])
        .collect();
    revoked.retain(|_| random.random_bool(0.7));
    let draft = Draft::read(own.ca.revoke(&revoked).as_bytes())?;
    let (count, flaw) = (*COUNTS.choose(random)?, Flaw::draw(random));
    let list = draft.sign(flaw, random, |signed| own.ca.0.sign(signed));
    Some(fill(count, bytes_max, |_| {
        element(REVOCATION_LIST, list.as_bytes())
    }))
}
