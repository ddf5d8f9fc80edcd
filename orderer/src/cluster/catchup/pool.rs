//! The connections to block sources that a node's channels share.

use std::collections::VecDeque;

use sdk::connection::Connection;

use crate::cluster::dial::STREAMS_MAX;

/// A connection leaves the pool with this many follow streams. They continue on it, while later requests use a new one.
const FOLLOW_STREAMS_MAX: usize = STREAMS_MAX / 2;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Request,
    /// A stream that stays open.
    Follow,
}

#[derive(Debug)]
pub(super) struct Pool {
    /// The least recently used entry comes first.
    entries: VecDeque<Entry>,
    capacity: usize,
}

#[derive(Debug)]
struct Entry {
    key: String,
    connection: Connection,
    /// Includes the streams that have ended.
    follow_streams: usize,
}

impl Pool {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            capacity,
        }
    }

    pub(super) fn get(&mut self, key: &str, purpose: Purpose) -> Option<Connection> {
        let entry = self.take(key)?;
        Some(self.record_use(entry, purpose))
    }

    /// Drops `connection` if a concurrent caller has already inserted one.
    pub(super) fn get_or_insert(
        &mut self,
        key: String,
        connection: Connection,
        purpose: Purpose,
    ) -> Connection {
        let entry = self.take(&key).unwrap_or(Entry {
            key,
            connection,
            follow_streams: 0,
        });
        self.record_use(entry, purpose)
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.take(key);
    }

    fn take(&mut self, key: &str) -> Option<Entry> {
        let index = self.entries.iter().position(|entry| entry.key == key)?;
        self.entries.remove(index)
    }

    fn record_use(&mut self, mut entry: Entry, purpose: Purpose) -> Connection {
        let connection = entry.connection.clone();
        entry.follow_streams += usize::from(purpose == Purpose::Follow);
        if entry.follow_streams < FOLLOW_STREAMS_MAX {
            self.entries.push_back(entry);
        }
        if self.entries.len() > self.capacity {
            self.entries.pop_front();
        }
        connection
    }

    #[cfg(test)]
    pub(super) fn keys(&self) -> Vec<String> {
        self.entries.iter().map(|entry| entry.key.clone()).collect()
    }
}
