//! What a setup may say about contracts that hold the money of assets on other chains.
//!
//! Version 1 of the rules asks for nothing here. Agents also ask before they send a setup, since that version cannot be taken back.
//!
//! Source: `docs/spec/services.md` §1.3, §3.6.

use std::fmt;

use super::resolution::voters;
use super::setup::smallest_redemption_in;
use crate::fold::StateTx;
use crate::wire::resolution::VoterRecord;
use crate::wire::setup::asset::Source;
use crate::wire::setup::{Asset, Setup, Voter};

/// Voters with a release key whom one Ethereum transaction can make known to a contract. It may use 2^24 gas, and as many new voters
/// take 10.4 million. Agents add a quarter; the tests of the contract compare.
pub const RELEASE_KEYS_MAX: usize = 200;

/// Why a setup cannot hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EscrowError {
    /// Both would number their redemptions from 0 on, and the contract pays each number once.
    SharedContract([String; 2]),
    /// It names the smallest redemption of an asset that there is not.
    UnknownAsset(String),
    /// So many voters have a release key.
    TooManyKeys(usize),
}

impl fmt::Display for EscrowError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SharedContract([one, other]) => write!(
                f,
                "the assets {one} and {other} have the same contract, which would pay only one of them; next: deploy a contract for \
                 each"
            ),
            Self::UnknownAsset(name) => {
                write!(
                    f,
                    "it names the smallest redemption of {name}, and there is no such asset"
                )
            }
            Self::TooManyKeys(count) => write!(
                f,
                "{count} voters have a release key, and a contract on Ethereum can be told of {RELEASE_KEYS_MAX} at a time; next: \
                 leave out release_key where the others are enough"
            ),
        }
    }
}

/// Whether a setup can follow the one before it.
pub fn check(state: &StateTx<'_>, setup: &Setup, last: &Setup) -> Result<(), EscrowError> {
    let is_known = |name: &str| setup.assets.iter().any(|asset| asset.name == name);
    let mut smallest = setup.modules.iter().filter_map(smallest_redemption_in);
    if let Some((name, _)) = smallest.find(|(name, _)| !is_known(name)) {
        return Err(EscrowError::UnknownAsset(name.to_owned()));
    }
    let is_outside = |asset: &&Asset| matches!(asset.source, Some(Source::Outside(_)));
    let outside: Vec<_> = setup.assets.iter().filter(is_outside).collect();
    // Those that have shared one before have to stay.
    let is_new = |asset: &&&Asset| !last.assets.iter().any(|old| old.name == asset.name);
    for new in outside.iter().filter(is_new) {
        let mut others = outside.iter().filter(|other| other.name != new.name);
        if let Some(other) = others.find(|other| other.source == new.source) {
            return Err(EscrowError::SharedContract(
                [new, other].map(|asset| asset.name.clone()),
            ));
        }
    }
    let has_key = |voter: &&Voter| !voter.release_key.is_empty();
    let keys = match &setup.voters[..] {
        [] => release_keys(state),
        named => named.iter().filter(has_key).count(),
    };
    if !outside.is_empty() && keys > RELEASE_KEYS_MAX {
        return Err(EscrowError::TooManyKeys(keys));
    }
    Ok(())
}

/// How many voters have one.
fn release_keys(state: &StateTx<'_>) -> usize {
    let can_sign = |voter: &VoterRecord| voter.power > 0 && !voter.release_key.is_empty();
    voters(state).into_values().filter(can_sign).count()
}

/// Whether the contracts of a setup can still be told of all voters.
pub(super) fn has_room(state: &StateTx<'_>, setup: &Setup) -> bool {
    let is_outside = |asset: &Asset| matches!(asset.source, Some(Source::Outside(_)));
    !setup.assets.iter().any(is_outside) || release_keys(state) <= RELEASE_KEYS_MAX
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::Code;
    use crate::modules::resolution::testing::{
        ETHER, channel, deposit, full, outcomes, redeem, setup as next_setup, vote,
    };
    use crate::modules::resolution::{CREDIT_ACCOUNT, VALIDATOR_JOIN};
    use crate::modules::{Rules, RulesVersion, setup};
    use crate::testing::{Chain, key};
    use crate::wire::resolution::{Outcome, ValidatorJoin};
    use crate::wire::setup::Outside;

    /// The next setup of a channel whose two voters hold ether.
    fn next(chain: &Chain) -> Setup {
        next_setup(chain, &[("bank", 1), ("north", 1)])
    }

    /// With another asset that this contract holds.
    fn add_asset(setup: &mut Setup, name: &str, contract: u8) {
        let outside = Outside {
            chain_id: 5,
            contract: Bytes::copy_from_slice(&[contract; 20]),
        };
        setup.assets.push(Asset {
            name: name.to_owned(),
            unit: "GWEI".to_owned(),
            source: Some(Source::Outside(outside)),
        });
    }

    /// The redemptions of each asset are numbered from 0 on, and a contract pays each number once.
    #[test]
    fn two_assets_cannot_have_the_same_contract() {
        let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
        for (contract, code) in [(7, Code::Bad), (8, Code::Ok)] {
            let mut next = next(&chain);
            add_asset(&mut next, "twin", contract);
            assert_eq!(chain.activate(&next), code);
        }
    }

    #[test]
    fn assets_that_have_shared_a_contract_before_do_not_keep_a_channel_from_newer_setups() {
        let mut chain = Chain::bare(Rules::default());
        let mut shared = next(&chain);
        add_asset(&mut shared, "twin", 7);
        RulesVersion::V1.name_in(&mut shared);
        assert_eq!(chain.activate(&shared), Code::Ok, "the first rules allow it");
        for _ in 0..2 {
            let mut raised = next(&chain);
            add_asset(&mut raised, "twin", 7);
            assert_eq!(chain.activate(&raised), Code::Ok);
        }
    }

    #[test]
    fn redemptions_below_the_smallest_one_of_the_setup_are_refused() {
        let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
        let item = full(CREDIT_ACCOUNT, &deposit(1, 100), 1, 1);
        let votes = ["bank", "north"].map(|by| vote(by, 1, vec![item.clone()]));
        assert_eq!(chain.send(votes.into()), [Code::Ok; 2]);
        for (asset, code) in [("nothing", Code::Bad), (ETHER, Code::Ok)] {
            let mut next = next(&chain);
            next.modules.push(setup::smallest_redemption(asset, 10));
            assert_eq!(chain.activate(&next), code, "{asset}");
        }
        assert_eq!(redeem(&mut chain, &key(1), 9), Code::Bad);
        assert_eq!(redeem(&mut chain, &key(1), 10), Code::Ok);
    }

    /// The first release takes the amount for the version of a module that it lacks.
    #[test]
    fn a_smallest_redemption_stops_agents_where_the_first_rules_are_in_force() {
        let chain = Chain::new(Rules::default());
        let mut named = next(&chain);
        named.modules.push(setup::smallest_redemption(ETHER, 10));
        assert_eq!(chain.fold.missing(&named), None);
        RulesVersion::V1.name_in(&mut named);
        assert!(chain.fold.missing(&named).is_some());
    }

    fn voters_with_keys(count: usize) -> Vec<Voter> {
        let others = (2..count).map(|number| format!("org{number}"));
        let names = ["bank", "north"].map(str::to_owned).into_iter().chain(others);
        let voter = |(number, organisation): (u64, String)| Voter {
            organisation,
            power: 1,
            release_key: Bytes::from([&[1; 12][..], &number.to_be_bytes()].concat()),
        };
        (1..).zip(names).map(voter).collect()
    }

    #[test]
    fn no_more_voters_get_a_release_key_than_a_contract_can_be_told_of() {
        let chain = Chain::new(Rules::default());
        let last = chain.read(setup::current);
        for (count, is_sound) in [(RELEASE_KEYS_MAX, true), (RELEASE_KEYS_MAX + 1, false)] {
            let mut many = next(&chain);
            many.voters = voters_with_keys(count);
            assert_eq!(chain.read(|state| check(state, &many, &last)).is_ok(), is_sound);
            many.assets.retain(|asset| asset.name != ETHER);
            assert_eq!(
                chain.read(|state| check(state, &many, &last)),
                Ok(()),
                "no contract asks for it"
            );
        }
    }

    #[test]
    fn a_vote_for_one_voter_too_many_fails() {
        // The first rules take names that no organisation has.
        let mut chain = Chain::bare(Rules::default());
        let mut full_list = next(&chain);
        full_list.voters = voters_with_keys(RELEASE_KEYS_MAX);
        RulesVersion::V1.name_in(&mut full_list);
        assert_eq!(chain.activate(&full_list), Code::Ok);
        let mut raised = next(&chain);
        raised.voters.clear();
        assert_eq!(chain.activate(&raised), Code::Ok);
        let join = ValidatorJoin {
            organisation: "south".to_owned(),
            power: 1,
            release_key: Bytes::from_static(&[3; 20]),
            number: 1,
        };
        let item = full(VALIDATOR_JOIN, &join, 1, 1);
        chain.send(["bank", "north"].map(|by| vote(by, 1, vec![item.clone()])).into());
        let (outcome, _, reason) = outcomes(&chain).pop().unwrap();
        assert_eq!(outcome, Outcome::Failed);
        assert!(reason.contains("so many voters"), "{reason}");
    }
}
