//! Creates this node's consenters from its settings. No other code in this crate branches on the consensus type.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use configtx::consensus_metadata::{BFT, ETCDRAFT};
use consensus::bft::StoppedBft;
use consensus::raft::ledger_only::StoppedRaft;
use consensus::raft::{RaftConsenter, RaftNode};
use consensus::stopped::StoppedLog;
use consensus::wal::{BrokenLog, EngineLog, LogError, SharedWal, Wal};
use consensus::{ConsenterTable, consenters};
use protos::ChannelId;
use tokio::sync::watch;

use crate::LOGGER;
use crate::config::Config;
use crate::metrics::Metrics;
use crate::metrics::raft_log::TimedLog;
use crate::multichannel::manager::retry_while_locked;

/// The name of the Raft log folder under `Consensus.WALDir`.
const RAFT_LOG: &str = ".raft-engine";

/// The consenters of a running node.
pub struct NodeConsenters {
    /// The consenters, keyed by consensus type.
    pub table: ConsenterTable,
    /// Holds the reason if the Raft log has failed in a way that requires a restart.
    pub log_needs_restart: Arc<OnceLock<String>>,
    /// The error with which the Raft log has failed to open.
    pub log_open_error: Option<LogError>,
}

impl NodeConsenters {
    /// Opens the consenters' logs. If a log cannot be opened, the node still starts, but is not ready. Chains stay
    /// idle until `serving` is true.
    ///
    /// # Errors
    /// Fails if the log needs space on a full disk. Safe to retry.
    pub fn open(
        config: &Config,
        metrics: &Metrics,
        serving: watch::Receiver<bool>,
    ) -> Result<Self, OpenLogError> {
        let consensus = &config.consensus;
        let open = || EngineLog::open(&consensus.wal_dir, &consensus.snap_dir);
        let (mut log_needs_restart, mut log_open_error) = (Arc::default(), None);
        let log: Arc<dyn Wal> = match retry_while_locked(open, LogError::is_in_use) {
            Ok(log) => {
                log_needs_restart = log.needs_restart();
                Arc::new(TimedLog::new(Arc::new(log), metrics))
            }
            Err(error) if error.is_shortage() => return Err(error.into()),
            Err(error) => {
                tracing::error!(target: LOGGER, "the raft log is unusable, so no raft channel will start: {error}");
                log_open_error = Some(error.clone());
                Arc::new(BrokenLog(error))
            }
        };
        let raft = RaftConsenter::new(RaftNode {
            wal: SharedWal::new(log).starting_with(serving),
            tick_override: consensus.tick_override,
            eviction_suspicion: consensus.eviction_suspicion,
            leader_wait: config.general.leader_wait,
        });
        Ok(Self {
            table: consenters(Some(raft)),
            log_needs_restart,
            log_open_error,
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("cannot open the raft log: {0}")]
pub struct OpenLogError(#[from] LogError);

/// A stopped node's consenter logs, keyed by consensus type.
#[derive(Default)]
pub struct StoppedLogs(BTreeMap<&'static str, Box<dyn StoppedLog>>);

impl StoppedLogs {
    /// Opens the logs, or creates them.
    pub fn open(config: &Config) -> Result<Self, OpenLogError> {
        let log = EngineLog::open(&config.consensus.wal_dir, &config.consensus.snap_dir)?;
        Ok(Self::new(Some(Ok(log))))
    }

    /// Opens copies that `copy` creates in the folder `copies`, because opening a log also writes to it.
    pub fn open_copies<E>(
        config: &Config,
        copies: &Path,
        copy: impl FnOnce(&Path, &Path) -> Result<(), E>,
    ) -> Result<Self, E> {
        let from = config.consensus.wal_dir.join(RAFT_LOG);
        if !from.is_dir() {
            return Ok(Self::new(None));
        }
        let wal = copies.join("wal");
        copy(&from, &wal.join(RAFT_LOG))?;
        let log = EngineLog::open_copy(&wal, &copies.join("snapshots"), &config.consensus.wal_dir);
        Ok(Self::new(Some(log)))
    }

    fn new(log: Option<Result<EngineLog, LogError>>) -> Self {
        let log = Arc::new(log);
        let bft: Box<dyn StoppedLog> = Box::new(StoppedBft(Arc::clone(&log)));
        let raft = Box::new(StoppedRaft(log));
        Self(BTreeMap::from([(BFT, bft), (ETCDRAFT, raft as _)]))
    }

    /// Accepts a copied folder as the original. Returns the channels that had been detected as copied.
    ///
    /// # Errors
    /// Returns the error message if a log cannot be updated.
    pub fn accept_copy(&self) -> Result<Vec<ChannelId>, String> {
        let accepted = self.0.values().map(|log| log.accept_copy());
        accepted
            .collect::<Result<Vec<_>, _>>()
            .map(|channels| channels.concat())
            .map_err(|error| error.to_string())
    }

    /// Returns the log of a consensus type, or `None` if that type has no log.
    pub fn for_type(&self, kind: &str) -> Option<&dyn StoppedLog> {
        self.0.get(kind).map(|log| &**log)
    }
}
