use std::path::Path;

use bytes::Bytes;
use configtx::bft;
use configtx::policy_rule::parse_policy;
use node_api::participation::keys::{self, KeyStatus};
use prost::Message as _;
use protos::wire::common::{Block, Config, ConfigUpdate};
use protos::wire::msp::{FabricMspConfig, MspConfig};
use sdk::connection::Address;
use sdk::msp_folder::signing_identity;

use super::*;
use crate::config_edit::EditError;
use crate::config_edit::batch::{BatchChange, set_batch};
use crate::config_edit::bft_consenter::{self, Enrolment, derive_block_validation, move_to_bft};
use crate::config_edit::consenter::{
    TlsCertificates, TlsChange, add_consenter, remove_consenter, replace_consenter,
};
use crate::config_edit::options::set_options;
use crate::config_edit::policy::set_policy;
use crate::config_edit::settings::{CapabilityGroup, set_capabilities};
use crate::config_update::UpdateEnvelope;

fn vector(path: &str) -> Bytes {
    let vectors = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors");
    std::fs::read(format!("{vectors}/{path}")).unwrap().into()
}

fn channel(name: &str) -> Bundle {
    Bundle::from_block(&Block::decode(vector(&format!("ecdsa/blocks/{name}.block"))).unwrap()).unwrap()
}

fn node_file(keys: &str, node: usize, file: &str) -> Bytes {
    let nodes = "crypto/ordererOrganizations/ord.vec.test/orderers";
    vector(&format!("{keys}/{nodes}/o{node}.ord.vec.test/{file}"))
}

fn tls(node: usize) -> TlsCertificates {
    let pem = node_file("ecdsa", node, "tls/server.crt");
    TlsCertificates {
        client: pem.clone(),
        server: pem,
    }
}

fn enrolment(node: usize) -> Enrolment {
    Enrolment {
        msp_id: "OrdererMSP".to_owned(),
        certificate: node_file(
            "ecdsa",
            node,
            &format!("msp/signcerts/o{node}.ord.vec.test-cert.pem"),
        ),
    }
}

/// Returns the address of `node`, numbered from 1. Uses the default port if the node is not a consenter.
fn at(config: &Bundle, node: usize) -> Address {
    let listed = entries(config).get(node - 1).map(address);
    let text = listed.unwrap_or_else(|| format!("o{node}.ord.vec.test:7050"));
    text.parse().unwrap()
}

fn running(config: &Bundle, nodes: &[usize]) -> RunningNodes {
    let text = |pem: &Bytes| String::from_utf8(pem.to_vec()).unwrap();
    let node = |node: &usize| {
        let server = text(&tls(*node).server);
        let keys = KeyStatus {
            server_in_use: Some(server.clone()),
            tls: Some(keys::TlsCertificates {
                client: server.clone(),
                server,
            }),
            msp_id: "OrdererMSP".to_owned(),
            enrolment: text(&enrolment(*node).certificate),
            ..KeyStatus::default()
        };
        RunningNode::from_keys(&at(config, *node).to_string(), keys)
    };
    RunningNodes(nodes.iter().map(node).collect())
}

fn edited(old: &Bundle, edit: impl FnOnce(Config) -> Result<Config, EditError>) -> Bundle {
    Bundle::new(old.channel_id().clone(), edit(old.config().clone()).unwrap()).unwrap()
}

fn with_identity(old: &Bundle, node: usize, identity: &Enrolment) -> Bundle {
    let address = at(old, node);
    edited(old, |config| {
        bft_consenter::replace(config, &address, &address, &TlsChange::default(), Some(identity))
    })
}

fn checked(old: &Bundle, new: &Bundle) -> Result<Vec<String>, UpdateError> {
    check_update(old, new, SystemTime::now())
}

#[test]
fn migration_with_swapped_identities_is_refused() {
    let old = channel("raft-three");
    let migrated = |order: [usize; 3]| {
        let given: Vec<_> = (1..)
            .zip(order)
            .map(|(node, of)| (at(&old, node), enrolment(of)))
            .collect();
        edited(&old, |config| move_to_bft(config, &given))
    };
    let nodes = running(&old, &[1, 2, 3]);
    assert!(nodes.check_update(&old, &migrated([1, 2, 3])).unwrap().is_empty());
    let swapped = nodes
        .check_update(&old, &migrated([2, 1, 3]))
        .unwrap_err()
        .to_string();
    let owner = format!("the enrolment certificate of the node at {}", at(&old, 2));
    assert!(swapped.ends_with(&owner), "{swapped}");
    assert!(nodes.check_update(&old, &migrated([1, 2, 4])).is_err());
}

#[test]
fn consenter_can_be_added_before_it_is_started() {
    let old = channel("bft-four");
    let add = |of| {
        edited(&old, |config| {
            bft_consenter::add(config, &at(&old, 5), &tls(5), &of)
        })
    };
    let (right, wrong) = (
        add(enrolment(5)),
        add(Enrolment {
            certificate: vector("ecdsa/crypto/extra/admin-ord/cert.pem"),
            ..enrolment(5)
        }),
    );
    assert!(checked(&old, &right).unwrap().is_empty());
    let (stopped, started) = (running(&old, &[1, 2, 3, 4]), running(&old, &[1, 2, 3, 4, 5]));
    assert!(stopped.check_update(&old, &right).unwrap().is_empty());
    assert!(started.check_update(&old, &right).unwrap().is_empty());
    assert!(matches!(
        started.check_update(&old, &wrong),
        Err(UpdateError::Mismatch(_))
    ));
}

#[test]
fn raft_consenter_needs_the_tls_keys_of_its_node() {
    let old = channel("raft-three");
    let nodes = running(&old, &[1, 2, 3, 4]);
    let other_client = TlsCertificates {
        client: tls(5).client,
        ..tls(4)
    };
    for (certificates, expected) in [(tls(5), "TLS server"), (other_client, "TLS client")] {
        let new = edited(&old, |config| add_consenter(config, &at(&old, 4), &certificates));
        let refused = nodes.check_update(&old, &new).unwrap_err().to_string();
        assert!(refused.contains(expected), "{refused}");
    }
}

#[test]
fn mistyped_port_of_a_second_consenter_is_refused() {
    let old = channel("raft-one");
    let add = |address: Address| edited(&old, |config| add_consenter(config, &address, &tls(2)));
    let (right, mistyped) = (add(at(&old, 2)), add("o2.ord.vec.test:705".parse().unwrap()));
    let nodes = running(&old, &[1, 2]);
    assert!(nodes.check_update(&old, &right).unwrap().is_empty());
    assert!(matches!(
        nodes.check_update(&old, &mistyped),
        Err(UpdateError::Address { .. })
    ));
    assert!(running(&old, &[1]).check_update(&old, &right).unwrap().is_empty());
}

#[test]
fn unreachable_address_is_refused_despite_an_admin_listener() {
    let old = channel("raft-one");
    let new = edited(&old, |config| add_consenter(config, &at(&old, 2), &tls(2)));
    let mut nodes = running(&old, &[1, 2]);
    nodes.0[1].unreachable = nodes.0[1].addresses.clone();
    assert!(matches!(
        nodes.check_update(&old, &new),
        Err(UpdateError::Address { .. })
    ));
    nodes.0[0].unreachable = nodes.0[0].addresses.clone();
    assert!(nodes.check_update(&old, &new).unwrap().is_empty());
}

#[test]
fn mistyped_new_address_warns_until_the_quorum_is_lost() {
    let old = channel("raft-three");
    let mistyped = "o2.ord.vec.test:705".parse().unwrap();
    let new = edited(&old, |config| {
        replace_consenter(config, &at(&old, 2), &mistyped, &TlsChange::default())
    });
    assert_eq!(
        running(&old, &[1, 2, 3]).check_update(&old, &new).unwrap().len(),
        1
    );
    assert!(matches!(
        running(&old, &[1, 2]).check_update(&old, &new),
        Err(UpdateError::Address { .. })
    ));
}

#[test]
fn raft_block_validation_must_accept_running_signers() {
    let old = channel("raft-three");
    let with_rule = |rule: &str| {
        let policy = parse_policy("Signature", rule).unwrap();
        let new = edited(&old, |config| set_policy(config, BLOCK_VALIDATION_PATH, policy));
        running(&old, &[1, 2, 3]).check_update(&old, &new)
    };
    assert!(with_rule("OR('OrdererMSP.member')").unwrap().is_empty());
    assert!(matches!(
        with_rule("OR('OrdererMSP.admin')"),
        Err(UpdateError::Signer { .. })
    ));
}

#[test]
fn old_tls_ca_can_be_removed_once_bft_nodes_renewed() {
    let base = channel("bft-four");
    let with_cas = |keys: &[&str]| {
        let ca = "crypto/ordererOrganizations/ord.vec.test/tlsca/tlsca.ord.vec.test-cert.pem";
        edited(&base, |mut config| {
            let orderer = config.channel_group.as_mut().unwrap().groups.get_mut(ORDERER);
            let org = orderer.unwrap().groups.get_mut("OrdererOrg").unwrap();
            let value = org.values.get_mut("MSP").unwrap();
            let mut msp = MspConfig::decode(value.value.clone()).unwrap();
            let mut settings = FabricMspConfig::decode(msp.config.clone()).unwrap();
            settings.tls_root_certs = keys.iter().map(|keys| vector(&format!("{keys}/{ca}"))).collect();
            msp.config = settings.encode_to_vec().into();
            value.value = msp.encode_to_vec().into();
            Ok(config)
        })
    };
    let (old, new) = (with_cas(&["ecdsa", "ed25519"]), with_cas(&["ed25519"]));
    checked(&old, &new).unwrap();
    let mut nodes = running(&old, &[1, 2, 3, 4]);
    for index in 0..4 {
        assert!(matches!(
            nodes.check_update(&old, &new),
            Err(UpdateError::Invalid(_))
        ));
        nodes.0[index].servers = vec![node_file("ed25519", index + 1, "tls/server.crt")];
    }
    assert!(nodes.check_update(&old, &new).unwrap().is_empty());
}

#[test]
fn capability_without_ed25519_locks_out_ed25519_admins() {
    let block = Block::decode(vector("ed25519/blocks/raft-three.block")).unwrap();
    // In the vectors, only users have Ed25519 keys.
    let users = parse_policy("Signature", "OR('Org1MSP.member')").unwrap();
    let old = edited(&Bundle::from_block(&block).unwrap(), |config| {
        set_policy(config, "/Channel/Admins", users)
    });
    let new = edited(&old, |config| {
        set_capabilities(config, CapabilityGroup::Channel, &["V2_0".to_owned()].into())
    });
    let signed_by = |user: &str| {
        let crypto = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/ed25519/crypto");
        let folder = format!("{crypto}/peerOrganizations/org1.vec.test/users/{user}@org1.vec.test/msp");
        let mut update = UpdateEnvelope::new(old.channel_id().clone(), &ConfigUpdate::default());
        update.sign(&signing_identity(Path::new(&folder), "Org1MSP").unwrap(), [0; 24]);
        update
    };
    assert!(signed_by("User1").locks_out_signers(&old, &new));
    assert!(!signed_by("Admin").locks_out_signers(&old, &new));
}

#[test]
fn key_rotation_warns_until_the_quorum_is_lost() {
    let old = channel("bft-four");
    let nodes = running(&old, &[1, 2, 3, 4]);
    let one = with_identity(&old, 1, &enrolment(5));
    assert_eq!(nodes.check_update(&old, &one).unwrap().len(), 1);
    let admin = Enrolment {
        certificate: vector("ecdsa/crypto/extra/admin-ord/cert.pem"),
        ..enrolment(2)
    };
    assert!(nodes.check_update(&one, &with_identity(&one, 2, &admin)).is_err());
    assert!(running(&old, &[1, 5]).check_update(&old, &one).is_err());
}

#[test]
fn signer_of_a_fetched_block_is_not_the_nodes_identity() {
    let new = channel("raft-three");
    let old = edited(&new, |mut config| {
        let groups = &mut config.channel_group.as_mut().unwrap().groups;
        let mut leaver = groups["Application"].groups["Org1"].clone();
        let orderers = &mut groups.get_mut("Orderer").unwrap().groups;
        let endpoints = orderers["OrdererOrg"].values["Endpoints"].clone();
        leaver.values.retain(|name, _| name == "MSP");
        leaver.values.insert("Endpoints".to_owned(), endpoints);
        orderers.insert("Org1".to_owned(), leaver);
        Ok(config)
    });
    let mut nodes = running(&old, &[1, 2, 3]);
    nodes.0[2].enrolment = Some(Enrolment {
        msp_id: "Org1MSP".to_owned(),
        certificate: vector("ecdsa/crypto/extra/admin-org1/cert.pem"),
    });
    assert!(matches!(
        nodes.check_update(&old, &new),
        Err(UpdateError::Signer { .. })
    ));
    nodes.0[2].keys = None;
    assert!(nodes.check_update(&old, &new).unwrap().is_empty());
    assert_eq!(nodes.possible_signers(&new), 3);
}

#[test]
fn raft_update_may_not_invalidate_running_signers() {
    let old = channel("raft-three");
    let admins = parse_policy("Signature", "OR('OrdererMSP.admin')").unwrap();
    let new = edited(&old, |config| {
        set_policy(config, "/Channel/Orderer/Writers", admins)
    });
    let nodes = running(&old, &[1, 2, 3]);
    assert!(are_affected(&old, &new));
    assert!(matches!(
        nodes.check_update(&old, &new),
        Err(UpdateError::Signer { .. })
    ));
    assert!(nodes.check_update(&new, &new).unwrap().is_empty());
}

#[test]
fn new_host_must_be_in_the_server_certificate() {
    let old = channel("raft-three");
    let elsewhere = "o9.ord.vec.test:7050".parse().unwrap();
    let new = edited(&old, |config| {
        replace_consenter(config, &at(&old, 1), &elsewhere, &TlsChange::default())
    });
    let refused = checked(&old, &new).unwrap_err().to_string();
    assert!(
        refused.contains("certificate is for o1.ord.vec.test"),
        "{refused}"
    );
}

#[test]
fn certificates_from_an_unknown_ca_are_refused() {
    for name in ["raft-three", "bft-four"] {
        let old = channel(name);
        let foreign = TlsChange {
            client: None,
            server: Some(node_file("ed25519", 1, "tls/server.crt")),
        };
        let first = at(&old, 1);
        let new = edited(&old, |config| replace_consenter(config, &first, &first, &foreign));
        assert!(
            matches!(checked(&old, &new), Err(UpdateError::Invalid(_))),
            "{name}"
        );
    }
}

#[test]
fn stale_block_validation_is_refused_until_derived() {
    let old = channel("bft-four");
    let stale = bft::block_validation_policy(&entries(&old));
    let new = edited(&old, |config| {
        set_policy(
            bft_consenter::remove(config, &at(&old, 4))?,
            BLOCK_VALIDATION_PATH,
            stale,
        )
    });
    assert!(matches!(checked(&old, &new), Err(UpdateError::BlockValidation)));
    checked(&old, &edited(&new, derive_block_validation)).unwrap();
}

#[test]
fn bft_setting_without_effect_gets_a_warning() {
    let old = channel("bft-four");
    let warnings = |name: &str| {
        let option = [(name.to_owned(), "17".to_owned())];
        checked(&old, &edited(&old, |config| set_options(config, &option))).unwrap()
    };
    assert!(warnings("RequestBatchMaxCount")[0].ends_with("set-batch --max-messages"));
    assert!(warnings("RequestPoolSize").is_empty());
}

#[test]
fn oversized_new_view_gets_a_warning_on_bft_only() {
    let warnings = |name: &str, mebibytes: u32| {
        let change = BatchChange {
            absolute_max_bytes: Some(mebibytes << 20),
            ..BatchChange::default()
        };
        let old = channel(name);
        checked(&old, &edited(&old, |config| set_batch(config, &change))).unwrap()
    };
    assert!(warnings("bft-four", 16).is_empty());
    assert!(warnings("bft-four", 17)[0].contains("about 102 MiB"));
    assert!(warnings("raft-three", 99).is_empty());
}

#[test]
fn replacement_reduces_the_tolerance_only_in_its_last_step() {
    let add = |old: &Bundle, node| edited(old, |config| add_consenter(config, &at(old, node), &tls(node)));
    let start = add(&channel("raft-three"), 4);
    let between = add(&start, 5);
    let end = edited(&between, |config| remove_consenter(config, &at(&between, 1)));
    assert_eq!(reduced_tolerance(&start, &between), None);
    assert_eq!(reduced_tolerance(&start, &end), None);
    let warning = reduced_tolerance(&between, &end).unwrap();
    assert!(
        warning.ends_with("1 of 4 consenters, down from 2 of 5"),
        "{warning}"
    );
}
