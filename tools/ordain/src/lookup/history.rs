//! Reads the earlier configs of a channel.

use configtx::Bundle;
use protos::{BlockNumber, ChannelId, SealedBlock};
use sdk::connection::Connection;
use sdk::deliver::{BlockReader, DeliverError, DeliverService, Position, Seek};
use sdk::envelope::EnvelopeSigner;
use sdk::participation::{AdminClient, AdminError, BlockChoice};

use super::LOOKUP_TIMEOUT;
use super::session::Session;
use crate::Failure;

/// How many config blocks a repeated command searches for the start of a plan, or for an earlier change of a node.
const CONFIGS_MAX: usize = 64;

/// Returns the newest of the channel's recent configs that matches. It is not verified, so no update may be based on it.
pub(crate) async fn find_config(
    session: &Session,
    is_match: impl Fn(&Bundle) -> bool,
) -> Result<Option<Bundle>, Failure> {
    Ok(recent_configs(session, &is_match).await?.pop().filter(is_match))
}

/// Returns the channel's configs, from the current one back to the first that matches. They are not verified.
pub(crate) async fn recent_configs(
    session: &Session,
    is_match: impl Fn(&Bundle) -> bool,
) -> Result<Vec<Bundle>, Failure> {
    let read = async |number| match fetch(
        &session.connection,
        &session.signer,
        Position::Number(number),
        true,
    )
    .await
    {
        Err(DeliverError::Refused { status: 404 }) => Ok(None),
        block => Ok(Some(block?)),
    };
    walk_back(session.config().await?.block, read, is_match).await
}

/// Like [`recent_configs`], through an admin listener.
pub(crate) async fn configs_on_node(
    admin: &AdminClient,
    channel: &ChannelId,
    is_match: impl Fn(&Bundle) -> bool,
) -> Result<Vec<Bundle>, Failure> {
    let read = async |number: BlockNumber| match admin.block(channel, BlockChoice::Number(number.0)).await {
        Err(AdminError::Refused { status: 404, .. }) => Ok(None),
        block => Ok(Some(block?)),
    };
    walk_back(admin.block(channel, BlockChoice::Config).await?, read, is_match).await
}

/// `read` returns `None` for a pruned block.
async fn walk_back(
    newest: SealedBlock,
    read: impl AsyncFn(BlockNumber) -> Result<Option<SealedBlock>, Failure>,
    is_match: impl Fn(&Bundle) -> bool,
) -> Result<Vec<Bundle>, Failure> {
    let (mut configs, mut found) = (Vec::new(), newest);
    for _ in 0..CONFIGS_MAX {
        configs.push(Bundle::from_block(&found.decode()?)?);
        if configs.last().is_some_and(&is_match) || found.number().0 == 0 {
            break;
        }
        let Some(previous) = read(BlockNumber(found.number().0 - 1)).await? else {
            break;
        };
        let Some(earlier) = read(previous.last_config()?).await? else {
            break;
        };
        found = earlier;
    }
    Ok(configs)
}

/// With `best_effort`, a consenter that cannot order serves the block too.
pub(crate) async fn fetch(
    connection: &Connection,
    signer: &EnvelopeSigner,
    position: Position,
    best_effort: bool,
) -> Result<SealedBlock, DeliverError> {
    let seek = Seek {
        best_effort,
        ..Seek::one(position)
    };
    let reader = BlockReader::new(connection.clone(), signer.clone(), DeliverService::Orderer);
    reader.one(seek, LOOKUP_TIMEOUT).await
}
