//! Detects that a forced recovery has replaced this node's chain, even before the two chains have different blocks.
//!
//! The proof includes the administrators' signatures. A single orderer therefore cannot create one, and the blocks of the
//! old chain are no proof against the recovered chain.

use configtx::block_verify::{verify_content, verify_signatures};
use configtx::{Bundle, forced_recovery, validator};
use consensus::WriteError;
use protos::wire::common::Block;
use protos::{BlockNumber, SealedBlock};

use super::Appender;
use super::link::{Link, with_timeout};
use super::plan::SourceError;

/// A source can claim a config in every block. A real chain has far fewer configs after its recovery.
const CONFIGS_MAX: usize = 256;

/// Returns the error that stops the chain in `ledger`, if the source proves a forced recovery that this chain lacks.
pub(super) async fn find(link: &Link, ledger: &dyn Appender) -> Option<WriteError> {
    let (common, number) = first_unknown_config(link, ledger).await?;
    let block = fetch(link, link.block(number)).await?;
    // A member of the recovered chain could put the same update in a different block.
    let own = ledger.block(number).ok()?.and_then(|own| own.decode().ok());
    let is_recovered = own.as_ref().and_then(forced_recovery::update_in).is_some();
    let config = supervisor::block_in_place(|| Bundle::from_block(&common.decode().ok()?).ok())?;
    let is_proven = !is_recovered && block.number() == number && is_recovery(&block.decode().ok()?, &config);
    is_proven.then(|| WriteError {
        number: ledger.tip().next(),
        reason: format!(
            "the channel has two histories (a fork): the administrators replaced its consenters in a \
             forced recovery, which is block {number} on {}; next: stop all nodes of the old history, \
             including this one (docs/operating/emergencies.md)",
            link.endpoint().address
        ),
    })
}

fn is_recovery(block: &Block, config: &Bundle) -> bool {
    verify_content(block).is_ok()
        && verify_signatures(block, config).is_ok()
        && supervisor::block_in_place(|| validator::validate(config, block)).is_ok()
        && forced_recovery::update_in(block).is_some()
}

/// Returns the newest config block that both chains have, and the number of the source's next config block, if any.
async fn first_unknown_config(link: &Link, ledger: &dyn Appender) -> Option<(SealedBlock, BlockNumber)> {
    let (mut later, mut unknown) = (fetch(link, link.newest()).await?, None);
    for _ in 0..CONFIGS_MAX {
        let number = later.last_config().ok()?;
        let theirs = fetch(link, link.header(number)).await?;
        let own = ledger.block(number).ok()?;
        if let Some(common) = own.filter(|own| own.hash() == theirs.hash()) {
            return Some((common, unknown?));
        }
        unknown = Some(number);
        later = fetch(link, link.header(BlockNumber(number.0.checked_sub(1)?))).await?;
    }
    None
}

/// Failures are not logged, because the source is usually just down.
async fn fetch(
    link: &Link,
    request: impl Future<Output = Result<SealedBlock, SourceError>>,
) -> Option<SealedBlock> {
    let response = with_timeout(link.pull_timeout(), request).await;
    if matches!(response, Err(SourceError::Broken(_) | SourceError::Stalled(_))) {
        link.reset();
    }
    response.ok()
}
