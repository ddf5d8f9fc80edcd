//! A watcher confirms a state to its client only if the watcher can defend that state.

use std::time::Duration;

use tokio::time::timeout;

use crate::watch::duties::{delay, has_ended};
use state::fold::StateTx;
use state::modules::clock;
use state::modules::settlement::payment_channel;
use state::modules::settlement::states::channel_id;
use state::replica::Replica;
use state::replica::gate::{Closed, Gate};
use state::store::StoreError;
use state::wire::settlement::Params;

/// How long a confirmation waits for the gate, which needs one block to open after startup.
const GATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a state or preimage is not confirmed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Undefended {
    #[error("the watching agent cannot currently defend the payment channel: {0}; try again later")]
    Closed(#[from] Closed),
    #[error(
        "the payment channel has been paid out, or its dispute window has ended or is about to end; do not \
         rely on this state"
    )]
    Ended,
    #[error(
        "the payment channel is not open, so no funds back this state; open it, then publish the state again"
    )]
    NotOpen,
    #[error(transparent)]
    Store(#[from] StoreError),
}

pub(super) struct Confirmer {
    pub(super) replica: Replica,
    pub(super) gate: Gate,
}

impl Confirmer {
    /// Checks that the agent would detect a dispute in time and could still register a state.
    pub(super) async fn confirm_state(&self, params: &Params) -> Result<(), Undefended> {
        self.pass_gate(params.window).await?;
        let id = channel_id(params);
        let left = self.replica.read(|state| {
            match payment_channel(state, &id).and_then(|channel| channel.dispute) {
                Some(dispute) if dispute.paid => None,
                Some(dispute) => beats_left(state, params.window, dispute.end),
                None if has_ended(state, &id, params) => None,
                None => Some(params.window),
            }
        });
        self.gate.check_within(left?.ok_or(Undefended::Ended)?)?;
        Ok(())
    }

    /// Like [`confirm_state`](Self::confirm_state), and also checks that the ordering channel holds the deposits. Waits
    /// briefly for that, because another agent may have seen the opening first.
    pub(super) async fn confirm_funded_state(&self, params: &Params) -> Result<(), Undefended> {
        let id = channel_id(params);
        let is_open = || self.replica.read(|state| payment_channel(state, &id).is_some());
        let mut position = self.replica.position();
        let known = position.wait_for(|_| !matches!(is_open(), Ok(false)) || self.has_ended(params));
        let _ = timeout(GATE_TIMEOUT, known).await; // the checks below decide
        self.confirm_state(params).await?;
        if is_open()? {
            Ok(())
        } else {
            Err(Undefended::NotOpen)
        }
    }

    pub(super) fn has_ended(&self, params: &Params) -> bool {
        let ended = self
            .replica
            .read(|state| has_ended(state, &channel_id(params), params));
        ended.unwrap_or(false)
    }

    /// Whether the payment channel is open, or the state cannot be read.
    pub(super) fn may_be_open(&self, id: &[u8]) -> bool {
        let is_open = self.replica.read(|state| payment_channel(state, id).is_some());
        is_open.unwrap_or(true)
    }

    /// Checks only the gate. This is sufficient for preimages, because they can still decide locks after the dispute
    /// window.
    pub(super) async fn pass_gate(&self, window: u64) -> Result<(), Undefended> {
        Ok(pass_gate(&self.gate, window).await?)
    }
}

/// Checks the gate for a dispute window, waiting briefly if it is closed.
pub(crate) async fn pass_gate(gate: &Gate, window: u64) -> Result<(), Closed> {
    if timeout(GATE_TIMEOUT, gate.opened_within(window)).await.is_err() {
        gate.check_within(window)?;
    }
    Ok(())
}

/// Returns the number of beats until the dispute window ends at `end`, or `None` if too few remain to submit a message.
pub(crate) fn beats_left(state: &StateTx<'_>, window: u64, end: u64) -> Option<u64> {
    // Including a message in a block takes up to D beats (`delay`). Windows are at least four times as long, except in
    // tests.
    let needed = delay(state).min(window / 4);
    end.checked_sub(clock::beat(state)).filter(|left| *left >= needed)
}
