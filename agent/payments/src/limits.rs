//! Limits on the payment channels and deposits that this member accepts automatically.
//!
//! Anyone can create accounts, so the limits apply per organisation, as identified by the connection's certificate, and
//! in total.

use std::collections::BTreeMap;
use std::iter::zip;
use std::sync::atomic::Ordering;

use super::{Payments, Terms};
use crate::wire::payments::Pair as Record;
use state::account::Account;
use state::fold::beats;
use state::modules::setup;
use state::wire::settlement::{Params, Part};

/// Maximum number of payment channels opened by one organisation, and in total. Each channel uses local memory as well
/// as storage at every guard.
const CHANNELS_MAX: [usize; 2] = [10_000, 50_000];
/// Maximum number of payment channels that are signed but not yet in a block, per organisation and in total. Creating
/// these channels costs nothing.
const UNOPENED_MAX: [usize; 2] = [256, 2_048];
/// The default limit on total deposits, as a multiple of the limit for one payment channel.
const DEPOSITS: u64 = 10;
/// Shortest window in beats: four times the minimum allowance for including a message in a block.
const WINDOW_BEATS_MIN: u64 = 8;

/// The channels and deposits that a group of members holds with this member.
#[derive(Default)]
struct Usage {
    channels: usize,
    unopened: usize,
    /// Total deposits, keyed by asset.
    deposits: BTreeMap<String, u64>,
}

impl Usage {
    fn add(&mut self, params: &Params, is_open: bool) {
        self.channels += 1;
        self.unopened += usize::from(!is_open);
        let first = params.first.iter().flat_map(|first| &first.follower);
        for (asset, amount) in zip(&params.assets, first) {
            let sum = self.deposits.entry(asset.clone()).or_default();
            *sum = sum.saturating_add(*amount);
        }
    }
}

impl Terms {
    /// Returns this member's deposit limits: per organisation, and in total.
    pub(super) fn deposits_max(&self, asset: &str) -> [u64; 2] {
        let in_one = self.accept.get(asset).copied().unwrap_or(0);
        let of_one = self.accept_from_one.get(asset).copied().unwrap_or(in_one);
        let usual = in_one.saturating_mul(DEPOSITS).max(of_one);
        [of_one, self.accept_from_all.get(asset).copied().unwrap_or(usual)]
    }
}

impl Payments {
    /// Checks the current usage of a member and its organisation against the limits. The error is the reason for
    /// declining.
    pub(super) fn validate_limits(
        &self,
        from: Account,
        organisation: &str,
        params: &Params,
    ) -> Result<(), String> {
        let [of_one, of_all] = self.taken(from, organisation);
        let who = ["this organisation has opened", "other members have opened"];
        for (index, taken) in [&of_one, &of_all].into_iter().enumerate() {
            let (who, unopened_max, channels_max) = (who[index], UNOPENED_MAX[index], CHANNELS_MAX[index]);
            if taken.unopened >= unopened_max {
                return Err(format!(
                    "the partner's agent has reached its limit of {unopened_max} payment channels that {who} but that \
                     are not yet in a block; finish opening those channels, or wait until they expire"
                ));
            }
            if taken.channels >= channels_max {
                return Err(format!(
                    "the partner's agent has reached its limit of {channels_max} payment channels that {who}; close \
                     some of those channels"
                ));
            }
        }
        let first = params.first.clone().unwrap_or_default();
        for (asset, amount) in zip(&params.assets, &first.follower) {
            let limits = self.0.terms.deposits_max(asset);
            for (index, taken) in [&of_one, &of_all].into_iter().enumerate() {
                let (who, limit) = (who[index], limits[index]);
                let has = taken.deposits.get(asset).copied().unwrap_or(0);
                if *amount > 0 && has.saturating_add(*amount) > limit {
                    return Err(format!(
                        "the partner's agent cannot deposit {amount} {asset}: its limit is {limit} for all \
                         payment channels that {who}, and it has deposited {has} so far; request a smaller \
                         deposit, close one of those channels, or wait 20 minutes for any unopened channel to \
                         expire"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Returns the combined usage of a member and its organisation, and the total usage.
    fn taken(&self, from: Account, organisation: &str) -> [Usage; 2] {
        let [mut of_one, mut of_all] = [Usage::default(), Usage::default()];
        let mut add = |account: Account, of: &str, params: &Params, is_open: bool| {
            of_all.add(params, is_open);
            if account == from || of == organisation {
                of_one.add(params, is_open);
            }
        };
        for handle in self.0.handles.lock().values() {
            let family = handle.family.borrow();
            if family.part == Part::Follower {
                let is_open = handle.is_open.load(Ordering::Relaxed);
                add(handle.partner, &handle.organisation, &family.params, is_open);
            }
        }
        for record in self.0.accepting.lock().values() {
            let params = record.params.as_ref();
            if let Some((params, account)) =
                params.and_then(|params| Some((params, params.account(Part::Leader)?)))
            {
                add(account, &record.organisation, params, false);
            }
        }
        [of_one, of_all]
    }

    /// Checks the dispute window. A window that is too short leaves no time to refute an old state, and one that is too
    /// long ties up funds.
    pub(super) fn validate_window(&self, params: &Params) -> Result<(), String> {
        let Terms {
            shortest_window,
            longest_window,
            ..
        } = self.0.terms;
        let setup = self.0.replica.read(setup::current);
        let setup = setup.map_err(|error| error.to_string())?;
        if setup.sequence == 0 {
            return Ok(()); // the first setup was just ordered, so the beat interval is not known yet
        }
        let shortest = beats(&setup, shortest_window).max(WINDOW_BEATS_MIN);
        let longest = beats(&setup, longest_window);
        if (shortest..=longest).contains(&params.window) {
            return Ok(());
        }
        let seconds = |beats: u64| beats.saturating_mul(setup.interval_ms).div_ceil(1000);
        Err(format!(
            "the dispute window is {} s, but this member accepts windows of {} to {} s \
             (Channel.ShortestWindow and Channel.LongestWindow)",
            seconds(params.window),
            seconds(shortest),
            seconds(longest)
        ))
    }
}

/// Accepted payment channels whose records are still being written.
pub(super) type PendingAcceptances = BTreeMap<state::modules::settlement::states::Id, Record>;
