//! `orderer quickstart`: a local test network that needs no configuration.
//!
//! ```text
//! layout ──> supervisor: nodes ──> channel: join, verify ──> load, failover ──> ledgers ──> summary ──> serve
//!                 └─────────────── status: polled for the table and the failover
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`layout`] | the folder: identities, genesis block, settings, connection file |
//! | [`settings`] | the ports in a node's `orderer.yaml` |
//! | `channel` | joining and verifying the channel |
//! | `status` | the status of each node |
//! | `load` | the load test |
//! | `failover` | kills the leader during the load test |
//! | `console` | the web console for the channel |
//! | `ledgers` | comparing the ledgers of all nodes |
//! | `run` | runs the steps in order |
//! | `report`, `table`, `summary` | output text |
//! | `terminal` | output |
//! | `error` | errors and their advice |
//!
//! The quickstart has no special access to the nodes: it uses only the public client library.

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
/// Default count with `--kill-leader`: large enough that the load is still running when the leader is killed.
const COUNT_WITH_FAILOVER: u32 = 20_000;

/// Default number of nodes in a new network. A single node starts fastest.
const NODES: usize = 1;
/// Default node count with `--kill-leader`. This is the smallest cluster that tolerates a crashed node.
const NODES_WITH_FAILOVER: usize = 3;
/// Default node count with BFT. This is the smallest cluster that tolerates a Byzantine node.
const NODES_WITH_BFT: usize = 4;
const NO_OTHER_NODE: &str = "--kill-leader requires at least 3 nodes, so that another node can take over";

/// Default directory. The number of nodes is appended for clusters.
const FOLDER: &str = "ordain-quickstart";

const TEACHING: &str = "\
The quickstart creates identities, a genesis block and settings in a directory, starts the nodes as separate \
processes, and joins them to the channel `quickstart`. It then orders signed envelopes, verifies every block, \
reports the throughput, and keeps serving until Ctrl-C. Run the same command again to resume the chain.

With several nodes, a table shows the leader, the term (BFT: view), and the height of each node. A killed node is \
restarted after a few seconds.

Examples:
  orderer quickstart                   # start a single node
  orderer quickstart --nodes 3         # three nodes with Raft
  orderer quickstart --console         # watch the blocks in the browser
  # three nodes; the leader is killed during the load test
  orderer quickstart --kill-leader --exit
  # the same with BFT and four nodes
  orderer quickstart --consensus bft --kill-leader --exit
  # check that everything works, then stop: exit status 0 or 1
  orderer quickstart --exit
  orderer quickstart --count 100000    # run a longer load test
  orderer quickstart --count 0         # start the nodes without a load test
  orderer quickstart --dir my-network  # store all files in another directory

Exit status: 0 after Ctrl-C while serving, or with --exit if every acknowledged envelope was delivered exactly \
once in a verified block. With several nodes, each ledger must also contain each envelope exactly once, and all \
blocks must have identical headers and data. With --kill-leader, another node must have taken over, and the \
killed node must have caught up. 1 on any failure; 130 if interrupted before the load test finished.

To start over, remove the directory. Its keys are for testing only.";

/// Arguments of `orderer quickstart`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_long_help = TEACHING)]
pub struct Arguments {
    /// Set the number of nodes, each a separate process [default: 1, or the number in the directory; 3 with --kill-leader,
    /// 4 with --consensus bft]
    #[arg(long, value_name = "1|3|4|5|7", value_parser = clap::builder::PossibleValuesParser::new(["1", "3", "4", "5", "7"]), hide_possible_values = true)]
    nodes: Option<String>,
    /// Select the consensus type [default: etcdraft, or the type in the directory]
    #[arg(long, value_enum, value_name = "TYPE")]
    consensus: Option<ClusterConsensus>,
    /// Select the key type of new identities [default: p256 for orderers; ed25519 for clients, or p256 with --consensus
    /// bft]. BFT orderers always use P-256 keys
    #[arg(long, value_enum, value_name = "TYPE")]
    key: Option<KeyArg>,
    /// Kill the leader during the load test, then restart it
    #[arg(long)]
    kill_leader: bool,
    /// Store all files in this directory, which is created on the first run and reused afterwards [default:
    /// ordain-quickstart; ordain-quickstart-3 with --nodes 3, ordain-quickstart-bft-4 with --consensus bft]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Set the number of 1 KiB envelopes to order, or 0 to skip the load test [default: 5000, or 20000 with
    /// --kill-leader]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(0..=COUNT_MAX))]
    count: Option<u32>,
    /// Exit after the load test instead of continuing to serve
    #[arg(long)]
    exit: bool,
    /// Show the channel in the browser, like `ordain console`
    #[arg(long, conflicts_with = "exit")]
    console: bool,
}

impl Arguments {
    /// Checks the argument combinations that `clap` cannot validate.
    fn check(&self) -> Result<(), QuickstartError> {
        match (self.kill_leader, self.node_count(), self.count()) {
            (true, NodeCount::Exactly(1), _) => Err(QuickstartError::Usage(NO_OTHER_NODE)),
            (true, _, 0) => Err(QuickstartError::Usage(
                "--kill-leader cannot be used with --count 0",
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

/// Runs the network until interrupted. With `--exit`, stops as soon as the load test finishes.
pub fn run(arguments: &Arguments, read_ports: ReadPorts) -> ExitCode {
    match run::start(arguments, read_ports) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            terminal::print_error(&error);
            ExitCode::from(error.exit_code())
        }
    }
}
