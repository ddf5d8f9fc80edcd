//! Tests that run the check on configuration files and inspect the report.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use client::diagnostics::Severity;

use super::*;
use crate::testing;

/// A folder with an `orderer.yaml`, and the environment that points to it.
struct World {
    folder: tempfile::TempDir,
    environment: Environment,
}

impl World {
    fn new(settings: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(folder.path().join("orderer.yaml"), settings).expect("written");
        let path = folder.path().display().to_string();
        Self {
            folder,
            environment: Environment::from([("FABRIC_CFG_PATH".to_owned(), path)]),
        }
    }

    /// Creates a node config that uses the test vectors' identity and TLS files. The node's folders do not exist yet.
    fn good(more: &str) -> Self {
        Self::new(&format!("{}{more}", good_settings()))
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }

    fn with(mut self, name: &str, value: &str) -> Self {
        self.environment.insert(name.to_owned(), value.to_owned());
        self
    }

    fn check(&self) -> Report {
        check(&self.environment)
    }
}

fn node_folder() -> std::path::PathBuf {
    testing::vectors().join("crypto/ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test")
}

fn good_settings() -> String {
    let node = node_folder();
    let node = node.display();
    format!(
        "General:
  ListenPort: 0
  LocalMSPDir: {node}/msp
  LocalMSPID: OrdererMSP
  TLS:
    Enabled: true
    PrivateKey: {node}/tls/server.key
    Certificate: {node}/tls/server.crt
    RootCAs: [{node}/tls/ca.crt]
  DiskGuard: {{MinFree: 0}}
FileLedger: {{Location: data}}
Admin: {{ListenAddress: 127.0.0.1:0}}
"
    )
}

fn texts(report: &Report, level: Severity) -> Vec<&str> {
    let at_level = report
        .findings()
        .iter()
        .filter(|finding| finding.severity == level);
    at_level.map(|finding| finding.what.as_str()).collect()
}

#[track_caller]
fn assert_reported(report: &Report, level: Severity, part: &str) {
    assert!(
        texts(report, level).iter().any(|text| text.contains(part)),
        "no {level:?} with {part:?} in\n{}",
        report.text()
    );
}

#[test]
fn valid_configuration_passes_and_creates_nothing() {
    let world = World::good("");
    let report = world.check();
    assert!(report.would_start(), "{}", report.text());
    assert_reported(&report, Severity::Ok, "General.LocalMSPDir: ");
    assert_reported(
        &report,
        Severity::Ok,
        "the TLS certificate and key of the general listener match",
    );
    assert_reported(&report, Severity::Ok, " will be created at startup");
    let entries = fs::read_dir(world.path()).expect("a folder").count();
    assert_eq!(entries, 1, "orderer.yaml alone");
}

#[test]
fn fabric_data_is_reported_with_the_startup_message() {
    for (file, words) in [
        (
            "wal/ch1/0000000000000000-0000000000000000.wal",
            "is part of a Fabric Raft log",
        ),
        ("data/index/CURRENT", "is a Fabric data directory"),
    ] {
        let world = World::good("");
        let wal = world.path().join("wal").display().to_string();
        let world = world.with("ORDERER_CONSENSUS_WALDIR", &wal);
        assert!(world.check().would_start());
        let file = world.path().join(file);
        fs::create_dir_all(file.parent().expect("a folder")).expect("made");
        fs::write(&file, b"").expect("written");
        let report = world.check();
        assert!(!report.would_start());
        assert_reported(&report, Severity::Problem, words);
        assert_reported(&report, Severity::Problem, "orderer ledger import --fabric");
    }
}

#[test]
fn each_setting_is_shown_with_its_origin() {
    let world = World::good("").with("ORDERER_GENERAL_KEEPALIVE_SERVERTIMEOUT", "7s");
    let report = world.check();
    let file = world.path().join("orderer.yaml").display().to_string();
    let (text, json) = (report.text(), report.json());
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    let settings = json["settings"].as_array().expect("settings");
    for (key, value, origin, in_json) in [
        (
            "General.LocalMSPID",
            "\"OrdererMSP\"",
            format!("{file}:4"),
            ("line", serde_json::json!(4)),
        ),
        (
            "General.Keepalive.ServerTimeout",
            "7s",
            "ORDERER_GENERAL_KEEPALIVE_SERVERTIMEOUT".to_owned(),
            ("variable", "ORDERER_GENERAL_KEEPALIVE_SERVERTIMEOUT".into()),
        ),
        (
            "General.ConnectionTimeout",
            "5s",
            "default".to_owned(),
            ("origin", "default".into()),
        ),
        (
            "Consensus.WALDir",
            &format!(
                "{:?}",
                world.path().join("data/etcdraft/wal").display().to_string()
            ),
            "from FileLedger.Location".to_owned(),
            ("from", "FileLedger.Location".into()),
        ),
    ] {
        let line = text
            .lines()
            .find(|line| line.trim_start().starts_with(&format!("{key} = ")));
        let line = line.unwrap_or_else(|| panic!("no {key} in\n{text}"));
        assert!(
            line.contains(value) && line.trim_end().ends_with(&origin),
            "{line}"
        );
        let setting = settings
            .iter()
            .find(|setting| setting["key"] == key)
            .expect("listed");
        assert_eq!(
            (&setting["value"], &setting[in_json.0]),
            (&value.into(), &in_json.1)
        );
    }
    assert_eq!(json["would_start"], true);
    assert_eq!(json["file"], file);
}

#[test]
fn secrets_are_never_printed() {
    let world = World::good("").with("ORDERER_GENERAL_BCCSP_PKCS11_PIN", "open-sesame-4711");
    let report = world.check();
    for printed in [report.text(), report.json()] {
        assert!(printed.contains("(secret)"));
        assert!(!printed.contains("sesame"), "{printed}");
        assert!(!printed.contains("PRIVATE KEY"), "{printed}");
    }
}

#[test]
fn missing_file_error_lists_search_paths_and_quickstart() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().display().to_string();
    let report = check(&Environment::from([("FABRIC_CFG_PATH".to_owned(), path.clone())]));
    assert!(!report.would_start());
    for part in [path.as_str(), "/etc/hyperledger/fabric", "orderer quickstart"] {
        assert_reported(&report, Severity::Problem, part);
    }
}

#[test]
fn all_file_errors_are_reported_with_line_numbers() {
    let world = World::new("General:\n  ListenPort: seven\n  Typo: 1\nAdmin:\n  ListenAddress: nowhere\n");
    let report = world.check();
    let file = world.path().join("orderer.yaml").display().to_string();
    for part in ["2: General.ListenPort: 'seven'", "3: unknown key General.Typo"] {
        assert_reported(&report, Severity::Problem, &format!("{file}:{part}"));
    }
    assert!(
        report.text().contains("the node would not start: 2 problems"),
        "{}",
        report.text()
    );
}

#[test]
fn unusable_data_subfolder_is_reported() {
    let world = World::good("");
    fs::create_dir(world.path().join("data")).expect("a folder");
    fs::write(world.path().join("data/chains"), "in the way").expect("written");
    let report = world.check();
    assert_reported(&report, Severity::Ok, "FileLedger.Location: ");
    assert_reported(&report, Severity::Problem, "data/chains is not a directory");
}

#[test]
fn unusable_log_is_reported() {
    for (dangling_link, expected) in [
        ("wal", "is not a directory"),
        ("wal/.raft-engine", "is not a directory"),
        ("wal/.raft-engine/LOCK", "the current user cannot write"),
    ] {
        let world = World::good("");
        let link = world.path().join("data/etcdraft").join(dangling_link);
        fs::create_dir_all(link.parent().expect("a parent")).expect("a folder");
        std::os::unix::fs::symlink(world.path().join("unmounted/wal"), link).expect("a link");
        assert_reported(&world.check(), Severity::Problem, expected);
    }
}

#[test]
fn missing_ca_files_warn_without_preventing_startup() {
    let world = World::good("").with("ORDERER_GENERAL_TLS_ROOTCAS", "[/no/such/ca.crt]");
    let report = world.check();
    assert!(report.would_start(), "{}", report.text());
    let expected = "General.TLS.RootCAs: cannot read /no/such/ca.crt";
    assert_reported(&report, Severity::Warning, expected);
}

#[test]
fn startup_failures_are_detected_in_advance() {
    let node = node_folder();
    let other = testing::vectors().join("crypto/ordererOrganizations/ord.vec.test/orderers/o2.ord.vec.test");
    let (node, other) = (node.display().to_string(), other.display().to_string());
    for (variable, value, part) in [
        (
            "ORDERER_GENERAL_TLS_PRIVATEKEY",
            "/no/such/key".to_owned(),
            "cannot read /no/such/key",
        ),
        (
            "ORDERER_GENERAL_TLS_PRIVATEKEY",
            format!("{other}/tls/server.key"),
            "/tls/server.key: the key does not match the certificate",
        ),
        (
            "FABRIC_LOGGING_FORMAT",
            "%{color:red}".to_owned(),
            "invalid logging format '%{color:red}'",
        ),
        (
            "ORDERER_GENERAL_LOCALMSPDIR",
            format!("{node}/nothing"),
            "General.LocalMSPDir: cannot read",
        ),
        (
            "ORDERER_FILELEDGER_LOCATION",
            "/dev/null/data".to_owned(),
            "FileLedger.Location: /dev/null is not a directory",
        ),
        (
            "ORDERER_CONSENSUS_WALDIR",
            format!("{node}/tls/server.crt/wal"),
            "server.crt is not a directory",
        ),
        (
            "ORDERER_GENERAL_LISTENADDRESS",
            "203.0.113.1".to_owned(),
            "cannot listen on 203.0.113.1",
        ),
        (
            "ORDERER_GENERAL_LISTENADDRESS",
            "no such host".to_owned(),
            "cannot resolve",
        ),
        ("FABRIC_LOGGING_SPEC", "louder".to_owned(), "louder"),
    ] {
        let report = World::good("").with(variable, &value).check();
        assert_reported(&report, Severity::Problem, part);
    }
}

#[test]
fn two_listeners_at_one_address_are_found() {
    let world = World::good("")
        .with("ORDERER_GENERAL_LISTENPORT", "7123")
        .with("ORDERER_ADMIN_LISTENADDRESS", "127.0.0.1:7123");
    assert_reported(
        &world.check(),
        Severity::Problem,
        "the admin listener have the same address, 127.0.0.1:7123",
    );
}

#[test]
fn wildcard_or_another_name_of_a_listeners_address_is_a_problem() {
    for (general, admin, clashes) in [
        ("127.0.0.1", "0.0.0.0:7123", true),
        ("127.0.0.1", ":7123", true),
        ("127.0.0.1", "127.1:7123", true),
        ("127.0.0.1", "127.0.0.2:7123", false),
    ] {
        let report = World::good("")
            .with("ORDERER_GENERAL_LISTENADDRESS", general)
            .with("ORDERER_GENERAL_LISTENPORT", "7123")
            .with("ORDERER_ADMIN_LISTENADDRESS", admin)
            .check();
        let text = report.text();
        assert_eq!(text.contains("cannot both listen"), clashes, "{text}");
        assert_eq!(report.would_start(), !clashes, "{text}");
    }
}

#[test]
fn exposed_admin_listener_without_tls_needs_a_setting() {
    for (address, variable, value, starts) in [
        ("0.0.0.0:0", "ORDAIN_OPERATIONS_FIREWALLED", "true", false),
        (":0", "ORDAIN_ADMIN_FIREWALLED", "false", false),
        ("0.0.0.0:0", "ORDAIN_ADMIN_FIREWALLED", "true", true),
        ("0.0.0.0:0", "ORDERER_FILELEDGER_FABRICDATA", "take-over", true),
        ("0.0.0.0:0", "ORDERER_CHANNELPARTICIPATION_ENABLED", "false", true),
        ("127.1:0", "ORDAIN_ADMIN_FIREWALLED", "false", true),
    ] {
        let world = World::good("").with("ORDERER_ADMIN_LISTENADDRESS", address);
        let report = world.with(variable, value).check();
        let text = report.text();
        assert_eq!(report.would_start(), starts, "{address} {variable}: {text}");
        assert_eq!(text.contains("ORDAIN_ADMIN_FIREWALLED=true"), !starts, "{text}");
    }
}

#[test]
fn disabled_participation_api_is_a_warning() {
    for (value, warns) in [("false", true), ("true", false), ("", false)] {
        let report = World::good(&format!("ChannelParticipation:\n  Enabled: {value}\n")).check();
        let warnings = texts(&report, Severity::Warning).concat();
        assert_eq!(
            warnings.contains("set ChannelParticipation.Enabled to true"),
            warns,
            "{value}"
        );
    }
}

#[test]
fn address_in_use_is_only_a_warning() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("an address").to_string();
    let report = World::good("")
        .with("ORDERER_ADMIN_LISTENADDRESS", &address)
        .check();
    assert!(report.would_start());
    assert_reported(
        &report,
        Severity::Warning,
        &format!("the admin listener: {address} is in use"),
    );
}

#[test]
fn readable_private_key_causes_a_warning() {
    let world = World::good("");
    let key = world.path().join("server.key");
    fs::copy(node_folder().join("tls/server.key"), &key).expect("copied");
    let text = format!("the private key {} is readable by other users", key.display());
    for (mode, warned) in [(0o600, false), (0o640, true), (0o644, true)] {
        fs::set_permissions(&key, fs::Permissions::from_mode(mode)).expect("changed");
        let report = check(&Environment::from([
            ("FABRIC_CFG_PATH".to_owned(), world.path().display().to_string()),
            (
                "ORDERER_GENERAL_TLS_PRIVATEKEY".to_owned(),
                key.display().to_string(),
            ),
        ]));
        let found = texts(&report, Severity::Warning)
            .iter()
            .any(|one| one.starts_with(&text));
        assert_eq!(found, warned, "{mode:o}\n{}", report.text());
    }
}

#[test]
fn shared_certificate_causes_only_one_warning() {
    let file = |name: &str| node_folder().join("tls").join(name).display().to_string();
    let report = World::good("")
        .with(
            "ORDERER_GENERAL_CLUSTER_CERTEXPIRATIONWARNINGTHRESHOLD",
            "876000h",
        )
        .with("ORDERER_ADMIN_TLS_ENABLED", "true")
        .with("ORDERER_ADMIN_TLS_CLIENTAUTHREQUIRED", "true")
        .with("ORDERER_ADMIN_TLS_PRIVATEKEY", &file("server.key"))
        .with("ORDERER_ADMIN_TLS_CERTIFICATE", &file("server.crt"))
        .with(
            "ORDERER_ADMIN_TLS_CLIENTROOTCAS",
            &format!("[{}]", file("ca.crt")),
        )
        .check();
    let warnings = texts(&report, Severity::Warning).into_iter();
    let shared = warnings.filter(|text| text.contains("tls/server.crt"));
    assert_eq!(shared.count(), 1, "{}", report.text());
}

#[test]
fn low_disk_space_causes_only_one_warning() {
    let guard = crate::config::DiskGuard {
        min_free_bytes: u64::MAX,
        resume_free_bytes: u64::MAX,
        interval: std::time::Duration::from_secs(1),
    };
    let folder = tempfile::tempdir().expect("a folder");
    let missing_folder = folder.path().join("wal");
    let folders = [
        ("ledger", folder.path()),
        ("log", &missing_folder),
        ("other", Path::new("/dev")),
    ];
    let found = resources::low_disks(&folders, &guard);
    let keys: Vec<_> = found
        .iter()
        .filter_map(|one| one.what.split(':').next())
        .collect();
    assert_eq!(keys, ["ledger", "other"]);
}

#[test]
fn advice_for_missing_file_ignores_words_in_its_path() {
    let world = World::good("");
    let file = world.path().join("tls/expired/server.crt").display().to_string();
    let report = world.with("ORDERER_GENERAL_TLS_CERTIFICATE", &file).check();
    let mut findings = report
        .findings()
        .iter()
        .filter(|finding| finding.what.contains(&file))
        .peekable();
    assert!(findings.peek().is_some(), "{}", report.text());
    for finding in findings {
        assert_eq!(finding.code, Code::FileUnreadable, "{finding:?}");
        assert!(
            finding.next.as_ref().unwrap().contains("ls -l FILE"),
            "{finding:?}"
        );
    }
    assert!(report.json().contains(r#""code": "file_unreadable""#));
}
