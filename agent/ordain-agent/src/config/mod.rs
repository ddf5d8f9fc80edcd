//! Parses `agent.yaml` and `ORDAIN_AGENT_*` into a validated [`Config`].
//!
//! ```text
//! locate ──► crate `settings`, using the table in `keys` ──► Config
//! ```
//!
//! Commands read the same settings to find the agent's address and files.

mod keys;
mod listeners;
mod relay;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ::settings::{Assembly, Effective, Environment, Listen, ServerTls, SettingsError};
use sdk::connection_file::{ConnectionFile, ConnectionFileError};
use services::listeners::Settings;
use services::member::{MemberTls, UnknownChannels};
use services::replica::history::Retention;

pub(crate) use relay::{ASSET_METADATA, DIFFICULTY_METADATA, GatewayConfig, RelayConfig};

/// Environment variable that names the settings file.
const VARIABLE: &str = "ORDAIN_AGENT_CONFIG";
/// Default settings files. If none exists, environment variables and defaults apply.
const DEFAULT_PATHS: [&str; 2] = ["agent.yaml", "/etc/ordain/agent.yaml"];
/// The expected form of amounts.
const EXPECTED_ASSET_AMOUNT: &str = "expected ASSET=AMOUNT, such as eur=5000";
/// Minimum number of blocks to keep, so that the agent can read the outcome of a message before the outcome is pruned.
const KEPT_BLOCKS_MIN: u64 = 1000;
/// Default name of the account's key file.
const ACCOUNT_KEY: &str = "account.key";

/// The validated settings of an agent.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Config {
    pub(crate) file: PathBuf,
    /// Settings for each ordering channel. Never empty.
    pub(crate) channels: Vec<ChannelConfig>,
    /// Data folder.
    pub(crate) folder: PathBuf,
    pub(crate) account_key: PathBuf,
    /// Listener for applications and commands.
    pub(crate) api: Listener,
    /// Listener for health probes and monitoring.
    pub(crate) operations: Listener,
    pub(crate) effective: Vec<Effective>,
    pub(crate) warnings: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Listener {
    pub(crate) listen: Listen,
    /// `None` if TLS is disabled.
    pub(crate) tls: Option<ServerTls>,
}

/// Settings of an ordering channel.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ChannelConfig {
    /// Connection file.
    pub(crate) connection: PathBuf,
    /// Listen address for other members' agents.
    pub(crate) listen: Option<SocketAddr>,
    /// TLS files for connections between agents.
    pub(crate) tls: Option<MemberTls>,
    /// Addresses of other members' agents, by name.
    pub(crate) partners: BTreeMap<String, String>,
    /// Maximum deposit by this member in a payment channel that another member opens, by asset.
    pub(crate) accept: BTreeMap<String, u64>,
    /// Maximum total deposit in the payment channels opened by any one organisation, by asset.
    pub(crate) accept_from_one: BTreeMap<String, u64>,
    /// Maximum total deposit in the payment channels opened by all other members, by asset.
    pub(crate) accept_from_all: BTreeMap<String, u64>,
    /// Lower bound for the dispute window of a payment channel.
    pub(crate) shortest_window: Duration,
    pub(crate) longest_window: Duration,
    /// Maximum amount that this member forwards in a single routed payment, by asset.
    pub(crate) forward: BTreeMap<String, u64>,
    /// Margin between the incoming and outgoing deadlines of a forwarded payment.
    pub(crate) hop_delta: Duration,
    /// Addresses of the guards (watchtowers) for this agent's payment channels.
    pub(crate) guards: Vec<String>,
    /// The number of guards that must confirm each state.
    pub(crate) guard_confirmations: NonZeroUsize,
    /// How long payments continue while the orderers are silent.
    pub(crate) silence_max: Duration,
    /// Organisations whose payment channels this agent guards.
    pub(crate) guard_for: Vec<String>,
    /// Whether payments continue when no guard responds.
    pub(crate) continues_without_guard: bool,
    /// How to handle payment channels that belong to the account but are missing from the agent's records.
    pub(crate) unknown_channels: UnknownChannels,
    /// How much history is kept.
    pub(crate) retention: Retention,
    pub(crate) relay: RelayConfig,
    /// Settings of the listeners, by name.
    pub(crate) listeners: BTreeMap<String, Settings>,
}

impl Config {
    /// Reads the settings from `file`, or from the default settings file if `file` is `None`.
    pub(crate) fn load(file: Option<&Path>, environment: &Environment) -> Result<Self, SettingsError> {
        let named = file.map(Path::to_owned).or_else(|| {
            let named = environment.get(VARIABLE).filter(|name| !name.is_empty());
            named.map(PathBuf::from)
        });
        let found = named.or_else(|| first_present(DEFAULT_PATHS.map(PathBuf::from)));
        match found {
            Some(file) => Self::parse(&file, &read(&file)?, environment),
            None => Self::parse(Path::new(DEFAULT_PATHS[0]), "", environment),
        }
    }

    fn parse(file: &Path, text: &str, environment: &Environment) -> Result<Self, SettingsError> {
        let values = keys::TABLE.read(file, text, environment)?;
        let mut assembly = Assembly::new(&values);
        let folder = PathBuf::from(values.text("Folder"));
        let account_key = match values.text("AccountKey") {
            "" => folder.join(ACCOUNT_KEY),
            named => PathBuf::from(named),
        };
        let mut config = Self {
            file: file.to_owned(),
            channels: vec![channel(&mut assembly)],
            folder,
            account_key,
            api: api(&mut assembly),
            operations: operations(&mut assembly),
            effective: relay::hide_logins(values.effective()),
            warnings: Vec::new(),
        };
        let further = assembly.paths("FurtherChannels");
        let finished = assembly.finish();
        config.warnings = finished.map_err(|problems| SettingsError::invalid(file, problems))?;
        for file in further {
            config.channels.push(further_channel(&file)?);
        }
        Ok(config)
    }

    /// Returns a warning if listeners rely on identifying local clients, and this system cannot.
    pub(crate) fn local_access_warning(&self) -> Option<String> {
        let has_open_gateway =
            |channel: &ChannelConfig| channel.relay.gateway.is_some() && channel.relay.gateway_tls.is_none();
        let sections = [
            (!self.api.tls.as_ref().is_some_and(|tls| tls.client_auth_required)).then_some("API.TLS"),
            self.operations.tls.is_none().then_some("Operations.TLS"),
            self.channels
                .iter()
                .any(has_open_gateway)
                .then_some("Relay.Gateway.TLS"),
        ];
        http_server::access::lookup_warning(&sections.into_iter().flatten().collect::<Vec<_>>())
    }
}

impl ChannelConfig {
    /// Whether the connection file, the MSP folder and the TLS files can be read. Does not log in to an HSM.
    pub(crate) fn has_readable_files(&self) -> bool {
        ConnectionFile::read(&self.connection).is_ok_and(|file| {
            let tls = self
                .tls
                .iter()
                .flat_map(|tls| [&tls.certificate, &tls.key, &tls.ca]);
            let mut paths = tls.chain(&file.genesis).chain([&file.identity.msp]);
            file.targets().is_ok() && paths.all(|path| std::fs::File::open(path).is_ok())
        })
    }

    /// Returns the name of the ordering channel specified in the connection file.
    pub(crate) fn name(&self) -> Result<String, ConnectionFileError> {
        let file = ConnectionFile::read(&self.connection)?;
        Ok(file.channel_id()?.as_str().to_owned())
    }
}

/// Returns the first path that exists. A folder is returned too, and causes a read error later. Docker creates a folder
/// in place of a missing mounted file, and falling back to the defaults would create a different account.
fn first_present(paths: impl IntoIterator<Item = PathBuf>) -> Option<PathBuf> {
    paths.into_iter().find(|path| path.exists())
}

fn read(file: &Path) -> Result<String, SettingsError> {
    input::file::read_to_string(file).map_err(|source| SettingsError::Unreadable {
        file: file.to_owned(),
        source,
    })
}

/// Reads the settings file of an additional channel. Environment variables apply only to the first channel.
fn further_channel(file: &Path) -> Result<ChannelConfig, SettingsError> {
    let values = keys::CHANNEL.read(file, &read(file)?, &Environment::new())?;
    let mut assembly = Assembly::new(&values);
    let channel = channel(&mut assembly);
    let finished = assembly.finish();
    finished.map_err(|problems| SettingsError::invalid(file, problems))?;
    Ok(channel)
}

fn channel(assembly: &mut Assembly<'_>) -> ChannelConfig {
    let listen = listen_for_agents(assembly);
    let partners = partners(assembly);
    let guards = assembly.values.list("Channel.Guards").to_vec();
    for guard in guards.iter().filter(|guard| !is_address(guard)) {
        let what = format!("invalid entry '{guard}' in Channel.Guards: expected HOST:PORT");
        assembly.problem("Channel.Guards", what);
    }
    let tls = agent_tls(assembly);
    if tls.is_none() && (listen.is_some() || !partners.is_empty() || !guards.is_empty()) {
        let what = "agents communicate over mutual TLS, so Channel.TLS.Certificate, Channel.TLS.PrivateKey and \
             Channel.TLS.RootCAs must be set";
        assembly.problem("Channel.TLS.Certificate", what);
    }
    ChannelConfig {
        connection: PathBuf::from(assembly.values.text("Channel.Connection")),
        listen,
        tls,
        partners,
        accept: amounts(assembly, "Channel.Accept", EXPECTED_ASSET_AMOUNT),
        accept_from_one: amounts(assembly, "Channel.AcceptFromOne", EXPECTED_ASSET_AMOUNT),
        accept_from_all: amounts(assembly, "Channel.AcceptFromAll", EXPECTED_ASSET_AMOUNT),
        shortest_window: assembly.values.duration("Channel.ShortestWindow"),
        longest_window: assembly.values.duration("Channel.LongestWindow"),
        forward: amounts(assembly, "Channel.Forward", EXPECTED_ASSET_AMOUNT),
        hop_delta: assembly.values.duration("Channel.HopDelta"),
        guard_confirmations: guard_confirmations(assembly, guards.len()),
        silence_max: assembly.values.duration("Channel.MaxOrdererSilence"),
        guards,
        guard_for: assembly.values.list("Channel.GuardFor").to_vec(),
        continues_without_guard: assembly.values.text("Channel.WithoutGuard") == "go on",
        unknown_channels: match assembly.values.text("Channel.UnknownPaymentChannels") {
            "leave" => UnknownChannels::Leave,
            _ => UnknownChannels::Close,
        },
        retention: Retention {
            events: kept_blocks(assembly, "Channel.KeepEvents"),
            bookings: kept_blocks(assembly, "Channel.KeepBookings"),
        },
        relay: relay::relay(assembly),
        listeners: listeners::listeners(assembly),
    }
}

fn guard_confirmations(assembly: &mut Assembly<'_>, guards: usize) -> NonZeroUsize {
    let path = "Channel.GuardConfirmations";
    let number = assembly.values.number(path);
    let valid = usize::try_from(number)
        .ok()
        .filter(|number| *number <= guards.max(1));
    valid.and_then(NonZeroUsize::new).unwrap_or_else(|| {
        let what =
            format!("{path} must be between 1 and the number of Channel.Guards ({guards}), got {number}");
        assembly.problem(path, what);
        NonZeroUsize::MIN
    })
}

/// Reads the number of blocks to keep. Returns `None` if the setting is 0, which disables pruning.
fn kept_blocks(assembly: &mut Assembly<'_>, path: &str) -> Option<u64> {
    let blocks = assembly.values.number(path);
    if (1..KEPT_BLOCKS_MIN).contains(&blocks) {
        let what =
            format!("{path} must be at least {KEPT_BLOCKS_MIN}, or 0 to keep all blocks, got {blocks}");
        assembly.problem(path, what);
    }
    (blocks > 0).then_some(blocks)
}

fn listen_for_agents(assembly: &mut Assembly<'_>) -> Option<SocketAddr> {
    let text = assembly.values.text("Channel.ListenAddress");
    if text.is_empty() {
        return None;
    }
    let address = Listen::parse(text).and_then(|listen| {
        let ip = match listen.host.as_str() {
            "" => Some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
            "localhost" => Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
            host => host.parse().ok(),
        };
        Some(SocketAddr::new(ip?, listen.port))
    });
    if address.is_none() {
        let what = format!("invalid value '{text}' for Channel.ListenAddress: expected IP-ADDRESS:PORT");
        assembly.problem("Channel.ListenAddress", what);
    }
    address
}

fn partners(assembly: &mut Assembly<'_>) -> BTreeMap<String, String> {
    let mut partners = BTreeMap::new();
    for text in assembly.values.list("Channel.Partners") {
        let partner = text.split_once('=');
        let partner = partner.filter(|(name, address)| !name.is_empty() && is_address(address));
        let what = match partner {
            None => format!("invalid entry '{text}' in Channel.Partners: expected NAME=HOST:PORT"),
            Some((name, address)) => {
                let first = partners.insert(name.trim().to_owned(), address.trim().to_owned());
                if first.is_none() {
                    continue;
                }
                format!("Channel.Partners lists {name} twice")
            }
        };
        assembly.problem("Channel.Partners", what);
    }
    partners
}

/// Parses a list of `NAME=AMOUNT` elements. `form` describes the expected format in error messages.
fn amounts(assembly: &mut Assembly<'_>, path: &str, form: &str) -> BTreeMap<String, u64> {
    let mut amounts = BTreeMap::new();
    for text in assembly.values.list(path) {
        let amount = text.split_once('=');
        match amount.and_then(|(asset, amount)| Some((asset.trim(), amount.trim().parse().ok()?))) {
            Some((asset, amount)) if !asset.is_empty() => {
                amounts.insert(asset.to_owned(), amount);
            }
            _ => {
                let what = format!("invalid entry '{text}' in {path}: {form}");
                assembly.problem(path, what);
            }
        }
    }
    amounts
}

fn is_address(text: &str) -> bool {
    Listen::parse(text.trim()).is_some_and(|address| !address.host.is_empty() && address.port > 0)
}

/// Reads the TLS settings for connections between agents. Either all three files or none must be set.
fn agent_tls(assembly: &mut Assembly<'_>) -> Option<MemberTls> {
    let names = ["Certificate", "PrivateKey", "RootCAs"].map(|name| format!("Channel.TLS.{name}"));
    let missing = names.iter().filter(|name| !assembly.values.is_set(name));
    let missing: Vec<_> = missing.cloned().collect();
    if missing.len() == names.len() {
        return None;
    }
    for name in &missing {
        assembly.problem(
            name,
            format!("{name} is not set, but other keys in its section are"),
        );
    }
    let [certificate, key, ca] = names.map(|name| PathBuf::from(assembly.values.text(&name)));
    Some(MemberTls { certificate, key, ca })
}

/// Without mutual TLS, the API serves no other machine.
fn api(assembly: &mut Assembly<'_>) -> Listener {
    let tls = assembly.tls("API.TLS");
    let listen = assembly.listen("API.ListenAddress");
    if let Some(tls) = &tls
        && tls.client_auth_required
        && tls.client_root_cas.is_empty()
    {
        let what = "API.TLS.ClientRootCAs is not set, so no client could connect; set it to the CA of your \
             applications' certificates";
        assembly.problem("API.TLS.ClientRootCAs", what);
    }
    let is_mutual = tls.as_ref().is_some_and(|tls| tls.client_auth_required);
    if !listen.is_loopback() && !is_mutual {
        let what = format!(
            "API.ListenAddress is {listen}, a non-loopback address, but other machines may use the API only \
             with mutual TLS; set API.TLS.Enabled and API.TLS.ClientAuthRequired to true, or listen on \
             127.0.0.1"
        );
        assembly.problem("API.ListenAddress", what);
    }
    Listener { listen, tls }
}

fn operations(assembly: &mut Assembly<'_>) -> Listener {
    let tls = assembly.tls("Operations.TLS");
    let listen = assembly.listen("Operations.ListenAddress");
    if tls.is_none() && !listen.is_loopback() {
        assembly.warn(format!(
            "Operations.TLS.Enabled is false and Operations.ListenAddress is {listen}: other machines can use \
             only the probes; to let Prometheus read /metrics, enable Operations.TLS and give it a client certificate"
        ));
    }
    Listener { listen, tls }
}

#[cfg(test)]
mod tests;
