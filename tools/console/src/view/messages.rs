//! Lists envelopes across blocks, newest first.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::envelope::{EnvelopeLine, Verdicts};
use crate::app::App;
use crate::refusal::Refusal;
use crate::source::SourceError;

const PAGE_ITEMS: usize = 50;
/// A request reads no further block after this time, or after this many bytes, which fit in the block cache.
const TIME_SLICE: Duration = Duration::from_secs(5);
const READ_BYTES_MAX: usize = 16 << 20;

/// The newest envelope of a page. The defaults are the newest block and its last envelope.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Start {
    block: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    envelope: Option<usize>,
}

#[derive(Debug, Serialize)]
pub(crate) struct MessagePage {
    items: Vec<Message>,
    /// `None` after the oldest available block.
    next: Option<Start>,
}

#[derive(Debug, Serialize)]
struct Message {
    block: u64,
    #[serde(flatten)]
    envelope: EnvelopeLine,
}

pub(crate) async fn messages(app: &App, start: Start) -> Result<MessagePage, Refusal> {
    let newest = app.live().await?.height.saturating_sub(1);
    let mut items = Vec::new();
    let mut last = start.envelope;
    let started_at = Instant::now();
    let mut bytes = 0;
    for block in (0..=start.block.unwrap_or(newest)).rev() {
        let next = |envelope| {
            Some(Start {
                block: Some(block),
                envelope,
            })
        };
        if bytes > READ_BYTES_MAX || (bytes > 0 && started_at.elapsed() > TIME_SLICE) {
            return Ok(MessagePage {
                items,
                next: next(None),
            });
        }
        let sealed = match app.source.block(block).await {
            Err(SourceError::Missing { .. }) if bytes > 0 => break,
            sealed => sealed?,
        };
        bytes += sealed.bytes().len();
        let config = app.signing_config(&sealed).await;
        let decoded = sealed.decode().map_err(Refusal::unreadable)?;
        let verdicts = Verdicts::from_block(&decoded, app.source.service);
        let entries = decoded.data.unwrap_or_default().data;
        let count = last.take().unwrap_or(usize::MAX).saturating_add(1);
        for (index, entry) in entries.iter().enumerate().take(count).rev() {
            if items.len() == PAGE_ITEMS {
                return Ok(MessagePage {
                    items,
                    next: next(Some(index)),
                });
            }
            let envelope = EnvelopeLine::from_entry(index, entry, &verdicts, config.as_deref());
            items.push(Message { block, envelope });
        }
    }
    Ok(MessagePage { items, next: None })
}
