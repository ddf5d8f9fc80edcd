//! Checks whether this agent can defend a swap channel state on both ledgers.

use super::{SwapLedger, Swaps};
use crate::watch::local::{beats_left, pass_gate};
use state::fold::StateTx;
use state::modules::swap_channel::{self, Agreement};
use state::replica::gate::{Closed, Current};
use state::store::StoreError;
use state::wire::settlement::Signed;

/// Why a state is not signed or confirmed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Undefended {
    #[error("this agent does not follow one of the swap channel's ordering channels")]
    NotFollowed,
    #[error("this agent cannot rely on channel {channel}: {source}")]
    Closed { channel: String, source: Closed },
    #[error("the deposits have not been recorded on channel {channel} yet; try again later")]
    NotOpen { channel: String },
    #[error(
        "channel {channel} has paid out the funds, or its dispute window has ended or is about to end; do \
         not rely on this state"
    )]
    Ended { channel: String },
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl SwapLedger {
    fn closed(&self, source: Closed) -> Undefended {
        let channel = self.name.clone();
        Undefended::Closed { channel, source }
    }

    fn check_gate(&self, window: u64) -> Result<Current, Undefended> {
        let current = self.payments.gate().check_within(window);
        current.map_err(|source| self.closed(source))
    }

    /// Returns the number of beats that this agent has to register `signed` in a dispute.
    fn beats_to_defend(
        &self,
        state: &StateTx<'_>,
        agreement: &Agreement,
        window: u64,
        signed: &Signed,
    ) -> Result<u64, Undefended> {
        let name = || self.name.clone();
        let channel = swap_channel::find(state, agreement.id());
        let channel = channel.ok_or_else(|| Undefended::NotOpen { channel: name() })?;
        let is_registered = channel
            .registered()
            .is_some_and(|registered| registered.body == signed.body);
        let Some(dispute) = channel.dispute.filter(|_| !is_registered) else {
            return Ok(window);
        };
        let left = beats_left(state, window, dispute.end).filter(|_| !channel.is_closed);
        left.ok_or_else(|| Undefended::Ended { channel: name() })
    }
}

impl Swaps {
    /// Returns both ledgers and their dispute windows.
    fn windows(&self, agreement: &Agreement) -> Result<[(&SwapLedger, u64); 2], Undefended> {
        let ([Some(first), Some(second)], terms) = (self.ledgers_of(agreement), agreement.ledgers()) else {
            return Err(Undefended::NotFollowed);
        };
        Ok([(first, terms[0].window), (second, terms[1].window)])
    }

    /// Checks the gates of both ledgers.
    pub(super) fn check_gates(&self, agreement: &Agreement) -> Result<[Current; 2], Undefended> {
        let [first, second] = self
            .windows(agreement)?
            .map(|(ledger, window)| ledger.check_gate(window));
        Ok([first?, second?])
    }

    /// Checks that the agent would detect a dispute in time and could still register `signed` on both ledgers. Version
    /// 0 needs no defence.
    pub(super) fn confirm(&self, agreement: &Agreement, signed: Option<&Signed>) -> Result<(), Undefended> {
        self.check_gates(agreement)?;
        let Some(signed) = signed else {
            return Ok(());
        };
        for (ledger, window) in self.windows(agreement)? {
            let replica = &ledger.payments.0.replica;
            ledger.check_gate(
                replica.read(|state| ledger.beats_to_defend(state, agreement, window, signed))??,
            )?;
        }
        Ok(())
    }

    /// Like [`confirm`](Self::confirm), but waits briefly for closed gates to open, for example after startup.
    pub(super) async fn confirm_soon(
        &self,
        agreement: &Agreement,
        signed: &Signed,
    ) -> Result<(), Undefended> {
        for (ledger, window) in self.windows(agreement)? {
            let passed = pass_gate(ledger.payments.gate(), window).await;
            passed.map_err(|source| ledger.closed(source))?;
        }
        self.confirm(agreement, Some(signed))
    }
}
