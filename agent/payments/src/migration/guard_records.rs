//! Guards used to store one record per organisation, which may belong to either party or to both. Each party gets its
//! own copy when it connects.

use crate::watch::local::Watcher;
use crate::watch::{PaymentChannelId, WatchError, Watcher as _};
use state::account::Account;
use state::modules::settlement::states::{channel_id, other, sub_id};
use tokio_util::sync::CancellationToken;

/// The records that an account may share with its organisation.
#[derive(Clone)]
pub(crate) struct SharedRecords {
    organisation: Watcher,
    account: Account,
    /// The guard's own account, if it is in the same organisation. Its records have the same keys as shared records.
    colleague: Option<Account>,
}

impl SharedRecords {
    pub(crate) fn new(guard: &Watcher, organisation: &str, account: Account) -> Self {
        Self {
            organisation: guard.of(organisation),
            account,
            colleague: guard.account_in(organisation),
        }
    }

    pub(crate) async fn convert_all(&self) -> Result<(), WatchError> {
        let mut id = PaymentChannelId::new();
        while let Some(params) = self
            .organisation
            .record_after(&id)
            .await
            .and_then(|kept| kept.params)
        {
            id = channel_id(&params);
            self.convert(&id).await?;
        }
        Ok(())
    }

    /// Copies a record to the account, and deletes the original unless the other party may still need it.
    pub(crate) async fn convert(&self, id: &PaymentChannelId) -> Result<(), WatchError> {
        let shared = &self.organisation;
        let record = shared.record(id).await.unwrap_or_default();
        let params = record.params.clone().unwrap_or_default();
        let is_guards_own = self.colleague.is_some_and(|own| params.part_of(own).is_some());
        let part = params.part_of(self.account).filter(|_| !is_guards_own);
        let Some(partner) = part.and_then(|part| params.account(other(part))) else {
            return Ok(());
        };
        let id = channel_id(&params);
        shared
            .of_account(self.account)
            .import(&id, record.clone())
            .await?;
        if shared.of_account(partner).record(&id).await.is_some() || shared.has_ended(&params) {
            let subs = record
                .subs
                .iter()
                .filter_map(|shown| Some(sub_id(&id, shown.sub.as_ref()?)));
            for id in subs.chain([id.clone()]).collect::<Vec<_>>() {
                // After an error the record stays, and is deleted on the next connection.
                let _ = shared.stop_watching(CancellationToken::new(), id).await;
            }
        }
        Ok(())
    }
}
