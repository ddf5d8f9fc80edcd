//! Constraints on a setup's escrow contracts, which hold the funds of assets on other chains.
//!
//! Rules version 1 enforces none of these constraints and cannot be changed retroactively, so agents also check the
//! constraints before submitting a setup.
//!
//! Source: `docs/spec/services.md` §1.3, §3.6.

use std::fmt;

use super::resolution::voters;
use super::setup::smallest_redemption_in;
use crate::interface::StateTx;
use crate::wire::resolution::VoterRecord;
use crate::wire::setup::asset::Source;
use crate::wire::setup::{Asset, Setup, Voter};

/// Maximum number of voters with a release key that one Ethereum transaction can register in a contract. A transaction
/// may use 2^24 gas, and registering this many new voters uses 10.4 million gas. Agents add a 25% margin. The
/// contract's tests check this bound.
pub const RELEASE_KEYS_MAX: usize = 200;

/// Why a setup is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EscrowError {
    /// Two assets share a contract. Both would number their redemptions from 0, and the contract pays each number only
    /// once.
    SharedContract([String; 2]),
    /// The setup specifies a minimum redemption for an unknown asset.
    UnknownAsset(String),
    /// Too many voters have a release key.
    TooManyKeys(usize),
}

impl fmt::Display for EscrowError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SharedContract([one, other]) => write!(
                f,
                "the assets {one} and {other} have the same contract, which can pay out only one asset; \
                 next: deploy a separate contract for each asset"
            ),
            Self::UnknownAsset(name) => {
                write!(
                    f,
                    "the setup specifies a minimum redemption for unknown asset {name}"
                )
            }
            Self::TooManyKeys(count) => write!(
                f,
                "{count} voters have a release key, but an Ethereum contract update supports at most \
                 {RELEASE_KEYS_MAX} keys; next: omit release_key for voters that are not needed to release \
                 funds"
            ),
        }
    }
}

/// Checks that a setup may follow the previous one.
pub fn check(state: &StateTx<'_>, setup: &Setup, last: &Setup) -> Result<(), EscrowError> {
    let is_known = |name: &str| setup.assets.iter().any(|asset| asset.name == name);
    let mut smallest = setup.modules.iter().filter_map(smallest_redemption_in);
    if let Some((name, _)) = smallest.find(|(name, _)| !is_known(name)) {
        return Err(EscrowError::UnknownAsset(name.to_owned()));
    }
    let is_outside = |asset: &&Asset| matches!(asset.source, Some(Source::Outside(_)));
    let outside: Vec<_> = setup.assets.iter().filter(is_outside).collect();
    // Assets that already share a contract are exempt, since they cannot be removed.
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

/// Returns the number of voters with a release key.
fn release_keys(state: &StateTx<'_>) -> usize {
    let can_sign = |voter: &VoterRecord| voter.power > 0 && !voter.release_key.is_empty();
    voters(state).into_values().filter(can_sign).count()
}

/// Whether the list of voters is still small enough for the setup's contracts.
pub(super) fn voter_list_fits(state: &StateTx<'_>, setup: &Setup) -> bool {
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

    /// Builds the next setup of a channel whose two voters hold ether.
    fn next(chain: &Chain) -> Setup {
        next_setup(chain, &[("bank", 1), ("north", 1)])
    }

    /// Adds an asset that is held by this contract.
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

    /// Each asset's redemptions are numbered from 0, and a contract pays each number only once.
    #[test]
    fn two_assets_cannot_share_a_contract() {
        let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
        for (contract, code) in [(7, Code::Bad), (8, Code::Ok)] {
            let mut next = next(&chain);
            add_asset(&mut next, "twin", contract);
            assert_eq!(chain.activate(&next), code);
        }
    }

    #[test]
    fn previously_shared_contract_does_not_block_new_setups() {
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
    fn redemption_below_the_minimum_is_rejected() {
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

    /// The first release interprets the amount as the version of a module that it lacks.
    #[test]
    fn minimum_redemption_stops_agents_under_rules_version_1() {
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
    fn release_keys_are_limited_to_the_contract_capacity() {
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
    fn vote_to_exceed_the_voter_limit_fails() {
        // Rules version 1 accepts names of unknown organisations.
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
