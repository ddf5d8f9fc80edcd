//! What transactions pay for gas.

use prost::Message;

/// Prices of a transaction, in wei per gas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fees {
    /// What the maker of the block gets, at most.
    pub(super) tip: u64,
    /// With the price of the block itself.
    pub(super) total: u64,
}

/// Transactions that were sent and may be pending. Kept on disk, since those that replace them must pay more.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct PendingTransactions {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) sender: Vec<u8>,
    /// The sender's nonce after those that pay this.
    #[prost(uint64, tag = "2")]
    pub(super) next: u64,
    #[prost(uint64, tag = "3")]
    pub(super) tip: u64,
    #[prost(uint64, tag = "4")]
    pub(super) total: u64,
    /// The nonce after all that were ever sent. Those from `next` on pay less.
    #[prost(uint64, tag = "5")]
    pub(super) end: u64,
}

impl Fees {
    /// For the present prices. The price of blocks may double until it comes into one.
    pub(super) fn of(tip: u64, price: u64, highest: u64) -> Self {
        let total = price.saturating_mul(2).max(1);
        Self { tip, total }.up_to(highest)
    }

    pub(super) fn up_to(self, highest: u64) -> Self {
        let total = self.total.min(highest);
        Self {
            tip: self.tip.min(total),
            total,
        }
    }

    /// For transactions after those that pay `sent`. Older ones, which these may replace, pay less than that.
    pub(super) fn following(self, sent: Self) -> Self {
        Self {
            tip: self.tip.max(sent.tip),
            total: self.total.max(sent.total),
        }
    }

    /// For transactions in place of others with these fees, which pools take only if both are higher by a tenth. The highest total is
    /// the last try, also for the tip: others may have paid more than is known here. After that the same are sent again, in case the
    /// pools have dropped them.
    pub(super) fn replacing(self, sent: Self, highest: u64) -> Self {
        if sent.is_highest(highest) {
            return sent;
        }
        let total = raised(sent.total);
        let tip = if total < highest { raised(sent.tip) } else { total };
        self.following(Self { tip, total }).up_to(highest)
    }

    /// Whether nothing that replaces it is allowed to pay enough.
    pub(super) fn is_highest(self, highest: u64) -> bool {
        self.total.saturating_add(self.total.div_ceil(10).max(1)) > highest
    }
}

impl PendingTransactions {
    pub(super) fn fees(&self) -> Fees {
        Fees {
            tip: self.tip,
            total: self.total,
        }
    }
}

/// A quarter more, and at least 1.
fn raised(fee: u64) -> u64 {
    fee.saturating_add(fee.div_ceil(4).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GWEI: u64 = 1_000_000_000;

    /// What a pool asks of one that takes the place of another.
    fn replaces(new: Fees, old: Fees) -> bool {
        let is_more = |new: u64, old: u64| new > old && u128::from(new) * 10 >= u128::from(old) * 11;
        is_more(new.tip, old.tip) && is_more(new.total, old.total) && new.tip <= new.total
    }

    #[test]
    fn a_fee_rises_on_what_was_sent_before_up_to_the_highest_one() {
        for (tip, price) in [(GWEI, 20 * GWEI), (1, 7), (0, 0), (3 * GWEI, GWEI)] {
            let mut sent = Fees::of(tip, price, 200 * GWEI);
            // The prices of the day have fallen since.
            let today = Fees::of(0, 1, 200 * GWEI);
            while !sent.is_highest(200 * GWEI) {
                let next = today.replacing(sent, 200 * GWEI);
                assert!(replaces(next, sent), "{next:?} in place of {sent:?}");
                sent = next;
            }
            assert!(sent.total > 180 * GWEI && sent.total <= 200 * GWEI, "{sent:?}");
            assert_eq!(today.replacing(sent, 200 * GWEI), sent);
        }
    }

    #[test]
    fn a_higher_price_of_the_day_counts_at_once() {
        let sent = Fees::of(GWEI, GWEI, 200 * GWEI);
        let today = Fees::of(5 * GWEI, 50 * GWEI, 200 * GWEI);
        assert_eq!(today.replacing(sent, 200 * GWEI), today);
        assert_eq!(Fees::of(GWEI, 500 * GWEI, 200 * GWEI).total, 200 * GWEI);
    }

    /// It lies on the disk of agents.
    #[test]
    fn its_bytes_stay_as_they_are() {
        let sent = PendingTransactions {
            sender: vec![1],
            next: 2,
            tip: 3,
            total: 4,
            end: 5,
        };
        assert_eq!(hex::encode(sent.encode_to_vec()), "0a01011002180320042805");
    }
}
