//! A light load from an application that uses the SDK, and the check of everything that a channel's clients observed.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protos::block::{data_hash, is_config_block};
use protos::envelope::Opened;
use protos::{BlockNumber, SealedBlock};
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use sdk::verify::ChainVerifier;
use sdk::{Client, ConnectionFile, Options};
use tests::fixture::recorder::{Recorder, push};
use tests::history::{Block, Outcome, Read, Violation, Write};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::network::Network;

const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_mins(1);
/// The history checker needs a node only for healthy periods. The clients choose their nodes themselves.
const ANY_NODE: usize = 0;

/// A writer and a reader, which stop when this value is dropped.
pub(crate) struct Load(JoinSet<()>);

/// One envelope in a channel's history. Its outcome is unknown until it is recorded.
pub(crate) struct Submission {
    pub(crate) data: String,
    recorder: Arc<Recorder>,
    index: usize,
}

impl Submission {
    pub(crate) fn begin(recorder: &Arc<Recorder>) -> Self {
        // One empty action, which Fabric's peers need, and the digits in field 2.
        let data = format!("\n\x04\x12\x02\x12\0\x12\x20{:032x}", rand::random::<u128>());
        let write = Write {
            envelope: data_hash([data.as_bytes()]),
            node: ANY_NODE,
            sent: recorder.now(),
            outcome: Outcome::Unknown,
        };
        Self {
            data,
            index: push(&mut recorder.history().writes, write),
            recorder: recorder.clone(),
        }
    }

    pub(crate) fn commit(self) {
        let now = self.recorder.now();
        self.end(Outcome::Committed(now));
    }

    pub(crate) fn end(self, outcome: Outcome) {
        self.recorder.history().writes[self.index].outcome = outcome;
    }
}

impl Network {
    pub(crate) fn start_load(&mut self, channel: usize) {
        let channel = &mut self.channels[channel];
        let application = Application {
            connection: self.sites[0].directory.join("connection.json"),
            channel: channel.name.clone(),
            recorder: channel.recorder.clone(),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn_on(application.clone().write(), self.runtime.handle());
        tasks.spawn_on(application.read(), self.runtime.handle());
        channel.load = Some(Load(tasks));
    }

    pub(crate) fn check_histories(&mut self) {
        for channel in self.loaded_channels() {
            self.check_history(channel);
        }
    }

    /// Ends the channel's load, and checks its history against the verified chain of every node.
    pub(crate) fn check_history(&mut self, channel: usize) {
        let Load(mut tasks) = self.channels[channel].load.take().expect("a load");
        // The tasks never return, so one that has ended has panicked.
        assert!(tasks.try_join_next().is_none(), "a client has panicked");
        self.runtime.block_on(tasks.shutdown());
        let name = self.channels[channel].name.clone();
        let recorder = self.channels[channel].recorder.clone();
        let mut longest = Vec::new();
        for node in 0..self.nodes.len() {
            let chain = self.until(|network| network.chain_of(node, &name));
            let now = recorder.now();
            let blocks = chain.iter().map(|block| (now, block.clone())).collect();
            recorder.history().reads.push(Read {
                node,
                start: 0,
                blocks,
            });
            longest = std::cmp::max_by_key(longest, chain, Vec::len);
        }
        let mut violations = recorder.history().check(&longest);
        violations.retain(|violation| !self.is_repeated_by_fabric(violation));
        assert!(
            violations.is_empty(),
            "the history of {name} is wrong: {violations:?}"
        );
    }

    /// A Fabric member keeps the envelopes of a block that it commits during a view change, and orders them again
    /// (`docs/spec/bft.md`, "Late copies"). Only Fabric logs this line.
    fn is_repeated_by_fabric(&self, violation: &Violation) -> bool {
        let Violation::Duplicate { first, .. } = violation else {
            return false;
        };
        let line = format!("with latest sequence {first} has committed a decision");
        let mut nodes = self.nodes.iter().chain(&self.retired);
        nodes.any(|node| node.process.stderr().contains(&line))
    }

    fn chain_of(&self, node: usize, channel: &str) -> Result<Vec<Block>, String> {
        let node = &self.nodes[node];
        let mut file = self.sites[node.site].connection_file().for_channel(channel);
        file.orderers.retain(|listed| listed.address == node.address);
        let read = self
            .runtime
            .block_on(async { timeout(READ_TIMEOUT, read_chain(&file)).await? });
        read.map_err(|error| format!("cannot read {channel} from {}: {error}", node.address))
    }
}

async fn read_chain(file: &ConnectionFile) -> Result<Vec<Block>, Box<dyn Error>> {
    let connection = file.targets()?[0].connect().await?;
    let seek = Seek::range(Position::Oldest, Position::Newest);
    let mut stream = DeliverStream::new(&connection, file.signer()?, seek, Resume::NEVER);
    let genesis = stream.next().await?.ok_or("no genesis block")?;
    let mut verifier = ChainVerifier::from_genesis(&genesis)?;
    let mut chain = vec![summarize(&genesis)];
    while let Some(block) = stream.next().await? {
        verifier.check(&block)?;
        chain.push(summarize(&block));
    }
    Ok(chain)
}

/// Keeps its clients through all procedures, and starts a new one only after an error.
#[derive(Clone)]
struct Application {
    connection: PathBuf,
    channel: String,
    recorder: Arc<Recorder>,
}

impl Application {
    /// Waits while a command is replacing the files.
    async fn connect(&self) -> Client {
        loop {
            sleep(WRITE_INTERVAL).await;
            if let Ok(file) = ConnectionFile::read(&self.connection)
                && let Ok(client) = Client::new(&file.for_channel(&self.channel), Options::default())
            {
                return client;
            }
        }
    }

    async fn write(self) {
        let mut client = self.connect().await;
        loop {
            let submission = Submission::begin(&self.recorder);
            match client.submit(submission.data.clone()).await {
                Ok(_) => submission.commit(),
                Err(error) => {
                    if matches!(error, sdk::Error::Refused { .. } | sdk::Error::Unavailable { .. }) {
                        submission.end(Outcome::Rejected);
                    }
                    client = self.connect().await;
                }
            }
            sleep(WRITE_INTERVAL).await;
        }
    }

    async fn read(self) {
        let mut start = 0;
        loop {
            let Ok(mut blocks) = self.connect().await.blocks(start).await else {
                continue;
            };
            let read = Read {
                node: ANY_NODE,
                start,
                blocks: Vec::new(),
            };
            let index = push(&mut self.recorder.history().reads, read);
            while let Ok(Some(block)) = blocks.next().await {
                let received = (self.recorder.now(), summarize(&block));
                self.recorder.history().reads[index].blocks.push(received);
                start += 1;
            }
        }
    }
}

/// Identifies each envelope by its data, because the clients do not expose the envelope.
fn summarize(sealed: &SealedBlock) -> Block {
    let block = sealed.decode().expect("a delivered block should decode");
    let is_config = sealed.number() == BlockNumber::GENESIS || is_config_block(&block);
    let data = block.data.filter(|_| !is_config).unwrap_or_default();
    let identify = |entry: Bytes| data_hash([&Opened::open(entry).expect("an envelope").data[..]]);
    Block {
        number: sealed.number().0,
        hash: *sealed.hash(),
        envelopes: data.data.into_iter().map(identify).collect(),
    }
}
