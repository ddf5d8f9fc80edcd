//! Records that a guard keeps for one account of an organisation.
//!
//! Both parties to a payment channel may belong to one organisation. With a shared record, a state from one party would
//! look to the other party like proof of a rollback. Earlier versions stored one record per organisation, so each
//! account starts with a copy of that record.

use state::account::Account;
use state::modules::settlement::states::channel_id;
use state::store::StoreError;

use super::Watcher;
use super::family::Family;
use super::slots::{FamilyId, SEPARATOR};
use crate::watch::PaymentChannelId;
use crate::wire::guard::Watched;

/// The records of one guarded account.
#[derive(Clone)]
pub(in crate::watch) struct AccountRecords {
    pub(in crate::watch) watcher: Watcher,
    account: Account,
    /// Holds the records that earlier versions stored for the whole organisation.
    legacy: Watcher,
    /// The guard's own account, if it belongs to the same organisation as the guarded account. The guard's own records
    /// have the same keys as legacy records.
    colleague: Option<Account>,
}

impl AccountRecords {
    pub(in crate::watch) fn new(guard: &Watcher, organisation: &str, account: Account) -> Self {
        Self {
            watcher: account_watcher(guard, organisation, account),
            account,
            legacy: guard.of(organisation),
            colleague: guard.account.filter(|_| *guard.owner == *organisation),
        }
    }

    pub(in crate::watch) fn is_party_to(&self, watched: &Watched) -> bool {
        has_part(watched, self.account)
    }

    fn may_use(&self, legacy: &Watched) -> bool {
        self.is_party_to(legacy) && !self.colleague.is_some_and(|own| has_part(legacy, own))
    }

    /// Returns the key and content of the legacy record for `id` or its parent.
    fn legacy_record(&self, id: &PaymentChannelId) -> Option<(FamilyId, Watched)> {
        let key = self.legacy.shared.slots.family_of(id, &self.legacy.owner);
        let record = self.legacy.watched(&key).filter(|record| self.may_use(record))?;
        Some((key, record))
    }

    /// Copies the legacy record for `id`, unless the account already has its own record.
    pub(in crate::watch) async fn adopt(&self, id: &PaymentChannelId) -> Result<(), StoreError> {
        let Some((legacy, _)) = self.legacy_record(id) else {
            return Ok(());
        };
        let shared = &self.watcher.shared;
        let key = shared.slots.family_of(&legacy.channel, &self.watcher.owner);
        let mut entry = shared.slots.enter(&key).await;
        // Read again under the lock, since a stop request may have deleted both records.
        if let (None, Some((_, record))) = (&*entry, self.legacy_record(id)) {
            let family = Family::load(record);
            shared.persist(&key, Some(&family), None).await?;
            *entry = Some(shared.start_tasks(&key, family));
            shared.slots.note_change(&key);
        }
        Ok(())
    }

    /// Returns whether the partner no longer needs a legacy record, because it has its own copy or the payment channel
    /// has ended. The record does not show which parties have used it.
    async fn is_obsolete(&self, id: &PaymentChannelId, legacy: &Watched) -> bool {
        let Some(params) = &legacy.params else {
            return false;
        };
        let partner = [&params.leader, &params.follower]
            .into_iter()
            .filter_map(|account| Account::from_bytes(account).ok())
            .find(|account| *account != self.account);
        if let Some(partner) = partner
            && account_watcher(&self.legacy, &self.legacy.owner, partner)
                .kept(id)
                .await
                .is_some()
        {
            return true;
        }
        match &self.legacy.confirmer {
            Some(confirmer) => confirmer.sees_end(params).await,
            None => false,
        }
    }

    /// Deletes the legacy record if `id` is its payment channel and the record is obsolete.
    pub(in crate::watch) async fn delete_legacy(&self, id: &PaymentChannelId) -> Result<(), StoreError> {
        let Some((key, record)) = self.legacy_record(id).filter(|(key, _)| key.channel == *id) else {
            return Ok(());
        };
        if !self.is_obsolete(id, &record).await {
            return Ok(());
        }
        let shared = &self.legacy.shared;
        let mut entry = shared.slots.enter(&key).await;
        shared.persist(&key, None, Some(id)).await?;
        if let Some(entry) = entry.take() {
            entry.running.values().for_each(|tasks| tasks.stopped.cancel());
            let watched = entry.family.lock().watched();
            shared.slots.note_subs(&key, &watched, &[]);
        }
        shared.slots.note_change(&key);
        Ok(())
    }

    /// Returns the record of the next payment channel after `id`. The result may be a legacy record.
    pub(in crate::watch) async fn kept_after(&self, id: &PaymentChannelId) -> Option<Watched> {
        let own = self.watcher.kept_after(id).await;
        let mut last = id.clone();
        while let Some(legacy) = self.legacy.kept_after(&last).await {
            last = id_of(&legacy);
            if own.as_ref().is_some_and(|own| id_of(own) <= last) {
                break;
            }
            if self.may_use(&legacy) {
                return Some(legacy);
            }
        }
        own
    }
}

fn account_watcher(guard: &Watcher, organisation: &str, account: Account) -> Watcher {
    guard.of(&format!("{organisation}{SEPARATOR}{account}"))
}

fn has_part(watched: &Watched, account: Account) -> bool {
    let params = watched.params.as_ref();
    params.is_some_and(|params| params.part_of(account).is_some())
}

fn id_of(watched: &Watched) -> PaymentChannelId {
    watched.params.as_ref().map(channel_id).unwrap_or_default()
}
