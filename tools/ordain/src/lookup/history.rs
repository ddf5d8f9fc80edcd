//! Reads the earlier configs of a channel.

use configtx::Bundle;
use protos::{BlockNumber, SealedBlock};
use sdk::connection::Connection;
use sdk::deliver::{BlockReader, DeliverError, DeliverService, Position, Seek};
use sdk::envelope::EnvelopeSigner;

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
    let mut configs = Vec::new();
    let read = |number| {
        fetch(
            &session.connection,
            &session.signer,
            Position::Number(number),
            true,
        )
    };
    let mut found = session.config().await?.block.decode()?;
    for _ in 0..CONFIGS_MAX {
        configs.push(Bundle::from_block(&found)?);
        if configs.last().is_some_and(&is_match) {
            break;
        }
        let Some(previous) = found.header.and_then(|header| header.number.checked_sub(1)) else {
            break;
        };
        let earlier = match read(BlockNumber(previous)).await {
            Ok(previous) => read(previous.last_config()?).await,
            failed => failed,
        };
        found = match earlier {
            Err(DeliverError::Refused { status: 404 }) => break, // pruned
            earlier => earlier?.decode()?,
        };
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
