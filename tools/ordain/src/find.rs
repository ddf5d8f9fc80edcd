//! `ordain find`

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use protos::BlockNumber;
use sdk::ConnectionFile;
use sdk::blocks::BlockSource;
use sdk::deliver::{DeliverError, DeliverService, Position, Seek};
use serde::Serialize;
use tokio::time::timeout;
use transaction_index::{
    BlockSummary, FillError, IdPrefix, Location, Lookup, TransactionIndex, catch_up, first_served, open_for,
};

use super::connect::{ConnectedOrderer, ReadArgs, Wait, choose, lenient_client};
use super::lookup::LOOKUP_TIMEOUT;
use super::{Failure, output};

/// How long a silent node may delay the result that an id is missing.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const BAR: &str = "blocks {wide_bar} {human_pos}/{human_len} {elapsed} {eta}";

/// Find the block that contains a transaction.
///
/// The first run builds a local index of the channel, which may take several minutes; later runs update it. The index
/// is safe to delete and is shared with `ordain console`. Block hashes can be searched too.
///
/// A block also contains the Fabric transactions that peers reject. With --peer, the result includes the validation code.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain find 3f2a9c51b0e84d7766a1f0c2d95e7b3810c4a6de52f79b08c3d1e6f7a8b90124 \\
      -c connection.json
  ordain find $TXID -c connection.json --json | jq .block

Exit status: 0 found; 1 not found, or the node rejected the request; 4 not found in the available blocks, but no node is \
ordering the channel or earlier blocks are pruned, so the transaction may be committed.")]
pub(super) struct Args {
    /// Transaction id or block hash, or a unique prefix of at least 4 digits.
    #[arg(value_name = "TXID")]
    id: IdPrefix,
    /// Print the result as one JSON object.
    #[arg(long)]
    json: bool,
    /// Directory for the index [default: ordain in the user's cache directory].
    #[arg(long, value_name = "DIR")]
    cache: Option<PathBuf>,
    #[command(flatten)]
    read: ReadArgs,
}

#[derive(Serialize)]
struct SearchHit {
    block: u64,
    /// Zero-based index of the envelope in the block, or `None` if the id is a block hash.
    envelope: Option<u32>,
    /// Such as `VALID` or `MVCC_READ_CONFLICT`. Only a peer has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    validation_code: Option<String>,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (file, service) = self.read.resolve()?;
        let location = locate(&file, service, self.cache, &self.id).await?;
        if service == DeliverService::Orderer {
            let confirmed = confirm(&file, location, &self.id);
            Wait::default()
                .until("verification of the block", confirmed)
                .await??;
        }
        let Location { block, envelope } = location;
        let validation_code = match envelope {
            Some(index) if service == DeliverService::Peer => {
                read_validation_code(&file, block, index).await?
            }
            _ => None,
        };
        let suffix = validation_code
            .as_ref()
            .map_or_default(|code| format!(": {code}"));
        match envelope {
            _ if self.json => output::json(&SearchHit {
                block,
                envelope,
                validation_code,
            })?,
            Some(envelope) => output::line(format!("block {block}, envelope {envelope}{suffix}"))?,
            None => output::line(format!("block {block}"))?,
        }
        if envelope.is_some() && suffix.is_empty() {
            cli::note!(
                "note: only peers know whether a Fabric transaction is valid; --peer prints its validation code"
            );
        }
        Ok(())
    }
}

/// Asks the first peer that has the block.
async fn read_validation_code(
    file: &ConnectionFile,
    block: u64,
    index: u32,
) -> Result<Option<String>, Failure> {
    let source = BlockSource::new(&file.targets()?, file.signer()?, DeliverService::Peer);
    let mut read = Err(Failure::new("no peer specified"));
    for node in source.nodes_from(0) {
        let seek = Seek::one(Position::Number(BlockNumber(block)));
        read = async { Ok(source.reader(node).await?.one(seek, LOOKUP_TIMEOUT).await?) }.await;
        if read.is_ok() {
            break;
        }
    }
    Ok(ordain_console::validation_code(&read?.decode()?, index as usize))
}

/// Returns the position that one node reports for `id`, without verifying it.
pub(super) async fn locate(
    file: &ConnectionFile,
    service: DeliverService,
    cache: Option<PathBuf>,
    id: &IdPrefix,
) -> Result<Location, Failure> {
    let targets = match service {
        DeliverService::Orderer => crate::connect::targets(file).await?,
        DeliverService::Peer => file.targets()?,
    };
    let source = BlockSource::new(&targets, file.signer()?, service);
    let mut reached = choose(&source).await?;
    if matches!(service, DeliverService::Orderer) {
        reached = reached.confirm(&source, file).await;
    }
    search(
        &source,
        &reached,
        &cache.unwrap_or_else(transaction_index::default_folder),
        id,
    )
    .await
}

/// On a BFT channel, checks a search result against the verified block, because the index is built from the unverified
/// blocks of a single node.
async fn confirm(file: &ConnectionFile, location: Location, id: &IdPrefix) -> Result<(), Failure> {
    let client = lenient_client(file)?;
    let Some(mut blocks) = client.bft_blocks(location.block).await? else {
        return Ok(());
    };
    let has_id = blocks.next().await?.is_some_and(|block| match location.envelope {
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
    let block = location.block;
    Err(Failure::new(format!(
        "a node reported the id in block {block}, but the verified block does not contain it"
    ))
    .hint("the node is faulty; select another node with --orderer, and pass an empty directory to --cache"))
}

/// Updates the index from the first node that delivers all its blocks, and returns it with that node's height.
async fn update(source: &BlockSource, folder: &Path) -> Result<(Arc<TransactionIndex>, u64), Failure> {
    let (bar, mut errors) = (cli::progress::bar(0, BAR), Vec::<Failure>::new());
    let progress = |next, height| {
        bar.set_length(height);
        bar.set_position(next);
    };
    for node in source.nodes_from(source.preferred()) {
        let Ok(reader) = source.reader(node).await else {
            continue;
        };
        let updated = async {
            let index = Arc::new(open_for(&reader, folder).await?);
            let height = catch_up(&index, &reader, progress).await?;
            bar.finish_and_clear();
            Ok::<_, FillError>((index, height))
        };
        match updated.await {
            Err(error @ (FillError::Silent | FillError::Deliver(DeliverError::Broken { .. }))) => {
                errors.push(error.into());
            }
            outcome => return Ok(outcome?),
        }
    }
    let unreachable = || Failure::new("all nodes have become unreachable").hint("run the command again");
    Err(errors.into_iter().next().unwrap_or_else(unreachable))
}

/// Updates the index first: the chain may have been replaced, and a new block may make a prefix ambiguous.
async fn search(
    source: &BlockSource,
    reached: &ConnectedOrderer,
    folder: &Path,
    id: &IdPrefix,
) -> Result<Location, Failure> {
    let mut candidates = source.nodes_from(source.preferred());
    loop {
        let (index, height) = update(source, folder).await?;
        match index.find_prefix(id, height)? {
            Lookup::Unique(location) => return Ok(location),
            Lookup::Ambiguous => {
                return Err(
                    Failure::new(format!("several ids start with {id}")).hint("specify a longer prefix")
                );
            }
            Lookup::Missing => {}
        }
        let first = index.range()?.map_or(0, |(first, _)| first);
        let better = node_with_more_blocks(first..height, source, &mut candidates).await;
        let Some((node, has_older)) = better else {
            return Err(not_found(first..height, reached));
        };
        source.prefer(node);
        if has_older {
            index.clear()?;
        }
    }
}

/// Returns the next node that has blocks outside `searched`, and whether it has older ones.
async fn node_with_more_blocks(
    searched: Range<u64>,
    source: &BlockSource,
    nodes: &mut impl Iterator<Item = usize>,
) -> Option<(usize, bool)> {
    for node in nodes {
        let Ok(Ok(tip)) = timeout(PROBE_TIMEOUT, source.tip(node)).await else {
            continue;
        };
        if searched.start > 0
            && let Ok(reader) = source.reader(node).await
            && first_served(&reader, 0)
                .await
                .is_ok_and(|first| first < searched.start)
        {
            return Some((node, true));
        }
        if tip.height > searched.end {
            return Some((node, false));
        }
    }
    None
}

/// Only a search of the whole chain shows that the id is absent.
fn not_found(searched: Range<u64>, reached: &ConnectedOrderer) -> Failure {
    let (first, last) = (searched.start, searched.end.saturating_sub(1));
    if first > 0 {
        return Failure::incomplete(format!(
            "the id was not found in blocks {first} to {last}, and earlier blocks are pruned"
        ))
        .hint("check the id, or select a node that has the earlier blocks with --orderer");
    }
    let result = format!("the id was not found in blocks up to {last}");
    let incomplete = reached.require_complete(searched.end, &result).err();
    incomplete.unwrap_or_else(|| {
        Failure::new(result)
            .hint("check the id and the channel; a pending transaction may still be committed")
    })
}
