//! `orderer quickstart`: a network to try things with, on this machine, without writing a file.
//!
//! ```text
//! layout ──> supervisor: nodes ──> channel: join, verify ──> load, failover ──> ledgers ──> summary ──> serve
//!                 └─────────────── status: polled for the table and the failover
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`layout`] | the folder: identities, genesis block, settings, connection file |
//! | [`settings`] | the ports in a node's `orderer.yaml` |
//! | `channel` | joining and verifying the channel |
//! | `status` | the status of each node |
//! | `load` | the load test |
//! | `failover` | the leader is killed during the load |
//! | `console` | the page that shows the channel |
//! | `ledgers` | comparing the ledgers of all nodes |
//! | `run` | the steps in their order |
//! | `report`, `table`, `summary` | texts |
//! | `terminal` | output |
//! | `error` | errors, and what to do about them |
//!
//! The nodes get no special treatment: everything is done with the client's library, as any program could.

mod channel;
mod console;
mod error;
mod failover;
pub mod layout;
mod ledgers;
mod load;
mod report;
mod run;
pub mod settings;
mod status;
mod summary;
mod table;
mod terminal;

use std::path::PathBuf;
use std::process::ExitCode;

use error::QuickstartError;
use layout::{NodeCount, WantedNetwork};
use settings::ReadPorts;

use crate::arguments::{ClusterConsensus, KeyArg};

/// Envelopes are signed beforehand and kept in memory, about 1.4 KiB each.
const COUNT_MAX: i64 = 500_000;
const COUNT: u32 = 5000;
/// The same with `--kill-leader`: enough that the load is not over before the leader is killed.
const COUNT_WITH_FAILOVER: u32 = 20_000;

/// Default number of nodes in a new network: a single one is ready soonest.
const NODES: usize = 1;
/// The same with `--kill-leader`: the fewest that tolerate the loss of one.
const NODES_WITH_FAILOVER: usize = 3;
/// The same with BFT: the fewest of which one may lie.
const NODES_WITH_BFT: usize = 4;
const NO_OTHER_NODE: &str =
    "--kill-leader needs a network of 3 nodes or more: of one node nobody is left to lead";

/// Default folder. The number of nodes is appended for clusters.
const FOLDER: &str = "ordain-quickstart";

const TEACHING: &str = "\
What it does: makes identities, a genesis block and settings in a folder, starts the nodes as processes of
their own, joins the channel `quickstart`, orders signed envelopes, verifies every block that comes back, says
how fast it was, and goes on serving until Ctrl-C. The same command again goes on with the same chain.

One node orders by itself. Several order together with Raft: while most of them run, the channel goes on. With
--consensus bft it goes on although one of four nodes is down or lies. A table shows who leads, in which term (BFT:
view), and how many blocks each node has. Kill a node, and it starts again after some seconds.

Examples:
  orderer quickstart                       try it
  orderer quickstart --nodes 3             three nodes with Raft
  orderer quickstart --console             watch the blocks in the browser
  orderer quickstart --kill-leader --exit  three nodes; the leader is killed in the middle of the load
  orderer quickstart --consensus bft --kill-leader --exit    the same with BFT and four nodes
  orderer quickstart --exit                check that everything works, then stop: exit status 0 or 1
  orderer quickstart --count 100000        a longer load
  orderer quickstart --count 0             no load, just the nodes
  orderer quickstart --dir my-network      keep everything somewhere else

Exit status: 0 after Ctrl-C while serving, or with --exit if every acknowledged envelope came back exactly once
in a verified block, and with several nodes stands exactly once in the ledger of each, headers and data of all
blocks being equal; with --kill-leader another node must have led meanwhile, and the killed one caught up. 1 if
anything failed; 130 when interrupted before the load was over.

To begin anew, remove the folder. Its keys are for trying things out only.";

/// Arguments of `orderer quickstart`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = TEACHING)]
pub struct Arguments {
    /// How many nodes, each a process of its own [default: 1, or those that the folder has; with --kill-leader 3,
    /// with --consensus bft 4]
    #[arg(long, value_name = "1|3|4|5|7", value_parser = clap::builder::PossibleValuesParser::new(["1", "3", "4", "5", "7"]), hide_possible_values = true)]
    nodes: Option<String>,
    /// How they order together [default: etcdraft, or that of the folder]
    #[arg(long, value_enum, value_name = "TYPE")]
    consensus: Option<ClusterConsensus>,
    /// Keys of new identities [default: p256 for the orderers; ed25519 for clients, with --consensus bft p256]. Nodes that
    /// order with BFT have P-256 keys in any case
    #[arg(long, value_enum, value_name = "TYPE")]
    key: Option<KeyArg>,
    /// Kill the leader in the middle of the load, and start it again
    #[arg(long)]
    kill_leader: bool,
    /// Folder for everything: made on the first run, resumed on later ones [default: ordain-quickstart, with
    /// --nodes 3 ordain-quickstart-3, with --consensus bft ordain-quickstart-bft-4]
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// How many envelopes of 1 KiB to order; 0 for none [default: 5000, with --kill-leader 20000]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(0..=COUNT_MAX))]
    count: Option<u32>,
    /// Stop after the load in place of serving
    #[arg(long)]
    exit: bool,
    /// Show the channel on a page in the browser, as `ordain console` does
    #[arg(long, conflicts_with = "exit")]
    console: bool,
}

impl Arguments {
    /// Checks what `clap` cannot.
    fn check(&self) -> Result<(), QuickstartError> {
        match (self.kill_leader, self.node_count(), self.count()) {
            (true, NodeCount::Exactly(1), _) => Err(QuickstartError::Usage(NO_OTHER_NODE)),
            (true, _, 0) => Err(QuickstartError::Usage(
                "--kill-leader needs a load: leave out --count 0",
            )),
            _ => Ok(()),
        }
    }

    fn node_count(&self) -> NodeCount {
        let nodes = self.nodes.as_deref().and_then(|nodes| nodes.parse().ok());
        let if_new = match self.consensus {
            Some(ClusterConsensus::Bft) => NODES_WITH_BFT,
            _ if self.kill_leader => NODES_WITH_FAILOVER,
            _ => NODES,
        };
        nodes.map_or(NodeCount::IfNew(if_new), NodeCount::Exactly)
    }

    fn count(&self) -> u32 {
        let usual = if self.kill_leader {
            COUNT_WITH_FAILOVER
        } else {
            COUNT
        };
        self.count.unwrap_or(usual)
    }

    fn wanted(&self) -> WantedNetwork {
        WantedNetwork {
            nodes: self.node_count(),
            consensus: self.consensus,
            key: self.key,
        }
    }

    fn folder(&self) -> PathBuf {
        let (NodeCount::Exactly(nodes) | NodeCount::IfNew(nodes)) = self.node_count();
        let default = || match (self.consensus, nodes) {
            (Some(ClusterConsensus::Bft), _) => format!("{FOLDER}-bft-{nodes}"),
            (_, NODES) => FOLDER.to_owned(),
            _ => format!("{FOLDER}-{nodes}"),
        };
        self.dir.clone().unwrap_or_else(|| default().into())
    }
}

/// Runs the network until it is interrupted, or until the load is over with `--exit`.
pub fn run(arguments: &Arguments, read_ports: ReadPorts) -> ExitCode {
    match run::start(arguments, read_ports) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            terminal::print_error(&error);
            ExitCode::from(error.exit_code())
        }
    }
}
