//! Reliable submission: a message reaches a block despite crashes of this agent or an orderer.
//!
//! ```text
//! submit ──> on disk ──> an orderer ──> seen in a block by the replica ──> result code
//!                ^            └── not seen for two intervals: resent to another orderer
//!                └── a restart resumes here
//! ```
//!
//! An orderer's SUCCESS does not guarantee inclusion. All messages are idempotent, so they can be resent freely.

mod orders;
mod sending;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use sdk::envelope::SignedEnvelope;
use sdk::{Client, SignError};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

use crate::fold::{Code, Writes};
use crate::life::TaskGroup;
use crate::receipt::{self, Receipt};
use crate::replica::Replica;
use crate::replica::gate::Gate;
use crate::store::{Store, StoreError};
use crate::wire::replica::Submission;

/// Key prefix for the orders of the agent's account. The order number follows it.
#[doc(hidden)]
pub const ORDER: &str = "order/";
const KEY_PREFIX: &[u8] = b"out/";
/// Timeout for deleting a withdrawn message from disk.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(3);

/// Submits the messages of an agent to one channel. Cheap to clone.
#[derive(Clone)]
pub struct Submitter(Arc<Shared>);

struct Shared {
    client: Client,
    task_group: TaskGroup,
    replica: Replica,
    store: Store,
    /// Pending messages, by key.
    open: Mutex<BTreeMap<Vec<u8>, PendingMessage>>,
    orderer_changed_at: Mutex<Instant>,
    /// Starts the gate's probes.
    probes: Once,
    /// The height at which the replica first caught up.
    start_height: OnceLock<u64>,
}

/// A pending message.
#[derive(Clone)]
struct PendingMessage {
    progress: Arc<Progress>,
    end: watch::Receiver<Option<End>>,
    /// Asks the message's task to withdraw it.
    take_back: mpsc::Sender<oneshot::Sender<bool>>,
}

/// The result of a submission.
#[derive(Clone, Debug)]
enum End {
    InBlock((Code, Receipt)),
    /// The order's number is consumed, possibly by this order.
    Undetermined,
    TakenBack,
    NotWritten(StoreError),
}

/// The progress of a message, as recorded by its task.
struct Progress {
    module: String,
    data: Bytes,
    /// Whether the message is stored on disk. Other messages are recreated after a restart.
    is_recorded: bool,
    /// Whether the current attempt has sent the message.
    is_sent: Arc<AtomicBool>,
    /// Whether an orderer may have a copy from an earlier attempt.
    was_sent: AtomicBool,
    /// The reason why an orderer rejected the message.
    refusal: Mutex<Option<String>>,
}

impl Progress {
    fn may_be_ordered(&self) -> bool {
        self.was_sent.load(Ordering::Relaxed) || self.is_sent.load(Ordering::Relaxed)
    }
}

/// A message that is not in a block yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenMessage {
    /// The key under which the message was submitted.
    pub key: Vec<u8>,
    /// The target module.
    pub module: String,
    /// The encoded message for that module.
    pub data: Bytes,
    /// Whether an orderer may have the message, in which case it cannot be withdrawn.
    pub may_be_ordered: bool,
    /// The reason why an orderer rejected the message.
    pub refusal: Option<String>,
}

impl Submitter {
    /// Resumes the messages that a previous run left pending in `store`. Must be called within a Tokio runtime.
    pub fn start(
        client: Client,
        replica: Replica,
        store: Store,
        task_group: TaskGroup,
    ) -> Result<Self, StoreError> {
        let submitter = Self(Arc::new(Shared {
            client,
            task_group,
            replica,
            store,
            open: Mutex::default(),
            orderer_changed_at: Mutex::new(Instant::now()),
            probes: Once::new(),
            start_height: OnceLock::new(),
        }));
        submitter
            .0
            .task_group
            .spawn(submitter.clone().note_start_height());
        let prefix = submitter.record(b"");
        for (key, value) in submitter.0.store.scan_prefix(&prefix)? {
            let submission = submitter.0.store.decode(&key, &value)?;
            submitter.drive(key[prefix.len()..].to_vec(), submission, true, true);
        }
        Ok(submitter)
    }

    /// Submits a message and returns its result code. If a message with the same key is already pending, the call waits
    /// for that submission. Dropping the future does not withdraw the message.
    pub async fn submit(
        &self,
        key: &[u8],
        module: &str,
        message: &impl prost::Message,
    ) -> Result<Code, StoreError> {
        self.wait(self.join_or_start(key, module, message, true)).await
    }

    /// Like [`submit`](Self::submit). Returns `None` if an order has ended with an unknown result.
    #[doc(hidden)]
    pub async fn submit_order(
        &self,
        key: &str,
        module: &str,
        message: &impl prost::Message,
    ) -> Result<Option<Code>, StoreError> {
        self.wait_for_end(self.join_or_start(key.as_bytes(), module, message, true))
            .await
    }

    /// Like [`submit`](Self::submit), for a message that the sender derives from other records and the state, and can
    /// therefore recreate after a restart. The message is not stored, so it can be sent while the disk is full.
    pub async fn submit_unrecorded(
        &self,
        key: &[u8],
        module: &str,
        message: &impl prost::Message,
    ) -> Result<Code, StoreError> {
        self.wait(self.join_or_start(key, module, message, false)).await
    }

    /// Returns the replica's freshness gate. After the first call, this submitter sends the gate's probes.
    pub fn gate(&self) -> &Gate {
        let gate = self.0.replica.gate();
        let start = || self.0.task_group.spawn(gate.clone().probe(self.clone()));
        self.0.probes.call_once(start);
        gate
    }

    /// Returns the reason why orderers rejected the pending message with this key.
    pub(crate) fn refusal(&self, key: &[u8]) -> Option<String> {
        self.0.open.lock().get(key)?.progress.refusal.lock().clone()
    }

    /// Returns the HSM failure that prevents messages from being signed, if any.
    pub fn signing_fault(&self) -> Option<SignError> {
        self.0.client.signer().fault()
    }

    /// Withdraws a submission that no orderer has received. Returns `false` if the message is or may be ordered, does
    /// not exist, or cannot be deleted because the disk is full.
    pub async fn take_back(&self, key: &[u8]) -> bool {
        let open = self.0.open.lock().get(key).cloned();
        let Some(open) = open else {
            return false;
        };
        let (response, is_taken) = oneshot::channel();
        let taking = async { open.take_back.send(response).await.is_ok() && is_taken.await.unwrap_or(false) };
        timeout(WITHDRAW_TIMEOUT, taking).await.unwrap_or(false)
    }

    /// Waits until no message whose key starts with `prefix` is pending.
    pub async fn wait_for_all(&self, prefix: &[u8]) {
        loop {
            let first = {
                let open = self.0.open.lock();
                let mut behind = open.range(prefix.to_vec()..);
                let first = behind.next().filter(|(key, _)| key.starts_with(prefix));
                first.map(|(_, open)| open.end.clone())
            };
            let Some(mut end) = first else {
                return;
            };
            if end.wait_for(Option::is_some).await.is_err() {
                return; // the agent is stopping
            }
        }
    }

    pub fn client(&self) -> &Client {
        &self.0.client
    }

    /// Returns the keys of the pending messages, each with the orderers' rejection reason, if any.
    pub fn open(&self) -> Vec<(Vec<u8>, Option<String>)> {
        let open = self.open_messages().into_iter();
        open.map(|message| (message.key, message.refusal)).collect()
    }

    /// Like [`open`](Self::open), with the full messages.
    pub fn open_messages(&self) -> Vec<OpenMessage> {
        let open = self.0.open.lock();
        let messages = open.iter().map(|(key, open)| OpenMessage {
            key: key.clone(),
            module: open.progress.module.clone(),
            data: open.progress.data.clone(),
            may_be_ordered: open.progress.may_be_ordered(),
            refusal: open.progress.refusal.lock().clone(),
        });
        messages.collect()
    }

    fn join_or_start(
        &self,
        key: &[u8],
        module: &str,
        message: &impl prost::Message,
        is_recorded: bool,
    ) -> watch::Receiver<Option<End>> {
        let pending = self.0.open.lock().get(key).map(|open| open.end.clone());
        pending.unwrap_or_else(|| {
            let submission = self.sign(module.to_owned(), message.encode_to_vec().into());
            self.drive(key.to_vec(), submission, is_recorded, false)
        })
    }

    async fn wait(&self, end: watch::Receiver<Option<End>>) -> Result<Code, StoreError> {
        let code = self.wait_for_end(end).await?;
        code.ok_or_else(|| self.0.store.error("the order's result is unknown".to_owned()))
    }

    async fn wait_for_end(&self, mut end: watch::Receiver<Option<End>>) -> Result<Option<Code>, StoreError> {
        let end = end
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|end| end.clone());
        match end {
            Some(End::InBlock((code, receipt))) => {
                receipt::note_submission(receipt);
                Ok(Some(code))
            }
            Some(End::Undetermined) => Ok(None),
            Some(End::TakenBack) => Err(self.0.store.error("the message was withdrawn".to_owned())),
            Some(End::NotWritten(error)) => Err(error),
            None => Err(self.0.store.error("the agent is stopping".to_owned())),
        }
    }

    fn record(&self, key: &[u8]) -> Vec<u8> {
        let channel = self.0.client.signer().channel().as_str().as_bytes();
        crate::fold::key(&[KEY_PREFIX, channel, b"/", key])
    }

    async fn write(&self, key: &[u8], submission: &Submission) -> Result<(), StoreError> {
        let record = prost::Message::encode_to_vec(submission);
        self.0
            .store
            .write(Writes::from([(self.record(key), Some(record))]))
            .await
    }

    /// While the HSM is failing, the envelope and ID stay empty. The message is stored as usual, and signed before it
    /// is sent.
    fn sign(&self, module: String, data: Bytes) -> Submission {
        let signed = self.0.replica.sign(self.0.client.signer(), &module, data.clone());
        let parts = |signed: SignedEnvelope| (signed.bytes, Bytes::copy_from_slice(signed.tx_id.as_bytes()));
        let (envelope, tx_id) = signed.map(parts).unwrap_or_default();
        Submission {
            module,
            data,
            envelope,
            tx_id,
            earlier_tx_ids: Vec::new(),
        }
    }

    /// Starts the task for a message. The task first stores the message if required. `was_sent` is set if a previous
    /// run may have sent the message.
    fn drive(
        &self,
        key: Vec<u8>,
        submission: Submission,
        is_recorded: bool,
        was_sent: bool,
    ) -> watch::Receiver<Option<End>> {
        let mut open = self.0.open.lock();
        if let Some(open) = open.get(&key) {
            return open.end.clone();
        }
        let (done, end) = watch::channel(None);
        let (take_back, mut wanted_back) = mpsc::channel(1);
        let progress = Arc::new(Progress {
            module: submission.module.clone(),
            data: submission.data.clone(),
            is_recorded,
            is_sent: Arc::default(),
            was_sent: AtomicBool::new(was_sent),
            refusal: Mutex::default(),
        });
        let entry = PendingMessage {
            progress: Arc::clone(&progress),
            end: end.clone(),
            take_back,
        };
        open.insert(key.clone(), entry);
        let submitter = self.clone();
        self.0.task_group.spawn(async move {
            let sending = async {
                if is_recorded && !was_sent {
                    submitter.write(&key, &submission).await?;
                }
                Ok(submitter.send(&key, submission, &progress).await)
            };
            let (ended, confirm) = or_take_back(sending, &progress, &mut wanted_back).await;
            if is_recorded {
                let write = Writes::from([(submitter.record(&key), None)]);
                if let Err(error) = submitter.0.store.write(write).await {
                    tracing::warn!(
                        "{error}; a completed message could not be deleted and will be sent again"
                    );
                }
            }
            submitter.0.open.lock().remove(&key);
            done.send_replace(Some(ended));
            if let Some(confirm) = confirm {
                let _ = confirm.send(true); // the caller may have stopped waiting
            }
        });
        end
    }
}

/// Returns the submission's result. If the message was withdrawn before any orderer could have received it, also
/// returns the channel on which to respond to the withdrawal request.
async fn or_take_back(
    sending: impl Future<Output = Result<End, StoreError>>,
    progress: &Progress,
    wanted_back: &mut mpsc::Receiver<oneshot::Sender<bool>>,
) -> (End, Option<oneshot::Sender<bool>>) {
    tokio::pin!(sending);
    loop {
        tokio::select! {
            end = &mut sending => return (end.unwrap_or_else(End::NotWritten), None),
            Some(response) = wanted_back.recv() => {
                if !progress.may_be_ordered() {
                    return (End::TakenBack, Some(response));
                }
                let _ = response.send(false);
            }
        }
    }
}
