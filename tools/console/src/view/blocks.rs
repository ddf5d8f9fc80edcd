//! Pages of blocks, and finding one by its number, its hash, or the id of a transaction in it.

use std::sync::Arc;

use axum::http::StatusCode;
use futures::StreamExt as _;
use futures::stream;
use serde::Serialize;
use tokio::task::spawn_blocking;
use transaction_index::{BlockSummary, Filter, IndexError, Selection, TransactionIndex};

use super::block::BlockLine;
use crate::app::App;
use crate::refusal::Refusal;

/// Page size for blocks.
pub(crate) const COUNT_MAX: usize = 200;
/// Blocks of the index that one request looks at.
const SEARCHED_MAX: u64 = 20_000;
/// Bytes of blocks that are fetched for one answer, beyond its first block.
const FETCHED_BYTES_MAX: u64 = 32 << 20;
/// Blocks that are fetched at once.
const CONCURRENT_MAX: usize = 3;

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

/// The newest blocks before `before`.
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
        Some(index) if is_indexed || !filter.is_empty() => select(index, before, count, filter).await?,
        _ if filter.is_empty() => fetch(app, before, count).await?,
        _ => Selection::default(),
    };
    Ok(BlockPage {
        blocks: selection.blocks.iter().map(BlockLine::from).collect(),
        next: selection.next.filter(|next| *next > 0),
        searched: selection.searched,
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
    let next = "blocks can still be found by their number";
    Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string(), next)
}

/// From the node, for blocks that the index does not have yet.
async fn fetch(app: &App, before: u64, count: usize) -> Result<Selection, Refusal> {
    let numbers = (before.saturating_sub(count as u64)..before).rev();
    let mut fetched = stream::iter(numbers.map(|number| app.source.block(number))).buffered(CONCURRENT_MAX);
    let (mut selection, mut bytes) = (Selection::default(), 0);
    while let Some(block) = fetched.next().await {
        let block = match block {
            Ok(block) => block,
            // Older ones are missing too.
            Err(_) if !selection.blocks.is_empty() => {
                selection.next = None;
                break;
            }
            Err(error) => return Err(error.into()),
        };
        bytes += block.bytes().len() as u64;
        selection.searched += 1;
        selection.next = Some(block.number().0);
        selection.blocks.push(BlockSummary::read(&block).0);
        if bytes > FETCHED_BYTES_MAX {
            break;
        }
    }
    Ok(selection)
}

/// Of hashes and transaction ids. Some have leading zeros and read like a number.
const ID_DIGITS: usize = 64;

pub(crate) async fn find(app: &App, text: &str) -> Result<SearchHit, Refusal> {
    let text = text.trim().trim_start_matches('#');
    let is_id = text.len() == ID_DIGITS;
    if let (Ok(number), false) = (text.parse::<u64>(), is_id) {
        return find_number(app, number).await;
    }
    let digits = text.trim_start_matches("0x");
    let id: Option<[u8; 32]> = hex::decode(digits).ok().and_then(|id| id.try_into().ok());
    let id = id.ok_or_else(|| {
        let next = "give a block's number, its hash, or the id of a transaction: 64 digits from 0 to f";
        Refusal::invalid("this is neither a number nor a hash", next)
    })?;
    let place = match app.index() {
        Some(index) => index.find(&id).map_err(|error| unusable(&error))?,
        None => None,
    };
    place
        .map(|place| SearchHit {
            block: place.block,
            envelope: place.envelope,
        })
        .ok_or_else(|| {
            let progress = app.live.borrow().index.clone();
            let error = format!(
                "it is in none of the blocks from {} to {} that were searched",
                progress.from,
                progress.to.saturating_sub(1)
            );
            let next = if progress.to < progress.height {
                format!(
                    "the index still grows, up to block {}: try again later",
                    progress.height - 1
                )
            } else {
                "all blocks were searched: check the id, and whether it is of this channel".to_owned()
            };
            Refusal::not_found(error, next)
        })
}

async fn find_number(app: &App, number: u64) -> Result<SearchHit, Refusal> {
    let height = app.live().await?.height;
    if number >= height {
        let newest = height.saturating_sub(1);
        let next = format!("the newest block is {newest}");
        return Err(Refusal::not_found(
            format!("there is no block {number} yet"),
            next,
        ));
    }
    Ok(SearchHit {
        block: number,
        envelope: None,
    })
}
