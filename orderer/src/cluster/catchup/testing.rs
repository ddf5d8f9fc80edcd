//! Test orderers, some of them faulty, that serve one signed chain over real Deliver services, and an in-memory ledger.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use bytes::Bytes;
use configtx::Bundle;
use consensus::{ConsenterMetadata, Members, WriteError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper_util::rt::{TokioExecutor, TokioIo};
use identity::SigningIdentity;
use ledger::ReadError;
use parking_lot::Mutex;
use protos::wire::common::Status as WireStatus;
use protos::wire::etcdraft::{ConfigMetadata, Consenter, Options};
use protos::wire::orderer::{BatchTimeout, ConsensusType};
use protos::{BlockNumber, ChannelId, Height, SealedBlock};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::plan::Limits;
use super::{Appender, Puller, Tip};
use crate::api::deliver::memory_budget::MemoryBudget;
use crate::api::deliver::source::{Channels, Source};
use crate::api::deliver::{Client, Deliver};
use crate::codec::ReceiveBudget;
use crate::config::ServerTls;
use crate::multichannel::seal;
use crate::processor::{self, Proposer, Rules, Verdict};
use crate::tasks::Tasks;
use crate::testing::{self, Genesis};
use crate::tls::{Acceptor, Incoming};

/// A growing, signed chain for channel `ch`.
pub(crate) struct Chain {
    blocks: Mutex<Vec<SealedBlock>>,
    heights: watch::Sender<Height>,
    rules: ArcSwap<Rules>,
    identity: SigningIdentity,
    last_config: Mutex<BlockNumber>,
}

impl Chain {
    /// Creates a chain with only a genesis block, whose config lists `endpoints`.
    pub(crate) fn new(endpoints: Vec<String>) -> Arc<Self> {
        let genesis = Genesis {
            endpoints,
            ..Genesis::solo("ch")
        };
        let block = genesis.block();
        let bundle = Arc::new(Bundle::from_block(&block).unwrap());
        Arc::new(Self {
            blocks: Mutex::new(vec![SealedBlock::seal(&block).unwrap()]),
            heights: watch::Sender::new(Height(1)),
            rules: ArcSwap::from_pointee(Rules::new(bundle, false).unwrap()),
            identity: testing::orderer(),
            last_config: Mutex::default(),
        })
    }

    /// Returns an independent copy of the chain so far.
    pub(crate) fn fork(&self) -> Arc<Self> {
        Arc::new(Self {
            blocks: Mutex::new(self.blocks()),
            heights: watch::Sender::new(*self.heights.borrow()),
            rules: ArcSwap::new(self.rules.load_full()),
            identity: testing::orderer(),
            last_config: Mutex::new(*self.last_config.lock()),
        })
    }

    /// Appends blocks of one message each, about `bytes` long.
    pub(crate) fn grow(&self, count: usize, bytes: usize) {
        let client = testing::client();
        for number in 0..count {
            let text = format!("{number:>bytes$}");
            self.append(vec![testing::message(&client, "ch", &text)]);
        }
    }

    /// Appends a block of these entries, signed by the orderer.
    pub(crate) fn append(&self, entries: Vec<Bytes>) {
        let mut blocks = self.blocks.lock();
        let tip = blocks.last().unwrap();
        let number = tip.number().next();
        let block = protos::block::next(number, tip.hash(), entries);
        if protos::block::is_config_block(&block) {
            *self.last_config.lock() = number;
        }
        let metadata = ConsenterMetadata(Bytes::new());
        let last_config = *self.last_config.lock();
        blocks.push(seal(block, metadata, last_config, &self.identity, &rand::random()).unwrap());
        self.heights.send_replace(Height(blocks.len() as u64));
    }

    /// Appends a config block with this batch timeout and returns its number.
    pub(crate) fn reconfigure(&self, timeout: &str) -> BlockNumber {
        let rules = self.rules.load_full();
        let value = BatchTimeout {
            timeout: timeout.to_owned(),
        };
        let sender = testing::orderer_admin();
        let update = testing::orderer_value(rules.bundle(), "BatchTimeout", &value, &sender);
        let now = SystemTime::now();
        let verdict = processor::process(update, |_| Some(Arc::clone(&rules)), now).unwrap();
        let Verdict::Update(update) = verdict else {
            panic!("no update");
        };
        let proposer = Proposer {
            identity: &self.identity,
            consenters: &consensus::consenters(None),
            nonce: rand::random(),
            members: &Members::default(),
            now,
        };
        let envelope = update.propose(&proposer).unwrap().envelope;
        self.append(vec![envelope.into_entry()]);
        let block = self.blocks.lock().last().unwrap().clone();
        let bundle = Bundle::from_block(&block.decode().unwrap()).unwrap();
        self.rules
            .store(Arc::new(Rules::new(Arc::new(bundle), false).unwrap()));
        block.number()
    }

    pub(crate) fn blocks(&self) -> Vec<SealedBlock> {
        self.blocks.lock().clone()
    }

    /// Returns the number of Deliver requests in progress.
    pub(crate) fn readers(&self) -> usize {
        self.heights.receiver_count()
    }

    pub(crate) fn genesis(&self) -> SealedBlock {
        self.blocks.lock()[0].clone()
    }

    pub(crate) fn bundle(&self) -> Arc<Bundle> {
        Arc::clone(self.rules.load().bundle())
    }
}

/// A fault that an orderer injects into outgoing blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    /// Replaces the signed payloads and recomputes the hashes.
    Byzantine,
    /// Sends no blocks from this number onwards.
    SilentFrom(u64),
}

pub(crate) struct TestOrderer {
    pub(crate) address: SocketAddr,
    serving: JoinHandle<()>,
    connections: Arc<Mutex<Vec<JoinHandle<()>>>>,
    /// Numbers of the blocks read for sending.
    sent: Arc<Mutex<BTreeSet<u64>>>,
}

/// The block source that a [`TestOrderer`] serves from.
struct Served {
    chain: Arc<Chain>,
    fault: Fault,
    sent: Arc<Mutex<BTreeSet<u64>>>,
    errored: watch::Sender<bool>,
}

struct Only(Arc<Served>);

impl Channels for Only {
    fn find(&self, channel: &str) -> Result<Arc<dyn Source>, WireStatus> {
        match channel {
            "ch" => Ok(Arc::clone(&self.0) as _),
            _ => Err(WireStatus::NotFound),
        }
    }
}

impl Source for Served {
    fn rules(&self) -> Arc<Rules> {
        self.chain.rules.load_full()
    }

    fn heights(&self) -> watch::Receiver<Height> {
        self.chain.heights.subscribe()
    }

    fn errored(&self) -> watch::Receiver<bool> {
        self.errored.subscribe()
    }

    fn read(
        &self,
        first: BlockNumber,
        end: BlockNumber,
    ) -> BoxFuture<'static, Result<Vec<SealedBlock>, ReadError>> {
        let index = |number: BlockNumber| usize::try_from(number.0).unwrap();
        let range = index(first)..index(end).min(index(first) + 16);
        let blocks = self.chain.blocks.lock()[range].to_vec();
        for block in &blocks {
            self.sent.lock().insert(block.number().0);
        }
        match self.fault {
            Fault::SilentFrom(from) if end.0 > from => futures::future::pending().boxed(),
            Fault::Byzantine => async move { Ok(blocks.iter().map(forged).collect()) }.boxed(),
            _ => async move { Ok(blocks) }.boxed(),
        }
    }
}

/// Returns the block with a different payload, matching hashes and the original signature.
fn forged(block: &SealedBlock) -> SealedBlock {
    let mut forged = block.decode().unwrap();
    let data = forged.data.as_mut().unwrap();
    if block.number() == BlockNumber::GENESIS {
        let other = Genesis {
            timeout: "7s",
            ..Genesis::solo("ch")
        };
        return SealedBlock::seal(&other.block()).unwrap();
    }
    data.data = vec![testing::message(&testing::client(), "ch", "forged")];
    let hash = Bytes::copy_from_slice(&protos::block::block_data_hash(data));
    forged.header.as_mut().unwrap().data_hash = hash;
    SealedBlock::seal(&forged).unwrap()
}

/// Starts orderers with the given faults. They serve a chain of `blocks` blocks whose config lists their addresses.
pub(crate) async fn orderers(blocks: usize, faults: &[Fault]) -> (Arc<Chain>, Vec<TestOrderer>) {
    let mut listeners = Vec::new();
    for _ in faults {
        listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
    }
    let addresses = listeners.iter().map(|one| one.local_addr().unwrap().to_string());
    let chain = Chain::new(addresses.collect());
    chain.grow(blocks - 1, 5000);
    let serve = |(listener, fault)| TestOrderer::serve(listener, &chain, fault);
    let orderers = listeners.into_iter().zip(faults.iter().copied()).map(serve);
    let orderers = orderers.collect();
    (chain, orderers)
}

/// Returns a Raft genesis block that lists all `orderers` as endpoints, and the first three as consenters.
pub(crate) fn raft_genesis(orderers: &[TestOrderer]) -> SealedBlock {
    let consenter = |orderer: &TestOrderer| Consenter {
        host: orderer.address.ip().to_string(),
        port: orderer.address.port().into(),
        ..Consenter::default()
    };
    let metadata = ConfigMetadata {
        consenters: orderers[..3].iter().map(consenter).collect(),
        options: Some(Options {
            tick_interval: "500ms".to_owned(),
            election_tick: 10,
            heartbeat_tick: 1,
            max_inflight_blocks: 5,
            ..Options::default()
        }),
    };
    let genesis = Genesis {
        consensus: ConsensusType {
            r#type: "etcdraft".to_owned(),
            metadata: prost::Message::encode_to_vec(&metadata).into(),
            ..ConsensusType::default()
        },
        endpoints: orderers.iter().map(|one| one.address.to_string()).collect(),
        ..Genesis::solo("ch")
    };
    SealedBlock::seal(&genesis.block()).unwrap()
}

/// Panics if `work` times out.
pub(crate) async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_mins(1), work)
        .await
        .expect("the operation should finish before the timeout")
}

impl TestOrderer {
    pub(crate) fn serve(listener: TcpListener, chain: &Arc<Chain>, fault: Fault) -> Self {
        Self::serve_over(listener, chain, fault, None)
    }

    /// Serves over mutual TLS if TLS settings are given.
    pub(crate) fn serve_over(
        listener: TcpListener,
        chain: &Arc<Chain>,
        fault: Fault,
        tls: Option<&ServerTls>,
    ) -> Self {
        let sent = Arc::<Mutex<BTreeSet<u64>>>::default();
        let source = Served {
            chain: Arc::clone(chain),
            fault,
            sent: Arc::clone(&sent),
            errored: watch::Sender::new(false),
        };
        let deliver = Deliver {
            channels: Arc::new(Only(Arc::new(source))),
            time_window: Duration::from_mins(15),
            no_expiration_checks: false,
            binds_to_tls: tls.is_some(),
            recv_bytes_max: 100_000,
            budget: ReceiveBudget::default(),
            memory: MemoryBudget::default(),
            stopping: watch::channel(false).1,
            refusals: Arc::default(),
            tasks: Tasks::default(),
            trace: None,
            telemetry: None,
            metrics: Arc::default(),
        };
        let address = listener.local_addr().unwrap();
        let connections = Arc::<Mutex<Vec<JoinHandle<()>>>>::default();
        let acceptor = Acceptor::for_grpc(tls, Duration::from_secs(5)).unwrap();
        let incoming = Incoming::new(listener, acceptor).unwrap();
        let accepting = accept(incoming, deliver, Arc::clone(&connections));
        Self {
            address,
            serving: tokio::spawn(accepting),
            connections,
            sent,
        }
    }

    pub(crate) fn accepted_connections(&self) -> usize {
        self.connections.lock().len()
    }

    pub(crate) fn open_connections(&self) -> usize {
        let connections = self.connections.lock();
        connections.iter().filter(|task| !task.is_finished()).count()
    }

    /// Closes the listener and all connections.
    pub(crate) fn kill(&self) {
        self.serving.abort();
        for connection in self.connections.lock().drain(..) {
            connection.abort();
        }
    }

    /// Returns the number of blocks that the orderer has sent.
    pub(crate) fn sent(&self) -> usize {
        self.sent.lock().len()
    }
}

async fn accept(mut incoming: Incoming, deliver: Deliver, connections: Arc<Mutex<Vec<JoinHandle<()>>>>) {
    while let Some(socket) = incoming.accept().await {
        let (deliver, peer) = (deliver.clone(), socket.peer().clone());
        let service = hyper::service::service_fn(move |request| {
            let client = Client::new(peer.remote_addr, peer.certificate());
            let response = deliver.call(request, client);
            std::future::ready(Ok::<_, std::convert::Infallible>(response))
        });
        let serving = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
            .max_concurrent_streams(1024)
            .serve_connection(TokioIo::new(socket), service);
        connections.lock().push(tokio::spawn(async move {
            let _ = serving.await;
        }));
    }
}

/// An in-memory ledger whose appends are immediately durable.
pub(crate) struct MemoryLedger {
    channel: ChannelId,
    kept: Mutex<(Vec<SealedBlock>, Option<Arc<Bundle>>)>,
    pub(crate) pruned: Mutex<std::ops::Range<usize>>,
}

impl MemoryLedger {
    pub(crate) fn empty() -> Arc<Self> {
        Arc::new(Self {
            channel: ChannelId::parse("ch").unwrap(),
            kept: Mutex::default(),
            pruned: Mutex::default(),
        })
    }

    /// Creates a ledger with the genesis block of `chain`.
    pub(crate) fn with_genesis(chain: &Chain) -> Arc<Self> {
        let ledger = Self::empty();
        *ledger.kept.lock() = (vec![chain.genesis()], Some(chain.bundle()));
        ledger
    }

    /// Creates a ledger with all blocks of `chain`.
    pub(crate) fn holding(chain: &Chain) -> Arc<Self> {
        let ledger = Self::empty();
        *ledger.kept.lock() = (chain.blocks(), Some(chain.bundle()));
        ledger
    }

    /// Creates a ledger with these blocks, from any channel.
    pub(crate) fn with_blocks(blocks: &[SealedBlock]) -> Arc<Self> {
        let mut decoded = blocks.iter().map(|block| block.decode().unwrap());
        let bundle = Bundle::from_block(&decoded.rfind(protos::block::is_config_block).unwrap()).unwrap();
        Arc::new(Self {
            channel: bundle.channel_id().clone(),
            kept: Mutex::new((blocks.to_vec(), Some(Arc::new(bundle)))),
            pruned: Mutex::default(),
        })
    }

    pub(crate) fn blocks(&self) -> Vec<SealedBlock> {
        self.kept.lock().0.clone()
    }
}

impl Appender for MemoryLedger {
    fn channel(&self) -> &ChannelId {
        &self.channel
    }

    fn tip(&self) -> Tip {
        self.kept.lock().0.last().map_or(Tip::EMPTY, Tip::from_block)
    }

    fn bundle(&self) -> Option<Arc<Bundle>> {
        self.kept.lock().1.clone()
    }

    fn config_block(&self) -> Result<BlockNumber, WriteError> {
        let newest = self.kept.lock().0.last().unwrap().decode().unwrap();
        Ok(protos::block::last_config(&newest).unwrap())
    }

    fn block(&self, number: BlockNumber) -> Result<Option<SealedBlock>, ledger::ReadError> {
        let index = usize::try_from(number.0).unwrap();
        let is_pruned = self.pruned.lock().contains(&index);
        Ok(self.kept.lock().0.get(index).filter(|_| !is_pruned).cloned())
    }

    fn append(
        &self,
        block: SealedBlock,
        config: Option<Arc<Bundle>>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let mut kept = self.kept.lock();
        assert_eq!(block.number().0, kept.0.len() as u64, "in order, and once");
        kept.0.push(block);
        if let Some(config) = config {
            kept.1 = Some(config);
        }
        async { Ok(()) }.boxed()
    }
}

/// Limits with short delays.
pub(crate) fn limits() -> Limits {
    Limits {
        buffer_bytes: 1 << 20,
        block_bytes_max: 100 << 20,
        pull_timeout: Duration::from_millis(600),
        retry_backoff_max: Duration::from_millis(300),
        compare_interval: Duration::from_secs(1),
    }
}

/// Returns a puller that signs with `identity`.
pub(crate) fn puller(identity: SigningIdentity) -> Arc<Puller> {
    Arc::new(Puller::plain(Arc::new(identity), limits()))
}

/// Like [`puller`], but a slow source never counts as failed.
pub(crate) fn puller_without_timeout(identity: SigningIdentity) -> Arc<Puller> {
    let limits = Limits {
        pull_timeout: Duration::from_hours(1),
        ..limits()
    };
    Arc::new(Puller::plain(Arc::new(identity), limits))
}
