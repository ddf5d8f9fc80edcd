//! `ordain network`

mod add_node;
mod agents;
mod nodes;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use clap::Subcommand;
use client::crypto::{KeyType, OrgKind};
use client::genesis::BatchSpec;
use devnet::arguments::{ChannelCapability, ClusterConsensus, KeyArg, NetworkKeys};
use devnet::network::{self, NetworkSpec, NodeSpec, Organisation, is_local};
use devnet::shell;
use protos::ChannelId;
use serde_json::{Value, json};

use super::crypto::OrgArg;
use super::{Failure, output};
use nodes::{Nodes, Ports};

const TWO_NODES: &str = "a channel of two nodes stops when either fails; three nodes tolerate one failure";

/// Folder with the identities of a network.
const CRYPTO: &str = "crypto";

/// The comment at the top of each node's settings.
const HEAD: &str = "\
# A node's settings, made by `ordain network`. The keys are those of Hyperledger Fabric's orderer.yaml; whatever is
# not here has its default. Paths start in this folder: start the node here, with `orderer`.

";

/// Set up a network of your own.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain network init my-network
  ordain network add-node my-network")]
pub(super) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Init(Init),
    AddNode(add_node::Args),
}

/// Create all files of a network in a folder, and print the commands that start it.
///
/// Creates identities, the genesis block of a Raft or BFT channel, a folder with settings and keys for each node, and a
/// connection file. By default the network has one node on this machine; add more with ordain network add-node.
///
/// Each node's folder is self-contained: to run the node on another machine, copy the folder there. Keep the crypto
/// folder private, because it contains the CA keys.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain network init my-network
  ordain network init my-network --nodes 3
  ordain network init my-network --nodes 4 --consensus bft
  ordain network init my-network --capability V2_0
  ordain network init pay --agents
  ordain network init my-network --channel trade --org BuyerMSP:buyer.example --org SellerMSP:seller.example
  ordain network init my-network --nodes o1.example.com:7050,o2.example.com:7050,o3.example.com:7050")]
struct Init {
    /// New or empty folder.
    #[arg(value_name = "FOLDER", default_value = "network")]
    folder: PathBuf,
    /// Name of the channel.
    #[arg(long, value_name = "NAME", default_value = "mychannel", value_parser = |text: &str| ChannelId::parse(text))]
    channel: ChannelId,
    /// Number of nodes on this machine, or the address of each node, separated by commas.
    #[arg(long, value_name = "NUMBER|HOST:PORT,...", default_value = "1")]
    nodes: Nodes,
    /// Consensus type.
    #[arg(long, value_enum, value_name = "TYPE", default_value_t = ClusterConsensus::Etcdraft)]
    consensus: ClusterConsensus,
    /// Capability that peers must support to join the channel. `V2_0` also admits Fabric 2.5 peers.
    #[arg(long, value_enum, value_name = "NAME", default_value_t = ChannelCapability::default())]
    capability: ChannelCapability,
    /// Key type of the identities [default: p256 for orderers; ed25519 for clients, or p256 with --consensus bft or
    /// `--capability V2_0`]. BFT nodes always have P-256 keys.
    #[arg(long, value_enum, value_name = "TYPE")]
    key: Option<KeyArg>,
    /// Orderer organisation: MSP id and domain.
    #[arg(long, value_name = "MSPID:DOMAIN", default_value = "OrdererMSP:example.com")]
    orderer_org: OrgArg,
    /// Application organisation: MSP id, domain, number of users (1) and peers (0). May be repeated [default:
    /// Org1MSP:org1.example.com; with --agents BankMSP:bank.example and ShopMSP:shop.example].
    #[arg(long, value_name = "MSPID:DOMAIN[:users=N][:peers=N]")]
    org: Vec<OrgArg>,
    /// Also create an agent (`ordain-agent`) for each organisation, with an account and a setup, so that they can pay
    /// each other. PORT is the first port [default: 9050].
    #[arg(long, value_name = "PORT", num_args = 0..=1, require_equals = true, default_missing_value = "9050")]
    agents: Option<u16>,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::Init(init) => init.run(),
            Action::AddNode(add) => add.run().await,
        }
    }
}

impl Init {
    fn run(self) -> Result<(), Failure> {
        refuse_unless_empty(&self.folder)?;
        for org in self.org.iter().chain([&self.orderer_org]) {
            org.check_name().map_err(Failure::usage)?;
        }
        let consensus = self.consensus.into();
        let keys = NetworkKeys::new(consensus, self.key_asked()?);
        let clients = self.clients(keys.clients)?;
        let mut batch = BatchSpec::default();
        if self.agents.is_some() {
            batch.timeout = agents::BATCH_TIMEOUT;
        }
        let spec = NetworkSpec {
            channel: self.channel,
            orderers: self.orderer_org.without_nodes(keys.orderers)?,
            clients,
            nodes: self.nodes.specs(ports_beside(&self.folder))?,
            consensus,
            capability: self.capability,
            batch,
            head: HEAD,
        };
        refuse_shared_ids(&spec)?;
        if self.agents.is_some() {
            agents::check(&spec)?;
        }
        network::make(&self.folder, &spec, SystemTime::now())?;
        if self.consensus == ClusterConsensus::Bft && spec.nodes.len() < 4 {
            output::warn(&[
                "BFT with fewer than four nodes cannot tolerate any fault: use --nodes 4".to_owned(),
            ]);
        } else if spec.nodes.len() == 2 {
            output::warn(&[TWO_NODES.to_owned()]);
        }
        let text = match self.agents {
            Some(port) => {
                agents::make(&self.folder, &spec, port)?;
                first_payment(&self.folder, &spec)
            }
            None => next_steps(&self.folder, &spec),
        };
        let nodes: Vec<_> = spec
            .nodes
            .iter()
            .map(|node| node_json(&self.folder, node))
            .collect();
        let created = json!({
            "folder": self.folder.to_string_lossy(),
            "channel": spec.channel.as_str(),
            "connection": network::connection_file(&self.folder).to_string_lossy(),
            "nodes": nodes,
        });
        output::result(text.trim_end(), &created)
    }

    /// Returns the application organisations, with the identities of their agents.
    fn clients(&self, key: KeyType) -> Result<Vec<Organisation>, Failure> {
        let defaults: &[&str] = match self.agents {
            _ if !self.org.is_empty() => &[],
            Some(_) => &agents::ORGANISATIONS,
            None => &["Org1MSP:org1.example.com"],
        };
        let defaults = defaults.iter().map(|org| org.parse::<OrgArg>());
        let defaults = defaults.collect::<Result<Vec<_>, _>>().map_err(Failure::usage)?;
        let clients = self.org.iter().chain(&defaults).map(|org| org.clients(key));
        Ok(match self.agents {
            Some(_) => clients.map(network::with_agent).collect(),
            None => clients.collect(),
        })
    }

    /// Returns the requested key type, restricted by the capability.
    fn key_asked(&self) -> Result<Option<KeyArg>, Failure> {
        if self.capability == ChannelCapability::V3_0 {
            return Ok(self.key);
        }
        if self.key == Some(KeyArg::Ed25519) || self.consensus == ClusterConsensus::Bft {
            return Err(Failure::usage(
                "peers of Fabric 2 support neither Ed25519 keys nor BFT: --capability V2_0 requires --key \
                 p256 and --consensus etcdraft",
            ));
        }
        Ok(Some(KeyArg::P256))
    }
}

impl OrgArg {
    fn without_nodes(&self, key: KeyType) -> Result<Organisation, Failure> {
        if self.has_nodes() {
            return Err(Failure::usage("set the number of nodes with --nodes"));
        }
        Ok(self.organisation(OrgKind::Orderer, key))
    }

    fn clients(&self, key: KeyType) -> Organisation {
        self.organisation(OrgKind::Peer, key)
    }

    fn organisation(&self, kind: OrgKind, key: KeyType) -> Organisation {
        let mut identities = self.spec(kind, key, &[]);
        if kind == OrgKind::Orderer {
            identities.nodes.clear();
        }
        Organisation {
            msp_id: self.msp_id().to_owned(),
            identities,
        }
    }
}

fn node_json(network: &Path, node: &NodeSpec) -> Value {
    json!({"address": node.address.to_string(), "folder": network.join(&node.folder).to_string_lossy()})
}

fn refuse_unless_empty(folder: &Path) -> Result<(), Failure> {
    match fs::read_dir(folder).map(|mut entries| entries.next().is_none()) {
        Ok(true) => Ok(()),
        Ok(false) => Err(
            Failure::new(format!("{} is not empty; nothing was changed", folder.display()))
                .hint("specify a new folder"),
        ),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Failure::unreadable(folder, &error).hint("specify a new folder")),
    }
}

/// Returns the ports of sibling networks, which may not be running yet.
fn ports_beside(folder: &Path) -> Ports {
    let folder = std::path::absolute(folder);
    let parent = folder.as_deref().ok().and_then(Path::parent);
    parent.map(Ports::of_networks_in).unwrap_or_default()
}

/// A channel identifies organisations by their MSP ids.
fn refuse_shared_ids(spec: &NetworkSpec) -> Result<(), Failure> {
    let mut ids = BTreeSet::new();
    let mut organisations = std::iter::once(&spec.orderers).chain(&spec.clients);
    match organisations.find(|org| !ids.insert(&org.msp_id)) {
        Some(org) => Err(Failure::usage(format!(
            "two organisations have the MSP id {}",
            org.msp_id
        ))),
        None => Ok(()),
    }
}

/// Returns the commands that start a new network with agents and make a first payment.
fn first_payment(folder: &Path, spec: &NetworkSpec) -> String {
    let payee = spec.clients.get(1).map_or("", |org| &org.identities.domain);
    format!(
        "{}: channel {}, with an agent for each organisation

Start everything, and pay:
  cd {}
  ./start
  ordain-agent asset issue eur 100000
  ordain-agent asset transfer eur 20000 --to {}
  ordain-agent balance
",
        folder.display(),
        spec.channel,
        shell::word(folder),
        payee.split('.').next().unwrap_or(payee),
    )
}

/// Describes the new files, with the commands that start the network.
fn next_steps(folder: &Path, spec: &NetworkSpec) -> String {
    let (count, shown) = (spec.nodes.len(), shell::word(folder));
    let nodes = if count == 1 { "node" } else { "nodes" };
    let mut text = format!(
        "{}: channel {}, {count} {nodes}\n\n",
        folder.display(),
        spec.channel
    );
    // Writing to a `String` cannot fail.
    if spec.nodes.iter().all(|node| is_local(&node.address)) {
        text.push_str(if count == 1 {
            "Start the node:\n"
        } else {
            "Start the nodes, each in its own terminal:\n"
        });
        for node in &spec.nodes {
            let _ = writeln!(
                text,
                "  cd {} && orderer",
                shell::word(&folder.join(&node.folder))
            );
        }
    } else {
        text.push_str("Copy the folder of each node to its machine, and start it there, in that folder, with: orderer\n");
        for node in &spec.nodes {
            let _ = writeln!(
                text,
                "  {}  {}",
                node.address,
                shell::word(&folder.join(&node.folder))
            );
        }
    }
    let _ = write!(
        text,
        "
In another terminal, let them join the channel, and use it:
  cd {shown}
  ordain channel join
  echo hello | ordain broadcast --acknowledge committed
  ordain deliver
"
    );
    text
}
