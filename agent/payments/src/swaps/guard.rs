//! Swap channels that this agent keeps for members of other organisations, so that the watcher defends them.

use super::duties::View;
use super::{SwapLedger, Swaps};
use crate::wire::swaps::{Guarded, Stored, Watched};
use state::account::Account;
use state::modules::swap_channel::{Agreement, STATE};

/// Most swap channels of each organisation: each costs two reads at every block.
const GUARDED_MAX: usize = 1000;

impl Swaps {
    /// Keeps the newest state that `from` has sent over the connections of `ledger`. Returns what is on disk, or why it is not confirmed.
    pub(super) async fn guard(
        &self,
        ledger: &SwapLedger,
        from: Account,
        watched: Watched,
    ) -> Result<Watched, String> {
        let organisation = ledger.payments.0.links.organisation(from);
        if !ledger.guard_for.contains(&organisation) {
            return Err(format!(
                "it does not guard for the organisation `{organisation}`; name that in its Channel.GuardFor"
            ));
        }
        let agreement = self.check_watched(from, &watched)?;
        // Stored in any case, so that the watcher can use it as soon as it sees a dispute.
        let sent = watched.newest.clone();
        let kept = self
            .store_watched(&agreement, organisation, from, watched)
            .await?;
        // Another state is no confirmation, and tells the member that its records are an old copy.
        if kept.newest == sent {
            self.check_gates(&agreement)?;
        }
        Ok(kept)
    }

    async fn store_watched(
        &self,
        agreement: &Agreement,
        organisation: String,
        from: Account,
        watched: Watched,
    ) -> Result<Watched, String> {
        let version = |watched: &Watched| agreement.state_or_first(watched.newest.as_ref()).version;
        let place = (agreement.id().clone(), from);
        let _turn = self.0.turn.lock().await;
        let kept = self
            .0
            .guarded
            .lock()
            .get(&place)
            .and_then(|(_, kept)| kept.watched.clone());
        match kept {
            Some(kept) if version(&kept) >= version(&watched) => return Ok(kept),
            None if self.count_of(&organisation) >= GUARDED_MAX => {
                return Err(format!(
                    "it has {GUARDED_MAX} swap channels of this organisation, and takes no more; name another guard"
                ));
            }
            _ => {}
        }
        let guarded = Guarded {
            account: from.to_bytes(),
            organisation,
            watched: Some(watched.clone()),
        };
        let stored = Stored {
            guarded: Some(guarded.clone()),
            ..Stored::default()
        };
        let written = self.write(agreement, from, Some(stored)).await;
        written.map_err(|error| error.to_string())?;
        self.0.guarded.lock().insert(place, (agreement.clone(), guarded));
        self.0.changed.send_replace(());
        Ok(watched)
    }

    fn check_watched(&self, from: Account, watched: &Watched) -> Result<Agreement, String> {
        let is_good = |agreement: &Agreement| {
            let mut newest = watched.newest.iter();
            from != self.0.key.account()
                && agreement.part_of(from).is_some()
                && newest
                    .all(|state| agreement.read_state(state).is_some() && agreement.is_complete(STATE, state))
        };
        let agreement = Agreement::read(&watched.params).filter(is_good);
        let agreement = agreement.ok_or("it takes complete states of an agent's own account only")?;
        if self.ledgers_of(&agreement).iter().any(Option::is_none) {
            return Err(
                "it does not follow both ordering channels; name them in its FurtherChannels".to_owned(),
            );
        }
        Ok(agreement)
    }

    fn count_of(&self, organisation: &str) -> usize {
        let guarded = self.0.guarded.lock();
        let of_it = guarded
            .values()
            .filter(|(_, kept)| kept.organisation == organisation);
        of_it.count()
    }

    /// Forgets those that both ledgers have closed.
    pub(super) async fn forget_closed(&self) {
        let guarded = self.0.guarded.lock().clone();
        for (place, (agreement, _)) in guarded {
            if !View::are_closed(&self.views(&agreement)) || self.check_gates(&agreement).is_err() {
                continue;
            }
            let _turn = self.0.turn.lock().await;
            match self.write(&agreement, place.1, None).await {
                Ok(()) => drop(self.0.guarded.lock().remove(&place)),
                Err(error) => tracing::error!("{error}"),
            }
        }
    }
}
