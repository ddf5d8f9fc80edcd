//! Validates requests that the channel would either reject with only a result code or accept even though they are
//! harmful.

use listeners::ethereum::parse_address;
use prost::Message as _;
use services::fold::FoldError;
use services::member::Member;
use services::modules::{ENVELOPE_BYTES_MAX, RulesVersion, asset, custody, escrow, relay, resolution, setup};
use services::wire::setup::asset::Source;
use services::wire::setup::{Setup, SignedSetup};
use tonic::Status;

use crate::api::v1::RedeemRequest;
use crate::refusal::failed;

/// Validates a redemption. Funds paid to a mistyped address are lost.
pub(super) fn redemption(setup: &Setup, request: &RedeemRequest) -> Result<(), String> {
    let RedeemRequest {
        asset, amount, to, ..
    } = request;
    let smallest = asset::smallest_redemption(setup, asset);
    if *amount < smallest {
        return Err(format!("the minimum redemption amount for {asset} is {smallest}"));
    }
    let mut contracts = setup.assets.iter().filter_map(|known| match &known.source {
        Some(Source::Outside(outside)) => Some((&known.name, &outside.contract)),
        _ => None,
    });
    if !contracts.clone().any(|(name, _)| name == asset) {
        return Ok(());
    }
    let address = parse_address(to).map_err(|error| format!("invalid `to` address '{to}': {error}"))?;
    if contracts.any(|(_, contract)| contract[..] == address) {
        return Err(format!(
            "invalid `to` address '{to}': this is the escrow contract itself, which does not accept payouts"
        ));
    }
    Ok(())
}

/// Checks that a limit of `limit` bytes per envelope is large enough.
pub(super) fn envelope_limit(limit: u32) -> Result<(), String> {
    if limit >= ENVELOPE_BYTES_MAX {
        return Ok(());
    }
    Err(format!(
        "the channel accepts envelopes of at most {limit} bytes; votes and proofs of metered services can \
         reach {ENVELOPE_BYTES_MAX} bytes, and would never be ordered"
    ))
}

/// Returns the advice for an envelope limit that is too low.
pub(super) fn raise_envelope_limit() -> String {
    format!(
        "increase absolute_max_bytes to at least {ENVELOPE_BYTES_MAX}: ordain config set-batch \
         --absolute-bytes {ENVELOPE_BYTES_MAX}"
    )
}

/// Validates a setup before submission. The channel would reject an invalid setup with only a code, whereas this error
/// identifies the unknown organisation or the assets that would become inaccessible. This check also rejects rules that
/// no agent implements: the channel accepts such rules, and no later setup can remove them once they are active.
pub(super) fn setup(member: &Member, signed: &SignedSetup) -> Result<(), Status> {
    // The channel reports invalid setups.
    let Ok(next) = Setup::decode(signed.body.clone()) else {
        return Ok(());
    };
    let names_smallest = next
        .modules
        .iter()
        .any(|entry| setup::smallest_redemption_in(entry).is_some());
    if names_smallest && RulesVersion::of(&next) == RulesVersion::V1 {
        return Err(failed(
            "smallest_redemption requires newer rules; next: remove it, or start from the output of \
             ordain-agent setup make --rules newest",
        ));
    }
    let position = member.replica().position().borrow().clone();
    let mut modules = next.modules.iter().map(|module| module.name.as_str());
    let sends_large = modules.any(|name| [relay::NAME, resolution::NAME].contains(&name));
    let limit = envelope_limit(position.config.orderer().batch_size.absolute_max_bytes);
    if let Err(reason) = limit
        && sends_large
        && RulesVersion::of(&next) > RulesVersion::V1
    {
        return Err(failed(format!("{reason}; next: {}", raise_envelope_limit())));
    }
    let is_next = next.from_block <= position.height + 1;
    if let Some(FoldError::NoRules { module, version, .. }) = member.missing(&next).filter(|_| is_next) {
        return Err(failed(format!(
            "the setup requires version {version} of `{module}`, which this agent does not support, so the \
             agent would halt at the next block; next: correct the version, upgrade every member to a binary \
             that supports it, or choose a later from_block to leave time for the upgrade"
        )));
    }
    let read = member.replica().read(|state| {
        let now = setup::for_block(state, position.height);
        let last = setup::next(state).unwrap_or_else(|| now.clone());
        let unknown = setup::unknown_name(&next, &last, &position.config).map(str::to_owned);
        let escrows = escrow::check(state, &next, &last);
        (unknown, escrows, custody::left_behind(state, &now, &next))
    });
    let (unknown, escrows, money) = read.map_err(failed)?;
    let has_new_rules = RulesVersion::of(&next) > RulesVersion::V1;
    if let Err(error) = escrows
        && has_new_rules
    {
        return Err(failed(format!("the setup is invalid: {error}")));
    }
    if let Some(name) = unknown.filter(|_| has_new_rules) {
        return Err(failed(format!(
            "the setup refers to {name}, but no organisation of the channel has this MSP id; next: correct \
             the id, delete the signatures key and have all administrators sign again"
        )));
    }
    let Some(money) = money else {
        return Ok(());
    };
    if money.module != resolution::NAME || !has_new_rules {
        return Err(failed(money));
    }
    let asset = &money.asset;
    let end = member
        .replica()
        .read(|state| asset::next_redemption(state, asset));
    let end = end.map_err(failed)?;
    Err(failed(format!(
        "{money}. Once everything is paid, the voters confirm it with: ordain-agent resolutions vote \
         redemptions_paid asset={asset} number={end}"
    )))
}

#[cfg(test)]
mod tests {
    use services::wire::setup::{Asset, Outside};

    use super::*;

    const GOOD: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

    fn redeem(asset: &str, amount: u64, to: &str) -> Result<(), String> {
        let outside = Outside {
            chain_id: 1,
            contract: vec![7; 20].into(),
        };
        let setup = Setup {
            modules: vec![setup::smallest_redemption("eth", 100)],
            assets: vec![Asset {
                name: "eth".to_owned(),
                source: Some(Source::Outside(outside)),
                ..Asset::default()
            }],
            ..Setup::default()
        };
        let request = RedeemRequest {
            asset: asset.to_owned(),
            amount,
            to: to.to_owned(),
            ..RedeemRequest::default()
        };
        redemption(&setup, &request)
    }

    #[test]
    fn envelope_limit_too_low_for_proofs_is_reported() {
        assert_eq!(envelope_limit(128 << 10), Ok(()));
        let error = envelope_limit(64 << 10).unwrap_err();
        assert!(error.contains("at most 65536 bytes"), "{error}");
    }

    #[test]
    fn redemption_to_an_invalid_address_is_rejected() {
        assert_eq!(redeem("eth", 100, GOOD), Ok(()));
        assert_eq!(redeem("eur", 1, "an account at the bank"), Ok(()));
        let contract = format!("0x{}", "07".repeat(20));
        let zero = format!("0x{}", "0".repeat(40));
        for (amount, to, expected) in [
            (100, GOOD.replace("6053", "6063"), "checksum"),
            (100, contract, "the escrow contract itself"),
            (100, zero, "zero address"),
            (
                99,
                GOOD.to_owned(),
                "the minimum redemption amount for eth is 100",
            ),
        ] {
            let error = redeem("eth", amount, &to).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
