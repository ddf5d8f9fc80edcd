//! The loop that drives all hash locks.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::time::{sleep, timeout};

use super::next::{Facts, LockAction};
use super::registry::ChannelLock;
use crate::guarded::check_guards;
use crate::pair::LockStatus;
use crate::pair::changes::REASON_BYTES_MAX;
use crate::preimages::{Hash, Preimage, hash};
use crate::watch::channel::submission_key;
use crate::watch::defence::delay;
use crate::wire::payments::request::Change;
use crate::wire::payments::{AddLock, CancelLock, SettleLock};
use crate::{PaymentError, Payments};
use state::fold::beats;
use state::modules::settlement::states::Id;
use state::modules::settlement::{self, revealed_at};
use state::modules::{clock, setup};
use state::store::StoreError;
use state::wire::replica::Event;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Reveal, Revealed, SettlementMessage};

/// How long the next hop may take to sign.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the next hop may take to settle a lock whose receipt it has sent. A reveal costs a transaction.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// Interval between checks of all locks while there is no new beat.
const POLL_INTERVAL: Duration = Duration::from_mins(1);
/// Maximum number of events read per batch.
const EVENTS_MAX: usize = 1000;
const TOO_FEW_GUARDS: &str = "the payee or a member on the route has too few guards; it must set \
    `Channel.Guards: [HOST:PORT]` or `Channel.WithoutGuard: go on`";

impl Payments {
    /// Drives all hash locks while the agent runs.
    pub async fn keep_routes(self) {
        let mut position = self.0.replica.position();
        let mut next_event = position.borrow().next_event;
        let mut last_beat = None;
        loop {
            let beat = position.borrow_and_update().beat;
            let is_new = last_beat.replace(beat) != Some(beat);
            let hashes = self.0.locks.take_changed(is_new);
            if let Err(error) = self.check_all(hashes, &mut next_event) {
                tracing::warn!("cannot process routed payments (retrying at the next block): {error}");
                last_beat = None; // forces a check of all locks next time
            }
            tokio::select! {
                changed = position.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = self.0.locks.changed() => {}
                () = sleep(POLL_INTERVAL) => last_beat = None,
            }
        }
    }

    /// Starts the next action for each hash. After an error, the check is repeated at the next block.
    fn check_all(&self, mut hashes: BTreeSet<Hash>, next_event: &mut u64) -> Result<(), StoreError> {
        if self.0.locks.is_empty() {
            *next_event = self.0.replica.position().borrow().next_event;
            return Ok(());
        }
        while let Some(shown) = self.shown(next_event)? {
            hashes.extend(shown);
        }
        // An unreadable record must not delay the other hashes, whose cached preimages the guards may need.
        let mut result = Ok(());
        for hash in &hashes {
            result = result.and(self.advance_route(hash));
        }
        result
    }

    /// Returns the hashes revealed on the ordering channel starting at event number `next`, or `None` if there are no
    /// new events.
    fn shown(&self, next: &mut u64) -> Result<Option<Vec<Hash>>, StoreError> {
        let events = self.0.replica.events(*next, EVENTS_MAX)?;
        let Some((last, _)) = events.last() else {
            return Ok(None);
        };
        *next = last + 1;
        let is_revealed =
            |event: &Event| event.module == settlement::NAME && event.kind == settlement::REVEALED;
        let revealed = events.iter().filter(|(_, event)| is_revealed(event));
        let preimages = revealed.filter_map(|(_, event)| read_revealed(&event.data));
        Ok(Some(preimages.map(|preimage| hash(&preimage)).collect()))
    }

    /// Starts the next action for a hash. The arbitrator decides whether a payment channel has to be closed for it.
    pub(crate) fn advance_route(&self, hash: &Hash) -> Result<(), StoreError> {
        let case = self.0.locks.case(hash);
        if case.places.is_empty() && !case.is_paid {
            return Ok(());
        }
        let preimage = self.0.preimages.try_get(hash)?;
        let mut facts = self.0.replica.read(|state| Facts {
            now: clock::beat(state),
            delay: delay(state),
            revealed: revealed_at(state, hash),
            is_known: preimage.is_some(),
            invoice: None,
            outgoing: case.outgoing(),
            why: case.why.clone(),
        })?;
        if facts.revealed.is_some() && !facts.is_known {
            self.learn_revealed(hash)?;
        }
        if case.is_paid {
            self.notify_payers(hash, preimage, &facts);
        }
        if !facts.is_known {
            let receivable = self.receivable(hash)?;
            let receivable = receivable.filter(|receivable| facts.now < receivable.until);
            facts.invoice = receivable.map(|receivable| (receivable.asset, receivable.amount));
        }
        for (id, channel_lock) in case.places {
            if channel_lock.lock.is_incoming {
                self.start_action(*hash, id, channel_lock, &facts);
            } else if let Some(receipt) = preimage.filter(|_| facts.revealed.is_none())
                && facts.now < channel_lock.lock.expiry
                && self.0.locks.begin(hash, &id)
            {
                self.0.task_group.spawn(self.clone().complete(id, receipt));
            }
        }
        Ok(())
    }

    /// Reveals the receipt of this member's own payment unless the lock is settled soon. The lock then pays the next hop
    /// even if that member stays offline.
    async fn complete(self, id: Id, receipt: Preimage) {
        let hash = hash(&receipt);
        sleep(SETTLE_TIME).await;
        if self.may_return(&hash).unwrap_or(true) && !self.is_foreign(&hash).unwrap_or(false) {
            let preimage = Bytes::copy_from_slice(&receipt);
            let kind = Some(Kind::Reveal(Reveal { preimage }));
            let message = SettlementMessage { kind };
            let (key, submitter) = (submission_key(&message), &self.0.submitter);
            let revealing = submitter.submit_unrecorded(key.as_bytes(), settlement::NAME, &message);
            if let Err(error) = revealing.await {
                tracing::warn!("cannot reveal the receipt of a payment (retrying at the next beat): {error}");
            }
        }
        self.0.locks.end(&hash, &id);
    }

    /// Stores a preimage that was revealed on the ordering channel.
    fn learn_revealed(&self, hash: &Hash) -> Result<(), StoreError> {
        let events = self.0.replica.events_about(hash, 0, 1)?;
        let preimage = events.first().and_then(|(_, event)| read_revealed(&event.data));
        if let Some(preimage) = preimage {
            let payments = self.clone();
            self.0.task_group.spawn(async move {
                if let Err(error) = payments.learn(preimage).await {
                    tracing::error!("{error}");
                }
            });
        }
        Ok(())
    }

    /// Completes this member's own payment once its result is known.
    fn notify_payers(&self, hash: &Hash, preimage: Option<Preimage>, facts: &Facts) {
        let is_claimed = |expiry| facts.revealed.is_some_and(|beat| beat < expiry);
        let outcome = match preimage {
            Some(_) if !facts.outgoing.is_none_or(is_claimed) => return,
            Some(receipt) => Ok(receipt),
            None if facts.outgoing.is_some() || facts.revealed.is_some() => return,
            None => {
                let why = facts.why.as_deref().unwrap_or("the payment channel was closed");
                Err(PaymentError::GivenBack(why.to_owned()))
            }
        };
        self.0.locks.tell_payers(hash, &outcome);
    }

    fn start_action(&self, hash: Hash, id: Id, channel_lock: ChannelLock, facts: &Facts) {
        let mut next = LockAction::of(&channel_lock.lock, facts);
        let is_new_risk = channel_lock.is_open && matches!(next, LockAction::Accept | LockAction::PassOn);
        if is_new_risk && self.handle(&id).is_ok_and(|handle| handle.guarded.lacks_guards()) {
            next = LockAction::GiveBack(TOO_FEW_GUARDS.to_owned());
        }
        let is_needed = match next {
            LockAction::Wait => false,
            // The guards need the preimage even if signing has stopped.
            LockAction::Settle => true,
            // After a restore the payer may know the preimage already. A payment channel that is not open pays nothing.
            // A record that is merely unverified waits, because its guards may turn out to be too few.
            LockAction::Accept => {
                let has_stopped = self
                    .handle(&id)
                    .is_ok_and(|handle| handle.family.borrow().is_over);
                channel_lock.is_open || (has_stopped && matches!(self.in_state(&id), Ok(Some(_))))
            }
            LockAction::PassOn | LockAction::GiveBack(_) => channel_lock.is_open,
        };
        if !is_needed || !self.0.locks.begin(&hash, &id) {
            return;
        }
        let payments = self.clone();
        self.0.task_group.spawn(async move {
            let does_more = matches!(next, LockAction::PassOn | LockAction::Accept);
            let result = payments.execute(next, &hash, &id, &channel_lock).await;
            if let Err(error) = &result {
                let (lock, channel) = (hex::encode(hash), hex::encode(&id));
                tracing::info!("retrying lock {lock} in payment channel {channel}: {error}");
                sleep(payments.0.locks.pause(&hash, &id)).await;
            }
            payments.0.locks.end(&hash, &id);
            if does_more || result.is_err() {
                payments.0.locks.recheck(&hash);
            }
        });
    }

    async fn execute(
        &self,
        next: LockAction,
        hash: &Hash,
        id: &Id,
        channel_lock: &ChannelLock,
    ) -> Result<(), PaymentError> {
        match next {
            LockAction::Wait => Ok(()),
            LockAction::Accept => {
                let receivable = self.receivable(hash)?.unwrap_or_default();
                match Preimage::try_from(&receivable.preimage[..]) {
                    Ok(preimage) => Ok(self.learn(preimage).await?),
                    Err(_) => Ok(()),
                }
            }
            LockAction::PassOn => {
                self.current().await?;
                // Record the failure reason before forwarding, so that the payment is never forwarded twice.
                self.0
                    .locks
                    .note_return(hash, "the next hop cancelled the payment");
                match timeout(RESPONSE_TIMEOUT, self.forward_lock(hash, &channel_lock.lock)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => self.0.locks.note_return(hash, &error.to_string()),
                    // After the incoming lock is cancelled, no lock to the next hop is signed.
                    Err(_) => self
                        .0
                        .locks
                        .note_return(hash, "the next hop did not respond in time"),
                }
                Ok(())
            }
            LockAction::Settle => self.settle(hash, id, channel_lock).await,
            LockAction::GiveBack(reason) => {
                let cancel = CancelLock {
                    hash: Bytes::copy_from_slice(hash),
                    reason: shorten(reason),
                };
                self.request_change(id, None, Change::CancelLock(Box::new(cancel)))
                    .await?;
                Ok(())
            }
        }
    }

    /// Forwards a payment to the next hop.
    async fn forward_lock(&self, hash: &Hash, lock: &LockStatus) -> Result<(), PaymentError> {
        let terms = &self.0.terms;
        let most = terms.forward.get(&lock.asset).copied().unwrap_or(0);
        if lock.amount > most {
            return Err(PaymentError::TooMuch {
                asset: lock.asset.clone(),
                most,
            });
        }
        let earlier = self
            .0
            .replica
            .read(|state| beats(&setup::current(state), terms.hop_delta))?;
        let (next, behind) = lock.route.split_first().ok_or(PaymentError::RouteTooLong)?;
        let onward = AddLock {
            amount: lock.amount,
            hash: Bytes::copy_from_slice(hash),
            expiry: lock.expiry.saturating_sub(earlier),
            route: behind.to_vec(),
            ..AddLock::default()
        };
        // The next member could cancel the lock, and later claim it with the older state.
        check_guards(&[self], self.partner(next)?).await?;
        self.lock_to(next, &lock.asset, onward).await
    }

    /// Settles an incoming lock. The guards get the preimage first, because the partner may refuse to pay once it knows
    /// the preimage.
    async fn settle(&self, hash: &Hash, id: &Id, channel_lock: &ChannelLock) -> Result<(), PaymentError> {
        let Some(preimage) = self.0.preimages.try_get(hash)? else {
            return Ok(());
        };
        let published = self.handle(id)?.guarded.preimage(preimage).await;
        published.map_err(|error| PaymentError::NotGuarded(error.to_string()))?;
        if !channel_lock.is_open {
            return Ok(());
        }
        let settle = SettleLock {
            preimage: Bytes::copy_from_slice(&preimage),
        };
        self.request_change(id, None, Change::SettleLock(Box::new(settle)))
            .await?;
        Ok(())
    }
}

fn read_revealed(data: &Bytes) -> Option<Preimage> {
    let revealed = Revealed::decode(data.clone()).ok()?;
    Preimage::try_from(&revealed.preimage[..]).ok()
}

/// Truncates a reason, which is sent back through all hops.
fn shorten(mut reason: String) -> String {
    let end = reason.floor_char_boundary(REASON_BYTES_MAX);
    reason.truncate(end);
    reason
}
