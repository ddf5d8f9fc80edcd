//! Checks that the contract holds what the channel owes: the amount in circulation plus unpaid redemptions.

use std::sync::Arc;
use std::time::Duration;

use input::advice::NEXT;
use services::listeners::Service;
use services::modules::asset;
use tokio::time::Instant;

use super::providers::Providers;
use super::range_set::RangeSet;

const CHECK_INTERVAL: Duration = Duration::from_mins(10);
/// Maximum number of unpaid redemptions that are summed. Any further ones would only increase the debt.
const UNPAID_MAX: usize = 10_000;
/// The warning topic, which distinguishes this warning from provider warnings.
const TOPIC: &str = "funds";

/// Periodically compares the contract's balance with the amount that the channel owes.
pub(crate) struct FundsCheck {
    service: Service,
    asset: String,
    providers: Arc<Providers>,
    next: Instant,
    shortfall: Shortfall,
}

impl FundsCheck {
    pub(crate) fn new(service: Service, asset: String, providers: Arc<Providers>) -> Self {
        Self {
            service,
            asset,
            providers,
            next: Instant::now(),
            shortfall: Shortfall::default(),
        }
    }

    /// Runs the check if it is due. `released` holds the redemptions that the contract has paid up to `block`.
    pub(crate) async fn check_if_due(&mut self, block: u64, released: &RangeSet) {
        if Instant::now() < self.next {
            return;
        }
        self.next = Instant::now() + CHECK_INTERVAL;
        let Some(balance) = self.providers.balance(block).await else {
            tracing::debug!("the providers disagree on the contract's balance at block {block}");
            return;
        };
        let asset = &self.asset;
        let owed = self.service.replica.read(|state| {
            let unpaid = released.missing(0..asset::next_redemption(state, asset), UNPAID_MAX);
            asset::owed(state, asset, &unpaid)
        });
        let owed = match owed {
            Ok(owed) => owed,
            Err(error) => {
                tracing::warn!(
                    "cannot compare the contract's balance with the amount owed on the channel: {error}"
                );
                return;
            }
        };
        let warning = self.shortfall.is_persistent(owed, balance).then(|| {
            format!(
                "the contract of {asset} holds {balance}, but owes {owed} for the amount in circulation and \
                 unpaid redemptions{NEXT}do not redeem, check that FirstBlock is not after the contract's \
                 first deposit, and compare its deposits with the channel's statements"
            )
        });
        if let Some(warning) = &warning {
            tracing::error!("{warning}");
        }
        self.service.progress.warn_about(TOPIC, warning);
    }
}

/// Whether the previous check found a shortfall. A single shortfall is harmless, because other voters may have read a
/// newer block and credited a deposit from that block.
#[derive(Debug, Default)]
struct Shortfall(bool);

impl Shortfall {
    /// Returns whether this is the second consecutive shortfall.
    fn is_persistent(&mut self, owed: u64, balance: u64) -> bool {
        let is_short = balance < owed;
        std::mem::replace(&mut self.0, is_short) && is_short
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortfall_is_reported_on_second_consecutive_check() {
        let mut shortfall = Shortfall::default();
        let checks = [(10, 10), (11, 10), (10, 11), (11, 10), (12, 10), (12, 12)];
        let persistent = checks.map(|(owed, balance)| shortfall.is_persistent(owed, balance));
        assert_eq!(persistent, [false, false, false, false, true, false]);
    }
}
