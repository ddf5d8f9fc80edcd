//! Runs an opening, an offer or an acceptance at most once for each key.

use std::time::Duration;

use super::view::View;
use super::{Entry, Exchange, SwapError, SwapLedger, SwapOpening, Swaps, has_record};
use crate::arbitrator::CloseHistory;
use crate::opening::note_id;
use crate::{PaymentError, Payments};
use state::account::Account;
use state::fold::{Writes, key};
use state::modules::settlement::states::{Id, other};
use state::modules::swap_channel::Agreement;
use state::operations::{Key, Outcome, Paid, note_lost};
use state::store::StoreError;
use state::wire::swap_channel::{State, SwapChannel};

/// Followed by a partner's account, this identifies the evidence of an exchange whose key was lost.
const EXCHANGES: &[u8] = b"exchange/";

/// Whether a state contains an exchange that `known` lacks. A final state is one version ahead, and moves nothing.
fn has_exchange(known: &State, state: &State) -> bool {
    state.version > known.version + u64::from(state.balances == known.balances)
}

fn note_lost_exchange(partner: Account, writes: &mut Writes) {
    note_lost(&key(&[EXCHANGES, &partner.0]), writes);
}

/// Adds evidence to `writes` if this member has exchanged assets in a swap channel that its records have never known.
pub(crate) fn note_lost_swap(
    payments: &Payments,
    channel: &SwapChannel,
    writes: &mut Writes,
) -> Result<(), StoreError> {
    let (store, own) = (&payments.0.store, payments.0.key.account());
    if let Some(agreement) = Agreement::read(&channel.params)
        && let Some(part) = agreement.part_of(own)
        && has_exchange(
            &agreement.state_or_first(None),
            &agreement.state_or_first(channel.registered()),
        )
        && !has_record(store, &channel.id, own)?
        && !CloseHistory::contains(store, &channel.id)?
    {
        note_lost_exchange(agreement.account(other(part)), writes);
    }
    Ok(())
}

impl Swaps {
    /// Like [`open`](Self::open), and stores a success under `key`, with the ID as the payee.
    pub async fn open_once(&self, opening: SwapOpening, key: Key) -> Result<(), SwapError> {
        let swaps = self.clone();
        self.detached(async move {
            key.begin().await?;
            note_id(&key, swaps.open_as(&opening, key.name()).await?);
            Ok(key.finish(&Outcome::Done(None)).await?)
        })
        .await
    }

    /// Like [`offer`](Self::offer), and stores the outcome under `key`.
    pub async fn offer_once(
        &self,
        id: Id,
        exchange: Exchange,
        valid_for: Duration,
        key: Key,
    ) -> Result<(), SwapError> {
        let swaps = self.clone();
        self.at_most_once(key, async move { swaps.offer(&id, &exchange, valid_for).await })
            .await
    }

    /// Like [`accept`](Self::accept), and stores the outcome under `key`, with the new version as the amount.
    pub async fn accept_once(&self, id: Id, exchange: Exchange, key: Key) -> Result<(), SwapError> {
        let swaps = self.clone();
        self.at_most_once(key.clone(), async move {
            let amount = swaps.accept(&id, &exchange).await?;
            key.set_paid(Paid {
                amount,
                ..Paid::default()
            });
            Ok(())
        })
        .await
    }

    /// The key is used up first, because it cannot be written atomically with the records of two ordering channels.
    async fn at_most_once(
        &self,
        key: Key,
        work: impl Future<Output = Result<(), SwapError>> + Send + 'static,
    ) -> Result<(), SwapError> {
        self.detached(async move {
            key.finish(&Outcome::Lost).await?;
            let result = work.await;
            let outcome = result
                .as_ref()
                .map_or_else(SwapError::outcome, |()| Outcome::Done(None));
            key.finish(&outcome).await?;
            result
        })
        .await
    }

    /// Fails if a lost copy of the records may have exchanged assets with `partner`, or with any member if that is
    /// `None`. Call this before an offer or acceptance with an unused key.
    pub fn check_lost(&self, partner: Option<Account>) -> Result<(), SwapError> {
        let channels = self.entries().into_iter().map(|entry| entry.channel);
        let unchecked = channels.filter(|channel| channel.record.is_restored && !channel.record.is_closing);
        let mut unchecked = unchecked.map(|channel| channel.partner());
        let unchecked = unchecked.find(|other| partner.is_none_or(|partner| partner == *other));
        for ledger in &self.0.ledgers {
            ledger.payments.check_evidence(EXCHANGES, partner, unchecked)?;
        }
        Ok(())
    }

    /// Fails while the ledgers may still show swap channels that the records lack.
    pub fn check_caught_up(&self) -> Result<(), SwapError> {
        let is_done = |ledger: &SwapLedger| {
            self.unknown_on(ledger).is_empty() && ledger.is_ready() && ledger.is_current()
        };
        if self.0.ledgers.iter().all(is_done) {
            return Ok(());
        }
        Err(PaymentError::Unresolved(PaymentError::NotCurrent.to_string()).into())
    }

    /// Stores evidence if a restored swap channel may have exchanges that its records lacked.
    pub(super) async fn note_lost(&self, before: &Entry, entry: &Entry) -> Result<(), StoreError> {
        let channel = &entry.channel;
        if !channel.record.is_restored {
            return Ok(());
        }
        let (known, views) = (before.channel.state(), self.views(&channel.agreement));
        let registered = views.iter().flatten().map(View::registered);
        let mut states = registered
            .chain([channel.record.newest.as_ref()])
            .map(|signed| channel.agreement.state_or_first(signed));
        // The partner can withhold a state until the payout, so its first answer never rules out an exchange.
        let is_first = channel.record.is_closing
            && !(before.channel.record.is_restored && before.channel.record.is_closing);
        let is_lost = is_first || states.any(|state| has_exchange(&known, &state));
        let Some(ledger) = self.0.ledgers.first().filter(|_| is_lost) else {
            return Ok(());
        };
        let mut writes = Writes::new();
        note_lost_exchange(channel.partner(), &mut writes);
        ledger.payments.0.store.write(writes).await
    }
}
