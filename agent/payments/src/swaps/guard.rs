//! Swap channels that this agent stores for other members and for applications, so that the watcher defends them.

use super::confirm::Undefended;
use super::view::View;
use super::{GuardedId, SwapLedger, Swaps};
use crate::wire::swaps::{Guarded, Stored, Watched};
use state::account::Account;
use state::modules::swap_channel::{Agreement, STATE};
use state::store::StoreError;
use state::wire::settlement::Signed;

/// Maximum number of swap channels per organisation, and for all applications together. Each costs two reads per block.
const GUARDED_MAX: usize = 1000;

/// Why a state is not stored or not confirmed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(
        "the agent is not configured as a guard for the organisation `{0}`; add the organisation to that agent's \
         Channel.GuardFor"
    )]
    Organisation(String),
    #[error("the guard accepts only complete states that belong to the requesting agent's account")]
    Invalid,
    #[error("the guard does not follow both ordering channels; add them to its FurtherChannels")]
    NotFollowed,
    #[error(
        "the agent has reached its limit of {GUARDED_MAX} watched swap channels for this organisation; use \
         another agent"
    )]
    Full,
    #[error(transparent)]
    Undefended(#[from] Undefended),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Returns whether `signed` is a fully signed state of this swap channel.
pub(super) fn is_complete(agreement: &Agreement, signed: &Signed) -> bool {
    agreement.read_state(signed).is_some() && agreement.is_complete(STATE, signed)
}

impl Swaps {
    /// Stores the newest state that `from` has sent over the connections of `ledger`. Returns the stored record.
    pub(super) async fn guard(
        &self,
        ledger: &SwapLedger,
        from: Account,
        watched: Watched,
    ) -> Result<Watched, Refusal> {
        let organisation = ledger.payments.0.links.organisation(from);
        if !ledger.guard_for.contains(&organisation) {
            return Err(Refusal::Organisation(organisation));
        }
        let agreement = self.check_watched(from, &watched)?;
        let sent = watched.newest.clone();
        // Store the state even if it cannot be confirmed, so that the watcher can use it as soon as it detects a
        // dispute.
        let kept = {
            let _turn = self.0.turn.lock().await;
            self.store_newer(&agreement, organisation, Some(from), watched)
                .await?
        };
        // A response with a different state is not a confirmation. That response shows the member that the member's
        // records are an old copy.
        if kept.newest == sent {
            self.confirm(&agreement, sent.as_ref())?;
        }
        Ok(kept)
    }

    /// Calls [`guard`](Self::guard) for a message received over the first ledger's connections.
    #[cfg(test)]
    pub(crate) async fn guard_over_first(&self, from: Account, watched: Watched) -> Result<Watched, Refusal> {
        self.guard(&self.0.ledgers[0], from, watched).await
    }

    pub(super) fn watched(&self, id: &GuardedId) -> Option<(Agreement, Watched)> {
        let (agreement, guarded) = self.0.guarded.lock().get(id)?.clone();
        Some((agreement, guarded.watched?))
    }

    /// Stores a record unless its state is outdated, and returns the stored record. The caller must hold the `turn`
    /// lock.
    pub(super) async fn store_newer(
        &self,
        agreement: &Agreement,
        organisation: String,
        account: Option<Account>,
        watched: Watched,
    ) -> Result<Watched, Refusal> {
        let version = |watched: &Watched| agreement.state_or_first(watched.newest.as_ref()).version;
        let id = (agreement.id().clone(), account);
        match self.watched(&id) {
            Some((_, kept)) if version(&kept) >= version(&watched) => return Ok(kept),
            None if self.count_of(&organisation) >= GUARDED_MAX => return Err(Refusal::Full),
            _ => {}
        }
        let guarded = Guarded {
            account: account.map(Account::to_bytes).unwrap_or_default(),
            organisation,
            watched: Some(watched.clone()),
        };
        let stored = Stored {
            guarded: Some(guarded.clone()),
            ..Stored::default()
        };
        self.write(agreement, account, Some(stored)).await?;
        self.0.guarded.lock().insert(id, (agreement.clone(), guarded));
        self.0.changed.send_replace(());
        Ok(watched)
    }

    /// Deletes a record. The caller must hold the `turn` lock.
    pub(super) async fn delete_watched(
        &self,
        agreement: &Agreement,
        account: Option<Account>,
    ) -> Result<(), StoreError> {
        self.write(agreement, account, None).await?;
        self.0.guarded.lock().remove(&(agreement.id().clone(), account));
        self.0.changed.send_replace(());
        Ok(())
    }

    fn check_watched(&self, from: Account, watched: &Watched) -> Result<Agreement, Refusal> {
        let is_valid = |agreement: &Agreement| {
            from != self.0.key.account()
                && agreement.part_of(from).is_some()
                && watched.newest.iter().all(|state| is_complete(agreement, state))
        };
        let agreement = Agreement::read(&watched.params)
            .filter(is_valid)
            .ok_or(Refusal::Invalid)?;
        if self.ledgers_of(&agreement).iter().any(Option::is_none) {
            return Err(Refusal::NotFollowed);
        }
        Ok(agreement)
    }

    fn count_of(&self, organisation: &str) -> usize {
        let guarded = self.0.guarded.lock();
        guarded
            .values()
            .filter(|(_, kept)| kept.organisation == organisation)
            .count()
    }

    /// Deletes guarded swap channels that both ledgers have closed. Applications must stop watching explicitly.
    pub(super) async fn forget_closed(&self) {
        let guarded = self.0.guarded.lock().clone();
        for ((_, account), (agreement, _)) in guarded {
            if account.is_some()
                && View::are_closed(&self.views(&agreement))
                && self.check_gates(&agreement).is_ok()
            {
                let _turn = self.0.turn.lock().await;
                if let Err(error) = self.delete_watched(&agreement, account).await {
                    tracing::error!("{error}");
                }
            }
        }
    }
}
