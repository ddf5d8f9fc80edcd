//! Local checks for payment channel terms that the ordering channel would reject with only a status code.

use std::time::Duration;

use protos::duration::GoDuration;
use tokio::time::{Instant, timeout_at};

use super::{PaymentError, Payments};
use state::fold::beats;
use state::modules::{asset, setup};
use state::wire::settlement::{Params, Part};

/// Time allowed for a block to travel from the orderers to this agent.
const BLOCK_TIME: Duration = Duration::from_secs(2);

impl Payments {
    /// Checks that the setup allows the dispute window.
    pub(super) fn check_window(&self, params: &Params) -> Result<(), PaymentError> {
        let setup = self.0.replica.read(setup::current)?;
        if setup.sequence == 0 {
            return Ok(()); // this agent has not read the setup yet
        }
        let windows = setup::windows(&setup);
        let bounds = [windows.payment_min_ms, windows.payment_max_ms].map(Duration::from_millis);
        let [shortest, longest] = bounds.map(|bound| beats(&setup, bound));
        if !(shortest..=longest).contains(&params.window) {
            let beat = Duration::from_millis(setup.interval_ms);
            let window = beat.saturating_mul(u32::try_from(params.window).unwrap_or(u32::MAX));
            let [window, shortest, longest] = [window, bounds[0], bounds[1]].map(GoDuration::from_std);
            return Err(PaymentError::Window(format!(
                "the dispute window is {window}, but the channel allows only windows from {shortest} to {longest}"
            )));
        }
        Ok(())
    }

    /// Checks that both members can cover their deposits. Waits briefly, because recently received funds may not be
    /// visible yet.
    pub(super) async fn check_deposits(&self, params: &Params) -> Result<(), PaymentError> {
        let mut position = self.0.replica.position();
        let until = Instant::now() + BLOCK_TIME;
        loop {
            position.mark_unchanged();
            let checked = self.compare_deposits(params);
            let is_early = matches!(checked, Err(PaymentError::TooLittle { .. }));
            if !is_early || !matches!(timeout_at(until, position.changed()).await, Ok(Ok(()))) {
                return checked;
            }
        }
    }

    pub(super) fn compare_deposits(&self, params: &Params) -> Result<(), PaymentError> {
        let first = params.first.clone().unwrap_or_default();
        if first.sums().is_none_or(|sums| sums.iter().all(|sum| *sum == 0)) {
            return Err(PaymentError::NoDeposit);
        }
        for part in [Part::Leader, Part::Follower] {
            let Some(account) = params.account(part) else {
                continue; // already validated
            };
            for (name, wanted) in std::iter::zip(&params.assets, first.of(part)) {
                let has = self
                    .0
                    .replica
                    .read(|state| asset::balance(state, account, name))?;
                if has < *wanted {
                    let who = if account == self.0.key.account() {
                        "this member".to_owned()
                    } else {
                        self.name_of(account)
                    };
                    return Err(PaymentError::TooLittle {
                        who,
                        has,
                        wanted: *wanted,
                        asset: name.clone(),
                    });
                }
            }
        }
        Ok(())
    }
}
