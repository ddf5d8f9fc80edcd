//! Keeps a client's orderers, TLS CAs and certificates current.
//!
//! A [`Channel`] never changes, because requests count responses by orderer index. When the verified config or the
//! client's files change, a background task gives the channel a successor. New calls, block streams and stalled
//! submissions continue there.

mod endpoints;
mod task;

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use configtx::Bundle;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::ConnectionFile;
use crate::channel::Channel;

/// The state that a channel shares with its successors and the task.
#[derive(Debug)]
pub(crate) struct Discovery {
    pub(crate) file: ConnectionFile,
    /// Whether only the listed orderers may be used.
    pub(crate) is_pinned: AtomicBool,
    /// Whether the client was used since the task's last check.
    is_active: AtomicBool,
    /// Set when the task starts; true after its first round.
    is_ready: OnceLock<watch::Receiver<bool>>,
}

impl Discovery {
    pub(crate) fn new(file: ConnectionFile) -> Self {
        Self {
            file,
            is_pinned: AtomicBool::new(false),
            is_active: AtomicBool::new(false),
            is_ready: OnceLock::new(),
        }
    }

    /// Returns the contents of the certificate files, to detect a renewal. A new key always has a new certificate.
    pub(crate) fn read_certificates(&self) -> Vec<Vec<u8>> {
        let entries = fs::read_dir(self.file.identity.msp.join("signcerts"))
            .into_iter()
            .flatten();
        let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
        paths.sort();
        if let Some(tls) = &self.file.tls {
            paths.push(tls.ca.clone());
            paths.extend(tls.certificate.clone());
        }
        // Reading a pipe for a second time would block.
        paths.retain(|path| path.is_file());
        paths.iter().filter_map(|path| fs::read(path).ok()).collect()
    }
}

impl Channel {
    /// Starts the task on the first call, and waits until it has had a chance to find the orderers.
    pub(crate) async fn discover(self: &Arc<Self>) {
        let is_ready = self.discovery.is_ready.get_or_init(|| task::start(self));
        if !*is_ready.borrow() {
            let time_limit = self.options.silence.min(self.options.patience);
            let mut is_ready = is_ready.clone();
            // After a timeout, the call uses the listed orderers.
            let _ = timeout(time_limit, is_ready.wait_for(|is_ready| *is_ready)).await;
        }
    }

    /// Returns the newest successor, if there is one.
    pub(crate) fn replacement(&self) -> Option<Arc<Self>> {
        self.discovery.is_active.store(true, Ordering::Relaxed);
        let successor = |channel: &Self| channel.successor.borrow().clone();
        std::iter::successors(successor(self), |channel| successor(channel)).last()
    }

    /// Waits for a successor.
    pub(crate) async fn replaced(&self) -> Arc<Self> {
        let mut changes = self.successor.subscribe();
        loop {
            if let Some(next) = self.replacement() {
                return next;
            }
            let _ = changes.changed().await; // `self` owns the sender
        }
    }

    /// If the certificate files have changed, waits briefly until they are in use. Returns whether they are.
    pub(crate) async fn await_renewal(&self) -> bool {
        let renewed = async {
            let mut next = self.replaced().await;
            while next.certificate_files == self.certificate_files {
                next = next.replaced().await;
            }
        };
        let on_disk = self.discovery.read_certificates();
        // A program may delete the files after loading them.
        on_disk.iter().any(|file| !self.certificate_files.contains(file))
            && timeout(self.options.connect, renewed).await.is_ok()
    }

    fn genesis_config(&self) -> Option<Arc<Bundle>> {
        self.verifier_after(self.genesis.as_ref()?)
            .ok()?
            .bundle()
            .cloned()
    }
}
