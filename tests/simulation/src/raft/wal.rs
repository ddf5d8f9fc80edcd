//! Presents a simulated log to the production startup code.

use std::io;
use std::sync::Arc;

use consensus::wal::{LogError, LogState, LogWrite, RetiredLogOrigin, Wal, retire};
use ledger::disk::Directory;
use protos::ChannelId;

use crate::kernel::SimLog;

/// The log of a node that has no running core. It holds only the simulated channel.
pub(super) struct NodeWal {
    pub(super) root: Arc<dyn Directory>,
    /// See [`SimLog::open`].
    pub(super) generation: Option<u64>,
}

impl NodeWal {
    pub(super) fn open(&self) -> io::Result<(SimLog, LogState)> {
        SimLog::open(&self.root, self.generation)
    }
}

impl Wal for NodeWal {
    fn load(&self, _: &ChannelId) -> Result<LogState, LogError> {
        Ok(self.open().map_err(failed)?.1)
    }

    fn write(&self, writes: &[(ChannelId, LogWrite)]) -> Result<(), LogError> {
        let (mut log, _) = self.open().map_err(failed)?;
        let appended = writes.iter().try_for_each(|(_, write)| log.append(write));
        appended.and_then(|()| log.sync()).map_err(failed)
    }

    fn retire(&self, channel: &ChannelId, origin: RetiredLogOrigin) -> Result<(), LogError> {
        retire(&self.load(channel)?, origin).map_or(Ok(()), |write| self.write(&[(channel.clone(), write)]))
    }

    fn remove(&self, channel: &ChannelId) -> Result<(), LogError> {
        let saved = self.load(channel)?.saved;
        SimLog::remove(&self.root).map_err(failed)?;
        self.write(&[(channel.clone(), LogWrite::replacing_saved(saved))])
    }
}

fn failed(error: io::Error) -> LogError {
    LogError::Failed {
        path: "raft/log".into(),
        source: Arc::new(error),
    }
}
