//! Evidence of payments that a lost copy of the records has made. No block shows their keys, so an unused key may be
//! one of them.
//!
//! | key | record |
//! |---|---|
//! | `key/lost/payment/{partner}` | empty; this member may have paid the partner with a lost key |
//! | `openings seen` | the number of an event before which the records know all of this member's payment channels |
//! | `restored` | empty; the records were restored, and the events have not been searched yet |

use std::sync::atomic::Ordering;

use prost::Message as _;

use crate::arbitrator::CloseHistory;
use crate::opening::note_opening;
use crate::swaps::note_lost_swap;
use crate::{PaymentError, Payments, UnknownChannels};
use state::account::Account;
use state::fold::{Writes, key};
use state::modules::settlement::{self, states::channel_id, states::other};
use state::modules::swap_channel;
use state::operations::note_lost;
use state::store::{Store, StoreError};
use state::wire::replica::Event;
use state::wire::settlement::adjudicator_event::Kind;
use state::wire::settlement::{AdjudicatorEvent, LedgerState, Params, Part};
use state::wire::swap_channel::SwapChannel;

const PAYMENTS: &[u8] = b"payment/";
const SEEN: &[u8] = b"openings seen";
const RESTORED: &[u8] = b"restored";
/// Number of events read at a time.
const PAGE: usize = 1000;

pub(crate) fn note_lost_payment(partner: Account, writes: &mut Writes) {
    note_lost(&key(&[PAYMENTS, &partner.0]), writes);
}

pub(crate) async fn mark_restored(store: &Store) -> Result<(), StoreError> {
    store
        .write(Writes::from([(RESTORED.to_vec(), Some(Vec::new()))]))
        .await
}

/// Whether `part` may have paid between two states. Payments in a sub-channel that was settled in between show only in
/// the balance.
pub(crate) fn may_have_paid(part: Part, old: &LedgerState, new: &LedgerState) -> bool {
    let funds = |state: &LedgerState| {
        let mut funds = state.balances.clone().unwrap_or_default().of(part).clone();
        for lock in state.locks.iter().filter(|lock| lock.from() == part) {
            if let Some(funds) = funds.get_mut(lock.asset as usize) {
                *funds = funds.saturating_add(lock.amount);
            }
        }
        funds
    };
    let requests = |state| crate::pair::changes::done(state, part);
    requests(new) > requests(old) || std::iter::zip(funds(new), funds(old)).any(|(new, old)| new < old)
}

fn read_kind(event: Event) -> Option<(u64, Kind)> {
    if event.module != settlement::NAME || event.kind != "AdjudicatorEvent" {
        return None;
    }
    let event = AdjudicatorEvent::decode(event.data).ok()?;
    Some((event.version, event.kind?))
}

impl Payments {
    /// Fails if a lost copy of the records may have paid `partner`, or any member if that is `None`. Call this before a
    /// payment with an unused key.
    pub async fn check_lost(&self, partner: Option<Account>) -> Result<(), PaymentError> {
        self.ready().await;
        // Read before the evidence, which is stored before a payment channel counts as checked.
        let unchecked = self.0.handles.lock().values().find_map(|handle| {
            let is_unchecked = if handle.is_restored.load(Ordering::Relaxed) {
                handle.family.borrow().is_unchecked
            } else {
                handle.guarded.is_old_copy()
            };
            Some(handle.partner)
                .filter(|other| is_unchecked && partner.is_none_or(|partner| partner == *other))
        });
        self.check_evidence(PAYMENTS, partner, unchecked)
    }

    /// `unchecked` is a partner whose newest state has not arrived since the restore.
    pub(crate) fn check_evidence(
        &self,
        area: &[u8],
        partner: Option<Account>,
        unchecked: Option<Account>,
    ) -> Result<(), PaymentError> {
        let prefix = key(&[area, partner.as_ref().map_or(&[], |partner| &partner.0)]);
        if self.0.submitter.keys().has_lost(&prefix)? {
            return Err(PaymentError::Lost);
        }
        unchecked.map_or(Ok(()), |partner| {
            Err(PaymentError::Unresolved(format!(
                "this agent was restored from a backup, and cannot tell what it has paid since until {} or a \
                 guard provides the newest state; start that agent",
                self.name_of(partner)
            )))
        })
    }

    /// Whether the payout of a payment channel can contain payments of `part` that the state `known` lacks.
    pub(crate) fn is_paid_beyond(&self, part: Part, known: &LedgerState) -> Result<bool, StoreError> {
        let mut registered: Option<LedgerState> = None;
        for (_, event) in self.0.replica.events_about(&known.id, 0, usize::MAX)? {
            match read_kind(event) {
                Some((_, Kind::Registered(shown))) => {
                    registered = shown.state.and_then(|state| LedgerState::decode(state.body).ok());
                }
                Some((version, Kind::Concluded(concluded))) => {
                    // Events contain neither a final state nor the requests in sub-channels.
                    return Ok(
                        match registered.filter(|state| state.version == version && state.subs.is_empty()) {
                            Some(paid) => version > known.version && may_have_paid(part, known, &paid),
                            None => version > known.version + 1 || concluded.paid != known.balances,
                        },
                    );
                }
                _ => {}
            }
        }
        Ok(false)
    }

    /// Adds to `writes` that the records know all payment channels so far. Call this after [`Self::find_lost`].
    pub(crate) fn note_seen(&self, writes: &mut Writes) {
        let next = self.0.replica.position().borrow().next_event;
        writes.insert(SEEN.to_vec(), Some(next.encode_to_vec()));
    }

    /// Searches the events for payment channels that a lost copy of the records has opened or accepted.
    pub(crate) async fn find_lost(&self) -> Result<(), StoreError> {
        let mut writes = Writes::new();
        let is_restored = self.0.store.get(RESTORED)?.is_some();
        let mut next: Option<u64> = self.0.store.read(SEEN)?.or(is_restored.then_some(0));
        let mut is_old_copy = false;
        while let Some(first) = next {
            let page = self.0.replica.events(first, PAGE)?;
            next = page.get(PAGE - 1).map(|(last, _)| last + 1);
            for (_, event) in page {
                if is_restored && event.module == swap_channel::NAME {
                    note_lost_swap(
                        self,
                        &SwapChannel::decode(event.data).unwrap_or_default(),
                        &mut writes,
                    )?;
                } else if let Some((_, Kind::Opened(opened))) = read_kind(event) {
                    is_old_copy |= self.note_if_lost(&opened.params.unwrap_or_default(), &mut writes)?;
                }
            }
            tokio::task::yield_now().await;
        }
        if is_old_copy && !is_restored {
            self.skip_numbers().await?;
        }
        if is_restored || !writes.is_empty() {
            writes.insert(RESTORED.to_vec(), None);
            self.0.store.write(writes).await?;
        }
        self.store_seen();
        Ok(())
    }

    /// Does not wait, because the disk may be full. If the write fails, the next start searches more events.
    pub(crate) fn store_seen(&self) {
        let (store, mut writes) = (self.0.store.clone(), Writes::new());
        self.note_seen(&mut writes);
        self.0
            .task_group
            .spawn(async move { drop(store.write(writes).await) });
    }

    /// Returns whether the records lack this payment channel of the member.
    fn note_if_lost(&self, params: &Params, writes: &mut Writes) -> Result<bool, StoreError> {
        let Some(part) = params.part_of(self.0.key.account()) else {
            return Ok(false);
        };
        let id = channel_id(params);
        if self.0.unknown_channels == UnknownChannels::Leave
            || self.handle(&id).is_ok()
            || self.0.guards.own.is_for_application(&id)
            || CloseHistory::contains(&self.0.store, &id)?
        {
            return Ok(false);
        }
        note_opening(part, params, writes);
        if let Some(partner) = params.account(other(part))
            && self.is_paid_beyond(part, &params.first_state())?
        {
            note_lost_payment(partner, writes);
        }
        Ok(true)
    }
}
