use super::*;

pub(super) fn parse(text: &str) -> Result<Config, SettingsError> {
    Config::parse(Path::new("/etc/agent.yaml"), text, &Environment::new())
}

pub(super) fn problems(text: &str) -> String {
    parse(text).unwrap_err().to_string()
}

#[test]
fn defaults_give_one_channel_and_loopback_listeners() {
    let config = parse("").unwrap();
    assert_eq!(config.channels.len(), 1);
    assert_eq!(config.channels[0].connection, Path::new("/etc/connection.json"));
    assert_eq!(config.folder, Path::new("/etc/agent"));
    assert_eq!(config.account_key, Path::new("/etc/agent/account.key"));
    assert!(config.api.listen.is_loopback() && config.api.tls.is_none());
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
}

#[test]
fn a_folder_in_place_of_the_settings_file_is_an_error() {
    let root = tempfile::tempdir().unwrap();
    let (folder, file) = (root.path().join("agent.yaml"), root.path().join("other.yaml"));
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(&file, "").unwrap();
    let found = first_present([folder.clone(), file]);
    assert_eq!(found.as_ref(), Some(&folder));
    let error = Config::load(found.as_deref(), &Environment::new()).unwrap_err();
    assert!(
        error.to_string().contains("agent.yaml: Is a directory"),
        "{error}"
    );
}

#[test]
fn partners_guards_and_their_tls_are_read() {
    let text = "
Channel:
  ListenAddress: ':9052'
  TLS: {Certificate: a.crt, PrivateKey: a.key, RootCAs: members.pem}
  Partners: ['south=south.example:9052']
  Guards: ['guard.example:9052']
  GuardFor: [SouthMSP]
  WithoutGuard: go on
";
    let config = parse(text).unwrap();
    let channel = &config.channels[0];
    assert_eq!(channel.listen, Some("0.0.0.0:9052".parse().unwrap()));
    assert_eq!(channel.partners["south"], "south.example:9052");
    assert_eq!(channel.guards, ["guard.example:9052"]);
    assert_eq!(channel.guard_for, ["SouthMSP"]);
    assert!(channel.continues_without_guard);
    let tls = channel.tls.as_ref().unwrap();
    assert_eq!(tls.ca, Path::new("/etc/members.pem"));
}

#[test]
fn more_confirmations_than_guards_are_rejected() {
    let text = |number: u8| {
        format!(
            "Channel: {{Guards: ['a:1', 'b:1'], GuardConfirmations: {number}, \
             TLS: {{Certificate: a.crt, PrivateKey: a.key, RootCAs: members.pem}}}}"
        )
    };
    assert_eq!(parse(&text(2)).unwrap().channels[0].guard_confirmations.get(), 2);
    for number in [0, 3] {
        assert!(problems(&text(number)).contains("Channel.GuardConfirmations"));
    }
}

#[test]
fn amounts_of_assets_are_read() {
    let config = parse("Channel: {Accept: ['eur=5000'], Forward: ['eur=200', 'points = 10'], HopDelta: 30m}");
    let channel = &config.unwrap().channels[0];
    assert_eq!(channel.accept["eur"], 5000);
    assert_eq!((channel.forward["eur"], channel.forward["points"]), (200, 10));
    assert_eq!(channel.hop_delta, Duration::from_mins(30));
    let report = problems("Channel: {Accept: [eur], Forward: ['eur=much']}");
    for part in [
        "invalid entry 'eur' in Channel.Accept",
        "invalid entry 'eur=much' in Channel.Forward",
    ] {
        assert!(report.contains(part), "no {part:?} in {report}");
    }
}

#[test]
fn partners_without_tls_are_rejected() {
    let report = problems("Channel: {Partners: ['south=south.example:9052']}");
    assert!(report.contains("over mutual TLS"), "{report}");
    let report = problems("Channel: {TLS: {Certificate: a.crt}}");
    for missing in [
        "Channel.TLS.PrivateKey is not set",
        "Channel.TLS.RootCAs is not set",
    ] {
        assert!(report.contains(missing), "{report}");
    }
}

#[test]
fn invalid_addresses_are_reported() {
    let text = "Channel: {ListenAddress: here, Partners: [south, 'a=b:1', 'a=c:1'], Guards: ['x:']}";
    let report = problems(text);
    for part in [
        "invalid value 'here' for Channel.ListenAddress",
        "invalid entry 'south' in Channel.Partners",
        "Channel.Partners lists a twice",
        "invalid entry 'x:' in Channel.Guards",
    ] {
        assert!(report.contains(part), "no {part:?} in {report}");
    }
}

#[test]
fn non_loopback_api_requires_mutual_tls() {
    let address = "ListenAddress: '0.0.0.0:9050'";
    let report = problems(&format!("API: {{{address}}}"));
    assert!(report.contains("only with mutual TLS"), "{report}");
    let pair = "Enabled: true, PrivateKey: k, Certificate: c";
    let report = problems(&format!("API: {{{address}, TLS: {{{pair}}}}}"));
    assert!(report.contains("API.TLS.ClientRootCAs is not set"), "{report}");
    let report = problems(&format!(
        "API: {{{address}, TLS: {{{pair}, ClientAuthRequired: false}}}}"
    ));
    assert!(report.contains("only with mutual TLS"), "{report}");
    let config = parse(&format!(
        "API: {{{address}, TLS: {{{pair}, ClientRootCAs: [ca]}}}}"
    ));
    assert!(config.unwrap().api.tls.is_some());
}

#[test]
fn additional_channel_is_read_from_its_own_file() {
    let folder = tempfile::tempdir().unwrap();
    let main = folder.path().join("agent.yaml");
    let further = folder.path().join("credit.yaml");
    std::fs::write(&main, "FurtherChannels: [credit.yaml]").unwrap();
    std::fs::write(&further, "Channel: {Connection: credit/connection.json}").unwrap();
    let config = Config::load(Some(&main), &Environment::new()).unwrap();
    let connection = folder.path().join("credit/connection.json");
    assert_eq!(config.channels[1].connection, connection);
    std::fs::write(&further, "Folder: elsewhere").unwrap();
    let error = Config::load(Some(&main), &Environment::new()).unwrap_err();
    assert!(error.to_string().contains("credit.yaml:1: "), "{error}");
}

#[test]
fn missing_explicit_settings_file_is_an_error() {
    let missing = Path::new("no-such-folder/agent.yaml");
    let error = Config::load(Some(missing), &Environment::new()).unwrap_err();
    assert!(error.to_string().contains("no-such-folder/agent.yaml"), "{error}");
}

#[test]
fn packaged_settings_and_their_examples_are_valid() {
    let packaged = include_str!("../../../../packaging/agent.yaml");
    let config = parse(packaged).unwrap();
    assert_eq!(config.folder, Path::new("/var/lib/ordain-agent"));
    let example = |line: &str| match line.strip_prefix("  #") {
        Some(example) if !example.starts_with(' ') => format!("  {example}\n"),
        _ => format!("{line}\n"),
    };
    let config = parse(&packaged.lines().map(example).collect::<String>()).unwrap();
    assert_eq!(config.channels[0].guards, ["guard.example:9052"]);
}
