//! Opens the ledgers and logs of a stopped node, for the commands that let it vote again.

use std::error::Error;

use cli::Failure;
use configtx::Bundle;
use consensus::stopped::{LedgerEnd, RepairError, StoppedLog};
use consensus::{ConsenterMetadata, consenters};
use ledger::LedgerFactory;
use protos::{ChannelId, block};

use super::Folder;
use crate::multichannel::consenters::StoppedLogs;
use crate::server::foreign;
use crate::tools::ledger::import::members::OwnKey;

pub(crate) struct StoppedNode {
    pub(crate) ledgers: LedgerFactory,
    pub(crate) logs: StoppedLogs,
    pub(crate) own: OwnKey,
}

impl StoppedNode {
    /// Fails if the node is running, and otherwise prevents it from starting.
    pub(crate) fn open(folder: &Folder, command: &str) -> Result<Self, Failure> {
        let config = folder.settings(command)?;
        foreign::refuse(config).map_err(Failure::new)?;
        folder.check()?;
        let usage = folder.try_lock()?; // prevents the node from starting
        if usage.is_running() {
            let what = format!("a node is running on {}", folder.location.display());
            return Err(Failure::new(what).hint("stop the node, then run the command again"));
        }
        // From here on, the lock on the logs prevents the node from starting.
        let logs = StoppedLogs::open(config).map_err(Failure::new)?;
        drop(usage);
        let (ledgers, own) = (folder.open()?, OwnKey::read(&config.general)?);
        Ok(Self { ledgers, logs, own })
    }

    /// Applies `repair` to the log of `channel`. Returns `None` if the channel has no blocks, or if its consensus type
    /// is not `kind`.
    pub(crate) fn repair(
        &self,
        channel: &ChannelId,
        kind: &str,
        repair: impl FnOnce(&dyn StoppedLog, &LedgerEnd<'_>) -> Result<bool, RepairError>,
    ) -> Result<Option<bool>, Box<dyn Error>> {
        let store = self.ledgers.open_channel(channel)?;
        let reader = store.reader();
        let Some(newest) = reader.tip()? else {
            return Ok(None);
        };
        let newest = newest.decode()?;
        let config = reader.get(block::last_config(&newest)?)?;
        let config = Bundle::from_block(&config.ok_or("the channel's config block is missing")?.decode()?)?;
        let log = self.logs.for_type(kind);
        let Some(log) = log.filter(|_| config.orderer().consensus_type.kind == kind) else {
            return Ok(None);
        };
        let metadata = block::orderer_metadata(&newest)?.unwrap_or_default();
        let metadata = ConsenterMetadata(metadata.consenter_metadata);
        let members = consenters(None).members(&config, &metadata)?.unwrap_or_default();
        let end = LedgerEnd {
            channel,
            newest: &newest,
            metadata: &metadata,
            members: &members,
            own: self.own.find_in(&members),
        };
        Ok(Some(repair(log, &end)?))
    }
}
