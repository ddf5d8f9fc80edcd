//! The client of a channel.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use bytes::Bytes;
use protos::{BlockNumber, SealedBlock, TxId};
use tokio::sync::watch;

use crate::blocks::{Blocks, FirstBlock};
use crate::broadcast::{Acknowledge, BroadcastAnswers, BroadcastGroup, BroadcastOptions, BroadcastSender};
use crate::channel::{Channel, NodeError, Rotation, StaleReads};
use crate::connection_file::ConnectionFileError;
use crate::consensus::{ChannelCache, Consensus};
use crate::envelope::{EnvelopeSigner, SignedEnvelope};
use crate::submit::{Submissions, confirmed};
use crate::{ConnectionFile, Error, Options, Orderer, Receipt, Start, Transactions};

/// The client of a channel, over any of its orderers.
///
/// Cheap to clone; clones share connections. Use it on one tokio runtime, from any number of tasks.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Arc<Channel>,
    stale_reads: StaleReads,
    submissions: Arc<Submissions>,
}

impl Client {
    /// Reads a connection file and the files that it names. Does not connect yet.
    pub fn open(connection_file: impl AsRef<Path>) -> Result<Self, Error> {
        let file = ConnectionFile::read(connection_file.as_ref())?;
        Self::new(&file, Options::default())
    }

    /// The same with other limits.
    pub fn new(file: &ConnectionFile, options: Options) -> Result<Self, Error> {
        let targets = file.targets()?;
        let channel = Arc::new(Channel {
            group: BroadcastGroup::new(targets.clone()),
            targets,
            signer: file.signer()?,
            genesis: file.genesis.as_deref().map(read_genesis).transpose()?,
            options,
            learned: ChannelCache::default(),
            acknowledged: watch::Sender::default(),
            preferred: AtomicUsize::new(0),
            last_error: std::sync::Mutex::default(),
        });
        Ok(Self {
            submissions: Arc::new(Submissions::new(channel.clone())),
            channel,
            stale_reads: StaleReads::Allowed,
        })
    }

    /// Reads only from orderers that order the channel at the moment, and waits while there is none: for those who decide by
    /// what is *not* in the blocks.
    ///
    /// By default, blocks come from such orderers too if there is one. Otherwise, for example without a majority, they come
    /// from any that has them, which may lack the newest ones ([`Blocks::may_be_stale`]).
    #[must_use]
    pub fn without_stale_reads(mut self) -> Self {
        self.stale_reads = StaleReads::Never;
        self
    }

    /// Submits a transaction, and returns its place once it is in a block. It is committed once.
    ///
    /// If the outcome of an attempt is unknown, the client looks for the envelope in the blocks, and sends it again only
    /// when the first copy cannot be committed any more. If it cannot find that out in time, the error is
    /// [`Error::Unknown`].
    ///
    /// Concurrent calls share a stream. Dropping the future does not cancel the transaction, which may still be committed.
    pub async fn submit(&self, data: impl Into<Bytes>) -> Result<Receipt, Error> {
        self.submissions.submit(data.into()).await
    }

    /// Submits a transaction, and returns once an orderer has accepted it, which is sooner. A crash of that orderer may lose
    /// it. It is sent once; if the outcome is unknown, the error is [`Error::Unknown`].
    pub async fn send(&self, data: impl Into<Bytes>) -> Result<TxId, Error> {
        self.submissions.send(data.into()).await
    }

    /// Submits a prebuilt envelope. The caller has to check whether it is committed, and to send it again if not.
    pub async fn send_envelope(&self, envelope: &SignedEnvelope) -> Result<(), Error> {
        self.submissions.send_envelope(envelope, Arc::default()).await
    }

    /// The same for a caller that may break it off: `may_be_ordered` says at any time whether an orderer may have the envelope.
    pub async fn send_envelope_noting(
        &self,
        envelope: &SignedEnvelope,
        may_be_ordered: &Arc<AtomicBool>,
    ) -> Result<(), Error> {
        let noted = Arc::clone(may_be_ordered);
        self.submissions.send_envelope(envelope, noted).await
    }

    /// How many consenters the channel has, if it is of type BFT: then each envelope should go to all orderers, over a
    /// [`BroadcastGroup`], as this client sends its own. None if not, or if no orderer tells.
    pub async fn bft_consenters(&self) -> Option<usize> {
        match self.channel.consensus().await {
            Some(Consensus::Bft { consenters }) => Some(consenters),
            Some(Consensus::CrashTolerant) | None => None,
        }
    }

    /// Opens a stream to all orderers of a BFT channel; none for a channel of another type.
    ///
    /// At level [`Committed`](Acknowledge::Committed) more members must answer than may be faulty. If the connection file lists too
    /// few for that, an envelope is acknowledged once it is in a block with the signatures of a quorum.
    pub async fn bft_broadcast(
        &self,
        options: BroadcastOptions,
    ) -> Result<Option<(BroadcastSender, BroadcastAnswers)>, Error> {
        let channel = &self.channel;
        let is_committed = options.acknowledge == Some(Acknowledge::Committed);
        let consenters = match channel.certain_consensus().await {
            Ok(Consensus::Bft { consenters }) => consenters,
            // An identity that may write but not read is refused by all orderers.
            Err(error) if is_committed && !matches!(error, NodeError::Refused { .. }) => {
                return Err(error.into());
            }
            Ok(Consensus::CrashTolerant) | Err(_) => return Ok(None),
        };
        if is_committed && !channel.group.outnumbers_faulty(consenters) {
            return confirmed::open(channel, consenters, options).await.map(Some);
        }
        Ok(Some(channel.group.open(consenters, options)))
    }

    /// The height of the channel, as one orderer reports it; on a BFT channel one that an honest orderer has reached.
    pub async fn height(&self) -> Result<u64, Error> {
        let mut trust = None;
        if let Some(consenters) = self.bft_consenters().await {
            let trust = trust.insert(self.channel.trust().await?);
            if let Some(height) = self.channel.honest_height(consenters, trust).await {
                return Ok(height);
            }
        }
        let mut rotation = Rotation::new(&self.channel, self.stale_reads);
        loop {
            let (node, best_effort) = (rotation.node(), rotation.best_effort());
            match self.channel.height(node, best_effort, trust.as_ref()).await {
                Ok(height) => return Ok(height),
                Err(error) => rotation.failed(&self.channel, error).await?,
            }
        }
    }

    /// The orderers of the connection file.
    pub fn orderers(&self) -> Vec<Orderer> {
        Orderer::all(&self.channel)
    }

    /// Makes [`send`](Self::send) and [`send_envelope`](Self::send_envelope) continue with the next orderer: for a caller
    /// whose envelopes were accepted and are in no block. No effect on a BFT channel, where all orderers get them.
    pub fn change_orderer(&self) {
        self.submissions.change_orderer();
    }

    /// Signs with the identity of the connection file.
    pub fn signer(&self) -> &EnvelopeSigner {
        &self.channel.signer
    }

    /// Follows the transactions of the channel from `start` on. Switches to another orderer when one fails or stalls, and to
    /// one that orders the channel as soon as there is one.
    pub async fn follow(&self, start: Start) -> Result<Transactions, Error> {
        Transactions::open(self.channel.clone(), start, self.stale_reads).await
    }

    /// The same with whole blocks, also config blocks, from block `first` on. The block before it must exist.
    pub async fn blocks(&self, first: u64) -> Result<Blocks, Error> {
        let first = FirstBlock::Number(BlockNumber(first));
        Blocks::open(self.channel.clone(), first, self.stale_reads).await
    }

    /// The same on a BFT channel, where no single orderer can forge these blocks; none on a channel of another type. For programs
    /// that read from one orderer, which only the other types allow them to trust.
    pub async fn bft_blocks(&self, first: u64) -> Result<Option<Blocks>, Error> {
        match self.channel.certain_consensus().await? {
            Consensus::Bft { .. } => self.blocks(first).await.map(Some),
            Consensus::CrashTolerant => Ok(None),
        }
    }
}

fn read_genesis(path: &Path) -> Result<SealedBlock, Error> {
    let bytes = std::fs::read(path).map_err(|source| ConnectionFileError::Io {
        path: path.to_owned(),
        source,
    })?;
    SealedBlock::from_bytes(bytes.into()).map_err(|error| Error::Untrusted {
        reason: format!("{} holds no block: {error}", path.display()),
    })
}
