//! Reviews the update of a forced recovery without trusting the node that created it.

use std::path::Path;

use client::config_update::UpdateEnvelope;
use configtx::{Bundle, forced_recovery, validator};
use futures::future::join_all;
use prost::Message as _;
use protos::wire::common::BlockData;
use protos::{BlockNumber, SealedBlock};
use sdk::blocks::BlockSource;
use sdk::connection_file::ConnectionFile;
use sdk::deliver::DeliverService;

use super::Current;
use crate::config::file;
use crate::config_block::read_block;
use crate::{Failure, output};

/// Returns the verified config that the update changes, and warns about running nodes.
pub(crate) async fn verify(
    update: &UpdateEnvelope,
    history: &Path,
    connection: &ConnectionFile,
) -> Result<Current, Failure> {
    let (number, _) = forced_recovery::last_kept(update.config_update()).ok_or_else(|| {
        Failure::new("the update is not a forced recovery")
            .hint("do not sign it; ask for the files that orderer ledger force-recovery writes")
    })?;
    let genesis = connection.genesis.as_deref().ok_or_else(|| {
        Failure::new("cannot verify the history: the connection file has no genesis block for this channel")
            .hint("set \"genesis\" in the connection file to your own copy of that block")
    })?;
    let config = newest_config(&read_block(genesis)?, history).map_err(|error| {
        let (history, genesis) = (history.display(), genesis.display());
        Failure::new(format!("cannot verify {history} against {genesis}: {error}"))
            .hint("do not sign the update; check that both files belong to this channel")
    })?;
    output::warn(&running_nodes(connection, number).await?);
    Ok(Current::trusted(config))
}

/// Verifies that the administrators have authorised each config in `history`.
fn newest_config(genesis: &SealedBlock, history: &Path) -> Result<Bundle, Failure> {
    let mut config = Bundle::from_block(&genesis.decode()?)?;
    for block in BlockData::decode(file::read(history)?)?.data {
        let block = SealedBlock::from_bytes(block)?;
        if block.hash() != genesis.hash() {
            config = validator::validate(&config, &block.decode()?)?;
        }
    }
    Ok(config)
}

/// Returns a warning for each node that contradicts the recovery. They are not errors, because a node can claim anything.
async fn running_nodes(connection: &ConnectionFile, last_kept: BlockNumber) -> Result<Vec<String>, Failure> {
    let targets = crate::connect::sdk_client(connection)?.targets().await;
    let nodes = &BlockSource::new(&targets, connection.signer()?, DeliverService::Orderer);
    let warnings = nodes.nodes_from(0).map(|node| async move {
        let (tip, address) = (nodes.tip(node).await.ok()?, nodes.address(node));
        if tip.is_fresh {
            return Some(format!(
                "{address} is still ordering the channel; do not sign while a majority is running"
            ));
        }
        let newest = BlockNumber(tip.height.saturating_sub(1));
        (newest > last_kept).then(|| {
            format!("{address} has block {newest}, which would be lost; back it up, and ask for a new update")
        })
    });
    Ok(join_all(warnings).await.into_iter().flatten().collect())
}
