use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use devnet::arguments::ClusterConsensus;
use devnet::ports::address;
use devnet::quickstart::layout::{Layout, LayoutError, NodeCount, PortChange, WantedNetwork};
use devnet::quickstart::settings::{HEAD, SettingsError, change_ports};
use devnet::settings::{NodeIdentity, NodeSettings};
use sdk::connection_file::ConnectionFile;

use super::*;
use crate::config::MetricsProvider;

fn open(folder: &Path, nodes: NodeCount, consensus: Option<ClusterConsensus>) -> Result<Layout, LayoutError> {
    let wanted = WantedNetwork {
        nodes,
        consensus,
        key: None,
    };
    Layout::open_or_make(folder, &wanted, SystemTime::now(), read_ports)
}

fn make_in(folder: &Path) -> Layout {
    open(folder, NodeCount::IfNew(1), None).unwrap()
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files
}

#[test]
fn referenced_files_exist_and_keys_are_owner_only() {
    let folder = tempfile::tempdir().unwrap();
    let layout = make_in(folder.path());
    assert!(layout.is_new());
    let connection = ConnectionFile::read(&layout.connection_file()).unwrap();
    connection.signer().unwrap();
    assert_eq!(connection.identities.len(), 1);
    connection.identities[0].load().unwrap();
    connection.targets().unwrap();
    connection.admins().unwrap();
    let config = Config::read(&layout.nodes()[0].settings(), &Environment::new()).unwrap();
    assert!(config.general.local_msp_dir.join("keystore").is_dir());
    let tls = config.general.tls.unwrap();
    assert!(tls.private_key.is_file() && tls.certificate.is_file() && tls.root_cas[0].is_file());
    let is_key =
        |path: &PathBuf| path.extension().is_some_and(|end| end == "key") || path.ends_with("priv_sk");
    let keys: Vec<_> = files_below(folder.path()).into_iter().filter(is_key).collect();
    assert!(keys.len() > 8, "{keys:?}");
    for key in keys {
        let mode = fs::metadata(&key).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{}", key.display());
    }
}

#[test]
fn second_run_reuses_the_existing_network() {
    let folder = tempfile::tempdir().unwrap();
    let first = make_in(folder.path());
    let (genesis, ports) = (fs::read(first.genesis_file()).unwrap(), first.nodes()[0].ports);
    drop(first);
    let mut second = make_in(folder.path());
    assert!(!second.is_new());
    assert_eq!(fs::read(second.genesis_file()).unwrap(), genesis);
    assert_eq!(second.nodes()[0].ports, ports);
    assert_eq!(second.replace_taken_ports().unwrap(), []);
}

#[test]
fn port_in_use_is_replaced_everywhere() {
    let folder = tempfile::tempdir().unwrap();
    let mut layout = make_in(folder.path());
    let from = layout.nodes()[0].ports.general;
    let _taken = TcpListener::bind(("127.0.0.1", from)).unwrap();
    let moved = layout.replace_taken_ports().unwrap();
    let to = layout.nodes()[0].ports.general;
    assert_eq!(moved, [PortChange { from, to }]);
    let connection = ConnectionFile::read(&layout.connection_file()).unwrap();
    assert_eq!(connection.orderers[0].address, address(to));
    assert_eq!(
        read_ports(&layout.nodes()[0].settings(), None).unwrap().general,
        to
    );
}

#[test]
fn edited_settings_reach_the_connection_file() {
    let folder = tempfile::tempdir().unwrap();
    let layout = make_in(folder.path());
    let (old, new) = (layout.nodes()[0].ports, Ports::choose(1).unwrap()[0]);
    change_ports(&layout.nodes()[0].settings(), old, new, read_ports).unwrap();
    drop(layout);
    let mut layout = make_in(folder.path());
    assert_eq!(layout.replace_taken_ports().unwrap(), []);
    let connection = ConnectionFile::read(&layout.connection_file()).unwrap();
    assert_eq!(connection.orderers[0].address, address(new.general));
}

#[test]
fn unrelated_folder_is_not_modified() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("letter.txt"), "dear").unwrap();
    let error = open(folder.path(), NodeCount::IfNew(1), None).unwrap_err();
    assert!(matches!(error, LayoutError::Foreign { .. }), "{error}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn two_runs_in_one_folder_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let _first = make_in(folder.path());
    let error = open(folder.path(), NodeCount::IfNew(1), None).unwrap_err();
    assert!(matches!(error, LayoutError::InUse { .. }), "{error}");
}

fn three_in(folder: &Path) -> Layout {
    open(folder, NodeCount::Exactly(3), None).unwrap()
}

#[test]
fn three_nodes_get_own_files_and_are_consenters() {
    let folder = tempfile::tempdir().unwrap();
    let layout = three_in(folder.path());
    let connection = ConnectionFile::read(&layout.connection_file()).unwrap();
    assert_eq!(connection.orderers.len(), 3);
    let block = fs::read(layout.genesis_file()).unwrap();
    let mut certificates = Vec::new();
    for node in layout.nodes() {
        assert_eq!(node.folder, folder.path().join(&node.name));
        let config = Config::read(&node.settings(), &Environment::new()).unwrap();
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        assert_eq!(config.general.missing_cluster_setting(), None);
        assert!(matches!(config.metrics, MetricsProvider::Prometheus));
        assert!(config.general.local_msp_dir.join("keystore").is_dir());
        let certificate = fs::read(config.general.cluster_server_certificate().unwrap()).unwrap();
        let holds = block.windows(certificate.len()).any(|part| part == certificate);
        assert!(holds, "{} is no consenter", node.name);
        certificates.push(certificate);
    }
    certificates.dedup();
    assert_eq!(certificates.len(), 3);
}

#[test]
fn a_network_keeps_its_size() {
    let folder = tempfile::tempdir().unwrap();
    drop(three_in(folder.path()));
    assert_eq!(make_in(folder.path()).nodes().len(), 3);
    let error = open(folder.path(), NodeCount::Exactly(5), None).unwrap_err();
    assert!(
        matches!(
            error,
            LayoutError::OtherSize {
                has: 3,
                requested: 5,
                ..
            }
        ),
        "{error}"
    );
}

#[test]
fn a_network_keeps_its_consensus_type() {
    let folder = tempfile::tempdir().unwrap();
    let bft = || open(folder.path(), NodeCount::IfNew(4), Some(ClusterConsensus::Bft));
    assert_eq!(bft().unwrap().nodes().len(), 4);
    assert!(!bft().unwrap().is_new());
    let raft = open(
        folder.path(),
        NodeCount::IfNew(4),
        Some(ClusterConsensus::Etcdraft),
    );
    let error = raft.unwrap_err().to_string();
    assert!(error.ends_with("has consensus type BFT, not etcdraft"), "{error}");
}

#[test]
fn port_listed_in_channel_config_is_not_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let mut layout = three_in(folder.path());
    let ports = layout.nodes()[1].ports;
    {
        let _taken = TcpListener::bind(("127.0.0.1", ports.admin)).unwrap();
        assert_eq!(layout.replace_taken_ports().unwrap()[0].from, ports.admin);
    }
    let _taken = TcpListener::bind(("127.0.0.1", ports.general)).unwrap();
    let error = layout.replace_taken_ports().unwrap_err();
    assert!(
        matches!(&error, LayoutError::PortTaken { port, .. } if *port == ports.general),
        "{error}"
    );
}

fn write_settings(folder: &Path, ports: Ports) -> PathBuf {
    let settings = NodeSettings {
        head: HEAD,
        identity: NodeIdentity {
            msp_id: "OrdererMSP".into(),
            msp: "crypto/msp".into(),
            tls: "crypto/tls".into(),
        },
        host: "127.0.0.1".into(),
        port: ports.general,
        cluster_port: None,
        admin: address(ports.admin),
        operations: address(ports.operations),
        operators: "ca.crt",
        data: "data".into(),
        more: String::new(),
    };
    let file = folder.join("orderer.yaml");
    fs::write(&file, settings.to_string()).unwrap();
    file
}

const OLD: Ports = Ports {
    general: 7050,
    admin: 7053,
    operations: 7054,
};

#[test]
fn generated_configuration_is_valid_without_warnings() {
    let folder = tempfile::tempdir().unwrap();
    let file = write_settings(folder.path(), OLD);
    let config = Config::read(&file, &Environment::new()).unwrap();
    assert_eq!(read_ports(&file, None).unwrap(), OLD);
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
    assert!(config.admin.tls.unwrap().client_auth_required);
    assert_eq!(config.ledger.location, folder.path().join("data"));
    assert_eq!(config.general.local_msp_dir, folder.path().join("crypto/msp"));
}

#[test]
fn ports_are_changed_and_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    let file = write_settings(folder.path(), OLD);
    let before = fs::read_to_string(&file).unwrap() + "# mine\n";
    fs::write(&file, &before).unwrap();
    let new = Ports {
        general: 40_001,
        ..OLD
    };
    change_ports(&file, OLD, new, read_ports).unwrap();
    assert_eq!(read_ports(&file, None).unwrap(), new);
    assert_eq!(
        fs::read_to_string(&file).unwrap(),
        before.replace("7050", "40001")
    );
}

#[test]
fn ports_in_another_notation_are_left_alone_with_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let file = write_settings(folder.path(), OLD);
    let text = fs::read_to_string(&file)
        .unwrap()
        .replace("ListenPort: 7050", "ListenPort:   7050");
    fs::write(&file, &text).unwrap();
    let new = Ports {
        general: 40_001,
        ..OLD
    };
    let error = change_ports(&file, OLD, new, read_ports).unwrap_err();
    assert!(matches!(error, SettingsError::Ports { .. }), "{error}");
    assert_eq!(fs::read_to_string(&file).unwrap(), text);
}
