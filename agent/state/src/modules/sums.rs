//! Consistency checks on the sums of funds.
//!
//! | sum | must equal |
//! |---|---|
//! | account balances and module holdings | the amount in circulation |
//! | funds remaining in payment channels | the holdings of `settlement` |
//! | funds in swap channels | the holdings of `swap_channel` |
//! | stakes | the holdings of `relay` |
//! | the reserved part of a stake | at most the stake |
//!
//! The rules preserve these invariants, so a mismatch indicates a bug or disk corruption.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use super::{asset, relay, settlement, swap_channel};
use crate::interface::state::{self, after_prefix};
use crate::interface::{Source, SourceError, record_key};
use crate::wire::relay::Staked;
use crate::wire::settlement::PaymentChannel;
use crate::wire::swap_channel::SwapChannel;

/// Amounts by asset.
type Amounts = BTreeMap<String, u64>;

/// A sum that does not match its expected value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} hold {found} {asset}, expected {expected}")]
pub struct WrongSum {
    pub asset: String,
    /// A description of the funds that were summed.
    pub what: &'static str,
    pub expected: u64,
    pub found: u64,
}

/// Checks all sums. Slow if there are many accounts.
pub fn check(source: &dyn Source) -> Result<Vec<WrongSum>, SourceError> {
    let (mut total, mut owned) = (Amounts::new(), Amounts::new());
    for (asset, (in_circulation, found)) in asset::sums(source)? {
        total.insert(asset.clone(), in_circulation);
        owned.insert(asset, found);
    }
    let mut wrong = compare("accounts and modules", &total, &owned);

    let mut left = Amounts::new();
    each_record(source, settlement::NAME, b"chan/", |_, value| {
        let channel = PaymentChannel::decode(value).unwrap_or_default();
        let assets = channel.params.unwrap_or_default().assets;
        for (asset, amount) in std::iter::zip(&assets, channel.held) {
            add(&mut left, asset, amount);
        }
    })?;
    let held = held_by(source, settlement::NAME)?;
    wrong.extend(compare("payment channels", &held, &left));

    let mut swapped = Amounts::new();
    each_record(source, swap_channel::NAME, b"chan/", |_, value| {
        if let Some((asset, amount)) = SwapChannel::decode(value).unwrap_or_default().held() {
            add(&mut swapped, &asset, amount);
        }
    })?;
    let held = held_by(source, swap_channel::NAME)?;
    wrong.extend(compare("swap channels", &held, &swapped));

    let (mut staked, mut covered, mut reserved) = (Amounts::new(), Amounts::new(), Amounts::new());
    each_record(source, relay::NAME, b"stake/", |key, value| {
        let stake = Staked::decode(value).unwrap_or_default();
        let asset = last_part(key);
        add(&mut staked, &asset, stake.total);
        add(&mut reserved, &asset, stake.reserved);
        add(&mut covered, &asset, stake.reserved.min(stake.total));
    })?;
    wrong.extend(compare("stakes", &held_by(source, relay::NAME)?, &staked));
    wrong.extend(compare("sessions and bonds", &covered, &reserved));
    Ok(wrong)
}

fn held_by(source: &dyn Source, module: &str) -> Result<Amounts, SourceError> {
    let prefix = [b"held/", module.as_bytes(), b"/"].concat();
    let mut held = Amounts::new();
    each_record(source, asset::NAME, &prefix, |key, value| {
        add(&mut held, &last_part(key), u64::decode(value).unwrap_or_default());
    })?;
    Ok(held)
}

fn add(amounts: &mut Amounts, asset: &str, amount: u64) {
    let sum = amounts.entry(asset.to_owned()).or_default();
    *sum = sum.saturating_add(amount);
}

fn compare(what: &'static str, expected: &Amounts, found: &Amounts) -> Vec<WrongSum> {
    let assets: BTreeSet<_> = expected.keys().chain(found.keys()).collect();
    let amount = |amounts: &Amounts, asset: &str| amounts.get(asset).copied().unwrap_or_default();
    let sums = assets.into_iter().map(|asset| WrongSum {
        asset: asset.clone(),
        what,
        expected: amount(expected, asset),
        found: amount(found, asset),
    });
    sums.filter(|sum| sum.expected != sum.found).collect()
}

/// Returns the asset name after the last slash of a key.
pub(super) fn last_part(key: &[u8]) -> String {
    let name = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    String::from_utf8_lossy(name).into_owned()
}

/// Reads the records of a module whose keys start with `prefix`. The prefix is stripped from the keys.
pub(super) fn each_record(
    source: &dyn Source,
    module: &str,
    prefix: &[u8],
    mut read: impl FnMut(&[u8], &[u8]),
) -> Result<(), SourceError> {
    let prefix = record_key(module, prefix);
    state::each_record(source, &prefix, &after_prefix(&prefix), |key, value| {
        read(&key[prefix.len()..], value);
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::key;
    use crate::modules::Rules;
    use crate::testing::{Chain, EURO};

    /// Overwrites a record, bypassing the rules.
    fn corrupt(chain: &mut Chain, module: &str, record: &[u8], value: &impl prost::Message) {
        chain
            .state
            .insert(record_key(module, record), value.encode_to_vec());
    }

    #[test]
    fn unbacked_balance_is_detected_among_thousands_of_accounts() {
        let mut chain = Chain::new(Rules::default());
        let account = |number: u64| key(&[b"acct/", &[7; 24], &number.to_be_bytes(), b"/", EURO.as_bytes()]);
        let count = 2 * state::PAGE as u64 + 1;
        for number in 0..count {
            corrupt(&mut chain, asset::NAME, &account(number), &1u64);
        }
        let total = key(&[b"asset/", EURO.as_bytes()]);
        let record = crate::wire::asset::Total {
            amount: count,
            ..Default::default()
        };
        corrupt(&mut chain, asset::NAME, &total, &record);
        assert_eq!(check(&chain.state).unwrap(), []);
        corrupt(&mut chain, asset::NAME, &account(count - 1), &3u64);
        let wrong = check(&chain.state).unwrap();
        assert_eq!(wrong.len(), 1, "{wrong:?}");
        let error_text = format!("accounts and modules hold {} {EURO}, expected {count}", count + 2);
        assert_eq!(wrong[0].to_string(), error_text);
    }

    #[test]
    fn stakes_and_payment_channels_must_match_module_holdings() {
        let mut chain = Chain::new(Rules::default());
        for (module, what) in [(settlement::NAME, "payment channels"), (relay::NAME, "stakes")] {
            let held = key(&[b"held/", module.as_bytes(), b"/", EURO.as_bytes()]);
            corrupt(&mut chain, asset::NAME, &held, &5u64);
            let wrong = check(&chain.state).unwrap();
            assert!(
                wrong
                    .iter()
                    .any(|sum| (sum.what, sum.expected, sum.found) == (what, 5, 0)),
                "{wrong:?}"
            );
        }
    }

    #[test]
    fn reservation_above_the_stake_is_detected() {
        let mut chain = Chain::new(Rules::default());
        let held = key(&[b"held/", relay::NAME.as_bytes(), b"/", EURO.as_bytes()]);
        corrupt(&mut chain, asset::NAME, &held, &5u64);
        let record = key(&[b"stake/", &[7; 32], b"/", EURO.as_bytes()]);
        for (reserved, count) in [(5, 0), (6, 1)] {
            corrupt(&mut chain, relay::NAME, &record, &Staked { total: 5, reserved });
            assert_eq!(check(&chain.state).unwrap().len(), count, "{reserved}");
        }
    }
}
