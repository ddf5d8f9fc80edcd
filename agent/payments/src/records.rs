//! A member's payment channels: their records, their tasks, and the dispatch of incoming messages to the tasks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::links::PeerEvent;
use super::opening::decline;
use super::pair::Pair;
use super::restore::undecided::UndecidedPayments;
use super::task::{self, Command, PeerMessage};
use super::{ChannelHandle, Family, Payments};
use crate::wire::payments::{Pair as Record, PairMessage, pair_message};
use state::account::Account;
use state::fold::state::after_prefix;
use state::fold::{Source as _, key};
use state::modules::settlement::states::{Id, channel_id, other};
use state::store::StoreError;

const RECORDS: &[u8] = b"pair/";
const SUB_RECORDS: &[u8] = b"sub/";
/// Command queue capacity for each payment channel task.
const COMMANDS_MAX: usize = 1024;

impl Payments {
    /// Loads the record of each payment channel together with its sub-channel records.
    pub(super) fn records(&self) -> Result<Vec<(Record, Vec<Record>)>, StoreError> {
        let view = self.0.store.view()?;
        let store = &self.0.store;
        let read = |area: &[u8]| {
            // Skip the bare prefix, under which the store keeps its format version.
            let from = [area, &[0]].concat();
            let records = view.scan(&from, &after_prefix(area), usize::MAX);
            let records = records.map_err(|error| store.error(error.to_string()))?;
            let read = |(key, value): (Vec<u8>, Vec<u8>)| store.decode(&key, &value);
            records.into_iter().map(read).collect::<Result<Vec<Record>, _>>()
        };
        let mut subs: BTreeMap<Id, Vec<Record>> = BTreeMap::new();
        for sub in read(SUB_RECORDS)? {
            subs.entry(id_of(&sub)).or_default().push(sub);
        }
        let records = read(RECORDS)?.into_iter().map(|record| {
            let subs = subs.remove(&id_of(&record)).unwrap_or_default();
            (record, subs)
        });
        Ok(records.collect())
    }

    /// Registers a payment channel and returns its task, which has to be spawned.
    pub(super) fn add_channel(
        &self,
        record: Record,
        subs: Vec<Record>,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        let params = record.params.as_ref()?;
        let id = channel_id(params);
        let partner = params.account(other(record.part()))?;
        self.0.guards.own.set_reserved(&id, true);
        self.0.partners.note_recorded(&record.partner, partner);
        let window = params.window;
        let (commands, inbox) = mpsc::channel(COMMANDS_MAX);
        let closing = CancellationToken::new();
        let is_open = matches!(self.in_state(&id), Ok(Some(_)));
        let pair = Box::new(Pair::new(record, subs, self.0.key.clone()));
        let record = pair.record();
        let keys = task::resume_keys(self.0.submitter.keys(), &id);
        let handle = Arc::new(ChannelHandle {
            commands,
            partner,
            organisation: record.organisation.clone(),
            window,
            family: watch::Sender::new(Arc::new(Family::from_pair(&pair))),
            guarded: self
                .0
                .guards
                .for_channel(record, pair.shown_subs(), closing.clone(), self),
            undecided: UndecidedPayments::from_pair(&pair),
            is_open: AtomicBool::new(is_open),
            is_restored: AtomicBool::new(record.is_restored),
            added: Instant::now(),
            closing,
        });
        let is_usable = is_open && !pair.is_over() && handle.guarded.is_verified();
        self.0.locks.set(&id, is_usable, pair.locks());
        self.0.handles.lock().insert(id.clone(), Arc::clone(&handle));
        self.0.opened.send_modify(|count| *count += 1);
        if record.is_restored {
            self.query_guards(&id);
        }
        Some(task::run(self.clone(), id, handle, pair, keys, inbox))
    }

    /// Reserves an ID that has no record yet. Returns false if it belongs to an application.
    pub(super) fn reserve(&self, id: &Id) -> bool {
        let watcher = &self.0.guards.own;
        watcher.set_reserved(id, true);
        let is_free = !watcher.is_for_application(id);
        watcher.set_reserved(id, is_free);
        is_free
    }

    /// Registers a new payment channel and starts its task.
    pub(super) fn add(&self, record: Record) {
        if let Some(work) = self.add_channel(record, Vec::new()) {
            self.0.task_group.spawn(work);
        }
    }

    /// Stores and adds a record, and returns false if the ID already has one. The caller must hold the `adding` lock.
    pub(super) async fn store_if_new(&self, id: &Id, record: Record) -> Result<bool, StoreError> {
        if self.handle(id).is_ok() {
            return Ok(false);
        }
        self.write(id, &record).await?;
        self.add(record);
        Ok(true)
    }

    /// Removes a payment channel that is closed and paid out.
    pub(super) fn forget(&self, id: &Id) {
        self.0.guards.own.set_reserved(id, false);
        self.0.handles.lock().remove(id);
        self.0.locks.set(id, false, BTreeMap::new());
        self.0.opened.send_modify(|count| *count += 1);
    }

    /// Dispatches messages from other members to the payment channels.
    pub(super) async fn receive(self, mut peer_events: mpsc::Receiver<PeerEvent>) {
        while let Some(event) = peer_events.recv().await {
            match event {
                PeerEvent::Connected(account) => {
                    self.0.partners.note_connected(account);
                    let handles: Vec<_> = self.0.handles.lock().values().cloned().collect();
                    for handle in handles.into_iter().filter(|handle| handle.partner == account) {
                        self.send_without_blocking(&handle, Command::Connected);
                    }
                }
                PeerEvent::Said(account, messages) => {
                    for message in messages {
                        self.take(account, message);
                    }
                }
            }
        }
    }

    /// Passes a command to a payment channel's task without blocking, so that a full queue cannot delay other payment
    /// channels. If the queue is full, the connection is closed, and pending messages are resent on the next
    /// connection.
    fn send_without_blocking(&self, handle: &ChannelHandle, command: Command) {
        // A closed queue is ignored, because its task has finished.
        if let Err(TrySendError::Full(_)) = handle.commands.try_send(command) {
            self.0.links.hang_up_on(handle.partner);
        }
    }

    fn take(&self, from: Account, message: PairMessage) {
        self.0.swaps.take(self.0.replica.channel(), from, &message);
        let PairMessage {
            id,
            sub,
            kind: Some(kind),
        } = message
        else {
            return;
        };
        match kind {
            pair_message::Kind::Offer(offer) if offer.signature.is_empty() => self.report_guards(from, id),
            pair_message::Kind::Offer(offer) => self.offered(from, *offer),
            pair_message::Kind::Accept(accept) => self.on_response(from, &id, Ok(accept.signature)),
            pair_message::Kind::Decline(decline) => {
                if let Some(inquiry) = self.0.inquiries.lock().remove(&id) {
                    let _ = inquiry.send(decline.lacks_guards); // the opening may have timed out
                }
                self.declined(from, &id, decline.reason);
            }
            kind => {
                let handle = self.0.handles.lock().get(&id).cloned();
                if handle.is_none() && matches!(kind, pair_message::Kind::Recall(_)) {
                    let reason = "unknown payment channel".to_owned();
                    return self.send_to(from, &id, decline(reason));
                }
                let Some(handle) = handle.filter(|handle| handle.partner == from) else {
                    return;
                };
                let command = match kind {
                    pair_message::Kind::Recall(_) => {
                        // Respond here, because the task may be waiting for a guard.
                        let newest = handle.family.borrow().newest();
                        return self.send_to(from, &id, pair_message::Kind::Newest(newest));
                    }
                    pair_message::Kind::Newest(newest) => Command::Found(Box::new(newest)),
                    kind => Command::PeerMessage(Box::new(PeerMessage {
                        sub: Some(sub).filter(|sub| !sub.is_empty()),
                        kind,
                    })),
                };
                self.send_without_blocking(&handle, command);
            }
        }
    }
}

impl ChannelHandle {
    /// Publishes the stored states.
    pub(super) fn share(&self, pair: &Pair) {
        self.is_restored
            .store(pair.record().is_restored, Ordering::Relaxed);
        self.family.send_replace(Arc::new(Family::from_pair(pair)));
    }
}

/// Returns the payment channel ID of a record. For a sub-channel's record, this is the parent's ID.
fn id_of(record: &Record) -> Id {
    record.params.as_ref().map_or_default(channel_id)
}

/// Returns the key under which the member stores a payment channel's record.
pub fn record_key(id: &[u8]) -> Vec<u8> {
    key(&[RECORDS, id])
}

/// Returns the key of a sub-channel's record.
pub(super) fn sub_key(id: &[u8], sub: &[u8]) -> Vec<u8> {
    key(&[SUB_RECORDS, id, sub])
}
