//! The task that runs one payment channel. It handles queued commands in batches, stores the result, and only then
//! responds.
//!
//! ```text
//! commands ──> act: the pair decides ──> keep: disk, then guard ──> follow_up: the partner, callers
//!               ^──── locks: the status of each hash lock
//!               ^──── admission: the freshness gate, and the comparison with the guards
//! ```

mod admission;
mod collected;
mod early;
mod locks;
mod outcomes;
mod received;
mod voided;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use prost::Message as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::callers::{CallResults, Caller, Callers};
use super::pair::{LockStatus, Pair, PairContext, RequestError, Steps};
use super::received::early_key;
use super::{ChannelHandle, PaymentError, Payments, ReceivedPayment, record_key, sub_key};
use crate::opening::note_id;
use crate::preimages::Hash;
use crate::restore::lost_payments::{may_have_paid, note_lost_payment};
use crate::restore::undecided::Queued;
use crate::subs::opened_sub;
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::request::Change;
use crate::wire::payments::{Newest, PairMessage, Recall, Verdict};
use admission::{Admitted, Blocked};
use early::{EarlyPayment, EarlyPayments};
use locks::Verification;
use outcomes::{Decision, slot_prefix};
pub(super) use outcomes::{PaymentKeys, resume_keys, slot};
use state::fold::{Writes, key};
use state::modules::settlement::states::Id;
use state::operations::{Key, Outcome};
use state::replica::gate::Current;
use state::store::{StoreError, retry_read};
use state::wire::settlement::Part;

/// Maximum number of commands per batch.
const MAX_BATCH_SIZE: usize = 512;
/// Delay between a refusal and the next proposal.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of payments buffered before the replica has the block that opens the payment channel.
const EARLY_MAX: usize = 10_000;
/// Maximum number of partner messages deferred while signing is blocked. The partner resends dropped messages on a new
/// connection.
const DEFERRED_MAX: usize = 256;
/// Limit of undecided payments with a key. A request that starts below the limit is accepted in full.
pub(super) const KEYS_MAX: usize = 160_000;

/// A command for the task. Large variants are boxed, because even an empty queue allocates dozens of slots.
pub(super) enum Command {
    Request(Box<ChangeRequest>),
    /// A message from the partner.
    PeerMessage(Box<PeerMessage>),
    Connected,
    /// States that the partner or a remote guard has stored.
    Found(Box<Newest>),
    /// States from a remote guard that prove that the record is an old copy.
    OldCopy(Box<Newest>),
    /// The payment channel is open on the ordering channel.
    Opened,
    /// A dispute has started or is about to start.
    Stop(oneshot::Sender<()>),
    /// The payment channel may be paid out, or was never opened. The task verifies this before it deletes the record.
    Gone,
}

/// Changes requested by this member. They apply to a sub-channel if `sub` is set.
pub(super) struct ChangeRequest {
    pub(super) sub: Option<Id>,
    pub(super) changes: Vec<Change>,
    pub(super) queued: Queued,
    pub(super) waiting: Waiting,
    /// Receives one result per change, in order, once all are decided.
    pub(super) reply: oneshot::Sender<CallResults>,
}

/// How long a caller waits for its results.
pub(super) enum Waiting {
    UntilDispute,
    /// Each key belongs to the change at its position.
    UntilDecided(Vec<Key>),
}

/// A message from the partner, for a sub-channel if `sub` is set.
pub(super) struct PeerMessage {
    pub(super) sub: Option<Id>,
    pub(super) kind: Kind,
}

struct ChannelTask {
    payments: Payments,
    id: Id,
    handle: Arc<ChannelHandle>,
    pair: Box<Pair>,
    /// No proposals are made before this time, because an immediate retry after a refusal would be refused again.
    backoff_until: Option<Instant>,
    /// The arbitrator was asked to close the payment channel. It is asked only once, regardless of the number of
    /// refusals.
    is_closing: bool,
    /// Whether the registry contains hash locks for this payment channel.
    has_locks: bool,
    /// Whether the guards have verified the record since startup.
    verification: Verification,
    /// The partner or a guard has sent its latest states since startup. Until then, they are requested on each new
    /// connection.
    is_compared: bool,
    /// Callers with requests in the payment channel itself.
    callers: Callers,
    /// Callers with requests in sub-channels, by id.
    sub_callers: BTreeMap<Id, Callers>,
    keys: PaymentKeys,
    /// Incoming payments that take effect once the payment channel is open and a guard has confirmed them.
    early: Vec<EarlyPayment>,
    /// Partner messages that are waiting for admission.
    deferred: Vec<Command>,
    /// Some partner messages were dropped because `deferred` was full.
    has_dropped: bool,
    is_removal_requested: bool,
    blocked: Blocked,
}

/// The effects of a batch of commands.
#[derive(Default)]
struct Effects {
    steps: Steps,
    /// Payments in the states that this step completes or voids.
    incoming: Vec<EarlyPayment>,
    /// Payments that take effect in this step.
    received: Vec<ReceivedPayment>,
    /// The locks before this step. The partner's signature can settle a lock even while lock changes are refused.
    locks_before: BTreeMap<Hash, LockStatus>,
    stopped: Vec<oneshot::Sender<()>>,
    /// The records of new keys and of voided states, to be written with the pair's records.
    writes: Writes,
    decisions: Vec<Decision>,
    /// Repeated calls with these keys wait until the step ends.
    decided_keys: Vec<Key>,
    is_opened: bool,
    /// The record has turned out to be an old copy.
    is_old_copy: bool,
    /// The record is to be deleted.
    removal: Option<Current>,
}

/// Runs the task. Thousands of these tasks are idle, so the future of each step is boxed and freed when the step ends.
/// The pair is boxed because a future reserves space for each move of a value.
pub(super) async fn run(
    payments: Payments,
    id: Id,
    handle: Arc<ChannelHandle>,
    pair: Box<Pair>,
    keys: PaymentKeys,
    mut inbox: mpsc::Receiver<Command>,
) {
    let mut task = Box::pin(begin(payments, id, handle, pair, keys)).await;
    let mut commands = Vec::new();
    loop {
        let is_running = Box::pin(task.wait(&mut inbox, &mut commands)).await;
        if !is_running || Box::pin(task.step(&mut commands)).await.is_break() {
            return;
        }
    }
}

/// Starts guarding, and resumes the stored payment channel.
async fn begin(
    payments: Payments,
    id: Id,
    handle: Arc<ChannelHandle>,
    pair: Box<Pair>,
    keys: PaymentKeys,
) -> ChannelTask {
    let ledger = pair.record().complete.as_ref();
    if let Err(error) = handle.guarded.begin(ledger, &pair.shown_subs()).await {
        tracing::error!(
            "the local guard cannot watch payment channel {}: {error}",
            hex::encode(&id)
        );
    }
    // Later steps overwrite this record, so the task waits for it, but only after guarding has started.
    let (store, record) = (&payments.0.store, early_key(&id));
    let early = retry_read(|| store.get(&record)).await.unwrap_or_default();
    let early: EarlyPayments = store.decode(&record, &early).unwrap_or_else(|error| {
        tracing::error!("payment channel {}: {error}", hex::encode(&id));
        EarlyPayments::default()
    });
    let mut task = ChannelTask {
        backoff_until: None,
        is_closing: false,
        has_locks: !pair.locks().is_empty(),
        verification: if handle.guarded.is_verified() {
            Verification::Done
        } else {
            Verification::Pending
        },
        is_compared: false,
        callers: Callers::default(),
        sub_callers: BTreeMap::new(),
        keys,
        early: early.payments,
        deferred: Vec::new(),
        has_dropped: false,
        is_removal_requested: false,
        blocked: Blocked::No,
        payments,
        id,
        handle,
        pair,
    };
    task.forget_settled().await; // finish any cleanup interrupted by a crash
    task
}

impl ChannelTask {
    /// Waits for commands or another trigger for a step. Returns false if no more commands can arrive.
    async fn wait(&self, inbox: &mut mpsc::Receiver<Command>, commands: &mut Vec<Command>) -> bool {
        if self.blocked == Blocked::No && self.backoff_until.is_none() {
            return inbox.recv_many(commands, MAX_BATCH_SIZE).await > 0;
        }
        let timer = async {
            match self.backoff_until {
                Some(until) => sleep_until(until).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            count = inbox.recv_many(commands, MAX_BATCH_SIZE) => count > 0,
            () = Box::pin(timer) => true,
            () = Box::pin(self.unblocked()) => true,
        }
    }

    async fn step(&mut self, commands: &mut Vec<Command>) -> ControlFlow<()> {
        self.blocked = Blocked::No;
        commands.splice(..0, std::mem::take(&mut self.deferred));
        let mut hashes = self.hashes(commands);
        if !hashes.is_empty() && !self.prepare(commands).await {
            hashes.clear(); // this refuses all lock changes
        }
        let mut effects = self.handle_with_locks(commands, &hashes);
        // Never send unstored results. The partner retries, and a restart resumes from disk.
        if let Err(error) = self.persist(&mut effects).await {
            tracing::error!("payment channel {}: {error}", hex::encode(&self.id));
            return ControlFlow::Break(());
        }
        self.follow_up(effects).await
    }

    /// Handles the commands in order. Their effects are not stored or sent yet.
    fn handle_commands(&mut self, commands: &mut Vec<Command>, mut context: PairContext) -> Effects {
        context.lacks_guards = self.handle.guarded.lacks_guards();
        let mut effects = Effects {
            locks_before: self.pair.locks(),
            ..Effects::default()
        };
        if self.backoff_until.is_some_and(|until| Instant::now() >= until) {
            self.backoff_until = None;
        }
        let admitted = self.admit();
        for command in commands.drain(..) {
            match command {
                Command::Request(request) => self.request(*request, &mut effects),
                Command::PeerMessage(message) => match &admitted {
                    Some(admitted) => self.receive(*message, &context, admitted, &mut effects),
                    None => self.defer(message),
                },
                Command::Connected => {
                    effects.steps.add(self.pair.resume());
                    if self.must_compare() {
                        effects.steps.ledger.send.push(Kind::Recall(Recall {}));
                    }
                }
                Command::Found(newest) => self.compare(*newest, false, &mut effects),
                Command::OldCopy(newest) => self.compare(*newest, true, &mut effects),
                Command::Opened => {
                    self.handle.is_open.store(true, Ordering::Relaxed);
                    effects.is_opened = true;
                }
                Command::Stop(stopped) => {
                    self.pair.stop();
                    effects.steps.ledger.is_changed = true;
                    effects.stopped.push(stopped);
                }
                Command::Gone => self.is_removal_requested = true,
            }
        }
        if let Some(admitted) = &admitted {
            effects.steps.add(self.propose(&context, admitted));
        }
        effects
    }

    fn receive(
        &mut self,
        message: PeerMessage,
        context: &PairContext,
        _admitted: &Admitted,
        effects: &mut Effects,
    ) {
        let PeerMessage { sub, kind } = message;
        if matches!(&kind, Kind::Refuse(refuse) if refuse.refused.is_empty()) {
            self.backoff_until = Some(Instant::now() + RETRY_DELAY);
        }
        let sub = sub.as_ref();
        let refused = self.pair.refused(sub).cloned();
        let steps = self.pair.received(sub, kind, context);
        let step = sub.map_or(Some(&steps.ledger), |id| steps.subs.get(id));
        if let Some(step) = step.filter(|step| step.is_newer) {
            self.note_complete(sub, refused.as_ref(), &mut effects.writes);
            self.note_incoming(sub, &step.decided, &refused.unwrap_or_default().changes, effects);
        }
        effects.steps.add(steps);
    }

    fn propose(&mut self, context: &PairContext, _admitted: &Admitted) -> Steps {
        if std::mem::take(&mut self.has_dropped) {
            self.payments.0.links.hang_up_on(self.handle.partner);
        }
        if self.handle.is_open.load(Ordering::Relaxed) && self.backoff_until.is_none() {
            self.pair.go_on(context)
        } else {
            Steps::default()
        }
    }

    fn defer(&mut self, message: Box<PeerMessage>) {
        if self.pair.record().is_over {
            return;
        }
        if self.deferred.len() < DEFERRED_MAX {
            self.deferred.push(Command::PeerMessage(message));
        } else {
            self.has_dropped = true;
        }
    }

    /// Returns whether to request the partner's states. The member that opens the payment channel has nothing to lose
    /// before the opening, and the partner may not have a record of the channel yet.
    fn must_compare(&self) -> bool {
        let record = self.pair.record();
        let is_known = record.part() == Part::Follower || self.handle.is_open.load(Ordering::Relaxed);
        is_known && !self.is_compared && !record.is_restored
    }

    /// `is_old_copy` means that the states come from a guard and prove the record to be an old copy.
    fn compare(&mut self, newest: Newest, is_old_copy: bool, effects: &mut Effects) {
        let (was_restored, was_unchecked) = (self.pair.record().is_restored, self.pair.is_unchecked());
        if is_old_copy {
            effects.steps.add(self.pair.mark_old_copy());
        }
        let known = self.pair.complete().clone();
        let steps = self.pair.compare(newest);
        // The partner can withhold a state until the payout, so the first comparison never rules out a payment.
        let is_first = self.pair.record().is_restored && (was_unchecked || !was_restored);
        // A sub-channel's states do not show who has requested them.
        if is_first
            || !steps.subs.is_empty()
            || may_have_paid(self.pair.record().part(), &known, self.pair.complete())
        {
            note_lost_payment(self.handle.partner, &mut effects.writes);
        }
        effects.steps.add(steps);
        self.is_compared = true;
        if !was_restored && self.pair.record().is_restored {
            effects.is_old_copy = true;
            tracing::warn!(
                "payment channel {}: the agent's records are an old copy, because {} has a newer state that \
                 this agent signed. Adopting that state and closing the payment channel; run ordain-agent \
                 payment open to open a new one",
                hex::encode(&self.id),
                if is_old_copy {
                    "a guard".to_owned()
                } else {
                    self.payments.name_of(self.handle.partner)
                }
            );
        }
    }

    fn request(&mut self, request: ChangeRequest, effects: &mut Effects) {
        let ChangeRequest {
            sub,
            changes,
            queued,
            waiting,
            reply,
        } = request;
        if matches!(waiting, Waiting::UntilDecided(_)) && self.keys.len() >= KEYS_MAX {
            let results = vec![Err(PaymentError::PassedOver(Verdict::Full)); changes.len()];
            let _ = reply.send((0, results)); // the caller may have stopped waiting
            return;
        }
        self.handle.undecided.take(queued);
        let mut caller = Caller::new(changes.len(), reply);
        caller.awaits_payout = matches!(waiting, Waiting::UntilDecided(_));
        let mut keys = match waiting {
            Waiting::UntilDispute => Vec::new(),
            Waiting::UntilDecided(keys) => keys,
        }
        .into_iter();
        for change in changes {
            let first = match &change {
                Change::OpenSub(open) => open.first.clone(),
                _ => None,
            };
            let number = self.pair.request(sub.as_ref(), change);
            if let (Some(key), Ok(number)) = (keys.next(), number) {
                if first.is_some() {
                    note_id(
                        &key,
                        opened_sub(&self.id, self.pair.record().part(), number, first),
                    );
                }
                let slot = slot(&self.id, sub.as_ref(), number);
                key.bind(&slot, &mut effects.writes);
                self.keys.insert(slot, key);
            }
            // The payment is listed as in flight, so it must survive a restart even while it waits for an earlier one.
            if caller.awaits_payout && number.is_ok() {
                effects.steps.step_mut(sub.as_ref()).is_changed = true;
            }
            caller.add(number);
        }
        match sub {
            None => self.callers.wait(caller),
            Some(id) => self.sub_callers.entry(id).or_default().wait(caller),
        }
    }

    /// Stores the new states on disk and with a guard.
    async fn persist(&mut self, effects: &mut Effects) -> Result<(), PaymentError> {
        self.compare_with_payout(effects);
        if effects.is_old_copy {
            // The local watcher must get the adopted states even while a full disk delays the first write.
            let payments = self.payments.clone();
            let (skipped, stored) =
                tokio::join!(biased; payments.skip_numbers(), self.persist_states(effects));
            skipped?;
            stored?;
        } else {
            self.persist_states(effects).await?;
        }
        if self.handle.guarded.is_old_copy() {
            // The guard's state may replace the new state, so the new state must not be sent or reported.
            let steps = &mut effects.steps;
            for step in steps.subs.values_mut().chain([&mut steps.ledger]) {
                step.send.retain(|kind| matches!(kind, Kind::Recall(_)));
            }
            effects.decisions.clear();
            let mut writes = Writes::new();
            for key in &effects.decided_keys {
                key.decide(&Outcome::Lost, &mut writes);
            }
            if !writes.is_empty() {
                self.payments.0.store.write(writes).await?;
            }
        }
        self.verify_locks();
        // Removal is decided first, so that the reports cover the whole payout.
        effects.removal = self.admit_removal();
        self.report_early(effects).await?;
        if let Err(error) = self.note_payout(effects).await {
            tracing::warn!("cannot report the payments of a payout (retrying): {error}");
            self.is_removal_requested |= effects.removal.take().is_some();
            self.backoff_until = Some(Instant::now() + RETRY_DELAY);
        }
        if let Some(current) = &effects.removal {
            let mut writes = self.deletions(current);
            writes.append(&mut effects.writes);
            let decided = self.decide_keys(&effects.decisions, &mut writes);
            // Adopting a newer state after a restore removes requests without their verdicts.
            let unknown = self.end_keys(&[], &PaymentError::Undecided, &mut writes);
            effects.decided_keys.extend(decided.into_iter().chain(unknown));
            self.payments.0.store.write(writes).await?;
        }
        Ok(())
    }

    /// Reports the incoming payments of a payout and, once it is complete, decides this member's open requests.
    async fn note_payout(&mut self, effects: &mut Effects) -> Result<(), StoreError> {
        self.report_collected(effects).await?;
        if effects.removal.is_some() {
            self.note_refunds(&mut effects.writes)?;
            self.note_lost_in_payout(&mut effects.writes)?;
            effects.decisions.extend(self.decided_by_payout()?);
        }
        Ok(())
    }

    async fn persist_states(&mut self, effects: &mut Effects) -> Result<(), PaymentError> {
        let mut writes = self.writes(effects);
        writes.append(&mut effects.writes);
        for (hash, _) in self.cancelled(&effects.steps.ledger.decided) {
            self.payments.note_refund(&hash, &mut writes);
        }
        effects.decisions = self.decided_by_states(effects);
        effects.decided_keys = self.decide_keys(&effects.decisions, &mut writes);
        let receiving = self.note_received(effects, &mut writes);
        if writes.is_empty() {
            return Ok(());
        }
        let steps = &effects.steps;
        // Void states are published too, because the partner may have secretly signed the refused state.
        let ledger = self.pair.record().complete.as_ref();
        let ledger = ledger.filter(|_| steps.ledger.is_newer);
        let mut subs = Vec::new();
        if steps.subs.values().any(|step| step.is_newer) {
            subs = self.pair.shown_subs();
        }
        // A full disk may delay the write beyond the dispute window, so the states are published to the local watcher
        // without waiting for the write.
        let guarded = &self.handle.guarded;
        let written = self.payments.0.store.write(writes);
        let (written, published) = tokio::join!(written, guarded.publish_locally(ledger, &subs));
        written?;
        if let Err(error) = published {
            let id = hex::encode(&self.id);
            tracing::error!(
                "payment channel {id}: cannot publish the newest state to the local watcher: {error}"
            );
        }
        // Publish to remote guards only after the write, so that a remote guard is never ahead of intact records.
        guarded.publish_remotely(ledger, &subs).await;
        drop(receiving);
        self.handle.share(&self.pair);
        self.note_locks(&effects.steps.ledger.decided);
        Ok(())
    }

    fn deletions(&self, _current: &Current) -> Writes {
        let subs = self.pair.subs().map(|sub| sub_key(&self.id, sub));
        let all = subs.chain([
            record_key(&self.id),
            early_key(&self.id),
            collected::cursor_key(&self.id),
        ]);
        let voided = self.pair.records().flat_map(|(sub, _)| self.void_keys(sub));
        all.chain(voided).map(|key| (key, None)).collect()
    }

    fn writes(&self, effects: &Effects) -> Writes {
        let mut writes = Writes::new();
        if effects.steps.ledger.is_changed {
            let record = self.pair.record().encode_to_vec();
            writes.insert(record_key(&self.id), Some(record));
        }
        for (sub, _) in effects.steps.subs.iter().filter(|(_, step)| step.is_changed) {
            let record = self.pair.sub_record(sub).map(prost::Message::encode_to_vec);
            writes.insert(sub_key(&self.id, sub), record);
        }
        writes
    }

    /// Sends messages and responds to callers once everything is stored.
    async fn follow_up(&mut self, effects: Effects) -> ControlFlow<()> {
        if effects.is_opened {
            self.note_locks(&[]); // the locks can be settled now
        }
        for payment in effects.received {
            let _ = self.payments.0.received.send(payment); // there may be no subscribers
        }
        let Steps { ledger, mut subs } = effects.steps;
        let mut messages = self.messages(&Id::new(), ledger.send);
        for (id, step) in &mut subs {
            messages.extend(self.messages(id, std::mem::take(&mut step.send)));
        }
        self.payments.0.links.send(self.handle.partner, messages);
        if effects.removal.is_some() {
            self.handle.undecided.clear();
        } else {
            self.handle.undecided.update(&self.pair);
        }
        drop(effects.decided_keys);
        self.respond(effects.decisions);
        if ledger.must_close && !std::mem::replace(&mut self.is_closing, true) {
            self.payments.close_soon(self.id.clone());
        }
        for stopped in effects.stopped {
            let _ = stopped.send(());
        }
        if ledger.is_newer {
            self.forget_settled().await;
        }
        if self.pair.is_over() || effects.removal.is_some() {
            self.give_up(effects.removal.is_some());
        }
        if let Some(current) = effects.removal {
            let subs: Vec<_> = self.pair.subs().cloned().collect();
            self.handle.guarded.forget(&subs, current).await;
            self.payments.forget(&self.id);
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    /// Builds the messages for the partner. `sub` is empty for the payment channel itself.
    fn messages(&self, sub: &Id, kinds: Vec<Kind>) -> Vec<PairMessage> {
        let message = |kind| PairMessage {
            id: self.id.clone(),
            sub: sub.clone(),
            kind: Some(kind),
        };
        kinds.into_iter().map(message).collect()
    }

    /// Removes settled sub-channels. A guard has the state that settles them.
    async fn forget_settled(&mut self) {
        let settled = self.pair.forget_settled();
        if settled.is_empty() {
            return;
        }
        self.handle.guarded.settled(&settled).await;
        // A restored record may lack the states that decided its open requests.
        let why = if self.pair.record().is_restored {
            PaymentError::Undecided
        } else {
            RequestError::NoSub.into()
        };
        let mut writes = Writes::new();
        let mut keys = Vec::new();
        for sub in &settled {
            writes.insert(sub_key(&self.id, sub), None);
            writes.extend(self.void_keys(Some(sub)).map(|key| (key, None)));
            keys.extend(self.end_keys(&key(&[&slot_prefix(&self.id), sub]), &why, &mut writes));
        }
        if let Err(error) = self.payments.0.store.write(writes).await {
            tracing::warn!("cannot delete a settled sub-channel (retrying at the next start): {error}");
        }
        drop(keys);
        self.handle.undecided.update(&self.pair);
        for sub in settled {
            if let Some(mut callers) = self.sub_callers.remove(&sub) {
                callers.give_up(&why);
            }
        }
    }
}
