//! Lists blocks page by page, and looks up a block by number, hash, transaction id or date.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use client::timeline::Date;
use protos::SealedBlock;
use serde::Serialize;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use transaction_index::{BlockSummary, Filter, IdPrefix, IndexError, Lookup, Selection, TransactionIndex};

use super::block::BlockLine;
use crate::app::App;
use crate::refusal::Refusal;
use crate::source::{RANGE_BYTES_MAX, SourceError};

/// Page size for blocks.
pub(crate) const COUNT_MAX: usize = 200;
/// Maximum number of index entries that one request scans.
const SEARCHED_MAX: u64 = 20_000;
/// Number of blocks shown in the charts.
const ACTIVITY_BLOCKS: usize = 500;
/// How long a lookup waits for the index, which writes new blocks once per second.
const INDEX_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize)]
pub(crate) struct BlockPage {
    pub(crate) blocks: Vec<BlockLine>,
    /// Value of `before` for the next page.
    pub(crate) next: Option<u64>,
    searched: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct SearchHit {
    pub(crate) block: u64,
    pub(crate) envelope: Option<u32>,
}

/// Returns the newest blocks before `before`.
pub(crate) async fn blocks(
    app: &App,
    before: Option<u64>,
    count: usize,
    filter: Filter,
) -> Result<BlockPage, Refusal> {
    let live = app.live().await?;
    let before = before.unwrap_or(u64::MAX).min(live.height);
    let count = count.clamp(1, COUNT_MAX);
    let index = app.index();
    let is_indexed = live.index.to >= before && live.index.from < before;
    let selection = match index {
        Some(index) if is_indexed || !filter.is_empty() => {
            select(index, before.min(live.index.to), count, filter).await?
        }
        _ if filter.is_empty() => fetch(app, before, count).await?,
        _ => Selection::default(),
    };
    Ok(BlockPage {
        blocks: selection.blocks.iter().map(BlockLine::from).collect(),
        next: selection.next.filter(|next| *next > 0),
        searched: selection.searched,
    })
}

/// The newest indexed blocks, oldest first, for charts.
#[derive(Debug, Serialize)]
pub(crate) struct Activity {
    blocks: Vec<BlockActivity>,
}

#[derive(Debug, Serialize)]
struct BlockActivity {
    number: u64,
    time: Option<String>,
    bytes: u64,
    envelopes: u32,
}

pub(crate) async fn activity(app: &App) -> Result<Activity, Refusal> {
    let indexed = app.live().await?.index.to;
    let selection = match app.index() {
        Some(index) => select(index, indexed, ACTIVITY_BLOCKS, Filter::default()).await?,
        None => Selection::default(),
    };
    let blocks = selection.blocks.iter().rev().map(|block| BlockActivity {
        number: block.number,
        time: super::time(block.time_ms),
        bytes: block.bytes,
        envelopes: block.envelopes,
    });
    Ok(Activity {
        blocks: blocks.collect(),
    })
}

async fn select(
    index: Arc<TransactionIndex>,
    before: u64,
    count: usize,
    filter: Filter,
) -> Result<Selection, Refusal> {
    let selecting = spawn_blocking(move || index.select(before, &filter, count, SEARCHED_MAX));
    selecting
        .await
        .unwrap_or(Err(IndexError::Damaged))
        .map_err(|error| unusable(&error))
}

fn unusable(error: &IndexError) -> Refusal {
    let next = "you can still look up blocks by number";
    Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string(), next)
}

/// Returns the summaries of up to `count` indexed blocks before `before`, newest first.
pub(super) async fn indexed(app: &App, before: u64, count: usize) -> Vec<BlockSummary> {
    let Some(index) = app.index() else {
        return Vec::new();
    };
    let selection = select(index, before, count, Filter::default()).await;
    selection.map_or_default(|selection| selection.blocks)
}

/// Returns block `last` to a caller that reads backwards and needs `wanted` more items. The same request fetches the
/// earlier blocks that hold these items. `items` maps a block's number and envelope count to its number of items. A block
/// that is not indexed counts as one envelope, with the size of the newest block.
pub(super) async fn read_backwards(
    app: &App,
    last: u64,
    mut wanted: usize,
    items: impl Fn(u64, usize) -> usize,
) -> Result<SealedBlock, SourceError> {
    if let Some(block) = app.source.cached(last) {
        return Ok(block);
    }
    let live = app.live.borrow().clone();
    let unknown = (1, live.newest.map_or(0, |newest| newest.bytes));
    let known = indexed(app, last + 1, wanted).await;
    let (mut first, mut bytes) = (last, 0);
    for number in (live.index.from..=last).rev().take(wanted) {
        let summary = known.iter().find(|summary| summary.number == number);
        let (envelopes, size) = summary.map_or(unknown, |summary| (summary.envelopes, summary.bytes));
        (first, bytes) = (number, bytes + size);
        wanted = wanted.saturating_sub(items(number, envelopes as usize));
        if wanted == 0 || bytes > RANGE_BYTES_MAX as u64 {
            break;
        }
    }
    app.source.block_with_earlier(first, last).await
}

/// Fetches blocks from a node, for ranges that are not indexed yet.
async fn fetch(app: &App, before: u64, count: usize) -> Result<Selection, Refusal> {
    let (mut selection, mut bytes) = (Selection::default(), 0);
    for number in (0..before).rev().take(count) {
        let block = match read_backwards(app, number, count - selection.blocks.len(), |_, _| 1).await {
            Ok(block) => block,
            // Older blocks are missing too.
            Err(_) if !selection.blocks.is_empty() => {
                selection.next = None;
                break;
            }
            Err(error) => return Err(error.into()),
        };
        bytes += block.bytes().len();
        selection.searched += 1;
        selection.next = Some(block.number().0);
        selection.blocks.push(BlockSummary::read(&block).0);
        if bytes > RANGE_BYTES_MAX {
            break;
        }
    }
    Ok(selection)
}

/// Finds a block by number or date, or a block or transaction by a prefix of its id. An existing block number takes precedence.
pub(crate) async fn find(app: &App, text: &str) -> Result<SearchHit, Refusal> {
    let text = text.trim().trim_start_matches('#');
    let live = app.live().await?;
    if let Ok(date) = text.parse::<Date>() {
        let block = super::dates::first_block(app, &date, live.height).await?;
        return Ok(SearchHit {
            block,
            envelope: None,
        });
    }
    let number = text.parse::<u64>().ok();
    let prefix = text.parse::<IdPrefix>();
    // Ids may start with zeros, block numbers do not.
    let number = number.filter(|_| !text.starts_with('0') || prefix.is_err());
    if let Some(block) = number.filter(|number| *number < live.height) {
        return Ok(SearchHit {
            block,
            envelope: None,
        });
    }
    let lookup = match &prefix {
        Ok(prefix) => look_up(app, prefix, live.height).await?,
        Err(_) => Lookup::Missing,
    };
    let oldest = app.live.borrow().index.from;
    let newest = live.height.saturating_sub(1);
    Err(match (lookup, number, prefix) {
        (Lookup::Unique(found), ..) => {
            return Ok(SearchHit {
                block: found.block,
                envelope: found.envelope,
            });
        }
        (Lookup::Ambiguous, ..) => Refusal::new(
            StatusCode::CONFLICT,
            format!("multiple ids start with {text}"),
            "enter more digits",
        ),
        (_, Some(number), _) => Refusal::future_block(number, live.height),
        (.., Err(error)) => Refusal::invalid(
            format!("the search text is neither a block number nor an id: {error}"),
            "enter a block number, a date such as 2027-01-31, or the start of a block hash or transaction id; for payloads use the Search page",
        ),
        (.., Ok(_)) if live.is_stalled() => Refusal::not_found(
            format!("id not found in blocks {oldest} to {newest}, but there may be newer blocks"),
            "search again when a node is ordering the channel",
        ),
        (.., Ok(_)) => Refusal::not_found(
            format!("id not found in blocks {oldest} to {newest}"),
            "check the id and the channel",
        ),
    })
}

/// Reports an id as missing only if the index has all blocks below `height`.
async fn look_up(app: &App, prefix: &IdPrefix, height: u64) -> Result<Lookup, Refusal> {
    let mut live = app.live.subscribe();
    let search = async {
        loop {
            let indexed = live.borrow_and_update().index.to;
            match app.index().map(|index| index.find_prefix(prefix, indexed)) {
                Some(Ok(Lookup::Missing)) if indexed < height => {}
                Some(lookup) => return lookup.map_err(|error| unusable(&error)),
                None => {}
            }
            // The sender lives as long as the app.
            let _ = live.changed().await;
        }
    };
    timeout(INDEX_TIMEOUT, search).await.unwrap_or_else(|_| {
        let error = format!(
            "the index has only reached height {} of {height}",
            app.live.borrow().index.to
        );
        Err(Refusal::new(
            StatusCode::SERVICE_UNAVAILABLE,
            error,
            "try again later",
        ))
    })
}
