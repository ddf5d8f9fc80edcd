//! `ordain-agent demo`: a local channel with four members. They make 100,000 payments, a shop crashes in the middle of
//! one, and a customer cheats.
//!
//! ```text
//! orderer (a child process) ──> bank ── issues money, guards the shop's payment channels
//!                           ──> customer ── pays the shop, then publishes an old state
//!                           ──> shop ── crashes while it forwards a payment, and is offline when it is cheated
//!                           ──> courier ── is paid through bank and shop
//! ```
//!
//! With `--relay`, the shop sells a metered service instead (see `relay`). With `--bridge`, the members trade ether
//! (see [`bridge`]). With `--swap`, two members exchange assets between two channels (see `swap`).

mod bridge;
mod cheat;
mod payments;
mod relay;
mod report;
mod route;
mod steps;
mod swap;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cli::Failure;
use devnet::members::{self, MemberFiles};
use devnet::node::NodeError;
use devnet::{Node, network, program};
use prost::Message as _;
use protos::ChannelId;
use sdk::connection_file::ConnectionFile;
use services::member::{Member, MemberSettings, MemberTls, Terms, WithoutGuard};
use services::modules::{Rules, setup};
use services::wire::setup::{Setup, SignedSetup};
use services::{AccountKey, ChannelTag};
use tempfile::TempDir;

use bridge::Anvil;
use payments::PaymentsDemo;

/// The first member issues the asset.
const MEMBERS: [&str; 4] = ["bank", "customer", "shop", "courier"];
const ASSET: &str = "eur";

/// Demonstrate payments on a local channel with four members.
///
/// Makes 100,000 payments, and shows what happens when a member crashes or cheats.
#[derive(Debug, clap::Args)]
#[command(
    after_long_help = "The demo uses a temporary directory and loopback addresses, and cleans up when it exits.

Examples:
  ordain-agent demo
  ordain-agent demo --payments 10000
  ordain-agent demo --relay
  ordain-agent demo --relay --difficulty 16
  ordain-agent demo --bridge
  ordain-agent demo --swap

Exit status: 0 if the demo succeeds and every balance is correct; 1 otherwise"
)]
pub(crate) struct Args {
    /// Number of payments from the customer to the shop.
    #[arg(long, value_name = "NUMBER", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1000..=10_000_000))]
    payments: u32,
    /// Demonstrate a metered service instead: a shop serves 1,000 requests and is paid for them.
    #[arg(long, conflicts_with_all = ["payments", "bridge"])]
    relay: bool,
    /// Sampling rate N for --relay: the shop stores one in N requests, and is paid N times the price for each stored
    /// request.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, requires = "relay", value_parser = clap::value_parser!(u64).range(1..=50))]
    difficulty: u64,
    /// Demonstrate deposits from and withdrawals to Ethereum instead. Requires anvil, a local Ethereum node.
    #[arg(long, conflicts_with = "payments")]
    bridge: bool,
    /// Demonstrate a swap instead: exchange euros on one channel for dollars on another, while one partner cheats and
    /// the other is offline.
    #[arg(long, conflicts_with_all = ["payments", "bridge", "relay"])]
    swap: bool,
}

impl Args {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if self.swap {
            return Box::pin(swap::run()).await;
        }
        let folder = TempDir::with_prefix("ordain-demo-").map_err(Failure::new)?;
        let anvil = if self.bridge {
            Some(Anvil::start(folder.path()).await?)
        } else {
            None
        };
        let channel = ChannelId::parse("demo").map_err(Failure::new)?;
        let files = members::make(folder.path(), &channel, &MEMBERS).map_err(Failure::new)?;
        let network = DemoNetwork {
            started_at: Instant::now(),
            files,
        };
        network
            .print("four members (bank, customer, shop and courier) and one ordering node for their channel");
        let node = start_node(folder.path()).await?;
        join(&folder).await?;
        let outcome = match &anvil {
            Some(anvil) => bridge::run(&network, anvil).await,
            None if self.relay => relay::run(network, self.difficulty).await,
            None => PaymentsDemo::new(network, u64::from(self.payments)).run().await,
        };
        node.stop().await.map_err(|error| explain(&error))?;
        outcome
    }
}

/// Ignores a closed standard output, so that the demo continues and stops its node.
fn print_line(text: impl std::fmt::Display) {
    let _ = cli::output::step(text);
}

async fn start_node(folder: &Path) -> Result<Node, Failure> {
    let started = Node::start(&program::find("orderer"), "the node", folder).await;
    started.map_err(|error| explain(&error))
}

fn explain(error: &NodeError) -> Failure {
    let failure = Failure::new(error);
    match (error, error.log()) {
        (NodeError::Start { .. }, _) => failure.hint(format!(
            "the demo requires the orderer binary in the same directory as ordain-agent or on the PATH; to \
             build it from source, run {}",
            program::build_command("orderer")
        )),
        (_, Some(log)) => failure.append(&format!(":\n{}", log.lines.join("\n"))),
        _ => failure,
    }
}

async fn join(folder: &TempDir) -> Result<(), Failure> {
    let file = ConnectionFile::read(&network::connection_file(folder.path()))?;
    let genesis = network::genesis_file(folder.path());
    let block = input::file::read(&genesis).map_err(|error| Failure::file(&genesis, &error))?;
    for admin in file.admins()? {
        admin.join(block.clone().into()).await.map_err(Failure::new)?;
    }
    Ok(())
}

/// The members' files and the demo's start time.
struct DemoNetwork {
    started_at: Instant,
    files: Vec<MemberFiles>,
}

impl DemoNetwork {
    /// Prints a line prefixed with the elapsed time.
    fn print(&self, what: &str) {
        print_line(format_args!(
            "{:6.1} s  {what}",
            self.started_at.elapsed().as_secs_f64()
        ));
    }

    fn files(&self, name: &str) -> &MemberFiles {
        let found = self.files.iter().find(|files| files.name == name);
        found.unwrap_or(&self.files[0])
    }

    /// Signs a setup with every administrator's key.
    fn sign(&self, channel: &ChannelTag, setup: &Setup) -> Result<SignedSetup, Failure> {
        let body = Bytes::from(setup.encode_to_vec());
        let sign = |files: &MemberFiles| {
            let identity = sdk::msp_folder::signing_identity(&files.admin_msp, &files.name);
            Ok(setup::sign(&identity.map_err(Failure::new)?, channel, &body))
        };
        let signatures = self.files.iter().map(sign);
        Ok(SignedSetup {
            signatures: signatures.collect::<Result<_, Failure>>()?,
            body,
        })
    }

    fn key(name: &str) -> AccountKey {
        // The seed is derived from the name, so a restarted member keeps its key.
        let mut seed = [0; 32];
        for (to, from) in seed.iter_mut().zip(name.bytes()) {
            *to = from;
        }
        AccountKey::from_seed(seed)
    }

    async fn start(&self, name: &str) -> Result<Member, Failure> {
        let started = Member::start(self.settings(name), Rules::default()).await;
        started.map_err(Failure::new)
    }

    /// Returns the settings of a member's agent. Its partners are the members listed after it.
    fn settings(&self, name: &str) -> MemberSettings {
        let files = self.files(name);
        let [certificate, key] = files.tls.clone();
        let others = self.files.iter().skip_while(|other| other.name != name).skip(1);
        let bank = self.files(MEMBERS[0]);
        let is_shop = name == MEMBERS[2];
        MemberSettings {
            connection: files.connection.clone(),
            folder: files.folder.clone(),
            key: Self::key(name),
            listen: Some(files.listen),
            tls: Some(MemberTls {
                certificate,
                key,
                ca: files.ca.clone(),
            }),
            partners: others
                .map(|other| (other.name.clone(), other.listen.to_string()))
                .collect(),
            guards: is_shop.then(|| bank.listen.to_string()).into_iter().collect(),
            guard_for: vec![MEMBERS[2].to_owned()],
            // Only the shop has a guard, and it also trades with that guard.
            without_guard: WithoutGuard::GoOn,
            terms: Terms {
                forward: BTreeMap::from([(ASSET.to_owned(), route::FARE)]),
                shortest_window: Duration::ZERO,
                ..Terms::default()
            },
        }
    }
}

/// Timeout for each step, generous enough for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
