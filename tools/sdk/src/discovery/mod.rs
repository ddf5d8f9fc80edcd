//! Keeps a client's orderers, TLS CAs and certificates current.
//!
//! A [`Channel`] never changes, because requests count responses by orderer index. When the verified config or the
//! client's files change, a background task gives the channel a successor. New calls, block streams and stalled
//! submissions continue there.

mod confirm;
mod endpoints;
mod refresh;
mod saved;
mod task;

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use protos::SealedBlock;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::ConnectionFile;
use crate::channel::Channel;
use crate::connection::{Address, Target};
use crate::consensus::VerifiedConfig;
use endpoints::{Endpoint, Endpoints};
use saved::{ConfigFile, SavedConfig};

/// The state that a channel shares with its successors and the task.
#[derive(Debug)]
pub(crate) struct Discovery {
    pub(crate) file: ConnectionFile,
    /// `None` without a genesis block.
    config_file: Option<ConfigFile>,
    /// Names the endpoints that were tried in vain after the known orderers had failed. Otherwise empty.
    failover_error: Mutex<String>,
    /// Whether only the listed orderers may be used.
    pub(crate) is_pinned: AtomicBool,
    /// Whether the client was used since the task's last check.
    is_active: AtomicBool,
    /// Set when the task starts; true after its first round.
    is_ready: OnceLock<watch::Receiver<bool>>,
}

impl Discovery {
    pub(crate) fn new(file: ConnectionFile, genesis: Option<&SealedBlock>) -> Self {
        let genesis = file.genesis.as_deref().zip(genesis);
        Self {
            config_file: genesis
                .map(|(path, block)| ConfigFile::beside(path, block, listed_addresses(&file))),
            failover_error: Mutex::default(),
            file,
            is_pinned: AtomicBool::new(false),
            is_active: AtomicBool::new(false),
            is_ready: OnceLock::new(),
        }
    }

    pub(crate) fn failover_error(&self) -> MutexGuard<'_, String> {
        self.failover_error.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the contents of the certificate files, to detect a renewal. A new key always has a new certificate.
pub(crate) fn read_certificates(file: &ConnectionFile) -> Vec<Vec<u8>> {
    let entries = fs::read_dir(file.identity.msp.join("signcerts"))
        .into_iter()
        .flatten();
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    if let Some(tls) = &file.tls {
        paths.push(tls.ca.clone());
        paths.extend(tls.certificate.clone());
    }
    // Reading a pipe for a second time would block.
    paths.retain(|path| path.is_file());
    paths
        .iter()
        .filter_map(|path| input::file::read(path).ok())
        .collect()
}

fn listed_addresses(file: &ConnectionFile) -> Vec<Address> {
    file.orderers
        .iter()
        .flat_map(|node| node.address.parse())
        .collect()
}

fn addresses_of(targets: &[Target]) -> Vec<Address> {
    targets.iter().map(|target| target.address.clone()).collect()
}

fn target(listed: &[Target], endpoint: &Endpoint) -> Target {
    let entry = listed.iter().find(|target| target.address == endpoint.address);
    let tls = entry.unwrap_or(&listed[0]).tls.clone().map(|tls| match entry {
        Some(_) => tls.also_trusting(&endpoint.cas),
        // The file's CAs may belong to another member.
        None if endpoint.is_quorum_member => tls.without_server_name().only_trusting(&endpoint.cas),
        None => tls.without_server_name().also_trusting(&endpoint.cas),
    });
    Target {
        address: endpoint.address.clone(),
        tls,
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
            let ready = async { is_ready.wait_for(|is_ready| *is_ready).await.is_ok() };
            self.progress().timeout(time_limit, ready).await;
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
        let on_disk = read_certificates(&self.discovery.file);
        // A program may delete the files after loading them.
        on_disk.iter().any(|file| !self.certificate_files.contains(file))
            && timeout(self.options.connect, renewed).await.is_ok()
    }

    fn genesis_config(&self) -> Option<VerifiedConfig> {
        let block = self.genesis.clone()?;
        let bundle = Arc::clone(self.verifier_after(&block).ok()?.bundle()?);
        Some(VerifiedConfig { block, bundle })
    }

    fn starting_config(&self) -> Option<SavedConfig> {
        Some(self.saved_config_or(&self.genesis_config()?))
    }

    /// Reads the saved config, which other processes may update at any time, and adds the endpoints of `genesis`.
    fn saved_config_or(&self, genesis: &VerifiedConfig) -> SavedConfig {
        let saved = self.discovery.config_file.as_ref().and_then(ConfigFile::read);
        let mut saved = saved.unwrap_or_else(|| SavedConfig {
            config: genesis.clone(),
            endpoints: Vec::new(),
        });
        let listed = listed_addresses(&self.discovery.file);
        saved
            .endpoints
            .extend(Endpoints::from_config(&genesis.bundle, &listed).addresses());
        saved
    }
}
