//! Compares an archive with the ledger's record, to check that it is the expected archive and contains all pruned
//! blocks.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use protos::BlockNumber;

use super::listing::{Boundary, Listing};
use super::manifest::{ShortHash, Span};
use super::record::{Binding, Record};
use super::{ArchiveError, AuditError, BlockRanges, ChannelArchive, closed, hash_before};
use crate::disk::Directory;
use crate::reader::{BlockReader, Segment};
use crate::{Inspection, kept};

const MARKER_TEXT: &[u8] =
    b"An Ordain node recognises its archive by this object. Copy it with the archive.\n";

/// The known state of a chain's archive, from the last listing and later reads and writes.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) is_listed: bool,
    /// Keyed by first block.
    pub(super) spans: BTreeMap<BlockNumber, Span>,
    /// The spans that could not be read, keyed by first block.
    pub(super) faults: BTreeMap<BlockNumber, Fault>,
    pub(super) record: Record,
    /// The reason that this may not be the ledger's archive.
    mismatch: Option<AuditError>,
}

#[derive(Debug)]
pub(super) struct Fault {
    /// See [`ArchiveError::is_loss`].
    pub(super) is_loss: bool,
    pub(super) reason: String,
}

impl State {
    /// Returns the blocks before `first` that cannot be read from the archive, excluding those in `gaps`.
    fn unreadable(&self, first: BlockNumber, gaps: &[Range<u64>]) -> BlockRanges {
        let intact = self
            .spans
            .iter()
            .filter(|(first, _)| !self.faults.contains_key(first));
        let intact = intact.map(|(_, span)| span.blocks());
        BlockRanges::before(first, intact.chain(gaps.iter().cloned()))
    }

    fn record_with_faults(&self) -> Record {
        let mut record = self.record.clone();
        record.failed = self.faults.keys().map(|first| first.0).collect();
        record
    }

    pub(super) fn is_accepted_loss(&self, number: BlockNumber) -> bool {
        self.record.gaps.iter().any(|gap| gap.contains(&number.0))
    }
}

/// The pruned part of a ledger. The ledger need not be open.
struct PrunedChain<'a> {
    folder: &'a dyn Directory,
    first: Boundary,
    kept: Vec<BlockNumber>,
    /// The closed segments, starting at block `first`.
    on_disk: Vec<Span>,
}

impl PrunedChain<'_> {
    fn newest_kept_in(&self, span: &Span) -> Option<BlockNumber> {
        let mut kept = self.kept.iter().copied();
        kept.rfind(|number| span.blocks().contains(&number.0))
    }
}

impl ChannelArchive {
    /// Determines which parts of `reader`'s chain are in the archive. Writes nothing.
    pub fn list(&self, reader: &BlockReader) -> Result<(), ArchiveError> {
        self.list_open(reader, false)
    }

    /// Like [`list`](Self::list), for the pruned blocks of a ledger that is not open.
    pub fn list_inspected(&self, inspection: &Inspection) -> Result<(), ArchiveError> {
        let first = inspection.first();
        let before = first
            .0
            .checked_sub(1)
            .map(|number| inspection.read_kept(BlockNumber(number)));
        let hash = before
            .transpose()?
            .map(|block| ShortHash::from_hash(block.hash()));
        let chain = PrunedChain {
            folder: inspection.folder(),
            first: (first, hash.unwrap_or_default()),
            kept: inspection.kept().iter().copied().collect(),
            on_disk: Vec::new(),
        };
        self.compare(&chain, false)
    }

    /// Lists the archive, and fails unless the archive belongs to the ledger. If the ledger has no archive yet, the
    /// ledger adopts this archive: a marker whose name contains `random` is written to the archive, and a record is
    /// written to the ledger. Gaps are not an error here, so that new segments are still archived.
    ///
    /// Returns the pruned blocks that are assumed never to have been archived because the ledger had no record.
    pub fn attach(&self, reader: &BlockReader, random: u64) -> Result<BlockRanges, ArchiveError> {
        self.list(reader)?;
        let mut record = {
            let state = self.state();
            state.mismatch.clone().map_or(Ok(()), Err)?;
            state.record_with_faults()
        };
        if record.archive.is_none() {
            if reader.first() == BlockNumber::GENESIS && closed(reader).is_empty() {
                return Ok(BlockRanges::default());
            }
            record.archive = Some(self.mark(random)?);
        }
        let stored = Record::load(reader.folder())?;
        let assumed: BlockRanges = if stored.is_none() {
            record.gaps.iter().cloned().collect()
        } else {
            BlockRanges::default()
        };
        if stored.as_ref() != Some(&record) {
            self.save(reader, record)?;
        }
        Ok(assumed)
    }

    /// Binds the ledger to the archive in its current state, and marks the pruned blocks that the archive lacks as no
    /// longer required. Returns those blocks.
    pub fn accept(&self, reader: &BlockReader, random: u64) -> Result<BlockRanges, ArchiveError> {
        let missing = self.preview_acceptance(reader)?;
        let mut record = self.state().record_with_faults();
        record.gaps = missing.ranges().to_vec();
        self.bind(reader, record, random)?;
        Ok(missing)
    }

    /// Like [`accept`](Self::accept), but the missing blocks stay required, so that they count as [`lost`](Self::lost).
    pub fn rebuild(&self, reader: &BlockReader, random: u64) -> Result<BlockRanges, ArchiveError> {
        self.list(reader)?;
        if self.state().mismatch.is_some() {
            let record = self.state().record_with_faults();
            self.bind(reader, record, random)?;
        }
        Ok(self.missing(reader.first()))
    }

    fn bind(&self, reader: &BlockReader, mut record: Record, random: u64) -> Result<(), ArchiveError> {
        record.archive = Some(self.mark(random)?);
        self.save(reader, record)?;
        self.state().mismatch = None;
        Ok(())
    }

    /// Returns the blocks that [`accept`](Self::accept) would mark as no longer required, including those already
    /// marked.
    pub fn preview_acceptance(&self, reader: &BlockReader) -> Result<BlockRanges, ArchiveError> {
        self.list_open(reader, true)?;
        Ok(self.state().unreadable(reader.first(), &[]))
    }

    /// The blocks before `first` that the archive must have, but that are missing or unreadable.
    pub fn missing(&self, first: BlockNumber) -> BlockRanges {
        let state = self.state();
        if state.is_listed {
            state.unreadable(first, &state.record.gaps)
        } else {
            BlockRanges::default()
        }
    }

    /// Fails if the archive is known to be the wrong one, or to lack blocks before `first`. Performs no I/O.
    pub fn audit(&self, first: BlockNumber) -> Result<(), AuditError> {
        let missing = self.missing(first);
        let state = self.state();
        state.mismatch.clone().map_or(Ok(()), Err)?;
        let Some(oldest) = missing.ranges().first() else {
            return Ok(());
        };
        let fault = state.faults.get(&BlockNumber(oldest.start));
        let reason = fault.map_or("an object or its manifest is missing", |fault| &fault.reason);
        let reason = reason.to_owned();
        Err(AuditError::Incomplete { missing, reason })
    }

    /// Prepares to prune the archived `segment`: records the segment's hashes, and checks that the
    /// [attached](Self::attach) archive is still present. The archive's disk may have been unmounted since it was
    /// attached.
    pub fn prepare_pruning(&self, reader: &BlockReader, segment: Segment) -> Result<(), ArchiveError> {
        let mut record = self.state().record.clone();
        let binding = record
            .archive
            .as_ref()
            .ok_or(ArchiveError::Missing(segment.first))?;
        self.bytes(&binding.marker, 0..1)?;
        // An earlier attempt may have recorded the segment as a gap, and then failed to prune it.
        record.remove_gaps_from(segment.first);
        for boundary in [segment.first, segment.end] {
            record.add_hash(boundary, &hash_before(reader, boundary)?);
        }
        self.save(reader, record)
    }

    /// Records that `segment` is about to be pruned although the archive may not have it.
    pub fn give_up(&self, reader: &BlockReader, segment: Segment) -> Result<(), ArchiveError> {
        let mut record = Record::load(reader.folder())?.unwrap_or_default();
        record.add_gap(segment.first.0..segment.end.0);
        self.save(reader, record)
    }

    pub(super) fn save(&self, reader: &BlockReader, record: Record) -> Result<(), ArchiveError> {
        record.save(reader)?;
        self.state().record = record;
        Ok(())
    }

    fn mark(&self, random: u64) -> Result<Binding, ArchiveError> {
        let marker = format!("archive-{random:016x}.id");
        self.create(&marker, Bytes::from_static(MARKER_TEXT))?;
        self.bytes(&marker, 0..1)?;
        let location = self.archive.store.location();
        Ok(Binding { marker, location })
    }

    fn list_open(&self, reader: &BlockReader, searches_gaps: bool) -> Result<(), ArchiveError> {
        let (first, on_disk) = (reader.first(), closed(reader).into_iter());
        let chain = PrunedChain {
            folder: reader.folder(),
            first: (first, self.short_hash_before(reader, first)?),
            kept: reader.kept(),
            on_disk: on_disk
                .filter_map(|segment| self.span(reader, segment).ok())
                .collect(),
        };
        self.compare(&chain, searches_gaps)
    }

    /// If `searches_gaps` is set, also looks for unknown objects in the ranges that are no longer required.
    fn compare(&self, chain: &PrunedChain<'_>, searches_gaps: bool) -> Result<(), ArchiveError> {
        let names = self.archive.store.list(&self.channel);
        let listing = Listing::new(names.map_err(|source| self.store_error("list", "", source))?);
        let (first, loaded) = (chain.first.0, Record::load(chain.folder));
        let mut record = loaded.clone().ok().flatten().unwrap_or_default();
        record.add_hash(first, &chain.first.1.to_bytes());
        let mut spans = self.pruned_spans(chain, &listing, &mut record, searches_gaps);
        let archived = chain.on_disk.iter().filter_map(|span| listing.find(span));
        spans.extend(archived.map(|span| (span.segment.first, span)));
        if loaded == Ok(None) && !spans.is_empty() {
            // Without a record, a late join is indistinguishable from the loss of the oldest objects.
            record.add_gap(0..listing.oldest.unwrap_or_default().min(first).0);
        }
        let mismatch = self.identify(&listing, &mut record, first, !spans.is_empty());

        let mut state = self.state();
        if !std::mem::replace(&mut state.is_listed, true) {
            let fault = || Fault {
                is_loss: false,
                reason: "an object failed verification".to_owned(),
            };
            state.faults = record
                .failed
                .iter()
                .map(|first| (BlockNumber(*first), fault()))
                .collect();
        }
        if mismatch.is_ok() {
            state.faults.retain(|first, _| spans.contains_key(first));
        }
        (state.spans, state.record, state.mismatch) = (spans, record, loaded.and(mismatch).err());
        Ok(())
    }

    /// Checks that the archive matches `record`, and updates the recorded location.
    fn identify(
        &self,
        listing: &Listing,
        record: &mut Record,
        first: BlockNumber,
        has_chain: bool,
    ) -> Result<(), AuditError> {
        let (location, missing) = (self.archive.store.location(), record.required(first));
        match &mut record.archive {
            Some(binding) if listing.contains(&binding.marker) => binding.location = location,
            // The setting was changed on purpose, and nothing depends on the old archive.
            Some(binding) if missing.is_empty() && binding.location != location => record.archive = None,
            Some(binding) => {
                return Err(AuditError::OtherArchive {
                    location,
                    marker: format!("{}/{}", self.channel, binding.marker),
                    expected: binding.location.clone(),
                });
            }
            None if has_chain || missing.is_empty() => {}
            None => return Err(AuditError::NothingToAdopt { location, missing }),
        }
        Ok(())
    }

    /// Returns the spans that precede the chain's first block, and adds their boundaries to `record`.
    fn pruned_spans(
        &self,
        chain: &PrunedChain<'_>,
        listing: &Listing,
        record: &mut Record,
        searches_gaps: bool,
    ) -> BTreeMap<BlockNumber, Span> {
        let resolve = |record: &Record| {
            let known = record.boundaries().rev().filter(|number| *number < chain.first.0);
            let known = known.filter_map(|number| Some((number, record.short_hash_before(number)?)));
            listing.leading_to([chain.first].into_iter().chain(known))
        };
        let gaps = |record: &Record| {
            let skipped = record.gaps.iter().filter(|_| !searches_gaps).cloned();
            BlockRanges::before(
                chain.first.0,
                resolve(record).values().map(Span::blocks).chain(skipped),
            )
        };
        for gap in gaps(record).ranges() {
            self.search_gap(chain, listing, record, gap);
        }
        let has_chain =
            !resolve(record).is_empty() || chain.on_disk.iter().any(|span| listing.find(span).is_some());
        if has_chain && listing.is_one_chain() {
            for gap in gaps(record).ranges() {
                adopt_isolated(chain, listing, record, gap);
            }
        }
        let spans = resolve(record);
        for (number, hash) in spans.values().flat_map(|span| [span.start(), span.end()]) {
            record.add_hash(number, &hash.to_bytes());
        }
        spans
    }

    /// Finds spans in `gap` whose boundaries were never recorded, as in an adopted archive: those that contain one of the ledger's
    /// kept blocks, and their successors.
    fn search_gap(&self, chain: &PrunedChain<'_>, listing: &Listing, record: &mut Record, gap: &Range<u64>) {
        for span in listing.spans() {
            if !is_unknown(record, gap, span) || !self.has_kept_block(chain, span) {
                continue;
            }
            let mut next = Some(*span);
            while let Some(span) = next.filter(|span| is_unknown(record, gap, span)) {
                record.add_hash(span.segment.end, &span.last.to_bytes());
                next = listing.only_successor(&span);
            }
        }
    }

    /// Compares the newest kept block within `span`: chains that share a genesis block differ only after it.
    fn has_kept_block(&self, chain: &PrunedChain<'_>, span: &Span) -> bool {
        let number = chain.newest_kept_in(span);
        let Some(kept) = number.and_then(|number| kept::read(chain.folder, number).ok()) else {
            return false;
        };
        let part = self.fetch(span, kept.number());
        part.is_ok_and(|blocks| blocks.iter().any(|block| block.hash() == kept.hash()))
    }
}

/// Whether `span` is within `gap`, and no known hash determines whether it belongs to the chain.
fn is_unknown(record: &Record, gap: &Range<u64>, span: &Span) -> bool {
    let Segment { first, end } = span.segment;
    gap.start <= first.0 && end.0 < gap.end && record.short_hash_before(end).is_none()
}

/// Adopts the spans in `gap` that missing objects separate from every known hash. Call this only if the archive shows
/// no sign of another chain, such as a span that could be compared but did not match.
fn adopt_isolated(chain: &PrunedChain<'_>, listing: &Listing, record: &mut Record, gap: &Range<u64>) {
    let overlaps = |span: &&Span| span.segment.first.0 < gap.end && gap.start < span.segment.end.0;
    let spans: Vec<_> = listing.spans().filter(overlaps).collect();
    if spans
        .iter()
        .all(|span| is_unknown(record, gap, span) && chain.newest_kept_in(span).is_none())
    {
        for span in spans {
            record.add_hash(span.segment.end, &span.last.to_bytes());
        }
    }
}
