//! Payment channels restored from a backup. This member may have signed newer states since the backup, so it stops
//! signing and closes the channels, but only after the partner or a guard has sent the latest states.
//!
//! ```text
//! the other member, on each connection ──┐
//! remote guards, after a start ──────────┴──> pair: keeps the highest version ──> arbitrator: closes with it
//! ```
//!
//! States that arrive during the dispute window still take effect, because the local guard submits them.

pub(super) mod lost_payments;
pub(super) mod undecided;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use prost::Message as _;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::guarded::GuardedMember;
use super::received::ReceivedLog;
use super::records::record_key;
use super::task::Command;
use super::{ChannelHandle, PaymentError, Payments};
use crate::arbitrator::CloseHistory;
use crate::preimages::Preimage;
use crate::watch::remote;
use crate::wire::guard::Watched;
use crate::wire::payments::{Newest, Pair as Record};
use state::account::Account;
use state::fold::Writes;
use state::modules::settlement::states::{Id, canonical};
use state::store::{Store, StoreError};
use state::wire::settlement::LedgerState;

/// Delay before retrying a guard that failed to respond.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long to wait for partners before adopting a guard's record. Only partners know whether the original agent is
/// still running.
const PARTNERS_TIME: Duration = Duration::from_secs(3);
/// How long a partner's refusal in favour of another agent delays recovery from the guards. Without a limit, a partner
/// could withhold the latest states forever.
const REFUSAL_TIMEOUT: Duration = Duration::from_hours(1);
/// How many numbers a restore skips if the clock is behind the backup's numbers.
const SKIP_WITHOUT_CLOCK: Range<u64> = (1 << 40)..(1 << 44);

/// Marks a member's own records (`own.redb`) as restored from a backup. Must be called before an agent uses them.
pub async fn mark_restored(store: &Store) -> Result<(), StoreError> {
    let mut writes = Writes::new();
    for (key, value) in store.scan_prefix(&record_key(&[]))? {
        let record: Record = store.decode(&key, &value)?;
        // If signing had already stopped, no newer state can exist.
        if !record.is_over {
            let restored = Record {
                is_over: true,
                is_restored: true,
                ..record
            };
            writes.insert(key, Some(restored.encode_to_vec()));
        }
    }
    store.write(writes).await?;
    ReceivedLog::open(store.clone())?.skip_numbers().await?;
    CloseHistory::skip_numbers(store).await?;
    crate::restore::lost_payments::mark_restored(store).await?;
    crate::swaps::mark_restored(store).await
}

/// Returns the number with which a restored stream continues, given the next number in the backup.
///
/// A backup does not show which numbers were used after it, or after other restores. The time in microseconds exceeds
/// them all, and is exact in JSON. If the clock is behind, the numbers are still unused in practice, and a reader that
/// is ahead of them gets an error.
pub(crate) fn first_number_after_restore(next: u64) -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    match u64::try_from(now.as_micros()) {
        Ok(now) if now > next => now,
        _ => next.saturating_add(rand::random_range(SKIP_WITHOUT_CLOCK)),
    }
}

impl Payments {
    /// Closes a payment channel unilaterally with the states in the backup. Payments received since the backup are
    /// lost, unless the latest state arrives within the dispute window.
    pub async fn close_from_backup(&self, id: &Id) -> Result<(), PaymentError> {
        // Treated as a response with no newer states.
        self.send_command(id, Command::Found(Box::default())).await;
        self.stop_signing(id).await?;
        self.close(id).await
    }

    /// Returns the partners whose payment channels are being closed with the latest known state because the local
    /// records were an old copy.
    pub fn closed_as_copies(&self) -> BTreeSet<String> {
        let handles = self.0.handles.lock();
        let restored = handles.values().filter(|handle| {
            handle.is_restored.load(Ordering::Relaxed) && !handle.family.borrow().is_unchecked
        });
        restored.map(|handle| self.name_of(handle.partner)).collect()
    }

    /// Continues the numbered streams as after a restore. Call this before storing the reaction to evidence of an old
    /// copy, because the next start may not find that evidence again.
    pub async fn skip_numbers(&self) -> Result<(), StoreError> {
        let skip = async || {
            self.0.received_log.skip_numbers().await?;
            CloseHistory::skip_numbers(&self.0.store).await
        };
        self.0.skipped_numbers.get_or_try_init(skip).await.copied()
    }

    pub(super) async fn skip_numbers_or_log(&self) {
        if let Err(error) = self.skip_numbers().await {
            tracing::error!("cannot skip the payment numbers of an old copy: {error}");
        }
    }

    pub(super) fn has_skipped_numbers(&self) -> bool {
        self.0.skipped_numbers.initialized()
    }

    /// Fails if this agent has evidence that its records are not the latest for its account.
    pub(super) fn check_records(&self, handle: &ChannelHandle) -> Result<(), PaymentError> {
        if handle.is_restored.load(Ordering::Relaxed) {
            return Err(PaymentError::OldCopy);
        }
        match self.0.links.instances().refused_by(handle.partner) {
            Some(address) => Err(PaymentError::OtherAgent { address }),
            None => Ok(()),
        }
    }

    /// Asks the remote guards for the newest states of a restored payment channel.
    pub(super) fn query_guards(&self, id: &Id) {
        for guard in self.0.guards.remote.clone() {
            let (payments, id) = (self.clone(), id.clone());
            self.0.task_group.spawn(async move {
                if let Some(kept) = payments.query_guard(&guard, &id).await {
                    payments.recover(id, kept).await;
                }
            });
        }
    }

    async fn query_guard(&self, guard: &remote::Watcher, id: &Id) -> Option<Watched> {
        let mut logged = None;
        while self.handle(id).is_ok() {
            match guard.record(CancellationToken::new(), id.clone()).await {
                Ok(kept) => return kept,
                Err(error) if logged.as_ref() == Some(&error) => {}
                Err(error) => {
                    let name = guard.name();
                    tracing::warn!(
                        "cannot fetch the newest states from the guard {name} (retrying): {error}"
                    );
                    logged = Some(error);
                }
            }
            sleep(RETRY_DELAY).await;
        }
        None
    }

    /// Adopts a guard's record, unless the partner reports that the original agent is still running. No states are
    /// signed in the meantime.
    async fn recover(self, id: Id, kept: Watched) {
        sleep(PARTNERS_TIME).await;
        let Ok(partner) = self.handle(&id).map(|handle| handle.partner) else {
            return;
        };
        let until = Instant::now() + REFUSAL_TIMEOUT;
        while self.0.links.instances().refused_by(partner).is_some() && Instant::now() < until {
            sleep(RETRY_DELAY).await;
        }
        if let Err(error) = self.found(&id, kept).await {
            tracing::warn!("cannot adopt a guard's record of a payment channel: {error}");
        }
    }

    /// Adopts a guard's record of a payment channel whose local record is a backup or an old copy.
    pub(super) async fn found(&self, id: &Id, kept: Watched) -> Result<(), PaymentError> {
        let Ok(handle) = self.handle(id) else {
            return Ok(()); // already closed
        };
        // Guards get only the preimages of incoming locks, which the backup may lack.
        for preimage in &kept.preimages {
            if let Ok(preimage) = Preimage::try_from(&preimage[..]) {
                self.learn_incoming(preimage).await?;
            }
        }
        let state: Option<LedgerState> = kept.ledger.as_ref().and_then(|signed| canonical(&signed.body));
        // Payments may proceed without a guard, so a guard that is behind the backup may also lack later states.
        let own = handle.family.borrow().state().version;
        let newest = Box::new(Newest {
            ledger: kept.ledger,
            subs: kept.subs,
        });
        if handle.guarded.is_old_copy() {
            self.send_command(id, Command::OldCopy(newest)).await;
        } else if state.map_or(0, |state| state.version) >= own {
            self.send_command(id, Command::Found(newest)).await;
        }
        Ok(())
    }
}

impl GuardedMember for Payments {
    fn has_started(&self) -> bool {
        *self.0.is_ready.borrow()
    }

    fn required_confirmations(&self) -> usize {
        self.0.confirmations.get()
    }

    fn guard_account(&self, guard: &remote::Watcher) -> Option<Account> {
        self.0.links.guard_account(guard.name())
    }

    fn found_unknown_state(&self, id: Id, kept: Watched) {
        // Other payment channels receive payments while this one waits for its partner.
        let payments = self.clone();
        self.0
            .task_group
            .spawn(async move { payments.skip_numbers_or_log().await });
        self.0.task_group.spawn(self.clone().recover(id, kept));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restores_with_a_slow_clock_skip_different_ranges() {
        let next = 1 << 52;
        let [one, other] = [next; 2].map(first_number_after_restore);
        assert!(one.min(other) >= next + SKIP_WITHOUT_CLOCK.start);
        assert_ne!(one, other);
    }
}
