//! Prices, stakes and limits. Each names its asset, because the owner of a service can change the service's asset at
//! any time, and an amount that the operator chose for one asset must not apply to another.

use std::str::FromStr;

use services::wire::relay::Service;

/// An amount of one asset, written as `eur=5000`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Amount {
    pub asset: String,
    pub value: u64,
}

/// The error returned when a string is not a valid [`Amount`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected ASSET=AMOUNT, where AMOUNT is an integer in the asset's unit, such as eur=250 for 2.50 if the \
     unit is 0.01"
)]
pub struct AmountError;

/// Amounts that apply to the same service specify two different assets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the amounts specify both {0} and {1}, but a service must be paid in a single asset")]
pub struct MixedAssets(String, String);

/// The highest or lowest price of a request. Without one, nothing is bought or sold.
pub type PriceLimit = Result<Amount, MissingLimits>;

/// The settings that the operator must write. `ASSET` and `AMOUNT` stand for the service's asset and price.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissingLimits(pub Vec<String>);

impl FromStr for Amount {
    type Err = AmountError;

    fn from_str(text: &str) -> Result<Self, AmountError> {
        let parts = text.split_once('=').filter(|(asset, _)| !asset.trim().is_empty());
        let (asset, value) = parts.ok_or(AmountError)?;
        let value = value.trim().parse().map_err(|_| AmountError)?;
        Ok(Self::new(asset.trim(), value))
    }
}

impl Amount {
    pub fn new(asset: &str, value: u64) -> Self {
        let asset = asset.to_owned();
        Self { asset, value }
    }

    /// Checks that `other` has the same asset.
    pub fn check_asset(&self, other: &Self) -> Result<(), MixedAssets> {
        if self.asset == other.asset {
            return Ok(());
        }
        Err(MixedAssets(self.asset.clone(), other.asset.clone()))
    }
}

impl MissingLimits {
    /// Returns the next step for the operator, with the current terms of the service if it exists.
    pub fn advice(&self, service: Option<&Service>) -> String {
        let mut settings = self.0.join(" and ");
        if let Some(Service { asset, price, .. }) = service {
            settings = settings
                .replace("ASSET", asset)
                .replace("AMOUNT", &price.to_string());
        }
        format!("check the service's asset and price, set {settings}, and restart the agent")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_parse_only_with_an_asset() {
        assert_eq!(" eur = 0".parse(), Ok(Amount::new("eur", 0)));
        for text in ["", "250", "=3", "eur=", "eur", "2.50", "eur=-1", "eur=gold=3"] {
            assert_eq!(text.parse::<Amount>(), Err(AmountError), "{text}");
        }
    }
}
