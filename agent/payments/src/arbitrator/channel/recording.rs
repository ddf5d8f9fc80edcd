//! Records closed payment channels in the history.

use std::iter::zip;

use super::ChannelArbitrator;
use crate::arbitrator::ArbError;
use crate::arbitrator::history::progress;
use crate::arbitrator::machine::Stage;
use crate::arbitrator::overview::shares;
use crate::arbitrator::status::{CloseEvent, Findings};
use crate::watch::duties::is_in_time;
use crate::wire::arbitrator::{CloseKind, ClosedChannel, ContractOutcome, ContractResult};
use state::fold::StateTx;
use state::modules::settlement::states::other;
use state::modules::{clock, settlement};
use state::wire::settlement::{Lock, Params, Part};

impl ChannelArbitrator {
    /// Updates the history. A payment channel that was never opened is not recorded.
    pub(super) async fn record(&self, seen: &Findings) -> Result<(), ArbError> {
        if let Some(summary) = self.summary(seen)? {
            self.shared.history.record(summary).await?;
        }
        Ok(())
    }

    /// Finalizes the history record. Returns false if the replica is being rebuilt and does not show the outcome yet.
    pub(super) async fn record_end(&self, seen: &Findings) -> Result<bool, ArbError> {
        let history = &self.shared.history;
        let known = [history.get(&self.id)?, self.summary(seen)?]
            .into_iter()
            .flatten();
        let Some(mut known) = known.max_by_key(progress) else {
            return Ok(true);
        };
        let is_pending = |result: &ContractResult| result.outcome() == ContractOutcome::Pending;
        let is_resolved = self.is_resolved || !known.contracts.iter().any(is_pending);
        known.is_resolved = is_resolved;
        history.record(known).await?;
        Ok(is_resolved)
    }

    /// Returns `None` unless the payment channel is closed on the ordering channel.
    fn summary(&self, seen: &Findings) -> Result<Option<ClosedChannel>, ArbError> {
        let params = seen.params.as_ref();
        let params = params.filter(|_| matches!(seen.stage, Stage::Disputed | Stage::Agreed));
        let Some((params, part)) = params.and_then(|params| Some((params, self.watcher.part(params)?)))
        else {
            return Ok(None);
        };
        let (own_version, is_requested) = (self.own_version(), self.is_requested(seen)?);
        let kind = match self.watcher.classify(seen, own_version, is_requested) {
            CloseEvent::Cooperative { .. } | CloseEvent::Resolved => CloseKind::Cooperative,
            CloseEvent::Local { .. } => CloseKind::Local,
            CloseEvent::Remote { .. } => CloseKind::Remote,
            CloseEvent::Breach { .. } => CloseKind::OldState,
        };
        let replica = &self.shared.parts.replica;
        let closing = match self.swap {
            Some(_) => replica.swap_closing(&self.id)?,
            // Skip the first event, which is the opening.
            None => replica
                .events_about(&self.id, 0, 2)?
                .pop()
                .map(|(_, event)| event),
        };
        let closing = closing.unwrap_or_default();
        let partner = params.account(other(part));
        let current_name = self.shared.parts.payments.partner_name(&self.id);
        Ok(Some(ClosedChannel {
            number: 0,
            id: self.id.clone(),
            partner: partner.map_or_default(state::Account::to_bytes),
            partner_name: current_name.unwrap_or_else(|| self.partner_name.clone()),
            kind: kind.into(),
            is_requested,
            version: seen.ledger.version,
            first_version: seen.first_shown.unwrap_or(seen.ledger.version),
            own_version,
            block: closing.block,
            sent_at: closing.sent_at,
            is_resolved: false,
            contracts: replica.read(|state| results(state, seen, params, part))?,
        }))
    }
}

/// Returns the results for the member's balances, followed by those for the locks of the registered state.
fn results(state: &StateTx<'_>, seen: &Findings, params: &Params, part: Part) -> Vec<ContractResult> {
    let (amounts, outcome) = if seen.is_paid() {
        (seen.paid.of(part).clone(), ContractOutcome::PaidOut)
    } else {
        let registered = seen.dispute.as_ref().and_then(|dispute| shares(dispute, part));
        (registered.unwrap_or_default(), ContractOutcome::Pending)
    };
    let balances = zip(&params.assets, amounts).map(|(asset, amount)| ContractResult {
        asset: asset.clone(),
        amount,
        outcome: outcome.into(),
        ..ContractResult::default()
    });
    let locks = seen.ledger.locks.iter().map(|lock| {
        let is_incoming = lock.from() != part;
        // Until the payout, a newer state can remove the lock.
        let outcome = seen.is_paid().then(|| decide(state, lock, is_incoming));
        ContractResult {
            asset: params
                .assets
                .get(lock.asset as usize)
                .cloned()
                .unwrap_or_default(),
            amount: lock.amount,
            hash: lock.hash.clone(),
            is_incoming,
            outcome: outcome.unwrap_or(ContractOutcome::Pending).into(),
        }
    });
    balances.chain(locks).collect()
}

/// Applies the ordering channel's rule instead of waiting for its event, because a resolver finishes before the partner
/// collects its funds.
fn decide(state: &StateTx<'_>, lock: &Lock, is_incoming: bool) -> ContractOutcome {
    let is_revealed = is_in_time(lock, settlement::revealed_at(state, &lock.hash));
    match (is_revealed, is_incoming) {
        (true, true) => ContractOutcome::Claimed,
        (true, false) => ContractOutcome::Delivered,
        _ if clock::beat(state) < lock.expiry => ContractOutcome::Pending,
        (false, true) => ContractOutcome::Expired,
        (false, false) => ContractOutcome::Refunded,
    }
}
