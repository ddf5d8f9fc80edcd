//! The watchers' interface to the ordering channel: [`Submitter`] registers states, and [`Events`] reports events.
//!
//! ```text
//! Replica ──a block──> one reader ──> wakes only the followers of the affected payment channels
//! ```
//!
//! A block wakes only the subscribers to the payment channels that it affects.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::{self, BoxStream, StreamExt as _};
use hoist_futures::hoist_futures;
use parking_lot::Mutex;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::sync::DropGuard;

use super::event::read_new;
use super::{
    AdjudicatorEvent, EventSubscriber, PaymentChannelId, Registerer, SignedState, SubmitError, WatchError,
};
use state::fold::Code;
use state::modules::settlement;
use state::modules::settlement::states::{canonical, channel_id};
use state::replica::{Position, Replica};
use state::store::StoreError;
use state::submit::Submitter;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{LedgerState, Register, SettlementMessage, ShownSub};
use state::wire::swap_channel::SwapChannelMessage;

/// Maximum number of events read per batch.
const MAX_BATCH_SIZE: usize = 100;

#[async_trait]
#[hoist_futures]
impl Registerer for Submitter {
    async fn register(&self, ct: CancellationToken, family: Vec<SignedState>) -> Result<(), SubmitError> {
        let Some(register) = to_register(family) else {
            return Ok(());
        };
        let message = SettlementMessage {
            kind: Some(Kind::Register(register)),
        };
        // If a submission with the same key is pending, this call joins that submission.
        let key = submission_key(&message);
        let submitted = self.submit_unrecorded(key.as_bytes(), settlement::NAME, &message);
        let submitted = ct.run_until_cancelled(submitted).await;
        match submitted.ok_or(SubmitError::Cancelled)? {
            Ok(Code::Ok | Code::Same) => Ok(()),
            Ok(code) => Err(SubmitError::Refused(code)),
            Err(error) => Err(SubmitError::Failed(error.to_string())),
        }
    }
}

/// Combines the states into one message. Returns `None` if there are none.
fn to_register(family: Vec<SignedState>) -> Option<Register> {
    let mut register = Register {
        id: channel_id(&family.first()?.params),
        ..Register::default()
    };
    for SignedState { sub, state, .. } in family {
        match sub {
            None => register.ledger = state,
            Some(_) if state.is_none() => {} // version 0 needs no registration
            Some(_) => register.subs.push(ShownSub { sub, state }),
        }
    }
    Some(register)
}

/// Returns a human-readable key that is identical for identical messages.
pub(crate) fn submission_key(message: &SettlementMessage) -> String {
    let what = match &message.kind {
        Some(Kind::Register(register)) => {
            let ledger = register.ledger.as_ref();
            let state: Option<LedgerState> = ledger.and_then(|signed| canonical(&signed.body));
            let version = state.map_or(0, |state| state.version);
            format!("register/{}/{version}", hex::encode(&register.id))
        }
        Some(Kind::Conclude(conclude)) => format!("conclude/{}", hex::encode(&conclude.id)),
        Some(Kind::Reveal(_)) => "reveal".to_owned(),
        _ => settlement::NAME.to_owned(),
    };
    let hash = Sha256::digest(message.encode_to_vec());
    format!("{what}/{}", hex::encode(&hash[..8]))
}

/// Like `submission_key`, for a message about the swap channel `id`.
pub(crate) fn swap_submission_key(id: &[u8], message: &SwapChannelMessage) -> String {
    let hash = Sha256::digest(message.encode_to_vec());
    format!("swap/{}/{}", hex::encode(id), hex::encode(&hash[..8]))
}

/// Events about payment channels, from the replica of the ordering channel. Cheap to clone.
#[derive(Clone)]
pub struct Events {
    replica: Replica,
    wanted: Followers,
    /// Stops the reader when the last handle is dropped.
    _reader: Arc<DropGuard>,
}

/// Followed payment channels, with a signal for each.
type Followers = Arc<Mutex<BTreeMap<PaymentChannelId, watch::Sender<()>>>>;

impl Events {
    /// Must be called within a runtime.
    pub fn new(replica: Replica) -> Self {
        let (wanted, over) = (Followers::default(), CancellationToken::new());
        // Subscribers read older events themselves.
        let mut position = replica.position();
        let next = position.borrow_and_update().next_event;
        let reader = wake(replica.clone(), position, next, Arc::clone(&wanted));
        let reader = supervisor::Task::scoped("watcher events").run(reader);
        tokio::spawn(over.clone().run_until_cancelled_owned(reader));
        Self {
            replica,
            wanted,
            _reader: Arc::new(over.drop_guard()),
        }
    }

    fn follow(&self, id: PaymentChannelId, next: u64) -> BoxStream<'static, AdjudicatorEvent> {
        let woken = self.wanted.lock().entry(id.clone()).or_default().subscribe();
        let follower = Follower {
            events: self.clone(),
            id,
            next,
            woken,
            read: VecDeque::new(),
        };
        let events = stream::unfold(follower, |mut follower| async move {
            let event = follower.next().await?;
            Some((event, follower))
        });
        events.boxed()
    }

    /// Returns the number of the newest event for `id`, or 0 if there is none.
    fn newest(&self, id: &[u8]) -> Result<u64, StoreError> {
        let (mut newest, mut first) = (0, 0);
        while let Some((last, _)) = self.replica.events_about(id, first, MAX_BATCH_SIZE)?.last() {
            (newest, first) = (*last, last + 1);
        }
        Ok(newest)
    }
}

#[async_trait]
#[hoist_futures]
impl EventSubscriber for Events {
    async fn subscribe(
        &self,
        _ct: CancellationToken,
        id: PaymentChannelId,
    ) -> Result<BoxStream<'static, AdjudicatorEvent>, WatchError> {
        let newest = self.newest(&id);
        let newest = newest.map_err(|error| WatchError::Subscription(error.to_string()))?;
        Ok(self.follow(id, newest))
    }

    async fn subscribe_from(
        &self,
        _ct: CancellationToken,
        id: PaymentChannelId,
        first: u64,
    ) -> Result<BoxStream<'static, AdjudicatorEvent>, WatchError> {
        Ok(self.follow(id, first))
    }
}

/// Wakes the followers of each payment channel that has events, starting at number `next`.
async fn wake(replica: Replica, mut position: watch::Receiver<Position>, mut next: u64, wanted: Followers) {
    while position.changed().await.is_ok() {
        loop {
            match read_new(&replica, &mut next) {
                Ok(None) => break,
                Ok(Some(events)) => {
                    let wanted = wanted.lock();
                    let followed = events.iter().filter_map(|event| wanted.get(&event.id));
                    followed.for_each(|woken| woken.send_replace(()));
                }
                Err(error) => {
                    // Retried at the next block, without skipping any events.
                    tracing::warn!("cannot read payment channel events: {error}");
                    break;
                }
            }
        }
    }
}

/// A subscriber to a payment channel's events.
struct Follower {
    events: Events,
    id: PaymentChannelId,
    /// Number of the next event to read.
    next: u64,
    woken: watch::Receiver<()>,
    /// Events that have been read but not yet delivered.
    read: VecDeque<AdjudicatorEvent>,
}

impl Follower {
    async fn next(&mut self) -> Option<AdjudicatorEvent> {
        loop {
            if let Some(event) = self.read.pop_front() {
                return Some(event);
            }
            self.woken.mark_unchanged(); // events that arrive during the read trigger another wake-up
            let events = self
                .events
                .replica
                .events_about(&self.id, self.next, MAX_BATCH_SIZE);
            let events = events
                .inspect_err(|error| tracing::warn!("payment channel {}: {error}", hex::encode(&self.id)))
                .ok()?;
            let Some((last, _)) = events.last() else {
                self.woken.changed().await.ok()?;
                continue;
            };
            self.next = last + 1;
            let read = events
                .iter()
                .filter_map(|(number, event)| AdjudicatorEvent::read(*number, event));
            self.read.extend(read);
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut wanted = self.events.wanted.lock();
        if wanted
            .get(&self.id)
            .is_some_and(|woken| woken.receiver_count() <= 1)
        {
            wanted.remove(&self.id); // this was the last follower
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use state::wire::settlement::{Conclude, Params, Signed, Sub};

    fn state(sub: Option<&'static [u8]>, body: Option<&'static [u8]>) -> SignedState {
        SignedState {
            params: Params::default(),
            sub: sub.map(|nonce| Sub {
                nonce: Bytes::from_static(nonce),
                first: None,
            }),
            state: body.map(|body| Signed {
                body: Bytes::from_static(body),
                ..Signed::default()
            }),
        }
    }

    #[test]
    fn register_includes_all_signed_states_of_family() {
        assert_eq!(to_register(Vec::new()), None);
        let family = vec![
            state(None, Some(b"ledger")),
            state(Some(b"1"), None),
            state(Some(b"2"), Some(b"sub")),
        ];
        let register = to_register(family).unwrap();
        assert_eq!(register.id, channel_id(&Params::default()));
        assert_eq!(register.ledger.unwrap().body, &b"ledger"[..]);
        assert_eq!(register.subs.len(), 1);
        assert_eq!(register.closer, None, "a guard closes nothing");
    }

    #[test]
    fn only_identical_messages_share_a_key() {
        let key = |kind| submission_key(&SettlementMessage { kind: Some(kind) });
        let register =
            |body: &'static [u8]| Kind::Register(to_register(vec![state(None, Some(body))]).unwrap());
        assert_eq!(key(register(b"1")), key(register(b"1")));
        assert_ne!(key(register(b"1")), key(register(b"2")));
        let id = Bytes::from_static(&[0xab]);
        assert!(key(Kind::Conclude(Conclude { id })).starts_with("conclude/ab/"));
    }
}
