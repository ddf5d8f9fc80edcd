//! `ordain proof`

use std::path::PathBuf;

use sdk::ConnectionFile;
use sdk::deliver::DeliverService;
use serde_json::json;
use transaction_index::IdPrefix;

use super::connect::{ConnectionArgs, Wait, lenient_client};
use super::files::Output;
use super::{Failure, find, output, verify};

/// Write a proof of a transaction that anyone can verify offline.
///
/// The proof discloses the transaction and the channel's configs. If the orderers do not sign statements (Fabric),
/// it also discloses the other transactions of the block, and the command needs --whole-block.
///
/// The transaction is looked up as in `ordain find`. If its signer used the id several times, the first transaction is
/// proven; select another one with --block and --index. With a receipt, these flags also avoid the search.
#[derive(Debug, clap::Args)]
// Other commands use -o for the orderer; here it is the output file.
#[command(mut_arg("orderer", |orderer| orderer.short(None)))]
#[command(after_long_help = "Examples:
  ordain proof $TXID -c connection.json -o order.proof
  ordain proof --block 12 --index 3 -c connection.json
  ordain verify order.proof --genesis mychannel.block")]
pub(super) struct Args {
    /// Transaction id, or a unique prefix of at least 4 digits.
    #[arg(value_name = "TXID", required_unless_present = "block")]
    id: Option<IdPrefix>,
    /// Number of the transaction's block, to skip the search.
    #[arg(long, value_name = "NUMBER", requires = "index", value_parser = clap::value_parser!(u64).range(1..))]
    block: Option<u64>,
    /// Zero-based index of the transaction in that block.
    #[arg(long, value_name = "NUMBER", requires = "block")]
    index: Option<u32>,
    /// Number of the config block at which the proof starts. The verifier must trust that block instead of the genesis
    /// block, and the proof omits all earlier configs.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    from_config: u64,
    /// Accept a proof that discloses the other transactions of the block. Fabric's orderers can provide no other.
    #[arg(long)]
    whole_block: bool,
    /// Output file [default: CHANNEL-BLOCK-INDEX.proof].
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Directory for the search index [default: ordain in the user's cache directory].
    #[arg(long, value_name = "DIR")]
    cache: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let file = self.connection.resolve()?;
        let (block, index) = match (self.block.zip(self.index), &self.id) {
            (Some(position), _) => position,
            (None, Some(id)) => locate(&file, self.cache, id).await?,
            (None, None) => return Err(Failure::usage("TXID is missing")),
        };
        let mut client = lenient_client(&file)?;
        if self.whole_block {
            client = client.allow_whole_block_proofs();
        }
        let proof = Wait::default()
            .until(
                "the proof",
                client.proof_from_config(self.from_config, block, index as usize),
            )
            .await?
            .map_err(explain)?;
        let proven = &proof.proven;
        let position = format!("block {block}, envelope {index}");
        if let Some(id) = self.id.filter(|id| !id.matches(proven.tx_id.as_bytes())) {
            return Err(
                Failure::new(format!("{position} is transaction {}, not {id}", proven.tx_id))
                    .hint("check the position with `ordain find`"),
            );
        }
        let default = || format!("{}-{block}-{index}.proof", proven.channel).into();
        let path = self.output.unwrap_or_else(default);
        Output::to(Some(path.clone())).write(&proof.bytes)?;
        if proven.discloses_block {
            output::warn(&[format!(
                "too few orderers can sign statements, so the proof contains the whole block {block} \
                 and discloses its other transactions"
            )]);
        }
        verify::warn_if_weak(proven);
        let genesis = hex::encode(proven.genesis_hash);
        output::result(
            format!(
                "wrote {}: {position} of the channel with the genesis hash {genesis}",
                path.display()
            ),
            &json!({
                "written": path.to_string_lossy(),
                "block": block,
                "index": index,
                "genesis_hash": genesis,
                "from_config": self.from_config,
                "discloses_block": proven.discloses_block,
            }),
        )
    }
}

fn explain(error: sdk::Error) -> Failure {
    let hint = match &error {
        sdk::Error::Unavailable { .. } => {
            "list all orderers in the connection file, and check them with ordain status; if those that are down run \
             Fabric, use a file without them"
        }
        sdk::Error::Refused { status, .. } if status == "NOT_FOUND" => {
            "check the channel name and the position; an old block may need a node with an archive or the full chain"
        }
        sdk::Error::Refused { status, .. } if status == "REQUEST_ENTITY_TOO_LARGE" => {
            "pass --from-config with the number of a recent config block that the verifier trusts"
        }
        sdk::Error::WholeBlock { .. } => "pass --whole-block to accept that",
        _ => return error.into(),
    };
    Failure::from(error).hint(hint)
}

async fn locate(file: &ConnectionFile, cache: Option<PathBuf>, id: &IdPrefix) -> Result<(u64, u32), Failure> {
    let location = find::locate(file, DeliverService::Orderer, cache, id).await?;
    let index = location.envelope.ok_or_else(|| {
        Failure::new(format!("{id} is the hash of block {}", location.block)).hint("specify a transaction id")
    })?;
    Ok((location.block, index))
}
