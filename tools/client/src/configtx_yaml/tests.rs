use std::collections::BTreeSet;

use configtx::genesis::{Consensus, Profile, channel_group};
use proptest::prelude::*;

use super::*;

type Set<'a> = &'a [(&'a str, &'a str)];

fn read(text: &str, set: Set<'_>) -> Result<ConfigtxFile, ConfigtxError> {
    let document = yaml::parse(Path::new("configtx.yaml"), text)?;
    let variables = |name: &str| {
        let found = set.iter().find(|(variable, _)| *variable == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    ConfigtxFile::from_document(&document, &variables)
}

fn refused(text: &str, set: Set<'_>) -> String {
    match read(text, set) {
        Ok(file) => panic!("{text:?} was accepted: {file:?}"),
        Err(error) => error.to_string(),
    }
}

/// Returns a file whose profile P needs no other files. The keys in `orderer` are added to its `Orderer` section.
fn solo(orderer: &str) -> String {
    format!(
        r#"Profiles:
  P:
    Policies: &Meta
      Readers: {{Type: ImplicitMeta, Rule: "ANY Readers"}}
      Writers: {{Type: ImplicitMeta, Rule: "ANY Writers"}}
      Admins: {{Type: ImplicitMeta, Rule: "MAJORITY Admins"}}
    Orderer:
      Policies: {{<<: *Meta, BlockValidation: {{Type: ImplicitMeta, Rule: "ANY Writers"}}}}
      {orderer}
    Application:
      Policies: *Meta
"#
    )
}

fn profile(text: &str, set: Set<'_>) -> Profile {
    let file = read(text, set).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let read = file
        .profile("P")
        .unwrap_or_else(|error| panic!("{error}\n{text}"));
    assert!(channel_group(&read.profile).is_ok());
    read.profile
}

#[test]
fn missing_or_null_keys_use_defaults() {
    for nothing in [
        "MaxChannels: 0",
        "BatchTimeout:",
        "BatchSize: ~",
        "Addresses: null",
        "OrdererType: ''",
    ] {
        let orderer = profile(&solo(nothing), &[]).orderer;
        assert_eq!(orderer.consensus, Consensus::Solo);
        assert_eq!(orderer.channels_max, 0);
        assert!(orderer.addresses.is_empty() && orderer.capabilities.is_none());
        let group = channel_group(&profile(&solo(nothing), &[])).unwrap();
        let timeout = &group.groups["Orderer"].values["BatchTimeout"].value;
        assert_eq!(timeout[..], b"\x0a\x022s"[..]);
    }
}

#[test]
fn keys_are_case_insensitive_but_names_are_not() {
    let orderer = profile(
        &solo("batchSIZE: {maxmessagecount: 8}\n      CAPABILITIES: {v2_0: true}"),
        &[],
    )
    .orderer;
    assert_eq!(orderer.batch_size.max_message_count, 8);
    assert_eq!(orderer.capabilities, Some(BTreeSet::from(["v2_0".to_owned()])));
    assert_eq!(
        refused(&solo("MaxChannels: 1\n      maxChannels: 2"), &[]),
        "configtx.yaml:10: Profiles.P.Orderer.maxChannels: duplicate key, first used on line 9 with different capitalisation"
    );
    let error = read(&solo(""), &[]).unwrap().profile("p").unwrap_err();
    assert_eq!(
        error.to_string(),
        "configtx.yaml has no profile p; available profiles: P"
    );
}

#[test]
fn the_whole_file_is_checked() {
    let unknown = "configtx.yaml:3: Profiles.Q.Orderer.Foo: unknown key; expected one of OrdererType, ";
    let error = refused("Profiles:\n  P: {}\n  Q: {Orderer: {Foo: }}\n", &[]);
    assert!(error.starts_with(unknown), "{error}");
    assert!(refused("x-note: 1\n", &[]).contains("configtx.yaml:1: x-note: unknown key"));
    assert!(
        refused("Profiles: [1]\n", &[]).contains("Profiles[0]: should be a map keyed by name, not \"1\"")
    );
    assert!(
        refused("Organizations: [~]\n", &[]).contains("Organizations[0]: should be a map with the keys Name")
    );
    assert!(refused("Organizations: A\n", &[]).contains("should be a list, not \"A\""));
    assert!(refused("organisations: [A]\n", &[]).contains("unknown key; did you mean Organizations?"));
    assert!(refused("text\n", &[]).contains("configtx.yaml:1: should be a map with the keys Organizations"));
    assert_eq!(refused("# nothing\n", &[]), "configtx.yaml is empty");
    assert!(read("~\n", &[]).unwrap().profile("P").is_err());
}

#[test]
fn wrong_type_error_names_expected_type() {
    let cases = [
        (
            "BatchTimeout: 2 fortnights",
            "BatchTimeout: should be a duration such as 500ms or 1m30s",
        ),
        (
            "BatchSize: {AbsoluteMaxBytes: 10 MiB}",
            "AbsoluteMaxBytes: should be a number from 0 to 4294967295",
        ),
        ("BatchSize: {AbsoluteMaxBytes: 4 GB}", ", not \"4 GB\""),
        ("BatchSize: {MaxMessageCount: -1}", ", not \"-1\""),
        (
            "MaxChannels: 1 k",
            "MaxChannels: should be a number from 0 to 18446744073709551615, not \"1 k\"",
        ),
        (
            "Capabilities: {V2_0: yes}",
            "Capabilities.V2_0: should be true or false, not \"yes\"",
        ),
        (
            "SmartBFT: {LeaderRotation: ROTATION_ON}",
            "LeaderRotation: should be a 32-bit integer",
        ),
        (
            "OrdererType: [solo]",
            "OrdererType: should be a string, not a list",
        ),
        ("Policies: {}", "duplicate key"),
    ];
    for (line, text) in cases {
        let error = refused(&solo(line), &[]);
        assert!(error.contains(text), "{line}: {error}");
        assert!(
            error.starts_with("configtx.yaml:9: Profiles.P.Orderer."),
            "{error}"
        );
    }
}

#[test]
fn environment_overrides_keys_present_in_file() {
    let text = solo(
        "BatchTimeout: 3s\n      BatchSize: {MaxMessageCount: }\n      Addresses:\n      Capabilities: {V1.1: false}",
    );
    let set: Set<'_> = &[
        ("CONFIGTX_PROFILES_P_ORDERER_BATCHTIMEOUT", "7s"),
        ("CONFIGTX_PROFILES_P_ORDERER_BATCHSIZE_MAXMESSAGECOUNT", "0x10"),
        ("CONFIGTX_PROFILES_P_ORDERER_ADDRESSES", "[x:1, y:2]"),
        ("CONFIGTX_PROFILES_P_ORDERER_CAPABILITIES_V1_1", "true"),
        ("CONFIGTX_PROFILES_P_ORDERER_POLICIES_READERS_RULE", "ALL Readers"),
    ];
    let changed = profile(&text, set).orderer;
    assert_eq!(changed.batch_timeout.to_string(), "7s");
    assert_eq!(changed.batch_size.max_message_count, 16);
    assert_eq!(changed.addresses, ["x:1", "y:2"]);
    assert_eq!(changed.capabilities, Some(BTreeSet::from(["V1.1".to_owned()])));
    assert_ne!(
        changed.policies["Readers"],
        profile(&text, &[]).orderer.policies["Readers"]
    );
}

#[test]
fn other_variables_change_nothing() {
    let text = solo("BatchTimeout: 3s\n      ConsenterMapping: [{Host: a}]");
    let set: Set<'_> = &[
        ("CONFIGTX_PROFILES_P_ORDERER_MAXCHANNELS", "9"),
        ("CONFIGTX_PROFILES_P_ORDERER_BATCHTIMEOUT", ""),
        ("configtx_profiles_p_orderer_batchtimeout", "9s"),
        ("CONFIGTX_ORDERER_BATCHTIMEOUT", "9s"),
        ("CONFIGTX_PROFILES_P_ORDERER_CONSENTERMAPPING_0_HOST", "b"),
        ("CONFIGTX_PROFILES_P_ORDERER_CONSENTERMAPPING_HOST", "b"),
    ];
    assert_eq!(profile(&text, set), profile(&text, &[]));
}

#[test]
fn merged_key_uses_variable_of_merge_target() {
    let text = "Orderer: &O {MaxChannels: 3}\nProfiles: {P: {Orderer: {<<: *O}}}\n";
    let set: Set<'_> = &[("CONFIGTX_PROFILES_P_ORDERER_MAXCHANNELS", "9")];
    let root = read(text, set).unwrap().root;
    assert_eq!(root.profiles["P"].orderer.as_ref().unwrap().max_channels, 9);
    assert_eq!(root.orderer.unwrap().max_channels, 3);
}

#[test]
fn invalid_environment_value_names_its_variable() {
    let set: Set<'_> = &[("CONFIGTX_PROFILES_P_ORDERER_BATCHTIMEOUT", "soon")];
    assert_eq!(
        refused(&solo("BatchTimeout: 2s"), set),
        "configtx.yaml:9: Profiles.P.Orderer.BatchTimeout: should be a duration such as 500ms or 1m30s, or a number \
         of nanoseconds, not \"soon\" (from the environment variable CONFIGTX_PROFILES_P_ORDERER_BATCHTIMEOUT)"
    );
    let set: Set<'_> = &[("CONFIGTX_PROFILES", "x")];
    assert!(refused(&solo(""), set).contains("Profiles: should be a map keyed by name, not \"x\""));
}

#[test]
fn string_list_may_be_single_string() {
    for (written, addresses) in [
        ("[a:1, b:2]", &["a:1", "b:2"][..]),
        ("a:1", &["a:1"]),
        ("'[a:1,  b:2 ]'", &["a:1", "b:2"]),
        ("[]", &[]),
        ("[1, ~]", &["1", ""]),
    ] {
        let orderer = profile(&solo(&format!("Addresses: {written}")), &[]).orderer;
        assert_eq!(orderer.addresses, addresses, "{written}");
    }
}

#[test]
fn string_may_be_read_from_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("type");
    std::fs::write(&file, "solo").unwrap();
    let with = |path: &Path| solo(&format!("OrdererType: {{File: {}}}", path.display()));
    assert_eq!(profile(&with(&file), &[]).orderer.consensus, Consensus::Solo);
    let error = refused(&with(&folder.path().join("none")), &[]);
    assert!(
        error.contains("Orderer.OrdererType.File: cannot read ") && error.contains("none"),
        "{error}"
    );
    for (written, text) in [
        ("{}", "a map with a File key"),
        ("{File: }", "a file path, not nothing"),
    ] {
        let error = refused(&solo(&format!("OrdererType: {written}")), &[]);
        assert!(error.contains(text), "{error}");
    }
}

#[test]
fn explicit_keys_override_merged_maps_entirely() {
    let text = "Orderer: &O {BatchTimeout: 3s, MaxChannels: 3, BatchSize: {MaxMessageCount: 30, PreferredMaxBytes: 9}}\n\
                Profiles:\n  P:\n    Orderer:\n      BatchTimeout: 4s\n      <<: [{MaxChannels: 5}, *O]\n      \
                BatchSize: {MaxMessageCount: 6}\n  Q: {Orderer: {<<: *O, MaxChannels: }}\n";
    let root = read(text, &[]).unwrap().root;
    let p = root.profiles["P"].orderer.as_ref().unwrap();
    assert_eq!(p.batch_timeout.to_string(), "4s");
    assert_eq!(
        (
            p.max_channels,
            p.batch_size.max_message_count,
            p.batch_size.preferred_max_bytes
        ),
        (5, 6, 0)
    );
    let q = root.profiles["Q"].orderer.as_ref().unwrap();
    assert_eq!((q.max_channels, q.batch_size.max_message_count), (0, 30));
}

#[test]
fn disabled_capabilities_differ_from_absent_capabilities() {
    let of = |written: &str| {
        profile(&solo(&format!("Capabilities: {written}")), &[])
            .orderer
            .capabilities
    };
    assert_eq!(of("{V2_0: false}"), Some(BTreeSet::new()));
    assert_eq!(of("{}"), None);
    assert_eq!(of("{V2_0: }"), None);
    assert_eq!(
        of("{V2_0: T, V1_1: 0}"),
        Some(BTreeSet::from(["V2_0".to_owned()]))
    );
}

#[test]
fn a_list_of_maps_counts_as_one_map() {
    let of = |keys: &str| profile(&solo(keys), &[]).orderer;
    let both = BTreeSet::from(["V1_1".to_owned(), "V2_0".to_owned()]);
    assert_eq!(
        of("Capabilities: [{V1_1: true}, {V2_0: true}]").capabilities,
        Some(both)
    );
    assert_eq!(of("Capabilities: []").capabilities, None);
    let as_list = solo("").replace("Policies: *Meta", "Policies: [*Meta]");
    assert_eq!(profile(&as_list, &[]), profile(&solo(""), &[]));
}

#[test]
fn a_single_section_needs_no_dash() {
    let text = "Organizations:\n  Name: A\n  AnchorPeers: {Host: p, Port: 7}\n\
                Orderer:\n  EtcdRaft:\n    Consenters: {Host: h}\n  Organizations: {}\n";
    let root = read(text, &[]).unwrap().root;
    assert_eq!(root.organizations[0].name.text, "A");
    assert_eq!(root.organizations[0].anchor_peers[0].port, 7);
    let orderer = root.orderer.unwrap();
    assert_eq!(orderer.etcd_raft.unwrap().consenters[0].host.text, "h");
    assert!(orderer.organizations.is_empty());
}

#[test]
fn kafka_section_is_ignored_with_warning() {
    let text = solo("Kafka: {Brokers: [k:9092], Retry: {Long: 1}}");
    let read = read(&text, &[]).unwrap().profile("P").unwrap();
    assert_eq!(read.profile, profile(&solo(""), &[]));
    assert_eq!(
        read.warnings,
        [
            "line 9: Profiles.P.Orderer.Kafka has no effect, since Kafka ordering is no longer supported; delete the \
             section"
        ]
    );
}

#[test]
fn a_timeout_without_its_unit_is_refused() {
    assert_eq!(
        refused(&solo("BatchTimeout: 2"), &[]),
        "configtx.yaml:9: Profiles.P.Orderer.BatchTimeout: 2 without a unit is interpreted as 2ns: use 2s or 2ms"
    );
    let orderer = profile(&solo("BatchTimeout: 2500000000"), &[]).orderer;
    assert_eq!(orderer.batch_timeout.to_string(), "2.5s");
}

#[test]
fn profile_without_orderer_section_is_rejected() {
    let text = "Profiles: {P: {Consortium: C, Application: {}}}\n";
    let error = read(text, &[]).unwrap().profile("P").unwrap_err().to_string();
    assert!(
        error.contains("requires an Orderer section") && error.contains("add an Orderer section"),
        "{error}"
    );
}

#[test]
fn members_and_options_must_match_consensus_type() {
    let member = "Host: h, Port: 1, ClientTLSCert: c, ServerTLSCert: s";
    let cases = [
        (
            "OrdererType: kafka".to_owned(),
            "OrdererType: Kafka ordering is no longer supported: use etcdraft",
        ),
        (
            "OrdererType: raft".to_owned(),
            "OrdererType: unknown orderer type \"raft\": expected solo, etcdraft or BFT",
        ),
        (
            "OrdererType: etcdraft".to_owned(),
            "EtcdRaft: etcdraft requires at least one entry in Consenters",
        ),
        (
            "OrdererType: BFT".to_owned(),
            "ConsenterMapping: BFT needs at least one consenter",
        ),
        (
            "{OrdererType: etcdraft, EtcdRaft: {Consenters: [{Host: h, Port: 1}]}}".to_owned(),
            "EtcdRaft.Consenters[0].ClientTLSCert: consenter h:1 has no ClientTLSCert",
        ),
        (
            format!(
                "{{OrdererType: etcdraft, EtcdRaft: {{Consenters: [{{{member}}}], Options: {{HeartbeatTick: 10}}}}}}"
            ),
            "EtcdRaft.Options: etcdraft ElectionTick (10) must be greater than HeartbeatTick (10)",
        ),
        (
            format!("{{OrdererType: BFT, ConsenterMapping: [{{{member}, MSPID: m}}]}}"),
            "ConsenterMapping[0].Identity: consenter h:1 has no Identity",
        ),
        (
            format!("{{OrdererType: etcdraft, EtcdRaft: {{Consenters: [{{{member}}}]}}}}"),
            "ClientTLSCert: consenter h:1: cannot read the client TLS certificate c: ",
        ),
    ];
    for (orderer, text) in cases {
        let file = read(
            &format!("Profiles: {{P: {{Orderer: {}}}}}\n", braced(&orderer)),
            &[],
        )
        .unwrap();
        let error = file.profile("P").unwrap_err().to_string();
        assert!(error.contains(text), "{orderer}: {error}");
    }
}

fn braced(keys: &str) -> String {
    if keys.starts_with('{') {
        keys.to_owned()
    } else {
        format!("{{{keys}}}")
    }
}

#[test]
fn invalid_policy_error_names_its_organisation() {
    let text = "Organizations:\n  - Name: Org1\n    ID: M\n    MSPDir: none\n    Policies:\n      \
                Admins: {Type: Signature, Rule: OR('M.boss')}\n";
    let error = read(text, &[])
        .unwrap()
        .organization("Org1")
        .unwrap_err()
        .to_string();
    assert!(
        error.starts_with("configtx.yaml:4: Organizations[0].MSPDir: organisation Org1: none/cacerts"),
        "{error}"
    );
    let sections = &read(text, &[]).unwrap().root.organizations[0].policies;
    let fault = convert::policies(sections)
        .unwrap_err()
        .about("organisation Org1");
    assert_eq!(
        (fault.at.line, fault.at.path.as_str()),
        (6, "Organizations[0].Policies.Admins.Rule")
    );
    assert!(
        fault
            .what
            .contains("organisation Org1: signature rule \"OR('M.boss')\", column 4"),
        "{}",
        fault.what
    );
}

#[test]
fn foreign_organisation_is_empty_and_cannot_be_member() {
    let text = "Organizations: [&O {Name: Org1, SkipAsForeign: true}]\n\
                Profiles: {P: {Orderer: {Organizations: [*O]}}}\n";
    let file = read(text, &[]).unwrap();
    assert_eq!(file.organization("Org1").unwrap().group, foreign_group());
    let error = file.profile("P").unwrap_err().to_string();
    assert!(
        error.contains("SkipAsForeign: organisation Org1 is marked as foreign"),
        "{error}"
    );
    let error = file.organization("Org2").unwrap_err().to_string();
    assert_eq!(
        error,
        "configtx.yaml has no organisation named Org2; available organisations: Org1"
    );
}

#[test]
fn idemix_organisation_gets_public_keys_without_the_signer() {
    use prost::Message as _;
    use protos::wire::msp::{IdemixMspConfig, MspConfig};

    let folder = tempfile::tempdir().unwrap();
    for (name, content) in [
        ("msp/IssuerPublicKey", "ipk"),
        ("msp/RevocationPublicKey", "rpk"),
        ("user/SignerConfig", "secret"),
    ] {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
    let policy = "{Type: Signature, Rule: \"OR('A.member')\"}";
    let text = format!(
        "Organizations: [{{Name: O, ID: A, MSPType: idemix, MSPDir: {}, Policies: {{Readers: &P {policy}, Writers: *P, Admins: *P}}}}]",
        folder.path().display()
    );
    let group = read(&text, &[]).unwrap().organization("O").unwrap().group;
    let msp = MspConfig::decode(group.values["MSP"].value.clone()).unwrap();
    let expected = IdemixMspConfig {
        name: "A".into(),
        ipk: "ipk".into(),
        revocation_pk: "rpk".into(),
        ..IdemixMspConfig::default()
    };
    assert_eq!(
        (msp.r#type, IdemixMspConfig::decode(msp.config).unwrap()),
        (1, expected)
    );
}

#[test]
fn printing_an_organisation_requires_complete_orderer_section() {
    let text = "Orderer: {OrdererType: BFT}\nOrganizations: [{Name: A, SkipAsForeign: true}]\n";
    let error = read(text, &[])
        .unwrap()
        .organization("A")
        .unwrap_err()
        .to_string();
    assert!(error.contains("Orderer.ConsenterMapping"), "{error}");
}

#[test]
fn first_folder_with_file_is_used() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let second_choice = first.path().join("configtx.yml");
    std::fs::write(&second_choice, "").unwrap();
    assert_eq!(find(Source::Folder(first.path())).unwrap(), second_choice);
    let anywhere = Source::Anywhere {
        fabric_cfg_path: Some(first.path()),
    };
    assert_eq!(find(anywhere).unwrap(), second_choice);
    let first_choice = first.path().join("configtx.yaml");
    std::fs::write(&first_choice, "").unwrap();
    assert_eq!(find(anywhere).unwrap(), first_choice);
    let error = find(Source::Folder(second.path())).unwrap_err().to_string();
    assert_eq!(
        error,
        format!("no configtx.yaml or configtx.yml in {}", second.path().display())
    );
    assert_eq!(find(Source::File(second.path())).unwrap(), second.path());
}

#[test]
fn folder_named_like_file_is_not_skipped() {
    let root = tempfile::tempdir().unwrap();
    let default_path = root.path().join("configtx.yaml");
    std::fs::create_dir(&default_path).unwrap();
    std::fs::write(root.path().join("configtx.yml"), "").unwrap();
    assert_eq!(find(Source::Folder(root.path())).unwrap(), default_path);
}

#[test]
fn alias_bomb_fails_without_hanging() {
    let level = |level: usize| {
        let below = level - 1;
        format!("  P{level}: &p{level} {{Application: *p{below}, Orderer: *p{below}}}\n")
    };
    let levels: String = (1..40).map(level).collect();
    let text = format!("Profiles:\n  P0: &p0 {{Consortiums: {{A: {{Organizations: []}}}}}}\n{levels}");
    assert!(read(&text, &[]).is_err());
    assert!(read(&"{Profiles: ".repeat(10_000), &[]).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_input_never_panics(
        text in r"(Profiles|Orderer|Organizations|P|BatchSize|Addresses|EtcdRaft|Consenters|Policies|: |:\n  |\n- |\[|\]|\{|\}|, |&a |\*a|<<|~|5 MB|2s|[a-z]|\PC){0,40}",
    ) {
        if let Ok(file) = read(&text, &[]) {
            let _ = file.profile("P");
            let _ = file.organization("");
        }
    }
}

#[test]
fn repeated_top_level_key_keeps_anchors_and_last_value() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |text: &str| {
        std::fs::write(file.path(), text).unwrap();
        ConfigtxFile::read(file.path(), &|_| None)
    };
    let groups =
        "Orderer: &North {MaxChannels: 1}\nOrderer: &South {MaxChannels: 2}\nProfiles: {Replaced: {}}\n";
    for (anchor, channels_max) in [("North", 1), ("South", 2)] {
        let read = read(&format!("{groups}{}", solo(&format!("<<: *{anchor}")))).unwrap();
        assert_eq!(
            read.profile("P").unwrap().profile.orderer.channels_max,
            channels_max
        );
        read.section("Replaced").unwrap_err();
    }
    let nested = read("Orderer: {MaxChannels: 1, MaxChannels: 2}").unwrap_err();
    assert!(nested.to_string().contains("duplicate key"), "{nested}");
}
