//! Transaction gas fees.

use prost::Message;

/// A transaction's fees, in wei per gas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fees {
    /// Maximum priority fee for the block producer.
    pub(super) tip: u64,
    /// Maximum total fee, including the base fee.
    pub(super) total: u64,
}

/// Transactions that were sent and may be pending. Persisted, because replacements must pay more.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct PendingTransactions {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) sender: Vec<u8>,
    /// The sender's nonce after the transactions that pay these fees.
    #[prost(uint64, tag = "2")]
    pub(super) next: u64,
    #[prost(uint64, tag = "3")]
    pub(super) tip: u64,
    #[prost(uint64, tag = "4")]
    pub(super) total: u64,
    /// The nonce that follows all transactions ever sent. Transactions from nonce `next` onwards pay lower fees.
    #[prost(uint64, tag = "5")]
    pub(super) end: u64,
}

impl Fees {
    /// Returns fees for the current prices, allowing the base fee to double before inclusion.
    pub(super) fn from_prices(tip: u64, price: u64, highest: u64) -> Self {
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

    /// Returns fees for transactions that follow the transactions paying `sent`. Any older transactions that they
    /// replace pay less than `sent`.
    pub(super) fn following(self, sent: Self) -> Self {
        Self {
            tip: self.tip.max(sent.tip),
            total: self.total.max(sent.total),
        }
    }

    /// Returns fees for replacing transactions that pay `sent`. Pools accept a replacement only if both fees are a
    /// tenth higher. The last attempt uses the maximum total for the tip too, since earlier transactions may have paid
    /// more than is recorded here. After that the same fees are resent, in case the pools have dropped the
    /// transactions.
    pub(super) fn replacing(self, sent: Self, highest: u64) -> Self {
        if sent.is_highest(highest) {
            return sent;
        }
        let total = raised(sent.total);
        let tip = if total < highest { raised(sent.tip) } else { total };
        self.following(Self { tip, total }).up_to(highest)
    }

    /// Returns whether a replacement would have to exceed the `highest` fee.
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

/// Raises a fee by a quarter, and by at least 1.
fn raised(fee: u64) -> u64 {
    fee.saturating_add(fee.div_ceil(4).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GWEI: u64 = 1_000_000_000;

    /// Returns whether a pool would accept `new` as a replacement for `old`.
    fn replaces(new: Fees, old: Fees) -> bool {
        let is_more = |new: u64, old: u64| new > old && u128::from(new) * 10 >= u128::from(old) * 11;
        is_more(new.tip, old.tip) && is_more(new.total, old.total) && new.tip <= new.total
    }

    #[test]
    fn replacement_fee_rises_up_to_the_maximum() {
        for (tip, price) in [(GWEI, 20 * GWEI), (1, 7), (0, 0), (3 * GWEI, GWEI)] {
            let mut sent = Fees::from_prices(tip, price, 200 * GWEI);
            // Market prices have fallen in the meantime.
            let today = Fees::from_prices(0, 1, 200 * GWEI);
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
    fn higher_market_price_applies_immediately() {
        let sent = Fees::from_prices(GWEI, GWEI, 200 * GWEI);
        let today = Fees::from_prices(5 * GWEI, 50 * GWEI, 200 * GWEI);
        assert_eq!(today.replacing(sent, 200 * GWEI), today);
        assert_eq!(Fees::from_prices(GWEI, 500 * GWEI, 200 * GWEI).total, 200 * GWEI);
    }

    /// The encoding is stored on agents' disks.
    #[test]
    fn encoding_is_stable() {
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
