//! `ordain backup`

mod migrated;
mod pruned;

use std::path::PathBuf;
use std::time::Duration;

use client::backup::{AppendError, BlockCopy};
use protos::{BlockNumber, SealedBlock};
use sdk::blocks::{BlockSource, FailoverStream, Timeouts};
use sdk::connection_file::ConnectionFile;
use sdk::deliver::{DeliverService, Position, Seek};
use serde::Serialize;

use crate::config_block::read_block;
use crate::connect::{ConnectionArgs, Wait, choose};
use crate::failover::{on_any_node, valid_copy};
use crate::{Failure, output};
use migrated::{ProvenBlocks, check_proven};

/// Number of bytes between syncs, which bounds the data lost in a crash.
const SYNC_BYTES: u64 = 32 << 20;
/// Time without a block after which the command fails over to another node.
const BLOCK_TIMEOUT: Duration = Duration::from_mins(1);
/// How long to retry while no node is readable.
const RETRY_TIMEOUT: Duration = Duration::from_mins(2);
const BAR: &str = "blocks {wide_bar} {human_pos}/{human_len} {elapsed} {eta}";

/// Back up a channel's blocks to a file, while the nodes are running.
///
/// Verifies each block's link, data hash and signatures against the channel's configs before writing it. Verifies
/// all of an existing backup, resumes after its newest block, and completes a block left by an interrupted run. Each run may
/// use a different node; a node is rejected if the newest block that it shares with the backup differs. `orderer ledger
/// import` loads the backup into a node's data directory. The file uses Fabric's block file format.
///
/// If a node fails, is missing a block or sends an invalid one, the command continues with the next node. If no node
/// can serve the block, the command fails and reports the first available block, which you can pass to --from.
#[derive(Debug, clap::Args)]
// Other commands use -o for the orderer; here it is the output file.
#[command(mut_arg("orderer", |orderer| orderer.short(None)))]
#[command(after_long_help = "Examples:
  ordain backup -c connection.json -o mychannel.blocks
  ordain backup -c connection.json -o mychannel.blocks --to 999
  ordain backup -c connection.json --channel other --orderer localhost:7060 \\
      -o other.blocks --json

Exit status: 0 if the backup is complete; 1 if the node rejects the request, a block fails verification, or the file \
is corrupt or cannot be written; 4 if newer blocks may be missing, because no node is ordering the channel. No block is ever \
removed from the file.")]
pub(super) struct Args {
    /// Backup file; created if it does not exist.
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    /// First block to back up; pass the same value when resuming. A partial backup cannot be imported on its own.
    #[arg(long, value_name = "BLOCK", default_value_t = 0)]
    from: u64,
    /// Last block to back up [default: the newest block when the command starts].
    #[arg(long, value_name = "BLOCK")]
    to: Option<u64>,
    /// Print the result as one JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct BackupResult {
    channel: String,
    /// Number of the copy's newest block, plus one.
    height: u64,
    /// Blocks added by this run.
    added: u64,
    bytes: u64,
    /// Header hash of the newest block.
    newest_hash: String,
    node: String,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let file = self.connection.resolve()?;
        let genesis = file.genesis.as_deref().map(read_block).transpose()?;
        let nodes = Nodes::new(&file).await?;
        let mut copy = if self.from == 0 {
            BlockCopy::open(&self.output)?
        } else {
            // Verifying a partial copy requires the channel's config blocks.
            choose(&nodes.source).await?;
            let configs = async |_| {
                nodes
                    .configs(&nodes.one(Position::Newest).await?, genesis.as_ref())
                    .await
            };
            let configs = on_any_node(&nodes.source, configs).await?;
            BlockCopy::open_from(&self.output, BlockNumber(self.from), configs)?
        };
        let reached = choose(&nodes.source).await?.confirm(&nodes.source, &file).await;
        let newest = nodes.one(Position::Newest).await?;
        nodes.check_same(&copy, &newest).await?;
        let last = self.to.map_or(newest.number(), BlockNumber).min(newest.number());
        let added = nodes.copy(&mut copy, last, genesis.as_ref()).await?;
        copy.check_complete()?;
        let Some(newest) = copy.newest() else {
            return Err(Failure::new(format!(
                "there are no blocks in the range {} to {last}",
                self.from
            )));
        };
        let result = BackupResult {
            channel: file.channel,
            height: newest.height().0,
            added,
            bytes: copy.bytes(),
            newest_hash: hex::encode(newest.hash()),
            node: nodes.source.address(nodes.source.preferred()).to_string(),
        };
        let BackupResult {
            channel,
            height,
            newest_hash,
            ..
        } = &result;
        let text = format!(
            "{channel}: {added} blocks added and verified, {} in {}; newest hash {newest_hash}",
            height - self.from,
            self.output.display()
        );
        output::result(text, &result)?;
        if self.to.is_some_and(|to| to < *height) {
            return Ok(());
        }
        reached.require_complete(*height, format!("the backup ends with block {}", newest.number()))
    }
}

/// The nodes to copy blocks from.
struct Nodes {
    source: BlockSource,
    timeouts: Timeouts,
    /// Verifies the blocks of a BFT channel that have a single signature.
    client: sdk::Client,
}

impl Nodes {
    async fn new(file: &ConnectionFile) -> Result<Self, Failure> {
        let (signer, client) = (file.signer()?, crate::connect::sdk_client(file)?);
        let targets = client.targets().await;
        Ok(Self {
            source: BlockSource::new(&targets, signer, DeliverService::Orderer),
            timeouts: Timeouts {
                block: if targets.len() > 1 {
                    BLOCK_TIMEOUT
                } else {
                    Duration::MAX
                },
                retry: RETRY_TIMEOUT,
            },
            client,
        })
    }

    fn stream(&self, mut seek: Seek) -> FailoverStream {
        seek.best_effort = true;
        self.source.stream(seek, self.timeouts)
    }

    async fn one(&self, position: Position) -> Result<SealedBlock, Failure> {
        let mut stream = self.stream(Seek::one(position));
        self.next(&mut stream, position, &mut Wait::default()).await
    }

    /// Receives the block at `position`, and reports a failover to another node.
    async fn next(
        &self,
        stream: &mut FailoverStream,
        position: Position,
        wait: &mut Wait,
    ) -> Result<SealedBlock, Failure> {
        let from = self.source.address(stream.node());
        let block = match wait
            .until(format_args!("a block from {from}"), stream.next())
            .await?
        {
            Ok(block) => block,
            Err(errors) => return Err(self.explain(errors, position).await),
        };
        let now = self.source.address(stream.node());
        if now != from {
            cli::note!(
                "{from} did not deliver block {}; continuing with {now}",
                block.number()
            );
            self.source.prefer(stream.node());
        }
        Ok(block)
    }

    /// Checks that the newest common block is the same in the copy and on the node.
    async fn check_same(&self, copy: &BlockCopy, newest: &SealedBlock) -> Result<(), Failure> {
        let Some(tip) = copy.newest().map(SealedBlock::number) else {
            return Ok(());
        };
        let common = tip.min(newest.number());
        let here = if common == newest.number() {
            *newest.hash()
        } else {
            *self.one(Position::Number(common)).await?.hash()
        };
        if copy.hash_of(common)? == Some(here) {
            return Ok(());
        }
        Err(Failure::new(format!(
            "block {common} on this node differs from the block in the backup file"
        ))
        .hint(
            "the channel has two histories (a fork), the backup belongs to another channel, or one of \
             the blocks is forged; compare with another node, and start a new backup in a different file",
        ))
    }

    /// Copies blocks up to `last`, and returns how many were added.
    async fn copy(
        &self,
        copy: &mut BlockCopy,
        last: BlockNumber,
        genesis: Option<&SealedBlock>,
    ) -> Result<u64, Failure> {
        let first = copy.next();
        if first > last {
            return Ok(0);
        }
        let bar = cli::progress::bar(last.0 - first.0 + 1, BAR);
        let stream_from = |first| self.stream(Seek::range(Position::Number(first), Position::Number(last)));
        let mut stream = stream_from(first);
        let (mut synced, mut wait) = (copy.bytes(), Wait::default());
        let mut proven = ProvenBlocks::Unopened(self.client.clone());
        while copy.next() <= last {
            let block = self
                .next(&mut stream, Position::Number(copy.next()), &mut wait)
                .await?;
            let expected = if copy.needs_quorum() {
                proven.skip(&self.client);
                None
            } else {
                // A wrong genesis file gets the more specific error.
                let expected = proven.get(block.number()).await;
                expected.or_else(|failure| check_genesis(genesis, &block).and(Err(failure)))?
            };
            self.append(copy, &block, expected.as_ref(), genesis).await?;
            if stream.node() != self.source.preferred() {
                stream = stream_from(copy.next());
            }
            bar.inc(1);
            if copy.bytes() - synced >= SYNC_BYTES {
                sync(copy)?;
                synced = copy.bytes();
            }
        }
        sync(copy)?;
        bar.finish_and_clear();
        Ok(last.0 - first.0 + 1)
    }

    /// Appends `block` or, if it is invalid, another node's copy of it.
    async fn append(
        &self,
        copy: &mut BlockCopy,
        block: &SealedBlock,
        proven: Option<&SealedBlock>,
        genesis: Option<&SealedBlock>,
    ) -> Result<(), Failure> {
        // Before a migration to BFT, the quorum determines the history.
        if proven.is_none() {
            copy.refuse_fork(block)?;
        }
        let mut written = Ok(());
        let mut append = |block: &SealedBlock| {
            check_genesis(genesis, block)?;
            check_proven(proven, block)?;
            match copy.append(block) {
                Err(error @ AppendError::Verify(_)) => return Err(error.into()),
                result => written = result,
            }
            Ok(())
        };
        if let Err(failure) = append(block) {
            valid_copy(&self.source, block.number(), failure, append).await?;
        }
        Ok(written?)
    }
}

fn check_genesis(genesis: Option<&SealedBlock>, block: &SealedBlock) -> Result<(), Failure> {
    if genesis.is_some_and(|genesis| genesis.number() == block.number() && genesis.hash() != block.hash()) {
        return Err(Failure::new("block 0 on this node differs from the genesis file")
            .hint("the node serves a different channel with the same name"));
    }
    Ok(())
}

fn sync(copy: &BlockCopy) -> Result<(), Failure> {
    copy.sync()
        .map_err(|error| Failure::new(format!("cannot write the backup file: {error}")))
}
