//! The `Relay` section: metered services that this member sells, and its gateway to other members' services.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use ::settings::{Assembly, Effective, Listen, ServerTls};
use relayer::asset::{Amount, AmountError, MissingLimits};
use relayer::gateway::GatewaySettings;
use relayer::proxy::BackEndSettings;
use relayer::{ListenerSettings, Timeouts};
use services::Account;
use services::modules::relay::CHALLENGERS_MAX;

/// Metadata key that specifies the asset for the amounts in a `RunGateway` call.
pub(crate) const ASSET_METADATA: &str = "ordain-asset";

/// Metadata key that carries the service's difficulty in a `SetService` call.
pub(crate) const DIFFICULTY_METADATA: &str = "ordain-difficulty";

const CHALLENGE_ABOVE: &str = "Relay.Gateway.ChallengeAbove";
const HIGHEST_PRICE: &str = "Relay.Gateway.HighestPrice";
const STAKE: &str = "Relay.Gateway.Stake";

/// Settings of metered services on a channel.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RelayConfig {
    /// Listener for other members' applications.
    pub(crate) listener: ListenerSettings,
    /// Services that this member sells, by name.
    pub(crate) services: BTreeMap<String, BackEndSettings>,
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
    /// Claims above this amount are always challenged. Applies to all gateways. A bare number has an empty asset.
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
    pub(crate) fn complete(&self, mut gateway: GatewaySettings) -> GatewaySettings {
        if gateway.challenge_above.is_none() {
            gateway.challenge_above.clone_from(&self.challenge_above);
            require_asset(&mut gateway, CHALLENGE_ABOVE, self.challenge_above.as_ref());
        }
        GatewaySettings {
            patience: self.timeouts,
            challengers: self.challengers.iter().copied().collect(),
            pieces_max: self.most_pieces,
            body_bytes_max: self.largest_request,
            calls_loopback: self.calls_loopback,
            hosts: self.hosts.clone(),
            ..gateway
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GatewayConfig {
    /// Listen address for this member's applications.
    pub(crate) listen: Listen,
    pub(crate) settings: GatewaySettings,
    /// Amount staked for each session in the asset of the maximum price, or 0 if the user stakes manually.
    pub(crate) stake: u64,
}

pub(super) fn relay(assembly: &mut Assembly<'_>) -> RelayConfig {
    let listener = ListenerSettings {
        tls: assembly.tls("Relay.TLS"),
        ..ListenerSettings::new(assembly.listen("Relay.ListenAddress"))
    };
    let timeouts = timeouts(assembly);
    let mut services = services(assembly, timeouts);
    lowest_prices(assembly, &mut services);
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
        root_cas: assembly.paths("Relay.TLS.RootCAs"),
        gateway: gateway(assembly),
        gateway_tls: assembly.tls("Relay.Gateway.TLS"),
        supplier_root_cas: assembly.paths("Relay.Gateway.RootCAs"),
        calls_loopback: assembly.values.flag("Relay.Gateway.CallsLoopback"),
        hosts: assembly.values.list("Relay.Gateway.Hosts").to_vec(),
        challenge_above: amount(assembly, CHALLENGE_ABOVE),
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
            price_min: Err(missing_lowest_price(name, "AMOUNT")),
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

/// Sets the minimum prices of `services`.
fn lowest_prices(assembly: &mut Assembly<'_>, services: &mut BTreeMap<String, BackEndSettings>) {
    const PATH: &str = "Relay.LowestPrices";
    for text in assembly.values.list(PATH) {
        let price = text.split_once('=');
        let price = price.and_then(|(name, price)| Some((name.trim(), parse_amount(price).ok()?)));
        let Some((name, price)) = price.filter(|(name, _)| !name.is_empty()) else {
            let form = "expected SERVICE=ASSET=AMOUNT, such as weather=eur=3";
            assembly.problem(PATH, format!("invalid entry '{text}' in {PATH}: {form}"));
            continue;
        };
        if let Some(service) = services.get_mut(name) {
            service.price_min = match price.asset.as_str() {
                "" => Err(missing_lowest_price(name, &price.value.to_string())),
                _ => Ok(price),
            };
        } else {
            assembly.problem(
                PATH,
                format!("{PATH} lists {name}, which is not in Relay.Services"),
            );
        }
    }
}

fn missing_lowest_price(service: &str, amount: &str) -> MissingLimits {
    MissingLimits(vec![format!("`Relay.LowestPrices: [{service}=ASSET={amount}]`")])
}

/// Gives a bare number an empty asset. It is not an error, because the agent must start to settle its sessions.
fn parse_amount(text: &str) -> Result<Amount, AmountError> {
    let bare = text.trim().parse().map(|value| Amount::new("", value));
    bare.or_else(|_| text.parse())
}

/// Stops `gateway` from buying if `amount`, the value of the setting `path`, is a bare number.
fn require_asset(gateway: &mut GatewaySettings, path: &str, amount: Option<&Amount>) {
    if let Some(bare) = amount.filter(|amount| amount.asset.is_empty()) {
        let mut missing = gateway.price_max.clone().err().unwrap_or_default();
        missing.0.push(format!("`{path}: ASSET={}`", bare.value));
        gateway.price_max = Err(missing);
    }
}

/// Returns `None` if the key is not set.
fn amount(assembly: &mut Assembly<'_>, path: &str) -> Option<Amount> {
    let text = Some(assembly.values.text(path)).filter(|text| !text.is_empty())?;
    let invalid = |error| assembly.problem(path, format!("{path} is '{text}', but {error}"));
    parse_amount(text).map_err(invalid).ok()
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
    let (price_max, stake) = (amount(assembly, HIGHEST_PRICE), amount(assembly, STAKE));
    let named = [&price_max, &stake].map(|amount| amount.as_ref().filter(|amount| !amount.asset.is_empty()));
    if let [Some(price), Some(stake)] = named
        && let Err(error) = price.check_asset(stake)
    {
        assembly.problem(STAKE, format!("{HIGHEST_PRICE} and {STAKE}: {error}"));
    }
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
    let mut settings = GatewaySettings::new(service);
    settings.suppliers = suppliers;
    settings.price_max = price_max.clone().map_or(settings.price_max, Ok);
    require_asset(&mut settings, HIGHEST_PRICE, price_max.as_ref());
    require_asset(&mut settings, STAKE, stake.as_ref());
    Some(GatewayConfig {
        listen,
        settings,
        stake: stake.map_or(0, |stake| stake.value),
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
  LowestPrices: ['weather=eur=3']
  AnswerTime: 5s
";
        let config = parse(text).unwrap();
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        let relay = &config.channels[0].relay;
        let weather = &relay.services["weather"];
        assert_eq!(
            (weather.url.as_str(), &weather.price_min),
            ("http://127.0.0.1:8080/v2", &Ok(Amount::new("eur", 3)))
        );
        assert_eq!(weather.patience.answer, Duration::from_secs(5));
        assert_eq!(weather.patience.connect, Timeouts::default().connect);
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
            "Relay: {{Gateway: {{Service: weather, Suppliers: [{account}], HighestPrice: eur=5, ChallengeAbove: usd=70, \
             Stake: eur=900, RootCAs: [members.pem], CallsLoopback: true, Hosts: [prices.inside]}}}}"
        );
        let relay = parse(&text).unwrap().channels.remove(0).relay;
        let gateway = relay.gateway.clone().unwrap();
        assert_eq!(gateway.settings.service, "weather");
        assert_eq!(gateway.settings.suppliers, [account]);
        let settings = relay.complete(gateway.settings);
        assert_eq!(
            (settings.price_max, gateway.stake),
            (Ok(Amount::new("eur", 5)), 900)
        );
        assert_eq!(settings.challenge_above, Some(Amount::new("usd", 70)));
        assert_eq!(relay.supplier_root_cas, [Path::new("/etc/members.pem")]);
        assert_eq!(
            (relay.calls_loopback, relay.hosts),
            (true, vec!["prices.inside".to_owned()])
        );
    }

    #[test]
    fn service_without_a_named_lowest_price_is_not_sold() {
        let text = "Relay: {Services: ['a=http://a', 'b=http://b'], LowestPrices: ['b=4']}";
        let relay = parse(text).unwrap().channels.remove(0).relay;
        for (name, corrected) in [("a", "[a=ASSET=AMOUNT]"), ("b", "[b=ASSET=4]")] {
            let advice = relay.services[name].price_min.clone().unwrap_err().advice(None);
            assert!(advice.contains(corrected), "{advice}");
        }
    }

    #[test]
    fn gateway_with_a_missing_or_bare_limit_buys_nothing() {
        for (limits, corrected) in [
            ("Stake: eur=9", &["HighestPrice: ASSET=AMOUNT"][..]),
            ("HighestPrice: 5, Stake: eur=9", &["HighestPrice: ASSET=5"]),
            ("HighestPrice: eur=5, Stake: 9", &["Stake: ASSET=9"]),
            (
                "HighestPrice: eur=5, ChallengeAbove: 7",
                &["ChallengeAbove: ASSET=7"],
            ),
            ("Stake: 9", &["HighestPrice: ASSET=AMOUNT", "Stake: ASSET=9"]),
        ] {
            let text = format!("Relay: {{Gateway: {{Service: weather, {limits}}}}}");
            let relay = parse(&text).unwrap().channels.remove(0).relay;
            let settings = relay.complete(relay.gateway.clone().unwrap().settings);
            let expected = corrected
                .iter()
                .map(|setting| format!("`Relay.Gateway.{setting}`"));
            assert_eq!(settings.price_max, Err(MissingLimits(expected.collect())));
        }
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
        for (text, minutes, bytes, pieces) in [(text, 4, 20 << 20, 7), ("", 1, 4 << 20, 1)] {
            let relay = parse(text).unwrap().channels.remove(0).relay;
            let gateway = relay.complete(GatewaySettings::new("model"));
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
