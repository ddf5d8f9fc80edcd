//! `ordain deliver`

mod check;
mod source;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;
use input::escape;
use protos::{BlockNumber, SealedBlock};
use sdk::blocks::{BlockSource, OpenedBlock, Signers};
use sdk::deliver::{BlockReader, DeliverError, DeliverService, Position, Seek};

use crate::arguments::duration;
use crate::config_block::read_block;
use crate::connect::{ConnectionArgs, Wait, choose};
use crate::failover::{on_any_node, valid_copy};
use crate::show::{self, BlockView};
use crate::{Failure, output};
use check::{Check, block_before};
use source::Source;

/// Read the blocks of a channel, and verify them.
///
/// Verifies each block's link to its predecessor, its data hash and its orderer signatures against the config active at
/// that block, starting from the genesis block if the connection file specifies one. Without --save, the last of several
/// linked blocks provides the signatures for all. If no node has a valid copy of a block, the command exits with status 1.
///
/// An envelope's organisation is shown only if one of its valid members has signed the envelope.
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
  ordain deliver -c connection.json --from 5 --to 5 --save block-5.block")]
pub(super) struct Args {
    /// First block to read: oldest, newest, next (the next block to be created), or a block number.
    #[arg(long, value_name = "BLOCK", default_value = "oldest")]
    from: From,
    /// Last block to read: newest (when the command starts), or a block number; the command waits until that block
    /// exists.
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
    /// Skip verification.
    #[arg(long)]
    no_verify: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum From {
    Oldest,
    Newest,
    Next,
    Number(u64),
}

impl FromStr for From {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "oldest" => Ok(Self::Oldest),
            "newest" => Ok(Self::Newest),
            "next" => Ok(Self::Next),
            number => number
                .parse()
                .map(Self::Number)
                .map_err(|_| format!("invalid block {number:?}: expected oldest, newest, next or a number")),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndBlock {
    Newest,
    Number(u64),
}

impl FromStr for EndBlock {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "newest" => Ok(Self::Newest),
            number => number
                .parse()
                .map(Self::Number)
                .map_err(|_| format!("invalid block {number:?}: expected newest or a number")),
        }
    }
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
        self.check_order()?;
        let format = self.chosen_format();
        let file = self.connection.resolve()?;
        // Read the files first, so that errors in them are reported without contacting a node.
        let signer = file.signer()?;
        let genesis = file.genesis.as_deref().filter(|_| !self.no_verify);
        let genesis = genesis.map(read_block).transpose()?;
        let targets = crate::connect::targets(&file).await?;
        let nodes = BlockSource::new(&targets, signer, DeliverService::Orderer);
        let mut reached = choose(&nodes).await?;
        if self.to == EndBlock::Newest && !self.follow {
            reached = reached.confirm(&nodes, &file).await;
        }
        let mut wait = Wait::at_most(self.timeout);
        let response = format!("a response from {}", reached.address);
        let node_at = async |index| Ok::<_, Failure>(Node(nodes.reader(index).await?));
        let range = async |index| {
            Ok(node_at(index)
                .await?
                .range(self.from, self.to, self.follow)
                .await?)
        };
        let (first, last) = wait.until(&response, on_any_node(&nodes, range)).await??;
        check_save(self.save.as_deref(), first, last)?;
        if !self.no_verify && first != BlockNumber::GENESIS {
            // The source would wait for unreachable nodes before it reports a missing block.
            let find = async |index| block_before(&node_at(index).await?, first).await;
            wait.until(&response, on_any_node(&nodes, find)).await??;
        }
        let block_wait = Wait::at_most(self.timeout);
        let saves = self.save.is_some();
        let mut source = Source::open(&file, &reached, first, genesis.is_some(), saves, block_wait).await?;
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
        };
        let is_wanted = |number| last.is_none_or(|last| number <= last);
        let mut due = first;
        while is_wanted(due) {
            let mut blocks = source.next(due).await?;
            blocks.retain(|block| is_wanted(block.number()));
            let mut rest = &mut blocks[..];
            while !rest.is_empty() {
                let run = if saves { 0 } else { check.run(rest) };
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
        let newest = last.filter(|_| self.to == EndBlock::Newest);
        newest.map_or(Ok(()), |last| {
            reached.require_complete(last.next().0, format!("read up to block {last}"))
        })
    }
}

impl Args {
    /// Rejects a reversed range. A node would return `NOT_FOUND`, which does not explain the mistake.
    fn check_order(&self) -> Result<(), Failure> {
        match (self.from, self.to) {
            (From::Number(from), EndBlock::Number(to)) if from > to => Err(Failure::usage(format!(
                "invalid block range: --from {from} is greater than --to {to}"
            ))),
            _ => Ok(()),
        }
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
}

impl Printer {
    async fn print(&mut self, blocks: &[SealedBlock]) -> Result<(), Failure> {
        let is_verified = self.is_verified;
        let lines: Vec<_> = match self.format {
            Format::Blocks => blocks
                .iter()
                .map(|block| show::head(block, is_verified))
                .collect(),
            Format::Table => {
                let opened = self.open(blocks).await?;
                opened
                    .iter()
                    .map(|block| show::table(block, is_verified))
                    .collect()
            }
            Format::Json => {
                let opened = self.open(blocks).await?;
                let json = |block| serde_json::to_string(&BlockView::new(block, is_verified));
                let lines = opened
                    .iter()
                    .map(|block| json(block).map(|json| escape::json(&json)));
                lines.collect::<Result<_, _>>()?
            }
        };
        output::bytes((lines.join("\n") + "\n").as_bytes())?;
        blocks.iter().try_for_each(|block| self.save(block))
    }

    async fn open(&mut self, blocks: &[SealedBlock]) -> Result<Vec<OpenedBlock>, Failure> {
        let opening = self.signers.open(blocks);
        Ok(Wait::at_most(self.timeout).until("the config", opening).await??)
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
    /// Resolves symbolic positions to block numbers, so that a reconnect resumes at the right block. Without a last
    /// block, the range is unbounded.
    async fn range(
        &self,
        from: From,
        to: EndBlock,
        follow: bool,
    ) -> Result<(BlockNumber, Option<BlockNumber>), DeliverError> {
        let is_relative = matches!(from, From::Newest | From::Next) || (to == EndBlock::Newest && !follow);
        let newest = if is_relative {
            self.one(Position::Newest).await?.number()
        } else {
            BlockNumber::GENESIS
        };
        let first = match from {
            From::Oldest => BlockNumber::GENESIS,
            From::Newest => newest,
            From::Next => newest.next(),
            From::Number(number) => BlockNumber(number),
        };
        let last = match to {
            _ if follow => None,
            EndBlock::Newest if from == From::Next => Some(first),
            EndBlock::Newest => Some(newest),
            EndBlock::Number(number) => Some(BlockNumber(number)),
        };
        Ok((first, last))
    }

    async fn one(&self, position: Position) -> Result<SealedBlock, DeliverError> {
        let seek = Seek {
            best_effort: true,
            ..Seek::one(position)
        };
        self.0.one(seek, Duration::MAX).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_parse_as_names_or_numbers() {
        assert_eq!("oldest".parse(), Ok(From::Oldest));
        assert_eq!("12".parse(), Ok(From::Number(12)));
        assert_eq!("newest".parse(), Ok(EndBlock::Newest));
        assert!("latest".parse::<From>().is_err());
        assert!("next".parse::<EndBlock>().is_err());
        assert!("-1".parse::<From>().is_err());
    }
}
