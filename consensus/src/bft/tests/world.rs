//! In-process orderers with real logs, in-memory ledgers, fake keys, and a network in which nodes can be down.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use blockcutter::BatchLimits;
use bytes::Bytes;
use configtx::Bundle;
use futures::future::{BoxFuture, FutureExt, ready};
use prost::Message;
use protos::block::{Hash, header_hash, is_config_block};
use protos::hash::Sha256;
use protos::wire::common::{
    Block, ChannelHeader, ConfigEnvelope, Envelope as WireEnvelope, Header, HeaderType, Orderers, Payload,
    SignatureHeader,
};
use protos::wire::orderer::ConsensusType;
use protos::wire::orderer::smartbft::Options;
use protos::{BlockNumber, ChannelId, ConfigSeq, ConsenterId, Envelope, Height};
use tempfile::TempDir;
use tokio::sync::watch;

use crate::bft::BftConsenter;
use crate::block_source::{BlockSource, Fork, Heights};
use crate::chain::{Chain, ClusterStatus, Submission, SubmissionKind};
use crate::consenter::{Consenter, ConsenterMetadata, Members};
use crate::member::{Member, MemberIdentity};
use crate::support::{BatchConfig, ConsenterSupport, Keys, Revalidate, RevalidateError, WriteError};
use crate::testing::chains::{open_log, until};
use crate::testing::{name, vector};
use crate::transport::{ClusterMessage, MessageKind, Peer, SendError, Transport};
use crate::wal::SharedWal;

/// Name prefix of a config that removes a member. The member's id follows.
const REMOVE: &str = "remove ";

/// All orderers of one channel.
pub(super) struct World {
    folder: TempDir,
    net: Arc<Net>,
    nodes: Vec<Arc<Node>>,
}

/// An orderer: its persistent state and its running chain.
struct Node {
    ledger: Mutex<Vec<Block>>,
    pruned: Mutex<BTreeSet<u64>>,
    config: Mutex<Arc<Bundle>>,
    chain: Mutex<Option<Arc<dyn Chain>>>,
}

#[derive(Default)]
struct Net {
    chains: Mutex<BTreeMap<ConsenterId, Arc<dyn Chain>>>,
    /// If set, block fetches wait for an orderer that never responds.
    stalls_fetches: AtomicBool,
}

impl World {
    /// Creates `count` orderers without starting them.
    pub(super) fn new(count: usize) -> Self {
        let genesis = Block::decode(vector("blocks/bft-four.block")).unwrap();
        let config = first_config(&genesis, count);
        let node = || {
            Arc::new(Node {
                ledger: Mutex::new(vec![genesis.clone()]),
                pruned: Mutex::default(),
                config: Mutex::new(Arc::clone(&config)),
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
        world.ids().for_each(|id| world.start(id));
        world
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u64> + use<> {
        1..=self.nodes.len() as u64
    }

    fn node(&self, id: u64) -> &Arc<Node> {
        &self.nodes[usize::try_from(id).unwrap() - 1]
    }

    pub(super) fn chain(&self, id: u64) -> Arc<dyn Chain> {
        self.node(id).chain.lock().unwrap().clone().unwrap()
    }

    pub(super) fn folder(&self, id: u64) -> PathBuf {
        self.folder.path().join(id.to_string())
    }

    /// Truncates the log of a stopped node.
    pub(super) fn cut_log(&self, id: u64) {
        let files = fs::read_dir(self.folder(id).join("wal/.raft-engine")).unwrap();
        let files = files.map(|file| file.unwrap().path());
        let logs = files.filter(|path| path.extension().is_some_and(|end| end == "raftlog"));
        let newest = logs.max().unwrap();
        let mut bytes = fs::read(&newest).unwrap();
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        bytes.truncate(used / 3 * 2);
        fs::write(newest, bytes).unwrap();
    }

    pub(super) fn start(&self, id: u64) {
        let wal = SharedWal::new(Arc::new(open_log(&self.folder(id))));
        let own = u32::try_from(id).unwrap();
        let support = Support {
            channel: ChannelId::parse("testchannel").unwrap(),
            id: ConsenterId(id),
            certificate: self
                .node(id)
                .config()
                .orderer()
                .consenter(own)
                .unwrap()
                .identity
                .clone(),
            node: Arc::clone(self.node(id)),
            nodes: self.nodes.clone(),
            net: Arc::clone(&self.net),
        };
        let consenter = BftConsenter::new(wal);
        let chain = consenter.handle_chain(Arc::new(support), ConsenterMetadata::default());
        let chain = chain.unwrap();
        self.net.lock().insert(ConsenterId(id), Arc::clone(&chain));
        *self.node(id).chain.lock().unwrap() = Some(Arc::clone(&chain));
        chain.start();
    }

    pub(super) async fn stop(&self, id: u64) {
        let chain = self.node(id).chain.lock().unwrap().take().unwrap();
        chain.halt().await;
        self.net.lock().remove(&ConsenterId(id));
        drop(chain);
        // The chain's tasks release the log shortly after the chain reports that it has stopped, usually within this
        // delay.
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    /// Makes later block fetches hang until they are cancelled.
    pub(super) fn stall_fetches(&self) {
        self.net.stalls_fetches.store(true, Ordering::Relaxed);
    }

    /// Waits until all running nodes agree on a leader, and returns it.
    pub(super) async fn leader(&self) -> u64 {
        until("a leader", || {
            let chains = self.net.lock();
            let statuses = chains.values().map(|chain| chain.status().cluster);
            let statuses: Option<Vec<ClusterStatus>> = statuses.collect();
            let leaders: BTreeSet<_> = statuses?.into_iter().map(|status| status.leader).collect();
            match leaders.into_iter().collect::<Vec<_>>()[..] {
                [Some(leader)] if chains.contains_key(&leader) => Some(leader.0),
                _ => None,
            }
        })
        .await
    }

    /// Appends a block to a node's ledger, bypassing consensus.
    pub(super) fn append(&self, id: u64, block: Block) {
        self.node(id).append(block);
    }

    /// Makes a block unreadable on this node.
    pub(super) fn prune(&self, id: u64, number: u64) {
        self.node(id).pruned.lock().unwrap().insert(number);
    }

    /// Deletes all data of a stopped node except the genesis block.
    pub(super) fn wipe(&self, id: u64) {
        fs::remove_dir_all(self.folder(id)).unwrap();
        self.node(id).ledger.lock().unwrap().truncate(1);
    }

    pub(super) fn ledger(&self, id: u64) -> Vec<Block> {
        self.node(id).ledger.lock().unwrap().clone()
    }

    /// Returns the envelope names in each of a node's blocks after genesis.
    pub(super) fn blocks(&self, id: u64) -> Vec<Vec<String>> {
        let names = |block: &Block| block.data.as_ref().unwrap().data.iter().map(name).collect();
        self.ledger(id).iter().skip(1).map(names).collect()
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
            let blocks = self.ledger(*id).into_iter().take(height);
            blocks.map(|block| (block.header, block.data)).collect::<Vec<_>>()
        };
        let first = content(&ids[0]);
        assert!(ids.iter().all(|id| content(id) == first), "a fork");
    }
}

impl Net {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ConsenterId, Arc<dyn Chain>>> {
        self.chains.lock().unwrap()
    }
}

/// Returns the genesis config with the first `members` of its four consenters, and short timeouts.
fn first_config(genesis: &Block, members: usize) -> Arc<Bundle> {
    let bundle = Bundle::from_block(genesis).unwrap();
    changed(&bundle, |orderers, options, sequence| {
        orderers.consenter_mapping.truncate(members);
        for (id, consenter) in (1..).zip(&mut orderers.consenter_mapping) {
            consenter.id = id;
        }
        options.request_batch_max_interval = "20ms".to_owned();
        options.request_forward_timeout = "500ms".to_owned();
        options.request_complain_timeout = "3s".to_owned();
        options.leader_heartbeat_timeout = "2s".to_owned();
        options.leader_heartbeat_count = 4;
        options.view_change_resend_interval = "500ms".to_owned();
        options.view_change_timeout = "3s".to_owned();
        options.collect_timeout = "300ms".to_owned();
        *sequence = 0;
    })
}

fn changed(bundle: &Bundle, change: impl FnOnce(&mut Orderers, &mut Options, &mut u64)) -> Arc<Bundle> {
    let mut config = bundle.config().clone();
    let root = config.channel_group.as_mut().unwrap();
    let values = &mut root.groups.get_mut("Orderer").unwrap().values;
    let mut orderers = Orderers::decode(values["Orderers"].value.clone()).unwrap();
    let mut consensus = ConsensusType::decode(values["ConsensusType"].value.clone()).unwrap();
    let mut options = Options::decode(consensus.metadata.clone()).unwrap();
    change(&mut orderers, &mut options, &mut config.sequence);
    consensus.metadata = options.encode_to_vec().into();
    values.get_mut("Orderers").unwrap().value = orderers.encode_to_vec().into();
    values.get_mut("ConsensusType").unwrap().value = consensus.encode_to_vec().into();
    Arc::new(Bundle::new(bundle.channel_id().clone(), config).unwrap())
}

/// A client envelope that carries `name`.
pub(super) fn normal(name: &str) -> Submission {
    Submission {
        envelope: envelope(name, HeaderType::EndorserTransaction, Bytes::new()),
        kind: SubmissionKind::Normal,
        config_seq: ConfigSeq(0),
        needs_save: false,
    }
}

/// A config that removes a member.
pub(super) fn removal(id: u64) -> Submission {
    config(&format!("{REMOVE}{id}"))
}

pub(super) fn config(name: &str) -> Submission {
    let update = envelope(name, HeaderType::ConfigUpdate, Bytes::new());
    let config = ConfigEnvelope {
        config: None,
        last_update: Some(WireEnvelope::decode(update.entry().clone()).unwrap()),
    };
    Submission {
        envelope: envelope(name, HeaderType::Config, config.encode_to_vec().into()),
        kind: SubmissionKind::Config,
        config_seq: ConfigSeq(0),
        needs_save: false,
    }
}

fn envelope(name: &str, kind: HeaderType, data: Bytes) -> Envelope {
    let channel_header = ChannelHeader {
        r#type: kind as i32,
        channel_id: "testchannel".to_owned(),
        ..ChannelHeader::default()
    };
    let signature_header = SignatureHeader {
        creator: Bytes::from_static(b"client"),
        nonce: Bytes::copy_from_slice(name.as_bytes()),
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: signature_header.encode_to_vec().into(),
        }),
        data,
    };
    let wire = WireEnvelope {
        payload: payload.encode_to_vec().into(),
        signature: Bytes::copy_from_slice(name.as_bytes()),
    };
    Envelope::from_received(wire.encode_to_vec().into()).unwrap()
}

struct Support {
    channel: ChannelId,
    id: ConsenterId,
    certificate: Bytes,
    node: Arc<Node>,
    nodes: Vec<Arc<Node>>,
    net: Arc<Net>,
}

impl Support {
    fn ledger(&self) -> MutexGuard<'_, Vec<Block>> {
        self.node.ledger.lock().unwrap()
    }
}

impl Node {
    fn config(&self) -> Arc<Bundle> {
        Arc::clone(&self.config.lock().unwrap())
    }

    /// Appends the next block and applies its config.
    fn append(&self, block: Block) {
        let mut ledger = self.ledger.lock().unwrap();
        let (header, tip) = (block.header.as_ref().unwrap(), ledger.last().unwrap());
        assert_eq!(header.number, ledger.len() as u64);
        let tip = header_hash(tip.header.as_ref().unwrap());
        assert_eq!(header.previous_hash, tip[..]);
        let first = name(&block.data.as_ref().unwrap().data[0]);
        if is_config_block(&block)
            && let Some(id) = first.strip_prefix(REMOVE)
        {
            let id: u32 = id.parse().unwrap();
            let next = changed(&self.config(), |orderers, _, sequence| {
                orderers.consenter_mapping.retain(|consenter| consenter.id != id);
                *sequence += 1;
            });
            *self.config.lock().unwrap() = next;
        }
        ledger.push(block);
    }
}

/// A fake signature that depends only on the certificate and the message.
fn sign(certificate: &Bytes, message: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&Sha256::digest([&certificate[..], message].concat()))
}

/// Names that start with `expired` denote envelopes that fail admission but are valid in a proposal.
fn check_at_intake(envelope: &Envelope) -> Result<(), RevalidateError> {
    let reason = name(envelope.entry());
    if reason.starts_with("expired") {
        return Err(RevalidateError { reason });
    }
    Ok(())
}

impl Revalidate for Support {
    fn config_seq(&self) -> ConfigSeq {
        self.node.config().sequence()
    }

    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        check_at_intake(envelope)
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        check_at_intake(envelope).map(|()| envelope.clone())
    }
}

impl Keys for Support {
    fn sign(&self, message: &[u8]) -> Bytes {
        sign(&self.certificate, message)
    }

    fn verify(&self, signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool {
        sign(&signer.certificate, message) == signature
    }
}

impl ConsenterSupport for Support {
    fn channel_id(&self) -> &ChannelId {
        &self.channel
    }

    fn config(&self) -> Arc<Bundle> {
        self.node.config()
    }

    fn height(&self) -> Height {
        Height(self.ledger().len() as u64)
    }

    fn batch_config(&self) -> BatchConfig {
        BatchConfig {
            limits: BatchLimits::new(10, 10 << 20, 2 << 20).unwrap(),
            timeout: Duration::from_millis(50),
            cut_when_idle: false,
            min_cut_interval: Duration::ZERO,
        }
    }

    fn consensus_type(&self) -> String {
        self.config().orderer().consensus_type.kind.clone()
    }

    fn consensus_metadata(&self) -> Bytes {
        self.config().orderer().consensus_type.metadata.clone()
    }

    fn block(&self, BlockNumber(number): BlockNumber) -> Result<Option<Block>, String> {
        if self.node.pruned.lock().unwrap().contains(&number) {
            return Ok(None);
        }
        Ok(self.ledger().get(usize::try_from(number).unwrap()).cloned())
    }

    fn own_place(&self, members: &[Member]) -> Option<usize> {
        members.iter().position(|member| member.id == self.id)
    }

    fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(TestTransport {
            id: self.id,
            net: Arc::clone(&self.net),
        })
    }

    fn block_source(self: Arc<Self>) -> Arc<dyn BlockSource> {
        Arc::new(Source {
            own: Arc::clone(&self.node),
            nodes: self.nodes.clone(),
            net: Arc::clone(&self.net),
        })
    }

    /// Names that start with `bad` denote envelopes that the channel rejects.
    fn check_entries(&self, entries: Vec<Bytes>, _: Members) -> BoxFuture<'static, Result<(), String>> {
        let bad = entries.iter().map(name).find(|name| name.starts_with("bad"));
        ready(bad.map_or(Ok(()), Err)).boxed()
    }

    fn create_next_block(&self, _: Vec<Envelope>) -> Block {
        unreachable!("a BFT chain makes its blocks itself")
    }

    fn write_block(&self, _: Block, _: ConsenterMetadata) -> BoxFuture<'static, Result<(), WriteError>> {
        unreachable!("blocks come with their signatures")
    }

    fn write_config_block(
        &self,
        _: Block,
        _: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        unreachable!("blocks come with their signatures")
    }

    fn append_block(&self, block: Block) -> BoxFuture<'static, Result<(), WriteError>> {
        self.node.append(block);
        ready(Ok(())).boxed()
    }
}

/// A node's transport to the other nodes.
struct TestTransport {
    id: ConsenterId,
    net: Arc<Net>,
}

impl Transport for TestTransport {
    fn set_peers(&self, _: Vec<Peer>) {}

    fn send(&self, to: ConsenterId, _: MessageKind, message: ClusterMessage) -> Result<(), SendError> {
        let chain = {
            let chains = self.net.lock();
            let chain = chains.get(&to).filter(|_| chains.contains_key(&self.id));
            chain.cloned().ok_or(SendError::NotConnected(to))?
        };
        chain.receive(self.id, message).map_err(|_| SendError::Full(to))
    }

    fn forget_heartbeats(&self) {}

    fn submit_streams(&self) -> watch::Receiver<BTreeMap<ConsenterId, u64>> {
        watch::channel(BTreeMap::new()).1
    }
}

struct Source {
    own: Arc<Node>,
    nodes: Vec<Arc<Node>>,
    net: Arc<Net>,
}

impl BlockSource for Source {
    fn heights(&self, _: Vec<Peer>) -> BoxFuture<'static, Heights> {
        unreachable!("a BFT chain asks for no heights")
    }

    fn first_blocks(&self) -> BoxFuture<'static, Vec<Hash>> {
        unreachable!("a BFT chain asks for no first blocks")
    }

    fn catch_up(&self, _: BlockNumber) -> BoxFuture<'static, Result<(), WriteError>> {
        unreachable!("a BFT chain knows no number to fetch")
    }

    fn catch_up_to_newest(
        &self,
        enough: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let height = self.own.ledger.lock().unwrap().len();
        let ledgers = self.nodes.iter().map(|node| node.ledger.lock().unwrap().clone());
        let longest = ledgers.max_by_key(Vec::len).unwrap_or_default();
        for block in longest.into_iter().skip(height) {
            self.own.append(block);
        }
        if self.net.stalls_fetches.load(Ordering::Relaxed) {
            return enough.map(Ok).boxed();
        }
        ready(Ok(())).boxed()
    }

    fn newest_config(&self) -> BoxFuture<'static, Option<Block>> {
        unreachable!("a BFT chain does not ask for it")
    }

    fn find_fork(&self, _: Peer) -> BoxFuture<'static, Option<Fork>> {
        unreachable!("a BFT chain does not ask for it")
    }
}
