//! Submits envelopes to any orderer, finds them in the blocks, and sends none again while the first copy may be committed.
//!
//! ```text
//! submit ──> Link: a shared stream to an orderer ──> answer ─┬─> not accepted: the next orderer
//!    └─────> Watch: all new blocks ──> found: the receipt    └─> lost: sent again once it cannot be committed
//! ```
//!
//! On BFT channels the stream goes to all orderers. A receipt rests on the block alone, whose signatures were verified.

pub(crate) mod confirmed;
mod link;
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
use crate::broadcast::{Acknowledge, status_name};
use crate::channel::Channel;
use crate::envelope::{Nonce, SignedEnvelope};
use link::{Answer, Links};
use process::Process;
use watch::{Watch, WatchGuard};

/// Longest time until the other orderers have ordered or dropped what an orderer had forwarded before its process ended: an
/// election and a block, with the usual settings.
const SETTLE_WHEN_ENDED: Duration = Duration::from_secs(10);
/// Pause before an envelope that was not accepted is sent to the next orderer.
const PAUSE: Duration = Duration::from_millis(100);

/// Part of the refusal of a channel that has become one of type BFT since its config was read.
const ONLY_TRANSACTIONS: &str = "order endorser transactions";

/// The final place of a submission in the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// Id of the transaction.
    pub tx_id: TxId,
    /// Number of the block.
    pub block: u64,
    /// Index in the block, from 0.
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

/// Data that is signed as what the channel orders; the id is the same each time.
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

/// The state of a submission, for the error if its time is up.
#[derive(Default)]
struct Progress {
    may_be_ordered: Arc<AtomicBool>,
    reason: Option<String>,
}

/// The fate of an envelope that an orderer may have accepted.
enum Outcome {
    Success,
    /// It may be committed at any time.
    MayBeCommitted,
    /// It may be committed soon, or never.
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
            // Finds an orderer that answers soon, to begin with.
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
            // A stream is opened once it is known what the channel is.
            drop(self.accepted.current().await);
            let first = draft.sign(&self.channel, self.channel.data_type())?;
            match self.hand_over(&self.accepted, &first, &mut progress).await {
                Err(Error::Refused { reason, .. }) if reason.contains(ONLY_TRANSACTIONS) => {
                    let again = draft.sign(&self.channel, HeaderType::EndorserTransaction)?;
                    self.hand_over(&self.accepted, &again, &mut progress).await
                }
                handed_over => handed_over,
            }
        };
        let outcome = timeout(self.channel.options.patience, work).await;
        self.judge(outcome.ok(), progress, tx_id)?;
        Ok(tx_id)
    }

    /// The same with a signed envelope. `may_be_ordered` is true from when an orderer may have it.
    pub(crate) async fn send_envelope(
        &self,
        signed: &SignedEnvelope,
        may_be_ordered: Arc<AtomicBool>,
    ) -> Result<(), Error> {
        let mut progress = Progress {
            may_be_ordered,
            reason: None,
        };
        let work = self.hand_over(&self.accepted, signed, &mut progress);
        let outcome = timeout(self.channel.options.patience, work).await;
        self.judge(outcome.ok(), progress, signed.tx_id)
    }

    pub(crate) fn change_orderer(&self) {
        self.accepted.change_orderer();
    }

    /// Whether an envelope was accepted. No `outcome`: the time was up.
    fn judge(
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
        // Before sending, so that no block is missed.
        let mut expected = watch.expect(&signed.bytes);
        loop {
            let outcome = tokio::select! {
                biased;
                receipt = expected.found(signed.tx_id) => return receipt,
                outcome = self.hand_over(&self.committed, signed, progress) => outcome?,
            };
            let Outcome::Lost(process) = outcome else {
                return expected.found(signed.tx_id).await;
            };
            let mut settle = self.channel.options.settle;
            if settle > SETTLE_WHEN_ENDED && process.has_ended().await {
                settle = SETTLE_WHEN_ENDED;
            }
            // A leader may hold it for so long before it cuts a block.
            settle += self.channel.batch_timeout();
            if let Some(receipt) = settled(watch, &mut expected, signed.tx_id, settle).await {
                return receipt;
            }
            progress.may_be_ordered.store(false, Ordering::Relaxed);
        }
    }

    /// Sends an envelope to one orderer after the other, until one may have accepted it.
    async fn hand_over(
        &self,
        links: &Links,
        signed: &SignedEnvelope,
        progress: &mut Progress,
    ) -> Result<Outcome, Error> {
        let mut refusals = 0;
        loop {
            let link = links.current().await;
            let answer = link.send(signed.bytes.clone(), &progress.may_be_ordered);
            let (outcome, reason) = match answer.await {
                Answer::Success => (
                    Outcome::Success,
                    "acknowledged, and seen in no block yet".to_owned(),
                ),
                Answer::MayBeCommitted(reason) => (Outcome::MayBeCommitted, reason),
                Answer::Lost { reason, process } => (Outcome::Lost(process), reason),
                Answer::NotTaken(reason) => {
                    progress.may_be_ordered.store(false, Ordering::Relaxed);
                    progress.reason = Some(reason);
                    sleep(PAUSE).await;
                    continue;
                }
                Answer::Refused { status, reason } => {
                    progress.may_be_ordered.store(false, Ordering::Relaxed);
                    refusals += 1;
                    if link::concerns_orderer(&reason) && refusals < self.channel.targets.len() {
                        continue;
                    }
                    let status = status_name(status);
                    return Err(Error::Refused { status, reason });
                }
            };
            progress.reason = Some(reason);
            return Ok(outcome);
        }
    }
}

/// Looks for an envelope until blocks were followed for `settle` without interruption. None: it was not committed.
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
