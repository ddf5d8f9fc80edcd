//! A channel ordered by three nodes, with four voter processes and a user who holds funds.
//!
//! Each voter is a separate process of this test binary, identified by an environment variable.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use bytes::Bytes;
use devnet::members::MemberFiles;
use devnet::{Log, Process, network};
use prost::Message as _;
use protos::{ChannelId, SealedBlock};
use services::account::{AccountKey, ChannelTag};
use services::fold::Code;
use services::listeners::{EventStore, ListenFunc, Service, Settings, register_listener};
use services::member::{Member, MemberSettings, Terms, WithoutGuard};
use services::modules::resolution::CREDIT_ACCOUNT;
use services::modules::{Rules, setup};
use services::wire::resolution::{CreditAccount, Deposit};
use services::wire::setup::asset::Source;
use services::wire::setup::{Asset, Outside, Setup, SignedSetup, Voter};
use tempfile::TempDir;
use tests::fixture::process::Node;

use super::anvil::{Anvil, CHAIN};
use super::{ETHER, TEST, TIMEOUT};

/// Environment variable that holds a voter process's folder.
const VOTER: &str = "ORDAIN_VOTER";
/// Printed by a voter process once it is ready.
const READY: &str = "this voter votes";
const BYZANTINE: &str = "liar";
/// The amount of a fake deposit.
const FALSE: u64 = 666;
const NODES: usize = 3;
/// The voting members, followed by the non-voting user.
pub(crate) const VOTERS: [&str; 4] = ["north", "south", "east", "west"];
const USER: &str = "user";
/// Ethereum keys with their addresses. Every development chain funds these accounts.
const KEYS: [[&str; 2]; 4] = [
    [
        "59c6995e998f97a5a0044966f0945389dc9e86dae88c7a8412f4603b6b78690d",
        "0x70997970C51812dc3A010C7d01b50e0d17dc79C8",
    ],
    [
        "5de4111afa1a4b94908f83103eb1f1706367c2e68ca870fc3fb9a804cdab365a",
        "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC",
    ],
    [
        "7c852118294e51e653712a81e05800f419141751be58f605c371e15141b007a6",
        "0x90F79bf6EB2c4f870365E785982E1f101E93b906",
    ],
    [
        "47e179ec197488593b187f80a00eb0da91f1b9d0b13f8733639f19c30a34926a",
        "0x15d34AAf54267DB7D7c367839AAf71A00a2C6A65",
    ],
];

/// Returns the voters' addresses in the order that the contract requires.
pub(crate) fn addresses() -> Vec<&'static str> {
    let mut addresses = KEYS.map(|[_, address]| address);
    addresses.sort_by_key(|address| address.to_lowercase());
    addresses.into()
}

/// The channel with all its processes.
pub(crate) struct Channel {
    pub(crate) nodes: Vec<Node>,
    voters: Vec<Option<Process>>,
    files: Vec<MemberFiles>,
    folder: TempDir,
}

impl Channel {
    pub(crate) async fn start() -> Self {
        let folder = TempDir::with_prefix("ordain-").expect("a temporary folder should be created");
        let channel = ChannelId::parse("ether").expect("a name");
        let members = [&VOTERS[..], &[USER]].concat();
        let files = devnet::members::make_with_nodes(folder.path(), &channel, &members, NODES);
        let node = |number: usize| {
            let own = folder.path().join(format!("orderer{number}"));
            // The node's settings use paths relative to its own folder.
            let mut node = Node::new(&own).within(&["env", "-C", own.to_str().expect("text")]);
            node.start();
            node
        };
        let started = Self {
            files: files.expect("a network"),
            nodes: (1..=NODES).map(node).collect(),
            voters: VOTERS.iter().map(|_| None).collect(),
            folder,
        };
        let file = sdk::ConnectionFile::read(&network::connection_file(started.path())).expect("a file");
        for admin in file.admins().expect("admin clients") {
            admin.join(started.genesis()).await.expect("the node should join");
        }
        started
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    fn genesis(&self) -> Bytes {
        fs::read(network::genesis_file(self.path()))
            .expect("a block")
            .into()
    }

    /// Starts the user's agent in this process.
    pub(crate) async fn user(&self) -> Member {
        let own = &self.files[VOTERS.len()].folder;
        Member::start(settings(own), Rules::default())
            .await
            .expect("an agent")
    }

    /// Configures the channel's voters and an ether asset backed by this contract.
    pub(crate) async fn set_up(&self, user: &Member, contract: &str) {
        let contract = hex::decode(contract.trim_start_matches("0x")).expect("the address should be valid");
        let outside = Outside {
            chain_id: CHAIN,
            contract: contract.into(),
        };
        let voter = |(name, [_, address]): (&&str, &[&str; 2])| Voter {
            organisation: (*name).to_owned(),
            power: 1,
            release_key: hex::decode(&address[2..])
                .expect("the address should be valid")
                .into(),
        };
        let setup = Setup {
            interval_ms: 200,
            tickers: VOTERS.map(str::to_owned).into(),
            voters: VOTERS.iter().zip(&KEYS).map(voter).collect(),
            assets: vec![Asset {
                name: ETHER.to_owned(),
                unit: "ETH 0.000000001".to_owned(),
                source: Some(Source::Outside(outside)),
            }],
            ..setup::defaults()
        };
        let code = user.setup(self.sign(&setup)).await;
        assert_eq!(code.expect("the request should get a response"), Code::Ok);
    }

    pub(crate) fn tag(&self) -> ChannelTag {
        let genesis = SealedBlock::from_bytes(self.genesis()).expect("a block");
        ChannelTag(*genesis.hash())
    }

    fn sign(&self, setup: &Setup) -> SignedSetup {
        let (tag, body) = (self.tag(), Bytes::from(setup.encode_to_vec()));
        let sign = |files: &MemberFiles| {
            let identity = sdk::msp_folder::signing_identity(&files.admin_msp, &files.name);
            setup::sign(&identity.expect("an administrator"), &tag, &body)
        };
        let signatures = self.files.iter().map(sign).collect();
        SignedSetup { body, signatures }
    }

    /// Writes each voter's settings. The last voter is also made Byzantine.
    pub(crate) fn configure_voters(&self, anvil: &Anvil) {
        for (index, (files, [key, _])) in self.files.iter().zip(&KEYS).enumerate() {
            let file = files.folder.join("ethereum.key");
            fs::write(&file, key).expect("a key");
            fs::set_permissions(&file, fs::Permissions::from_mode(0o600))
                .expect("the key's permissions should be settable");
            let file = file.to_str().expect("text");
            let settings = [
                ("Asset", ETHER),
                ("Providers", anvil.url()),
                ("Confirmations", "6"),
                ("Interval", "300ms"),
                ("ReleaseKeys", file),
                ("PayerKey", file),
                ("Turn", "3s"),
            ];
            let settings: BTreeMap<_, _> = settings.into();
            let text = serde_json::to_string(&settings).expect("text");
            fs::write(files.folder.join("eth_deposits.json"), text).expect("settings");
            if index + 1 == VOTERS.len() {
                fs::write(files.folder.join(BYZANTINE), &anvil.contract)
                    .expect("the marker file should be writable");
            }
        }
    }

    /// Starts a voter, and waits until it votes.
    pub(crate) fn start_voter(&mut self, voter: usize) {
        let folder = &self.files[voter].folder;
        let mut command = Command::new(std::env::current_exe().expect("the test binary should have a path"));
        command
            .args(["--exact", TEST, "--nocapture"])
            .env(VOTER, folder)
            .stdin(Stdio::null());
        let log = Log::append(&folder.join("voter.log")).expect("a log");
        let process = Process::start(command, log).expect("the voter starts");
        assert!(process.wait_for(READY, TIMEOUT), "{}", process.log().text());
        self.voters[voter] = Some(process);
    }

    /// Kills a voter, simulating a power failure.
    pub(crate) fn kill_voter(&mut self, voter: usize) {
        let process = self.voters[voter].take().expect("the process should run");
        process.kill().expect("the child process should be killable");
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for (name, process) in VOTERS.iter().zip(&self.voters) {
                let lines = process.as_ref().map(|process| process.log().last_lines(40));
                eprintln!("{name}:\n{}", lines.unwrap_or_default().join("\n"));
            }
        }
    }
}

fn settings(folder: &Path) -> MemberSettings {
    let name = folder.file_name().expect("a name").to_string_lossy();
    let mut seed = [0; 32];
    seed[..name.len()].copy_from_slice(name.as_bytes());
    MemberSettings {
        connection: folder.join("connection.json"),
        folder: folder.to_owned(),
        key: AccountKey::from_seed(seed),
        listen: None,
        tls: None,
        partners: BTreeMap::new(),
        guards: Vec::new(),
        guard_for: Vec::new(),
        without_guard: WithoutGuard::Wait,
        terms: Terms::default(),
    }
}

/// Returns the voter's folder if this process is a voter.
pub(crate) fn own_folder() -> Option<PathBuf> {
    std::env::var_os(VOTER).map(PathBuf::from)
}

/// Votes until the process is killed.
pub(crate) async fn vote(folder: &Path) {
    listeners::register().expect("the listener names should be unused");
    let text = fs::read_to_string(folder.join("eth_deposits.json")).expect("settings");
    let listener_settings: Settings = serde_json::from_str(&text).expect("settings");
    let member = Member::start(settings(folder), Rules::default())
        .await
        .expect("an agent");
    member
        .listeners()
        .run(listeners::ethereum::NAME, listener_settings)
        .expect("the listener should be registered");
    if let Ok(contract) = fs::read_to_string(folder.join(BYZANTINE)) {
        let listener_settings = Settings::from([("contract".to_owned(), contract)]);
        let byzantine: ListenFunc =
            Arc::new(|_, service, store| Box::pin(report_fake_deposits(service, store)));
        register_listener(BYZANTINE, byzantine).expect("the listener name should be unused");
        member
            .listeners()
            .run(BYZANTINE, listener_settings)
            .expect("the listener should be registered");
    }
    eprintln!("{READY}");
    std::future::pending::<()>().await;
}

/// Reports fake deposits to the Byzantine voter's own account.
async fn report_fake_deposits(
    service: Service,
    store: Arc<dyn EventStore>,
) -> Result<(), services::listeners::ListenError> {
    let contract = hex::decode(service.settings["contract"].trim_start_matches("0x"))
        .expect("the address should be valid");
    for number in 0..100_u8 {
        let credit = CreditAccount {
            account: byzantine_account().account().to_bytes(),
            asset: ETHER.to_owned(),
            amount: FALSE,
            source: Some(Deposit {
                chain_id: CHAIN,
                contract: contract.clone().into(),
                transaction: vec![number; 32].into(),
                position: 0,
            }),
        };
        store.broadcast(CREDIT_ACCOUNT, &credit.encode_to_vec()).await?;
    }
    Ok(())
}

/// Returns the account that the fake deposits would credit.
pub(crate) fn byzantine_account() -> AccountKey {
    AccountKey::from_seed([0xee; 32])
}
