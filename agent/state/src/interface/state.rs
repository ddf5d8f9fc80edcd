//! The channel state as modules see it. A module can read all records, but write only its own.
//!
//! ```text
//! Source: state after the last block <── writes of this block <── writes of one message, kept if its code is OK
//! ```

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use prost::Message;

use super::Event;

/// Key prefix for the modules' records.
const RECORDS: u8 = b's';
/// Key prefix for the deadline index.
const DUE: u8 = b'd';
/// First bytes of the keys that the fold writes.
pub(crate) const STATE_AREAS: [u8; 2] = [DUE, RECORDS];
/// Number of records read per scan.
pub(crate) const PAGE: usize = 1000;

/// New values by key. `None` removes the key.
pub type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;
/// A key with its value.
pub type Record = (Vec<u8>, Vec<u8>);

/// The store failed, or contains a corrupt record. The block is applied again once the store works.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the state cannot be read: {0}")]
pub struct SourceError(pub String);

/// The state to which a block is applied.
pub trait Source {
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError>;
    /// Returns the first `max` records from `from` (inclusive) to `to` (exclusive), in key order.
    fn scan(&self, from: &[u8], to: &[u8], max: usize) -> Result<Vec<Record>, SourceError>;
}

/// In-memory state, for tests and dry runs.
impl Source for BTreeMap<Vec<u8>, Vec<u8>> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(BTreeMap::get(self, key).cloned())
    }

    fn scan(&self, from: &[u8], to: &[u8], max: usize) -> Result<Vec<Record>, SourceError> {
        let range = self.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        let records = range.map(|(key, value)| (key.clone(), value.clone()));
        Ok(records.take(max).collect())
    }
}

/// Joins the parts of a key.
pub fn key(parts: &[&[u8]]) -> Vec<u8> {
    parts.concat()
}

/// The transaction in which one message or one due entry is applied.
///
/// A store failure appears as a missing value, and aborts the fold before anything is stored, so modules do not need to
/// handle it.
pub struct StateTx<'a> {
    source: &'a dyn Source,
    block: &'a Writes,
    fault: &'a RefCell<Option<SourceError>>,
    module: &'a str,
    writes: Writes,
    events: Vec<Event>,
}

/// The changes made by a message, which are kept or discarded as a whole.
#[derive(Debug, Default)]
pub(crate) struct MessageEffects {
    pub(crate) writes: Writes,
    pub(crate) events: Vec<Event>,
}

/// The state beneath a message's writes, used by nested transactions.
struct BaseLayer<'a> {
    source: &'a dyn Source,
    block: &'a Writes,
}

impl Source for BaseLayer<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        match self.block.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.source.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], max: usize) -> Result<Vec<Record>, SourceError> {
        scan(self.source, &[self.block], (from, to), max)
    }
}

impl<'a> StateTx<'a> {
    pub fn new(
        source: &'a dyn Source,
        block: &'a Writes,
        fault: &'a RefCell<Option<SourceError>>,
        module: &'a str,
    ) -> Self {
        Self {
            source,
            block,
            fault,
            module,
            writes: Writes::new(),
            events: Vec::new(),
        }
    }

    pub(crate) fn done(self) -> MessageEffects {
        MessageEffects {
            writes: self.writes,
            events: self.events,
        }
    }

    /// Reads a record of this module.
    pub fn read<M: Message + Default>(&self, key: &[u8]) -> Option<M> {
        self.read_of(self.module, key)
    }

    /// Reads a record of any module.
    pub fn read_of<M: Message + Default>(&self, module: &str, key: &[u8]) -> Option<M> {
        let key = record_key(module, key);
        self.decode(&key, &self.get(&key)?)
    }

    /// Lists up to `max` records of this module whose keys start with `prefix`, in key order. The prefix is stripped
    /// from the keys.
    pub fn list<M: Message + Default>(&self, prefix: &[u8], max: usize) -> Vec<(Vec<u8>, M)> {
        self.list_of(self.module, prefix, max)
    }

    /// Like [`list`](Self::list), for any module.
    pub fn list_of<M: Message + Default>(
        &self,
        module: &str,
        prefix: &[u8],
        max: usize,
    ) -> Vec<(Vec<u8>, M)> {
        self.list_from(module, prefix, b"", max)
    }

    /// Like [`list_of`](Self::list_of), starting at the key `first` within the prefix.
    pub fn list_from<M: Message + Default>(
        &self,
        module: &str,
        prefix: &[u8],
        first: &[u8],
        max: usize,
    ) -> Vec<(Vec<u8>, M)> {
        let prefix = record_key(module, prefix);
        let from = [&prefix, first].concat();
        let records = self.scan(&from, &after_prefix(&prefix), max).into_iter();
        let read = |(key, value): Record| Some((key[prefix.len()..].to_vec(), self.decode(&key, &value)?));
        records.filter_map(read).collect()
    }

    /// A corrupt record aborts the block, since continuing without it would make the state diverge from other agents.
    fn decode<M: Message + Default>(&self, key: &[u8], value: &[u8]) -> Option<M> {
        let decoded = M::decode(value);
        let corrupt = |error| {
            let key = key.escape_ascii();
            SourceError(format!(
                "the record {key} is corrupt ({error}); rebuild the state from the channel's blocks"
            ))
        };
        decoded
            .map_err(|error| *self.fault.borrow_mut() = Some(corrupt(error)))
            .ok()
    }

    /// Sets a record of this module.
    pub fn write<M: Message>(&mut self, key: &[u8], record: &M) {
        let key = record_key(self.module, key);
        self.writes.insert(key, Some(record.encode_to_vec()));
    }

    /// Removes a record of this module.
    pub fn remove(&mut self, key: &[u8]) {
        self.writes.insert(record_key(self.module, key), None);
    }

    /// Keeps the clock running until `beat`, at which the module's `due` is called with `key`.
    pub fn set_due(&mut self, beat: u64, key: &[u8]) {
        let key = due_key(beat, self.module, key);
        self.writes.insert(key, Some(Vec::new()));
    }

    pub fn cancel_due(&mut self, beat: u64, key: &[u8]) {
        self.writes.insert(due_key(beat, self.module, key), None);
    }

    /// Whether anything is due, now or later.
    pub fn has_due(&self) -> bool {
        !self.scan(&[DUE], &[DUE + 1], 1).is_empty()
    }

    /// Emits an event to the channel's subscribers.
    pub fn tell<M: Message>(&mut self, kind: &'static str, event: &M) {
        self.events.push(Event {
            module: self.module.to_owned(),
            kind: kind.to_owned(),
            data: Bytes::from(event.encode_to_vec()),
        });
    }

    /// Runs `act` on behalf of another module. For example, funds move only through `asset`.
    pub fn within<T>(&mut self, module: &'a str, act: impl FnOnce(&mut Self) -> T) -> T {
        let own = std::mem::replace(&mut self.module, module);
        let done = act(self);
        self.module = own;
        done
    }

    /// Runs `act` on behalf of a module, and keeps its changes only if it succeeds. Returns `None` if it panics.
    pub fn attempt<T, E>(
        &mut self,
        module: &str,
        act: impl FnOnce(&mut StateTx<'_>) -> Result<T, E>,
    ) -> Option<Result<T, E>> {
        let below = BaseLayer {
            source: self.source,
            block: self.block,
        };
        let mut nested = StateTx::new(&below, &self.writes, self.fault, module);
        let acted = catch_unwind(AssertUnwindSafe(|| act(&mut nested))).ok();
        let done = nested.done();
        if matches!(acted, Some(Ok(_))) {
            self.writes.extend(done.writes);
            self.events.extend(done.events);
        }
        acted
    }

    /// Returns the name of the current module.
    pub fn module(&self) -> &'a str {
        self.module
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        if let Some(value) = self.writes.get(key).or_else(|| self.block.get(key)) {
            return value.clone();
        }
        self.source.get(key).unwrap_or_else(|error| {
            *self.fault.borrow_mut() = Some(error);
            None
        })
    }

    pub(super) fn scan(&self, from: &[u8], to: &[u8], max: usize) -> Vec<Record> {
        scan(self.source, &[self.block, &self.writes], (from, to), max).unwrap_or_else(|error| {
            *self.fault.borrow_mut() = Some(error);
            Vec::new()
        })
    }
}

/// Returns the first `max` records of a range. Later layers override earlier ones.
pub fn scan(
    source: &dyn Source,
    layers: &[&Writes],
    (from, to): (&[u8], &[u8]),
    max: usize,
) -> Result<Vec<Record>, SourceError> {
    let range = (Bound::Included(from), Bound::Excluded(to));
    let written = layers.iter().flat_map(|layer| layer.range::<[u8], _>(range));
    // Each removed key can hide at most one record, so reading `max + removed` records is enough, regardless of how
    // much the block has written.
    let removed = written.filter(|(_, value)| value.is_none()).count();
    let enough = max.saturating_add(removed);
    let found = source.scan(from, to, enough)?;
    let mut records: BTreeMap<_, _> = found.into_iter().collect();
    for layer in layers {
        for (key, value) in layer.range::<[u8], _>(range).take(enough) {
            match value {
                Some(value) => records.insert(key.clone(), value.clone()),
                None => records.remove(key),
            };
        }
    }
    Ok(records.into_iter().take(max).collect())
}

/// Calls `visit` with each record of a range, in key order and with bounded memory.
pub(crate) fn each_record<E: From<SourceError>>(
    source: &dyn Source,
    from: &[u8],
    to: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let mut from = from.to_vec();
    loop {
        let page = source.scan(&from, to, PAGE)?;
        page.iter().try_for_each(|(key, value)| visit(key, value))?;
        match page.last() {
            Some((last, _)) if page.len() == PAGE => from = key(&[last, &[0]]),
            _ => return Ok(()),
        }
    }
}

/// Whether the fold writes this key. The file format version is stored among the records too.
pub(crate) fn is_state(key: &[u8]) -> bool {
    key.first() == Some(&DUE) || module_of(key).is_some()
}

/// Returns the store key of a module's record.
pub fn record_key(module: &str, key: &[u8]) -> Vec<u8> {
    [&[RECORDS], module.as_bytes(), &[0], key].concat()
}

/// Returns the name of the module that owns a store key.
pub(crate) fn module_of(key: &[u8]) -> Option<&str> {
    let rest = key.strip_prefix(&[RECORDS])?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    std::str::from_utf8(&rest[..end]).ok()
}

fn due_key(beat: u64, module: &str, key: &[u8]) -> Vec<u8> {
    [&[DUE], &beat.to_be_bytes()[..], module.as_bytes(), &[0], key].concat()
}

/// Returns the key range of all entries that are due by `beat`.
pub(crate) fn due_until(beat: u64) -> (Vec<u8>, Vec<u8>) {
    let end = match beat.checked_add(1) {
        Some(next) => [&[DUE], &next.to_be_bytes()[..]].concat(),
        None => vec![DUE + 1],
    };
    (vec![DUE], end)
}

/// Decodes the beat, module and key of a due entry.
pub(crate) fn read_due(entry: &[u8]) -> Option<(u64, &str, &[u8])> {
    let (beat, rest) = entry.strip_prefix(&[DUE])?.split_first_chunk()?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let module = std::str::from_utf8(&rest[..end]).ok()?;
    Some((u64::from_be_bytes(*beat), module, &rest[end + 1..]))
}

/// Returns the first key after all keys that start with `prefix`.
pub fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let kept = prefix.iter().rposition(|byte| *byte != u8::MAX);
    let mut end = prefix[..kept.map_or(0, |at| at + 1)].to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn all(records: &[(&str, &str)]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let record = |(key, value): &(&str, &str)| (key.as_bytes().to_vec(), value.as_bytes().to_vec());
        records.iter().map(record).collect()
    }

    #[test]
    fn scan_prefers_the_newest_layer_and_fills_its_limit() {
        let source = all(&[("a1", "old"), ("a2", "old"), ("a3", "old"), ("b", "other")]);
        let below = Writes::from([(b"a1".to_vec(), None), (b"a2".to_vec(), Some(b"new".to_vec()))]);
        let above = Writes::from([(b"a0".to_vec(), Some(b"first".to_vec()))]);
        let records = scan(&source, &[&below, &above], (b"a", b"b"), 3).unwrap();
        let expected = all(&[("a0", "first"), ("a2", "new"), ("a3", "old")]);
        assert_eq!(records.into_iter().collect::<BTreeMap<_, _>>(), expected);
        let records = scan(&source, &[&below, &above], (b"a", b"b"), 1).unwrap();
        assert_eq!(records.len(), 1);
    }

    #[test]
    fn corrupt_record_is_a_store_fault() {
        let source = BTreeMap::from([(record_key("test", b"a1"), vec![0xff])]);
        let (none, fault) = (Writes::new(), RefCell::default());
        let state = StateTx::new(&source, &none, &fault, "test");
        assert_eq!(state.read::<u64>(b"a1"), None);
        let error_text = fault.take().unwrap().to_string();
        assert!(error_text.contains(r"test\x00a1 is corrupt"), "{error_text}");
        assert!(state.list::<u64>(b"a", 9).is_empty());
        assert!(fault.take().is_some());
    }

    #[test]
    fn failed_attempt_leaves_no_changes() {
        let (source, block, fault) = (BTreeMap::new(), Writes::new(), RefCell::default());
        let mut state = StateTx::new(&source, &block, &fault, "test");
        state.write(b"a", &1u64);
        let tried = state.attempt("other", |state| {
            state.write(b"b", &2u64);
            Ok::<_, ()>(state.read_of::<u64>("test", b"a"))
        });
        assert_eq!(tried, Some(Ok(Some(1))));
        let failed = state.attempt("test", |state| {
            state.write(b"a", &3u64);
            state.remove(b"b");
            state.tell("Event", &3u64);
            Err::<(), _>("injected failure")
        });
        assert_eq!(failed, Some(Err("injected failure")));
        let panicked = state.attempt("test", |state| -> Result<(), ()> {
            state.write(b"a", &4u64);
            panic!("injected failure")
        });
        assert_eq!(panicked, None);
        assert_eq!(state.read::<u64>(b"a"), Some(1));
        assert_eq!(state.read_of::<u64>("other", b"b"), Some(2));
        assert!(state.done().events.is_empty());
    }

    /// A source with unlimited records that remembers how many were requested.
    struct Endless(Cell<usize>);

    impl Source for Endless {
        fn get(&self, _key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
            Ok(None)
        }

        fn scan(&self, from: &[u8], _to: &[u8], max: usize) -> Result<Vec<Record>, SourceError> {
            self.0.set(max);
            let record = |number: usize| ([from, &number.to_be_bytes()].concat(), Vec::new());
            Ok((0..max).map(record).collect())
        }
    }

    /// If scans read more than they need, a block with many writes would slow down every following block.
    #[test]
    fn scan_reads_no_more_records_than_needed() {
        let written = |number: usize| ([b"a", &number.to_be_bytes()[..]].concat(), Some(vec![1]));
        let mut writes: Writes = (0..1000).map(written).collect();
        writes.insert(written(0).0, None);
        let source = Endless(Cell::default());
        let records = scan(&source, &[&writes], (b"a", b"b"), 2).unwrap();
        assert_eq!(records, [1, 2].map(|number| (written(number).0, vec![1])));
        assert_eq!(source.0.get(), 3);
    }

    #[test]
    fn due_entries_are_ordered_by_beat() {
        let early = due_key(2, "z", b"1");
        let late = due_key(256, "a", b"1");
        assert!(early < late);
        assert_eq!(read_due(&late), Some((256, "a", &b"1"[..])));
        let (from, to) = due_until(2);
        assert!(from <= early && early < to && to < late);
        let (_, to) = due_until(u64::MAX);
        assert!(due_key(u64::MAX, "z", b"9") < to);
    }

    #[test]
    fn after_prefix_sorts_after_all_matching_keys() {
        assert_eq!(after_prefix(b"ab"), b"ac");
        assert_eq!(after_prefix(&[1, 255]), [2]);
        assert!(after_prefix(&[255]).is_empty());
    }
}
