//! The built-in resolution types.
//!
//! | type | effect |
//! |---|---|
//! | `credit_account` | credits an account for a deposit in an asset's external contract, once per deposit |
//! | `validator_join`, `validator_remove` | change the voters |
//! | `kv_set` | sets a publicly readable value |
//! | `redemptions_paid` | records the redemption number up to which an external contract has paid; since rules version 2 |
//!
//! A resolution is executed only once, so the types that change voters and values carry a number: the count of previous
//! changes to the voter or key, plus 1. With any other number they complete without effect. Failure texts are part of
//! the state and must not change.

use prost::Message;

use super::{NAME, delayed, release, voters};
use crate::account::Account;
use crate::interface::resolution::{ResolutionConfig, ResolveError};
use crate::interface::{BlockCtx, StateTx, key};
use crate::modules::{OrgPrincipal, RulesVersion, asset, escrow};
use crate::wire::resolution::{
    CreditAccount, Deposit, KvRecord, KvSet, RedemptionsPaid, Resolution, ValidatorJoin, ValidatorRemove,
    VoterRecord,
};
use crate::wire::setup::Outside;
use crate::wire::setup::asset::Source;

/// Funds were deposited in an asset's external contract. The body is a [`CreditAccount`].
pub const CREDIT_ACCOUNT: &str = "credit_account";
/// Adds a voter, or changes its power or release key. The body is a [`ValidatorJoin`].
pub const VALIDATOR_JOIN: &str = "validator_join";
/// Removes a voter. The body is a [`ValidatorRemove`].
pub const VALIDATOR_REMOVE: &str = "validator_remove";
/// An asset's external contract has paid all redemptions below a number. The body is a [`RedemptionsPaid`].
pub const REDEMPTIONS_PAID: &str = "redemptions_paid";
/// Sets a shared value. The body is a [`KvSet`].
pub const KV_SET: &str = "kv_set";

const ADDRESS_BYTES: usize = 20;
const TRANSACTION_BYTES: usize = 32;
const KEY_BYTES_MAX: usize = 256;
const ORGANISATION_BYTES_MAX: usize = 256;

pub(super) fn types() -> [(&'static str, ResolutionConfig); 5] {
    [
        (CREDIT_ACCOUNT, ResolutionConfig::new(is_credit, credit)),
        (VALIDATOR_JOIN, ResolutionConfig::new(is_join, join)),
        (VALIDATOR_REMOVE, ResolutionConfig::new(is_remove, remove)),
        (KV_SET, ResolutionConfig::new(is_kv_set, kv_set)),
        (REDEMPTIONS_PAID, ResolutionConfig::new(is_paid, note_paid)),
    ]
}

/// Returns a value set by the voters. A value that was never set is empty.
pub fn kv(state: &StateTx<'_>, name: &[u8]) -> KvRecord {
    let record = state.read_of(NAME, &key(&[b"kv/", name]));
    record.unwrap_or_default()
}

/// Decodes a body, or returns `None` if its encoding is not canonical. Otherwise votes could be split among equivalent
/// resolutions.
fn read<M: Message + Default>(body: &[u8]) -> Option<M> {
    let decoded = M::decode(body).ok()?;
    (decoded.encode_to_vec() == body).then_some(decoded)
}

fn body<M: Message + Default>(resolution: &Resolution) -> Result<M, ResolveError> {
    read(&resolution.body).ok_or_else(|| "its body cannot be read".into())
}

fn is_credit(body: &[u8]) -> bool {
    let is_source = |source: &Deposit| {
        source.contract.len() == ADDRESS_BYTES && source.transaction.len() == TRANSACTION_BYTES
    };
    read(body).is_some_and(|credit: CreditAccount| {
        Account::from_bytes(&credit.account).is_ok()
            && credit.amount > 0
            && credit.source.as_ref().is_some_and(is_source)
    })
}

fn credit(
    state: &mut StateTx<'_>,
    resolution: &Resolution,
    block: &BlockCtx<'_>,
) -> Result<(), ResolveError> {
    let credit: CreditAccount = body(resolution)?;
    let source = credit.source.unwrap_or_default();
    let position = source.position.to_be_bytes();
    let chain = source.chain_id.to_be_bytes();
    let credited = key(&[
        b"credited/",
        &chain,
        &source.contract,
        &source.transaction,
        &position,
    ]);
    if state.read::<()>(&credited).is_some() {
        return Ok(());
    }
    let contract = Source::Outside(Outside {
        chain_id: source.chain_id,
        contract: source.contract,
    });
    let mut assets = block.setup.assets.iter();
    let is_held_there = |asset: &crate::wire::setup::Asset| {
        asset.name == credit.asset && asset.source.as_ref() == Some(&contract)
    };
    if !assets.any(is_held_there) {
        return Err("no asset of that name is held by that contract".into());
    }
    let account = Account::from_bytes(&credit.account).map_err(|_| "there can be no such account")?;
    state.write(&credited, &());
    let note = hex::encode(&source.transaction);
    Ok(asset::deposit(
        state,
        account,
        &credit.asset,
        credit.amount,
        &note,
    )?)
}

fn is_organisation(name: &str) -> bool {
    (1..=ORGANISATION_BYTES_MAX).contains(&name.len())
}

fn is_join(body: &[u8]) -> bool {
    read(body).is_some_and(|join: ValidatorJoin| {
        is_organisation(&join.organisation)
            && join.power > 0
            && matches!(join.release_key.len(), 0 | ADDRESS_BYTES)
    })
}

/// Counts and applies a change to a voter, if `number` is its next change number.
fn change(
    state: &mut StateTx<'_>,
    resolution: &Resolution,
    (name, number): (&str, u64),
    block: &BlockCtx<'_>,
) -> Result<(), ResolveError> {
    let organisation = OrgPrincipal::of(name, block.rules).organisation;
    let mut voter = voters::now(state, organisation, block);
    voter.changes += 1;
    if number != voter.changes {
        return Ok(());
    }
    voters::write(state, organisation, &voter);
    delayed::change_voter(state, resolution, block)
}

/// Applies a `validator_join` or `validator_remove` that has already been counted.
pub(super) fn apply_change(
    state: &mut StateTx<'_>,
    resolution: &Resolution,
    block: &BlockCtx<'_>,
) -> Result<(), ResolveError> {
    if resolution.r#type == VALIDATOR_JOIN {
        seat(state, &body(resolution)?, block)
    } else {
        unseat(state, &body(resolution)?, block)
    }
}

fn join(state: &mut StateTx<'_>, resolution: &Resolution, block: &BlockCtx<'_>) -> Result<(), ResolveError> {
    let join: ValidatorJoin = body(resolution)?;
    change(state, resolution, (&join.organisation, join.number), block)
}

fn seat(state: &mut StateTx<'_>, join: &ValidatorJoin, block: &BlockCtx<'_>) -> Result<(), ResolveError> {
    let principal = OrgPrincipal::of(&join.organisation, block.rules);
    let mut voter = voters::now(state, principal.organisation, block);
    voter.seat(join.power, &join.release_key);
    if !principal.role.is_empty() {
        principal.role.clone_into(&mut voter.role);
    }
    voters::write(state, principal.organisation, &voter);
    if block.rules > RulesVersion::V1 && !escrow::voter_list_fits(state, block.setup) {
        // This text is stored in the replicated state, so it may change only with a new rules version.
        return Err("the outside contract cannot be told of so many voters".into());
    }
    Ok(())
}

fn is_remove(body: &[u8]) -> bool {
    read(body).is_some_and(|remove: ValidatorRemove| is_organisation(&remove.organisation))
}

fn remove(
    state: &mut StateTx<'_>,
    resolution: &Resolution,
    block: &BlockCtx<'_>,
) -> Result<(), ResolveError> {
    let remove: ValidatorRemove = body(resolution)?;
    change(state, resolution, (&remove.organisation, remove.number), block)
}

fn unseat(
    state: &mut StateTx<'_>,
    remove: &ValidatorRemove,
    block: &BlockCtx<'_>,
) -> Result<(), ResolveError> {
    let organisation = OrgPrincipal::of(&remove.organisation, block.rules).organisation;
    let mut voter = voters::now(state, organisation, block);
    let voters = voters::voters(state);
    let is_left = |(name, other): (&String, &VoterRecord)| *name != organisation && other.has_vote();
    if voter.has_vote() && !voters.iter().any(is_left) {
        return Err("it is the last voter in the config".into());
    }
    voter.power = 0;
    voters::write(state, organisation, &voter);
    Ok(())
}

fn is_paid(body: &[u8]) -> bool {
    read(body).is_some_and(|paid: RedemptionsPaid| !paid.asset.is_empty() && paid.number > 0)
}

fn note_paid(
    state: &mut StateTx<'_>,
    resolution: &Resolution,
    _block: &BlockCtx<'_>,
) -> Result<(), ResolveError> {
    let RedemptionsPaid { asset, number } = body(resolution)?;
    if number > asset::next_redemption(state, &asset) {
        return Err("there are fewer redemptions".into());
    }
    let before = paid(state, &asset);
    if number > before {
        state.write(&paid_key(&asset), &number);
        release::forget_paid(state, &asset, before..number);
    }
    Ok(())
}

/// Returns the number below which all redemptions of an asset are paid.
pub(in crate::modules) fn paid(state: &StateTx<'_>, asset: &str) -> u64 {
    state.read_of(NAME, &paid_key(asset)).unwrap_or_default()
}

fn paid_key(asset: &str) -> Vec<u8> {
    key(&[b"paid/", asset.as_bytes()])
}

fn is_kv_set(body: &[u8]) -> bool {
    read(body).is_some_and(|set: KvSet| (1..=KEY_BYTES_MAX).contains(&set.key.len()))
}

fn kv_set(
    state: &mut StateTx<'_>,
    resolution: &Resolution,
    _block: &BlockCtx<'_>,
) -> Result<(), ResolveError> {
    let set: KvSet = body(resolution)?;
    let changes = kv(state, &set.key).changes + 1;
    if set.number == changes {
        let value = set.value;
        state.write(&key(&[b"kv/", &set.key]), &KvRecord { value, changes });
    }
    Ok(())
}
