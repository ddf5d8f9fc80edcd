//! Whether the contract has the money that the channel owes: what is in circulation, and redemptions that it has not paid.

use std::sync::Arc;
use std::time::Duration;

use services::listeners::Service;
use services::modules::asset;
use tokio::time::Instant;

use super::providers::Providers;
use super::range_set::RangeSet;
use super::reader::health::NEXT;

const CHECK_INTERVAL: Duration = Duration::from_mins(10);
/// Unpaid redemptions that are added up. More of them would make the contract owe more.
const UNPAID_MAX: usize = 10_000;
/// What the warning is about, beside those of the providers.
const TOPIC: &str = "funds";

/// Compares the contract's balance with the channel from time to time.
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

    /// `released`: the redemptions that the contract has paid up to this block.
    pub(crate) async fn look(&mut self, block: u64, released: &RangeSet) {
        if Instant::now() < self.next {
            return;
        }
        self.next = Instant::now() + CHECK_INTERVAL;
        let Some(balance) = self.providers.balance(block).await else {
            tracing::debug!("the providers do not agree on what the contract has in block {block}");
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
                tracing::warn!("the contract's balance cannot be compared with the channel: {error}");
                return;
            }
        };
        let warning = self.shortfall.lasts(owed, balance).then(|| {
            format!(
                "the contract of {asset} has {balance}, and owes {owed} for what is in circulation and redemptions that are not paid\
                 {NEXT}redeem nothing, check that FirstBlock is not after the contract's first deposit, and compare its deposits with \
                 the channel's statements"
            )
        });
        if let Some(warning) = &warning {
            tracing::error!("{warning}");
        }
        self.service.progress.warn_about(TOPIC, warning);
    }
}

/// Whether there was too little the last time. Once is no reason to worry: others may have read a newer block, and credited a deposit
/// in it.
#[derive(Debug, Default)]
struct Shortfall(bool);

impl Shortfall {
    /// Whether there is too little for the second time.
    fn lasts(&mut self, owed: u64, balance: u64) -> bool {
        let is_short = balance < owed;
        std::mem::replace(&mut self.0, is_short) && is_short
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contract_that_has_less_than_it_owes_is_noticed_the_second_time() {
        let mut shortfall = Shortfall::default();
        let looks = [(10, 10), (11, 10), (10, 11), (11, 10), (12, 10), (12, 12)];
        let lasting = looks.map(|(owed, balance)| shortfall.lasts(owed, balance));
        assert_eq!(lasting, [false, false, false, false, true, false]);
    }
}
