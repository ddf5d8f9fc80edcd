//! Setup files, which administrators read, edit and sign: YAML with the signatures at the end.
//!
//! Signatures cover the encoded setup, which is built from the file each time. Changing comments or reordering keys
//! therefore keeps the signatures valid, but changing a value does not.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use ::settings::kind::go_duration;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use listeners::ethereum::parse_address;
use prost::Message as _;
use protos::duration::GoDuration;
use services::modules::setup::{self, smallest_redemption_in};
use services::modules::voter_delay;
use services::wire::setup::asset::Source;
use services::wire::setup::{
    Asset, IdentitySignature, Issuer, Module, Outside, Setup, SignedSetup, Voter, Windows,
};
use yaml::{Cursor, YamlError, YamlFault};

const KEYS: [&str; 11] = [
    "sequence",
    "from_block",
    "interval",
    "modules",
    "tickers",
    "voters",
    "assets",
    "payment_window",
    "relay",
    "resolution",
    "signatures",
];
const ASSET_KEYS: [&str; 6] = [
    "unit",
    "issuer",
    "limit",
    "chain",
    "contract",
    "smallest_redemption",
];
const RELAY_KEYS: [&str; 5] = ["session", "grace", "claim", "challenge", "proof"];
const MODULES_MISSING: &str = "the modules key is missing, and only the first setup has a default; next: copy the modules from the output of \
     ordain-agent setup make";

pub(crate) fn parse(file: &Path, text: &str) -> Result<SignedSetup, YamlError> {
    let document = yaml::parse(file, text)?;
    let root = document.root().ok_or_else(|| YamlError {
        file: file.to_owned(),
        line: None,
        path: String::new(),
        fault: YamlFault::Value("is empty; run ordain-agent setup make to generate a draft".to_owned()),
    })?;
    check_keys(&root, &KEYS)?;
    let sequence = number(&required(&root, "sequence")?)?;
    let defaults = setup::defaults();
    let mut setup = Setup {
        sequence,
        from_block: value_or(&root, "from_block", defaults.from_block, number)?,
        interval_ms: value_or(&root, "interval", defaults.interval_ms, millis)?,
        modules: match root.get("modules")? {
            // Only the first setup has default modules. In a later setup, a default would raise the channel's rules
            // version as a side effect.
            None if sequence == defaults.sequence => defaults.modules,
            None => return Err(root.wrong(MODULES_MISSING)),
            Some(_) => each(&root, "modules", module)?,
        },
        tickers: texts(&root, "tickers")?,
        voters: each(&root, "voters", voter)?,
        assets: each(&root, "assets", asset)?,
        windows: Some(windows(&root)?),
    };
    let smallest = each(&root, "assets", smallest_redemption)?;
    setup.modules.extend(smallest.into_iter().flatten());
    setup.modules.extend(voter_delay(&root)?);
    let signatures: Result<Vec<_>, YamlError> = match root.get("signatures")? {
        Some(list) => list.elements()?.iter().map(signature).collect(),
        None => Ok(Vec::new()),
    };
    Ok(SignedSetup {
        body: setup.encode_to_vec().into(),
        signatures: signatures?,
    })
}

/// Appends a signature to a file's text.
pub(crate) fn sign(file: &Path, text: &str, signature: &IdentitySignature) -> Result<String, YamlError> {
    let before = parse(file, text)?.signatures.len();
    let mut signed = text.trim_end().to_owned();
    signed.push('\n');
    if before == 0 {
        signed.push_str("signatures:\n");
    }
    let (header, signature) = (&signature.signature_header, &signature.signature);
    // Writing to a `String` cannot fail.
    let _ = writeln!(signed, "  - signer: {}", STANDARD.encode(header));
    let _ = writeln!(signed, "    signature: {}", STANDARD.encode(signature));
    let after = parse(file, &signed).map_or(0, |signed| signed.signatures.len());
    if after == before + 1 {
        return Ok(signed);
    }
    Err(YamlError {
        file: file.to_owned(),
        line: None,
        path: "signatures".to_owned(),
        fault: YamlFault::Value("must be the last key of the file".to_owned()),
    })
}

/// Formats a setup as YAML.
pub(crate) fn write(setup: &Setup) -> String {
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    let _ = write_all(setup, &mut text);
    text
}

fn write_all(setup: &Setup, text: &mut String) -> std::fmt::Result {
    let windows = setup.windows.unwrap_or_default();
    writeln!(text, "sequence: {}", setup.sequence)?;
    writeln!(text, "from_block: {}", setup.from_block)?;
    writeln!(text, "interval: {}", duration_text(setup.interval_ms))?;
    writeln!(text, "modules:")?;
    let smallest = |asset: &Asset| {
        let mut named = setup.modules.iter().filter_map(smallest_redemption_in);
        named
            .find(|(name, _)| *name == asset.name)
            .map(|(_, amount)| amount)
    };
    let is_with_asset = |module: &&Module| {
        let named = smallest_redemption_in(module);
        named.is_some_and(|(name, _)| setup.assets.iter().any(|asset| asset.name == name))
    };
    let (delay, modules): (Vec<_>, Vec<_>) = setup
        .modules
        .iter()
        .partition(|module| module.name == voter_delay::ENTRY);
    for module in modules.into_iter().filter(|module| !is_with_asset(module)) {
        writeln!(text, "  {}: {}", quoted(&module.name), module.version)?;
    }
    let tickers: Vec<_> = setup.tickers.iter().map(|ticker| quoted(ticker)).collect();
    writeln!(text, "tickers: [{}]", tickers.join(", "))?;
    if !setup.voters.is_empty() {
        writeln!(text, "voters:")?;
    }
    for voter in &setup.voters {
        writeln!(text, "  {}:", quoted(&voter.organisation))?;
        writeln!(text, "    power: {}", voter.power)?;
        if !voter.release_key.is_empty() {
            writeln!(text, "    release_key: \"0x{}\"", hex::encode(&voter.release_key))?;
        }
    }
    writeln!(
        text,
        "assets:{}",
        if setup.assets.is_empty() { " {}" } else { "" }
    )?;
    for asset in &setup.assets {
        writeln!(text, "  {}:", quoted(&asset.name))?;
        writeln!(text, "    unit: {}", quoted(&asset.unit))?;
        match &asset.source {
            Some(Source::Issuer(issuer)) => {
                writeln!(text, "    issuer: {}", quoted(&issuer.organisation))?;
                writeln!(text, "    limit: {}", issuer.limit)?;
            }
            Some(Source::Outside(outside)) => {
                writeln!(text, "    chain: {}", outside.chain_id)?;
                writeln!(text, "    contract: \"0x{}\"", hex::encode(&outside.contract))?;
            }
            None => {}
        }
        if let Some(amount) = smallest(asset) {
            writeln!(text, "    smallest_redemption: {amount}")?;
        }
    }
    writeln!(text, "payment_window:")?;
    writeln!(text, "  shortest: {}", duration_text(windows.payment_min_ms))?;
    writeln!(text, "  longest: {}", duration_text(windows.payment_max_ms))?;
    let relay = [
        windows.relay_session_ms,
        windows.relay_grace_ms,
        windows.relay_claim_ms,
        windows.relay_challenge_ms,
        windows.relay_proof_ms,
    ];
    write_windows("relay", std::iter::zip(RELAY_KEYS, relay), text)?;
    write_windows("resolution", [("pause", windows.resolution_pause_ms)], text)?;
    if let Some(delay) = delay.first() {
        if windows.resolution_pause_ms == 0 {
            writeln!(text, "resolution:")?;
        }
        writeln!(
            text,
            "  voter_delay: {}",
            duration_text(u64::from(delay.version) * 1000)
        )?;
    }
    Ok(())
}

/// Omits windows that have the default length.
fn write_windows<'a>(
    part: &str,
    windows: impl IntoIterator<Item = (&'a str, u64)>,
    text: &mut String,
) -> std::fmt::Result {
    let named: Vec<_> = windows.into_iter().filter(|(_, window)| *window > 0).collect();
    if !named.is_empty() {
        writeln!(text, "{part}:")?;
    }
    for (name, window) in named {
        writeln!(text, "  {name}: {}", duration_text(window))?;
    }
    Ok(())
}

fn duration_text(millis: u64) -> String {
    go_duration(Duration::from_millis(millis))
}

/// Quotes a string for YAML.
fn quoted(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    if text.starts_with(|letter: char| letter.is_ascii_alphabetic()) && text.chars().all(is_plain) {
        return text.to_owned();
    }
    // JSON strings are valid YAML.
    input::escape::json(&serde_json::Value::from(text).to_string())
}

fn module((name, version): (&str, Cursor<'_>)) -> Result<Module, YamlError> {
    let version_number = u32::try_from(number(&version)?);
    Ok(Module {
        name: name.to_owned(),
        version: version_number.map_err(|_| version.wrong("unknown version"))?,
    })
}

fn voter((organisation, about): (&str, Cursor<'_>)) -> Result<Voter, YamlError> {
    check_keys(&about, &["power", "release_key"])?;
    let release_key = match about.get("release_key")? {
        Some(key) => address(&key)?,
        None => Bytes::new(),
    };
    Ok(Voter {
        organisation: organisation.to_owned(),
        power: number(&required(&about, "power")?)?,
        release_key,
    })
}

/// A setup always contains the payment channel windows, and the other windows only if they differ from their defaults.
fn windows(root: &Cursor<'_>) -> Result<Windows, YamlError> {
    let defaults = setup::defaults().windows.unwrap_or_default();
    let mut windows = Windows {
        payment_min_ms: defaults.payment_min_ms,
        payment_max_ms: defaults.payment_max_ms,
        ..Windows::default()
    };
    if let Some(payments) = root.get("payment_window")? {
        check_keys(&payments, &["shortest", "longest"])?;
        windows.payment_min_ms = value_or(&payments, "shortest", defaults.payment_min_ms, millis)?;
        windows.payment_max_ms = value_or(&payments, "longest", defaults.payment_max_ms, millis)?;
    }
    let or_default = |map: &Cursor<'_>, key: &str| value_or(map, key, 0, millis);
    if let Some(relay) = root.get("relay")? {
        check_keys(&relay, &RELAY_KEYS)?;
        windows.relay_session_ms = or_default(&relay, "session")?;
        windows.relay_grace_ms = or_default(&relay, "grace")?;
        windows.relay_claim_ms = or_default(&relay, "claim")?;
        windows.relay_challenge_ms = or_default(&relay, "challenge")?;
        windows.relay_proof_ms = or_default(&relay, "proof")?;
    }
    if let Some(resolution) = root.get("resolution")? {
        check_keys(&resolution, &["pause", "voter_delay"])?;
        windows.resolution_pause_ms = or_default(&resolution, "pause")?;
    }
    Ok(windows)
}

fn asset((name, about): (&str, Cursor<'_>)) -> Result<Asset, YamlError> {
    check_keys(&about, &ASSET_KEYS)?;
    let source = match about.get("issuer")? {
        Some(issuer) => Source::Issuer(Issuer {
            organisation: text(&issuer)?,
            limit: number(&required(&about, "limit")?)?,
        }),
        None => Source::Outside(outside(&about)?),
    };
    Ok(Asset {
        name: name.to_owned(),
        unit: text(&required(&about, "unit")?)?,
        source: Some(source),
    })
}

/// The minimum redemption is encoded as an entry in the setup's modules.
fn smallest_redemption((name, about): (&str, Cursor<'_>)) -> Result<Option<Module>, YamlError> {
    let Some(smallest) = about.get("smallest_redemption")? else {
        return Ok(None);
    };
    let amount = u32::try_from(number(&smallest)?);
    let amount = amount.map_err(|_| smallest.wrong(format!("should be at most {}", u32::MAX)))?;
    Ok(Some(setup::smallest_redemption(name, amount)))
}

/// The voter delay is encoded, in seconds, as an entry in the setup's modules.
fn voter_delay(root: &Cursor<'_>) -> Result<Option<Module>, YamlError> {
    let Some(resolution) = root.get("resolution")? else {
        return Ok(None);
    };
    let Some(delay) = resolution.get("voter_delay")? else {
        return Ok(None);
    };
    let parsed: Option<GoDuration> = text(&delay)?.parse().ok();
    let whole = parsed
        .and_then(GoDuration::to_std)
        .filter(|delay| delay.subsec_nanos() == 0);
    let seconds = whole.and_then(|delay| u32::try_from(delay.as_secs()).ok());
    let seconds =
        seconds.ok_or_else(|| delay.wrong("should be a duration in whole seconds, such as 168h"))?;
    Ok(Some(voter_delay::entry(seconds)))
}

fn outside(about: &Cursor<'_>) -> Result<Outside, YamlError> {
    let Some(contract) = about.get("contract")? else {
        return Err(
            about.wrong("an asset needs either an issuer with a limit, or a contract on an external chain")
        );
    };
    Ok(Outside {
        chain_id: number(&required(about, "chain")?)?,
        contract: address(&contract)?,
    })
}

/// Parses an address on another chain.
fn address(value: &Cursor<'_>) -> Result<Bytes, YamlError> {
    let text = text(value)?;
    let address = parse_address(&format!("0x{}", text.trim_start_matches("0x")));
    let address = address.map_err(|error| value.wrong(error.to_string()))?;
    Ok(Bytes::copy_from_slice(&address))
}

fn signature(about: &Cursor<'_>) -> Result<IdentitySignature, YamlError> {
    let bytes = |key: &str| -> Result<Bytes, YamlError> {
        let value = required(about, key)?;
        let decoded = STANDARD.decode(text(&value)?);
        Ok(decoded.map_err(|_| value.wrong("is not valid base64"))?.into())
    };
    Ok(IdentitySignature {
        signature_header: bytes("signer")?,
        signature: bytes("signature")?,
    })
}

fn check_keys(map: &Cursor<'_>, known: &[&str]) -> Result<(), YamlError> {
    for (key, value) in map.entries()? {
        if !known.contains(&key) {
            return Err(value.wrong(format!("unknown key; expected one of {}", known.join(", "))));
        }
    }
    Ok(())
}

fn required<'a>(map: &Cursor<'a>, key: &str) -> Result<Cursor<'a>, YamlError> {
    map.get(key)?
        .ok_or_else(|| map.wrong(format!("{key} is missing")))
}

/// Reads the value of a key that may be missing.
fn value_or<T>(
    map: &Cursor<'_>,
    key: &str,
    default: T,
    read: impl Fn(&Cursor<'_>) -> Result<T, YamlError>,
) -> Result<T, YamlError> {
    map.get(key)?.as_ref().map_or(Ok(default), read)
}

/// Reads a record for each key of a map.
fn each<T>(
    root: &Cursor<'_>,
    key: &str,
    read: impl Fn((&str, Cursor<'_>)) -> Result<T, YamlError>,
) -> Result<Vec<T>, YamlError> {
    match root.get(key)? {
        Some(map) => map.entries()?.into_iter().map(read).collect(),
        None => Ok(Vec::new()),
    }
}

fn texts(root: &Cursor<'_>, key: &str) -> Result<Vec<String>, YamlError> {
    match root.get(key)? {
        Some(list) => list.elements()?.iter().map(text).collect(),
        None => Ok(Vec::new()),
    }
}

fn text(value: &Cursor<'_>) -> Result<String, YamlError> {
    Ok(value.scalar()?.text.clone())
}

fn number(value: &Cursor<'_>) -> Result<u64, YamlError> {
    let parsed = value.scalar()?.text.parse();
    parsed.map_err(|_| value.wrong("should be a whole number"))
}

fn millis(value: &Cursor<'_>) -> Result<u64, YamlError> {
    let parsed: Result<GoDuration, _> = value.scalar()?.text.parse();
    let duration = parsed.ok().and_then(GoDuration::to_std);
    let millis = duration.and_then(|duration| u64::try_from(duration.as_millis()).ok());
    let millis = millis.filter(|millis| *millis > 0);
    millis.ok_or_else(|| {
        value.wrong("should be a duration of at least one millisecond, such as 500ms, 10s, 1h or 720h")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
sequence: 1
from_block: 7
interval: 10s
modules:
  asset: 1
  clock: 1
tickers: [OrdererMSP]
voters:
  BankMSP:
    power: 3
    release_key: \"0x0202020202020202020202020202020202020202\"
  ShopMSP:
    power: 1
assets:
  eur:
    unit: \"EUR 0.01\"
    issuer: BankMSP
    limit: 100000
  eth:
    unit: GWEI
    chain: 1
    contract: \"0x0101010101010101010101010101010101010101\"
    smallest_redemption: 1000000
payment_window:
  shortest: 1h0m0s
  longest: 720h0m0s
relay:
  session: 2h0m0s
  claim: 5m0s
resolution:
  voter_delay: 48h0m0s
";

    fn read(text: &str) -> Result<SignedSetup, YamlError> {
        parse(Path::new("setup.yaml"), text)
    }

    #[test]
    fn setup_round_trips_through_yaml() {
        let signed = read(TEXT).unwrap();
        let setup = Setup::decode(signed.body).unwrap();
        assert_eq!((setup.from_block, setup.interval_ms), (7, 10_000));
        assert_eq!(setup.windows.unwrap().payment_min_ms, 3_600_000);
        assert_eq!(write(&setup), TEXT);
        let defaults = services::modules::setup::defaults();
        let signed = read(&write(&defaults)).unwrap();
        assert_eq!(Setup::decode(signed.body).unwrap(), defaults);
    }

    #[test]
    fn first_setup_uses_defaults_for_omitted_keys() {
        let signed = read("sequence: 1\ntickers: [BankMSP]\n").unwrap();
        let setup = Setup::decode(signed.body).unwrap();
        let defaults = services::modules::setup::defaults();
        assert_eq!(setup.modules, defaults.modules);
        assert_eq!((setup.from_block, setup.interval_ms), (0, defaults.interval_ms));
        let payments = |setup: &Setup| {
            let windows = setup.windows.unwrap();
            (windows.payment_min_ms, windows.payment_max_ms)
        };
        assert_eq!(payments(&setup), payments(&defaults));
        let signed = read("sequence: 1\npayment_window: {shortest: 2h}\n").unwrap();
        let setup = Setup::decode(signed.body).unwrap();
        assert_eq!(payments(&setup), (7_200_000, payments(&defaults).1));
        let error = read("sequence: 2\n").unwrap_err().to_string();
        assert!(error.contains("the modules key is missing"), "{error}");
    }

    #[test]
    fn signatures_are_appended_without_other_changes() {
        let signature = |byte| IdentitySignature {
            signature_header: vec![byte; 3].into(),
            signature: vec![byte; 4].into(),
        };
        let file = Path::new("setup.yaml");
        let text = format!("# Agreed on Monday.\n{TEXT}");
        let once = sign(file, &text, &signature(1)).unwrap();
        assert!(once.starts_with(&text), "{once}");
        let twice = sign(file, &once, &signature(2)).unwrap();
        let read = read(&twice).unwrap();
        assert_eq!(read.signatures, [signature(1), signature(2)]);
        assert_eq!(read.body, parse(file, TEXT).unwrap().body);
        let moved = twice.replace(&text, "") + TEXT;
        let error = sign(file, &moved, &signature(3)).unwrap_err();
        assert!(error.to_string().contains("last key"), "{error}");
    }

    #[test]
    fn errors_include_their_location() {
        for (from, to, expected) in [
            (
                "interval: 10s",
                "interval: 10",
                "setup.yaml:3: interval: should be a duration",
            ),
            ("sequence: 1", "", "sequence is missing"),
            (
                "limit: 100000",
                "limit: much",
                "assets.eur.limit: should be a whole number",
            ),
            (
                "    issuer: BankMSP\n",
                "",
                "assets.eur: an asset needs either an issuer",
            ),
            ("tickers:", "ticker:", "ticker: unknown key"),
            ("unit: GWEI", "", "assets.eth: unit is missing"),
            ("\"0x01", "\"0xyz", "40 hexadecimal digits"),
            (
                "0x0101010101010101010101010101010101010101",
                "0x5aAeb6063F3E94C9b9A09f33669435E7Ef1BeAed",
                "assets.eth.contract: the address has an invalid checksum",
            ),
            (
                ": 1000000",
                ": 5000000000",
                "smallest_redemption: should be at most",
            ),
        ] {
            let error = read(&TEXT.replace(from, to)).unwrap_err().to_string();
            assert!(error.contains(expected), "{to}: {error}");
        }
        assert!(read("").unwrap_err().to_string().contains("is empty"));
    }
}
