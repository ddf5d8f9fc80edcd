//! Delays changes to the voters while they control an escrow contract, starting with rules version 3.
//!
//! New voters could credit fake deposits and redeem the funds, so the delay applies to their votes as well as their
//! release keys. Members that distrust the new voters can redeem in the meantime, with the old voters' signatures.
//!
//! | change | status during the delay |
//! |---|---|
//! | a setup that changes the voters, shortens the delay, or raises a minimum redemption | remains the pending setup |
//! | `validator_join`, `validator_remove` | done and counted, but not yet effective |
//!
//! Source: `docs/spec/services.md` §3.6.

use std::time::Duration;

use super::resolution::{self, release};
use super::{RulesVersion, asset, setup};
use crate::interface::{StateTx, beats};
use crate::wire::setup::asset::Source;
use crate::wire::setup::{Asset, Module, Setup};

/// Name of the setup's `modules` entry for the voter delay. The entry's version field holds the delay in seconds.
pub const ENTRY: &str = "voter delay";
/// The default for a setup that does not specify a delay.
pub const DEFAULT: Duration = Duration::from_hours(7 * 24);

/// Builds the `modules` entry that sets the delay.
pub fn entry(seconds: u32) -> Module {
    Module {
        name: ENTRY.to_owned(),
        version: seconds,
    }
}

/// Returns the voter delay that applies under a setup.
pub fn of(setup: &Setup) -> Duration {
    setup::version_of(setup, ENTRY).map_or(DEFAULT, |seconds| Duration::from_secs(seconds.into()))
}

/// Returns the beat at which the earliest delayed change takes effect.
pub fn pending_until(state: &StateTx<'_>) -> Option<u64> {
    let beats = [setup::held_until(state), resolution::delayed_until(state)];
    beats.into_iter().flatten().min()
}

/// Whether the voters control a contract under this setup.
pub fn has_escrow(state: &StateTx<'_>, setup: &Setup) -> bool {
    outside_assets(setup).any(|asset| release::first_list(state, &asset.name).is_some())
}

/// Returns the delay of a voter change under the current setup, in beats, or `None` if it takes effect immediately.
pub(super) fn in_beats(state: &StateTx<'_>, current: &Setup) -> Option<u64> {
    let applies =
        RulesVersion::of(current) >= RulesVersion::V3 && !of(current).is_zero() && has_escrow(state, current);
    // The current beat may be nearly over.
    applies.then(|| beats(current, of(current)) + 1)
}

/// Returns the delay that `next` would get if it were submitted now, if any.
pub fn of_submission(state: &StateTx<'_>, next: &Setup) -> Option<Duration> {
    let current = setup::current(state);
    for_setup(state, &current, next).map(|_| of(&current))
}

/// Returns how many beats `next` waits before it replaces `current`.
pub(super) fn for_setup(state: &StateTx<'_>, current: &Setup, next: &Setup) -> Option<u64> {
    let beats = in_beats(state, current)?;
    let hinders_redemptions = |asset: &Asset| {
        asset::smallest_redemption(next, &asset.name) > asset::smallest_redemption(current, &asset.name)
    };
    let waits = resolution::changes_voters(state, next)
        || of(next) < of(current)
        || outside_assets(current).any(hinders_redemptions);
    waits.then_some(beats)
}

/// Keeps the clock running until a block starts at beat `until`, which is the block in which a change takes effect.
pub(super) fn keep_clock_running(state: &mut StateTx<'_>, until: u64) {
    state.set_due(until + 1, ENTRY.as_bytes());
}

/// Undoes [`keep_clock_running`].
pub(super) fn release_clock(state: &mut StateTx<'_>, until: u64) {
    state.cancel_due(until + 1, ENTRY.as_bytes());
}

fn outside_assets(setup: &Setup) -> impl Iterator<Item = &Asset> {
    let assets = setup.assets.iter();
    assets.filter(|asset| matches!(asset.source, Some(Source::Outside(_))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Code;
    use crate::modules::resolution::testing::{ETHER, deposit, full, redeem, setup as next_setup, vote};
    use crate::modules::resolution::{CREDIT_ACCOUNT, VALIDATOR_JOIN, VALIDATOR_REMOVE};
    use crate::modules::{Rules, clock};
    use crate::testing::{Chain, key};
    use crate::wire::resolution::{ValidatorJoin, ValidatorRemove};

    const OLD: [(&str, u64); 2] = [("bank", 1), ("north", 1)];
    /// A delay equal to two beats on the test channel.
    const DELAY_SECONDS: u32 = 4 * 3600;
    const END: u64 = 3;

    fn next(chain: &Chain, voters: &[(&str, u64)], seconds: u32) -> Setup {
        let mut next = next_setup(chain, voters);
        next.modules.retain(|module| module.name != ENTRY);
        next.modules.push(entry(seconds));
        next
    }

    fn submit(chain: &mut Chain, setup: &Setup) {
        assert_eq!(chain.send(vec![chain.signed_setup(setup)]), [Code::Ok]);
        chain.send(Vec::new());
    }

    fn channel() -> Chain {
        let mut chain = Chain::bare(Rules::default());
        let first = next(&chain, &OLD, DELAY_SECONDS);
        submit(&mut chain, &first);
        chain
    }

    fn voters(chain: &Chain) -> Vec<String> {
        let all = chain.read(resolution::voters).into_iter();
        all.filter(|(_, voter)| voter.power > 0)
            .map(|(name, _)| name)
            .collect()
    }

    /// Ticks for as long as honest tickers would.
    fn run_clock(chain: &mut Chain) {
        while chain.read(clock::is_needed) {
            chain.wait_until(chain.beat() + 1);
        }
    }

    #[test]
    fn new_voters_have_no_power_during_the_delay() {
        let mut chain = channel();
        let credit = |number| vec![full(CREDIT_ACCOUNT, &deposit(number, 10), 1, 1)];
        chain.send(OLD.map(|(by, _)| vote(by, 1, credit(1))).into());
        let takeover = next(&chain, &[("south", 1)], DELAY_SECONDS);
        submit(&mut chain, &takeover);
        assert_eq!(chain.read(pending_until), Some(END));
        chain.wait_until(END - 1);
        assert_eq!(chain.send(vec![vote("south", 1, credit(2))]), [Code::Denied]);
        assert_eq!(redeem(&mut chain, &key(1), 10), Code::Ok);
        assert_eq!(chain.read(release::newest_list), 1);
        assert_eq!(
            chain.read(|state| setup::for_block(state, chain.height)).sequence,
            1
        );
        run_clock(&mut chain);
        assert_eq!(voters(&chain), ["south"]);
        assert_eq!(
            (chain.read(release::newest_list), chain.read(pending_until)),
            (2, None)
        );
    }

    #[test]
    fn replacing_a_waiting_setup_restarts_or_cancels_the_delay() {
        let mut chain = channel();
        let mut setup = next(&chain, &[("bank", 1)], DELAY_SECONDS);
        submit(&mut chain, &setup);
        chain.wait_until(END - 1);
        setup = Setup {
            sequence: 3,
            ..next(&chain, &[("south", 1)], DELAY_SECONDS)
        };
        submit(&mut chain, &setup);
        assert_eq!(chain.read(pending_until), Some(2 * END - 1));
        setup = Setup {
            sequence: 4,
            ..next(&chain, &OLD, DELAY_SECONDS)
        };
        submit(&mut chain, &setup);
        assert_eq!(chain.read(setup::current), setup);
        assert!(!chain.read(clock::is_needed));
    }

    #[test]
    fn shorter_delay_and_higher_smallest_redemption_wait_too() {
        let shorter = next(&channel(), &[], 0);
        let mut higher = next(&channel(), &[], DELAY_SECONDS);
        higher.modules.push(setup::smallest_redemption(ETHER, u32::MAX));
        for setup in [shorter, higher] {
            let mut chain = channel();
            submit(&mut chain, &setup);
            assert_eq!(chain.read(setup::current).sequence, 1);
            run_clock(&mut chain);
            assert_eq!(chain.read(setup::current), setup);
        }
    }

    #[test]
    fn voted_changes_take_effect_after_the_delay() {
        let mut chain = channel();
        let join = ValidatorJoin {
            organisation: "south".to_owned(),
            power: 1,
            number: 1,
            ..ValidatorJoin::default()
        };
        let remove = ValidatorRemove {
            organisation: "north".to_owned(),
            number: 1,
        };
        let items = vec![
            full(VALIDATOR_JOIN, &join, 1, 1),
            full(VALIDATOR_REMOVE, &remove, 1, 1),
        ];
        chain.send(OLD.map(|(by, _)| vote(by, 1, items.clone())).into());
        chain.wait_until(END);
        assert_eq!(voters(&chain), ["bank", "north"]);
        chain.wait_until(END + 1);
        assert_eq!(voters(&chain), ["bank", "south"]);
        assert_eq!(
            (chain.read(release::newest_list), chain.read(pending_until)),
            (2, None)
        );
    }

    #[test]
    fn replaced_voters_cannot_return_by_an_earlier_vote() {
        let mut chain = channel();
        let replacement = next(&chain, &[("south", 1)], DELAY_SECONDS);
        submit(&mut chain, &replacement);
        chain.wait_until(END - 1);
        let join = ValidatorJoin {
            organisation: "bank".to_owned(),
            power: 100,
            number: 1,
            ..ValidatorJoin::default()
        };
        let items = vec![full(VALIDATOR_JOIN, &join, 1, 1)];
        chain.send(OLD.map(|(by, _)| vote(by, 1, items.clone())).into());
        assert_eq!(chain.read(resolution::delayed_until), Some(2 * END - 1));
        chain.wait_until(2 * END + 1);
        assert_eq!(voters(&chain), ["south"]);
    }

    #[test]
    fn delay_is_a_week_by_default_and_absent_in_version_2() {
        for (rules, until) in [(RulesVersion::V2, None), (RulesVersion::V3, Some(7 * 12 + 1))] {
            let mut chain = Chain::bare(Rules::default());
            for voters in [&OLD[..], &[("south", 1)]] {
                let mut setup = next_setup(&chain, voters);
                setup.modules.retain(|module| module.name != ENTRY);
                rules.name_in(&mut setup);
                submit(&mut chain, &setup);
            }
            assert_eq!(chain.read(pending_until), until);
        }
    }
}
