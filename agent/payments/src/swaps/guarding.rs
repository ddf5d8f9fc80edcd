//! Swap channels that this agent stores for other members and for applications, so that the watcher defends them.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::try_join_all;
use prost::Message as _;
use tokio::sync::mpsc;

use super::confirm::Undefended;
use super::peers::{MESSAGE_BYTES_MAX, encode};
use super::view::View;
use super::{SwapLedger, Swaps};
use crate::watch::local::GuardedId;
use crate::watch::local::quota::WriteError;
use crate::wire::swaps::swap_message::Kind;
use crate::wire::swaps::{Guarded, SwapMessage, Watched};
use state::account::Account;
use state::modules::swap_channel::{Agreement, STATE};
use state::store::StoreError;
use state::wire::settlement::Signed;

/// Maximum number of swap channels on one ledger per organisation, and for all applications together.
/// Each costs two reads per block.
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
    #[error("{}", WriteError::Full)]
    Quota,
    #[error(transparent)]
    Undefended(#[from] Undefended),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Returns whether `signed` is a fully signed state of this swap channel.
pub(super) fn is_complete(agreement: &Agreement, signed: &Signed) -> bool {
    agreement.read_state(signed).is_some() && agreement.is_complete(STATE, signed)
}

fn version(agreement: &Agreement, watched: &Watched) -> u64 {
    agreement.state_or_first(watched.newest.as_ref()).version
}

impl Swaps {
    /// Responds to requests on the guard connections of the ledger at `index`.
    pub(super) async fn serve_guarded(self, index: usize) {
        let ledger = &self.0.ledgers[index];
        let (sender, mut requests) = mpsc::channel(1);
        ledger.guarded().requests.get_or_init(|| sender);
        while let Some((organisation, from, message, respond)) = requests.recv().await {
            // Decoding a slice copies the fields, so that the record does not keep the frame in memory.
            if message.len() <= MESSAGE_BYTES_MAX
                && let Ok(SwapMessage { id, kind }) = SwapMessage::decode(&message[..])
                && let Some(Kind::Watch(watched)) = kind
            {
                let response = self.respond_as_guard(ledger, organisation, from, watched).await;
                let _ = respond.send(encode(&id, response)); // the client may have disconnected
            }
        }
    }

    async fn respond_as_guard(
        &self,
        ledger: &SwapLedger,
        organisation: String,
        from: Account,
        watched: Watched,
    ) -> Kind {
        match self.guard(ledger, organisation, from, watched).await {
            Ok(kept) => Kind::Watching(Watched {
                permit: Bytes::new(),
                ..kept
            }),
            Err(reason) => Kind::Refusal(reason.to_string()),
        }
    }

    /// Stores the newest state that `from` has sent over the connections of `ledger`. Returns the stored record.
    async fn guard(
        &self,
        ledger: &SwapLedger,
        organisation: String,
        from: Account,
        watched: Watched,
    ) -> Result<Watched, Refusal> {
        let Some(organisation) = crate::links::guarded_as(&organisation, &ledger.guard_for) else {
            return Err(Refusal::Organisation(organisation));
        };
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
        self.guard(&self.0.ledgers[0], String::new(), from, watched).await
    }

    /// Returns the newest of the ledgers' records, which differ after a crash between the two writes.
    pub(super) fn watched(&self, id: &GuardedId) -> Option<(Agreement, Watched)> {
        let records = self
            .0
            .ledgers
            .iter()
            .filter_map(|ledger| ledger.guarded().get(id));
        records.max_by_key(|(agreement, watched)| version(agreement, watched))
    }

    pub(super) fn all_watched(&self) -> Vec<(GuardedId, (Agreement, Watched))> {
        let ids: BTreeSet<_> = self
            .0
            .ledgers
            .iter()
            .flat_map(|ledger| ledger.guarded().ids())
            .collect();
        ids.iter()
            .filter_map(|id| Some((id.clone(), self.watched(id)?)))
            .collect()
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
        let is_full = |ledger: &SwapLedger| ledger.guarded().count(&organisation) >= GUARDED_MAX;
        let is_quota_full = |ledger: &SwapLedger| ledger.guarded().is_quota_full(&organisation);
        let ledgers = || self.ledgers_of(agreement).into_iter().flatten();
        let exceeds_quota = account.is_some() && ledgers().any(is_quota_full);
        let id = (agreement.id().clone(), account);
        let watched = match self.watched(&id) {
            Some((_, kept)) if version(agreement, &kept) >= version(agreement, &watched) => kept,
            None if self.0.ledgers.iter().any(is_full) => return Err(Refusal::Full),
            None if exceeds_quota => return Err(Refusal::Quota),
            _ => watched,
        };
        let has_it = |ledger: &SwapLedger| ledger.guarded().get(&id).is_some_and(|(_, kept)| kept == watched);
        if ledgers().all(has_it) {
            return Ok(watched);
        }
        let guarded = Guarded {
            account: account.map_or_default(Account::to_bytes),
            organisation,
            watched: Some(watched.clone()),
        };
        self.set_watched(agreement, account, Some(guarded)).await?;
        Ok(watched)
    }

    /// Writes or deletes a record in the watchers of both ledgers. The caller must hold the `turn` lock.
    pub(super) async fn set_watched(
        &self,
        agreement: &Agreement,
        account: Option<Account>,
        guarded: Option<Guarded>,
    ) -> Result<(), StoreError> {
        let id = (agreement.id().clone(), account);
        let mut writing = Vec::new();
        let record = guarded.map(|guarded| (agreement.clone(), guarded));
        for ledger in self.ledgers_of(agreement).into_iter().flatten() {
            writing.push(ledger.guarded().set(&id, record.clone()));
        }
        try_join_all(writing).await?;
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

    /// Deletes guarded swap channels that both ledgers have closed. Applications must stop watching explicitly.
    pub(super) async fn forget_closed(&self) {
        for ((_, account), (agreement, _)) in self.all_watched() {
            if account.is_some()
                && View::are_closed(&self.views(&agreement))
                && self.check_gates(&agreement).is_ok()
            {
                let _turn = self.0.turn.lock().await;
                if let Err(error) = self.set_watched(&agreement, account, None).await {
                    tracing::error!("{error}");
                }
            }
        }
    }
}
