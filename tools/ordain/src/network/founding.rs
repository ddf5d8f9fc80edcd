//! `ordain network assemble` and `join`

use std::path::PathBuf;
use std::time::Duration;

use client::config_change::changes;
use client::config_change::tree::Tree;
use client::genesis::{BatchSpec, Member, assemble};
use configtx::Bundle;
use configtx::validator::consenters::{entries, quorum};
use devnet::arguments::ClusterConsensus;
use devnet::network::{BATCH_TIMEOUT, connection_file, genesis_file, is_local};
use protos::block::Hash;
use protos::{ChannelId, SealedBlock};
use sdk::connection::Address;
use sdk::participation::{AdminError, BlockChoice};
use serde_json::json;

use super::DEFAULT_CHANNEL;
use super::add_node::require_running;
use crate::arguments::duration;
use crate::channel::{join_listed, wait_for_listeners};
use crate::config_block::{check_replaceable, config_in_block, new_genesis, read_block};
use crate::lookup::channels::in_time;
use crate::lookup::session::{Login, open_to_edit};
use crate::organisation::nodes::use_endpoints;
use crate::organisation::{Directory, PUBLIC_MODE, read_member};
use crate::warnings::warn;
use crate::{Failure, files, output, shares};

/// Create a genesis block from the founders' member files.
///
/// Run the command in the directory that ordain network init-member created, and send the block to every member. All
/// members may read and write, all their nodes are consenters, and a majority of the members can change the config.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain network assemble ShopMSP.json CarrierMSP.json --channel trade \\
      --consensus bft")]
pub(super) struct Assemble {
    /// Member files of the other organisations.
    #[arg(value_name = "MEMBER_FILE", required = true)]
    members: Vec<PathBuf>,
    #[command(flatten)]
    terms: Terms,
    /// Output file [default: CHANNEL.block].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// Verify a genesis block, and join your organisation to its channel.
///
/// Run the command in the directory that ordain network init-member created. It assembles the block again, and refuses
/// any difference. Get each member file from its owner, not from the sender of the block. The verified block becomes
/// the genesis block of your connection file.
///
/// For your organisation's further channels and nodes, use ordain channel join.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain network join trade.block BankMSP.json CarrierMSP.json --channel trade \\
      --consensus bft
  # as a member that was admitted later
  ordain network join trade.block --hash $HASH")]
pub(super) struct Join {
    /// The genesis block.
    #[arg(value_name = "BLOCK")]
    block: PathBuf,
    /// Member files of the other founders.
    #[arg(value_name = "MEMBER_FILE", required_unless_present = "hash")]
    members: Vec<PathBuf>,
    #[command(flatten)]
    terms: Terms,
    /// Verify the block by its hash, which the channel's members have confirmed. Founders cannot use this option.
    #[arg(long, value_name = "HASH", conflicts_with_all = ["members", "channel", "consensus"])]
    #[arg(value_parser = |text: &str| <Hash as hex::FromHex>::from_hex(text))]
    hash: Option<Hash>,
    /// How long to wait for nodes that are still starting.
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = duration)]
    timeout: Duration,
}

#[derive(Debug, clap::Args)]
struct Terms {
    /// Name of the channel that the founders have agreed on.
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CHANNEL, value_parser = |text: &str| ChannelId::parse(text))]
    channel: ChannelId,
    /// Consensus type that the founders have agreed on.
    #[arg(long, value_enum, value_name = "TYPE", default_value_t = ClusterConsensus::Etcdraft)]
    consensus: ClusterConsensus,
}

impl Assemble {
    pub(super) fn run(self) -> Result<(), Failure> {
        let members = founders(&Directory::current()?, &self.members)?;
        let block = self.terms.block(&members)?;
        let channel = &self.terms.channel;
        let path = self.output.unwrap_or_else(|| format!("{channel}.block").into());
        check_replaceable(&path, channel)?;
        files::replace(&path, block.bytes(), PUBLIC_MODE)?;
        describe(&block, &members)?;
        output::result(
            format_args!(
                "Send {} to every member. Each starts its nodes and runs ordain network join.",
                path.display()
            ),
            &json!({"channel": channel.as_str(), "genesis": path.to_string_lossy(), "hash": hex::encode(block.hash())}),
        )
    }
}

impl Join {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let mut directory = Directory::current()?;
        let given = read_block(&self.block)?;
        let block = match &self.hash {
            Some(hash) => verify_hash(&given, hash, &directory.org.msp_id)?,
            None => self.verify_founders(&given, &directory)?,
        };
        let (genesis, connection) = (genesis_file(&directory.root), connection_file(&directory.root));
        if genesis.exists() && read_block(&genesis)?.hash() != block.hash() {
            return Err(Failure::new(format!(
                "{} already holds another genesis block",
                genesis.display()
            ))
            .hint(
                "create a further channel with ordain channel create --plan; to abandon the first \
                 channel, run ordain channel remove and delete that file",
            ));
        }
        let config = config_in_block(&block)?;
        let needs_join =
            !directory.org.nodes.is_empty() && self.needs_join(&directory, &block, &config).await?;
        if directory.connection.orderers.is_empty() {
            use_endpoints(
                &mut directory.connection,
                directory.root.join("orderers.crt"),
                &config,
            )?;
        }
        files::replace(&genesis, block.bytes(), PUBLIC_MODE)?;
        directory.connection.channel = config.channel_id().to_string();
        directory.connection.genesis = Some(genesis);
        let text = directory.connection.to_json(&connection)?;
        files::replace(&connection, text.as_bytes(), PUBLIC_MODE)?;
        if needs_join {
            return Box::pin(join_listed(connection, self.timeout)).await;
        }
        let channel = config.channel_id();
        let state = if directory.org.nodes.is_empty() && !can_read(directory, channel).await {
            format!("is written, but cannot be used for channel {channel} yet")
        } else {
            format!("is set up for channel {channel}; no node has to join")
        };
        output::result(
            format_args!("{} {state}", connection.display()),
            &json!({"channel": channel.as_str()}),
        )
    }

    /// Waits for the organisation's nodes, and returns whether one of them lacks the channel.
    async fn needs_join(
        &self,
        directory: &Directory,
        genesis: &SealedBlock,
        config: &Bundle,
    ) -> Result<bool, Failure> {
        let listed = directory
            .connection
            .orderers
            .iter()
            .filter_map(|node| node.admin.as_deref());
        let addresses = listed.map(str::parse).collect::<Result<Vec<Address>, _>>()?;
        wait_for_listeners(&addresses, self.timeout).await;
        let mut needs_join = false;
        for (address, admin) in addresses.iter().zip(directory.connection.admins()?) {
            require_running(address).await?;
            match admin.info(config.channel_id()).await {
                Err(AdminError::Refused { status: 404, .. }) => needs_join = true,
                info => drop(info?),
            }
            // A node that is still fetching blocks, or has pruned them, has no block 0.
            let first = admin.block(config.channel_id(), BlockChoice::Number(0)).await;
            if first.is_ok_and(|first| first.hash() != genesis.hash()) {
                return Err(Failure::new(format!(
                    "{address} has another channel named {}",
                    config.channel_id()
                ))
                .hint("to abandon that channel, run ordain channel remove"));
            }
        }
        Ok(needs_join)
    }

    fn verify_founders(&self, given: &SealedBlock, directory: &Directory) -> Result<SealedBlock, Failure> {
        let members = founders(directory, &self.members)?;
        let expected = self.terms.block(&members)?;
        if given.bytes() != expected.bytes() && !self.terms.has_wide_writers(given, &members) {
            let difference = difference(&config_in_block(&expected)?, given);
            return Err(Failure::new(format!(
                "{} does not match the member files, so no node was joined: {}",
                self.block.display(),
                difference.trim_end()
            ))
            .hint(
                "use the agreed member files, --channel, --consensus and version of ordain; if you did, \
                 reject the block",
            ));
        }
        describe(given, &members)?;
        Ok(given.clone())
    }
}

/// Only warns about a failure, because the nodes may start later, and the repair needs the written files.
async fn can_read(directory: Directory, channel: &ChannelId) -> bool {
    let login = Login::new(directory.connection, false);
    let Err(cause) = in_time("the nodes", Box::pin(open_to_edit(&login, channel))).await else {
        return true;
    };
    warn(&[cause.to_string()]);
    cli::note!(
        "next: wait until the channel runs and has admitted your organisation. If the founders have replaced their TLS \
         CAs or addresses, run ordain config fetch --refresh -c connection.json --orderer NODE --ca CA_FILE with a current node"
    );
    false
}

fn batch() -> BatchSpec {
    BatchSpec {
        timeout: BATCH_TIMEOUT,
        ..BatchSpec::default()
    }
}

impl Terms {
    /// Also warns about the wider policies of such a block.
    fn has_wide_writers(&self, given: &SealedBlock, members: &[Member]) -> bool {
        let old = client::genesis::assemble_with_wide_writers(
            &self.channel,
            self.consensus.into(),
            batch(),
            members,
        );
        let is_same =
            old.is_ok_and(|old| SealedBlock::seal(&old).is_ok_and(|old| old.bytes() == given.bytes()));
        if is_same {
            let warning = "the block's Writers policies are wider than needed; once the channel runs, ordain \
                           doctor prints the commands that narrow them";
            warn(&[warning.to_owned()]);
        }
        is_same
    }

    fn block(&self, members: &[Member]) -> Result<SealedBlock, Failure> {
        let block = assemble(&self.channel, self.consensus.into(), batch(), members).map_err(|error| {
            Failure::new(format!("cannot assemble channel {}: {error}", self.channel)).hint(
                "get a current member file from each organisation; each needs its own MSP id, CAs and \
                 addresses",
            )
        })?;
        Ok(SealedBlock::seal(&block)?)
    }
}

/// Returns the operator's organisation and those in `files`, which may include the operator's own file.
fn founders(directory: &Directory, files: &[PathBuf]) -> Result<Vec<Member>, Failure> {
    let mut members = vec![directory.member()?];
    for file in files {
        members.push(read_member(file)?);
    }
    members.sort_by(|one, other| one.msp_id.cmp(&other.msp_id));
    members.dedup();
    Ok(members)
}

fn verify_hash(given: &SealedBlock, hash: &Hash, msp_id: &str) -> Result<SealedBlock, Failure> {
    let advice = "ask another member for its genesis.block";
    if given.number().0 != 0 || given.hash() != hash {
        return Err(Failure::new(format!(
            "the file is not the genesis block with the hash {}",
            hex::encode(hash)
        ))
        .hint(advice));
    }
    let config = config_in_block(given).map_err(|failure| failure.hint(advice))?;
    if config.msps().contains(msp_id) {
        return Err(Failure::new(format!(
            "{msp_id} is a founder of this channel, and must verify its content"
        ))
        .hint(
            "pass the other founders' member files instead of --hash; to join again later, run ordain \
             channel join",
        ));
    }
    // The hash does not cover the metadata.
    let mut block = given.decode()?;
    block.metadata = new_genesis(&config, config.channel_id())?.decode()?.metadata;
    Ok(SealedBlock::seal(&block)?)
}

fn difference(expected: &Bundle, given: &SealedBlock) -> String {
    let Ok(given) = config_in_block(given) else {
        return "it is not a valid config block".to_owned();
    };
    if given.channel_id() != expected.channel_id() {
        return format!(
            "its channel is {}, not {}",
            given.channel_id(),
            expected.channel_id()
        );
    }
    let [wanted, found] = [expected, &given].map(|config| &config.orderer().consensus_type.kind);
    if found != wanted {
        return format!("its consensus type is {found:?}, not {wanted:?}");
    }
    let [wanted, found] =
        [expected, &given].map(|config| config.config().channel_group.clone().unwrap_or_default());
    let changes = changes(&wanted, &found);
    if changes.is_empty() {
        return "its headers or metadata differ".to_owned();
    }
    let tree = Tree {
        changes: &changes,
        versions: false,
        colours: false,
    };
    format!("it has these changes\n{tree}")
}

/// Shows the votes of each member, since a member chooses its own number of nodes.
fn describe(block: &SealedBlock, members: &[Member]) -> Result<(), Failure> {
    let config = config_in_block(block)?;
    let (total, needed) = (entries(&config).len(), quorum(&config));
    let kind = &config.orderer().consensus_type.kind;
    output::step(format_args!(
        "channel {}: {kind}, needs {needed} of {total} nodes",
        config.channel_id()
    ))?;
    let mut warnings = shares::warnings(&config);
    for Member { msp_id, nodes, .. } in members {
        let addresses: Vec<_> = nodes.iter().map(|node| node.address.to_string()).collect();
        let addresses = if nodes.is_empty() {
            "no nodes".to_owned()
        } else {
            addresses.join(", ")
        };
        output::step(format_args!("  {msp_id}  {addresses}"))?;
    }
    let nodes = members.iter().flat_map(|member| &member.nodes);
    if (1..total).contains(&nodes.filter(|node| is_local(&node.address)).count()) {
        warnings.push("some nodes have loopback addresses, which other machines cannot reach".to_owned());
    }
    output::step(format_args!("genesis hash: {}", hex::encode(block.hash())))?;
    output::warn(&warnings);
    Ok(())
}
