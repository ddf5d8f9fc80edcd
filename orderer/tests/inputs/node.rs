//! Consenter 2 of a BFT channel and of a Raft channel, with real chains and no network. Consenter 1 is faulty.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use configtx::Bundle;
use configtx::config_block::ConfigBlock;
use configtx::update::Update;
use consensus::bft::opening::{current_config, tip};
use consensus::bft::proposal::{self, ExpectedBlock};
use consensus::bft::signature::sign_block;
use consensus::{BlockSource, Chain, ConsenterSupport, Member, Members, Transport};
use identity::SigningIdentity;
use ledger::disk::SimDisk;
use ledger::index::MemoryIndex;
use ledger::{LedgerFactory, LedgerOptions};
use orderer::cluster::Receivers as _;
use orderer::cluster::catchup::Appender;
use orderer::config::Config;
use orderer::metrics::Metrics;
use orderer::multichannel::cluster_services::{
    ClusterServices, Follower, FollowerSpec, NoClusterIdentity, Standalone,
};
use orderer::multichannel::consenters::NodeConsenters;
use orderer::multichannel::refused::Reports;
use orderer::multichannel::{ChannelLedger, Manager, NodeContext};
use prost::Message as _;
use protos::block::block_data_hash;
use protos::envelope::Opened;
use protos::wire::common::{Block, HeaderType};
use protos::wire::orderer::BatchSize;
use protos::wire::smartbftprotos::{Proposal, Signature, ViewMetadata};
use protos::{ChannelId, ConsenterId, SealedBlock};
use tempfile::TempDir;
use tokio::sync::watch;

use crate::fields::element;
use crate::testing::{self, bft_block, bft_consenter};

pub(crate) const BFT: &str = "bft-four";
pub(crate) const RAFT: &str = "raft-three";
/// Reaches the groups in the write set of the update in a config entry.
pub(crate) const ENTRY_LEVELS: usize = 9;

const TLS_CERTIFICATE: &str =
    "../ecdsa/crypto/ordererOrganizations/ord.vec.test/orderers/o2.ord.vec.test/tls/server.crt";

pub(crate) static FAULTY: LazyLock<SigningIdentity> = LazyLock::new(|| bft_consenter(1));

pub(crate) fn transaction() -> Bytes {
    testing::message(&FAULTY, BFT, "data")
}

pub(crate) static GENESIS: LazyLock<Block> = LazyLock::new(|| with_usual_limits(bft_block(1, 0)));

/// Raises the small batch limits of a test vector to the usual ones.
fn with_usual_limits(mut genesis: Block) -> Block {
    let ConfigBlock {
        channel_id,
        mut config,
        ..
    } = ConfigBlock::read(&genesis).unwrap();
    let size = BatchSize {
        max_message_count: 500,
        absolute_max_bytes: 10 << 20,
        preferred_max_bytes: 2 << 20,
    };
    let orderer = config
        .channel_group
        .as_mut()
        .unwrap()
        .groups
        .get_mut("Orderer")
        .unwrap();
    orderer.values.get_mut("BatchSize").unwrap().value = size.encode_to_vec().into();
    let (data, content) = (
        genesis.data.as_mut().unwrap(),
        element(1, &config.encode_to_vec()),
    );
    data.data = vec![testing::signed(
        &FAULTY,
        channel_id.as_str(),
        HeaderType::Config as i32,
        content,
    )];
    genesis.header.as_mut().unwrap().data_hash = block_data_hash(data).to_vec().into();
    genesis
}

fn authorised_update() -> Bytes {
    let update = ConfigBlock::read(&bft_block(1, 2)).unwrap().last_update.unwrap();
    Opened::open(update.encode_to_vec().into()).unwrap().data
}

pub(crate) fn update() -> Bytes {
    testing::signed(
        &FAULTY,
        BFT,
        HeaderType::ConfigUpdate as i32,
        authorised_update().to_vec(),
    )
}

pub(crate) fn config_entry() -> Bytes {
    let current = Bundle::from_block(&GENESIS).unwrap();
    let (_, outcome) = Update::read_and_apply(authorised_update(), &current).unwrap();
    let content = [element(1, &outcome.config.encode_to_vec()), element(2, &update())].concat();
    testing::signed(&FAULTY, BFT, HeaderType::Config as i32, content)
}

/// A consenter's ledger of the BFT channel, with only the genesis block.
pub(crate) struct Voter {
    pub(crate) ledger: Arc<ChannelLedger>,
    pub(crate) expected: ExpectedBlock,
    id: ConsenterId,
    _storage: (LedgerFactory, TempDir),
}

impl Voter {
    pub(crate) fn new(id: u32) -> Self {
        let (folder, index) = (TempDir::new().unwrap(), Arc::new(MemoryIndex::default()));
        let ledgers =
            LedgerFactory::open_on(&SimDisk::new(0).root(), index, LedgerOptions::at(folder.path())).unwrap();
        let channel = ChannelId::parse(BFT).unwrap();
        let mut store = ledgers.open_channel(&channel).unwrap();
        store.append(&SealedBlock::seal(&GENESIS).unwrap()).unwrap();
        store.sync().unwrap();
        let (identity, reports) = (Arc::new(bft_consenter(id)), Reports::below(folder.path()));
        let node = NodeContext::standalone(identity, reports, consensus::consenters(None));
        let ledger = ChannelLedger::open(channel, store, None, &Arc::new(node)).unwrap();
        Self {
            expected: first_block(&*ledger),
            ledger,
            id: ConsenterId(id.into()),
            _storage: (ledgers, folder),
        }
    }

    pub(crate) fn support(&self) -> &(dyn ConsenterSupport + 'static) {
        &*self.ledger
    }

    pub(crate) fn propose(&self, entry: Bytes) -> Proposal {
        proposal::build(&self.expected, vec![entry])
    }

    pub(crate) async fn votes_for(&self, proposal: &Proposal) -> bool {
        let Ok(checked) = proposal::check(proposal, &self.expected) else {
            return false;
        };
        self.ledger
            .check_entries(checked.entries, Members::default())
            .await
            .is_ok()
    }

    pub(crate) fn sign(&self, proposal: &Proposal) -> Signature {
        sign_block(proposal, self.id, [0; 24], &*self.ledger).unwrap()
    }
}

fn first_block(support: &(dyn ConsenterSupport + 'static)) -> ExpectedBlock {
    let config = current_config(support).unwrap();
    let tip = tip(support, &config).unwrap();
    ExpectedBlock {
        number: tip.number.next(),
        previous_hash: tip.hash,
        last_config: config.last_config,
        config_seq: config.sequence,
        metadata: ViewMetadata {
            latest_sequence: 1,
            ..ViewMetadata::default()
        },
        count_max: config.batch_count_max,
        bytes_max: config.batch_bytes_max,
    }
}

pub(crate) struct Node {
    pub(crate) manager: Arc<Manager>,
    pub(crate) voter: Voter,
    _folder: TempDir,
}

impl Node {
    pub(crate) async fn start() -> Self {
        let folder = TempDir::new().unwrap();
        let settings = "FileLedger: {Location: ledger}\nConsensus: {WALDir: wal, SnapDir: snap}";
        let mut config =
            Config::parse(&folder.path().join("orderer.yaml"), settings, &BTreeMap::new()).unwrap();
        config.consensus.wal_dir = folder.path().join("wal");
        config.consensus.snap_dir = folder.path().join("snap");
        let consenters = NodeConsenters::open(&config, &Metrics::default(), watch::channel(true).1).unwrap();
        let node = NodeContext {
            cluster: Arc::new(Disconnected::default()),
            ..NodeContext::standalone(
                Arc::new(bft_consenter(2)),
                Reports::below(folder.path()),
                consenters.table,
            )
        };
        let manager =
            Arc::new(Manager::open(&LedgerOptions::at(folder.path().join("ledger")), node).unwrap());
        let raft = std::fs::read(testing::vectors().join("../ecdsa/blocks/raft-three.block")).unwrap();
        for genesis in [
            GENESIS.clone(),
            with_usual_limits(Block::decode(&raft[..]).unwrap()),
        ] {
            manager.join(genesis).await.unwrap();
        }
        Self {
            manager,
            voter: Voter::new(2),
            _folder: folder,
        }
    }

    pub(crate) fn chain(&self, channel: &str) -> Arc<dyn Chain> {
        self.manager
            .chain(&ChannelId::parse(channel).unwrap())
            .expect("a running chain")
    }
}

#[derive(Default)]
struct Disconnected(Standalone);

impl ClusterServices for Disconnected {
    fn own_index(&self, members: &[Member]) -> Result<Option<usize>, NoClusterIdentity> {
        let own = std::fs::read(testing::vectors().join(TLS_CERTIFICATE)).unwrap();
        Ok(members.iter().position(|member| member.server_tls_cert == own))
    }

    fn transport(&self, channel: &ChannelId) -> Arc<dyn Transport> {
        self.0.transport(channel)
    }

    fn block_source(&self, appender: Arc<dyn Appender>) -> Arc<dyn BlockSource> {
        self.0.block_source(appender)
    }

    fn follow(&self, spec: FollowerSpec) -> Arc<dyn Follower> {
        self.0.follow(spec)
    }
}
