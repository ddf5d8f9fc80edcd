//! `ordain find`

use std::path::PathBuf;
use std::sync::Arc;

use client::ConnectionFile;
use client::deliver::{BlockReader, DeliverService};
use serde::Serialize;
use transaction_index::{BlockSummary, IdPrefix, Location, Lookup, TransactionIndex, catch_up, open_for};

use super::connect::{ReadArgs, Wait, connect, connect_to_read, lenient_client};
use super::{Failure, output};

const BAR: &str = "blocks {wide_bar} {human_pos}/{human_len} {elapsed} {eta}";

/// Find the block that a transaction is in.
///
/// A local index of the channel is made from its blocks at the first time, which may take some minutes, and brought up to date later.
/// It may be deleted. `ordain console` uses the same one. Hashes of blocks are found too.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain find 3f2a9c51b0e84d7766a1f0c2d95e7b3810c4a6de52f79b08c3d1e6f7a8b90124 -c connection.json
  ordain find $TXID -c connection.json --json | jq .block

Exit status: 0 it was found; 1 it is in none of the blocks, or the node refuses.")]
pub(super) struct Args {
    /// Transaction id or block hash, or a unique prefix of at least 4 digits.
    #[arg(value_name = "TXID")]
    id: IdPrefix,
    /// Print the result as one JSON object.
    #[arg(long)]
    json: bool,
    /// Folder for the index [default: ordain in the user's cache].
    #[arg(long, value_name = "DIR")]
    cache: Option<PathBuf>,
    #[command(flatten)]
    read: ReadArgs,
}

#[derive(Serialize)]
struct SearchHit {
    block: u64,
    /// Index in the block, from 0; none for the hash of a block.
    envelope: Option<u32>,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (file, service) = self.read.resolve()?;
        let (targets, signer) = (file.targets()?, file.signer()?);
        let reached = match service {
            DeliverService::Orderer => connect_to_read(&targets, &signer).await?,
            DeliverService::Peer => connect(&targets).await?,
        };
        let reader = BlockReader::new(reached.connection, signer, service);
        let folder = self.cache.unwrap_or_else(transaction_index::default_folder);
        let index = Arc::new(open_for(&reader, &folder).await?);
        let place = search(&index, &reader, &self.id).await?;
        if service == DeliverService::Orderer {
            let confirmed = confirm(&file, place, &self.id);
            Wait::default()
                .until("the proof of the block", confirmed)
                .await??;
        }
        let Location { block, envelope } = place;
        if self.json {
            return output::json(&SearchHit { block, envelope });
        }
        output::line(match envelope {
            Some(envelope) => format!("block {block}, envelope {envelope}"),
            None => format!("block {block}"),
        })
    }
}

/// Checks a hit against the verified block if the channel is of type BFT: the index has the blocks of one node, unverified.
async fn confirm(file: &ConnectionFile, place: Location, id: &IdPrefix) -> Result<(), Failure> {
    let client = lenient_client(file)?;
    let Some(mut blocks) = client.bft_blocks(place.block).await? else {
        return Ok(());
    };
    let has_id = blocks.next().await?.is_some_and(|block| match place.envelope {
        None => id.matches(block.hash()),
        Some(envelope) => {
            let (_, ids) = BlockSummary::read(&block);
            ids.iter()
                .any(|(index, tx_id)| *index == envelope && id.matches(tx_id.as_bytes()))
        }
    });
    if has_id {
        return Ok(());
    }
    let block = place.block;
    Err(Failure::new(format!(
        "a node has shown it in block {block}, but the verified block does not contain it"
    ))
    .hint("the node is faulty; ask another one with --orderer, and with an empty folder as --cache"))
}

/// Updates the index first: the chain may have been replaced, and a new block may make a prefix ambiguous.
async fn search(
    index: &Arc<TransactionIndex>,
    reader: &BlockReader,
    id: &IdPrefix,
) -> Result<Location, Failure> {
    let bar = cli::progress::bar(0, BAR);
    let height = catch_up(index, reader, |next, height| {
        bar.set_length(height);
        bar.set_position(next);
    })
    .await?;
    bar.finish_and_clear();
    match index.find_prefix(id, height)? {
        Lookup::Unique(location) => Ok(location),
        Lookup::Ambiguous => {
            Err(Failure::new(format!("several ids start with {id}")).hint("give more digits"))
        }
        Lookup::Missing => Err(
            Failure::new(format!("it is in none of the blocks up to {}", height - 1))
                .hint("check the id and the channel; a pending transaction may still be committed"),
        ),
    }
}
