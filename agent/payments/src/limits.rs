//! What other members can have from this one without asking it: payment channels that it signs, and money that it puts in.
//!
//! Accounts are free keys, so the limits are for each organisation, whose certificate a connection shows, and for all together.

use std::collections::BTreeMap;
use std::iter::zip;
use std::sync::atomic::Ordering;

use super::{Payments, Terms};
use crate::wire::payments::Pair as Record;
use state::account::Account;
use state::fold::beats;
use state::modules::setup;
use state::wire::settlement::{Params, Part};

/// Most payment channels that one organisation has opened, and most of all. They cost memory, and room at each guard.
const CHANNELS_MAX: [usize; 2] = [10_000, 50_000];
/// The same for those that are signed but not in a block, which cost nobody money.
const UNOPENED_MAX: [usize; 2] = [256, 2_048];
/// How many times the deposit for one payment channel all members together can have, unless the settings say otherwise.
const DEPOSITS: u64 = 10;
/// Shortest window in beats: four times the fewest that a message may need into a block.
const WINDOW_BEATS_MIN: u64 = 8;

/// What some members have from this one.
#[derive(Default)]
struct Usage {
    channels: usize,
    unopened: usize,
    /// By asset.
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
    /// Most that this member puts into the payment channels of one organisation, and into those of all.
    pub(super) fn deposits_max(&self, asset: &str) -> [u64; 2] {
        let in_one = self.accept.get(asset).copied().unwrap_or(0);
        let of_one = self.accept_from_one.get(asset).copied().unwrap_or(in_one);
        let usual = in_one.saturating_mul(DEPOSITS).max(of_one);
        [of_one, self.accept_from_all.get(asset).copied().unwrap_or(usual)]
    }
}

impl Payments {
    /// Checks what a member and its organisation have already against the limits. The error is the reason to decline.
    pub(super) fn judge_limits(
        &self,
        from: Account,
        organisation: &str,
        params: &Params,
    ) -> Result<(), String> {
        let [of_one, of_all] = self.taken(from, organisation);
        let who = ["this organisation has opened", "others have opened"];
        for (place, taken) in [&of_one, &of_all].into_iter().enumerate() {
            let (who, unopened_max, channels_max) = (who[place], UNOPENED_MAX[place], CHANNELS_MAX[place]);
            if taken.unopened >= unopened_max {
                return Err(format!(
                    "it has signed {unopened_max} payment channels that {who} and that are in no block, and signs no more; open \
                     those, or wait until they can be opened no more"
                ));
            }
            if taken.channels >= channels_max {
                return Err(format!(
                    "it has {channels_max} payment channels that {who}, and takes no more; finish some"
                ));
            }
        }
        let first = params.first.clone().unwrap_or_default();
        for (asset, amount) in zip(&params.assets, &first.follower) {
            let limits = self.0.terms.deposits_max(asset);
            for (place, taken) in [&of_one, &of_all].into_iter().enumerate() {
                let (who, limit) = (who[place], limits[place]);
                let has = taken.deposits.get(asset).copied().unwrap_or(0);
                if *amount > 0 && has.saturating_add(*amount) > limit {
                    return Err(format!(
                        "it has put {has} {asset} into payment channels that {who}, and puts in {limit} at most; finish one of those, \
                         ask for less, or wait 20 minutes if one was not opened"
                    ));
                }
            }
        }
        Ok(())
    }

    /// What a member has together with its organisation, and what all have.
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

    /// Within a shorter window nobody could answer an old state in time, and a longer one keeps money away for too long.
    pub(super) fn judge_window(&self, params: &Params) -> Result<(), String> {
        let Terms {
            shortest_window,
            longest_window,
            ..
        } = self.0.terms;
        let setup = self.0.replica.read(setup::current);
        let setup = setup.map_err(|error| error.to_string())?;
        if setup.sequence == 0 {
            return Ok(()); // the first one has just been ordered, and its beats are not known here yet
        }
        let shortest = beats(&setup, shortest_window).max(WINDOW_BEATS_MIN);
        let longest = beats(&setup, longest_window);
        if (shortest..=longest).contains(&params.window) {
            return Ok(());
        }
        let seconds = |beats: u64| beats.saturating_mul(setup.interval_ms).div_ceil(1000);
        Err(format!(
            "its window is {} s, and this member signs windows of {} to {} s (Channel.ShortestWindow and Channel.LongestWindow)",
            seconds(params.window),
            seconds(shortest),
            seconds(longest)
        ))
    }
}

/// Payment channels of others that are on their way to the disk.
pub(super) type PendingAcceptances = BTreeMap<state::modules::settlement::states::Id, Record>;
