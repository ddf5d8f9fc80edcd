//! Counts the open Raft streams of each caller, so that a transport can tell a dead peer from a broken link.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Cluster;
use super::directory::CallerKey;

/// Has no entry for callers without streams.
#[derive(Debug, Default)]
pub(super) struct Presence(Mutex<HashMap<CallerKey, usize>>);

impl Presence {
    pub(super) fn has_streams(&self, caller: &CallerKey) -> bool {
        self.0.lock().contains_key(caller)
    }
}

/// Counts a stream until it is dropped, which must be after its last message has reached its chain.
pub(super) struct OpenStream {
    cluster: Arc<Cluster>,
    caller: CallerKey,
}

impl OpenStream {
    pub(super) fn new(cluster: Arc<Cluster>, caller: CallerKey) -> Self {
        let stream = Self { cluster, caller };
        stream.update(|count| count + 1);
        stream
    }

    fn update(&self, change: impl FnOnce(usize) -> usize) {
        let mut streams = self.cluster.presence.0.lock();
        let before = streams.remove(&self.caller).unwrap_or(0);
        let after = change(before);
        if after > 0 {
            streams.insert(self.caller.clone(), after);
        }
        drop(streams);
        let is_first_or_last = before == 0 || after == 0;
        // The signal wakes all Raft chains, so an outsider must not trigger it.
        if is_first_or_last && self.cluster.directory.knows(&self.caller) {
            self.cluster.parts.connection_changes.send_replace(());
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.update(|count| count - 1);
    }
}
