//! Signs a statement about one entry, for offline proofs (`docs/spec/proofs.md` §1).

use std::sync::Arc;

use configtx::Bundle;
use configtx::block_time::block_time;
use identity::SigningIdentity;
use node_api::statement::{Statement, StatementRequest, StatementResponse};
use prost::Message as _;
use protos::hash::{Hash, Sha256};
use protos::wire::common::Status as WireStatus;
use protos::wire::orderer::{SeekInfo, SeekOldest, SeekPosition, seek_info, seek_position};
use protos::{BlockNumber, BlockTime, SealedBlock, block};

use super::seek::{BlockSink, NoBlock, Seek};
use crate::codec;

/// A statement request is admitted like a best-effort request for block 0.
pub(super) fn seek_info() -> SeekInfo {
    let oldest = || SeekPosition {
        r#type: Some(seek_position::Type::Oldest(SeekOldest {})),
    };
    SeekInfo {
        start: Some(oldest()),
        stop: Some(oldest()),
        error_response: seek_info::SeekErrorResponse::BestEffort as i32,
        ..SeekInfo::default()
    }
}

/// Sends the signature. Reads up to five blocks, one at a time.
pub(super) async fn send(
    seek: &mut Seek,
    request: StatementRequest,
    identity: Arc<SigningIdentity>,
    sink: BlockSink<'_>,
) -> Result<(), NoBlock> {
    seek.until_readable(BlockNumber(request.block.max(request.config)), sink)
        .await?;
    let permit = sink.unless_gone(sink.reader.statement_permit()).await?;
    let genesis = *seek.read_one(BlockNumber::GENESIS, sink).await?.hash();
    let config = *seek.read_one(BlockNumber(request.config), sink).await?.hash();
    let block = seek.read_one(BlockNumber(request.block), sink).await?;
    let signed_under = if request.accepts_time {
        config_before(seek, &block, sink).await
    } else {
        None
    };
    let signing = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let statement = Statement {
            genesis,
            config,
            block: request.block,
            index: request.index,
            entry: entry_hash(&block, request)?,
            time: signed_under.and_then(|config| time(&block, &config)),
        };
        sign(&statement, &identity)
    });
    let response = signing.await.unwrap_or(Err(WireStatus::InternalServerError))?;
    Ok(sink
        .replies
        .send_messages(codec::framed(&response.encode_to_vec()), 1)
        .await?)
}

/// Returns the config block that applies before `block`. If it cannot be read, the statement has no time.
async fn config_before(seek: &Seek, block: &SealedBlock, sink: BlockSink<'_>) -> Option<SealedBlock> {
    let mut number = block.last_config().ok()?;
    if number == block.number() {
        let previous = BlockNumber(number.0.checked_sub(1)?);
        number = seek.read_one(previous, sink).await.ok()?.last_config().ok()?;
    }
    seek.read_one(number, sink).await.ok()
}

fn time(block: &SealedBlock, config: &SealedBlock) -> Option<BlockTime> {
    let config = Bundle::from_block(&config.decode().ok()?).ok()?;
    block_time(&block.decode().ok()?, &config)
}

fn entry_hash(block: &SealedBlock, request: StatementRequest) -> Result<Hash, WireStatus> {
    let block = block.decode().map_err(|_| WireStatus::InternalServerError)?;
    // A proof must reach the config under which the entry was ordered.
    if !block::last_config(&block).is_ok_and(|last| last.0 <= request.config) {
        return Err(WireStatus::BadRequest);
    }
    let entries = block.data.unwrap_or_default().data;
    let entry = usize::try_from(request.index)
        .ok()
        .and_then(|index| entries.get(index));
    entry.map(Sha256::digest).ok_or(WireStatus::NotFound)
}

fn sign(statement: &Statement, identity: &SigningIdentity) -> Result<StatementResponse, WireStatus> {
    let signer = identity.serialized().clone();
    let signature = identity.try_sign(&statement.signed_bytes(&signer));
    Ok(StatementResponse {
        signer,
        signature: signature.map_err(|_| WireStatus::ServiceUnavailable)?.into(),
        time: statement.time.map_or(0, BlockTime::millis),
        ..StatementResponse::default()
    })
}
