//! `ordain deliver`

mod backup;
mod check;
mod range;
mod source;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use client::timeline::Timeline;
use input::escape;
use protos::{BlockNumber, SealedBlock};
use sdk::blocks::{BlockSource, OpenedBlock, Signers};
use sdk::deliver::{BlockReader, DeliverError, DeliverService, Position, Seek};

use crate::arguments::duration;
use crate::config_block::read_block;
use crate::connect::{ConnectionArgs, Wait, choose, lenient_client};
use crate::failover::{on_any_node, valid_copy};
use crate::show::{self, BlockView};
use crate::{Failure, output};
use check::{Check, block_before};
use range::{Dates, End, EndBlock, From, Range, Span};
use source::Source;

/// Read the blocks of a channel, and verify them.
///
/// Verifies each block's link to its predecessor, its data hash and its orderer signatures against the config active at
/// that block, starting from the genesis block if the connection file specifies one. If no node has a valid copy of a
/// block, the command exits with status 1.
///
/// An envelope's organisation is shown only if one of its valid members has signed the envelope.
///
/// A date selects blocks by the time that the orderers have signed. Write it as 2027-01-31 or 2027-01-31T09:00, both in
/// UTC, or with an offset, as 2027-01-31T09:00+01:00. If blocks without a time make a boundary uncertain, the command
/// prints no block and exits with status 1.
///
/// If no node is ordering the channel, a read up to the newest block exits with status 4, because newer blocks may
/// exist. --follow instead waits until ordering resumes.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain deliver -c ordain-quickstart/connection.json  # all existing blocks
  # the newest block, and all new ones
  ordain deliver -c connection.json --from newest --follow
  ordain deliver -c connection.json --format blocks | less  # one line per block
  ordain deliver -c connection.json --from 5 --to 9 --json | jq .entries[].tx_id
  ordain deliver -c connection.json --from 5 --to 5 --save block-5.block
  ordain deliver -c connection.json --from 2027-01-01 --to 2027-01-31
  ordain deliver --backup mychannel.blocks --genesis mychannel.block  # offline")]
pub(super) struct Args {
    /// First block to read: oldest, newest, next (the next block to be created), a block number, or a date.
    #[arg(long, value_name = "BLOCK", default_value = "oldest")]
    from: From,
    /// Last block to read: newest (when the command starts), a block number, for which the command waits, or a date,
    /// which includes its whole day unless it has a time.
    #[arg(
        long,
        value_name = "BLOCK",
        default_value = "newest",
        conflicts_with = "follow"
    )]
    to: EndBlock,
    /// Keep waiting for new blocks.
    #[arg(short, long)]
    follow: bool,
    /// Maximum time to wait for each block, such as 10s [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// Output format [default: table on a terminal, otherwise json].
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Equivalent to --format json.
    #[arg(long, conflicts_with = "format")]
    json: bool,
    /// Also save the raw blocks to this file. For several blocks the name must contain {}, which is replaced with
    /// each block's number.
    #[arg(long, visible_alias = "output", value_name = "FILE")]
    save: Option<PathBuf>,
    /// Skip verification, and therefore show no block times.
    #[arg(long)]
    no_verify: bool,
    /// Read this backup file instead of a node, and report up to which block and time it is complete. Fails if the range
    /// reaches beyond the file.
    #[arg(
        long,
        value_name = "FILE",
        requires = "genesis",
        conflicts_with_all = ["follow", "no_verify", "connection", "orderer", "channel"]
    )]
    backup: Option<PathBuf>,
    /// The genesis block of the backup's channel, or its header hash, from a source that you trust.
    #[arg(long, value_name = "FILE|HASH", requires = "backup")]
    genesis: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// One line per block and one line per envelope.
    Table,
    /// One line per block.
    Blocks,
    /// One JSON object per line, with all data as base64.
    Json,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let range = Range::new(self.from.clone(), (!self.follow).then(|| self.to.clone()))?;
        match self.backup.as_ref().zip(self.genesis.as_ref()) {
            Some((backup, genesis)) => self.read_backup(backup, genesis, &range).await,
            None => self.read_nodes(&range).await,
        }
    }

    async fn read_nodes(self, range: &Range) -> Result<(), Failure> {
        let format = self.chosen_format();
        let file = self.connection.resolve()?;
        // Read the files first, so that errors in them are reported without contacting a node.
        let signer = file.signer()?;
        let genesis = file.genesis.as_deref().filter(|_| !self.no_verify);
        let genesis = genesis.map(read_block).transpose()?;
        let targets = crate::connect::targets(&file).await?;
        let nodes = BlockSource::new(&targets, signer, DeliverService::Orderer);
        let mut reached = choose(&nodes).await?;
        if range.may_end_at_newest() || range.has_date() {
            reached = reached.confirm(&nodes, &file).await;
        }
        let mut wait = Wait::at_most(self.timeout);
        let response = format!("a response from {}", reached.address);
        let node_at = async |index| Ok::<_, Failure>(Node(nodes.reader(index).await?));
        let current = if range.has_date() && !self.no_verify {
            let client = lenient_client(&file)?;
            wait.until("the config", client.verified_config_block()).await??
        } else {
            None
        };
        let resolve = async |index| {
            let node = node_at(index).await?;
            node.resolve(range, genesis.as_ref(), current.as_ref()).await
        };
        let span = wait
            .until(&response, Box::pin(on_any_node(&nodes, resolve)))
            .await??;
        let (first, last) = (span.first, span.last());
        check_save(self.save.as_deref(), first, last)?;
        if !self.no_verify && first != BlockNumber::GENESIS {
            // The source would wait for unreachable nodes before it reports a missing block.
            let find = async |index| block_before(&node_at(index).await?, first).await;
            wait.until(&response, on_any_node(&nodes, find)).await??;
        }
        let block_wait = Wait::at_most(self.timeout);
        let mut source = Source::open(&file, &reached, first, genesis.is_some(), block_wait).await?;
        let mut check = if self.no_verify {
            Check::none()
        } else if source.is_verified {
            Check::by_source(genesis)
        } else {
            let prepare = async |index| Check::prepare(&node_at(index).await?, first, genesis.clone()).await;
            wait.until(&response, on_any_node(&nodes, prepare)).await??
        };
        let mut printer = Printer {
            format,
            save: self.save,
            signers: source.signers(),
            is_verified: check.is_on(),
            timeout: self.timeout,
            pending_start: span.pending_start,
        };
        let is_wanted = |number| last.is_none_or(|last| number <= last);
        let mut due = first;
        while is_wanted(due) {
            let mut blocks = source.next(due).await?;
            blocks.retain(|block| is_wanted(block.number()));
            let mut rest = &mut blocks[..];
            while !rest.is_empty() {
                let run = check.run(rest);
                if run == 0
                    && let Err(failure) = check.next(&rest[0])
                {
                    check.refuse_fork(&rest[0])?;
                    rest[0] = valid_copy(&nodes, due, failure, |copy| check.next(copy)).await?;
                }
                let (checked, later) = rest.split_at_mut(run.max(1));
                printer.print(checked).await?;
                (due, rest) = (checked[checked.len() - 1].number().next(), later);
            }
        }
        cli::note!("{}", check.summary(first, due.0 - first.0));
        let End::Newest(last) = span.end else {
            return Ok(());
        };
        if let EndBlock::Date(date) = &self.to {
            cli::note!("no block after {date} exists yet, so the range ends with the newest block");
        }
        reached.require_complete(last.next().0, format!("read up to block {last}"))
    }

    fn chosen_format(&self) -> Format {
        match self.format {
            Some(format) => format,
            None if self.json => Format::Json,
            None => default_format(),
        }
    }
}

/// A file holds one block, so each further block would replace the previous one. A device or pipe replaces nothing.
fn check_save(
    save: Option<&std::path::Path>,
    first: BlockNumber,
    last: Option<BlockNumber>,
) -> Result<(), Failure> {
    let is_one_file =
        |path: &std::path::Path| !path.to_string_lossy().contains("{}") && (path.is_file() || !path.exists());
    match save {
        Some(path) if last != Some(first) && is_one_file(path) => Err(Failure::new(format!(
            "cannot save several blocks to the one file {}",
            path.display()
        ))
        .hint("put {} in the name for the block number, or use ordain backup for one file")),
        _ => Ok(()),
    }
}

fn default_format() -> Format {
    if std::io::stdout().is_terminal() {
        Format::Table
    } else {
        Format::Json
    }
}

struct Printer {
    format: Format,
    save: Option<PathBuf>,
    signers: Signers,
    is_verified: bool,
    timeout: Option<Duration>,
    /// Leading blocks before this time in milliseconds are skipped.
    pending_start: Option<u64>,
}

impl Printer {
    async fn print(&mut self, blocks: &[SealedBlock]) -> Result<(), Failure> {
        let opening = async {
            match self.format {
                Format::Blocks => self.signers.open_without_signers(blocks).await,
                Format::Table | Format::Json => self.signers.open(blocks).await,
            }
        };
        let opened = Wait::at_most(self.timeout).until("the config", opening).await??;
        let opened = self.since_start(&opened)?;
        if opened.is_empty() {
            return Ok(());
        }
        let lines = opened.iter().map(|block| match self.format {
            Format::Blocks => Ok(show::head(block, self.is_verified)),
            Format::Table => Ok(show::table(block, self.is_verified)),
            Format::Json => serde_json::to_string(&BlockView::new(block, self.is_verified))
                .map(|json| escape::json(&json)),
        });
        let lines = lines.collect::<Result<Vec<_>, _>>()?;
        output::bytes((lines.join("\n") + "\n").as_bytes())?;
        opened.iter().try_for_each(|opened| self.save(&opened.block))
    }

    /// Skips the blocks before the start date, which the node that was searched has lacked or withheld.
    fn since_start<'a>(&mut self, mut blocks: &'a [OpenedBlock]) -> Result<&'a [OpenedBlock], Failure> {
        while let Some((start, (first, later))) = self.pending_start.zip(blocks.split_first()) {
            match first.time() {
                Some(time) if time.millis() < start => blocks = later,
                Some(_) => self.pending_start = None,
                None => {
                    let number = first.block.number();
                    let cause = format!("the boundary of --from is uncertain: block {number} has no time");
                    return Err(Failure::new(cause).hint(format!("pass --from {number} to include it")));
                }
            }
        }
        Ok(blocks)
    }

    fn save(&self, block: &SealedBlock) -> Result<(), Failure> {
        let Some(path) = &self.save else { return Ok(()) };
        let path = path.to_string_lossy().replace("{}", &block.number().to_string());
        crate::files::check_overwrite(path.as_ref(), block.bytes())?;
        std::fs::write(&path, block.bytes())
            .map_err(|error| Failure::new(format!("cannot write {path}: {error}")))
    }
}

struct Node(BlockReader);

impl Node {
    /// Resolves symbolic positions and dates to block numbers, so that a reconnect resumes at the right block. `genesis`
    /// and the config block `current` are trusted.
    async fn resolve(
        &self,
        range: &Range,
        genesis: Option<&SealedBlock>,
        current: Option<&SealedBlock>,
    ) -> Result<Span, Failure> {
        if !range.needs_newest() {
            return Ok(range.resolve(BlockNumber::GENESIS, Dates::default()));
        }
        let newest = self.one(Position::Newest).await?;
        if !range.has_date() {
            return Ok(range.resolve(newest.number(), Dates::default()));
        }
        let genesis = match genesis {
            Some(genesis) => genesis.clone(),
            None => self.one(Position::Number(BlockNumber::GENESIS)).await?,
        };
        let timeline = Timeline::open(|number| self.unless_pruned(number), &genesis, &newest).await?;
        current.map_or(Ok(()), |current| timeline.require_config(current))?;
        Ok(range.resolve(newest.number(), range.find_dates(&timeline).await?))
    }

    async fn unless_pruned(&self, number: u64) -> Result<Option<SealedBlock>, Failure> {
        match self.one(Position::Number(BlockNumber(number))).await {
            Err(DeliverError::Refused { status: 404 }) => Ok(None),
            block => Ok(Some(block?)),
        }
    }

    async fn one(&self, position: Position) -> Result<SealedBlock, DeliverError> {
        let seek = Seek {
            best_effort: true,
            ..Seek::one(position)
        };
        self.0.one(seek, Duration::MAX).await
    }
}
