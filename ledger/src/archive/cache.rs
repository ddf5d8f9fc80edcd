//! A cache of recently read archive parts.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use memmap2::MmapMut;
use protos::{BlockNumber, ChannelId, SealedBlock};

use super::manifest::Span;

/// Fits eight parts, so eight readers at different positions fetch each part only once.
const BYTES_MAX: usize = 40 << 20;
/// A read ends after this many bytes, so that little is copied in vain.
const READ_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
struct CachedPart {
    channel: ChannelId,
    span: Span,
    first: BlockNumber,
    /// Not on the heap: different threads fetch parts, and allocators retain freed memory for each thread.
    memory: MmapMut,
    blocks: Vec<Range<usize>>,
}

impl CachedPart {
    fn new(channel: &ChannelId, span: &Span, blocks: &[SealedBlock]) -> Option<Self> {
        let mut part = Self {
            channel: channel.clone(),
            span: *span,
            first: blocks.first()?.number(),
            memory: MmapMut::map_anon(blocks.iter().map(|block| block.bytes().len()).sum()).ok()?,
            blocks: Vec::with_capacity(blocks.len()),
        };
        for block in blocks {
            let start = part.blocks.last().map_or(0, |previous| previous.end);
            let range = start..start + block.bytes().len();
            part.memory[range.clone()].copy_from_slice(block.bytes());
            part.blocks.push(range);
        }
        Some(part)
    }

    fn index_of(&self, number: BlockNumber) -> Option<usize> {
        let index = usize::try_from(number.0.checked_sub(self.first.0)?).ok()?;
        (index < self.blocks.len()).then_some(index)
    }

    fn size(&self) -> usize {
        self.memory.len() + size_of_val(self.blocks.as_slice())
    }
}

/// The most recently used part is at the back.
#[derive(Debug, Default)]
pub(super) struct PartCache(Mutex<VecDeque<Arc<CachedPart>>>);

impl PartCache {
    /// Returns up to `count_max` blocks starting at `first`. They are copies, so that a slow reader does not keep an
    /// evicted part in memory.
    pub(super) fn get(
        &self,
        channel: &ChannelId,
        span: &Span,
        first: BlockNumber,
        count_max: usize,
    ) -> Option<Vec<SealedBlock>> {
        let part = self.touch(channel, span, first)?;
        let ranges = &part.blocks[part.index_of(first)?..];
        ranges
            .iter()
            .take(count_max)
            .take_while(|range| range.start - ranges[0].start < READ_BYTES_MAX)
            .map(|range| SealedBlock::from_bytes(Bytes::copy_from_slice(&part.memory[range.clone()])).ok())
            .collect()
    }

    /// Returns the part that contains block `number`, and marks it as the most recently used.
    fn touch(&self, channel: &ChannelId, span: &Span, number: BlockNumber) -> Option<Arc<CachedPart>> {
        let mut parts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let at = parts.iter().position(|part| {
            part.index_of(number).is_some() && part.span == *span && part.channel == *channel
        })?;
        let part = parts.remove(at)?;
        parts.push_back(Arc::clone(&part));
        Some(part)
    }

    /// Caches consecutive blocks, unless no memory is available.
    pub(super) fn insert(&self, channel: &ChannelId, span: &Span, blocks: &[SealedBlock]) {
        let Some(part) = CachedPart::new(channel, span, blocks) else {
            return;
        };
        let mut parts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        parts.push_back(Arc::new(part));
        while parts.len() > 1 && parts.iter().map(|part| part.size()).sum::<usize>() > BYTES_MAX {
            parts.pop_front();
        }
    }
}
