//! Reads the events in a range of blocks from one provider.
//!
//! ```text
//! hashes at both ends ─► logs, split if needed ─► a receipt, to detect pruning ─► the same hash at the end?
//! ```

use std::sync::atomic::Ordering::Relaxed;

use alloy_primitives::{Address, B256, U64};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Deserialize;
use serde_json::{Value, json};

use super::wrong;
use crate::ethereum::blocks::{Blocks, ChainEvent};
use crate::ethereum::contract::Log;
use crate::ethereum::rpc::{Provider, ProviderError};

/// Number of receipts or blocks requested concurrently.
const BATCH_MAX: usize = 16;
/// Maximum number of logs per query. A query that exceeds it is refused, so that the range shrinks. Each response has a
/// size limit, but a query may need many responses.
const LOGS_MAX: usize = 50_000;

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Block {
    pub(super) number: U64,
    hash: B256,
    parent_hash: B256,
    #[serde(default)]
    transactions: Vec<B256>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Receipt {
    transaction_hash: B256,
    logs: Vec<Log>,
}

pub(super) async fn block(provider: &Provider, which: Value) -> Result<Block, ProviderError> {
    let block: Option<Block> = provider
        .call_with_retry("eth_getBlockByNumber", json!([which, false]))
        .await?;
    block.ok_or(ProviderError::Behind)
}

async fn numbered(provider: &Provider, number: u64) -> Result<Block, ProviderError> {
    block(provider, json!(U64::from(number))).await
}

/// Reads a contract's events in a range of blocks.
pub(super) async fn read(
    provider: &Provider,
    contract: Address,
    (first, last): (u64, u64),
) -> Result<Blocks, ProviderError> {
    let end = numbered(provider, last).await?.hash;
    let begin = numbered(provider, first).await?;
    let mut logs = logs(provider, contract, (first, last)).await?;
    logs.sort_by_key(|log| (log.block_number, log.index));
    let reading: Vec<_> = logs.iter().map(|log| event(provider, log)).collect();
    let events: Vec<_> = stream::iter(reading).buffered(BATCH_MAX).try_collect().await?;
    let before = begin.parent_hash;
    let has_history = check_history(provider, begin, last).await;
    // The block hash covers all earlier blocks, so an unchanged hash shows that none of them changed during the query.
    if numbered(provider, last).await?.hash != end {
        return Err(ProviderError::Behind);
    }
    has_history?;
    Ok(Blocks {
        first,
        last,
        before,
        end,
        events: events.into_iter().flatten().collect(),
    })
}

/// Reads logs, splitting the range if the provider refuses it, so that a limited provider does not hold back the
/// others.
async fn logs(
    provider: &Provider,
    contract: Address,
    (first, last): (u64, u64),
) -> Result<Vec<Log>, ProviderError> {
    let (mut logs, mut next) = (Vec::new(), first);
    while next <= last {
        let span = provider.span.load(Relaxed);
        let to = last.min(next.saturating_add(span - 1));
        let range = json!([{"fromBlock": U64::from(next), "toBlock": U64::from(to), "address": contract}]);
        let some: Vec<Log> = match provider.call_with_retry("eth_getLogs", range).await {
            Err(ProviderError::Refused(_)) if to > next => {
                provider.span.store((to - next).div_ceil(2), Relaxed);
                continue;
            }
            response => response?,
        };
        let is_asked_for = |log: &Log| {
            let block = log.block_number.saturating_to::<u64>();
            log.address == contract && (next..=to).contains(&block)
        };
        if !some.iter().all(is_asked_for) {
            return Err(wrong("the response contains logs that were not requested"));
        }
        logs.extend(some);
        if logs.len() > LOGS_MAX {
            return Err(ProviderError::Refused(format!(
                "the response contains more than {LOGS_MAX} logs"
            )));
        }
        next = to + 1;
    }
    // The provider may have refused because of the number of logs, which can be lower in other ranges.
    let span = provider.span.load(Relaxed);
    provider.span.store(span.saturating_mul(2), Relaxed);
    Ok(logs)
}

/// Fails if the provider has pruned the receipts of these blocks. A provider without the receipts also lacks the logs,
/// and not every node reports an error for missing logs. Nodes prune the oldest receipts first, so checking the first
/// transaction is enough.
async fn check_history(provider: &Provider, begin: Block, last: u64) -> Result<(), ProviderError> {
    let next = begin.number.saturating_to::<u64>() + 1;
    let others = stream::iter(next..=last).map(|number| numbered(provider, number));
    let mut blocks = stream::iter([Ok(begin)]).chain(others.buffered(BATCH_MAX));
    while let Some(block) = blocks.try_next().await? {
        if let Some(transaction) = block.transactions.first() {
            return receipt(provider, *transaction, block.number).await.map(drop);
        }
    }
    Ok(())
}

async fn receipt(provider: &Provider, transaction: B256, block: U64) -> Result<Receipt, ProviderError> {
    let known = provider.call_with_retry("eth_getTransactionReceipt", json!([transaction]));
    match known.await {
        Ok(Some(receipt)) => return Ok(receipt),
        Ok(None) | Err(ProviderError::Refused(_) | ProviderError::Pruned) => {}
        Err(failure) => return Err(failure),
    }
    // Many nodes drop the index of old transactions but still have their receipts.
    let all: Option<Vec<Receipt>> = match provider
        .call_with_retry("eth_getBlockReceipts", json!([block]))
        .await
    {
        Err(ProviderError::Refused(_)) => None,
        response => response?,
    };
    let mut all = all.into_iter().flatten();
    all.find(|receipt| receipt.transaction_hash == transaction)
        .ok_or(ProviderError::Pruned)
}

async fn event(provider: &Provider, log: &Log) -> Result<Option<ChainEvent>, ProviderError> {
    let position = if log.is_deposit() {
        position(provider, log).await?
    } else {
        0
    };
    log.read(position)
        .map_err(|_| wrong("the response contains logs that the contract cannot have emitted"))
}

/// Returns the index of a log within its transaction, which is stable across reorganisations.
async fn position(provider: &Provider, log: &Log) -> Result<u32, ProviderError> {
    let logs = match receipt(provider, log.transaction_hash, log.block_number).await {
        // The provider has just returned the log, so its chain must have changed.
        Err(ProviderError::Pruned) => return Err(ProviderError::Behind),
        receipt => receipt?.logs,
    };
    let index = logs.iter().position(|other| other == log);
    let index = index.and_then(|index| u32::try_from(index).ok());
    index.ok_or_else(|| wrong("a log is missing from its transaction receipt"))
}
