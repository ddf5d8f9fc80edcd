//! Settings for the `eth_deposits` listener.

use std::collections::BTreeMap;
use std::time::Duration;

use super::deposits::Start;
use super::key::Key;
use super::providers::Confirmations;
use super::rpc::Provider;
use crate::settings::{RawSettings, SettingsError};

const NAMES: [&str; 10] = [
    "Asset",
    "Providers",
    "Confirmations",
    "FirstBlock",
    "ReadAgainFrom",
    "Interval",
    "ReleaseKeys",
    "PayerKey",
    "MaxFeePerGas",
    "Turn",
];

/// Settings that are file paths.
pub(crate) const FILES: [&str; 2] = ["ReleaseKeys", "PayerKey"];

/// Maximum number of providers. The number is limited because every query is sent to each provider.
const PROVIDERS_MAX: usize = 16;
/// Ethereum's block time.
const INTERVAL: Duration = Duration::from_secs(12);
const TURN: Duration = Duration::from_mins(1);
/// Default maximum fee, in gwei. Far above the usual gas price.
const FEE_MAX: u64 = 200;
const GWEI: u64 = 1_000_000_000;

pub(crate) struct EthereumSettings {
    /// The channel's asset that the contract holds.
    pub(crate) asset: String,
    pub(crate) providers: Vec<Provider>,
    pub(crate) confirmations: Confirmations,
    pub(crate) start: Start,
    /// Interval between queries.
    pub(crate) interval: Duration,
    /// Keys for signing releases and voter lists: the current key, and older ones that are still in a list.
    pub(crate) release_keys: Vec<Key>,
    /// Key that pays for gas. `None` if other agents send the transactions.
    pub(crate) payer: Option<Key>,
    /// Maximum fee, in wei per gas.
    pub(crate) fee_max: u64,
    /// How long each agent has for a transaction before the next one takes over.
    pub(crate) turn: Duration,
}

impl EthereumSettings {
    pub(crate) fn read(settings: &BTreeMap<String, String>) -> Result<Self, SettingsError> {
        let mut texts = RawSettings::new(settings, &NAMES);
        let asset = texts.text("Asset").to_owned();
        if asset.is_empty() {
            texts.problem("Asset is not set; specify the asset whose contract holds the deposits");
        }
        let read = Self {
            asset,
            providers: providers(&mut texts),
            confirmations: texts.parse(
                "Confirmations",
                Confirmations::Finalized,
                "'finalized' or a number of blocks",
                confirmations,
            ),
            start: Start {
                first_block: texts.number("FirstBlock", 0),
                again_from: texts.parse("ReadAgainFrom", None, "a whole number", |text| {
                    text.parse().ok().map(Some)
                }),
            },
            interval: texts.duration("Interval", INTERVAL),
            release_keys: keys(&mut texts, "ReleaseKeys"),
            payer: keys(&mut texts, "PayerKey").pop(),
            fee_max: texts
                .parse(
                    "MaxFeePerGas",
                    FEE_MAX,
                    "a positive whole number of gwei",
                    |text| text.parse().ok().filter(|fee| *fee > 0),
                )
                .saturating_mul(GWEI),
            turn: texts.duration("Turn", TURN),
        };
        texts.finish(read)
    }
}

fn confirmations(text: &str) -> Option<Confirmations> {
    if text.eq_ignore_ascii_case("finalized") {
        return Some(Confirmations::Finalized);
    }
    text.parse().ok().map(Confirmations::Blocks)
}

fn providers(texts: &mut RawSettings<'_>) -> Vec<Provider> {
    let urls = texts.list("Providers");
    if !(1..=PROVIDERS_MAX).contains(&urls.len()) {
        texts.problem(format!(
            "Providers must list 1 to {PROVIDERS_MAX} URLs (three are recommended), got {}",
            urls.len()
        ));
    }
    let mut providers: Vec<Provider> = Vec::new();
    for (index, url) in urls.into_iter().enumerate() {
        match Provider::new(url) {
            // A duplicate provider gets only one vote.
            Some(provider) if providers.iter().any(|known| known.is(&provider)) => {}
            Some(provider) => providers.push(provider),
            // The URL is not quoted, since it may contain a secret.
            None => texts.problem(format!(
                "entry {} in Providers is not a valid http://, https://, ws:// or wss:// URL",
                index + 1
            )),
        }
    }
    providers
}

fn keys(texts: &mut RawSettings<'_>, name: &str) -> Vec<Key> {
    let mut keys = Vec::new();
    for path in texts.paths(name) {
        match Key::read(&path) {
            Ok(key) => keys.push(key),
            Err(why) => texts.problem(format!("{name}: {why}")),
        }
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<EthereumSettings, SettingsError> {
        let pairs = pairs.iter();
        let settings = pairs.map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
        EthereumSettings::read(&settings.collect())
    }

    #[test]
    fn an_asset_and_a_provider_are_enough() {
        let read = read(&[("Asset", "eth"), ("Providers", "http://127.0.0.1:8545")]);
        let settings = read.unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(settings.asset, "eth");
        assert_eq!(settings.providers.len(), 1);
        assert_eq!(settings.confirmations, Confirmations::Finalized);
        assert!(settings.payer.is_none() && settings.release_keys.is_empty());
    }

    #[test]
    fn duplicate_provider_counts_once() {
        let urls = "http://one.example/key, http://two.example, http://ONE.example/key";
        let read = read(&[("Asset", "eth"), ("Providers", urls)]);
        let settings = read.unwrap_or_else(|error| panic!("{error}"));
        let names: Vec<_> = settings.providers.iter().map(Provider::name).collect();
        assert_eq!(names, ["http://one.example", "http://two.example"]);
    }

    #[test]
    fn invalid_settings_are_reported_without_secrets() {
        let Err(error) = read(&[
            (
                "Providers",
                "https://good.example/secret, ftp://bad.example/secret",
            ),
            ("Confirmations", "soon"),
            ("ReadAgainFrom", "yesterday"),
            ("MaxFeePerGas", "0"),
            ("ReleaseKeys", "/missing/release.key"),
        ]) else {
            panic!("invalid settings were accepted");
        };
        let text = error.to_string();
        for part in [
            "Asset is not set",
            "entry 2 in Providers",
            "invalid value 'soon' for Confirmations",
            "invalid value 'yesterday' for ReadAgainFrom",
            "invalid value '0' for MaxFeePerGas",
            "/missing/release.key",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("secret"), "{text}");
    }
}
