//! Voter lists that cannot be submitted to external contracts yet because signatures are missing.

use super::contract::{Digest, OutsideContract};
use super::release::{first_list, has_signed, key_of, list, listed, newest_list, voter_lists};
use super::voters::voters;
use crate::interface::StateTx;

/// A voter list that too few of the previous voters have signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandOver {
    /// Number of the list.
    pub number: u64,
    /// The digest to sign.
    pub digest: Digest,
    /// Organisations that have signed.
    pub signed: Vec<String>,
    /// Organisations that can sign but have not.
    pub missing: Vec<String>,
}

/// Returns an asset's pending hand-overs, from the newest list back to the last one with enough signatures.
pub fn hand_overs(state: &StateTx<'_>, contract: &OutsideContract, asset: &str) -> Vec<HandOver> {
    let first = first_list(state, asset).unwrap_or(u64::MAX);
    let open = (first.saturating_add(1)..=newest_list(state)).rev();
    open.map_while(|number| pending_handover(state, contract, asset, number))
        .collect()
}

/// Returns `None` if the list has enough signatures.
fn pending_handover(
    state: &StateTx<'_>,
    contract: &OutsideContract,
    asset: &str,
    number: u64,
) -> Option<HandOver> {
    let digest = contract.voters_digest(number, &listed(state, number));
    let signatures = voter_lists(state, asset, number);
    let (mut signed, mut missing) = (Vec::new(), Vec::new());
    let (mut power, mut total) = (0u128, 0u128);
    for voter in list(state, number - 1).voters {
        let Some(key) = key_of(&voter) else {
            continue;
        };
        total += u128::from(voter.power);
        if has_signed(&signatures, &digest, &voter.organisation, &key) {
            power += u128::from(voter.power);
            signed.push(voter.organisation);
        } else {
            missing.push(voter.organisation);
        }
    }
    (3 * power < 2 * total).then_some(HandOver {
        number,
        digest,
        signed,
        missing,
    })
}

/// Returns the organisations with a release key that have left the channel, and whether the others can release a
/// redemption without them.
pub fn gone(state: &StateTx<'_>) -> (Vec<String>, bool) {
    let known = voters(state).into_iter();
    let listed = known.filter(|(_, voter)| voter.power > 0 && !voter.release_key.is_empty());
    let (mut gone, mut left, mut total) = (Vec::new(), 0, 0);
    for (name, voter) in listed {
        total += u128::from(voter.power);
        if voter.is_away {
            gone.push(name);
        } else {
            left += u128::from(voter.power);
        }
    }
    (gone, 3 * left >= 2 * total)
}
