//! Requests, which are envelopes waiting to be ordered, and their identifiers (`docs/spec/bft.md` §1.6).

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use configtx::outline;
use prost::{DecodeError, Message};
use protos::TxId;
use protos::block::Hash;
use protos::envelope::{Opened, header_type};
use protos::hash::Sha256;
use protos::limits::{Field, contents, fields};
use protos::wire::common::HeaderType;

use crate::chain::{Submission, SubmissionKind};

/// Maximum number of creator hashes per cache.
const CACHED_CREATORS_MAX: usize = 32;
/// Larger creators are not cached. An identity with its certificate is about 1 KiB.
const CACHED_CREATOR_BYTES_MAX: usize = 4096;

/// Identifies a request within this node. Two ids are equal if and only if the requests have the same [`RequestInfo`].
/// The transaction id is not used, because computing it would require hashing the creator's certificate for every
/// envelope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RequestId {
    /// SHA-256 of the nonce, or of the config update.
    pub id: Hash,
    /// SHA-256 of the creator.
    pub client: Hash,
}

/// Displays the request in a block entry as `client:id`, the format that all members log.
#[derive(Clone, PartialEq, Eq)]
pub struct RequestInfo(pub Bytes);

/// An envelope that this node has validated.
#[derive(Clone, Debug)]
pub struct Request {
    pub id: RequestId,
    pub submission: Submission,
    /// The config has changed since the envelope's signature was verified.
    pub is_renewed: bool,
}

/// An envelope without readable headers, or a config envelope without a readable update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode the envelope's headers")]
pub struct UnreadableRequest;

/// The hashes of recent creators.
#[derive(Debug, Default)]
pub(crate) struct CreatorCache(BTreeMap<Vec<u8>, Hash>);

impl CreatorCache {
    fn hash(&mut self, creator: &[u8]) -> Hash {
        if let Some(hash) = self.0.get(creator) {
            return *hash;
        }
        let hash = Sha256::digest(creator);
        if creator.len() <= CACHED_CREATOR_BYTES_MAX {
            if self.0.len() == CACHED_CREATORS_MAX {
                self.0.clear();
            }
            // Copy the creator, because a slice would keep the whole block in memory.
            self.0.insert(creator.to_vec(), hash);
        }
        hash
    }
}

/// The first field of `common.ChannelHeader`.
#[derive(Message)]
struct ChannelHeaderType {
    #[prost(int32, tag = "1")]
    value: i32,
}

/// The fields that identify a request.
enum Identity<'a> {
    Normal {
        creator: &'a [u8],
        nonce: &'a [u8],
    },
    /// Each member wraps and signs the same config update separately, so only the update identifies the request.
    Config {
        creator: Bytes,
        update: Bytes,
    },
}

/// Returns the last values of the byte strings with the numbers 1 and 2, or `None` if a field is malformed.
fn first_two<'a>(
    fields: impl Iterator<Item = Result<Field<'a>, DecodeError>>,
) -> Option<(&'a [u8], &'a [u8])> {
    let (mut first, mut second) = (&[][..], &[][..]);
    for field in fields {
        let field = field.ok()?;
        match field.number {
            1 => first = field.content?,
            2 => second = field.content?,
            _ => {}
        }
    }
    Some((first, second))
}

impl<'a> Identity<'a> {
    /// Skips the fields that do not identify a request, because every node calls this for every ordered envelope.
    fn from_entry(entry: &'a Bytes) -> Option<Self> {
        let payload = contents(entry, 1).last()?;
        // Protobuf merges repeated headers.
        let (channel_header, signature_header) = first_two(contents(payload, 1).flat_map(fields))?;
        if channel_header.is_empty() {
            return None;
        }
        if ChannelHeaderType::decode(channel_header).ok()?.value == HeaderType::Config as i32 {
            return Self::from_config(&Opened::open(entry.clone()).ok()?);
        }
        Self::from_signature_header(signature_header)
    }

    fn from_opened(request: &'a Opened) -> Option<Self> {
        if request.channel_header.r#type == HeaderType::Config as i32 {
            return Self::from_config(request);
        }
        Self::from_signature_header(&request.signature_header)
    }

    fn from_config(request: &Opened) -> Option<Self> {
        let update = outline::last_update(request.data.clone()).ok()??;
        Self::from_update(update.encode_to_vec().into())
    }

    fn from_signature_header(header: &'a [u8]) -> Option<Self> {
        let (creator, nonce) = first_two(fields(header))?;
        Some(Self::Normal { creator, nonce })
    }

    fn from_update(update: Bytes) -> Option<Self> {
        let creator = Opened::open(update.clone())
            .ok()?
            .signature_header()
            .ok()?
            .creator;
        Some(Self::Config { creator, update })
    }

    fn id(&self, creators: &mut CreatorCache) -> RequestId {
        // The first byte provides domain separation between nonces and config updates.
        let (creator, kind, content) = match self {
            Self::Normal { creator, nonce } => (*creator, [0], *nonce),
            Self::Config { creator, update } => (&creator[..], [1], &update[..]),
        };
        let mut id = Sha256::default();
        id.update(kind);
        id.update(content);
        RequestId {
            id: id.finalize(),
            client: creators.hash(creator),
        }
    }
}

/// Returns the serialized update in a CONFIG envelope or in the wrapper of one. It stays the same when a leader wraps the
/// update again.
pub(crate) fn config_update(entry: &Bytes) -> Option<Bytes> {
    let config = match HeaderType::try_from(header_type(entry)?).ok()? {
        HeaderType::Config => Opened::open(entry.clone()).ok()?,
        HeaderType::OrdererTransaction => configtx::system::wrapped_config(entry)?,
        _ => return None,
    };
    Some(outline::last_update(config.data).ok()??.encode_to_vec().into())
}

impl Request {
    pub fn new(submission: Submission) -> Result<Self, UnreadableRequest> {
        Ok(Self {
            id: RequestId::from_entry(submission.envelope.entry()).ok_or(UnreadableRequest)?,
            submission,
            is_renewed: false,
        })
    }

    pub(crate) fn info(&self) -> RequestInfo {
        RequestInfo(self.submission.envelope.entry().clone())
    }

    /// Whether a leader may propose the request without validating it again. A config may have become invalid, because
    /// certificate validity periods apply.
    pub(crate) fn is_checked(&self) -> bool {
        self.submission.kind == SubmissionKind::Normal && !self.is_renewed
    }
}

impl RequestId {
    /// Returns the id of a block entry, or `None` if its headers cannot be read.
    pub fn from_entry(entry: &Bytes) -> Option<Self> {
        Self::with_cache(entry, &mut CreatorCache::default())
    }

    pub(crate) fn with_cache(entry: &Bytes, creators: &mut CreatorCache) -> Option<Self> {
        Some(Identity::from_entry(entry)?.id(creators))
    }

    /// Returns one id per entry. An unreadable entry gets the default id, which no request has.
    pub(crate) fn from_entries(entries: &[Bytes]) -> Vec<Self> {
        let mut creators = CreatorCache::default();
        let ids = entries.iter().map(|entry| Self::with_cache(entry, &mut creators));
        ids.map(Option::unwrap_or_default).collect()
    }

    pub(crate) fn from_opened(request: &Opened, creators: &mut CreatorCache) -> Option<Self> {
        Some(Identity::from_opened(request)?.id(creators))
    }

    /// Returns the id of an envelope as submitted by a client. A config update has the same id as the config request
    /// created from it.
    pub(crate) fn from_submitted(entry: &Bytes, creators: &mut CreatorCache) -> Option<Self> {
        let opened = Opened::open(entry.clone()).ok()?;
        if opened.channel_header.r#type == HeaderType::ConfigUpdate as i32 {
            return Some(Identity::from_update(entry.clone())?.id(creators));
        }
        Self::from_opened(&opened, creators)
    }
}

impl Ord for RequestId {
    fn cmp(&self, other: &Self) -> Ordering {
        // The first word nearly always differs, which avoids a call to `memcmp`.
        let word = |request: &Self| request.id.first_chunk().copied().map(u64::from_be_bytes);
        let whole = || (&self.id, &self.client).cmp(&(&other.id, &other.client));
        word(self).cmp(&word(other)).then_with(whole)
    }
}

impl PartialOrd for RequestId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for RequestInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (creator, id) = match Identity::from_entry(&self.0) {
            Some(Identity::Normal { creator, nonce }) => {
                let id = *TxId::compute(nonce, creator).as_bytes();
                (Sha256::digest(creator), id)
            }
            Some(Identity::Config { creator, update }) => (Sha256::digest(creator), Sha256::digest(update)),
            None => return f.write_str(":"),
        };
        write!(f, "{}:{}", hex::encode(creator), hex::encode(id))
    }
}

impl fmt::Debug for RequestInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use protos::wire::common::SignatureHeader;

    use super::*;

    #[test]
    fn requests_differ_by_creator_by_nonce_and_by_kind() {
        let normal = |creator: &'static str, nonce: &'static str| Identity::Normal {
            creator: creator.as_bytes(),
            nonce: nonce.as_bytes(),
        };
        let config = Identity::Config {
            creator: "a".into(),
            update: "1".into(),
        };
        // The last two normal requests have the same transaction id.
        let identities = [
            normal("a", "1"),
            normal("a", "2"),
            normal("b", "1"),
            normal("1b", ""),
            config,
        ];
        let mut creators = CreatorCache::default();
        let ids = identities.each_ref().map(|identity| identity.id(&mut creators));
        assert_eq!(std::collections::BTreeSet::from(ids).len(), identities.len());
        assert_eq!(ids, identities.map(|one| one.id(&mut CreatorCache::default())));
    }

    #[test]
    fn entry_and_opened_envelope_have_the_same_id() {
        let field = |number: u8, parts: &[&[u8]]| {
            let content = parts.concat();
            [
                &[(number << 3) | 2, u8::try_from(content.len()).unwrap()],
                &content[..],
            ]
            .concat()
        };
        let signer = |nonce: &[u8]| field(2, &[&field(1, &[b"creator"]), &field(2, &[nonce])]);
        let first = field(1, &[&field(1, &[&[8, 1, 8, 3]]), &signer(b"a")]);
        let second = field(1, &[&signer(b"b"), &signer(b"c")]);
        let envelope = [
            field(1, &[&first]),
            field(1, &[&first, &second]),
            field(2, &[b"s"]),
        ]
        .concat();
        let (mut creators, mut readable) = (CreatorCache::default(), 0);
        for (at, byte) in (0..envelope.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let entry = Bytes::from([&envelope[..at], &[byte], &envelope[at + 1..]].concat());
            let id = RequestId::from_entry(&entry);
            if let Ok(opened) = Opened::open(entry) {
                assert_eq!(
                    id,
                    RequestId::from_opened(&opened, &mut creators),
                    "{byte} at {at}"
                );
                if opened.channel_header.r#type != HeaderType::Config as i32 {
                    let decoded = SignatureHeader::decode(opened.signature_header).ok();
                    let expected = decoded.as_ref().map(|SignatureHeader { creator, nonce }| {
                        Identity::Normal { creator, nonce }.id(&mut creators)
                    });
                    assert_eq!(id, expected, "{byte} at {at}");
                }
                readable += usize::from(id.is_some());
            }
        }
        assert!(readable > 1000, "{readable}");
    }

    #[test]
    fn creator_cache_is_bounded() {
        let mut creators = CreatorCache::default();
        for creator in (0..3 * CACHED_CREATORS_MAX).map(usize::to_be_bytes) {
            assert_eq!(creators.hash(&creator), Sha256::digest(creator));
            assert!(creators.0.len() <= CACHED_CREATORS_MAX);
        }
        let large = [7; CACHED_CREATOR_BYTES_MAX + 1];
        assert_eq!(creators.hash(&large), Sha256::digest(large));
        assert!(!creators.0.contains_key(&large[..]));
    }
}
