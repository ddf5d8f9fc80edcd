use client::crypto::{KeyType, OrgKind};
use configtx::Severity;
use configtx::consensus_metadata::RaftMetadata;
use configtx::join::check_join_block;
use identity::{Certificate, MspLevel};
use protos::SealedBlock;
use sdk::connection_file::ConnectionFile;
use sdk::tls::holds_for;

use super::*;

fn organisation(kind: OrgKind, msp_id: &str, domain: &str) -> Organisation {
    Organisation {
        msp_id: msp_id.to_owned(),
        identities: OrgSpec::new(kind, domain, KeyType::Ed25519).with_users(1),
    }
}

fn spec(hosts: &[&str]) -> NetworkSpec {
    let node = |(number, host): (usize, &&str)| NodeSpec {
        name: format!("orderer{number}"),
        folder: format!("orderer{number}").into(),
        address: format!("{host}:7050").parse().unwrap(),
        admin_port: 7053,
        operations_port: 7054,
    };
    NetworkSpec {
        channel: ChannelId::parse("mychannel").unwrap(),
        orderers: organisation(OrgKind::Orderer, "OrdererMSP", "example.com"),
        clients: vec![organisation(OrgKind::Peer, "Org1MSP", "org1.example.com")],
        nodes: (1..).zip(hosts).map(node).collect(),
        consensus: ConsensusKind::Etcdraft,
        capability: ChannelCapability::default(),
        batch: BatchSpec::default(),
        head: "",
    }
}

#[test]
fn node_folder_is_self_contained() {
    let folder = tempfile::tempdir().unwrap();
    make(
        folder.path(),
        &spec(&["localhost", "o2.internal"]),
        SystemTime::now(),
    )
    .unwrap();
    let file = ConnectionFile::read(&connection_file(folder.path())).unwrap();
    file.signer().unwrap();
    file.admins().unwrap();
    assert_eq!(file.orderers[1].admin.as_deref(), Some("o2.internal:7053"));
    let block = fs::read(genesis_file(folder.path())).unwrap();
    for (number, host) in [(1, "127.0.0.1"), (2, "0.0.0.0")] {
        let own = folder.path().join(format!("orderer{number}"));
        let settings = fs::read_to_string(own.join("orderer.yaml")).unwrap();
        assert!(
            settings.contains(&format!("ListenAddress: {host}:7053")),
            "{settings}"
        );
        assert!(!settings.contains(".."), "{settings}");
        let certificate = fs::read(own.join("tls/server.crt")).unwrap();
        let tree = "crypto/ordererOrganizations/example.com/orderers";
        let linked = folder.path().join(format!("{tree}/orderer{number}.example.com"));
        assert_eq!(fs::read(linked.join("tls/server.crt")).unwrap(), certificate);
        assert!(linked.join("msp/keystore/priv_sk").is_file());
        assert!(block.windows(certificate.len()).any(|part| part == certificate));
    }
}

#[test]
fn ipv6_addresses_are_written_as_yaml_strings() {
    let folder = tempfile::tempdir().unwrap();
    make(folder.path(), &spec(&["[::1]", "[fd00::2]"]), SystemTime::now()).unwrap();
    for (number, host) in [(1, "::1"), (2, "::")] {
        let settings =
            fs::read_to_string(folder.path().join(format!("orderer{number}/orderer.yaml"))).unwrap();
        for line in [
            format!("ListenAddress: '{host}'\n"),
            format!("ListenAddress: '[{host}]:7053'\n"),
        ] {
            assert!(settings.contains(&line), "{settings}");
        }
    }
}

#[test]
fn fabric_2_channel_requires_no_newer_features() {
    let folder = tempfile::tempdir().unwrap();
    let mut spec = spec(&["localhost"]);
    spec.capability = ChannelCapability::V2_0;
    spec.orderers.identities = OrgSpec::new(OrgKind::Orderer, "example.com", KeyType::P256);
    spec.clients[0].identities = OrgSpec::new(OrgKind::Peer, "org1.example.com", KeyType::P256).with_users(1);
    make(folder.path(), &spec, SystemTime::now()).unwrap();
    let block = SealedBlock::from_bytes(fs::read(genesis_file(folder.path())).unwrap().into()).unwrap();
    let config = check_join_block(&block.decode().unwrap()).unwrap();
    assert_eq!(config.capabilities().msp_level(), MspLevel::V1_4_3);
}

#[test]
fn raft_window_lasts_for_a_long_round_trip() {
    let folder = tempfile::tempdir().unwrap();
    make(folder.path(), &spec(&["localhost"]), SystemTime::now()).unwrap();
    let block = SealedBlock::from_bytes(fs::read(genesis_file(folder.path())).unwrap().into()).unwrap();
    let config = check_join_block(&block.decode().unwrap()).unwrap();
    let raft = RaftMetadata::read(&config.orderer().consensus_type.metadata, Severity::Commit).unwrap();
    assert!((BATCH_TIMEOUT * raft.options.inflight_blocks_max).as_millis() >= 300);
}

#[test]
fn failed_creation_leaves_no_files() {
    let folder = tempfile::tempdir().unwrap();
    let mut twice = spec(&["localhost"]);
    twice.clients.push(twice.clients[0].clone());
    make(folder.path(), &twice, SystemTime::now()).unwrap_err();
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn existing_files_are_not_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("orderer1"), "mine").unwrap();
    let error = make(folder.path(), &spec(&["localhost"]), SystemTime::now()).unwrap_err();
    assert!(
        matches!(&error, NetworkError::Exists { path } if path.ends_with("orderer1")),
        "{error}"
    );
    assert_eq!(
        fs::read_to_string(folder.path().join("orderer1")).unwrap(),
        "mine"
    );
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn added_node_gets_keys_and_settings() {
    let folder = tempfile::tempdir().unwrap();
    let (root, now) = (folder.path(), SystemTime::now());
    make(root, &spec(&["localhost"]), now).unwrap();
    let organisation = Manifest::read(&root.join("crypto"))
        .unwrap()
        .organisations
        .remove(0);
    let node = NodeSpec {
        name: "orderer2".to_owned(),
        folder: "orderer2".into(),
        address: "o2.internal:7050".parse().unwrap(),
        admin_port: 7053,
        operations_port: 7054,
    };
    add_node(root, &organisation, &node, "", Issuer::Generated, now).unwrap();

    let own = root.join("orderer2");
    let settings = fs::read_to_string(own.join("orderer.yaml")).unwrap();
    assert!(settings.contains("ListenAddress: 0.0.0.0:7053"), "{settings}");
    let certificate = |file: &str| Certificate::from_pem(&fs::read(own.join(file)).unwrap()).unwrap();
    let enrolled = certificate("msp/signcerts/orderer2.example.com-cert.pem");
    assert!(enrolled.uses_ed25519());
    assert_eq!(enrolled.organizational_units(), ["orderer"]);
    let tls = certificate("tls/server.crt").der().to_vec().into();
    assert!(holds_for(&tls, "o2.internal") && holds_for(&tls, "127.0.0.1"));
    let file = ConnectionFile::read(&connection_file(root)).unwrap();
    assert_eq!(file.orderers[1].admin.as_deref(), Some("o2.internal:7053"));
    let manifest = Manifest::read(&root.join("crypto")).unwrap();
    assert_eq!(manifest.organisations[0].nodes[1], "orderer2.example.com");

    let again = add_node(root, &organisation, &node, "", Issuer::Generated, now).unwrap_err();
    assert!(matches!(again, NetworkError::Exists { .. }), "{again}");
    assert!(own.join("orderer.yaml").is_file());
}

#[test]
fn agents_list_each_other_and_keys_are_private() {
    use std::os::unix::fs::PermissionsExt as _;
    let folder = tempfile::tempdir().unwrap();
    let mut spec = spec(&["localhost"]);
    let second = organisation(OrgKind::Peer, "Org2MSP", "org2.example.com");
    spec.clients = spec.clients.into_iter().chain([second]).map(with_agent).collect();
    make(folder.path(), &spec, SystemTime::now()).unwrap();
    let agent = |name: &str, msp_id: &str, port| AgentSpec {
        name: name.to_owned(),
        msp_id: msp_id.to_owned(),
        ports: [port, port + 1, port + 2],
    };
    let agents = [agent("org1", "Org1MSP", 9050), agent("org2", "Org2MSP", 9060)];
    let setup = make_agents(folder.path(), &spec, &agents).unwrap();

    let text = |file: &str| fs::read_to_string(folder.path().join(file)).unwrap();
    assert!(text("agent.yaml").contains("Partners: ['org2=127.0.0.1:9062']"));
    let second = text("org2.yaml");
    assert!(text("agent.yaml").contains("Connection: connection.json"));
    assert!(second.contains("Connection: org2.json"), "{second}");
    let connection = text("org2.json").to_lowercase();
    assert!(!connection.contains("admin"), "{connection}");
    assert!(!connection.contains("operations"), "{connection}");
    for line in second.lines().filter(|line| line.contains("/tls/server.")) {
        let (_, file) = line.split_once(": ").unwrap();
        assert!(folder.path().join(file).is_file(), "{line}");
    }
    assert_eq!(text("members.pem").matches("BEGIN CERTIFICATE").count(), 2);
    assert!(
        fs::read_to_string(setup)
            .unwrap()
            .contains("tickers: [Org1MSP, Org2MSP]")
    );
    let key = fs::metadata(folder.path().join("org2/account.key")).unwrap();
    assert_eq!(key.permissions().mode() & 0o777, 0o600);
    assert_ne!(text("org1/account.key"), text("org2/account.key"));
}
