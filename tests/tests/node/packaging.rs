//! Checks `packaging` against the node: timeouts, folders and the container's health check.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use orderer::config::{Config, Environment};
use tests::fixture::binaries;
use tests::fixture::cluster::Cluster;
use tests::fixture::cluster::deployment::{DeploymentSpec, KeySet, SettingsFile, local_addresses};
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::ports;

/// The path at which deployment tools mount their persistent volume.
const IMAGE_VOLUME: &str = "/var/hyperledger";

fn packaging(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../packaging")
        .join(name)
}

fn text(name: &str) -> String {
    fs::read_to_string(packaging(name)).expect("a file of packaging")
}

/// Returns the last value of a key in the systemd unit.
fn unit_value(key: &str) -> String {
    let unit = text("systemd/orderer.service");
    let mut values = unit
        .lines()
        .filter_map(|line| line.strip_prefix(&format!("{key}=")));
    let last = values.next_back();
    last.unwrap_or_else(|| panic!("no {key} in the unit")).to_owned()
}

#[test]
fn unit_stop_timeout_exceeds_shutdown_bound() {
    let seconds = unit_value("TimeoutStopSec").parse().expect("seconds");
    assert!(Duration::from_secs(seconds) > orderer::server::shutdown::TIMEOUT);
    assert_eq!(unit_value("KillSignal"), "SIGTERM");
    assert_eq!(unit_value("ExecReload"), "/bin/kill -HUP $MAINPID");
}

#[cfg(target_os = "linux")]
#[test]
fn healthy_node_feeds_the_watchdog_of_the_unit() {
    assert_eq!(unit_value("Restart"), "on-failure");
    let seconds: u64 = unit_value("WatchdogSec").parse().expect("seconds");
    let mut network = Network::new(&NetworkSpec::default());
    let socket = network.node.folder().join("notify");
    let systemd = std::os::unix::net::UnixDatagram::bind(&socket).expect("a socket");
    network
        .node
        .set_variable("NOTIFY_SOCKET", socket.to_str().expect("text"));
    network
        .node
        .set_variable("WATCHDOG_USEC", &format!("{seconds}000000"));
    network.node.start();
    systemd
        .set_read_timeout(Some(Duration::from_secs(seconds)))
        .expect("a timeout");
    let mut received = [0; 32];
    let length = systemd.recv(&mut received).expect("a notification");
    assert_eq!(&received[..length], b"WATCHDOG=1");
    assert_eq!(unit_value("Type"), "notify");
    let mut notifications = (0..4).map(|_| {
        let length = systemd.recv(&mut received).expect("a notification");
        received[..length].to_vec()
    });
    assert!(notifications.any(|text| text == b"READY=1"));
}

#[test]
fn settings_error_has_the_status_that_prevents_a_restart() {
    let (variable, status) = (
        "ORDAIN_SETTINGS_EXIT_STATUS",
        unit_value("RestartPreventExitStatus"),
    );
    assert!(text("systemd/orderer.service").contains(&format!("Environment={variable}={status}\n")));
    for setting in ["ORDERER_GENERAL_LISTENPORT", "ORDERER_GENERAL_LOCALMSPDIR"] {
        let mut network = Network::new(&NetworkSpec::default());
        network.node.set_variable(variable, &status);
        network.node.set_variable(setting, "wrong");
        let exit = network.node.start_expecting_failure(Duration::from_mins(1));
        assert_eq!(exit.code(), status.parse().ok(), "{setting}");
    }
}

#[test]
fn unit_and_image_folders_match_shipped_settings() {
    let file = packaging("orderer.yaml");
    let config = Config::read(&file, &Environment::new()).expect("the sample");
    let location = config.ledger.location.display().to_string();
    assert_eq!(unit_value("ReadWritePaths"), location);
    assert_eq!(unit_value("WorkingDirectory"), "/etc/hyperledger/fabric");
    assert_eq!(
        unit_value("Environment"),
        "FABRIC_CFG_PATH=/etc/hyperledger/fabric"
    );
    assert!(config.ledger.location.starts_with(IMAGE_VOLUME));
    for (name, wanted) in [
        (
            "systemd/orderer.tmpfiles.conf",
            format!("d {location} 0700 orderer orderer -"),
        ),
        ("Dockerfile", format!("VOLUME {IMAGE_VOLUME}\n")),
        ("Dockerfile", "FABRIC_CFG_PATH=/etc/hyperledger/fabric".to_owned()),
        ("Dockerfile", "EXPOSE 7050 ".to_owned()),
    ] {
        assert!(text(name).contains(&wanted), "{name} lacks {wanted}");
    }
    for folder in [&config.consensus.wal_dir, &config.consensus.snap_dir] {
        assert!(
            folder.starts_with(&location),
            "{} is not writable",
            folder.display()
        );
    }
}

/// Runs the container's health check with these environment variables and returns its exit status.
fn health(variables: &[(String, String)]) -> Option<i32> {
    let programs = binaries::ordain().parent().expect("a folder");
    let others = std::env::var("PATH").expect("a PATH");
    let mut check = Command::new(packaging("healthcheck"));
    check.env("PATH", format!("{}:{others}", programs.display()));
    check.envs(variables.iter().cloned());
    check.output().expect("the health check runs").status.code()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_check_detects_unresponsive_node() {
    for tls in [false, true] {
        let mut variables = vec![(
            "ORDERER_OPERATIONS_LISTENADDRESS".to_owned(),
            format!("127.0.0.1:{}", ports::free()),
        )];
        if tls {
            let node = KeySet::Ecdsa
                .folder()
                .join("crypto/ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test/tls");
            let file = |name: &str| node.join(name).display().to_string();
            variables.extend(
                [
                    ("ENABLED", "true".to_owned()),
                    ("PRIVATEKEY", file("server.key")),
                    ("CERTIFICATE", file("server.crt")),
                    ("ROOTCAS", format!("[{}]", file("ca.crt"))),
                    ("CLIENTROOTCAS", format!("[{}]", file("ca.crt"))),
                ]
                .map(|(key, value)| (format!("ORDERER_OPERATIONS_TLS_{key}"), value)),
            );
        }
        let spec = DeploymentSpec {
            keys: KeySet::Ecdsa,
            file: SettingsFile::Shipped,
            channel: "raft-one",
            addresses: vec![local_addresses()],
            variables: variables.clone(),
        };
        let mut cluster = Cluster::from_deployment(&spec);
        assert_eq!(health(&variables), Some(1), "nothing runs, TLS {tls}");
        cluster.launch(&[0]);
        assert_eq!(health(&variables), Some(0), "a node serves, TLS {tls}");
        cluster.join(&[0]).await;
        cluster.leader().await;
        assert_eq!(health(&variables), Some(0), "a node orders, TLS {tls}");
        cluster.stop(&[0]);
        assert_eq!(health(&variables), Some(1), "it is gone, TLS {tls}");
    }
}

/// Installed pages must link only to installed files.
#[test]
fn installed_pages_have_no_dead_links() {
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let root = folder.path().join("doc");
    let made = Command::new(packaging("pages")).arg(&root).status();
    assert!(made.expect("the process should run").success());
    let mut folders = vec![root.clone()];
    let mut count = 0;
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a folder") {
            let path = entry.expect("the folder entry should be readable").path();
            if path.is_symlink() {
                continue;
            }
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                let text = fs::read_to_string(&path).expect("a page");
                for link in links(&text) {
                    assert!(folder.join(link).exists(), "{}: {link}", path.display());
                    count += 1;
                }
            }
        }
    }
    assert!(count > 100, "{count} links");
    assert!(root.join("docs/services/settings.md").exists());
}

/// Links to other files, without anchors.
fn links(page: &str) -> impl Iterator<Item = &str> {
    let targets = page.split("](").skip(1);
    let targets = targets.filter_map(|rest| rest.split([')', '#', ' ', '\n']).next());
    targets.filter(|link| !link.is_empty() && !link.contains("://"))
}
