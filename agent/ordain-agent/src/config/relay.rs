//! The `Relay` section: metered services that this member sells, and its gateway to other members' services.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use ::settings::{Assembly, Effective, Listen, ServerTls};
use relayer::asset::Amount;
use relayer::gateway::{GatewayAssets, GatewaySettings};
use relayer::proxy::BackEndSettings;
use relayer::{ListenerSettings, Timeouts};
use services::Account;
use services::modules::relay::CHALLENGERS_MAX;

/// Metadata key that specifies the asset for the amounts in a `RunGateway` call.
pub(crate) const ASSET_METADATA: &str = "ordain-asset";

/// Metadata key that carries the service's difficulty in a `SetService` call.
pub(crate) const DIFFICULTY_METADATA: &str = "ordain-difficulty";

/// Settings of metered services on a channel.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RelayConfig {
    /// Listener for other members' applications.
    pub(crate) listener: ListenerSettings,
    /// Services that this member sells, by name.
    pub(crate) services: BTreeMap<String, BackEndSettings>,
    /// Services that have a minimum price, with the asset of that price.
    pub(crate) price_assets: BTreeMap<String, Option<String>>,
    /// PEM files with CA certificates for the services' back ends, in addition to the system roots.
    pub(crate) root_cas: Vec<PathBuf>,
    /// The gateway that starts with the agent.
    pub(crate) gateway: Option<GatewayConfig>,
    /// TLS for this member's applications. Applies to all gateways.
    pub(crate) gateway_tls: Option<ServerTls>,
    /// PEM files with CA certificates for suppliers, in addition to the system roots. Applies to all gateways.
    pub(crate) supplier_root_cas: Vec<PathBuf>,
    /// Whether suppliers may have loopback addresses. Applies to all gateways.
    pub(crate) calls_loopback: bool,
    /// Host names of the gateways, and of web pages that may use them.
    pub(crate) hosts: Vec<String>,
    /// Claims above this amount are always challenged. Applies to all gateways.
    pub(crate) challenge_above: Option<Amount>,
    /// Accounts that may challenge claims in this member's sessions. Applies to all gateways.
    pub(crate) challengers: BTreeSet<Account>,
    /// Accounts in whose sessions this agent challenges claims.
    pub(crate) challenge_for: BTreeSet<Account>,
    /// Maximum mining difficulty that gateways accept. At 1, every request counts.
    pub(crate) highest_difficulty: u64,
    /// Maximum number of paid pieces per response. Applies to all gateways.
    pub(crate) most_pieces: u64,
    /// Maximum size of a request body, in bytes. Applies to all gateways.
    pub(crate) largest_request: usize,
    /// Timeouts for back ends and suppliers.
    pub(crate) timeouts: Timeouts,
}

impl RelayConfig {
    /// Merges the settings of one gateway with those shared by all gateways.
    pub(crate) fn complete(
        &self,
        gateway: GatewaySettings,
        asset: Option<String>,
    ) -> (GatewaySettings, GatewayAssets) {
        let own = gateway.challenge_above.map(|value| Amount {
            asset: asset.clone(),
            value,
        });
        let challenge_above = own.or_else(|| self.challenge_above.clone());
        let settings = GatewaySettings {
            challenge_above: challenge_above.as_ref().map(|amount| amount.value),
            patience: self.timeouts,
            challengers: self.challengers.iter().copied().collect(),
            pieces_max: self.most_pieces,
            body_bytes_max: self.largest_request,
            calls_loopback: self.calls_loopback,
            hosts: self.hosts.clone(),
            ..gateway
        };
        let assets = GatewayAssets {
            payment: asset,
            challenge: challenge_above.and_then(|amount| amount.asset),
        };
        (settings, assets)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GatewayConfig {
    /// Listen address for this member's applications.
    pub(crate) listen: Listen,
    pub(crate) settings: GatewaySettings,
    /// Amount staked for each session, or 0 if the user stakes manually.
    pub(crate) stake: u64,
    /// The asset named in the gateway's amounts. If `None`, the first asset seen for the service is used.
    pub(crate) asset: Option<String>,
}

pub(super) fn relay(assembly: &mut Assembly<'_>) -> RelayConfig {
    let listener = ListenerSettings {
        tls: assembly.tls("Relay.TLS"),
        ..ListenerSettings::new(assembly.listen("Relay.ListenAddress"))
    };
    let timeouts = timeouts(assembly);
    let mut services = services(assembly, timeouts);
    let price_assets = lowest_prices(assembly, &mut services);
    if !services.is_empty() && listener.tls.is_none() && !listener.listen.is_loopback() {
        assembly.warn(format!(
            "Relay.TLS.Enabled is false and Relay.ListenAddress is {}: anyone on the network path can read \
             requests and responses",
            listener.listen
        ));
    }
    RelayConfig {
        listener,
        services,
        price_assets,
        root_cas: assembly.paths("Relay.TLS.RootCAs"),
        gateway: gateway(assembly),
        gateway_tls: assembly.tls("Relay.Gateway.TLS"),
        supplier_root_cas: assembly.paths("Relay.Gateway.RootCAs"),
        calls_loopback: assembly.values.flag("Relay.Gateway.CallsLoopback"),
        hosts: assembly.values.list("Relay.Gateway.Hosts").to_vec(),
        challenge_above: amount(assembly, "Relay.Gateway.ChallengeAbove"),
        challengers: accounts(assembly, "Relay.Gateway.Challengers", CHALLENGERS_MAX),
        challenge_for: accounts(assembly, "Relay.ChallengeFor", usize::MAX),
        highest_difficulty: assembly.values.number("Relay.Gateway.HighestDifficulty"),
        most_pieces: assembly.values.number("Relay.Gateway.MostPieces"),
        largest_request: assembly.size("Relay.Gateway.LargestRequest"),
        timeouts,
    }
}

fn services(assembly: &mut Assembly<'_>, timeouts: Timeouts) -> BTreeMap<String, BackEndSettings> {
    let mut services = BTreeMap::new();
    for text in assembly.values.list("Relay.Services") {
        let service = text.split_once('=');
        let service = service.map(|(name, url)| (name.trim(), url.trim()));
        let (name, url) = service.filter(|(name, _)| !name.is_empty()).unwrap_or_default();
        let back_end = BackEndSettings {
            patience: timeouts,
            ..BackEndSettings::new(url)
        };
        if let Err(error) = back_end.check_url() {
            let form = "expected NAME=URL, such as weather=http://127.0.0.1:8080";
            assembly.problem(
                "Relay.Services",
                format!("Relay.Services has '{}', but {error}; {form}", redact(text)),
            );
            continue;
        }
        if services.insert(name.to_owned(), back_end).is_some() {
            assembly.problem("Relay.Services", format!("Relay.Services lists {name} twice"));
        }
    }
    services
}

/// Sets the minimum prices of `services`, and returns the asset of each minimum price.
fn lowest_prices(
    assembly: &mut Assembly<'_>,
    services: &mut BTreeMap<String, BackEndSettings>,
) -> BTreeMap<String, Option<String>> {
    const PATH: &str = "Relay.LowestPrices";
    let mut assets = BTreeMap::new();
    for text in assembly.values.list(PATH) {
        let price = text.split_once('=');
        let price = price.and_then(|(name, price)| Some((name.trim(), price.parse::<Amount>().ok()?)));
        let Some((name, price)) = price.filter(|(name, _)| !name.is_empty()) else {
            let form = "expected SERVICE=ASSET=AMOUNT, such as weather=eur=3";
            assembly.problem(PATH, format!("invalid entry '{text}' in {PATH}: {form}"));
            continue;
        };
        if let Some(service) = services.get_mut(name) {
            service.price_min = price.value;
            assets.insert(name.to_owned(), price.asset);
        } else {
            assembly.problem(
                PATH,
                format!("{PATH} lists {name}, which is not in Relay.Services"),
            );
        }
    }
    assets
}

/// Returns `None` if the key is not set.
fn amount(assembly: &mut Assembly<'_>, path: &str) -> Option<Amount> {
    let text = Some(assembly.values.text(path)).filter(|text| !text.is_empty())?;
    let invalid = |error| assembly.problem(path, format!("{path} is '{text}', but {error}"));
    text.parse::<Amount>().map_err(invalid).ok()
}

fn accounts(assembly: &mut Assembly<'_>, path: &str, max: usize) -> BTreeSet<Account> {
    let mut accounts = BTreeSet::new();
    for text in assembly.values.list(path) {
        match text.parse() {
            Ok(account) => {
                accounts.insert(account);
            }
            Err(error) => assembly.problem(path, format!("{path} has '{text}': {error}")),
        }
    }
    if accounts.len() > max {
        assembly.problem(
            path,
            format!(
                "{path} has {} accounts, but at most {max} are allowed",
                accounts.len()
            ),
        );
    }
    accounts
}

fn timeouts(assembly: &mut Assembly<'_>) -> Timeouts {
    let [connect, response, idle] = ["ConnectTime", "AnswerTime", "IdleTime"].map(|name| {
        let path = format!("Relay.{name}");
        let time = assembly.values.duration(&path);
        if time.is_zero() {
            assembly.problem(&path, format!("{path} must be greater than 0"));
        }
        time
    });
    Timeouts {
        connect,
        answer: response,
        idle,
    }
}

fn gateway(assembly: &mut Assembly<'_>) -> Option<GatewayConfig> {
    let listen = assembly.listen("Relay.Gateway.ListenAddress");
    let suppliers = suppliers(assembly);
    let price_max = amount(assembly, "Relay.Gateway.HighestPrice");
    let stake = amount(assembly, "Relay.Gateway.Stake");
    let asset = Amount::common_asset(price_max.iter().chain(&stake)).unwrap_or_else(|error| {
        let what = format!("Relay.Gateway.HighestPrice and Relay.Gateway.Stake: {error}");
        assembly.problem("Relay.Gateway.Stake", what);
        None
    });
    let values = assembly.values;
    let service = values.text("Relay.Gateway.Service");
    if service.is_empty() {
        return None;
    }
    if !listen.is_loopback() {
        let what = format!(
            "Relay.Gateway.ListenAddress is {listen}, a non-loopback address, but a gateway serves only this \
             machine; listen on 127.0.0.1, and put an authenticating proxy in front of the gateway \
             if other machines need the service"
        );
        assembly.problem("Relay.Gateway.ListenAddress", what);
    }
    Some(GatewayConfig {
        listen,
        settings: GatewaySettings {
            suppliers,
            price_max: price_max.map(|price| price.value),
            ..GatewaySettings::new(service)
        },
        stake: stake.map_or(0, |stake| stake.value),
        asset,
    })
}

fn suppliers(assembly: &mut Assembly<'_>) -> Vec<Account> {
    let mut suppliers = Vec::new();
    for text in assembly.values.list("Relay.Gateway.Suppliers") {
        match text.trim().parse() {
            Ok(account) => suppliers.push(account),
            Err(error) => {
                let what = format!("invalid entry '{text}' in Relay.Gateway.Suppliers: {error}");
                assembly.problem("Relay.Gateway.Suppliers", what);
            }
        }
    }
    suppliers
}

/// Removes the credentials and the query from the URL in a `Relay.Services` entry, since both can contain secrets.
fn redact(entry: &str) -> String {
    let entry = match entry.rsplit_once('@') {
        Some((before, host)) => {
            let scheme = before.find("://").map(|at| at + 3);
            let kept = scheme.or_else(|| before.find('=').map(|at| at + 1));
            let host = if before.contains('?') { "…" } else { host };
            format!("{}…@{host}", &before[..kept.unwrap_or_default()])
        }
        None => entry.to_owned(),
    };
    match entry.split_once('?') {
        Some((before, _)) => format!("{before}?…"),
        None => entry,
    }
}

/// Redacts credentials so that the settings can be logged.
pub(super) fn hide_logins(mut settings: Vec<Effective>) -> Vec<Effective> {
    for setting in settings
        .iter_mut()
        .filter(|setting| setting.key == "Relay.Services")
    {
        // A valid URL has no spaces, so this splits only between entries.
        let parts: Vec<_> = setting.value.split(", ").map(redact).collect();
        setting.value = parts.join(", ");
    }
    settings
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use super::super::tests::{parse, problems};
    use super::*;

    #[test]
    fn defaults_have_no_services_and_no_gateway() {
        let config = parse("").unwrap();
        let relay = &config.channels[0].relay;
        assert!(relay.services.is_empty() && relay.gateway.is_none());
        assert_eq!((&relay.challenge_above, relay.calls_loopback), (&None, false));
        assert!(relay.listener.listen.is_loopback());
    }

    #[test]
    fn service_url_minimum_price_and_timeouts_are_parsed() {
        let text = "
Relay:
  ListenAddress: '0.0.0.0:9054'
  TLS: {Enabled: true, Certificate: relay.crt, PrivateKey: relay.key, RootCAs: [inside.pem]}
  Services: ['weather=http://127.0.0.1:8080/v2', 'maps = https://maps.inside']
  LowestPrices: ['weather=3']
  AnswerTime: 5s
";
        let config = parse(text).unwrap();
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        let relay = &config.channels[0].relay;
        let weather = &relay.services["weather"];
        assert_eq!(
            (weather.url.as_str(), weather.price_min),
            ("http://127.0.0.1:8080/v2", 3)
        );
        assert_eq!(weather.patience.answer, Duration::from_secs(5));
        assert_eq!(weather.patience.connect, Timeouts::default().connect);
        assert_eq!(relay.services["maps"].price_min, 0);
        let tls = relay.listener.tls.as_ref().unwrap();
        assert_eq!(tls.certificate, Path::new("/etc/relay.crt"));
        assert_eq!(relay.root_cas, [Path::new("/etc/inside.pem")]);
        let open = parse("Relay: {ListenAddress: ':9054', Services: ['a=http://b']}").unwrap();
        assert!(
            open.warnings[0].contains("can read requests"),
            "{:?}",
            open.warnings
        );
    }

    #[test]
    fn a_gateway_has_a_service_and_limits() {
        let account = Account([7; 32]);
        let text = format!(
            "Relay: {{Gateway: {{Service: weather, Suppliers: [{account}], HighestPrice: 5, ChallengeAbove: 0, Stake: 900, \
             RootCAs: [members.pem], CallsLoopback: true, Hosts: [prices.inside]}}}}"
        );
        let relay = parse(&text).unwrap().channels.remove(0).relay;
        let gateway = relay.gateway.unwrap();
        assert_eq!(gateway.settings.service, "weather");
        assert_eq!(gateway.settings.suppliers, [account]);
        assert_eq!((gateway.settings.price_max, gateway.stake), (Some(5), 900));
        assert_eq!(gateway.asset, None);
        assert_eq!(
            relay.challenge_above,
            "0".parse().ok(),
            "each claim is challenged"
        );
        assert_eq!(relay.supplier_root_cas, [Path::new("/etc/members.pem")]);
        assert_eq!(
            (relay.calls_loopback, relay.hosts),
            (true, vec!["prices.inside".to_owned()])
        );
    }

    #[test]
    fn every_amount_can_name_its_asset() {
        let text = "
Relay:
  Services: ['a=http://a', 'b=http://b', 'c=http://c']
  LowestPrices: ['a=gold=2', 'b=4']
  Gateway: {Service: weather, HighestPrice: eur=5, Stake: eur=900, ChallengeAbove: usd=70}
";
        let relay = parse(text).unwrap().channels.remove(0).relay;
        let named = |asset: &str| Some(asset.to_owned());
        let expected = [("a".to_owned(), named("gold")), ("b".to_owned(), None)];
        assert_eq!(relay.price_assets, expected.into());
        assert_eq!(relay.services["a"].price_min, 2);
        let gateway = relay.gateway.clone().unwrap();
        assert_eq!(gateway.stake, 900);
        let (settings, assets) = relay.complete(gateway.settings, gateway.asset);
        assert_eq!(
            (settings.price_max, settings.challenge_above),
            (Some(5), Some(70))
        );
        assert_eq!((assets.payment, assets.challenge), (named("eur"), named("usd")));
    }

    #[test]
    fn malformed_amounts_and_mixed_assets_are_reported() {
        let report = problems("Relay: {Gateway: {HighestPrice: eur=5, Stake: gold=9, ChallengeAbove: 2.50}}");
        for part in [
            "specify both eur and gold",
            "Relay.Gateway.ChallengeAbove is '2.50', but expected ASSET=AMOUNT",
        ] {
            assert!(report.contains(part), "no {part:?} in {report}");
        }
    }

    #[test]
    fn timeouts_and_size_limits_apply_to_every_gateway() {
        let text = "Relay: {ConnectTime: 3s, AnswerTime: 4m, IdleTime: 5m, Gateway: {LargestRequest: 20 MB, MostPieces: 7}}";
        for (text, minutes, bytes, pieces) in [(text, 4, 20 << 20, 7), ("", 1, 4 << 20, 100)] {
            let relay = parse(text).unwrap().channels.remove(0).relay;
            let (gateway, _) = relay.complete(GatewaySettings::new("model"), None);
            assert_eq!(gateway.patience.answer, Duration::from_mins(minutes));
            assert_eq!(gateway.patience, relay.timeouts);
            assert_eq!((gateway.body_bytes_max, gateway.pieces_max), (bytes, pieces));
        }
    }

    #[test]
    fn credentials_are_redacted_in_logs_and_errors() {
        let config = parse(
            "Relay: {Services: ['a=http://me:secret@a/x', 'b=custom:words:1', 'c=https://me:secret@c']}",
        )
        .unwrap();
        let shown = config
            .effective
            .iter()
            .find(|setting| setting.key == "Relay.Services")
            .unwrap();
        assert!(
            !shown.value.contains("secret") && shown.value.contains("a=http://…@a/x"),
            "{shown}"
        );
        let report = problems(
            "Relay: {Services: ['a=http://me:se/cr et@a', 'b=http://b/?key=secret', 'c=me:secret@c']}",
        );
        assert!(
            !report.contains("secret") && !report.contains("se/cr"),
            "{report}"
        );
    }

    #[test]
    fn invalid_relay_settings_are_reported() {
        let text = "
Relay:
  Services: [weather, 'maps=ftp://maps', 'routes=http://r/?a=b']
  LowestPrices: ['weather=much', 'tides=3']
  IdleTime: 0s
  Gateway: {Service: weather, ListenAddress: ':9055', Suppliers: [shop]}
";
        let report = problems(text);
        for part in [
            "Relay.Services has 'weather'",
            "Relay.Services has 'maps=ftp://maps'",
            "Relay.Services has 'routes=http://r/?…', but the URL must not contain a query",
            "invalid entry 'weather=much' in Relay.LowestPrices",
            "Relay.LowestPrices lists tides",
            "Relay.IdleTime must be greater than 0",
            "a gateway serves only this machine",
            "invalid entry 'shop' in Relay.Gateway.Suppliers: invalid account: expected 64 hexadecimal digits",
        ] {
            assert!(report.contains(part), "no {part:?} in {report}");
        }
    }
}
