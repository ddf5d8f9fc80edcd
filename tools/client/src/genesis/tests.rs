//! Compares with a block that Fabric's configtxgen created from the same folders.

use std::os::unix::fs::PermissionsExt as _;

use bytes::Bytes;
use configtx::Bundle;
use configtx::config_block::ConfigBlock;
use configtx::consensus_metadata::{Consenters, consenters_of};
use configtx::genesis::Consensus;
use configtx::policy_rule::parse_policy;
use identity::Certificate;
use protos::wire::common::ConfigGroup;
use protos::wire::etcdraft;
use protos::wire::orderer::ConsensusType;

use super::*;
use crate::crypto::{self, KeyType, ManifestOrg, OrgKind, OrgSpec};

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa")
}

fn group_of(block: &Block) -> ConfigGroup {
    ConfigBlock::read(block).unwrap().config.channel_group.unwrap()
}

fn org(name: &str, msp_id: &str, folder: &str, endpoints: Vec<Address>) -> GenesisOrg {
    GenesisOrg {
        name: name.to_owned(),
        msp_id: msp_id.to_owned(),
        msp_folder: vectors().join("crypto").join(folder).join("msp"),
        endpoints,
    }
}

/// Builds a spec with the reference block's addresses, and the certificate files that it was created from.
fn spec_of(reference: &ConfigGroup) -> GenesisSpec {
    let orderer = &reference.groups["Orderer"];
    let kind = ConsensusType::decode(orderer.values["ConsensusType"].value.clone()).unwrap();
    let members = etcdraft::ConfigMetadata::decode(kind.metadata)
        .unwrap()
        .consenters;
    let member = |(number, member): (usize, &etcdraft::Consenter)| {
        let node = format!(
            "crypto/ordererOrganizations/ord.vec.test/orderers/o{}.ord.vec.test/tls",
            number + 1
        );
        let certificate = vectors().join(node).join("server.crt");
        ConsenterSpec {
            address: format!("{}:{}", member.host, member.port).parse().unwrap(),
            client_tls_certificate: certificate.clone(),
            server_tls_certificate: certificate,
        }
    };
    let endpoints = orderer.groups["OrdererOrg"].values["Endpoints"].value.clone();
    let endpoints = protos::wire::common::OrdererAddresses::decode(endpoints)
        .unwrap()
        .addresses;
    let endpoints = endpoints.iter().map(|address| address.parse().unwrap()).collect();
    GenesisSpec {
        channel: ChannelId::parse("raft-three").unwrap(),
        orderer_orgs: vec![org(
            "OrdererOrg",
            "OrdererMSP",
            "ordererOrganizations/ord.vec.test",
            endpoints,
        )],
        application_orgs: vec![
            org("Org1", "Org1MSP", "peerOrganizations/org1.vec.test", vec![]),
            org("Org2", "Org2MSP", "peerOrganizations/org2.vec.test", vec![]),
        ],
        consensus: ConsensusSpec::Etcdraft(members.iter().enumerate().map(member).collect()),
        batch: BatchSpec {
            max_message_count: 10,
            absolute_max_bytes: 131_072,
            preferred_max_bytes: 32_768,
            timeout: Duration::from_millis(500),
        },
    }
}

#[test]
fn defaults_differ_from_configtxgen_only_in_the_orderers_writers() {
    let bytes = fs::read(vectors().join("blocks/raft-three.block")).unwrap();
    let mut reference = group_of(&Block::decode(&bytes[..]).unwrap());
    let orderers = reference.groups.get_mut("Orderer").unwrap();
    let policies = &mut orderers.groups.get_mut("OrdererOrg").unwrap().policies;
    let writers = parse_policy("Signature", "OR('OrdererMSP.orderer', 'OrdererMSP.admin')");
    policies.get_mut("Writers").unwrap().policy = Some(writers.unwrap());
    // The only non-default value in the reference block.
    let application = reference.groups.get_mut("Application").unwrap();
    application.values.remove("ACLs").unwrap();
    let made = group_of(&spec_of(&reference).block(SystemTime::now()).unwrap());
    assert_eq!(made.groups["Application"], reference.groups["Application"]);
    assert_eq!(made.groups["Orderer"], reference.groups["Orderer"]);
    assert_eq!(made, reference);
}

fn solo(root: &Path, key: KeyType) -> GenesisSpec {
    let specs = [
        OrgSpec::new(OrgKind::Orderer, "ord.test", key).with_node("orderer", &["localhost"]),
        OrgSpec::new(OrgKind::Peer, "org1.test", key).with_users(1),
    ];
    let made = crypto::make(root, &specs, SystemTime::now()).unwrap();
    let org = |name: &str, paths: &crypto::OrgPaths, endpoints| GenesisOrg {
        name: name.to_owned(),
        msp_id: name.to_owned(),
        msp_folder: paths.msp(),
        endpoints,
    };
    let endpoint = "localhost:7050".parse().unwrap();
    GenesisSpec {
        channel: ChannelId::parse("test").unwrap(),
        orderer_orgs: vec![org("OrdererMSP", &made[0], vec![endpoint])],
        application_orgs: vec![org("Org1MSP", &made[1], vec![])],
        consensus: ConsensusSpec::Solo,
        batch: BatchSpec::default(),
    }
}

#[test]
fn generated_identities_produce_valid_config() {
    for key in [KeyType::Ed25519, KeyType::P256] {
        let root = tempfile::tempdir().unwrap();
        let spec = solo(root.path(), key);
        let block = spec.block(SystemTime::now()).unwrap();
        let bundle = Bundle::from_block(&block).unwrap();
        bundle.check_supported().unwrap();
        assert_eq!(bundle.channel_id().as_str(), "test");
    }
}

#[test]
fn orderer_group_admits_users_only_without_an_orderer_ou() {
    let root = tempfile::tempdir().unwrap();
    let org = OrgSpec::new(OrgKind::Orderer, "ord.test", KeyType::P256).with_users(1);
    let org = org.with_node("o1", &[]);
    let paths = crypto::make(root.path(), &[org], SystemTime::now())
        .unwrap()
        .remove(0);
    let mut spec = solo(&root.path().join("other"), KeyType::P256);
    spec.orderer_orgs[0].msp_folder = paths.msp();
    let folders = [
        paths.node_msp("o1.ord.test"),
        paths.user_msp(&paths.admin_name()),
        paths.user_msp("User1@ord.test"),
    ];
    let may_sign_blocks = || {
        let config = Bundle::from_block(&spec.block(SystemTime::now()).unwrap()).unwrap();
        let policy = config.policy(configtx::keys::BLOCK_VALIDATION_PATH).unwrap();
        folders.each_ref().map(|folder| {
            let signer = sdk::msp_folder::signing_identity(folder, "OrdererMSP").unwrap();
            policy
                .evaluate_identities(&[config.identify(signer.serialized()).unwrap()])
                .is_ok()
        })
    };
    assert_eq!(may_sign_blocks(), [true, true, false]);
    let units = "NodeOUs: {Enable: true, ClientOUIdentifier: {OrganizationalUnitIdentifier: client}, \
                 AdminOUIdentifier: {OrganizationalUnitIdentifier: admin}, \
                 PeerOUIdentifier: {OrganizationalUnitIdentifier: orderer}}";
    fs::write(paths.msp().join("config.yaml"), units).unwrap();
    assert_eq!(may_sign_blocks(), [true; 3]);
}

#[test]
fn every_member_writes_in_a_channel_without_the_orderer_role() {
    let root = tempfile::tempdir().unwrap();
    let spec = solo(root.path(), KeyType::P256);
    let org = &spec.orderer_orgs[0];
    let narrow = "OR('OrdererMSP.orderer', 'OrdererMSP.admin')";
    for (capability, rule) in [("V1_4_2", "OR('OrdererMSP.member')"), ("V1_4_3", narrow)] {
        let mut profile = spec.profile().unwrap().profile;
        profile.capabilities = Some(only(capability));
        let block = genesis_block(&profile, "test", rand::random(), SystemTime::now()).unwrap();
        let config = Config {
            channel_group: Some(group_of(&block)),
            ..Config::default()
        };
        let mut group = organisation_group(Part::Orderer, org, &mut Vec::new()).unwrap();
        adapt_orderer_group(&mut group, &org.msp_id, &config);
        let expected = parse_policy("Signature", rule).unwrap();
        assert_eq!(group.policies["Writers"].policy, Some(expected), "{capability}");
    }
}

#[test]
fn block_with_wide_writers_differs_only_in_the_orderers_writers() {
    let read = |path: &str| {
        fs::read_to_string(
            vectors()
                .join("crypto/ordererOrganizations/ord.vec.test")
                .join(path),
        )
    };
    let pem = |path: &str| Certificate::from_pem(read(path).unwrap().as_bytes()).unwrap();
    let node = MemberNode::new(
        "o1.ord.vec.test:7050".parse().unwrap(),
        &pem("orderers/o1.ord.vec.test/tls/server.crt"),
        &pem("orderers/o1.ord.vec.test/msp/signcerts/o1.ord.vec.test-cert.pem"),
    );
    let [ca, tls_ca] = [
        "msp/cacerts/ca.ord.vec.test-cert.pem",
        "msp/tlscacerts/tlsca.ord.vec.test-cert.pem",
    ]
    .map(|path| vec![pem(path).to_pem()]);
    let members = [Member::new("A".to_owned(), ca, tls_ca, vec![node])];
    let (channel, batch) = (ChannelId::parse("test").unwrap(), BatchSpec::default());
    let [old, new] = [assemble_with_wide_writers, assemble].map(|assemble| {
        let block = assemble(&channel, ConsensusKind::Etcdraft, batch, &members).unwrap();
        group_of(&block)
    });
    let mut widened = new.clone();
    let orderers = widened.groups.get_mut("Orderer").unwrap();
    let writers = orderers
        .groups
        .get_mut("A")
        .unwrap()
        .policies
        .get_mut("Writers")
        .unwrap();
    writers.policy = Some(parse_policy("Signature", "OR('A.member')").unwrap());
    assert_ne!(old, new);
    assert_eq!(old, widened);
}

/// Describes a four-node BFT channel whose CA has a key of type `ca`.
fn bft(root: &Path, ca: KeyType, nodes: KeyType) -> GenesisSpec {
    let names = ["o1", "o2", "o3", "o4"];
    let org = OrgSpec::new(OrgKind::Orderer, "ord.test", ca);
    let mut org = names.iter().fold(org, |org, name| org.with_node(name, &[]));
    for node in &mut org.nodes {
        node.key = nodes;
    }
    crypto::make(root, std::slice::from_ref(&org), SystemTime::now()).unwrap();
    let listed = ManifestOrg {
        kind: org.kind,
        msp_id: "OrdererMSP".to_owned(),
        domain: org.domain,
        nodes: org.nodes.into_iter().map(|node| node.common_name).collect(),
    };
    let tree = Manifest {
        organisations: vec![listed],
    };
    let channel = ChannelId::parse("test").unwrap();
    let address_of = |name: &str| format!("{name}:7050").parse::<Address>();
    GenesisSpec::of_tree_with(ConsensusKind::Bft, channel, root, &tree, address_of).unwrap()
}

#[test]
fn all_generated_nodes_can_be_bft_consenters() {
    let root = tempfile::tempdir().unwrap();
    let spec = bft(root.path(), KeyType::P256, KeyType::P256);
    let read = spec.profile().unwrap();
    let block = spec.block(SystemTime::now()).unwrap();
    assert_eq!(lines(review(&read.profile, "test", &block)), Vec::<String>::new());
    let bundle = Bundle::from_block(&block).unwrap();
    let Ok(Consenters::Bft(members)) = consenters_of(bundle.orderer()) else {
        panic!("not a BFT channel");
    };
    let ids: Vec<_> = members.iter().map(|member| member.id).collect();
    assert_eq!(ids, [1, 2, 3, 4]);
    assert_eq!(members[3].host, "o4.ord.test");
    assert_ne!(members[2].identity, members[3].identity);
    assert_ne!(members[3].identity, members[3].server_tls_cert);
}

#[test]
fn bft_mapping_that_cannot_order_gets_a_warning() {
    type Change = fn(&mut [protos::wire::common::Consenter]);
    let cases: [(Change, &str); 7] = [
        (|all| all[0].id = 0, "has id 0"),
        (|all| all[0].id = 2, "have id 2"),
        (|all| all[0].msp_id = "OrdererOrg".into(), "not match any orderer"),
        (
            |all| all[0].identity = all[0].server_tls_cert.clone(),
            "enrolment certificate is not valid",
        ),
        (
            |all| all[0].identity = all[1].identity.clone(),
            "has the same enrolment key",
        ),
        (|all| all[0].host = "o9.ord.test".into(), "its certificate is for"),
        (|all| all[0].host = all[1].host.clone(), "duplicate address"),
    ];
    let root = tempfile::tempdir().unwrap();
    let valid = bft(root.path(), KeyType::P256, KeyType::P256)
        .profile()
        .unwrap()
        .profile;
    for (change, expected) in cases {
        let mut profile = valid.clone();
        let Consensus::Bft { consenters, .. } = &mut profile.orderer.consensus else {
            panic!("not a BFT profile");
        };
        change(consenters);
        let block = genesis_block(&profile, "test", [7; 24], SystemTime::now()).unwrap();
        let warnings = lines(review(&profile, "test", &block)).join("\n");
        assert!(warnings.contains(expected), "{expected}: {warnings}");
    }
}

#[test]
fn solo_profile_with_several_endpoints_gets_a_warning() {
    let warnings = reviewed("test", |profile| {
        profile.orderer.organizations[0]
            .endpoints
            .push("localhost:7060".to_owned());
    });
    assert!(warnings[0].contains("but 2 endpoints are listed"), "{warnings:?}");
}

#[test]
fn bft_rejects_ed25519_consenter() {
    for (ca, nodes) in [
        (KeyType::P256, KeyType::Ed25519),
        (KeyType::Ed25519, KeyType::P256),
    ] {
        let root = tempfile::tempdir().unwrap();
        let error = bft(root.path(), ca, nodes).profile().unwrap_err();
        assert!(
            matches!(&error, GenesisSpecError::Ed25519Consenter { address, .. } if address.host() == "o1.ord.test"),
            "{error}"
        );
    }
}

#[test]
fn block_file_is_replaced_atomically() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("new/genesis.block");
    let block = solo(root.path(), KeyType::Ed25519)
        .block(SystemTime::now())
        .unwrap();
    for _ in 0..2 {
        write_block(&path, &block).unwrap();
    }
    assert_eq!(Block::decode(&fs::read(&path).unwrap()[..]).unwrap(), block);
    assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    // The umask may clear more bits.
    assert_eq!(
        (mode(&path) & !0o640, mode(path.parent().unwrap()) & !0o750),
        (0, 0)
    );
}

#[test]
fn failed_write_leaves_no_files() {
    let root = tempfile::tempdir().unwrap();
    let folder = root.path().join("taken.block");
    fs::create_dir_all(folder.join("inside")).unwrap();
    assert!(write_block(&folder, &Block::default()).is_err());
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
}

#[test]
fn skipped_msp_files_produce_warnings() {
    let root = tempfile::tempdir().unwrap();
    let spec = solo(root.path(), KeyType::Ed25519);
    let read = spec.profile().unwrap();
    assert_eq!(read.warnings, Vec::<String>::new());
    fs::write(
        spec.application_orgs[0].msp_folder.join("cacerts/README"),
        "no certificate",
    )
    .unwrap();
    let warnings = spec.profile().unwrap().warnings;
    assert!(
        warnings.len() == 1 && warnings[0].contains("organisation Org1MSP") && warnings[0].contains("README")
    );
}

fn lines(review: Review) -> Vec<String> {
    [review.errors, review.warnings].concat()
}

/// Applies `change` to a valid profile and returns the errors and warnings.
fn reviewed(channel: &str, change: impl FnOnce(&mut Profile)) -> Vec<String> {
    let root = tempfile::tempdir().unwrap();
    let mut profile = solo(root.path(), KeyType::Ed25519).profile().unwrap().profile;
    change(&mut profile);
    let block = genesis_block(&profile, channel, [7; 24], SystemTime::now()).unwrap();
    let review = review(&profile, channel, &block);
    let is_fatal = |line: &String| line.contains("no orderer can join") || line.contains("is not valid: ");
    assert!(review.errors.iter().all(is_fatal), "{review:?}");
    assert!(!review.warnings.iter().any(is_fatal), "{review:?}");
    lines(review)
}

#[test]
fn valid_block_produces_no_warnings() {
    assert_eq!(reviewed("test", |_| ()), Vec::<String>::new());
}

#[test]
fn mistakes_that_prevent_joining_are_errors() {
    type Change = fn(&mut Profile);
    let cases: [(Change, &[&str]); 6] = [
        (
            |p| p.capabilities = Some(["V3_0".to_owned(), "V9_9".to_owned()].into()),
            &[
                "/Channel/Capabilities: V9_9 is not a known capability",
                "no orderer can join",
            ],
        ),
        (
            |p| p.orderer.organizations[0].endpoints.push("nowhere".to_owned()),
            &["/Channel/Orderer/OrdererMSP/Endpoints: \"nowhere\" should be HOST:PORT"],
        ),
        (
            |p| p.application.as_mut().unwrap().organizations[0].msp.config = vec![0xff].into(),
            &["/Channel/Application/Org1MSP/MSP: ", "no orderer can join"],
        ),
        (
            |p| {
                let application = p.application.as_mut().unwrap();
                let mut second = application.organizations[0].clone();
                second.anchor_peers = vec![protos::wire::protos::AnchorPeer {
                    host: "p".into(),
                    port: -1,
                }];
                application.organizations.push(second);
            },
            &[
                "duplicate organisation name",
                "AnchorPeers p: -1 is not a valid port",
            ],
        ),
        (
            |p| {
                p.orderer.consensus = Consensus::Etcdraft(etcdraft::ConfigMetadata {
                    consenters: vec![etcdraft::Consenter {
                        host: "o".into(),
                        port: 70_000,
                        client_tls_cert: vec![1].into(),
                        server_tls_cert: vec![2].into(),
                    }],
                    options: None,
                });
            },
            &[
                "70000 is not a valid port",
                "its client TLS certificate is not valid",
                "its server TLS certificate is not valid",
            ],
        ),
        (
            |p| {
                let member = |id| protos::wire::common::Consenter {
                    id,
                    host: "o".into(),
                    port: 1,
                    msp_id: "M".into(),
                    identity: vec![1].into(),
                    client_tls_cert: vec![1].into(),
                    server_tls_cert: vec![1].into(),
                };
                p.orderer.consensus = Consensus::Bft {
                    consenters: vec![member(3), member(0), member(3)],
                    options: Some(Box::default()),
                };
            },
            &[
                "no orderer can join the channel with this block: BFT option",
                "its identity is not valid",
            ],
        ),
    ];
    for (change, texts) in cases {
        let warnings = reviewed("test", change).join("\n");
        for text in texts {
            assert!(warnings.contains(text), "{text}: {warnings}");
        }
    }
    let warnings = reviewed("Bad_Channel", |_| ()).join("\n");
    assert!(
        warnings.contains("channel id: ") && warnings.contains("no orderer can join"),
        "{warnings}"
    );
}

#[test]
fn policy_naming_unknown_organisation_warns() {
    let warnings = reviewed("test", |profile| {
        let rule = configtx::policy_rule::parse_policy("Signature", "OR('OrdererMsp.admin')").unwrap();
        profile.orderer.policies.insert("Admins".to_owned(), rule);
    });
    assert_eq!(
        warnings,
        ["/Channel/Orderer/Admins: the policy references OrdererMsp, but no organisation has this MSP id"]
    );
}

#[test]
fn host_with_scheme_or_port_warns() {
    let root = tempfile::tempdir().unwrap();
    let org = solo(root.path(), KeyType::P256).orderer_orgs[0]
        .msp_folder
        .clone();
    let certificate = org.with_file_name("orderers/orderer.ord.test/tls/server.crt");
    let certificate = Bytes::from(std::fs::read(certificate).unwrap());
    let warnings = |host: &str| {
        let consenter = etcdraft::Consenter {
            host: host.to_owned(),
            port: 7050,
            client_tls_cert: certificate.clone(),
            server_tls_cert: certificate.clone(),
        };
        let peer = protos::wire::protos::AnchorPeer {
            host: host.to_owned(),
            port: 7051,
        };
        let reported = reviewed("test", |profile| {
            profile.orderer.consensus = Consensus::Etcdraft(etcdraft::ConfigMetadata {
                consenters: vec![consenter],
                options: None,
            });
            profile.application.as_mut().unwrap().organizations[0].anchor_peers = vec![peer];
        });
        let about_host = format!("{host:?} is not a valid host");
        reported.iter().filter(|line| line.contains(&about_host)).count()
    };
    for host in ["grpcs://o.example.com", "o.example.com:7050"] {
        assert_eq!(warnings(host), 2, "{host}");
    }
    for host in ["o.example.com", "127.0.0.1", "::1", "[::1]"] {
        assert_eq!(warnings(host), 0, "{host}");
    }
}

#[test]
fn consenter_with_unlisted_tls_ca_is_an_error() {
    let root = tempfile::tempdir().unwrap();
    let mut spec = solo(root.path(), KeyType::P256);
    let org = spec.orderer_orgs[0].msp_folder.parent().unwrap().to_owned();
    let certificate = org.join("orderers/orderer.ord.test/tls/server.crt");
    spec.consensus = ConsensusSpec::Etcdraft(vec![ConsenterSpec {
        address: "localhost:7050".parse().unwrap(),
        client_tls_certificate: certificate.clone(),
        server_tls_certificate: certificate,
    }]);
    let errors = || {
        let profile = spec.profile().unwrap().profile;
        let block = genesis_block(&profile, "test", [7; 24], SystemTime::now()).unwrap();
        let review = review(&profile, "test", &block);
        assert_eq!(review.warnings, Vec::<String>::new());
        review.errors
    };
    assert_eq!(errors(), Vec::<String>::new());
    fs::remove_dir_all(org.join("msp/tlscacerts")).unwrap();
    let reported = errors();
    assert!(
        reported.len() == 1
            && reported[0]
                .starts_with("no orderer can join the channel with this block: consenter localhost:7050: ")
            && reported[0].contains("unknown authority")
            && reported[0].contains("tlscacerts"),
        "{reported:?}"
    );
}

#[test]
fn invalid_msp_folder_error_names_organisation() {
    let root = tempfile::tempdir().unwrap();
    let mut spec = solo(root.path(), KeyType::Ed25519);
    spec.application_orgs[0].msp_folder = root.path().join("nowhere");
    let error = spec.block(SystemTime::now()).unwrap_err().to_string();
    assert!(error.contains("Org1MSP") && error.contains("nowhere"), "{error}");
}
