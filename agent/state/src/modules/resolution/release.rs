//! Withdrawals: voters authorise an asset's external contract to pay a redemption, and keep its voter list up to date.
//!
//! ```text
//! a redemption ─────> SignRelease of each voter ─────> signatures in the state ──> anyone submits them to the contract
//! other voters ─────> SignVoters of each old voter ───────^
//! ```
//!
//! Voter lists are numbered. Each list is signed with the keys in the previous list, because those are the keys that
//! the contract holds at that point. Removed voters therefore sign too. A contract starts with the list that is current
//! when a setup names the contract, and accepts no older list. Since rules version 2 a signature is
//! self-authenticating: anyone can submit it, even for voters that have left the channel. Source:
//! `docs/spec/services.md` §3.6.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::NAME;
use super::voters::{self, voters};
use crate::account::ChannelTag;
use crate::interface::{BlockCtx, Code, StateTx, key};
use crate::modules::{RulesVersion, asset, setup};
use crate::wire::resolution::{ListedVoter, SignRelease, SignVoters, Signatures, VoterList, VoterRecord};
use crate::wire::setup::asset::Source;
use crate::wire::setup::{Asset, Outside, Setup};

pub use super::contract::{Address, Digest, OutsideContract, address};
pub use super::contract::{release_digest, signer, voters_digest};
pub use super::handover::{HandOver, gone, hand_overs};

const NEWEST: &[u8] = b"voters";
/// Maximum number of redemptions whose signatures are deleted at a time. The signatures of the rest remain.
const FORGOTTEN_MAX: usize = 100_000;

/// Returns the contract of an asset, if it has one. `channel` is the tag of the state's channel.
pub fn contract_of(
    state: &StateTx<'_>,
    setup: &Setup,
    channel: &ChannelTag,
    asset: &str,
) -> Option<OutsideContract> {
    let asset = setup.assets.iter().find(|known| known.name == asset)?;
    let Some(Source::Outside(Outside { chain_id, contract })) = &asset.source else {
        return None;
    };
    Some(OutsideContract {
        chain_id: *chain_id,
        address: Address::try_from(&contract[..]).ok()?,
        channel: (!setup::is_older_than_tags(state, setup, &asset.name)).then_some(*channel),
    })
}

/// Returns the signatures that release a redemption.
pub fn releases(state: &StateTx<'_>, asset: &str, number: u64) -> Signatures {
    signatures(state, &signatures_key("release", asset, number))
}

/// Returns the signatures on a voter list for an asset's contract.
pub fn voter_lists(state: &StateTx<'_>, asset: &str, number: u64) -> Signatures {
    signatures(state, &signatures_key("list", asset, number))
}

/// Whether an organisation has signed with the key of this address.
pub fn has_signed(signatures: &Signatures, digest: &Digest, organisation: &str, key: &Address) -> bool {
    let signatures = &signatures.signatures;
    let is_by_key = |made: &Bytes| signer(digest, made) == Some(*key);
    signatures.contains_key(&signer_key(key)) || signatures.get(organisation).is_some_and(is_by_key)
}

/// Signatures are keyed by signer address since rules version 2, and by organisation before that.
fn signer_key(address: &Address) -> String {
    format!("0x{}", hex::encode(address))
}

fn signatures(state: &StateTx<'_>, key: &[u8]) -> Signatures {
    state.read_of(NAME, key).unwrap_or_default()
}

fn signatures_key(area: &str, asset: &str, number: u64) -> Vec<u8> {
    key(&[
        area.as_bytes(),
        b"/",
        asset.as_bytes(),
        b"/",
        &number.to_be_bytes(),
    ])
}

/// Returns the number of the latest voter list, or 0 if there is none yet.
pub fn newest_list(state: &StateTx<'_>) -> u64 {
    state.read_of(NAME, NEWEST).unwrap_or_default()
}

/// Returns the number of the voter list that an asset's contract started with. That list and earlier lists need no
/// signatures.
pub fn first_list(state: &StateTx<'_>, asset: &str) -> Option<u64> {
    state.read_of(NAME, &key(&[b"base/", asset.as_bytes()]))
}

/// Returns the voters of a list in the contract's format: one entry per key, sorted by address.
pub fn listed(state: &StateTx<'_>, number: u64) -> Vec<(Address, u64)> {
    let mut listed: BTreeMap<Address, u64> = BTreeMap::new();
    for voter in list(state, number).voters {
        if let Ok(address) = Address::try_from(&voter.release_key[..]) {
            let power = listed.entry(address).or_default();
            *power = power.saturating_add(voter.power);
        }
    }
    listed.into_iter().collect()
}

/// Returns the lists that an organisation still has to sign for an asset's contract, even if it is no longer a voter.
pub fn lists_to_sign(state: &StateTx<'_>, asset: &str, organisation: &str) -> Vec<u64> {
    let Some(first) = first_list(state, asset) else {
        return Vec::new();
    };
    let is_missing = |number: &u64| {
        key_in(state, number - 1, organisation).is_some_and(|key| {
            let signed = voter_lists(state, asset, *number).signatures;
            !signed.contains_key(organisation) && !signed.contains_key(&signer_key(&key))
        })
    };
    (first + 1..=newest_list(state)).filter(is_missing).collect()
}

pub(super) fn list(state: &StateTx<'_>, number: u64) -> VoterList {
    let key = key(&[b"voters/", &number.to_be_bytes()]);
    state.read_of(NAME, &key).unwrap_or_default()
}

fn key_in(state: &StateTx<'_>, number: u64, organisation: &str) -> Option<Address> {
    let mut voters = list(state, number).voters.into_iter();
    key_of(&voters.find(|voter| voter.organisation == organisation)?)
}

pub(super) fn key_of(voter: &ListedVoter) -> Option<Address> {
    Address::try_from(&voter.release_key[..]).ok()
}

/// Stores a new list if the voters have changed, and records the initial list of new contracts.
pub(super) fn renew_list(state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
    let can_sign = |voter: &VoterRecord| voter.power > 0 && !voter.release_key.is_empty();
    let with_key = voters(state).into_iter().filter(|(_, voter)| can_sign(voter));
    let listed = with_key.map(|(organisation, voter)| ListedVoter {
        organisation,
        release_key: voter.release_key,
        power: voter.power,
    });
    let listed = VoterList {
        voters: listed.collect(),
    };
    let mut number = newest_list(state);
    if listed != list(state, number) {
        number += 1;
        state.write(&key(&[b"voters/", &number.to_be_bytes()]), &listed);
        state.write(NEWEST, &number);
    }
    let is_outside = |asset: &&Asset| matches!(asset.source, Some(Source::Outside(_)));
    for asset in block.setup.assets.iter().filter(is_outside) {
        if number > 0 && first_list(state, &asset.name).is_none() {
            state.write(&key(&[b"base/", asset.name.as_bytes()]), &number);
        }
    }
}

fn contract(state: &StateTx<'_>, block: &BlockCtx<'_>, name: &str) -> Result<OutsideContract, Code> {
    let asset = asset::known(block, name)?;
    if !matches!(asset.source, Some(Source::Outside(_))) {
        return Err(Code::Denied);
    }
    contract_of(state, block.setup, &block.channel, name).ok_or(Code::Bad)
}

pub(super) fn sign_release(
    state: &mut StateTx<'_>,
    sign: &SignRelease,
    sender: &str,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let contract = contract(state, block, &sign.asset)?;
    let redeemed = asset::redeemed(state, &sign.asset, sign.number).ok_or(Code::Unknown)?;
    let to = address(&redeemed.to).ok_or(Code::Bad)?;
    let digest = contract.release_digest(sign.number, &to, redeemed.amount);
    let key = signatures_key("release", &sign.asset, sign.number);
    if block.rules > RulesVersion::V1 {
        return store_list_signature(state, &key, newest_list(state), &digest, &sign.signature);
    }
    let voter = voters::now(state, sender, block);
    let own = Address::try_from(&voter.release_key[..]).ok();
    let own = own.filter(|_| voter.power > 0).ok_or(Code::Denied)?;
    store_signature(state, &key, (sender, own), &digest, &sign.signature)
}

/// Deletes the signatures of redemptions that the voters report as paid. If the report was wrong, the signatures can be
/// resubmitted.
pub(super) fn forget_paid(state: &mut StateTx<'_>, asset: &str, paid: Range<u64>) {
    for number in paid.take(FORGOTTEN_MAX) {
        state.remove(&signatures_key("release", asset, number));
    }
}

pub(super) fn sign_voters(
    state: &mut StateTx<'_>,
    sign: &SignVoters,
    sender: &str,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let contract = contract(state, block, &sign.asset)?;
    if sign.number <= first_list(state, &sign.asset).ok_or(Code::Unknown)? {
        return Err(Code::Late);
    }
    if sign.number > newest_list(state) {
        return Err(Code::Unknown);
    }
    let digest = contract.voters_digest(sign.number, &listed(state, sign.number));
    let key = signatures_key("list", &sign.asset, sign.number);
    if block.rules > RulesVersion::V1 {
        return store_list_signature(state, &key, sign.number - 1, &digest, &sign.signature);
    }
    let own = key_in(state, sign.number - 1, sender).ok_or(Code::Denied)?;
    store_signature(state, &key, (sender, own), &digest, &sign.signature)
}

/// Stores a signature by a member of a voter list, regardless of the sender, since the signer's organisation may have
/// left the channel.
fn store_list_signature(
    state: &mut StateTx<'_>,
    key: &[u8],
    list: u64,
    digest: &Digest,
    signature: &Bytes,
) -> Result<(), Code> {
    let signer = signer(digest, signature).ok_or(Code::BadSignature)?;
    if !listed(state, list).iter().any(|(address, _)| *address == signer) {
        return Err(Code::Denied);
    }
    let mut kept = signatures(state, key);
    let signer = signer_key(&signer);
    if kept.signatures.contains_key(&signer) {
        return Err(Code::Same);
    }
    kept.signatures.insert(signer, signature.clone());
    state.write(key, &kept);
    Ok(())
}

/// Stores a signature made with the organisation's own key. A signature with a newer key replaces an older one.
fn store_signature(
    state: &mut StateTx<'_>,
    key: &[u8],
    (organisation, own): (&str, Address),
    digest: &Digest,
    signature: &Bytes,
) -> Result<(), Code> {
    let mut kept = signatures(state, key);
    let last = kept.signatures.get(organisation);
    if last.is_some_and(|last| signer(digest, last) == Some(own)) {
        return Err(Code::Same);
    }
    if signer(digest, signature) != Some(own) {
        return Err(Code::BadSignature);
    }
    kept.signatures.insert(organisation.to_owned(), signature.clone());
    state.write(key, &kept);
    Ok(())
}
