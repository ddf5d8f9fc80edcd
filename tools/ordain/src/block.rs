//! `ordain block`

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use protos::BlockNumber;
use protos::wire::common::Block;
use sdk::blocks::BlockSource;
use sdk::deliver::{DeliverError, DeliverService, Position, Seek};

use crate::connect::{ConnectionArgs, choose};
use crate::failover::on_any_node;
use crate::files::{self, Output};
use crate::{Failure, decode};

/// Timeout for fetching a block. The node may have to read the block from its archive.
const FETCH_TIMEOUT: Duration = Duration::from_mins(1);

/// Show one block as JSON, unverified (to verify blocks: deliver).
///
/// Reads the block from a file, or fetches it from the channel by number. Like ordain decode common.Block, it decodes
/// envelopes, headers, transactions and configs.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain block mychannel.block
  ordain block 3 -c connection.json
  ordain block config.block | jq .data.data[0].payload.data.config > config.json
  ordain block 7.block | jq .data.data[].payload.header.channel_header.tx_id")]
pub(super) struct Args {
    /// Block file, or a block number if no file with that name exists.
    #[arg(value_name = "FILE|NUMBER")]
    file: PathBuf,
    /// Show content of an unexpected type as base64 in a config block too.
    #[arg(long)]
    lenient: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let number = self.file.to_str().and_then(|name| name.parse().ok());
        let block = match number.filter(|_| !self.file.exists()) {
            Some(number) => fetch(self.connection, number).await?,
            None => files::read(&self.file)?,
        };
        self.output.write_json(&to_json(&block.into(), self.lenient)?)
    }
}

/// Applications may send any bytes, so only a config block must decode completely.
fn to_json(block: &Bytes, lenient: bool) -> Result<String, Failure> {
    let has_messages = protos::limits::decode::<Block>(block.clone())
        .is_ok_and(|block| !protos::block::is_config_block(&block));
    decode::decoded("common.Block", block, lenient || has_messages)
}

async fn fetch(connection: ConnectionArgs, number: u64) -> Result<Vec<u8>, Failure> {
    let file = connection.resolve()?;
    let nodes = BlockSource::new(
        &crate::connect::targets(&file).await?,
        file.signer()?,
        DeliverService::Orderer,
    );
    choose(&nodes).await?;
    let seek = Seek {
        best_effort: true,
        fail_if_missing: true,
        ..Seek::one(Position::Number(BlockNumber(number)))
    };
    let fetch = async |node| match nodes.reader(node).await?.one(seek, FETCH_TIMEOUT).await {
        Err(DeliverError::Refused { status: 404 }) => Err(Failure::new(format!(
            "{} does not have block {number} of channel {}",
            nodes.address(node),
            file.channel
        ))
        .hint("run ordain channel info to see the channel's height and which blocks have been pruned")),
        block => Ok(block?.bytes().to_vec()),
    };
    on_any_node(&nodes, fetch).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_payload_is_shown_as_base64() {
        for (payload, base64) in [("order 7", "b3JkZXIgNw=="), ("hi", "aGk=")] {
            let entry = crate::testing::signer().transaction(Bytes::from(payload)).bytes;
            let block = protos::block::next(BlockNumber(1), &[0; 32], vec![entry]);
            let json = to_json(protos::SealedBlock::seal(&block).unwrap().bytes(), false).unwrap();
            assert!(json.contains(base64), "{json}");
        }
    }
}
