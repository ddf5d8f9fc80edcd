//! Reads a backup file offline.

use std::future::ready;
use std::path::Path;

use client::backup::BlockCopy;
use client::timeline::{Timeline, format_time};
use protos::{BlockNumber, SealedBlock};
use sdk::blocks::Signers;

use super::range::{End, EndBlock, From, Range, Span, warn_of_one_key};
use super::{Args, Check, Printer, check_save};
use crate::Failure;
use crate::verify::genesis_hash;

/// How many of the file's last blocks are searched for a time.
const LAST_BLOCKS_MAX: usize = 64;

impl Args {
    /// Verifies the whole file before it prints a block.
    pub(super) async fn read_backup(
        &self,
        path: &Path,
        genesis: &Path,
        range: &Range,
    ) -> Result<(), Failure> {
        let genesis = trusted_first_block(path, genesis)?;
        let copy = BlockCopy::read_only(path, BlockNumber::GENESIS, Vec::new())?;
        let newest = copy.newest().unwrap_or(&genesis);
        let read = |number| ready(copy.block(BlockNumber(number)).map_err(Failure::new));
        let timeline = Timeline::open(read, &genesis, newest).await?;
        let mut time = "an unknown time".to_owned();
        for number in (0..=newest.number().0).rev().take(LAST_BLOCKS_MAX) {
            if let Some(known) = timeline.time(number).await? {
                time = format_time(known);
                break;
            }
        }
        let (name, number, hash) = (path.display(), newest.number(), hex::encode(newest.hash()));
        cli::note!("{name} is complete up to block {number} and {time}; that block has the hash {hash}");
        let span = range.resolve(number, range.find_dates(&timeline).await?);
        let (first, last) = (span.first, self.last_in_file(&span, number, path)?);
        if !range.has_date() && timeline.is_dated_by_one_key(last.0) {
            warn_of_one_key();
        }
        check_save(self.save.as_deref(), first, Some(last))?;
        let mut printer = Printer {
            format: self.chosen_format(),
            save: self.save.clone(),
            signers: Signers::offline(timeline.config_before(first.0)),
            is_verified: true,
            timeout: None,
            pending_start: None,
        };
        for number in first.0..=last.0 {
            printer.print(copy.block(BlockNumber(number))?.as_slice()).await?;
        }
        let count = last.next().0.saturating_sub(first.0);
        cli::note!("{}", Check::by_source(Some(genesis)).summary(first, count));
        match span.end {
            End::Newest(_) if copy.check_complete().is_err() => Err(Failure::new(format!(
                "{name} is truncated: it ends within block {}",
                last.next()
            ))
            .hint("ask for a complete backup")),
            _ => Ok(()),
        }
    }

    /// Fails unless the file proves that it has the whole range.
    fn last_in_file(&self, span: &Span, newest: BlockNumber, path: &Path) -> Result<BlockNumber, Failure> {
        let lacks = match (&self.from, &self.to, span.end) {
            (_, EndBlock::Date(date), End::Newest(_)) => format!("it has no block after {date}"),
            (From::Date(date), ..) if span.first > newest => format!("it has no block since {date}"),
            (.., End::Block(last) | End::Newest(last)) if span.first.max(last) <= newest => return Ok(last),
            _ => format!("it ends with block {newest}"),
        };
        let cause = format!("{} may lack blocks of the range: {lacks}", path.display());
        Err(Failure::new(cause).hint("ask for a backup with a later block, or choose an earlier range"))
    }
}

fn trusted_first_block(path: &Path, genesis: &Path) -> Result<SealedBlock, Failure> {
    let trusted = genesis_hash(genesis)?;
    let first = BlockCopy::first_block(path)?;
    if *first.hash() == trusted {
        return Ok(first);
    }
    let cause = match first.number() {
        BlockNumber::GENESIS => "it belongs to a channel with another genesis block".to_owned(),
        number => format!("it starts at block {number}, and lacks the earlier configs"),
    };
    Err(Failure::new(format!("cannot verify {}: {cause}", path.display()))
        .hint("check --genesis, and ask for a backup of that channel that starts at block 0"))
}
