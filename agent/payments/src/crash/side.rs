//! One of the two members, with its disk.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use super::Slot;
use crate::pair::{HashFacts, Pair, PairContext, Steps};
use crate::preimages::{Hash, hash};
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::{Pair as Record, Request};
use state::crash::disk::Disk;
use state::crash::open;
use state::fold::{Source as _, Writes};
use state::modules::settlement::states::Id;
use state::store::Store;
use state::testing::key;
use state::wire::settlement::{Balances, LedgerState, Params, Part, SubState};

const RECORD: &[u8] = b"pair";
pub(super) const SUBS: &[u8] = b"sub/";
pub(super) const PREIMAGES: &[u8] = b"known/";
/// Initial balance of each member, larger than its total payments.
const FIRST: u64 = 1_000_000;

pub(super) struct Side {
    pub(super) disk: Disk,
    pub(super) store: Store,
    pub(super) pair: Pair,
    /// The results reported to this member, by party.
    pub(super) reported: [BTreeMap<Slot, Request>; 2],
    /// The content that this member signed for each version.
    pub(super) signed: BTreeMap<Slot, Bytes>,
}

pub(super) fn each(amount: u64) -> Balances {
    Balances {
        leader: vec![amount],
        follower: vec![amount],
    }
}

pub(super) fn params() -> Params {
    Params {
        channel: Bytes::copy_from_slice(&[7; 32]),
        leader: key(1).account().to_bytes(),
        follower: key(2).account().to_bytes(),
        assets: vec!["eur".to_owned()],
        first: Some(each(FIRST)),
        ..Params::default()
    }
}

fn load(store: &Store, part: Part) -> Pair {
    let view = store.view().unwrap();
    let read = |value: Vec<u8>| Record::decode(&value[..]).unwrap();
    let record = view.get(RECORD).unwrap().expect("the record should be stored");
    let subs = view.scan(SUBS, b"sub0", usize::MAX).unwrap().into_iter();
    let subs = subs.map(|(_, value)| read(value)).collect();
    let mut pair = Pair::new(read(record), subs, key(part as u8 + 1));
    pair.forget_settled(); // power may have failed before their records were deleted
    pair
}

pub(super) fn version(sub: &Id, body: &Bytes) -> u64 {
    if sub.is_empty() {
        LedgerState::decode(body.clone()).unwrap().version
    } else {
        SubState::decode(body.clone()).unwrap().version
    }
}

impl Side {
    pub(super) async fn new(part: Part) -> Self {
        let record = Record {
            params: Some(params()),
            part: part.into(),
            ..Record::default()
        };
        let disk = Disk::default();
        let store = open(&disk);
        let write = Writes::from([(RECORD.to_vec(), Some(record.encode_to_vec()))]);
        store.write(write).await.unwrap();
        Self {
            pair: load(&store, part),
            disk,
            store,
            reported: Default::default(),
            signed: BTreeMap::new(),
        }
    }

    /// Restarts from the data that survived on disk.
    pub(super) fn restart(&mut self, seed: u64) {
        self.disk = self.disk.survivor(seed);
        self.store = open(&self.disk);
        self.pair = load(&self.store, self.pair.record().part());
    }

    /// Asserts that each version has only one state and one signature.
    pub(super) fn note_signature(&mut self, sub: &Id, kind: &Kind) {
        let (version, signed) = match kind {
            Kind::Propose(propose) => (version(sub, &propose.state), propose.state.clone()),
            Kind::Sign(sign) => (sign.version, sign.signature.clone()),
            _ => return,
        };
        let first = self.signed.entry((sub.clone(), version));
        let first = first.or_insert_with(|| signed.clone());
        assert_eq!(*first, signed, "version {version} was signed twice");
    }

    pub(super) fn has_preimage(&self, hash: &Hash) -> bool {
        let found = self.store.view().unwrap().get(&[PREIMAGES, hash].concat());
        found.unwrap().is_some()
    }

    /// Builds a context in which the member originates its payments and knows the preimages that it has received.
    pub(super) fn context(&self, secrets: u8) -> PairContext {
        let about = |secret: u8| {
            let hash = hash(&[secret; 32]);
            let about = HashFacts {
                own: Some(("eur".to_owned(), u64::MAX)),
                is_known: self.has_preimage(&hash),
                ..HashFacts::default()
            };
            (hash, about)
        };
        PairContext {
            delay: 1,
            lock_max: 100,
            hashes: (0..secrets).map(about).collect(),
            ..PairContext::default()
        }
    }

    /// Returns the writes that a step requires.
    pub(super) fn writes(&self, steps: &Steps) -> Writes {
        let mut writes = Writes::new();
        if steps.ledger.is_changed {
            writes.insert(RECORD.to_vec(), Some(self.pair.record().encode_to_vec()));
        }
        for (sub, _) in steps.subs.iter().filter(|(_, step)| step.is_changed) {
            let record = self.pair.sub_record(sub).map(prost::Message::encode_to_vec);
            writes.insert([SUBS, sub].concat(), record);
        }
        writes
    }
}
