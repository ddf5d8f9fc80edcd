//! The high-level channel client.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use protos::idempotent::Position;
use protos::{BlockNumber, SealedBlock, TxId};
use tokio::sync::{Semaphore, watch};

use crate::blocks::{Blocks, FirstBlock, Signatures};
use crate::broadcast::{Acknowledge, BroadcastAnswers, BroadcastGroup, BroadcastOptions, BroadcastSender};
use crate::channel::{Channel, NodeError, Rotation, StaleReads};
use crate::connection_file::ConnectionFileError;
use crate::consensus::Consensus;
use crate::discovery::{Discovery, read_certificates};
use crate::envelope::{EnvelopeSigner, SignedEnvelope};
use crate::submit::watch::Watch;
use crate::submit::{Prepared, Submissions, confirmed, end_height};
use crate::tls::expiry::ExpiringCertificate;
use crate::{ConnectionFile, Error, Options, Orderer, Receipt, SharedHistory, Start, Target, Transactions};

/// Concurrent proofs of one client. By default, a Fabric orderer has 100 streams of blocks for all its peers and clients.
const PROOFS_MAX: usize = 16;

/// A client for one channel, with failover between its orderers.
///
/// If the connection file has a genesis block, the client learns further orderers and their TLS CAs from the verified
/// config. It saves that config beside the genesis block, as `NAME.latest` and `NAME.verified`, and the next client
/// starts from there. It also switches to renewed certificate files once the orderers accept them.
///
/// Cheap to clone; clones share connections. Use it on one tokio runtime, from any number of tasks.
#[derive(Clone, Debug)]
pub struct Client {
    signer: EnvelopeSigner,
    stale_reads: StaleReads,
    signatures: Signatures,
    allows_whole_block_proofs: bool,
    submissions: Arc<Mutex<Arc<Submissions>>>,
    proofs: Arc<Semaphore>,
}

impl Client {
    /// Reads a connection file and the files that it names. Does not connect yet.
    pub fn open(connection_file: impl AsRef<Path>) -> Result<Self, Error> {
        let file = ConnectionFile::read(connection_file.as_ref())?;
        Self::new(&file, Options::default())
    }

    /// Creates a client from a parsed connection file, with custom limits.
    pub fn new(file: &ConnectionFile, options: Options) -> Result<Self, Error> {
        Self::sharing(file, options, &SharedHistory::default())
    }

    /// Like [`new`](Self::new), for programs that create several clients. Not part of the API.
    #[doc(hidden)]
    pub fn sharing(file: &ConnectionFile, options: Options, history: &SharedHistory) -> Result<Self, Error> {
        let certificate_files = read_certificates(file);
        let (targets, signer) = (file.targets()?, file.signer()?);
        let genesis = file.genesis.as_deref().map(read_genesis).transpose()?;
        let discovery = Arc::new(Discovery::new(file.clone(), genesis.as_ref()));
        let channel = Arc::new(Channel {
            group: BroadcastGroup::new(targets.clone()).stating_heights([signer.clone()]),
            learned: Arc::new(history.cache(file, genesis.as_ref())),
            targets,
            signer,
            genesis,
            options,
            acknowledged: watch::Sender::default(),
            preferred: AtomicUsize::new(0),
            last_error: Mutex::default(),
            discovery,
            certificate_files,
            successor: watch::Sender::default(),
        });
        Ok(Self {
            signer: channel.signer.clone(),
            submissions: Arc::new(Mutex::new(Arc::new(Submissions::new(channel)))),
            stale_reads: StaleReads::Allowed,
            signatures: Signatures::OfEachBlock,
            allows_whole_block_proofs: false,
            proofs: Arc::new(Semaphore::new(PROOFS_MAX)),
        })
    }

    /// Makes this client and its clones use only the orderers in the connection file. Call it before the first request.
    #[must_use]
    pub fn listed_orderers_only(self) -> Self {
        self.current()
            .channel
            .discovery
            .is_pinned
            .store(true, Ordering::Relaxed);
        self
    }

    pub(crate) fn current(&self) -> Arc<Submissions> {
        let mut current = self.submissions.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(next) = current.channel.replacement() {
            *current = Arc::new(Submissions::new(next));
        }
        Arc::clone(&current)
    }

    async fn discovered(&self) -> Arc<Submissions> {
        self.current().channel.discover().await;
        self.current()
    }

    pub(crate) async fn channel(&self) -> Arc<Channel> {
        Arc::clone(&self.discovered().await.channel)
    }

    /// Returns the listed and the learned orderers with their TLS settings, for use with the lower-level modules.
    pub async fn targets(&self) -> Vec<Target> {
        self.channel().await.targets.clone()
    }

    /// Returns the number of the newest config block, or `None` if it cannot be verified. Not part of the API.
    #[doc(hidden)]
    pub async fn verified_config(&self) -> Result<Option<u64>, Error> {
        Ok(self.verified_config_block().await?.map(|block| block.number().0))
    }

    /// Returns the newest config block, or `None` if it cannot be verified. Not part of the API.
    #[doc(hidden)]
    pub async fn verified_config_block(&self) -> Result<Option<SealedBlock>, Error> {
        Ok(self.channel().await.verified_config().await?)
    }

    /// Speeds up [`blocks`](Self::blocks) for a reader that neither stores data blocks nor passes them on. Their headers
    /// and data are as certain as before, but their metadata is not. Not part of the API.
    #[doc(hidden)]
    #[must_use]
    pub fn discarding_blocks(mut self) -> Self {
        self.signatures = Signatures::OfLastBlock;
        self
    }

    /// Like [`blocks`](Self::blocks), but verifies only BFT blocks. Not part of the API.
    #[doc(hidden)]
    pub async fn unverified_blocks(&self, first: u64) -> Result<Blocks, Error> {
        let first = FirstBlock::Unverified(BlockNumber(first));
        Blocks::open(self.channel().await, first, self.stale_reads, self.signatures).await
    }

    /// Lists the certificate of [`signer`](Self::signer), and the TLS certificates in use. Not part of the API.
    #[doc(hidden)]
    pub fn certificates(&self) -> Vec<ExpiringCertificate> {
        let current = self.current();
        let file = &current.channel.discovery.file;
        let mut all = Vec::from_iter(file.identity.describe(self.signer.certificate()));
        if let Some(tls) = &current.channel.targets[0].tls {
            all.extend(file.tls.iter().flat_map(|files| files.describe(tls)));
        }
        all
    }

    /// Whether the MSP folder has a different certificate than [`signer`](Self::signer). Not part of the API.
    #[doc(hidden)]
    pub fn is_signer_outdated(&self) -> bool {
        let on_disk = self.current().channel.discovery.file.identity.certificate();
        on_disk.is_some_and(|on_disk| on_disk.der() != self.signer.certificate().der())
    }

    /// Reads only from orderers that are currently ordering the channel, and waits while there are none. To draw
    /// conclusions from the *absence* of a transaction, read up to [`height`](Self::height).
    ///
    /// By default, orderers that are ordering the channel are only preferred. If there are none, for example because a
    /// majority is down, blocks are read from any orderer, which may lack the newest blocks ([`Blocks::may_be_stale`]).
    #[must_use]
    pub fn without_stale_reads(mut self) -> Self {
        self.stale_reads = StaleReads::Never;
        self
    }

    /// Accepts [proofs](Self::proof) that disclose the other transactions of their block. Fabric's orderers can provide
    /// no others.
    #[must_use]
    pub fn allow_whole_block_proofs(mut self) -> Self {
        self.allows_whole_block_proofs = true;
        self
    }

    /// Submits a transaction, and returns its position once it is in a block. The transaction is committed at most
    /// once.
    ///
    /// The orderers deduplicate, so the client resends after any failure. Fabric's do not: the client then
    /// sends one copy and searches the blocks for it. Returns [`Error::Unknown`] if the outcome is not known in time.
    ///
    /// Concurrent calls share a stream, and are ordered in any order. Dropping the future stops the sending, but a copy
    /// that was sent may still be committed. Use [`prepare`](Self::prepare) to retry after that, or after a crash.
    pub async fn submit(&self, data: impl Into<Bytes>) -> Result<Receipt, Error> {
        let data = data.into();
        let submissions = self.discovered().await;
        match submissions.submit(data.clone()).await {
            Err(Error::Refused { .. }) if Box::pin(submissions.channel.await_renewal()).await => {
                Box::pin(self.current().submit(data)).await
            }
            outcome => outcome,
        }
    }

    /// Signs a transaction that can be [saved](Prepared::to_bytes), and reads the channel's height for it. The
    /// transaction itself is not sent.
    pub async fn prepare(&self, data: impl Into<Bytes>) -> Result<Prepared, Error> {
        let data = data.into();
        Box::pin(self.discovered().await.prepare(data)).await
    }

    /// Submits a prepared transaction, and returns its only position. Safe to repeat at any time, in any process.
    ///
    /// Reads the blocks since its preparation if the orderers have forgotten them. [`Error::Refused`] means that no copy is
    /// in a block or pending. After [`Error::Unknown`], call it again. Fabric orders no prepared transaction.
    ///
    /// If the channel was restored to an earlier height, the outcome is unknown until the channel regains the height at
    /// which the transaction was prepared.
    pub async fn submit_prepared(&self, prepared: &Prepared) -> Result<Receipt, Error> {
        Box::pin(self.discovered().await.submit_prepared(prepared)).await
    }

    /// Like [`submit`](Self::submit), without the fallback: returns `None` if the orderers lack idempotent submission.
    /// Not part of the API.
    #[doc(hidden)]
    pub async fn submit_idempotent(&self, data: Bytes) -> Result<Option<Receipt>, Error> {
        self.discovered().await.submit_idempotent(data).await
    }

    /// Like `submit_idempotent`, for an envelope of this channel that was never sent. Not part of the API.
    #[doc(hidden)]
    pub async fn submit_signed(&self, envelope: Bytes) -> Result<Option<Position>, Error> {
        self.discovered().await.submit_signed(envelope).await
    }

    /// Starts to look for envelopes in new blocks. Not part of the API.
    #[doc(hidden)]
    pub async fn watch(&self) -> Result<Watch, Error> {
        Watch::open(self.channel().await).await
    }

    /// Submits a transaction, and returns at level [`Accepted`](Acknowledge::Accepted), which may be before it is in a
    /// block. It is sent only once; returns [`Error::Unknown`] if the outcome is unknown.
    pub async fn send(&self, data: impl Into<Bytes>) -> Result<TxId, Error> {
        self.discovered().await.send(data.into()).await
    }

    /// Like [`send`](Self::send), for a prebuilt envelope. Sending it again can order it twice, even if it is in no
    /// block yet. [`prepare`](Self::prepare) avoids that.
    pub async fn send_envelope(&self, envelope: &SignedEnvelope) -> Result<(), Error> {
        self.discovered().await.send_envelope(envelope, None).await
    }

    /// Like [`send_envelope`](Self::send_envelope), for callers that may cancel the call. `may_be_ordered` indicates at
    /// any time whether an orderer may have the envelope, even one that has rejected it.
    pub async fn send_envelope_noting(
        &self,
        envelope: &SignedEnvelope,
        may_be_ordered: &Arc<AtomicBool>,
    ) -> Result<(), Error> {
        let noted = Some(Arc::clone(may_be_ordered));
        self.discovered().await.send_envelope(envelope, noted).await
    }

    /// Returns the number of consenters of a BFT channel. On such a channel, each envelope should be sent to all
    /// orderers through a [`BroadcastGroup`], as this client does. Returns `None` for other channels, or if no orderer
    /// responds.
    pub async fn bft_consenters(&self) -> Option<usize> {
        match self.channel().await.consensus().await {
            Some(Consensus::Bft { consenters }) => Some(consenters),
            Some(Consensus::CrashTolerant) | None => None,
        }
    }

    /// Opens a stream to all orderers of a BFT channel. Returns `None` for other consensus types.
    ///
    /// At level [`Committed`](Acknowledge::Committed), more than f members must respond. If the connection file lists
    /// too few for that, an envelope is acknowledged once it is in a block signed by a quorum.
    pub async fn bft_broadcast(
        &self,
        options: BroadcastOptions,
    ) -> Result<Option<(BroadcastSender, BroadcastAnswers)>, Error> {
        let channel = &self.channel().await;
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

    /// Returns the number of blocks in the channel. Fails with [`Error::Unavailable`] if the orderers that respond may
    /// all lack the newest blocks.
    pub async fn height(&self) -> Result<u64, Error> {
        let mut channel = self.channel().await;
        let mut rotation = Rotation::new(&channel, StaleReads::Never);
        loop {
            // A quorum may need members that the client has only just learned.
            if let Some(next) = channel.replacement() {
                (rotation, channel) = (Rotation::new(&next, StaleReads::Never), next);
            }
            match Box::pin(end_height(&channel, rotation.node())).await {
                Ok(height) => return Ok(height),
                Err(error) => rotation.failed(&channel, error).await?,
            }
        }
    }

    /// Returns a height that the channel has reached, which may be out of date. Not part of the API.
    #[doc(hidden)]
    pub async fn available_height(&self) -> Result<u64, Error> {
        let channel = self.channel().await;
        let mut trust = None;
        if let Some(consenters) = self.bft_consenters().await {
            let trust = trust.insert(channel.trust().await?);
            if let Some(height) = channel.honest_height(consenters, trust).await {
                return Ok(height);
            }
        }
        let mut rotation = Rotation::new(&channel, self.stale_reads);
        loop {
            let (node, best_effort) = (rotation.node(), rotation.best_effort());
            match channel.height(node, best_effort, trust.as_ref()).await {
                Ok(height) => return Ok(height),
                Err(error) => rotation.failed(&channel, error).await?,
            }
        }
    }

    /// Returns the orderers that the client currently uses. Before its first request, these are the listed ones.
    pub fn orderers(&self) -> Vec<Orderer> {
        Orderer::all(&self.current().channel)
    }

    /// Switches [`send`](Self::send) and [`send_envelope`](Self::send_envelope) to the next orderer. Use this if
    /// envelopes were accepted but do not appear in a block. Has no effect on a BFT channel, where all orderers receive
    /// them.
    pub fn change_orderer(&self) {
        self.current().change_orderer();
    }

    /// Returns the signer for the connection file's identity, as loaded when the client was created.
    pub fn signer(&self) -> &EnvelopeSigner {
        &self.signer
    }

    /// Follows the channel's transactions, beginning at `start`. Switches to another orderer when the current orderer
    /// fails or stalls. If the current orderer is not ordering the channel, switches to an active orderer as soon as
    /// one is available.
    pub async fn follow(&self, start: Start) -> Result<Transactions, Error> {
        Transactions::open(self.channel().await, start, self.stale_reads).await
    }

    /// Like [`follow`](Self::follow), but yields whole blocks, including config blocks, starting at block `first`. The
    /// preceding block must exist.
    pub async fn blocks(&self, first: u64) -> Result<Blocks, Error> {
        let first = FirstBlock::Number(BlockNumber(first));
        Blocks::open(self.channel().await, first, self.stale_reads, self.signatures).await
    }

    /// Fetches a proof of the transaction at a position, which anyone can [verify](crate::proof::verify) offline. Fails with
    /// [`Error::WholeBlock`] if it would disclose other transactions.
    ///
    /// Tries each orderer once. On a BFT channel, more than f members must respond.
    pub async fn proof(&self, block: u64, index: usize) -> Result<crate::proof::Proof, Error> {
        self.proof_from_config(0, block, index).await
    }

    /// Like [`proof`](Self::proof), but starts at the config block with the number `config`, which the verifier must
    /// trust instead of the genesis block. The signer of an earlier transaction must be valid in that config.
    pub async fn proof_from_config(
        &self,
        config: u64,
        block: u64,
        index: usize,
    ) -> Result<crate::proof::Proof, Error> {
        let _permit = self.proofs.acquire().await;
        let start = match config {
            0 => None,
            _ => Some(Box::pin(crate::proof::config_block(self, config)).await?),
        };
        let proof = Box::pin(self.channel().await.proof(start.as_ref(), block, index)).await?;
        if proof.proven.discloses_block && !self.allows_whole_block_proofs {
            return Err(Error::WholeBlock { block });
        }
        Ok(proof)
    }

    /// Like [`blocks`](Self::blocks) on a BFT channel, where no single orderer can forge the result; returns `None` for
    /// other consensus types. Intended for programs that otherwise read from a single orderer, which cannot be trusted
    /// under BFT.
    pub async fn bft_blocks(&self, first: u64) -> Result<Option<Blocks>, Error> {
        match self.channel().await.certain_consensus().await? {
            Consensus::Bft { .. } => self.blocks(first).await.map(Some),
            Consensus::CrashTolerant => Ok(None),
        }
    }
}

fn read_genesis(path: &Path) -> Result<SealedBlock, Error> {
    let bytes = input::file::read(path).map_err(|source| ConnectionFileError::Io {
        path: path.to_owned(),
        source,
    })?;
    let explanation = protos::wrong_file::explain(&bytes);
    SealedBlock::from_bytes(bytes.into()).map_err(|error| Error::Untrusted {
        reason: format!(
            "{} is not a valid block file: {}",
            path.display(),
            explanation.unwrap_or(&error.to_string())
        ),
    })
}
