//! One channel with writers and readers that use the SDK's [`Client`], and the checks of their history.

use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use client::genesis::ConsensusKind;
use configtx::Bundle;
use prost::Message as _;
use protos::block::data_hash;
use protos::envelope::Opened;
use protos::wire::common;
use protos::wire::msp::SerializedIdentity;
use protos::{ChannelId, SealedBlock};
use rand::RngExt as _;
use rand::rngs::StdRng;
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use sdk::verify::ChainVerifier;
use sdk::{Client, ConnectionFile, Options};
use tests::fixture::cluster::Cluster;
use tests::fixture::recorder::{Recorder, push};
use tests::history::{Block, EnvelopeId, Outcome, Read, Write};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::faulty::MSP_ID;
use crate::nodes::{Checked, Nodes, TIMEOUT};

/// Time after which a reader starts again with a new client.
const READ_INTERVAL: Duration = Duration::from_millis(500);
const READ_BLOCKS: usize = 3;
/// The bytes by which the encoding and the metadata of a block may exceed `AbsoluteMaxBytes`.
const BLOCK_OVERHEAD_BYTES: usize = 128 << 10;
const VIOLATIONS_SHOWN: usize = 10;

/// A group of concurrent writers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Writers {
    pub(crate) count: usize,
    /// Size of each envelope's data.
    pub(crate) bytes: usize,
    /// Number of envelopes that each writer submits in sequence.
    pub(crate) envelopes: usize,
}

pub(crate) struct Workload {
    pub(crate) channel: ChannelId,
    pub(crate) genesis: common::Block,
    /// The nodes, in the order of their consenter IDs.
    pub(crate) members: Vec<usize>,
    file: ConnectionFile,
    log: Arc<Log>,
    tasks: JoinSet<()>,
}

struct Log {
    recorder: Arc<Recorder>,
    /// Each committed envelope, with the block that its receipt names.
    receipts: Mutex<Vec<(EnvelopeId, u64)>>,
}

impl Workload {
    /// Creates a channel's genesis block, without joining any node.
    pub(crate) fn new(cluster: &Cluster, consensus: ConsensusKind, name: &str, members: &[usize]) -> Self {
        let genesis = cluster.first_block_with(consensus, name, members);
        let path = cluster.folder().join(format!("{name}.block"));
        std::fs::write(&path, genesis.encode_to_vec()).expect("a genesis block");
        let file = ConnectionFile::read(&cluster.connection_file_of(name, &cluster.all()));
        let mut file = file.expect("a connection file");
        (file.channel, file.genesis) = (name.to_owned(), Some(path));
        Self {
            channel: ChannelId::parse(name).expect("a channel name"),
            genesis,
            members: members.to_vec(),
            file,
            log: Arc::new(Log {
                recorder: Recorder::new(),
                receipts: Mutex::default(),
            }),
            tasks: JoinSet::new(),
        }
    }

    pub(crate) fn consenter_id(&self, node: usize) -> u64 {
        self.members
            .iter()
            .position(|member| *member == node)
            .expect("a member") as u64
            + 1
    }

    pub(crate) async fn join(&self, nodes: &Nodes) {
        for node in &nodes.running {
            nodes.cluster.join_with(*node, &self.genesis).await;
        }
    }

    /// Starts writers that share a new client, which tries `node` first.
    pub(crate) fn write(&mut self, node: usize, writers: Writers) {
        let client = connect(&self.file, node);
        for _ in 0..writers.count {
            let (log, client) = (self.log.clone(), client.clone());
            self.tasks.spawn(async move {
                for _ in 0..writers.envelopes {
                    log.write(&client, node, writers.bytes).await;
                }
            });
        }
    }

    /// Starts a reader of random ranges. Each range has a new client, which tries `node` first.
    pub(crate) fn read(&mut self, node: usize, mut rng: StdRng) {
        let (log, file) = (self.log.clone(), self.file.clone());
        self.tasks.spawn(async move {
            loop {
                let newest = log.receipts().last().map_or(0, |(_, block)| *block);
                let read = log.read(connect(&file, node), node, rng.random_range(0..=newest));
                let _ = tokio::join!(timeout(4 * READ_INTERVAL, read), sleep(READ_INTERVAL));
            }
        });
    }

    pub(crate) fn committed(&self) -> usize {
        self.log.receipts().len()
    }

    pub(crate) async fn until_committed(&self, nodes: &Nodes, total: usize) -> Checked {
        let goal = format!("{total} commits on {}", self.channel);
        nodes.until(&goal, async || self.committed() >= total).await
    }

    /// Returns the leader according to `node`.
    pub(crate) async fn leader(&self, nodes: &Nodes, node: usize) -> Option<usize> {
        let id = nodes
            .cluster
            .info_of(node, &self.channel)
            .await?
            .consensus?
            .leader;
        self.members
            .get(usize::try_from(id).ok()?.checked_sub(1)?)
            .copied()
    }

    /// Stops the clients, and checks that all running nodes have one valid chain that matches the history.
    pub(crate) async fn check(&mut self, nodes: &Nodes) -> Checked {
        self.tasks.abort_all();
        while let Some(ended) = self.tasks.join_next().await {
            if let Some(error) = ended.err().filter(tokio::task::JoinError::is_panic) {
                return Err(format!("a client of {} failed: {error}", self.channel));
            }
        }
        let mut longest = Vec::new();
        for &node in &nodes.running {
            self.until_caught_up(nodes, node).await?;
            let read = timeout(TIMEOUT, self.read_chain(&nodes.cluster, node)).await;
            let chain = read.unwrap_or_else(|elapsed| Err(elapsed.into()));
            let chain =
                chain.map_err(|error| format!("chain of {} on node {node}: {error}", self.channel))?;
            let now = self.log.recorder.now();
            let blocks = chain.iter().map(|block| (now, block.clone())).collect();
            self.log.recorder.history().reads.push(Read {
                node,
                start: 0,
                blocks,
            });
            longest = std::cmp::max_by_key(longest, chain, Vec::len);
        }
        self.log
            .check(&longest)
            .map_err(|error| format!("{}: {error}", self.channel))
    }

    async fn until_caught_up(&self, nodes: &Nodes, node: usize) -> Checked {
        let height = async |node| {
            nodes
                .cluster
                .info_of(node, &self.channel)
                .await
                .map(|info| info.height)
        };
        let mut highest = None;
        for other in &nodes.running {
            highest = highest.max(height(*other).await);
        }
        let goal = format!("node {node} to catch up on {}", self.channel);
        nodes.until(&goal, async || height(node).await >= highest).await
    }

    async fn read_chain(&self, cluster: &Cluster, node: usize) -> Result<Vec<Block>, Box<dyn Error>> {
        let seek = Seek {
            best_effort: true,
            ..Seek::range(Position::Oldest, Position::Newest)
        };
        let (connection, signer) = (cluster.connect(node).await?, cluster.signer_of(&self.channel));
        let mut stream = DeliverStream::new(&connection, signer, seek, Resume::NEVER);
        let mut verifier = ChainVerifier::from_genesis(&SealedBlock::seal(&self.genesis)?)?;
        let config = Bundle::from_block(&self.genesis)?;
        let bytes_max = config.orderer().batch_size.absolute_max_bytes as usize + BLOCK_OVERHEAD_BYTES;
        let mut chain = Vec::new();
        while let Some(block) = stream.next().await? {
            let (number, bytes) = (block.number(), block.bytes().len());
            if bytes > bytes_max {
                return Err(format!("block {number} has {bytes} bytes; the limit is {bytes_max}").into());
            }
            if !chain.is_empty() {
                verifier.check(&block)?;
            }
            chain.push(summarize(&block));
        }
        Ok(chain)
    }
}

impl Log {
    fn receipts(&self) -> MutexGuard<'_, Vec<(EnvelopeId, u64)>> {
        self.receipts.lock().expect("the receipts")
    }

    async fn write(&self, client: &Client, node: usize, bytes: usize) {
        let mut data = vec![0x5a; bytes];
        data[..16].copy_from_slice(&rand::random::<u128>().to_le_bytes());
        let envelope = data_hash([&data[..]]);
        let write = Write {
            envelope,
            node,
            sent: self.recorder.now(),
            outcome: Outcome::Unknown,
        };
        let index = push(&mut self.recorder.history().writes, write);
        let outcome = match client.submit(data).await {
            Ok(receipt) => {
                self.receipts().push((envelope, receipt.block));
                Outcome::Committed(self.recorder.now())
            }
            Err(sdk::Error::Refused { .. } | sdk::Error::Unavailable { .. }) => Outcome::Rejected,
            Err(_) => Outcome::Unknown,
        };
        self.recorder.history().writes[index].outcome = outcome;
    }

    async fn read(&self, client: Client, node: usize, start: u64) -> Option<()> {
        let mut blocks = client.blocks(start).await.ok()?;
        let read = Read {
            node,
            start,
            blocks: Vec::new(),
        };
        let index = push(&mut self.recorder.history().reads, read);
        for _ in 0..READ_BLOCKS {
            let block = summarize(&blocks.next().await.ok()??);
            let now = self.recorder.now();
            self.recorder.history().reads[index].blocks.push((now, block));
        }
        Some(())
    }

    fn check(&self, chain: &[Block]) -> Checked {
        let violations = self.recorder.history().check(chain);
        if !violations.is_empty() {
            let first = &violations[..violations.len().min(VIOLATIONS_SHOWN)];
            return Err(format!("{} violations: {first:?}", violations.len()));
        }
        for (envelope, number) in self.receipts().iter() {
            let block = usize::try_from(*number).ok().and_then(|index| chain.get(index));
            if !block.is_some_and(|block| block.envelopes.contains(envelope)) {
                return Err(format!(
                    "a receipt names block {number}, which lacks its envelope"
                ));
            }
        }
        Ok(())
    }
}

fn connect(file: &ConnectionFile, first: usize) -> Client {
    let mut file = file.clone();
    file.orderers.rotate_left(first);
    Client::new(&file, Options::default()).expect("a client")
}

fn summarize(sealed: &SealedBlock) -> Block {
    let block = sealed.decode().expect("a delivered block should decode");
    let data = block.data.filter(|_| sealed.number().0 > 0).unwrap_or_default();
    Block {
        number: sealed.number().0,
        hash: *sealed.hash(),
        envelopes: data.data.iter().filter_map(identify).collect(),
    }
}

/// Identifies an envelope by its data, because the SDK does not expose the envelope. Returns `None` for an envelope of
/// a member, since members may write to the channel.
fn identify(entry: &Bytes) -> Option<EnvelopeId> {
    let Ok(opened) = Opened::open(entry.clone()) else {
        return Some(data_hash([&entry[..]]));
    };
    let creator = opened
        .signature_header()
        .and_then(|header| SerializedIdentity::decode(header.creator));
    let is_from_member = creator.is_ok_and(|creator| creator.mspid == MSP_ID);
    (!is_from_member).then(|| data_hash([&opened.data[..]]))
}
