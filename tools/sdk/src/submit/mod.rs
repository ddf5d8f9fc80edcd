//! Submits envelopes, each at most once.
//!
//! ```text
//! submit ──> idempotent: copies to any orderer, until the responses name a position
//!               ├──> search: the blocks that the orderers have forgotten ──> the receipt, or copies with a newer height
//!               │ no copy can be in a block, and the orderers lack that guarantee
//!               ├──> Link: one plain copy ──> not accepted: the next orderer
//!               └──> Watch: all new blocks ──> found: the receipt; otherwise the outcome is unknown
//! ```

pub(crate) mod attempt;
pub(crate) mod confirmed;
mod copies;
pub(crate) mod idempotent;
pub(crate) mod link;
pub(crate) mod prepared;
mod search;
pub(crate) mod watch;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use protos::envelope::Opened;
use protos::idempotent::Position;
use protos::status::{NOT_IDEMPOTENT, ONLY_TRANSACTIONS};
use protos::wire::common::HeaderType;
use protos::{Height, TxId};
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

use crate::Error;
use crate::broadcast::{Acknowledge, NONE_ACCEPTED, status_name};
use crate::channel::Channel;
use crate::envelope::{Nonce, SignedEnvelope};
use crate::nonce;
use idempotent::{BFT_CONSENTERS_MIN, IdempotentSubmissions};
use link::{Links, SendOutcome};
pub use prepared::Prepared;
pub(crate) use search::end_height;
use watch::Watch;

/// Delay before sending an unaccepted envelope to the next orderer.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The final position of a submission in the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The transaction id.
    pub tx_id: TxId,
    /// Number of the block.
    pub block: u64,
    /// Zero-based index of the transaction in its block.
    pub index: usize,
}

impl Receipt {
    fn new(tx_id: TxId, position: Position) -> Self {
        Self {
            tx_id,
            block: position.block.0,
            index: position.index as usize,
        }
    }
}

/// The streams and the block watcher that submissions share.
#[derive(Debug)]
pub(crate) struct Submissions {
    pub(crate) channel: Arc<Channel>,
    /// Created on first use, because its tasks need a runtime.
    idempotent: OnceLock<IdempotentSubmissions>,
    committed: Links,
    accepted: Links,
    /// Starts with the first plain submission that needs a receipt.
    watch: OnceCell<Watch>,
}

/// Unsigned data that can be signed with whichever header type the channel orders. The transaction id stays the same.
struct Draft {
    data: Bytes,
    /// Chosen with the first signature, so that its height is recent.
    nonce: OnceLock<Nonce>,
    now: SystemTime,
}

impl Draft {
    fn new(data: Bytes) -> Result<Self, Error> {
        prepared::check_not_saved(&data)?;
        Ok(Self {
            data,
            nonce: OnceLock::new(),
            now: SystemTime::now(),
        })
    }

    fn nonce(&self, reached: Option<Height>) -> Nonce {
        *self.nonce.get_or_init(|| nonce::new(reached))
    }

    fn tx_id(&self, channel: &Channel) -> TxId {
        TxId::compute(&self.nonce(None), channel.signer.creator())
    }

    /// `reached` is a height that the channel has reached. Only the first signature uses it.
    fn sign(
        &self,
        channel: &Channel,
        kind: HeaderType,
        reached: Option<Height>,
    ) -> Result<SignedEnvelope, Error> {
        Ok(channel
            .signer
            .try_sign(kind, self.data.clone(), self.nonce(reached), self.now)?)
    }

    /// Signs the first copy for a plain stream.
    async fn sign_plain(&self, channel: &Channel) -> Result<SignedEnvelope, Error> {
        let kind = channel.data_type();
        let consenters = match (kind, channel.known_config()) {
            (HeaderType::Message, _) => 1,
            (_, Some(config)) => config.bundle.orderer().consenters.len(),
            (_, None) => channel.targets.len().max(BFT_CONSENTERS_MIN),
        };
        self.sign(channel, kind, channel.group.reached_height(consenters).await)
    }
}

/// The state of a submission, used to build the error on timeout.
#[derive(Default)]
struct Progress {
    may_be_ordered: Arc<AtomicBool>,
    /// Whether the envelope was sent again without proof that the previous copy is in no block.
    has_earlier_copy: bool,
    /// Whether an envelope still counts as sent after a rejection, because a faulty orderer can order it later.
    distrusts_rejections: bool,
    reason: Option<String>,
}

impl Progress {
    /// Records that the newest copy will not be ordered.
    fn not_taken(&self) {
        if !self.distrusts_rejections {
            self.may_be_ordered
                .store(self.has_earlier_copy, Ordering::Relaxed);
        }
    }
}

/// The outcome of an envelope that an orderer may have accepted.
enum Outcome {
    Success,
    /// The envelope may be committed at any time.
    MayBeCommitted,
    /// The envelope may be committed soon, or never.
    Lost,
}

impl Submissions {
    pub(crate) fn new(channel: Arc<Channel>) -> Self {
        Self {
            committed: Links::new(channel.clone(), Acknowledge::Committed),
            accepted: Links::new(channel.clone(), Acknowledge::Accepted),
            channel,
            idempotent: OnceLock::new(),
            watch: OnceCell::new(),
        }
    }

    /// Returns once the transaction is in a block.
    pub(crate) async fn submit(&self, data: Bytes) -> Result<Receipt, Error> {
        let draft = Draft::new(data)?;
        match self.submit_draft(&draft).await? {
            Some(receipt) => Ok(receipt),
            None => Box::pin(self.submit_plain(&draft)).await,
        }
    }

    /// Returns `None` if the orderers lack idempotent submission.
    pub(crate) async fn submit_idempotent(&self, data: Bytes) -> Result<Option<Receipt>, Error> {
        self.submit_draft(&Draft::new(data)?).await
    }

    async fn submit_draft(&self, draft: &Draft) -> Result<Option<Receipt>, Error> {
        let tx_id = || draft.tx_id(&self.channel);
        let sign = |kind, reached| Ok(draft.sign(&self.channel, kind, reached)?.bytes);
        let position = self.idempotent().submit(None, tx_id, sign).await?;
        Ok(position.map(|position| Receipt::new(tx_id(), position)))
    }

    /// Submits an envelope of which no other copy exists. Returns `None` if the orderers lack idempotent submission.
    pub(crate) async fn submit_signed(&self, envelope: Bytes) -> Result<Option<Position>, Error> {
        let tx_id = || {
            let header = Opened::open(envelope.clone())
                .ok()
                .and_then(|opened| opened.signature_header().ok())
                .unwrap_or_default();
            TxId::compute(&header.nonce, &header.creator)
        };
        self.idempotent()
            .submit(None, tx_id, |_, _| Ok(envelope.clone()))
            .await
    }

    fn idempotent(&self) -> &IdempotentSubmissions {
        self.idempotent
            .get_or_init(|| IdempotentSubmissions::new(self.channel.clone()))
    }

    pub(crate) async fn prepare(&self, data: Bytes) -> Result<Prepared, Error> {
        let draft = Draft::new(data)?;
        let empty = Draft::new(Bytes::new())?;
        let probe = |kind, _| Ok(empty.sign(&self.channel, kind, None)?.bytes);
        let (height, kind) = self.idempotent().height_and_type(probe).await?;
        Prepared::new(draft.sign(&self.channel, kind, Some(height))?.bytes, height)
    }

    pub(crate) async fn submit_prepared(&self, prepared: &Prepared) -> Result<Receipt, Error> {
        let signer = &self.channel.signer;
        prepared.check_channel(signer)?;
        let tx_id = prepared.tx_id();
        let unknown = |reason| Error::Unknown { tx_id, reason };
        let position = if prepared.has_plain_copy {
            let found = self.find_plain_copy(prepared.clone()).await;
            found.map_err(|error| unknown(error.to_string()))?
        } else {
            let sign = |kind, _| prepared.envelope_for(kind, signer);
            self.idempotent()
                .submit(Some(prepared.height), || tx_id, sign)
                .await?
        };
        let pending = || {
            unknown(format!(
                "it is in no block yet, and was not resent, because {NOT_IDEMPOTENT}"
            ))
        };
        position
            .map(|position| Receipt::new(tx_id, position))
            .ok_or_else(pending)
    }

    async fn find_plain_copy(&self, mut prepared: Prepared) -> Result<Option<Position>, Error> {
        let faulty = configtx::bft::faulty_max(self.channel.distinct_nodes().count());
        let end = search::reached_height(&self.channel, faulty);
        let searches = &self.idempotent().searches;
        searches
            .find(&mut prepared, end, self.channel.options.patience)
            .await
    }

    async fn submit_plain(&self, draft: &Draft) -> Result<Receipt, Error> {
        let watch = self.watch.get_or_try_init(|| async {
            // Find a responsive orderer to start with.
            self.channel.consensus().await;
            Watch::open(self.channel.clone()).await
        });
        // After a failure, the waiting calls try one after another.
        let watch = timeout(self.channel.options.patience, watch).await;
        let watch = watch.map_err(|_| Error::Unavailable {
            reason: self.channel.last_error(),
        })??;
        let first = draft.sign_plain(&self.channel).await?;
        let mut progress = Progress::default();
        let work = async {
            match self.commit(watch, &first, &mut progress).await {
                Err(Error::Refused { reason, .. }) if reason.contains(ONLY_TRANSACTIONS) => {
                    let again = draft.sign(&self.channel, HeaderType::EndorserTransaction, None)?;
                    self.commit(watch, &again, &mut progress).await
                }
                committed => committed,
            }
        };
        let outcome = timeout(self.channel.options.patience, work).await;
        outcome.unwrap_or_else(|_| Err(self.give_up(progress, first.tx_id)))
    }

    /// Returns once an orderer has accepted the transaction.
    pub(crate) async fn send(&self, data: Bytes) -> Result<TxId, Error> {
        let draft = Draft::new(data)?;
        let mut progress = Progress::default();
        let work = async {
            // Opening a stream determines the channel's consensus type.
            drop(self.accepted.current().await);
            let first = Box::pin(draft.sign_plain(&self.channel)).await?;
            match self.send_to_any(&self.accepted, &first, &mut progress).await {
                Err(Error::Refused { reason, .. }) if reason.contains(ONLY_TRANSACTIONS) => {
                    let again = draft.sign(&self.channel, HeaderType::EndorserTransaction, None)?;
                    self.send_to_any(&self.accepted, &again, &mut progress).await
                }
                handed_over => handed_over,
            }
        };
        let outcome = timeout(self.channel.options.patience, work).await;
        let tx_id = draft.tx_id(&self.channel);
        self.check_accepted(outcome.ok(), progress, tx_id)?;
        Ok(tx_id)
    }

    /// Like [`send`](Self::send), for a signed envelope. `may_be_ordered` is set once it is sent, and stays set.
    pub(crate) async fn send_envelope(
        &self,
        signed: &SignedEnvelope,
        may_be_ordered: Option<Arc<AtomicBool>>,
    ) -> Result<(), Error> {
        let mut progress = Progress {
            distrusts_rejections: may_be_ordered.is_some(),
            may_be_ordered: may_be_ordered.unwrap_or_default(),
            ..Progress::default()
        };
        let work = self.send_to_any(&self.accepted, signed, &mut progress);
        let outcome = timeout(self.channel.options.patience, work).await;
        self.check_accepted(outcome.ok(), progress, signed.tx_id)
    }

    pub(crate) fn change_orderer(&self) {
        self.accepted.change_orderer();
    }

    /// Returns an error unless the envelope was accepted. `outcome` is `None` after a timeout.
    fn check_accepted(
        &self,
        outcome: Option<Result<Outcome, Error>>,
        progress: Progress,
        tx_id: TxId,
    ) -> Result<(), Error> {
        match outcome.transpose()? {
            Some(Outcome::Success) => Ok(()),
            Some(Outcome::MayBeCommitted | Outcome::Lost) | None => Err(self.give_up(progress, tx_id)),
        }
    }

    fn give_up(&self, progress: Progress, tx_id: TxId) -> Error {
        let reason = progress.reason.unwrap_or_else(|| self.channel.last_error());
        if progress.may_be_ordered.load(Ordering::Relaxed) {
            Error::Unknown { tx_id, reason }
        } else {
            Error::Unavailable { reason }
        }
    }

    async fn commit(
        &self,
        watch: &Watch,
        signed: &SignedEnvelope,
        progress: &mut Progress,
    ) -> Result<Receipt, Error> {
        // Register before sending, so that no block is missed.
        let mut expected = watch.expect(&signed.bytes);
        let outcome = tokio::select! {
            biased;
            receipt = expected.found(signed.tx_id) => return receipt,
            outcome = self.send_to_any(&self.committed, signed, progress) => outcome?,
        };
        if !matches!(outcome, Outcome::Lost) {
            return expected.found(signed.tx_id).await;
        }
        // A leader may hold the envelope for the batch timeout before it cuts a block.
        let settle = self
            .channel
            .options
            .settle
            .saturating_add(self.channel.batch_timeout());
        timeout(settle, expected.found(signed.tx_id))
            .await
            .unwrap_or_else(|_| {
                let cause = progress.reason.take().unwrap_or_default();
                let reason =
                    format!("{cause}; it was not resent, because {NOT_IDEMPOTENT} on these orderers");
                Err(Error::Unknown {
                    tx_id: signed.tx_id,
                    reason,
                })
            })
    }

    /// Sends an envelope to each orderer in turn, until one may have accepted it.
    async fn send_to_any(
        &self,
        links: &Links,
        signed: &SignedEnvelope,
        progress: &mut Progress,
    ) -> Result<Outcome, Error> {
        let mut refusals = 0;
        loop {
            let link = links.current().await;
            let response = link.send(signed.bytes.clone(), &progress.may_be_ordered);
            let (outcome, reason) = match response.await {
                SendOutcome::Success => (
                    Outcome::Success,
                    "acknowledged, but not yet seen in a block".to_owned(),
                ),
                SendOutcome::MayBeCommitted(reason)
                    if link.is_group() && reason.starts_with(NONE_ACCEPTED) =>
                {
                    (progress.has_earlier_copy, progress.reason) = (true, Some(reason));
                    sleep(RETRY_DELAY).await;
                    continue;
                }
                SendOutcome::MayBeCommitted(reason) => (Outcome::MayBeCommitted, reason),
                SendOutcome::Lost(reason) => (Outcome::Lost, reason),
                SendOutcome::NotTaken(reason) => {
                    progress.not_taken();
                    progress.reason = Some(reason);
                    sleep(RETRY_DELAY).await;
                    continue;
                }
                SendOutcome::Refused { status, reason } => {
                    progress.not_taken();
                    refusals += 1;
                    if link::concerns_orderer(&reason) && refusals < self.channel.targets.len() {
                        continue;
                    }
                    let status = status_name(status);
                    if progress.has_earlier_copy && !reason.contains(ONLY_TRANSACTIONS) {
                        return Err(Error::Unknown {
                            tx_id: signed.tx_id,
                            reason: format!("a later attempt failed with {status}: {reason}"),
                        });
                    }
                    return Err(Error::Refused { status, reason });
                }
            };
            progress.reason = Some(reason);
            return Ok(outcome);
        }
    }
}
