//! Reports the payments that only a payout completes: invoices whose locks the ordering channel decides, and payments
//! in a proposed state that the partner registered without returning its signature, or that no guard has confirmed.

use std::collections::BTreeMap;

use prost::Message as _;

use super::{ChannelTask, Effects};
use crate::ReceivedPayment;
use crate::pair::hash_of;
use crate::preimages::Hash;
use crate::restore::lost_payments::note_lost_payment;
use crate::wire::payments::request::Change;
use crate::wire::payments::{Half, Pair as Record, Verdict};
use state::fold::{Writes, key};
use state::modules::settlement::states::{Id, sub_id};
use state::store::StoreError;
use state::wire::settlement::adjudicator_event::Kind;
use state::wire::settlement::{AdjudicatorEvent, Balances, LedgerState, Part, ShownSub, Signed, SubState};

/// Verdicts by request number.
type PaidRequests = BTreeMap<u64, Verdict>;

/// Number of events read at a time.
const PAGE: usize = 256;

/// Returns the key of the number of the first event whose payments have not been reported.
pub(super) fn cursor_key(id: &Id) -> Vec<u8> {
    key(&[b"collected/", id])
}

/// The result of closing a payment channel or sub-channel.
#[derive(Default)]
struct Payout {
    /// The latest version on the ordering channel.
    version: u64,
    /// The latest registered state. A final state has no such event.
    state: Option<Signed>,
    /// The payments of balances and locks, by event number.
    events: Vec<(u64, Kind)>,
}

impl Payout {
    /// Returns the registered state of a payment channel, unless a final state has replaced it.
    fn ledger(&self) -> Option<LedgerState> {
        let state = LedgerState::decode(self.state.as_ref()?.body.clone()).ok()?;
        (state.version == self.version).then_some(state)
    }

    /// Returns the balances that were paid out, including the sub-channels' balances, unless the event has expired.
    fn paid(&self) -> Option<&Balances> {
        self.events.iter().find_map(|(_, kind)| match kind {
            Kind::Concluded(concluded) => concluded.paid.as_ref(),
            _ => None,
        })
    }

    /// Whether this half-signed state of a record was paid out.
    fn has_paid(&self, record: &Record, half: &Half) -> bool {
        let body = half.state.clone().unwrap_or_default().body;
        match LedgerState::decode(body.clone()) {
            Ok(state) if record.sub.is_none() && state.version != self.version => false,
            Ok(state) if record.sub.is_none() && state.ends() => state.balances.as_ref() == self.paid(),
            _ => self.state.as_ref().is_some_and(|state| state.body == body),
        }
    }

    /// Returns the half-signed state of a record, if that state was paid out.
    fn paid_half<'a>(&self, record: &'a Record) -> Option<&'a Half> {
        record.half.as_ref().filter(|half| self.has_paid(record, half))
    }
}

impl ChannelTask {
    /// Treats the records as restored if the ordering channel has a state that they do not show this member signing.
    pub(super) fn compare_with_payout(&mut self, effects: &mut Effects) {
        if self.pair.record().is_restored || !(self.pair.is_over() || self.is_removal_requested) {
            return;
        }
        // A leader signs a proposal and the void state that replaces it, but no later version.
        let unanswered = if self.pair.half().is_some() { 2 } else { 0 };
        let signed = self.pair.complete().version.saturating_add(unanswered);
        // A read error also delays the removal, which then compares again.
        if self.payout(&self.id).is_ok_and(|payout| payout.version > signed) {
            effects.steps.add(self.pair.mark_old_copy());
            effects.is_old_copy = true;
            note_lost_payment(self.handle.partner, &mut effects.writes);
        }
    }

    pub(super) async fn report_collected(&mut self, effects: &mut Effects) -> Result<(), StoreError> {
        if !self.pair.is_over() && effects.removal.is_none() {
            return Ok(());
        }
        let payout = self.payout(&self.id)?;
        let cursor = cursor_key(&self.id);
        self.report_paid_early(&payout, effects).await?;
        let mut next: u64 = self.payments.0.store.read(&cursor)?.unwrap_or(0);
        let locks = self.pair.locks();
        let mut payments = Vec::new();
        for (number, kind) in &payout.events {
            match kind {
                _ if *number < next => continue,
                Kind::Concluded(_) => payments.extend(self.unacknowledged(&payout)?),
                Kind::LockDecided(lock) if lock.to == self.pair.record().part => {
                    let hash = Hash::try_from(&lock.hash[..]).ok();
                    payments.extend(hash.and_then(|hash| match locks.get(&hash) {
                        Some(status) => self.paid_invoice(&hash, status),
                        None => self.unconfirmed_invoice(&hash, &payout),
                    }));
                }
                _ => {}
            }
            next = number + 1;
        }
        if payments.is_empty() {
            return Ok(());
        }
        self.report(
            payments,
            Writes::from([(cursor, Some(next.encode_to_vec()))]),
            effects,
        )
        .await
    }

    /// Reports the waiting payments that a payout with older states than the newest contains.
    async fn report_paid_early(&mut self, payout: &Payout, effects: &mut Effects) -> Result<(), StoreError> {
        if self.early.is_empty() || payout.events.is_empty() || self.handle.guarded.is_old_copy() {
            return Ok(());
        }
        let mut subs = Vec::new();
        for sub in payout.ledger().unwrap_or_default().subs {
            let id = sub_id(&self.id, &sub);
            let version = self.payout(&id)?.version;
            subs.push((id, version));
        }
        let (paid, unpaid): (Vec<_>, Vec<_>) = self
            .early
            .iter()
            .cloned()
            .partition(|payment| payment.is_paid(payout.version, &subs));
        if !paid.is_empty() {
            let payments = paid
                .into_iter()
                .map(|payment| payment.into_received(&self.id))
                .collect();
            self.report(payments, self.early_record(unpaid.clone()), effects)
                .await?;
            self.early = unpaid;
        }
        Ok(())
    }

    /// Returns the payment of an invoice that is settled only in a state that no guard has confirmed. A guard collects
    /// such an invoice with the preceding state, which still has the lock.
    fn unconfirmed_invoice(&self, hash: &Hash, payout: &Payout) -> Option<ReceivedPayment> {
        let paid = payout.ledger()?;
        let lock = paid.locks.iter().find(|lock| lock.hash == hash[..])?;
        self.paid_invoice(hash, &self.pair.lock_status(lock))
            .filter(|payment| {
                self.early
                    .iter()
                    .any(|early| early.clone().into_received(&self.id) == *payment)
            })
    }

    /// Returns the payments in half-signed states that were paid out.
    fn unacknowledged(&self, payout: &Payout) -> Result<Vec<ReceivedPayment>, StoreError> {
        let mut halves = Vec::from_iter(payout.paid_half(self.pair.record()));
        for sub in self.pair.subs() {
            let payout = self.payout(sub)?;
            halves.extend(
                self.pair
                    .sub_record(sub)
                    .and_then(|record| payout.paid_half(record)),
            );
        }
        let locks = self.pair.locks();
        let changes = halves.into_iter().flat_map(|half| &half.changes);
        Ok(changes
            .filter_map(|request| self.received(request, &locks))
            .collect())
    }

    /// Records whether the payout can contain payments that restored records lack.
    pub(super) fn note_lost_in_payout(&self, writes: &mut Writes) -> Result<(), StoreError> {
        let (record, known) = (self.pair.record(), self.pair.complete());
        self.payments.note_seen(writes);
        if record.is_restored
            && (self.pair.is_unchecked() || self.payout(&self.id)?.version > known.version)
            && self.payments.is_paid_beyond(record.part(), known)?
        {
            note_lost_payment(self.handle.partner, writes);
        }
        Ok(())
    }

    /// Records the outgoing locks that the payout has returned to this member.
    pub(super) fn note_refunds(&self, writes: &mut Writes) -> Result<(), StoreError> {
        let (record, payout, voided) = (
            self.pair.record(),
            self.payout(&self.id)?,
            self.last_voided(None)?,
        );
        let paid = record
            .half
            .iter()
            .chain(&voided)
            .filter(|half| payout.has_paid(record, half));
        let applied = paid
            .flat_map(|half| &half.changes)
            .filter(|request| !request.is_refused());
        let changes = applied.filter_map(|request| request.change.as_ref());
        let settling = changes.filter(|change| matches!(change, Change::SettleLock(_)));
        let settled: Vec<_> = settling.filter_map(hash_of).collect();
        for (hash, _) in self.pair.locks().iter().filter(|(_, lock)| !lock.is_incoming) {
            let receiver = payout.events.iter().find_map(|(_, kind)| match kind {
                Kind::LockDecided(lock) if lock.hash == hash[..] => Some(lock.to),
                _ => None,
            });
            // A state that is newer than the records may have settled the lock.
            let is_unsettled = !settled.contains(hash) && !record.is_restored;
            if receiver.map_or(is_unsettled, |to| to == record.part) {
                self.payments.note_refund(hash, writes);
            }
        }
        Ok(())
    }

    /// Returns the verdicts on this member's requests in the payout of the payment channel or a sub-channel. Returns
    /// `None` if the records cannot prove which open requests the paid state contains.
    pub(super) fn paid_requests(
        &self,
        sub: Option<&Id>,
        record: &Record,
    ) -> Result<Option<PaidRequests>, StoreError> {
        if self.pair.record().is_restored {
            return Ok(None);
        }
        let payout = self.payout(sub.unwrap_or(&self.id))?;
        let newest = self.pair.version(sub);
        let voided = self.last_voided(sub)?;
        let mut halves = record.half.iter().chain(&voided);
        if let Some(half) = halves.find(|half| payout.has_paid(record, half)) {
            let own = half.changes.iter().filter(|request| request.part == record.part);
            return Ok(Some(
                own.map(|request| (request.number, request.verdict())).collect(),
            ));
        }
        let is_known = match record.part() {
            _ if self.pair.has_failed_open_requests() => true,
            Part::Follower => payout.version <= newest,
            Part::Leader if record.half.is_none() && payout.version == newest => true,
            Part::Leader => {
                let is_void = record.void.is_some() && payout.version == newest + 2;
                let is_earlier =
                    payout.version < newest && self.precedes_open_requests(&payout, sub, record)?;
                (payout.version == newest || is_void || is_earlier) && self.has_payout_events()?
            }
        };
        Ok(is_known.then(BTreeMap::new))
    }

    /// Whether an old paid state provably contains no open request, which a voided state may.
    fn precedes_open_requests(
        &self,
        payout: &Payout,
        sub: Option<&Id>,
        record: &Record,
    ) -> Result<bool, StoreError> {
        // A sub-channel's states have no request numbers.
        if let Some(sub) = sub {
            return Ok(payout.version <= self.decided_until(sub)?);
        }
        let done = payout.ledger().unwrap_or_default().leader_done;
        Ok(record.open.first().is_none_or(|first| first.number > done))
    }

    /// Whether the events still account for the paid balances. A sub-channel's events expire before its parent's.
    fn has_payout_events(&self) -> Result<bool, StoreError> {
        let payout = self.payout(&self.id)?;
        let (Some(paid), Some(ledger)) = (payout.paid(), payout.ledger()) else {
            return Ok(payout.paid().is_some() && payout.version == 0);
        };
        let mut sums = ledger.balances.unwrap_or_default().leader;
        for sub in ledger.subs {
            let registered = self.payout(&sub_id(&self.id, &sub))?.state;
            let balances = registered.and_then(|state| SubState::decode(state.body).ok()?.balances);
            for (sum, amount) in sums
                .iter_mut()
                .zip(balances.or(sub.first).unwrap_or_default().leader)
            {
                *sum = sum.saturating_add(amount);
            }
        }
        Ok(sums == paid.leader)
    }

    /// Whether the ordering channel has paid out the newest complete states, or later ones.
    pub(super) fn is_paid_out(&self) -> bool {
        let has_version = |id: &Id, version| self.payout(id).is_ok_and(|payout| payout.version >= version);
        let has_sub = |shown: ShownSub| {
            let state = SubState::decode(shown.state.unwrap_or_default().body).unwrap_or_default();
            has_version(&sub_id(&self.id, &shown.sub.unwrap_or_default()), state.version)
        };
        has_version(&self.id, self.pair.complete().version) && self.pair.shown_subs().into_iter().all(has_sub)
    }

    fn payout(&self, id: &Id) -> Result<Payout, StoreError> {
        let first = if *id == self.id {
            0
        } else {
            self.last_discarded(id)?
        };
        let mut payout = Payout::default();
        self.read_events(id, first, |number, event| {
            payout.version = payout.version.max(event.version);
            match event.kind {
                Some(Kind::Registered(registered)) => payout.state = registered.state,
                Some(kind @ (Kind::Concluded(_) | Kind::LockDecided(_))) => {
                    payout.events.push((number, kind));
                }
                _ => {}
            }
        })?;
        Ok(payout)
    }

    /// Returns the number of the last event that registered a state without this sub-channel, or 0. Such a state, which
    /// may be a void one, discards the sub-channel's registered state.
    fn last_discarded(&self, id: &Id) -> Result<u64, StoreError> {
        let mut last = 0;
        self.read_events(&self.id, 0, |number, event| {
            if let Some(Kind::Registered(registered)) = event.kind
                && let Some(Ok(state)) = registered.state.map(|state| LedgerState::decode(state.body))
                && state.subs.iter().all(|sub| sub_id(&self.id, sub) != *id)
            {
                last = number;
            }
        })?;
        Ok(last)
    }

    fn read_events(
        &self,
        id: &Id,
        mut next: u64,
        mut read: impl FnMut(u64, AdjudicatorEvent),
    ) -> Result<(), StoreError> {
        loop {
            let page = self.payments.0.replica.events_about(id, next, PAGE)?;
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            next = last + 1;
            for (number, event) in page {
                if event.kind == "AdjudicatorEvent" {
                    read(number, AdjudicatorEvent::decode(event.data).unwrap_or_default());
                }
            }
        }
    }
}
