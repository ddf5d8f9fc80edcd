//! `ordain channel join` and its preflight checks. The checks are needed because the node may still be starting, and
//! because the node reports a wrong file only as a decoding error.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use configtx::config_block::ConfigBlock;
use node_api::participation::ChannelInfo;
use node_api::participation::recent::TrustedBlock;
use protos::envelope::Opened;
use protos::wire::common::Block;
use protos::{ChannelId, SealedBlock};
use sdk::ConnectionFile;
use sdk::connection::Address;
use sdk::participation::{AdminClient, AdminError};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::arguments::AdminArgs;
use super::{Failure, InfoJson, as_osnadmin, print_info, read};
use crate::arguments::duration;
use crate::config_block::config_in_block;
use crate::connect::Wait;
use crate::joining::checks;
use crate::joining::record::Change;
use crate::joining::second_chain::GenesisJoin;
use crate::lookup::genesis_path;

const BLOCK_FILES: &str = "ordain genesis creates the first block of a new channel; ordain channel fetch CHANNEL config fetches the \
     newest config block of an existing channel";

/// Delay between connection attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Join nodes to a channel (new organisation: network join).
///
/// Joins with a genesis or config block. With a connection file, joins all listed nodes that have not yet joined, and
/// waits for nodes that are still starting. Each node then fetches all blocks of the channel, unless --recent or --at
/// is specified.
///
/// If the channel's members, endpoints or CAs have changed since the block, the newest verified config block is used.
///
/// Only one node can join a solo channel. A genesis block whose consenters could never reach a quorum is rejected, as
/// is one that would start a channel with a config that could halt peers. So is one that would start a second chain;
/// see docs/operating/recover.md#losses-that-a-node-cannot-detect.
///
/// Joining does not change the consenters; to add the node to them, run ordain config add-consenter next.
#[derive(Debug, clap::Args)]
#[command(
    mut_arg("admin", as_osnadmin),
    after_long_help = "Examples:
  ordain channel join  # all nodes of ./connection.json, using its genesis block
  ordain channel join --block mychannel.block --admin localhost:7053
  ordain channel join --recent --admin localhost:7053  # without the old blocks"
)]
pub(super) struct Args {
    /// Block file, for example from ordain genesis [default: the genesis block specified in the connection file].
    #[arg(short, long, value_name = "FILE", alias = "config-block")]
    block: Option<PathBuf>,
    /// Start at the newest block. The node fetches only the earlier blocks needed to verify the configs, and cannot
    /// serve the rest. On a Raft channel, a majority of the consenters must confirm the block.
    #[arg(long)]
    recent: bool,
    /// Like --recent, but start at this block, whose hash you trust (ordain deliver --json shows hashes).
    #[arg(long, value_name = "NUMBER@HASH")]
    at: Option<TrustedBlock>,
    /// Start a second chain from the genesis block, and abandon all blocks that the channel has had.
    #[arg(long, conflicts_with_all = ["recent", "at"])]
    start_over: bool,
    /// How long to wait for nodes that are not yet listening on their admin address.
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = duration)]
    timeout: Duration,
    /// Channel to join. Without --block, its genesis block is NAME.block; a block of another channel is refused.
    #[arg(long, alias = "channelID", value_name = "NAME")]
    #[arg(value_parser = |text: &str| ChannelId::parse(text))]
    channel: Option<ChannelId>,
    #[command(flatten)]
    admin: AdminArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let block = match self.block {
            Some(block) => block,
            None => default_block(self.admin.file()?, self.channel.as_ref())?,
        };
        let content = check(read(&block)?, &block, self.channel.as_ref())?;
        let json = self.admin.json;
        wait_for_listeners(&self.admin.addresses()?, self.timeout).await;
        let content = super::block_to_join::choose(content, &block, self.admin.file()?).await?;
        let (mut joined, mut had) = (0, None);
        let known = self.admin.known_nodes();
        let clients = self.admin.clients().await?;
        let first = Box::pin(GenesisJoin::survey(&content, &block, &clients, known.as_ref())).await;
        if let Some(first) = &first {
            Box::pin(first.refuse_faults()).await?;
        }
        checks::check(&content, &clients, known.as_ref()).await?;
        match &first {
            Some(first) if self.start_over => first.start_over()?,
            Some(first) => Box::pin(first.refuse_second_chain()).await?,
            None => {}
        }
        let config = SealedBlock::from_bytes(content.clone()).ok();
        let config = config.and_then(|block| config_in_block(&block).ok());
        for client in clients {
            let response = if self.recent || self.at.is_some() {
                join_recent(&client, content.clone(), self.at).await?
            } else {
                client.join(content.clone()).await
            };
            match response {
                // This node has the channel, but it may have been removed from other nodes.
                Err(error @ AdminError::Refused { status: 405, .. }) => had = Some(error),
                response => {
                    print_joined(response?, &client, json)?;
                    joined += 1;
                }
            }
            if let Some(first) = &first {
                first.record(&client);
            }
            if let Some((file, config)) = known.as_ref().zip(config.as_ref()) {
                Change::Joined.record(file, config.channel_id(), &client);
            }
        }
        had.filter(|_| joined == 0)
            .map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Joins the nodes of a connection file with its genesis block.
pub(crate) async fn join_listed(connection: PathBuf, timeout: Duration) -> Result<(), Failure> {
    let args = Args {
        block: None,
        recent: false,
        at: None,
        start_over: false,
        timeout,
        channel: None,
        admin: AdminArgs::from_file(connection),
    };
    args.run().await
}

fn print_joined(mut info: ChannelInfo, node: &AdminClient, json: bool) -> Result<(), Failure> {
    if json {
        let node = Some(node.url());
        return crate::output::json(&InfoJson {
            info,
            maintenance: None,
            node,
        });
    }
    // A node that has just joined has not contacted the other members yet; do not show them as failed.
    if let Some(consensus) = &mut info.consensus {
        consensus.active.clear();
    }
    print_info(&info, json)?;
    crate::output::line(format_args!("  joined on {}", node.url()))
}

/// Joins the channel at a recent block. The inner error covers the failures that are common to all kinds of join.
async fn join_recent(
    client: &AdminClient,
    block: Bytes,
    at: Option<TrustedBlock>,
) -> Result<Result<ChannelInfo, AdminError>, Failure> {
    let what = format!("{} to fetch and verify the config blocks", client.url());
    let response = Wait::default().until(what, client.join_recent(block, at)).await?;
    if matches!(response, Err(AdminError::Refused { status: 404, .. })) {
        let text = format!(
            "{} cannot join at a recent block: the node runs Fabric's orderer",
            client.url()
        );
        return Err(Failure::new(text).hint("join without --recent or --at"));
    }
    Ok(response)
}

fn default_block(file: Option<ConnectionFile>, channel: Option<&ChannelId>) -> Result<PathBuf, Failure> {
    let file = file.ok_or_else(no_block)?;
    let Some(other) = channel.filter(|channel| channel.as_str() != file.channel) else {
        return file.genesis.ok_or_else(no_block);
    };
    let path = genesis_path(&file.for_channel(other.as_str()));
    if !path.exists() {
        return Err(
            Failure::new(format!("cannot find the genesis block of channel {other}")).hint(format!(
                "save it as {other}.block, or specify a block with --block"
            )),
        );
    }
    Ok(path)
}

fn no_block() -> Failure {
    Failure::usage("no join block specified")
        .hint("specify the block file with --block, or use -c with a connection file that has a genesis key")
}

/// Waits up to `timeout` until all `addresses` accept connections. The subsequent request reports any error.
pub(crate) async fn wait_for_listeners(addresses: &[Address], timeout: Duration) {
    let mut wait = Wait::at_most(Some(timeout));
    let all = async {
        for address in addresses {
            while is_refused(address).await {
                sleep(POLL_INTERVAL).await;
            }
        }
    };
    let names: Vec<_> = addresses.iter().map(Address::to_string).collect();
    let _ = wait
        .until(format_args!("a node to listen on {}", names.join(" and ")), all)
        .await;
}

async fn is_refused(address: &Address) -> bool {
    let connected = TcpStream::connect((address.host(), address.port())).await;
    connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Checks that the file at `path` contains a block, and that the block belongs to `channel` if given.
fn check(content: Bytes, path: &Path, channel: Option<&ChannelId>) -> Result<Bytes, Failure> {
    let refuse = |what: String| Err(Failure::new(format!("{} {what}", path.display())).hint(BLOCK_FILES));
    let block = match protos::limits::decode::<Block>(content.clone()) {
        Ok(block) if block.header.is_some() && block.data.is_some() => block,
        _ => return refuse(what_else(&content)),
    };
    match (channel, ConfigBlock::read(&block)) {
        (Some(named), Ok(read)) if read.channel_id != *named => {
            refuse(format!("is a block of channel {}, not {named}", read.channel_id))
        }
        // The node validates the block further.
        _ => Ok(content),
    }
}

fn what_else(content: &Bytes) -> String {
    let what = if content.is_empty() {
        "is empty, not a block"
    } else if input::text::decode(content).is_ok_and(|text| text.trim_start().starts_with('{')) {
        "is JSON; the node needs the block file itself"
    } else if Opened::open(content.clone()).is_ok() {
        "is a transaction, such as a config update, not a block"
    } else if let Some(explanation) = protos::wrong_file::explain(content) {
        return format!("is not a block: {explanation}");
    } else {
        "is not a block"
    };
    what.to_owned()
}

#[cfg(test)]
mod tests {
    use protos::wire::common::HeaderType;
    use tokio::net::TcpListener;

    use super::*;
    use crate::testing::signer;

    #[tokio::test]
    async fn waits_for_starting_node_until_timeout() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: Address = listener.local_addr().unwrap().to_string().parse().unwrap();
        drop(listener);
        let addresses = [address.clone()];
        wait_for_listeners(&addresses, POLL_INTERVAL).await;
        let waiting = wait_for_listeners(&addresses, Duration::from_mins(1));
        let starting = async { TcpListener::bind(address.to_string()).await.unwrap() };
        let ((), listener) = tokio::join!(waiting, starting);
        listener.accept().await.unwrap();
    }

    #[test]
    fn non_block_files_are_identified_in_error() {
        let transaction = signer().sign(
            HeaderType::ConfigUpdate,
            Bytes::new(),
            [1; 24],
            std::time::SystemTime::UNIX_EPOCH,
        );
        for (content, what) in [
            (Bytes::new(), "f is empty"),
            (
                Bytes::from_static(b"\n{\"data\": {}}"),
                "f is JSON; the node needs the block file itself",
            ),
            (
                transaction.bytes,
                "f is a transaction, such as a config update, not a block",
            ),
            (Bytes::from_static(b"notes"), "f is not a block"),
        ] {
            let refused = check(content, Path::new("f"), None).unwrap_err();
            assert!(format!("{refused:?}").contains(what), "{refused:?}");
        }
    }

    #[test]
    fn block_of_another_channel_is_rejected() {
        let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa/blocks");
        let block = Bytes::from(std::fs::read(vectors.join("raft-one.block")).unwrap());
        let check = |channel: &str| {
            let channel = ChannelId::parse(channel).unwrap();
            check(block.clone(), Path::new("f"), Some(&channel))
        };
        assert_eq!(check("raft-one").unwrap(), block);
        assert!(format!("{:?}", check("other").unwrap_err()).contains("of channel raft-one, not other"));
    }
}
