//! Submits envelopes to any orderer and finds them in the blocks. Never resends an envelope while the first copy may
//! still be committed.
//!
//! ```text
//! submit ──> Link: a shared stream to an orderer ─> response ┬─> not accepted: the next orderer
//!    └─────> Watch: all new blocks ──> found: the receipt    └─> lost: sent again once it cannot be committed
//! ```
//!
//! On BFT channels the stream goes to all orderers. A receipt is based only on the block, whose signatures were
//! verified.

pub(crate) mod confirmed;
pub(crate) mod link;
mod process;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use protos::TxId;
use protos::wire::common::HeaderType;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::Error;
use crate::broadcast::{Acknowledge, NONE_ACCEPTED, status_name};
use crate::channel::Channel;
use crate::envelope::{Nonce, SignedEnvelope};
use link::{Links, SendOutcome};
use process::Process;
use watch::{Watch, WatchGuard};

/// Maximum time for the other orderers to order or drop the envelopes that an orderer forwarded before its process
/// exited: one election and one block, with typical settings.
const SETTLE_WHEN_ENDED: Duration = Duration::from_secs(10);
/// Delay before sending an unaccepted envelope to the next orderer.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Part of the rejection from a channel that has migrated to BFT since its config was read.
const ONLY_TRANSACTIONS: &str = "order endorser transactions";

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

/// The streams and the block watcher that submissions share.
#[derive(Debug)]
pub(crate) struct Submissions {
    channel: Arc<Channel>,
    committed: Links,
    accepted: Links,
    /// Starts with the first submission that needs a receipt.
    watch: OnceCell<Watch>,
}

/// Unsigned data that can be signed with whichever header type the channel orders. The transaction id stays the same.
struct Draft {
    data: Bytes,
    nonce: Nonce,
    now: SystemTime,
}

impl Draft {
    fn new(data: Bytes) -> Self {
        Self {
            data,
            nonce: rand::random(),
            now: SystemTime::now(),
        }
    }

    fn sign(&self, channel: &Channel, kind: HeaderType) -> Result<SignedEnvelope, Error> {
        Ok(channel
            .signer
            .try_sign(kind, self.data.clone(), self.nonce, self.now)?)
    }
}

/// The state of a submission, used to build the error on timeout.
#[derive(Default)]
struct Progress {
    may_be_ordered: Arc<AtomicBool>,
    /// Whether the envelope was sent again without proof that the previous copy is in no block.
    has_earlier_copy: bool,
    reason: Option<String>,
}

impl Progress {
    /// Records that the newest copy will not be ordered.
    fn not_taken(&self) {
        self.may_be_ordered
            .store(self.has_earlier_copy, Ordering::Relaxed);
    }
}

/// The outcome of an envelope that an orderer may have accepted.
enum Outcome {
    Success,
    /// The envelope may be committed at any time.
    MayBeCommitted,
    /// The envelope may be committed soon, or never.
    Lost(Process),
}

impl Submissions {
    pub(crate) fn new(channel: Arc<Channel>) -> Self {
        Self {
            committed: Links::new(channel.clone(), Acknowledge::Committed),
            accepted: Links::new(channel.clone(), Acknowledge::Accepted),
            channel,
            watch: OnceCell::new(),
        }
    }

    /// Returns once the transaction is in a block.
    pub(crate) async fn submit(&self, data: Bytes) -> Result<Receipt, Error> {
        let watch = self.watch.get_or_try_init(|| async {
            // Find a responsive orderer to start with.
            self.channel.consensus().await;
            Watch::open(self.channel.clone()).await
        });
        let watch = watch.await?;
        let draft = Draft::new(data);
        let first = draft.sign(&self.channel, self.channel.data_type())?;
        let mut progress = Progress::default();
        let work = async {
            match self.commit(watch, &first, &mut progress).await {
                Err(Error::Refused { reason, .. }) if reason.contains(ONLY_TRANSACTIONS) => {
                    let again = draft.sign(&self.channel, HeaderType::EndorserTransaction)?;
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
        let draft = Draft::new(data);
        let tx_id = TxId::compute(&draft.nonce, self.channel.signer.creator());
        let mut progress = Progress::default();
        let work = async {
            // Opening a stream determines the channel's consensus type.
            drop(self.accepted.current().await);
            let first = draft.sign(&self.channel, self.channel.data_type())?;
            match self.send_to_any(&self.accepted, &first, &mut progress).await {
                Err(Error::Refused { reason, .. }) if reason.contains(ONLY_TRANSACTIONS) => {
                    let again = draft.sign(&self.channel, HeaderType::EndorserTransaction)?;
                    self.send_to_any(&self.accepted, &again, &mut progress).await
                }
                handed_over => handed_over,
            }
        };
        let outcome = timeout(self.channel.options.patience, work).await;
        self.check_accepted(outcome.ok(), progress, tx_id)?;
        Ok(tx_id)
    }

    /// Like [`send`](Self::send), for a signed envelope. `may_be_ordered` is set once an orderer may have it.
    pub(crate) async fn send_envelope(
        &self,
        signed: &SignedEnvelope,
        may_be_ordered: Arc<AtomicBool>,
    ) -> Result<(), Error> {
        let mut progress = Progress {
            may_be_ordered,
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
            Some(Outcome::MayBeCommitted | Outcome::Lost(_)) | None => Err(self.give_up(progress, tx_id)),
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
        loop {
            let outcome = tokio::select! {
                biased;
                receipt = expected.found(signed.tx_id) => return receipt,
                outcome = self.send_to_any(&self.committed, signed, progress) => outcome?,
            };
            let Outcome::Lost(process) = outcome else {
                return expected.found(signed.tx_id).await;
            };
            let mut settle = self.channel.options.settle;
            if settle > SETTLE_WHEN_ENDED && process.has_ended().await {
                settle = SETTLE_WHEN_ENDED;
            }
            // A leader may hold the envelope for the batch timeout before it cuts a block.
            settle += self.channel.batch_timeout();
            if let Some(receipt) = settled(watch, &mut expected, signed.tx_id, settle).await {
                return receipt;
            }
            progress.has_earlier_copy = true;
        }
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
                SendOutcome::Lost { reason, process } => (Outcome::Lost(process), reason),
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

/// Searches for an envelope until blocks have been followed for `settle` without interruption. Returns `None` if it was
/// not committed.
async fn settled(
    watch: &Watch,
    expected: &mut WatchGuard<'_>,
    tx_id: TxId,
    settle: Duration,
) -> Option<Result<Receipt, Error>> {
    let lost = Instant::now();
    loop {
        let due = watch.followed_since().max(lost) + settle;
        if Instant::now() >= due {
            return None;
        }
        tokio::select! {
            biased;
            receipt = expected.found(tx_id) => return Some(receipt),
            () = sleep_until(due) => {}
        }
    }
}
