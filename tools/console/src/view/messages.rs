//! Lists envelopes across blocks, newest first.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::blocks::{indexed, read_backwards};
use super::envelope::{EnvelopeLine, Verdicts};
use crate::app::App;
use crate::refusal::Refusal;
use crate::source::{RANGE_BYTES_MAX, SourceError};

const PAGE_ITEMS: usize = 50;
/// A request reads no further block after this time, or after [`RANGE_BYTES_MAX`].
const TIME_SLICE: Duration = Duration::from_secs(5);

/// The newest envelope of a page. The defaults are the newest block and its last envelope.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Start {
    block: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    envelope: Option<usize>,
}

impl Start {
    fn at(block: u64, envelope: Option<usize>) -> Self {
        let block = Some(block);
        Self { block, envelope }
    }
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct MessagePage {
    items: Vec<Message>,
    /// `None` after the oldest available block.
    next: Option<Start>,
    /// The page of newer messages, which may overlap this one.
    previous: Option<Start>,
    /// The block at which the list ends because no node has it.
    missing: Option<u64>,
}

#[derive(Debug, Serialize)]
struct Message {
    block: u64,
    #[serde(flatten)]
    envelope: EnvelopeLine,
}

pub(crate) async fn messages(app: &App, start: Start) -> Result<MessagePage, Refusal> {
    let newest = app.live().await?.height.saturating_sub(1);
    let named = start.block.unwrap_or(newest);
    let top = named.min(newest);
    // The number of envelopes to list, if the page starts within a block.
    let count = start.envelope.map(|index| index.saturating_add(1));
    let limit = |block| count.filter(|_| block == named);
    let (mut page, mut bytes, started_at) = (MessagePage::default(), 0, Instant::now());
    for block in (0..=top).rev() {
        if bytes > RANGE_BYTES_MAX || (bytes > 0 && started_at.elapsed() > TIME_SLICE) {
            page.next = Some(Start::at(block, None));
            break;
        }
        // One more envelope shows whether there is a next page.
        let wanted = PAGE_ITEMS + 1 - page.items.len();
        let sealed = match read_backwards(app, block, wanted, |block, all| limit(block).unwrap_or(all)).await
        {
            Err(SourceError::Missing { .. }) if bytes > 0 => {
                page.missing = Some(block);
                break;
            }
            sealed => sealed?,
        };
        bytes += sealed.bytes().len();
        let config = app.signing_config(&sealed).await;
        let decoded = sealed.decode().map_err(Refusal::unreadable)?;
        let verdicts = Verdicts::from_block(&decoded, app.source.service);
        let entries = decoded.data.unwrap_or_default().data;
        let count = limit(block).unwrap_or(usize::MAX).min(entries.len());
        if block == top {
            page.previous = previous(app, top, count, entries.len() - count, newest).await;
        }
        for (index, entry) in entries.iter().enumerate().take(count).rev() {
            if page.items.len() == PAGE_ITEMS {
                page.next = Some(Start::at(block, Some(index)));
                return Ok(page);
            }
            let envelope = EnvelopeLine::from_entry(index, entry, &verdicts, config.as_deref());
            page.items.push(Message { block, envelope });
        }
    }
    Ok(page)
}

/// Returns the start of the page before one that lists the first `listed` envelopes of block `top`, and omits the other
/// `omitted`. A block that is not indexed may be full, so the page starts there.
async fn previous(app: &App, top: u64, listed: usize, omitted: usize, newest: u64) -> Option<Start> {
    let mut start = (omitted > 0).then(|| Start::at(top, Some(listed + PAGE_ITEMS - 1)));
    let (mut wanted, mut bytes) = (PAGE_ITEMS.saturating_sub(omitted), 0);
    let known = indexed(app, top.saturating_add(PAGE_ITEMS as u64 + 1), PAGE_ITEMS).await;
    for block in top + 1..=newest {
        let summary = known.iter().find(|summary| summary.number == block);
        bytes += summary.map_or(0, |summary| summary.bytes);
        if wanted == 0 || (start.is_some() && bytes > RANGE_BYTES_MAX as u64) {
            break;
        }
        start = Some(Start::at(block, Some(wanted - 1)));
        wanted = summary.map_or(0, |summary| wanted.saturating_sub(summary.envelopes as usize));
    }
    start
}
