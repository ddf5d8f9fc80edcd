//! Measures how fast a node delivers an existing chain.

use std::fmt;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use protos::{BlockNumber, SealedBlock};
use serde::Serialize;

use crate::Progress;
use crate::report::per_second;
use sdk::connection::{ConnectError, Connection, Target};
use sdk::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use sdk::verify::{ChainVerifier, VerifyError};

/// Settings for a read measurement.
#[derive(Clone, Debug)]
pub struct ReadSpec {
    /// The orderer.
    pub target: Target,
    /// Signs the requests, and names the channel.
    pub signer: EnvelopeSigner,
    /// Whether to verify links, data hashes and signatures.
    pub verify: bool,
    /// The expected block 0 for verification. Without it, the node's block is trusted.
    pub genesis: Option<SealedBlock>,
}

/// Error reading a chain.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The node cannot be reached.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The node failed to deliver blocks.
    #[error("cannot read channel {channel}: {source}")]
    Deliver {
        /// Name of the channel.
        channel: String,
        /// The Deliver error.
        source: DeliverError,
    },
    /// A block is invalid.
    #[error("block {number} of channel {channel} failed verification: {source}")]
    Verify {
        /// Name of the channel.
        channel: String,
        /// Number of the block.
        number: BlockNumber,
        /// The verification error.
        source: VerifyError,
    },
    /// Block 0 differs from the expected one.
    #[error("block 0 of channel {channel} is not the expected genesis block")]
    OtherGenesis {
        /// Name of the channel.
        channel: String,
    },
}

/// The result of a measurement. Serialized as one JSON object.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ReadReport {
    /// Whether everything was read. False if interrupted.
    pub ok: bool,
    /// The channels.
    pub channels: Vec<String>,
    /// Whether links, data hashes and signatures were verified.
    pub verified: bool,
    /// Number of blocks.
    pub blocks: u64,
    /// Number of envelopes.
    pub envelopes: u64,
    /// Size in bytes.
    pub bytes: u64,
    /// Seconds from the request to the last block.
    pub seconds: f64,
    /// Blocks per second.
    pub blocks_per_second: f64,
    /// Envelopes per second.
    pub envelopes_per_second: f64,
    /// Millions of bytes per second.
    pub megabytes_per_second: f64,
}

/// A chain to read.
#[derive(Debug)]
pub struct Chain {
    spec: ReadSpec,
    connection: Connection,
    newest: BlockNumber,
}

impl Chain {
    /// Connects, and asks for the newest block.
    pub async fn open(spec: ReadSpec) -> Result<Self, ReadError> {
        let connection = spec.target.connect().await?;
        let seek = Seek {
            best_effort: true,
            ..Seek::one(Position::Newest)
        };
        let mut stream = DeliverStream::new(&connection, spec.signer.clone(), seek, Resume::default());
        let newest = stream.next().await.map_err(|error| deliver_error(&spec, error))?;
        let newest = newest.map_or(BlockNumber::GENESIS, |block| block.number());
        Ok(Self {
            spec,
            connection,
            newest,
        })
    }

    /// Number of blocks.
    pub fn blocks(&self) -> u64 {
        self.newest.0.saturating_add(1)
    }

    /// Reads up to the block that was the newest at [`open`](Self::open), and counts blocks in `progress`.
    pub async fn read(&self, progress: &Progress) -> Result<ReadReport, ReadError> {
        self.read_blocks(progress).await
    }

    fn read_blocks<'a>(&'a self, progress: &'a Progress) -> BoxFuture<'a, Result<ReadReport, ReadError>> {
        Box::pin(async move {
            let seek = Seek {
                best_effort: true,
                ..Seek::range(Position::Oldest, Position::Number(self.newest))
            };
            let signer = self.spec.signer.clone();
            let mut stream = DeliverStream::new(&self.connection, signer, seek, Resume::default());
            let mut check = Check::default();
            let mut count = Count::default();
            let started_at = Instant::now();
            loop {
                let next = tokio::select! {
                    biased;
                    () = progress.stopped() => break,
                    next = stream.next() => next,
                };
                let Some(block) = next.map_err(|source| deliver_error(&self.spec, source))? else {
                    break;
                };
                check.next(&self.spec, &block)?;
                count.add(&block);
                progress.delivered.fetch_add(1, Ordering::Relaxed);
            }
            Ok(self.report(&count, started_at.elapsed()))
        })
    }

    fn report(&self, count: &Count, time: Duration) -> ReadReport {
        let report = ReadReport {
            ok: count.blocks == self.blocks(),
            channels: vec![self.spec.signer.channel().to_string()],
            verified: self.spec.verify,
            blocks: count.blocks,
            envelopes: count.envelopes,
            bytes: count.bytes,
            ..ReadReport::default()
        };
        report.in_time(time)
    }
}

fn deliver_error(spec: &ReadSpec, source: DeliverError) -> ReadError {
    let channel = spec.signer.channel().to_string();
    ReadError::Deliver { channel, source }
}

#[derive(Default)]
struct Count {
    blocks: u64,
    envelopes: u64,
    bytes: u64,
}

impl Count {
    fn add(&mut self, block: &SealedBlock) {
        let data = block.decode().ok().and_then(|block| block.data);
        self.blocks += 1;
        self.envelopes += data.map_or(0, |data| data.data.len()) as u64;
        self.bytes += block.bytes().len() as u64;
    }
}

/// Verifies a chain, starting from block 0.
#[derive(Default)]
struct Check(Option<ChainVerifier>);

impl Check {
    fn next(&mut self, spec: &ReadSpec, block: &SealedBlock) -> Result<(), ReadError> {
        if !spec.verify {
            return Ok(());
        }
        let channel = || spec.signer.channel().to_string();
        let checked = if let Some(verifier) = &mut self.0 {
            verifier.check(block)
        } else {
            let expected = spec.genesis.as_ref();
            if expected.is_some_and(|genesis| genesis.hash() != block.hash()) {
                return Err(ReadError::OtherGenesis { channel: channel() });
            }
            ChainVerifier::from_genesis(block).map(|verifier| self.0 = Some(verifier))
        };
        checked.map_err(|source| ReadError::Verify {
            channel: channel(),
            number: block.number(),
            source,
        })
    }
}

impl ReadReport {
    /// Merges a later measurement into this one.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.ok &= other.ok;
        self.channels.extend(other.channels);
        self.blocks += other.blocks;
        self.envelopes += other.envelopes;
        self.bytes += other.bytes;
        let time = Duration::from_secs_f64(self.seconds + other.seconds);
        self.in_time(time)
    }

    fn in_time(self, time: Duration) -> Self {
        Self {
            seconds: time.as_secs_f64(),
            blocks_per_second: per_second(self.blocks, time),
            envelopes_per_second: per_second(self.envelopes, time),
            megabytes_per_second: per_second(self.bytes, time) / 1e6,
            ..self
        }
    }
}

impl fmt::Display for ReadReport {
    /// Formats the report as human-readable text.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let how = if self.verified { "verified" } else { "not verified" };
        let end = if self.ok { "" } else { ", then interrupted" };
        writeln!(
            f,
            "read            {} blocks of {} in {:.2} s, {how}{end}",
            self.blocks,
            self.channels.join(", "),
            self.seconds
        )?;
        write!(
            f,
            "throughput      {:.0} blocks/s, {:.0} envelopes/s, {:.1} MB/s",
            self.blocks_per_second, self.envelopes_per_second, self.megabytes_per_second
        )
    }
}
