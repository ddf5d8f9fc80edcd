//! `ordain backup`

mod migrated;
mod pruned;

use std::path::{Path, PathBuf};

use client::backup::BlockCopy;
use client::connection::Connection;
use client::connection_file::ConnectionFile;
use client::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use client::envelope::EnvelopeSigner;
use protos::{BlockNumber, SealedBlock};
use serde::Serialize;

use super::connect::{ConnectionArgs, Wait, connect_to_read};
use super::deliver::read_block;
use super::{Failure, output};
use migrated::ProvenBlocks;

/// The copy is synced after so many bytes, which bounds what a crash can cost.
const SYNC_BYTES: u64 = 32 << 20;
const BAR: &str = "blocks {wide_bar} {human_pos}/{human_len} {elapsed} {eta}";

/// Copy a channel's blocks into a file, or update such a copy, while the nodes run.
///
/// Every block's link, data hash and signatures are verified under the channel's configs before it is written. An
/// existing copy is continued after its newest block; a block that an interrupted run left unfinished is removed. Each
/// run may use another node of the channel; a node whose newest common block differs is refused. Everybody who may read
/// the channel may copy it. While no node orders the channel, the blocks that there are are copied. `orderer ledger import` loads the copy into the data folder of a node; the file has the
/// format of Fabric's block files.
///
/// A node serves pruned blocks from its archive. If it cannot, the command fails and names the first block that it has, for --from.
#[derive(Debug, clap::Args)]
// Elsewhere -o is the orderer; one letter cannot be both.
#[command(mut_arg("orderer", |orderer| orderer.short(None)))]
#[command(after_long_help = "Examples:
  ordain backup -c connection.json -o mychannel.blocks
  ordain backup -c connection.json -o mychannel.blocks --to 999
  ordain backup -c connection.json --channel other --orderer localhost:7060 -o other.blocks --json

Exit status: 0 the copy has all blocks that the node had; 1 the node refuses, a block does not verify, or the copy
cannot be written; what is in the copy stays good.")]
pub(super) struct Args {
    /// The copy; created if it does not exist.
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    /// First block of the copy; give it each time that the copy is continued. Such a copy cannot be imported by itself.
    #[arg(long, value_name = "BLOCK", default_value_t = 0)]
    from: u64,
    /// Last block [default: the newest, as of now].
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
    /// The block behind the newest one of the copy.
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
        let mut copy = open(&self.output, BlockNumber(self.from), &file, genesis.as_ref()).await?;
        if copy.cut_bytes() > 0 {
            eprintln!(
                "removed {} bytes of an incomplete block from an earlier run",
                copy.cut_bytes()
            );
        }
        let node = Node::connect(&file).await?;
        let newest = node.one(Position::Newest).await?;
        node.check_same(&mut copy, &newest).await?;
        let last = self.to.map_or(newest.number(), BlockNumber).min(newest.number());
        let added = node
            .copy(&mut copy, (last, newest.number()), genesis.as_ref())
            .await?;
        let Some(newest) = copy.newest() else {
            return Err(Failure::new(format!(
                "there is no block from {} to {last}",
                self.from
            )));
        };
        let result = BackupResult {
            channel: file.channel,
            height: newest.height().0,
            added,
            bytes: copy.bytes(),
            newest_hash: hex::encode(newest.hash()),
            node: node.name,
        };
        if self.json {
            return output::json(&result);
        }
        let BackupResult {
            channel,
            height,
            newest_hash,
            ..
        } = result;
        output::line(format!(
            "{channel}: {added} blocks added and verified, {} in {}; newest hash {newest_hash}",
            height - self.from,
            self.output.display()
        ))
    }
}

/// A copy that begins with a later block is verified by the channel's configs, which a node is asked for.
async fn open(
    path: &Path,
    first: BlockNumber,
    file: &ConnectionFile,
    genesis: Option<&SealedBlock>,
) -> Result<BlockCopy, Failure> {
    if first == BlockNumber::GENESIS {
        return Ok(BlockCopy::open(path)?);
    }
    let node = Node::connect(file).await?;
    let configs = node.configs(&node.one(Position::Newest).await?, genesis).await?;
    Ok(BlockCopy::open_from(path, first, configs)?)
}

/// The node that the blocks come from.
struct Node {
    connection: Connection,
    signer: EnvelopeSigner,
    name: String,
    /// For all nodes of the connection file.
    client: sdk::Client,
}

impl Node {
    /// The first node of the connection file that orders the channel, or else the one with the most blocks.
    async fn connect(file: &ConnectionFile) -> Result<Self, Failure> {
        let signer = file.signer()?;
        let reached = connect_to_read(&file.targets()?, &signer).await?;
        Ok(Self {
            connection: reached.connection,
            signer,
            name: reached.address.to_string(),
            client: sdk::Client::new(file, sdk::Options::default())?,
        })
    }

    fn stream(&self, seek: Seek) -> DeliverStream {
        let seek = Seek {
            best_effort: true,
            ..seek
        };
        DeliverStream::new(&self.connection, self.signer.clone(), seek, Resume::default())
    }

    async fn one(&self, position: Position) -> Result<SealedBlock, Failure> {
        Ok(self.ask(position).await??)
    }

    async fn ask(&self, position: Position) -> Result<Result<SealedBlock, DeliverError>, Failure> {
        let mut stream = self.stream(Seek::one(position));
        let answer = format_args!("an answer from {}", self.name);
        let block = Wait::default().until(answer, stream.next()).await?;
        block
            .transpose()
            .ok_or_else(|| Failure::new("the node sent no block"))
    }

    /// Checks that the newest common block is the same in the copy and on the node.
    async fn check_same(&self, copy: &mut BlockCopy, newest: &SealedBlock) -> Result<(), Failure> {
        let Some(tip) = copy.newest().map(SealedBlock::number) else {
            return Ok(());
        };
        let common = tip.min(newest.number());
        let here = if common == newest.number() {
            *newest.hash()
        } else {
            match self.ask(Position::Number(common)).await? {
                Ok(block) => *block.hash(),
                Err(error) => return Err(self.explain(error, common, newest.number()).await),
            }
        };
        if copy.hash_of(common)? == Some(here) {
            return Ok(());
        }
        Err(
            Failure::new(format!("block {common} of this node is not the one in the copy")).hint(
                "the copy is of another channel, or one of the two is forged: compare with another node, and start a \
                 new copy under another name",
            ),
        )
    }

    /// Copies blocks up to `last` of a chain that ends with `newest`, and returns how many were added.
    async fn copy(
        &self,
        copy: &mut BlockCopy,
        (last, newest): (BlockNumber, BlockNumber),
        genesis: Option<&SealedBlock>,
    ) -> Result<u64, Failure> {
        let first = copy.next();
        if first > last {
            return Ok(0);
        }
        let bar = cli::progress::bar(last.0 - first.0 + 1, BAR);
        let mut stream = self.stream(Seek::range(Position::Number(first), Position::Number(last)));
        let (mut added, mut synced, mut wait) = (0, copy.bytes(), Wait::default());
        let mut proven = ProvenBlocks::Unopened(self.client.clone());
        loop {
            let next = copy.next();
            let what = format_args!("block {next} from {}", self.name);
            let block = match wait.until(what, stream.next()).await? {
                Ok(Some(block)) => block,
                Ok(None) => break,
                Err(error) => return Err(self.explain(error, next, newest).await),
            };
            check_genesis(genesis, &block)?;
            if !copy.needs_quorum() {
                proven.check(&block).await?;
            }
            copy.append(&block)?;
            added += 1;
            bar.inc(1);
            if copy.bytes() - synced >= SYNC_BYTES {
                sync(copy)?;
                synced = copy.bytes();
            }
        }
        sync(copy)?;
        bar.finish_and_clear();
        Ok(added)
    }
}

fn check_genesis(genesis: Option<&SealedBlock>, block: &SealedBlock) -> Result<(), Failure> {
    if genesis.is_some_and(|genesis| genesis.number() == block.number() && genesis.hash() != block.hash()) {
        return Err(
            Failure::new("block 0 of this node is not the one in the genesis file")
                .hint("the node serves another channel of this name"),
        );
    }
    Ok(())
}

fn sync(copy: &BlockCopy) -> Result<(), Failure> {
    copy.sync()
        .map_err(|error| Failure::new(format!("cannot write the copy: {error}")))
}
