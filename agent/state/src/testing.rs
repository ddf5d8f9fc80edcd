//! An in-memory channel for tests, with real identities and config, and blocks built by the test.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::crypto::{KeyType, ManifestOrg, OrgKind, OrgPaths, OrgSpec};
use client::genesis::BatchSpec;
use client::genesis::ConsensusKind;
use configtx::Bundle;
use devnet::network::{self, ChannelCapability, NetworkSpec, NodeSpec, Organisation};
use identity::SigningIdentity;
use prost::Message as _;
use protos::{ChannelId, SealedBlock};
use sdk::connection_file::{IdentityFiles, OrdererAddresses};
use sdk::envelope::EnvelopeSigner;
use sdk::{Client, ConnectionFile, Options};
use tempfile::TempDir;

use crate::account::{Account, AccountKey, ChannelTag};
use crate::fold::{Code, Event, Fold, Message, StateTx, Writes, digests, record_key, sign};
use crate::modules::{Rules, RulesVersion, asset, clock, relay, setup, sums};
use crate::wire::asset::{AssetMessage, Issue, asset_message};
use crate::wire::clock::{ClockMessage, Digest, Tick, clock_message};
use crate::wire::setup::{Asset, Issuer, Setup, SignedSetup, Windows};

/// Environment variable that names the directory in which tests save their chains.
const KEPT_IN: &str = "ORDAIN_CHAINS";
/// The channel's organisations. The first one runs the orderers.
pub const ORGS: [&str; 4] = ["orderers", "bank", "north", "south"];
/// An asset that the bank issues.
pub const EURO: &str = "eur";
/// The part of each administrator's common name before the domain.
const ADMIN: &str = "Admin";

/// Identities and genesis block, created once per test process.
pub struct Material {
    folder: TempDir,
    pub genesis: SealedBlock,
    /// Each organisation's administrator identity.
    members: BTreeMap<&'static str, Arc<SigningIdentity>>,
    users: BTreeMap<&'static str, Arc<SigningIdentity>>,
}

pub static MATERIAL: LazyLock<Material> = LazyLock::new(|| {
    let folder = tempfile::tempdir().unwrap();
    let now = SystemTime::now();
    let org = |(name, kind): (&str, OrgKind)| Organisation {
        msp_id: name.to_owned(),
        identities: OrgSpec::new(kind, &format!("{name}.example"), KeyType::Ed25519).with_users(1),
    };
    let spec = NetworkSpec {
        channel: ChannelId::parse("test").unwrap(),
        orderers: org((ORGS[0], OrgKind::Orderer)),
        clients: ORGS[1..].iter().map(|name| org((name, OrgKind::Peer))).collect(),
        nodes: vec![NodeSpec {
            name: "o1".to_owned(),
            folder: PathBuf::from("o1"),
            address: "localhost:7050".parse().unwrap(),
            admin_port: 7051,
            operations_port: 7052,
        }],
        consensus: ConsensusKind::Solo,
        capability: ChannelCapability::default(),
        batch: BatchSpec::default(),
        head: "",
    };
    network::make(folder.path(), &spec, now).unwrap();
    let genesis = std::fs::read(network::genesis_file(folder.path())).unwrap();
    let identities = |user: &str| {
        let identity = |name: &'static str| {
            let msp = msp(folder.path(), name, user);
            let identity = sdk::msp_folder::signing_identity(&msp, name).unwrap();
            (name, Arc::new(identity))
        };
        ORGS.into_iter().map(identity).collect()
    };
    Material {
        members: identities(ADMIN),
        users: identities("User1"),
        genesis: SealedBlock::from_bytes(genesis.into()).unwrap(),
        folder,
    }
});

/// Returns the MSP directory of an organisation's user.
fn msp(folder: &Path, name: &str, user: &str) -> PathBuf {
    let kind = if name == ORGS[0] {
        OrgKind::Orderer
    } else {
        OrgKind::Peer
    };
    let listed = ManifestOrg {
        kind,
        msp_id: name.to_owned(),
        domain: format!("{name}.example"),
        nodes: Vec::new(),
    };
    let paths: OrgPaths = listed.paths(&folder.join("crypto"));
    paths.user_msp(&format!("{user}@{name}.example"))
}

/// Returns the signer of an organisation's administrator, who may sign anything.
pub fn signer(org: &str) -> EnvelopeSigner {
    let identity = Arc::clone(&MATERIAL.members[org]);
    EnvelopeSigner::new(identity, ChannelId::parse("test").unwrap())
}

/// Creates a client for the test's orderers that acts as a user of the bank, without TLS. It accepts unsigned blocks.
pub fn client(orderers: &[SocketAddr]) -> Client {
    let file = network::connection_file(MATERIAL.folder.path());
    connect(ConnectionFile::read(&file).unwrap(), orderers)
}

/// Returns the signer of an organisation's non-admin user.
pub fn user(org: &str) -> EnvelopeSigner {
    let identity = Arc::clone(&MATERIAL.users[org]);
    EnvelopeSigner::new(identity, ChannelId::parse("test").unwrap())
}

/// Like [`client`], as an administrator of an organisation.
pub fn client_of(org: &str, orderers: &[SocketAddr]) -> Client {
    let file = network::connection_file(MATERIAL.folder.path());
    let file = ConnectionFile {
        identity: IdentityFiles {
            msp_id: org.to_owned(),
            msp: msp(MATERIAL.folder.path(), org, ADMIN),
        },
        ..ConnectionFile::read(&file).unwrap()
    };
    connect(file, orderers)
}

fn connect(file: ConnectionFile, orderers: &[SocketAddr]) -> Client {
    let listed = |address: &SocketAddr| OrdererAddresses {
        address: address.to_string(),
        ..OrdererAddresses::default()
    };
    let file = ConnectionFile {
        genesis: None,
        tls: None,
        orderers: orderers.iter().map(listed).collect(),
        ..file
    };
    let options = Options {
        silence: Duration::from_millis(300),
        ..Options::default()
    };
    Client::new(&file, options).unwrap()
}

/// Builds the next block of a chain, without signatures.
pub fn next_block(last: &SealedBlock, envelopes: Vec<Bytes>) -> SealedBlock {
    let next = protos::block::next(last.number().next(), last.hash(), envelopes);
    SealedBlock::seal(&next).unwrap()
}

/// Returns a deterministic account key.
pub fn key(number: u8) -> AccountKey {
    AccountKey::from_seed([number; 32])
}

/// Lists version 1 of a module or app in a setup.
pub fn list(setup: &mut Setup, module: &str) {
    setup.modules.push(crate::wire::setup::Module {
        name: module.to_owned(),
        version: 1,
    });
}

/// A channel whose blocks are built by the test.
#[derive(Clone)]
pub struct Chain {
    pub fold: Fold,
    pub config: Arc<Bundle>,
    pub state: BTreeMap<Vec<u8>, Vec<u8>>,
    pub height: u64,
    pub events: Vec<Event>,
    /// The envelopes of each block, starting with block 1.
    pub blocks: Vec<Vec<Bytes>>,
    /// Whether the latest block changed the state.
    pub has_changed: bool,
    /// Whether the latest block changed accounts or stakes. The sums are checked only in that case, because the check
    /// takes as long as applying a block.
    pub has_moved_money: bool,
    /// Whether mismatched sums fail the test. Disabled where the rules are deliberately wrong.
    pub asserts_money: bool,
    /// The result codes of each block.
    codes: Vec<Vec<Code>>,
    digests: Vec<Digest>,
}

impl Chain {
    /// Creates a chain without a setup.
    pub fn bare(rules: Rules) -> Self {
        let genesis = &MATERIAL.genesis;
        let config = Bundle::from_block(&genesis.decode().unwrap()).unwrap();
        Self {
            fold: Fold::new(ChannelTag(*genesis.hash()), rules),
            config: Arc::new(config),
            state: BTreeMap::new(),
            height: 1,
            events: Vec::new(),
            blocks: Vec::new(),
            has_changed: false,
            has_moved_money: false,
            asserts_money: true,
            codes: Vec::new(),
            digests: Vec::new(),
        }
    }

    /// Creates a chain with an active setup in which the bank issues euros and the minimum payment window is one beat.
    pub fn new(rules: Rules) -> Self {
        Self::with(rules, |_| ())
    }

    /// Like [`new`](Self::new), with the setup modified by `edit`.
    pub fn with(rules: Rules, edit: impl FnOnce(&mut Setup)) -> Self {
        let mut chain = Self::bare(rules);
        let mut setup = chain.setup();
        edit(&mut setup);
        assert_eq!(chain.send(vec![chain.signed_setup(&setup)]), [Code::Ok]);
        chain.send(Vec::new());
        chain
    }

    /// Builds a setup that is effective from the block after next.
    pub fn setup(&self) -> Setup {
        let issuer = Issuer {
            organisation: "bank".to_owned(),
            limit: 1_000_000,
        };
        Setup {
            from_block: self.height + 1,
            interval_ms: 1000,
            windows: Some(Windows {
                payment_min_ms: 1000,
                payment_max_ms: 100_000,
                ..Windows::default()
            }),
            assets: vec![Asset {
                name: EURO.to_owned(),
                unit: "EUR 0.01".to_owned(),
                source: Some(crate::wire::setup::asset::Source::Issuer(issuer)),
            }],
            ..setup::defaults()
        }
    }

    pub fn signed_setup(&self, setup: &Setup) -> Bytes {
        self.signed_body(setup.encode_to_vec().into())
    }

    /// Signs arbitrary bytes as a setup, whether or not they are valid.
    pub fn signed_body(&self, body: Bytes) -> Bytes {
        let sign = |org| setup::sign(&MATERIAL.members[org], self.fold.channel(), &body);
        let signatures = ["bank", "north", "south"].map(sign);
        let signed = SignedSetup {
            body,
            signatures: signatures.into(),
        };
        let message = setup::message(signed);
        signer("bank")
            .message(setup::NAME, message.encode_to_vec().into())
            .bytes
    }

    /// Applies a block with these envelopes, and checks that no funds were created or lost.
    pub fn send(&mut self, envelopes: Vec<Bytes>) -> Vec<Code> {
        self.blocks.push(envelopes.clone());
        let block = Fold::read(self.height, envelopes);
        let folded = self.fold.fold(&self.state, &block, &self.config).unwrap();
        self.digests = digests(&self.digests, block.number, &folded.writes);
        let money = [asset::NAME, relay::NAME].map(|module| record_key(module, b""));
        (self.has_changed, self.has_moved_money) = (false, false);
        for (key, value) in folded.writes {
            let is_money = money.iter().any(|module| key.starts_with(module));
            let old = match value.clone() {
                Some(value) => self.state.insert(key, value),
                None => self.state.remove(&key),
            };
            self.has_changed |= old != value;
            self.has_moved_money |= is_money && old != value;
        }
        self.height += 1;
        self.events
            .extend(folded.events.into_iter().map(|(_, event)| event));
        if self.has_moved_money && self.asserts_money {
            assert_eq!(sums::check(&self.state).unwrap(), []);
        }
        let codes: Vec<Code> = folded.codes.into_iter().map(|(_, code)| code).collect();
        self.codes.push(codes.clone());
        if let Some(folder) = std::env::var_os(KEPT_IN) {
            self.save_vector(Path::new(&folder));
        }
        codes
    }

    /// Saves the test's chain for later versions. See `tests/vectors/README.md`.
    fn save_vector(&self, folder: &Path) {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or_default().replace("::", "-");
        let write = |file: String, content: &[u8]| std::fs::write(folder.join(file), content).unwrap();
        write("genesis.block".to_owned(), MATERIAL.genesis.bytes());
        let mut blocks = Vec::new();
        for block in &self.sealed()[1..] {
            prost::encode_length_delimiter(block.bytes().len(), &mut blocks).unwrap();
            blocks.extend_from_slice(block.bytes());
        }
        write(format!("{name}.blocks"), &blocks);
        let codes = self.codes.iter().map(|codes| {
            let codes: Vec<_> = codes.iter().map(ToString::to_string).collect();
            format!("{}\n", codes.join(" "))
        });
        let digests = self
            .digests
            .iter()
            .map(|digest| format!("{} {}\n", digest.module, hex::encode(&digest.digest)));
        write(
            format!("{name}.txt"),
            codes.chain(digests).collect::<String>().as_bytes(),
        );
    }

    /// Submits a setup and adds an empty block. The setup takes effect in that block unless it specifies a later block.
    pub fn activate(&mut self, setup: &Setup) -> Code {
        let codes = self.send(vec![self.signed_setup(setup)]);
        self.send(Vec::new());
        codes[0]
    }

    /// Returns all blocks from the genesis block, as an orderer stores them.
    pub fn sealed(&self) -> Vec<SealedBlock> {
        let mut blocks = vec![MATERIAL.genesis.clone()];
        for envelopes in &self.blocks {
            let next = next_block(&blocks[blocks.len() - 1], envelopes.clone());
            blocks.push(next);
        }
        blocks
    }

    /// Builds an administrator's message under the current rules.
    pub fn envelope(&self, org: &str, module: &str, message: &impl prost::Message) -> Bytes {
        self.sign(&signer(org), self.rules(), module, message)
    }

    /// Converts a message encoded for the latest rules to the encoding for the current rules. Applies only to messages
    /// signed by accounts.
    pub fn rewrite(&self, message: Bytes) -> Bytes {
        if self.rules() > RulesVersion::V1 {
            return message;
        }
        let read = Message::read(message).expect("the envelope is a module message");
        signer("north").message(&read.module, read.data).bytes
    }

    /// Returns the rules version of the next block.
    pub fn rules(&self) -> RulesVersion {
        self.read(|state| RulesVersion::of(&setup::for_block(state, self.height)))
    }

    pub fn sign(
        &self,
        signer: &EnvelopeSigner,
        rules: RulesVersion,
        module: &str,
        message: &impl prost::Message,
    ) -> Bytes {
        sign(
            signer,
            self.fold.channel(),
            rules,
            module,
            message.encode_to_vec().into(),
        )
        .bytes
    }

    /// Sends a message as an ordinary member.
    pub fn submit(&mut self, module: &str, message: &impl prost::Message) -> Code {
        self.send(vec![self.envelope("north", module, message)])[0]
    }

    pub fn read<T>(&self, read: impl FnOnce(&StateTx<'_>) -> T) -> T {
        let (none, fault) = (Writes::new(), std::cell::RefCell::default());
        read(&StateTx::new(&self.state, &none, &fault, "test"))
    }

    pub fn beat(&self) -> u64 {
        self.read(clock::beat)
    }

    /// Advances the clock to `beat`.
    pub fn wait_until(&mut self, beat: u64) {
        while self.beat() < beat {
            let tick = self.envelope("orderers", clock::NAME, &tick_for(self.beat() + 1));
            assert_eq!(self.send(vec![tick]), [Code::Ok]);
        }
    }

    pub fn issue(&mut self, account: Account, amount: u64) {
        let message = self.issue_message(account, amount);
        assert_eq!(self.send(vec![message]), [Code::Ok]);
    }

    /// Builds the bank's next `Issue` message.
    pub fn issue_message(&self, account: Account, amount: u64) -> Bytes {
        let total: Option<crate::wire::asset::Total> =
            self.read(|state| state.read_of(asset::NAME, b"asset/eur"));
        let issue = Issue {
            asset: EURO.to_owned(),
            number: total.unwrap_or_default().next_issue,
            account: account.to_bytes(),
            amount,
        };
        let message = AssetMessage {
            kind: Some(asset_message::Kind::Issue(issue)),
        };
        self.envelope("bank", asset::NAME, &message)
    }

    pub fn balance(&self, account: Account) -> u64 {
        self.read(|state| asset::balance(state, account, EURO))
    }
}

/// Builds an administrator's message for a [`Chain`] with the latest rules.
pub fn envelope(org: &str, module: &str, message: &impl prost::Message) -> Bytes {
    let (channel, data) = (ChannelTag(*MATERIAL.genesis.hash()), message.encode_to_vec());
    sign(&signer(org), &channel, RulesVersion::NEWEST, module, data.into()).bytes
}

pub fn tick(org: &str, beat: u64) -> Bytes {
    envelope(org, clock::NAME, &tick_for(beat))
}

/// Builds a tick message.
pub fn tick_for(beat: u64) -> ClockMessage {
    let tick = Tick {
        beat,
        digests: Vec::new(),
    };
    ClockMessage {
        kind: Some(clock_message::Kind::Tick(tick)),
    }
}

/// Polls until a condition holds, and panics after 30 seconds.
pub async fn until(holds: impl Fn() -> bool) {
    let polling = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let held = tokio::time::timeout(Duration::from_secs(30), polling).await;
    held.expect("the condition holds in time");
}
