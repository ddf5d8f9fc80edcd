//! Reliable submission: a message reaches a block despite crashes of this agent or an orderer.
//!
//! ```text
//! submit ──> on disk ──> an orderer ──> seen in a block by the replica ──> result code
//!                ^            └── not seen for two intervals: resent to another orderer
//!                └── a restart resumes here
//! ```
//!
//! An orderer's SUCCESS does not guarantee inclusion. All messages are idempotent, so they can be resent freely.

pub mod lost;
mod orders;
mod sending;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use sdk::envelope::SignedEnvelope;
use sdk::{Client, SignError};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::fold::{Code, Writes};
use crate::modules::{asset, batch};
use crate::operations::{Key, Keys};
use crate::receipt::Receipt;
use crate::replica::Replica;
use crate::replica::gate::Gate;
use crate::store::{Store, StoreError};
use crate::tasks::TaskGroup;
use crate::wire::asset::{BatchMessage, Item};
use crate::wire::replica::Submission;

/// Key prefix for the orders of the agent's account. The order number follows it.
pub const ORDER: &str = "order/";
/// Key prefix for issuances.
pub const ISSUE: &str = "issue/";
const KEY_PREFIX: &[u8] = b"out/";
/// In the slot of an operation, this follows the key of its batch and precedes the key of its item.
const ITEM: u8 = b'#';

/// Submits the messages of an agent to one channel. Cheap to clone.
#[derive(Clone)]
pub struct Submitter(Arc<Shared>);

struct Shared {
    client: Client,
    task_group: TaskGroup,
    replica: Replica,
    store: Store,
    keys: Keys,
    /// Pending messages, by key.
    open: Mutex<BTreeMap<Vec<u8>, PendingMessage>>,
    orderer_changed_at: Mutex<Instant>,
    /// Starts the gate's probes.
    probes: Once,
    /// The height at which a probe first confirmed the replica.
    start_height: OnceLock<u64>,
}

/// A pending message.
#[derive(Clone)]
struct PendingMessage {
    progress: Arc<Progress>,
    end: watch::Receiver<Option<End>>,
    /// Asks the message's task to withdraw it. The task responds only if it refuses.
    take_back: mpsc::Sender<oneshot::Sender<()>>,
}

/// The result of a submission.
#[derive(Clone, Debug)]
pub enum End {
    /// For an order, this result is final.
    InBlock((Code, Receipt)),
    /// The order was rejected, but a copy can be executed while its number is unused. The bytes describe the order.
    Replayable(Code, Bytes),
    /// The order's number is consumed, but the records do not show by which order.
    Undetermined,
    /// The message never left the agent, and is deleted from disk.
    TakenBack,
    /// The record could not be changed or the agent is stopping, so the next start may send the message.
    Interrupted(StoreError),
}

/// A batch that has been submitted.
#[derive(Clone)]
pub struct PendingBatch {
    key: Bytes,
    end: watch::Receiver<Option<End>>,
}

/// The operations in a message, each with the key of its item, which is empty unless the message is a batch.
type Operations = Vec<(Bytes, Key)>;

fn slot(key: &[u8], item_key: &[u8]) -> Vec<u8> {
    match item_key {
        [] => key.to_vec(),
        _ => [key, &[ITEM], item_key].concat(),
    }
}

/// Where a message's task starts.
enum Origin {
    /// A message that its sender recreates after a restart.
    Unrecorded,
    /// A message that must be stored first, with the keys of its operations.
    New(Operations),
    /// A message that a previous run has stored, and may have sent.
    Resumed(Operations),
}

/// Extends the stored [`Submission`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Extension {
    /// All blocks from before the run that created the message are below this height, if that run had caught up.
    #[prost(uint64, optional, tag = "6")]
    start_height: Option<u64>,
}

/// The progress of a message, as recorded by its task.
struct Progress {
    module: String,
    data: Bytes,
    /// Whether the message is stored on disk. Other messages are recreated after a restart.
    is_recorded: bool,
    is_resumed: bool,
    extension: Extension,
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
            keys: Keys::open(store.clone())?,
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
        for (record, value) in submitter.0.store.scan_prefix(&prefix)? {
            let key = record[prefix.len()..].to_vec();
            let submission = submitter.0.store.decode(&record, &value)?;
            let extension = submitter.0.store.decode(&record, &value)?;
            let origin = Origin::Resumed(submitter.resume_operations(&key)?);
            submitter.drive(key, submission, extension, origin);
        }
        Ok(submitter)
    }

    fn resume_operations(&self, key: &[u8]) -> Result<Operations, StoreError> {
        let single = self
            .0
            .keys
            .resume_one(key)?
            .map(|operation| (Bytes::new(), operation));
        let items = self.0.keys.resume(&[key, &[ITEM]].concat())?.into_iter();
        let items = items.map(|(slot, operation)| (Bytes::from(slot).split_off(key.len() + 1), operation));
        Ok(items.chain(single).collect())
    }

    /// Submits a message and returns its result code. If a message with the same key is already pending, the call waits
    /// for that submission. Dropping the future does not withdraw the message.
    pub async fn submit(
        &self,
        key: &[u8],
        module: &str,
        message: &impl prost::Message,
    ) -> Result<Code, StoreError> {
        self.wait(self.join_or_start(key, module, message, Origin::New(Vec::new())))
            .await
    }

    /// Like [`submit`](Self::submit), for an order that is pending as soon as this function returns. The order's
    /// outcome is stored under the key of its `operation`.
    pub fn submit_order(
        &self,
        key: &str,
        module: &str,
        message: &impl prost::Message,
        operation: Option<Key>,
    ) -> BoxFuture<'_, End> {
        let operations = Vec::from_iter(operation.map(|operation| (Bytes::new(), operation)));
        let end = self.join_or_start(key.as_bytes(), module, message, Origin::New(operations));
        Box::pin(self.wait_for_end(end))
    }

    /// Like [`submit_order`](Self::submit_order), for a batch. `operations` has the key of each operation's item.
    pub fn submit_batch(
        &self,
        key: &str,
        message: &BatchMessage,
        operations: Vec<(Bytes, Key)>,
    ) -> PendingBatch {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let end = self.join_or_start(&key, asset::NAME, message, Origin::New(operations));
        PendingBatch { key, end }
    }

    pub fn wait_for_item(&self, batch: PendingBatch, item_key: Bytes) -> BoxFuture<'_, End> {
        Box::pin(async move {
            let end = self.wait_for_end(batch.end).await;
            self.end_of_item(&batch.key, &item_key, &end).await.noted()
        })
    }

    /// Returns the key of the pending message that contains the operation with this name.
    pub fn message_of(&self, name: &str) -> Option<Vec<u8>> {
        let slot = self.0.keys.slot(name)?;
        slot.split(|byte| *byte == ITEM).next().map(<[u8]>::to_vec)
    }

    pub fn keys(&self) -> &Keys {
        &self.0.keys
    }

    /// Like [`submit`](Self::submit), for a message that the sender derives from other records and the state, and can
    /// therefore recreate after a restart. The message is not stored, so it can be sent while the disk is full.
    pub async fn submit_unrecorded(
        &self,
        key: &[u8],
        module: &str,
        message: &impl prost::Message,
    ) -> Result<Code, StoreError> {
        self.wait(self.join_or_start(key, module, message, Origin::Unrecorded))
            .await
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

    /// Withdraws a submission that has never left the agent, and waits until it is deleted from disk. Returns `false` if
    /// the message is or may be ordered, or does not exist.
    pub async fn take_back(&self, key: &[u8]) -> bool {
        let open = self.0.open.lock().get(key).cloned();
        let Some(open) = open else {
            return false;
        };
        let (refusal, refused) = oneshot::channel();
        if open.take_back.send(refusal).await.is_ok() && refused.await.is_ok() {
            return false;
        }
        matches!(self.wait_for_end(open.end).await, End::TakenBack)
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

    /// Returns the pending messages.
    pub fn open(&self) -> Vec<OpenMessage> {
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
        origin: Origin,
    ) -> watch::Receiver<Option<End>> {
        let pending = self.0.open.lock().get(key).map(|open| open.end.clone());
        pending.unwrap_or_else(|| {
            let submission = self.sign(module.to_owned(), message.encode_to_vec().into());
            let start_height = self.0.start_height.get().copied();
            self.drive(key.to_vec(), submission, Extension { start_height }, origin)
        })
    }

    async fn wait(&self, end: watch::Receiver<Option<End>>) -> Result<Code, StoreError> {
        match self.wait_for_end(end).await {
            End::InBlock((code, _)) | End::Replayable(code, _) => Ok(code),
            End::Undetermined => Err(self.0.store.error("the order's result is unknown".to_owned())),
            End::TakenBack => Err(self.0.store.error("the message was withdrawn".to_owned())),
            End::Interrupted(error) => Err(error),
        }
    }

    async fn wait_for_end(&self, mut end: watch::Receiver<Option<End>>) -> End {
        let end = end
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|end| end.clone());
        let stopping = || End::Interrupted(self.0.store.error("the agent is stopping".to_owned()));
        end.map_or_else(stopping, End::noted)
    }

    fn record(&self, key: &[u8]) -> Vec<u8> {
        let channel = self.0.client.signer().channel().as_str().as_bytes();
        crate::fold::key(&[KEY_PREFIX, channel, b"/", key])
    }

    fn writes(&self, key: &[u8], submission: &Submission, progress: &Progress) -> Writes {
        let record = [submission.encode_to_vec(), progress.extension.encode_to_vec()].concat();
        Writes::from([(self.record(key), Some(record))])
    }

    /// While the HSM is failing, the envelope and ID stay empty. The message is stored as usual, and signed before it
    /// is sent.
    fn sign(&self, module: String, data: Bytes) -> Submission {
        let signed = self.0.replica.sign(self.0.client.signer(), &module, data.clone());
        let parts = |signed: SignedEnvelope| (signed.bytes, Bytes::copy_from_slice(signed.tx_id.as_bytes()));
        let (envelope, tx_id) = signed.map_or_default(parts);
        Submission {
            module,
            data,
            envelope,
            tx_id,
            earlier_tx_ids: Vec::new(),
        }
    }

    /// Starts the task for a message.
    fn drive(
        &self,
        key: Vec<u8>,
        submission: Submission,
        extension: Extension,
        origin: Origin,
    ) -> watch::Receiver<Option<End>> {
        let mut open = self.0.open.lock();
        if let Some(open) = open.get(&key) {
            return open.end.clone();
        }
        let (done, end) = watch::channel(None);
        let (take_back, mut wanted_back) = mpsc::channel(1);
        let is_resumed = matches!(origin, Origin::Resumed(_));
        let orders = batch::items_in(&submission.module, &submission.data);
        let progress = Arc::new(Progress {
            module: submission.module.clone(),
            data: submission.data.clone(),
            is_recorded: !matches!(origin, Origin::Unrecorded),
            is_resumed,
            extension,
            is_sent: Arc::default(),
            // Withdrawing one order of a batch would cancel the others.
            was_sent: AtomicBool::new(is_resumed || orders.len() > 1),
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
                if let Origin::New(operations) = &origin {
                    let mut writes = submitter.writes(&key, &submission, &progress);
                    for (item_key, operation) in operations {
                        operation.bind(&slot(&key, item_key), &mut writes);
                    }
                    submitter.0.store.write(writes).await?;
                }
                Ok(submitter.send(&key, submission, &progress).await)
            };
            let mut ended = Box::pin(or_take_back(sending, &progress, &mut wanted_back)).await;
            if let Origin::New(operations) | Origin::Resumed(operations) = &origin {
                ended = submitter.delete(&key, &orders, ended, operations).await;
            }
            submitter.0.open.lock().remove(&key);
            done.send_replace(Some(ended));
        });
        end
    }

    /// Replaces the record of an ended message with the outcomes of its operations.
    async fn delete(&self, key: &[u8], orders: &[Item], end: End, operations: &Operations) -> End {
        let mut writes = Writes::from([(self.record(key), None)]);
        for (item_key, operation) in operations {
            self.end_of_item(key, item_key, &end)
                .await
                .record(operation, &mut writes);
        }
        if let Some(first) = orders::number_in(key) {
            self.skip_own_numbers(first, orders, &end, &mut writes).await;
        }
        match (self.0.store.write(writes).await, end) {
            (Ok(()), end) => end,
            (Err(error), End::TakenBack) => End::Interrupted(error),
            (Err(error), end) => {
                tracing::warn!("{error}; a completed message could not be deleted and will be sent again");
                end
            }
        }
    }
}

/// Returns the submission's result, unless the message is withdrawn before it has left the agent.
async fn or_take_back(
    sending: impl Future<Output = Result<End, StoreError>>,
    progress: &Progress,
    wanted_back: &mut mpsc::Receiver<oneshot::Sender<()>>,
) -> End {
    tokio::pin!(sending);
    loop {
        tokio::select! {
            end = &mut sending => return end.unwrap_or_else(End::Interrupted),
            Some(refusal) = wanted_back.recv() => {
                if !progress.may_be_ordered() {
                    return End::TakenBack;
                }
                let _ = refusal.send(()); // the caller may have stopped waiting
            }
        }
    }
}
