//! Stakes: account funds from which session shares and claim bonds are reserved.

use super::{NAME, STAKE, UNSTAKE, decode_signed};
use crate::account::Account;
use crate::interface::{BlockCtx, Code, StateTx, key};
use crate::modules::asset;
use crate::wire::asset::Order;
use crate::wire::relay::{Stake, Staked, Unstake};

pub(super) fn stake(state: &mut StateTx<'_>, order: &Order, block: &BlockCtx<'_>) -> Result<(), Code> {
    let (account, change): (Account, Stake) = decode_signed(&order.account, &order.body, block.rules)?;
    if change.amount == 0 {
        return Err(Code::Bad);
    }
    asset::known(block, &change.asset)?;
    asset::count_order(state, account, change.number)?;
    asset::take(state, account, &change.asset, change.amount)?;
    add(state, account, &change.asset, change.amount)?;
    asset::check_order(order, STAKE, block)
}

pub(super) fn unstake(state: &mut StateTx<'_>, order: &Order, block: &BlockCtx<'_>) -> Result<(), Code> {
    let (account, change): (Account, Unstake) = decode_signed(&order.account, &order.body, block.rules)?;
    if change.amount == 0 {
        return Err(Code::Bad);
    }
    asset::known(block, &change.asset)?;
    asset::count_order(state, account, change.number)?;
    remove(state, account, &change.asset, change.amount)?;
    asset::give(state, account, &change.asset, change.amount)?;
    asset::check_order(order, UNSTAKE, block)
}

impl Staked {
    /// Returns the unreserved amount.
    pub fn free(&self) -> u64 {
        self.total.saturating_sub(self.reserved)
    }
}

/// Returns an account's stake.
pub fn staked(state: &StateTx<'_>, account: Account, asset: &str) -> Staked {
    state
        .read_of(NAME, &stake_key(account, asset))
        .unwrap_or_default()
}

fn stake_key(account: Account, asset: &str) -> Vec<u8> {
    key(&[b"stake/", &account.0, b"/", asset.as_bytes()])
}

fn store(state: &mut StateTx<'_>, account: Account, asset: &str, staked: &Staked) {
    let key = stake_key(account, asset);
    if staked.total == 0 {
        state.remove(&key);
    } else {
        state.write(&key, staked);
    }
}

/// Increases a stake. The caller must debit the amount elsewhere.
pub(super) fn add(state: &mut StateTx<'_>, account: Account, asset: &str, amount: u64) -> Result<(), Code> {
    let mut staked = staked(state, account, asset);
    staked.total = staked.total.checked_add(amount).ok_or(Code::Bad)?;
    store(state, account, asset, &staked);
    Ok(())
}

/// Decreases the free stake. The caller must credit the amount elsewhere.
pub(super) fn remove(
    state: &mut StateTx<'_>,
    account: Account,
    asset: &str,
    amount: u64,
) -> Result<(), Code> {
    let mut staked = staked(state, account, asset);
    if staked.free() < amount {
        return Err(Code::InsufficientFunds);
    }
    staked.total -= amount;
    store(state, account, asset, &staked);
    Ok(())
}

/// Reserves part of the free stake.
pub(super) fn reserve(
    state: &mut StateTx<'_>,
    account: Account,
    asset: &str,
    amount: u64,
) -> Result<(), Code> {
    let mut staked = staked(state, account, asset);
    if staked.free() < amount {
        return Err(Code::InsufficientFunds);
    }
    staked.reserved += amount;
    store(state, account, asset, &staked);
    Ok(())
}

/// Releases a reservation.
pub(super) fn release(
    state: &mut StateTx<'_>,
    account: Account,
    asset: &str,
    amount: u64,
) -> Result<(), Code> {
    let mut staked = staked(state, account, asset);
    staked.reserved = staked
        .reserved
        .checked_sub(amount)
        .ok_or(Code::InsufficientFunds)?;
    store(state, account, asset, &staked);
    Ok(())
}
