//! The read-write set of a Fabric transaction: public keys, range queries, key metadata and the hashes of private data.

use bytes::Bytes;
use serde::Serialize;

use super::fields::{Field, Shape, all, at, bytes, number, unexpected};
use super::{Excerpt, Omissions, name_from_bytes};

/// Fields of `Version`: block number and transaction number.
const VERSION: Shape = &[Field::Number, Field::Number];
/// Fields of `KVRead` and `KVReadHash`: key and version.
const READ: Shape = &[Field::Bytes, Field::Message(VERSION)];
/// Fields of `KVWrite`: key, delete flag and value.
const WRITE: Shape = &[Field::Bytes, Field::Number, Field::Bytes];
/// Fields of `KVWriteHash`: key hash, delete flag, value hash and purge flag.
const HASHED_WRITE: Shape = &[Field::Bytes, Field::Number, Field::Bytes, Field::Number];
/// Fields of `KVMetadataWrite` and `KVMetadataWriteHash`: key and name-value entries.
const METADATA_WRITE: Shape = &[Field::Bytes, Field::Repeated(&[Field::Bytes, Field::Bytes])];
/// Fields of `RangeQueryInfo`: start key, end key, exhausted flag, and the results either as reads or as a Merkle
/// summary.
const RANGE_QUERY: Shape = &[
    Field::Bytes,
    Field::Bytes,
    Field::Number,
    Field::Message(&[Field::Repeated(READ)]),
    Field::Message(&[Field::Number, Field::Number, Field::RepeatedBytes]),
];
/// Fields of `KVRWSet`.
const PUBLIC: Shape = &[
    Field::Repeated(READ),
    Field::Repeated(RANGE_QUERY),
    Field::Repeated(WRITE),
    Field::Repeated(METADATA_WRITE),
];
/// Fields of `HashedRWSet`.
const HASHED: Shape = &[
    Field::Repeated(READ),
    Field::Repeated(HASHED_WRITE),
    Field::Repeated(METADATA_WRITE),
];
/// Fields of `CollectionHashedReadWriteSet`: name, hashed set, and hash of the private set.
const COLLECTION: Shape = &[Field::Bytes, Field::Message(HASHED), Field::Bytes];
/// Fields of `TxReadWriteSet`: the data model, and each namespace's name, public set and collections.
const SET: Shape = &[
    Field::Number,
    Field::Repeated(&[Field::Bytes, Field::Message(PUBLIC), Field::Repeated(COLLECTION)]),
];

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ReadWriteSet {
    reads: Vec<Read>,
    writes: Vec<Write>,
    range_queries: Vec<RangeQuery>,
    /// The keys that range queries returned.
    range_reads: Vec<Read>,
    metadata_writes: Vec<MetadataWrite>,
    collections: Vec<Collection>,
    private_reads: Vec<Read>,
    private_writes: Vec<Write>,
}

/// A namespace, or a private data collection in it.
#[derive(Clone, Debug, Serialize)]
struct Scope {
    namespace: String,
    /// If set, keys and written values are hashes.
    collection: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ScopedKey {
    #[serde(flatten)]
    scope: Scope,
    /// The key. This field, `key_kind` and `key_bytes` correspond to the fields of an [`Excerpt`].
    key: String,
    key_kind: &'static str,
    key_bytes: usize,
}

#[derive(Debug, Serialize)]
struct Read {
    #[serde(flatten)]
    key: ScopedKey,
    /// The block and transaction that last wrote the key, or `None` if the key did not exist.
    version: Option<String>,
}

#[derive(Debug, Serialize)]
struct Write {
    #[serde(flatten)]
    key: ScopedKey,
    deleted: bool,
    purged: bool,
    value: Excerpt,
}

#[derive(Debug, Serialize)]
struct RangeQuery {
    #[serde(flatten)]
    scope: Scope,
    start: Excerpt,
    end: Excerpt,
    /// Whether the chaincode read to the end of the range.
    exhausted: bool,
}

#[derive(Debug, Serialize)]
struct MetadataWrite {
    #[serde(flatten)]
    key: ScopedKey,
    /// None if the write deletes the key's metadata.
    name: Option<String>,
    value: Excerpt,
}

#[derive(Debug, Serialize)]
struct Collection {
    #[serde(flatten)]
    scope: Scope,
    /// Hash of the private read-write set.
    hash: Excerpt,
}

/// A serialized part of the set, with its scope.
type Part = (Scope, Bytes);

impl ReadWriteSet {
    /// Reads a `TxReadWriteSet`. Everything that is not returned is added to `omissions`.
    pub(crate) fn read(set: &Bytes, omissions: &mut Omissions) -> Self {
        let namespaces = || {
            all(set, 2).map(|part| {
                let namespace = name_from_bytes(&bytes(&part, 1));
                (
                    Scope {
                        namespace,
                        collection: None,
                    },
                    part,
                )
            })
        };
        let collections = || {
            children(namespaces(), 3).map(|(scope, part)| {
                let collection = Some(name_from_bytes(&bytes(&part, 1)));
                (Scope { collection, ..scope }, part)
            })
        };
        let public = |field| children(children(namespaces(), 2), field);
        let private = |field| children(children(collections(), 2), field);
        let metadata = public(4).chain(private(3)).flat_map(metadata_entries);
        let range_hashes = children(children(public(2), 5), 3).count();
        omissions.add(range_hashes, "hashes of range query results");
        omissions.add(
            unexpected(set, SET),
            "unknown or malformed fields of the read-write set",
        );
        Self {
            reads: omissions.first("reads", public(1), read),
            writes: omissions.first("writes", public(3), write),
            range_queries: omissions.first("range queries", public(2), range_query),
            range_reads: omissions.first("range query results", children(children(public(2), 4), 1), read),
            metadata_writes: omissions.first("metadata writes", metadata, metadata_write),
            collections: omissions.first("collections", collections(), |(scope, part)| Collection {
                scope,
                hash: Excerpt::hex(&bytes(&part, 3)),
            }),
            private_reads: omissions.first("private reads", private(1), read),
            private_writes: omissions.first("private writes", private(2), write),
        }
    }
}

/// Returns the values of `field` in each part.
fn children(parts: impl Iterator<Item = Part>, field: u32) -> impl Iterator<Item = Part> {
    parts.flat_map(move |(scope, part)| all(&part, field).map(move |child| (scope.clone(), child)))
}

/// Reads the key of an entry. All entry types store their key in field 1.
fn scoped_key(scope: Scope, entry: &Bytes) -> ScopedKey {
    let key = bytes(entry, 1);
    let key = if scope.collection.is_some() {
        Excerpt::hex(&key)
    } else {
        Excerpt::key(&key)
    };
    ScopedKey {
        scope,
        key: key.text,
        key_kind: key.kind,
        key_bytes: key.bytes,
    }
}

fn read((scope, entry): Part) -> Read {
    let version = at(&entry, &[2]);
    Read {
        key: scoped_key(scope, &entry),
        version: version.map(|version| {
            format!(
                "block {}, transaction {}",
                number(&version, 1),
                number(&version, 2)
            )
        }),
    }
}

fn write((scope, entry): Part) -> Write {
    let (value, is_private) = (bytes(&entry, 3), scope.collection.is_some());
    Write {
        key: scoped_key(scope, &entry),
        deleted: number(&entry, 2) != 0,
        purged: is_private && number(&entry, 4) != 0,
        value: if is_private {
            Excerpt::hex(&value)
        } else {
            Excerpt::from_bytes(&value)
        },
    }
}

fn range_query((scope, query): Part) -> RangeQuery {
    RangeQuery {
        scope,
        start: Excerpt::key(&bytes(&query, 1)),
        end: Excerpt::key(&bytes(&query, 2)),
        exhausted: number(&query, 3) != 0,
    }
}

/// Pairs a metadata write with each of its entries. A write without entries is returned once, paired with `None`.
fn metadata_entries(write: Part) -> impl Iterator<Item = (Part, Option<Bytes>)> {
    let mut entries = all(&write.1, 2);
    let first = entries.next();
    std::iter::once(first)
        .chain(entries.map(Some))
        .map(move |entry| (write.clone(), entry))
}

fn metadata_write(((scope, write), entry): (Part, Option<Bytes>)) -> MetadataWrite {
    MetadataWrite {
        key: scoped_key(scope, &write),
        name: entry.as_ref().map(|entry| name_from_bytes(&bytes(entry, 1))),
        value: Excerpt::from_bytes(&bytes(&entry.unwrap_or_default(), 2)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn field(number: u32, value: impl AsRef<[u8]>) -> Vec<u8> {
        let mut encoded = Vec::new();
        prost::encoding::bytes::encode(number, &value.as_ref().to_vec(), &mut encoded);
        encoded
    }

    /// Builds a set with one namespace, and returns its view and omissions.
    fn shown(public: &[u8], collections: &[u8]) -> (Value, Value) {
        let namespace = [&field(1, "trade"), &field(2, public), collections].concat();
        let mut omissions = Omissions::default();
        let set = ReadWriteSet::read(&field(2, namespace).into(), &mut omissions);
        (json!(set), json!(omissions))
    }

    #[test]
    fn private_data_is_shown_as_hashes_with_its_collection() {
        let purge = [field(1, "k"), vec![0x10, 1], field(3, "v"), vec![0x20, 1]].concat();
        let hashed = [field(1, field(1, "r")), field(2, purge), field(3, field(1, "m"))].concat();
        let collection = [field(1, "prices"), field(2, hashed), field(3, "h")].concat();
        let (set, omissions) = shown(&[], &field(3, collection));
        let write = &set["privateWrites"][0];
        assert_eq!(
            json!([
                write["collection"],
                write["key"],
                write["value"]["text"],
                write["purged"]
            ]),
            json!(["prices", "6b", "76", true])
        );
        assert_eq!(set["privateReads"][0]["key"], "72");
        assert_eq!(set["metadataWrites"][0]["key"], "6d");
        assert_eq!(set["collections"][0]["hash"]["text"], "68");
        assert_eq!(omissions, json!([]));
    }

    #[test]
    fn range_queries_and_key_metadata_are_shown() {
        let query = [field(1, "a"), field(2, "z"), field(4, field(1, field(1, "lot7")))].concat();
        let entry = [field(1, "VALIDATION_PARAMETER"), field(2, "policy")].concat();
        let metadata = [field(1, "lot7"), field(2, entry)].concat();
        let (set, omissions) = shown(&[field(2, query), field(4, metadata)].concat(), &[]);
        assert_eq!(set["rangeQueries"][0]["end"]["text"], "z");
        assert_eq!(set["rangeReads"][0]["key"], "lot7");
        assert_eq!(set["metadataWrites"][0]["name"], "VALIDATION_PARAMETER");
        assert_eq!(omissions, json!([]));
    }

    #[test]
    fn composite_and_binary_keys_keep_their_bytes() {
        let composite = "\0owner~lot\0mill\0lot7\0";
        let binary = [field(1, [0xff]), field(3, "value")].concat();
        let (set, _) = shown(&[field(3, field(1, composite)), field(3, binary)].concat(), &[]);
        assert_eq!(set["writes"][0]["key"], composite);
        let binary = &set["writes"][1];
        assert_eq!(
            json!([binary["key"], binary["keyKind"], binary["value"]["text"]]),
            json!(["ff", "hex", "value"])
        );
    }

    #[test]
    fn unknown_fields_and_range_hashes_are_named_as_omitted() {
        let summary = field(2, field(5, [field(3, "x"), field(3, "y")].concat()));
        let (_, omissions) = shown(&[summary, field(9, "new"), vec![0x1a, 99]].concat(), &[]);
        let expected = [
            "2 hashes of range query results",
            "2 unknown or malformed fields of the read-write set",
        ];
        assert_eq!(omissions, json!(expected));
    }
}
