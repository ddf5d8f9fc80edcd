//! Finds the objects of one chain among the names in an archive. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use protos::BlockNumber;

use super::manifest::{ShortHash, Span, parse_object_name};

/// A position in a chain: a block number and the hash of the previous block.
pub(super) type Boundary = (BlockNumber, ShortHash);

/// The object names in a channel's archive folder. Several chains may share the folder.
#[derive(Debug, Default)]
pub(super) struct Listing {
    names: BTreeSet<String>,
    /// The newest revision of each span that has both a manifest and an object.
    spans: BTreeMap<(Boundary, Boundary), Span>,
    /// Maps each end boundary to the first block and the last span of the longest run of spans that leads to it.
    runs: BTreeMap<Boundary, (BlockNumber, Span)>,
    /// The lowest block number in any object name.
    pub(super) oldest: Option<BlockNumber>,
}

impl Listing {
    pub(super) fn new(names: Vec<String>) -> Self {
        let objects: BTreeSet<_> = names.iter().filter_map(|name| parse_object_name(name)).collect();
        let mut manifests: Vec<_> = names.iter().filter_map(|name| Span::parse(name)).collect();
        let firsts = manifests.iter().map(|span| span.segment.first);
        let oldest = firsts.chain(objects.iter().map(|(first, ..)| *first)).min();
        manifests.retain(|span| objects.contains(&(span.segment.first, span.segment.end, span.revision)));
        manifests.sort_by_key(|span| span.revision);
        let mut listing = Self {
            names: names.into_iter().collect(),
            oldest,
            ..Self::default()
        };
        for span in manifests {
            listing.spans.insert((span.start(), span.end()), span);
        }
        for span in listing.spans.values() {
            let begins = listing
                .runs
                .get(&span.start())
                .map_or(span.segment.first, |run| run.0);
            let run = listing.runs.entry(span.end()).or_insert((begins, *span));
            if begins < run.0 {
                *run = (begins, *span);
            }
        }
        listing
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// The newest revision of `span`.
    pub(super) fn find(&self, span: &Span) -> Option<Span> {
        self.spans.get(&(span.start(), span.end())).copied()
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = &Span> {
        self.spans.values()
    }

    /// Returns true if all spans form one chain: no spans overlap, and adjacent spans are linked by their hashes.
    pub(super) fn is_one_chain(&self) -> bool {
        let mut pairs = self.spans().zip(self.spans().skip(1));
        pairs.all(|(span, next)| span.segment.end < next.segment.first || span.end() == next.start())
    }

    /// Returns the span that continues `span`, if there is exactly one.
    pub(super) fn only_successor(&self, span: &Span) -> Option<Span> {
        let later = self.spans.range((span.end(), Boundary::default())..);
        let mut successors = later.take_while(|((start, _), _)| *start == span.end());
        let (_, successor) = successors.next()?;
        successors.next().is_none().then_some(*successor)
    }

    /// Returns the spans that lead to one of the `trusted` boundaries, keyed by first block. The boundaries must be in
    /// descending order.
    pub(super) fn leading_to(&self, trusted: impl Iterator<Item = Boundary>) -> BTreeMap<BlockNumber, Span> {
        let (mut found, mut reached) = (BTreeMap::new(), BlockNumber(u64::MAX));
        for mut boundary in trusted {
            if boundary.0 > reached {
                continue;
            }
            while let Some((_, span)) = self.runs.get(&boundary) {
                found.insert(span.segment.first, *span);
                boundary = span.start();
            }
            reached = boundary.0;
        }
        found
    }
}
