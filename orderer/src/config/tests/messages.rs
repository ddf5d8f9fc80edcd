//! Errors and warnings must give the location and the fix.

use super::*;

#[test]
fn plaintext_operations_beyond_loopback_cause_warning() {
    let config = good("FileLedger: {Location: /data}\nOperations: {ListenAddress: '0.0.0.0:8443'}\n");
    let warned = config
        .warnings
        .iter()
        .filter(|warning| warning.contains("0.0.0.0:8443"));
    assert_eq!(warned.count(), 1, "{:?}", config.warnings);
}

#[test]
fn enabling_unsupported_feature_reports_key_and_reason() {
    let text = "General:\n  Profile: {Enabled: true}\n  Cluster: {ReplicationMaxRetries: 3, ReplicationPolicy: simple}\n";
    for (key, reason) in [
        (
            "General.Profile.Enabled",
            "Go profiling does not apply to this binary",
        ),
        (
            "General.Cluster.ReplicationMaxRetries",
            "missing blocks are requested until they arrive",
        ),
        (
            "General.Cluster.ReplicationPolicy",
            "blocks are always fetched from several orderers and verified",
        ),
    ] {
        let begin = format!("{key} is set, but has no effect here: {reason}");
        let message = good(text).warnings;
        assert_eq!(
            message.iter().filter(|one| one.starts_with(&begin)).count(),
            1,
            "{message:?}"
        );
    }
    let as_by_default = "General:\n  Profile: {Enabled: false, Address: 127.0.0.1:6060}\n  Cluster: \
                         {ReplicationMaxRetries: 12, ReplicationPolicy: consensus}\n";
    let message = good(as_by_default).warnings;
    assert!(
        !message.iter().any(|one| one.contains("no effect")),
        "{message:?}"
    );
}

#[test]
fn unknown_key_is_reported_with_line_and_suggestion() {
    assert_eq!(
        refusal("General:\n  ListenAdress: 0.0.0.0\n"),
        "/etc/node/orderer.yaml:2: unknown key General.ListenAdress; did you mean General.ListenAddress?"
    );
    assert_eq!(
        refusal("Generel:\n  ListenPort: 1\n  Cluster:\n    Nothing: 2\n"),
        "/etc/node/orderer.yaml:1: unknown key Generel; did you mean General?"
    );
    assert_eq!(
        refusal("General:\n  Location: /data\n"),
        "/etc/node/orderer.yaml:2: unknown key General.Location; did you mean FileLedger.Location?"
    );
    assert_eq!(
        refusal("Zebra: 1\n"),
        "/etc/node/orderer.yaml:1: unknown key Zebra"
    );
}

#[test]
fn keys_of_earlier_versions_are_refused_with_advice() {
    let text = refusal("General:\n  LedgerType: file\nRAMLedger:\n  HistorySize: 1\n");
    assert_eq!(
        text,
        "/etc/node/orderer.yaml:2: General.LedgerType is no longer supported: the ledger is always on disk; delete the \
         key\n/etc/node/orderer.yaml:3: RAMLedger is no longer supported: the ledger is always on disk; delete the section"
    );
}

#[test]
fn kafka_section_of_fabric_2_causes_only_a_warning() {
    let text = "Kafka:\n  Retry:\n    ShortInterval: 5s\n  Version:\n";
    let config =
        crate::config::Config::parse("orderer.yaml".as_ref(), text, &crate::config::Environment::new());
    let warnings = config.unwrap().warnings.join("\n");
    assert!(warnings.contains("Kafka.Retry.ShortInterval"), "{warnings}");
}

#[test]
fn unknown_consensus_keys_are_accepted_with_a_warning() {
    let config = good("Consensus: {Whatever: 1, Deep: {Er: 2}}");
    assert!(
        config
            .warnings
            .iter()
            .any(|warning| warning.contains("unknown keys: Consensus.Whatever, Consensus.Deep"))
    );
}

#[test]
fn all_problems_are_reported_together() {
    let error = parse_with(
        "General:\n  ListenPort: seven\n  TLS:\n    Enabled: maybe\n  Keepalive: 5\nAdmin:\n  ListenAddress: nowhere\n",
        &[("ORDERER_GENERAL_CONNECTIONTIMEOUT", "5")],
    )
    .expect_err("a bad file");
    let text = error.to_string();
    for part in [
        "orderer.yaml:2: General.ListenPort: 'seven' is not a valid port number (0 to 65535)",
        "orderer.yaml:4: General.TLS.Enabled: 'maybe' is not a valid boolean; expected true or false",
        "orderer.yaml:5: General.Keepalive is a section, not a single value",
        "environment variable ORDERER_GENERAL_CONNECTIONTIMEOUT: General.ConnectionTimeout: '5' is not a valid duration",
    ] {
        assert!(text.contains(part), "{part}\nin\n{text}");
    }
}

#[test]
fn duplicate_key_in_different_case_is_refused() {
    let text = refusal("General:\n  ListenPort: 1\n  listenport: 2\n");
    assert_eq!(
        text,
        "/etc/node/orderer.yaml:3: duplicate key General.listenport (first set on line 2)"
    );
}

#[test]
fn invalid_yaml_is_reported_with_its_line() {
    for (text, line) in [
        ("General:\n  ListenPort: [1\n", 3),
        ("General:\n  A: 1\n  A: 2\n", 3),
        ("- a\n- b\n", 1),
        ("General: {}\n---\nAdmin: {}\n", 3),
    ] {
        match parse(text) {
            Err(ConfigError::Settings(SettingsError::Yaml { line: found, .. })) => {
                assert_eq!(found, line, "{text:?}");
            }
            other => panic!("{text:?} gave {other:?}"),
        }
    }
}

#[test]
fn relations_between_keys_are_checked() {
    for (text, part) in [
        (
            "Admin: {TLS: {Enabled: true, PrivateKey: k, Certificate: c}}",
            "Admin.TLS.ClientAuthRequired must be true",
        ),
        (
            "General: {TLS: {Enabled: true}}",
            "General.TLS.PrivateKey is not set",
        ),
        (
            "General: {BootstrapMethod: provisional}",
            "must be 'none' or 'file'",
        ),
        (
            "General: {BCCSP: {Default: PKCS11}}",
            "General.BCCSP.PKCS11.Library is not set",
        ),
        ("General: {BCCSP: {SW: {Security: 512}}}", "must be 256 or 384"),
        (
            "General: {ListenAddress: '0.0.0.0:7050'}",
            "the port must be set in General.ListenPort",
        ),
        ("Admin: {ListenAddress: localhost}", "expected HOST:PORT"),
        (
            "General: {Backoff: {Multiplier: 0.5}}",
            "retry delays must not decrease",
        ),
        (
            "General: {DiskGuard: {MinFree: 2 GB, ResumeFree: 1 GB}}",
            "ResumeFree is 1 GB, but must not be less than General.DiskGuard.MinFree (2 GB)",
        ),
        (
            "General: {Limits: {StreamsPerConnection: 5000000000}}",
            "StreamsPerConnection must not exceed 4294967295",
        ),
    ] {
        let message = refusal(text);
        assert!(message.contains(part), "{part}\nin\n{message}");
    }
}

#[test]
fn plain_listening_is_allowed_with_a_warning() {
    assert!(
        good("")
            .warnings
            .iter()
            .any(|warning| warning.contains("without TLS"))
    );
    assert!(
        !good(TLS)
            .warnings
            .iter()
            .any(|warning| warning.contains("without TLS"))
    );
}

#[test]
fn plaintext_admin_beyond_loopback_causes_warning() {
    let warned = |address: &str| {
        let config = good(&format!("Admin: {{ListenAddress: '{address}'}}"));
        config
            .warnings
            .iter()
            .any(|warning| warning.contains("anyone who can reach that address"))
    };
    for (address, expected) in [
        ("127.0.0.1:9443", false),
        ("localhost:9443", false),
        ("[::1]:9443", false),
        ("0.0.0.0:9443", true),
        (":9443", true),
        ("10.0.0.5:9443", true),
    ] {
        assert_eq!(warned(address), expected, "{address}");
    }
}

#[test]
fn unknown_variables_are_reported() {
    let variables = [
        ("ORDERER_GENERAL_LISTENPRT", "1"),
        ("ORDERER_GENERAL_LOCALMSPID_FILE", ""),
        ("ORDERER_GENERAL_GENESISPROFILE", "x"),
        ("ORDERER_SERVICE_HOST", "10.0.0.1"),
        ("PATH", "/bin"),
    ];
    let config = parse_with("", &variables).expect("a good file");
    let message = "these environment variables do not match any key: ORDERER_GENERAL_GENESISPROFILE, ORDERER_GENERAL_LISTENPRT \
                (did you mean ORDERER_GENERAL_LISTENPORT?)";
    assert!(
        config.warnings.iter().any(|warning| warning == message),
        "{:?}",
        config.warnings
    );
}

#[test]
fn excessively_nested_file_is_rejected() {
    for text in [
        "[".repeat(100_000),
        "a:\n ".repeat(50),
        format!("{{a: {}", "{a: ".repeat(100_000)),
    ] {
        assert!(parse(&text).is_err());
    }
}

#[test]
fn throttling_without_client_auth_causes_warning() {
    let warned = |text: &str| {
        good(text)
            .warnings
            .iter()
            .any(|one| one.contains("are not rate-limited"))
    };
    let throttling = "  Throttling: {Rate: 1}\n";
    assert!(warned(&format!("{TLS}{throttling}")));
    let required = TLS.replace("Enabled: true", "Enabled: true, ClientAuthRequired: true");
    assert!(!warned(&format!("{required}{throttling}")));
    assert!(!warned(TLS));
}

#[test]
fn older_bootstrap_keys_apply_only_without_newer_ones() {
    let file = |keys: &str| good(&format!("General: {{{keys}}}")).general.bootstrap_file;
    assert_eq!(file("BootstrapFile: /a"), None);
    assert_eq!(file("BootstrapMethod: none, GenesisMethod: file"), None);
    assert_eq!(file("GenesisMethod: file, GenesisFile: /b"), Some("/b".into()));
    assert_eq!(
        file("BootstrapMethod: file, BootstrapFile: /a, GenesisFile: /b"),
        Some("/a".into())
    );
}

#[test]
fn legacy_genesis_settings_cause_warning() {
    let config = good("General: {BootstrapMethod: none, GenesisMethod: file, GenesisFile: genesis.block}");
    let message = config.warnings.join("\n");
    assert!(message.contains("ordain channel join"), "{message}");
    assert!(
        good("General: {GenesisFile: genesis.block}")
            .warnings
            .iter()
            .all(|warning| !warning.contains("join"))
    );
}

#[test]
fn shared_log_and_checkpoint_folder_gets_subfolders() {
    let config = good("Consensus: {WALDir: /raft, SnapDir: /raft}");
    assert_eq!(config.consensus.wal_dir, Path::new("/raft/wal"));
    assert_eq!(config.consensus.snap_dir, Path::new("/raft/snapshot"));
    assert!(config.warnings.iter().any(|warning| warning.contains("SnapDir")));
}

#[test]
fn container_without_listen_address_causes_warning() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("orderer.yaml");
    let in_image = Environment::from([("ORDAIN_CONTAINER".to_owned(), "true".to_owned())]);
    for (text, environment, expected) in [
        ("", &in_image, true),
        ("General: {ListenAddress: 127.0.0.1}", &in_image, false),
        ("", &Environment::new(), false),
    ] {
        std::fs::write(&file, text).expect("a file");
        let warnings = Config::read(&file, environment)
            .expect("a configuration")
            .warnings
            .concat();
        assert_eq!(warnings.contains("set it to 0.0.0.0"), expected, "{warnings}");
    }
}
