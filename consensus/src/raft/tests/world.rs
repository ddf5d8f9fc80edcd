//! An in-process cluster with real logs, in-memory ledgers and a network that can be partitioned.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use blockcutter::BatchLimits;
use bytes::Bytes;
use configtx::Bundle;
use futures::future::{BoxFuture, FutureExt, ready};
use prost::Message;
use protos::block::{self, Hash, header_hash, orderer_metadata_value};
use protos::wire::common::{Block, Metadata};
use protos::wire::etcdraft::{ConfigMetadata, Consenter as Member, Options};
use protos::{BlockNumber, ChannelId, ConfigSeq, ConsenterId, Envelope, Height};
use tempfile::TempDir;
use tokio::sync::watch;

use crate::block_source::{BlockSource, Fork, Heights};
use crate::chain::{Chain, ClusterStatus};
use crate::consenter::{Consenter, ConsenterMetadata, HandleChainError, Members};
use crate::member::MemberIdentity;
use crate::raft::{RaftConsenter, RaftNode};
use crate::support::{BatchConfig, ConsenterSupport, Keys, Revalidate, RevalidateError, WriteError};
use crate::testing::chains::{WAIT, WAITS_MAX, open_log, until};
use crate::testing::name;
use crate::transport::{ClusterMessage, MessageKind, Peer, SendError, Transport};
use crate::wal::SharedWal;

/// The election timeout must be longer than a sync on a busy disk.
pub(super) const TICK: Duration = Duration::from_millis(80);
const ELECTION_TICKS: u32 = 10;
/// Number of envelopes per block.
pub(super) const BATCH_LEN: u32 = 10;

/// All orderers of one channel.
pub(super) struct World {
    folder: TempDir,
    pub(super) net: Arc<Net>,
    nodes: Vec<Arc<Node>>,
}

/// An orderer's durable state and its running chain.
pub(super) struct Node {
    pub(super) ledger: Mutex<Vec<Block>>,
    chain: Mutex<Option<Arc<dyn Chain>>>,
}

/// Connectivity between nodes.
#[derive(Default)]
pub(super) struct Net {
    chains: Mutex<BTreeMap<ConsenterId, Arc<dyn Chain>>>,
    cut: Mutex<BTreeSet<ConsenterId>>,
    /// Nodes that have discarded their queued heartbeats.
    forgot: Mutex<BTreeSet<ConsenterId>>,
}

impl World {
    /// Creates `count` orderers without starting them.
    pub(super) fn new(count: usize) -> Self {
        let genesis = block::next(BlockNumber(0), &[0; 32], vec![Bytes::from_static(b"config")]);
        let node = || {
            Arc::new(Node {
                ledger: Mutex::new(vec![genesis.clone()]),
                chain: Mutex::default(),
            })
        };
        Self {
            folder: tempfile::tempdir().unwrap(),
            net: Arc::default(),
            nodes: (0..count).map(|_| node()).collect(),
        }
    }

    pub(super) fn started(count: usize) -> Self {
        let world = Self::new(count);
        (1..=count as u64).for_each(|id| world.start(id));
        world
    }

    pub(super) fn node(&self, id: u64) -> &Arc<Node> {
        &self.nodes[usize::try_from(id).unwrap() - 1]
    }

    pub(super) fn chain(&self, id: u64) -> Arc<dyn Chain> {
        self.node(id).chain.lock().unwrap().clone().unwrap()
    }

    pub(super) fn folder(&self, id: u64) -> PathBuf {
        self.folder.path().join(id.to_string())
    }

    /// Creates a node's consenter from its data on disk.
    pub(super) fn consenter(&self, id: u64) -> RaftConsenter {
        RaftConsenter::new(RaftNode {
            wal: SharedWal::new(Arc::new(open_log(&self.folder(id)))),
            tick_override: None,
            eviction_suspicion: Duration::from_mins(10),
            leader_wait: None,
        })
    }

    /// Creates the chain of a node.
    fn open(&self, consenter: &RaftConsenter, id: u64) -> Result<Arc<dyn Chain>, HandleChainError> {
        let metadata = {
            let ledger = self.node(id).ledger.lock().unwrap();
            let recorded = block::orderer_metadata(ledger.last().unwrap()).unwrap();
            ConsenterMetadata(recorded.unwrap_or_default().consenter_metadata)
        };
        let support = Support {
            channel: ChannelId::parse("testchannel").unwrap(),
            id: ConsenterId(id),
            node: Arc::clone(self.node(id)),
            nodes: self.nodes.clone(),
            net: Arc::clone(&self.net),
        };
        consenter.handle_chain(Arc::new(support), metadata)
    }

    pub(super) fn start(&self, id: u64) {
        self.start_by(&self.consenter(id), id);
    }

    /// Starts another chain in the same process.
    pub(super) fn start_by(&self, consenter: &RaftConsenter, id: u64) {
        let chain = self.open(consenter, id).unwrap();
        self.net
            .chains
            .lock()
            .unwrap()
            .insert(ConsenterId(id), Arc::clone(&chain));
        *self.node(id).chain.lock().unwrap() = Some(Arc::clone(&chain));
        chain.start();
    }

    pub(super) async fn stop(&self, id: u64) {
        let chain = self.node(id).chain.lock().unwrap().take().unwrap();
        chain.halt().await;
        self.net.chains.lock().unwrap().remove(&ConsenterId(id));
        drop(chain);
        // The chain's tasks release the log shortly after the chain stops, usually within this time.
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    /// Waits until all running, connected nodes agree on a leader, and returns it.
    pub(super) async fn leader(&self) -> u64 {
        for _ in 0..WAITS_MAX {
            let cut = self.net.cut.lock().unwrap().clone();
            let connected = self
                .statuses()
                .into_iter()
                .filter(|status| !cut.contains(&status.id));
            let leaders: BTreeSet<_> = connected.map(|status| status.leader).collect();
            match leaders.into_iter().collect::<Vec<_>>()[..] {
                [Some(leader)] if !cut.contains(&leader) => return leader.0,
                _ => tokio::time::sleep(WAIT).await,
            }
        }
        panic!("no leader: {:#?}", self.statuses());
    }

    fn statuses(&self) -> Vec<ClusterStatus> {
        let chains = self.net.chains.lock().unwrap();
        chains
            .values()
            .map(|chain| chain.status().cluster.unwrap())
            .collect()
    }

    /// Returns the envelope names in each of a node's blocks, excluding the genesis block.
    pub(super) fn blocks(&self, id: u64) -> Vec<Vec<String>> {
        let ledger = self.node(id).ledger.lock().unwrap();
        let names = |block: &Block| block.data.as_ref().unwrap().data.iter().map(name).collect();
        ledger.iter().skip(1).map(names).collect()
    }

    /// Waits until each of `ids` has `height` blocks, and checks that their headers and data are equal.
    pub(super) async fn converge(&self, ids: &[u64], height: usize) {
        for id in ids {
            until("the height", || {
                (self.node(*id).ledger.lock().unwrap().len() >= height).then_some(())
            })
            .await;
        }
        let content = |id: &u64| {
            let ledger = self.node(*id).ledger.lock().unwrap();
            let content = ledger.iter().take(height);
            content
                .map(|block| (block.header.clone(), block.data.clone()))
                .collect::<Vec<_>>()
        };
        let first = content(&ids[0]);
        assert!(ids.iter().all(|id| content(id) == first), "a fork");
    }
}

impl Net {
    pub(super) fn cut(&self, id: u64) {
        self.cut.lock().unwrap().insert(ConsenterId(id));
    }

    pub(super) fn heal(&self, id: u64) {
        self.cut.lock().unwrap().remove(&ConsenterId(id));
    }

    pub(super) fn has_forgotten_heartbeats(&self, id: u64) -> bool {
        self.forgot.lock().unwrap().contains(&ConsenterId(id))
    }
}

struct Support {
    channel: ChannelId,
    id: ConsenterId,
    node: Arc<Node>,
    nodes: Vec<Arc<Node>>,
    net: Arc<Net>,
}

impl Support {
    fn ledger(&self) -> MutexGuard<'_, Vec<Block>> {
        self.node.ledger.lock().unwrap()
    }

    fn members(&self) -> Vec<Member> {
        let member = |index: usize| Member {
            host: format!("o{index}"),
            port: 7050,
            client_tls_cert: format!("client {index}").into(),
            server_tls_cert: format!("server {index}").into(),
        };
        (0..self.nodes.len()).map(member).collect()
    }
}

impl Revalidate for Support {
    fn config_seq(&self) -> ConfigSeq {
        ConfigSeq(0)
    }

    fn revalidate_normal(&self, _: &Envelope) -> Result<(), RevalidateError> {
        Ok(())
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        Ok(envelope.clone())
    }
}

/// Never called: the ledger signs blocks.
impl Keys for Support {
    fn sign(&self, _message: &[u8]) -> Bytes {
        unreachable!("a raft chain does not ask for it")
    }

    fn verify(&self, _signer: &MemberIdentity, _message: &[u8], _signature: &[u8]) -> bool {
        unreachable!("a raft chain does not ask for it")
    }
}

impl ConsenterSupport for Support {
    fn config(&self) -> Arc<Bundle> {
        unreachable!("a raft chain does not ask for it")
    }

    fn check_entries(
        &self,
        _entries: Vec<Bytes>,
        _members: Members,
    ) -> BoxFuture<'static, Result<(), String>> {
        unreachable!("a raft chain does not ask for it")
    }

    fn append_block(&self, _block: Block) -> BoxFuture<'static, Result<(), WriteError>> {
        unreachable!("a raft chain does not ask for it")
    }

    fn channel_id(&self) -> &ChannelId {
        &self.channel
    }

    fn height(&self) -> Height {
        Height(self.ledger().len() as u64)
    }

    fn batch_config(&self) -> BatchConfig {
        BatchConfig {
            limits: BatchLimits::new(BATCH_LEN, 10 << 20, 2 << 20).unwrap(),
            timeout: Duration::from_millis(50),
            cut_when_idle: false,
            min_cut_interval: Duration::ZERO,
        }
    }

    fn consensus_type(&self) -> String {
        "etcdraft".to_owned()
    }

    fn consensus_metadata(&self) -> Bytes {
        let metadata = ConfigMetadata {
            consenters: self.members(),
            options: Some(Options {
                tick_interval: format!("{}ms", TICK.as_millis()),
                election_tick: ELECTION_TICKS,
                heartbeat_tick: 1,
                max_inflight_blocks: 5,
                snapshot_interval_size: 1 << 20,
            }),
        };
        metadata.encode_to_vec().into()
    }

    fn block(&self, BlockNumber(number): BlockNumber) -> Result<Option<Block>, String> {
        Ok(self.ledger().get(usize::try_from(number).unwrap()).cloned())
    }

    fn has_readers(&self) -> bool {
        false
    }

    fn own_place(&self, members: &[Peer]) -> Option<usize> {
        let own = format!("client {}", self.id.0 - 1);
        members
            .iter()
            .position(|member| member.client_tls_cert == own.as_bytes())
    }

    fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(Wires {
            id: self.id,
            net: Arc::clone(&self.net),
            streams: watch::Sender::default(),
        })
    }

    fn block_source(self: Arc<Self>) -> Arc<dyn BlockSource> {
        let others = self.nodes.iter().filter(|node| !Arc::ptr_eq(node, &self.node));
        Arc::new(Source {
            own: Arc::clone(&self.node),
            others: others.cloned().collect(),
        })
    }

    fn create_next_block(&self, batch: Vec<Envelope>) -> Block {
        let ledger = self.ledger();
        let tip = ledger.last().unwrap().header.as_ref().unwrap();
        let entries = batch.iter().map(|envelope| envelope.entry().clone()).collect();
        block::next(BlockNumber(tip.number + 1), &header_hash(tip), entries)
    }

    fn write_block(
        &self,
        mut block: Block,
        ConsenterMetadata(metadata): ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let mut ledger = self.ledger();
        let (header, tip) = (block.header.as_ref().unwrap(), ledger.last().unwrap());
        assert_eq!(header.number, ledger.len() as u64);
        assert_eq!(
            header.previous_hash,
            header_hash(tip.header.as_ref().unwrap())[..]
        );
        let value = Metadata {
            value: orderer_metadata_value(BlockNumber(0), metadata),
            ..Metadata::default()
        };
        let slots = &mut block.metadata.get_or_insert_default().metadata;
        slots.resize(5, Bytes::new());
        slots[0] = value.encode_to_vec().into();
        ledger.push(block);
        ready(Ok(())).boxed()
    }

    fn write_config_block(
        &self,
        block: Block,
        metadata: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        self.write_block(block, metadata)
    }
}

/// A node's transport to the other nodes.
struct Wires {
    id: ConsenterId,
    net: Arc<Net>,
    streams: watch::Sender<BTreeMap<ConsenterId, u64>>,
}

impl Transport for Wires {
    fn set_peers(&self, peers: Vec<Peer>) {
        let streams = peers.iter().map(|peer| (peer.id, 1)).collect();
        self.streams.send_replace(streams);
    }

    fn send(&self, to: ConsenterId, _: MessageKind, message: ClusterMessage) -> Result<(), SendError> {
        let is_cut = {
            let cut = self.net.cut.lock().unwrap();
            cut.contains(&self.id) || cut.contains(&to)
        };
        let chain = self.net.chains.lock().unwrap().get(&to).cloned();
        let chain = chain.filter(|_| !is_cut).ok_or(SendError::NotConnected(to))?;
        chain.receive(self.id, message).map_err(|_| SendError::Full(to))
    }

    fn forget_heartbeats(&self) {
        self.net.forgot.lock().unwrap().insert(self.id);
    }

    fn submit_streams(&self) -> watch::Receiver<BTreeMap<ConsenterId, u64>> {
        self.streams.subscribe()
    }
}

struct Source {
    own: Arc<Node>,
    others: Vec<Arc<Node>>,
}

impl BlockSource for Source {
    fn heights(&self, consenters: Vec<Peer>) -> BoxFuture<'static, Heights> {
        let height = |node: &Arc<Node>| Height(node.ledger.lock().unwrap().len() as u64);
        let reported_height = |node: &Arc<Node>| node.chain.lock().unwrap().is_some().then(|| height(node));
        let heights = Heights {
            endpoints: Vec::new(),
            consenters: self
                .others
                .iter()
                .map(reported_height)
                .take(consenters.len())
                .collect(),
        };
        ready(heights).boxed()
    }

    fn first_blocks(&self) -> BoxFuture<'static, Vec<Hash>> {
        let first =
            |node: &Arc<Node>| Some(header_hash(node.ledger.lock().unwrap().get(1)?.header.as_ref()?));
        ready(self.others.iter().filter_map(first).collect()).boxed()
    }

    fn catch_up(&self, BlockNumber(through): BlockNumber) -> BoxFuture<'static, Result<(), WriteError>> {
        let (own, others) = (Arc::clone(&self.own), self.others.clone());
        async move {
            let wanted = usize::try_from(through).unwrap() + 1;
            loop {
                for other in &others {
                    let have = own.ledger.lock().unwrap().len();
                    let blocks: Vec<_> = other.ledger.lock().unwrap().iter().skip(have).cloned().collect();
                    own.ledger.lock().unwrap().extend(blocks);
                    if own.ledger.lock().unwrap().len() >= wanted {
                        return Ok(());
                    }
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        .boxed()
    }

    fn catch_up_to_newest(&self, _: BoxFuture<'static, ()>) -> BoxFuture<'static, Result<(), WriteError>> {
        std::future::pending().boxed()
    }

    fn newest_config(&self) -> BoxFuture<'static, Option<Block>> {
        ready(None).boxed()
    }

    fn find_fork(&self, _: Peer) -> BoxFuture<'static, Option<Fork>> {
        ready(None).boxed()
    }
}
