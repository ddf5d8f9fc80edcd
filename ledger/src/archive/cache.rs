//! A cache of recently read archive parts.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use protos::{BlockNumber, ChannelId, SealedBlock};

use super::manifest::Span;

/// Fits eight parts, so eight readers at different positions fetch each part only once.
const BYTES_MAX: usize = 40 << 20;

#[derive(Debug)]
struct CachedPart {
    channel: ChannelId,
    span: Span,
    blocks: Arc<[SealedBlock]>,
    bytes: usize,
}

/// The most recently used part is at the back.
#[derive(Debug, Default)]
pub(super) struct PartCache(Mutex<VecDeque<CachedPart>>);

impl PartCache {
    /// Returns the cached part that contains block `number`.
    pub(super) fn get(
        &self,
        channel: &ChannelId,
        span: &Span,
        number: BlockNumber,
    ) -> Option<Arc<[SealedBlock]>> {
        let mut parts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let has_it = |part: &CachedPart| {
            let ends = part.blocks.first().zip(part.blocks.last());
            let is_within =
                ends.is_some_and(|(first, last)| (first.number()..=last.number()).contains(&number));
            is_within && part.span == *span && part.channel == *channel
        };
        let at = parts.iter().position(has_it)?;
        let part = parts.remove(at)?;
        let blocks = Arc::clone(&part.blocks);
        parts.push_back(part);
        Some(blocks)
    }

    pub(super) fn insert(&self, channel: &ChannelId, span: &Span, blocks: &Arc<[SealedBlock]>) {
        let size = |block: &SealedBlock| block.bytes().len() + size_of::<SealedBlock>();
        let mut parts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        parts.push_back(CachedPart {
            channel: channel.clone(),
            span: *span,
            blocks: Arc::clone(blocks),
            bytes: blocks.iter().map(size).sum(),
        });
        while parts.len() > 1 && parts.iter().map(|part| part.bytes).sum::<usize>() > BYTES_MAX {
            parts.pop_front();
        }
    }
}
