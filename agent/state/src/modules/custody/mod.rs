//! Prevents a setup from stranding funds.
//!
//! Only the module that took funds from accounts can return them. Funds of an external asset are returned through
//! `resolution`, which must stay until the contract has paid the last redemption. A setup that removes a module with
//! funds is therefore rejected (`EARLY`), and a module that the next setup removes accepts no more funds (`LATE`).
//!
//! Source: `docs/spec/services.md` §1.3.

#[cfg(test)]
mod tests;

use std::fmt;

use super::{RulesVersion, asset, relay, resolution, settlement, setup, swap_channel};
use crate::interface::{Code, StateTx};
use crate::wire::setup::asset::Source;
use crate::wire::setup::{Asset, Setup};

/// Funds that could not be recovered without a module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftBehind {
    pub module: String,
    pub asset: String,
    /// The amount, in the asset's unit.
    pub amount: u64,
}

/// Explains why a setup is rejected and what to do first.
impl fmt::Display for LeftBehind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            module,
            asset,
            amount,
        } = self;
        let next = match module.as_str() {
            relay::NAME => {
                "wait until its sessions are settled, and have the members withdraw their stakes \
                 (ordain-agent relay unstake)"
            }
            settlement::NAME => {
                "have the members finish their payment channels, or close them (ordain-agent payment finish, payment close)"
            }
            swap_channel::NAME => {
                "have the members finish their swap channels, or close them (ordain-agent swap finish, swap close)"
            }
            resolution::NAME => {
                "have the members redeem the funds (ordain-agent asset redeem), and wait until the external \
                 contract has paid out"
            }
            _ => "have the module return the funds to the accounts",
        };
        write!(
            f,
            "the setup removes the module `{module}`, which would strand {amount} {asset}; next: keep the \
             module, or first {next}"
        )
    }
}

/// Returns the first funds that would be stranded if `next` replaced the setup `now`. Agents also check this before
/// submitting a setup.
pub fn left_behind(state: &StateTx<'_>, now: &Setup, next: &Setup) -> Option<LeftBehind> {
    let modules = now.modules.iter().map(|module| module.name.as_str());
    let mut left_out = modules.filter(|module| !setup::has_module(next, module));
    let rules = RulesVersion::of(now);
    left_out.find_map(|module| {
        let mut amounts = now
            .assets
            .iter()
            .map(|asset| (asset, kept(state, module, asset, rules)));
        let (asset, amount) = amounts.find(|(_, amount)| *amount > 0)?;
        Some(LeftBehind {
            module: module.to_owned(),
            asset: asset.name.clone(),
            amount,
        })
    })
}

/// Returns the amount of an asset that accounts can recover only through this module.
fn kept(state: &StateTx<'_>, module: &str, asset: &Asset, rules: RulesVersion) -> u64 {
    let is_outside = matches!(asset.source, Some(Source::Outside(_)));
    if is_outside && module == resolution::NAME {
        let unpaid = if rules > RulesVersion::V1 {
            asset::unpaid(state, &asset.name)
        } else {
            0
        };
        return asset::in_circulation(state, &asset.name).saturating_add(unpaid);
    }
    asset::held(state, module, &asset.name)
}

/// Rejects funds for a module that is about to be removed. The module held no funds when the removal was ordered, and
/// must not receive any afterwards.
pub(super) fn check_stays(state: &StateTx<'_>, module: &str) -> Result<(), Code> {
    let next = setup::next(state);
    if next.is_some_and(|next| !setup::has_module(&next, module)) {
        return Err(Code::Late);
    }
    Ok(())
}
