use bytes::Bytes;
use configtx::Bundle;
use configtx::policy_rule::parse_policy;
use prost::Message as _;
use protos::wire::common::msp_principal::Classification;
use protos::wire::common::{Block, Config, ConfigGroup, MspPrincipal, OrganizationUnit, Policy};
use protos::wire::msp::{FabricMspConfig, KeyInfo, MspConfig, SigningIdentityInfo};

use super::tree::Tree;
use super::*;
use crate::config_edit::batch::{BatchChange, set_batch};
use crate::config_edit::msp::revoke;
use crate::config_edit::organisation::{Part, remove_organisation};
use crate::config_edit::policy::{set_acl, set_policy};
use crate::config_edit::settings::set_maintenance;
use crate::msp_folder::MspFolder;

fn vector(path: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/vectors/ecdsa")
        .join(path)
}

fn config(channel: &str) -> Config {
    let bytes = std::fs::read(vector(&format!("blocks/{channel}.block"))).unwrap();
    Bundle::from_block(&Block::decode(&bytes[..]).unwrap())
        .unwrap()
        .config()
        .clone()
}

fn group(config: Config) -> ConfigGroup {
    config.channel_group.unwrap()
}

fn shown(edited: Config) -> String {
    let changes = changes(&group(config("raft-three")), &group(edited));
    Tree {
        changes: &changes,
        versions: false,
        colours: false,
    }
    .to_string()
}

#[test]
fn tree_shows_old_and_new_values_in_place() {
    let edited = set_batch(
        config("raft-three"),
        &BatchChange {
            max_message_count: Some(20),
            absolute_max_bytes: Some(10 << 20),
            ..BatchChange::default()
        },
    );
    let edited = set_maintenance(edited.unwrap(), true).unwrap();
    let edited = set_acl(edited, "peer/Propose", Some("/Channel/Application/Readers")).unwrap();
    assert_eq!(
        shown(edited),
        "\
/Channel
  Application
    ~ ACLs
        + peer/Propose: /Channel/Application/Readers
  Orderer
    ~ BatchSize
        max_message_count: 10 -> 20
        absolute_max_bytes: 131072 (128 KiB) -> 10485760 (10 MiB)
    ~ ConsensusType
        state: normal -> maintenance
"
    );
}

#[test]
fn policies_are_shown_as_rules() {
    let rule = parse_policy(
        "Signature",
        "OutOf(2, 'Org1MSP.admin', AND('Org2MSP.peer', 'Org2MSP.client'))",
    )
    .unwrap();
    let edited = set_policy(config("raft-three"), "/Channel/Application/Admins", rule).unwrap();
    assert_eq!(
        shown(edited),
        "\
/Channel
  Application
    ~ policy Admins
        rule: MAJORITY Admins -> AND(AND('Org2MSP.peer', 'Org2MSP.client'), 'Org1MSP.admin')
"
        .replace(
            "AND(AND('Org2MSP.peer', 'Org2MSP.client'), 'Org1MSP.admin')",
            "AND('Org1MSP.admin', AND('Org2MSP.peer', 'Org2MSP.client'))"
        )
    );
}

#[test]
fn rules_round_trip_through_text() {
    for (kind, rule) in [
        ("ImplicitMeta", "ANY Readers"),
        ("ImplicitMeta", "ALL Admins"),
        ("ImplicitMeta", "MAJORITY Endorsement"),
        ("Signature", "OR('A.member')"),
        ("Signature", "AND('A.admin', 'B.client')"),
        ("Signature", "OutOf(2, 'A.peer', 'B.orderer', 'C.peer')"),
        (
            "Signature",
            "OR('A.admin', AND('B.peer', OutOf(2, 'C.peer', 'D.peer', 'E.peer')))",
        ),
    ] {
        let policy = parse_policy(kind, rule).unwrap();
        assert_eq!(policy_text::policy(&policy), rule);
    }
}

#[test]
fn name_in_a_principal_cannot_imitate_other_principals() {
    let unit = OrganizationUnit {
        msp_identifier: "X".to_owned(),
        organizational_unit_identifier: "a of X, certifiers 00>, 'B.admin', <unit b".to_owned(),
        ..OrganizationUnit::default()
    };
    let text = policy_text::principal(&MspPrincipal {
        principal_classification: Classification::OrganizationUnit as i32,
        principal: unit.encode_to_vec().into(),
    });
    assert_eq!(text.matches(['\'', '<', '>']).collect::<String>(), "<>", "{text}");
}

#[test]
fn principal_with_a_mistyped_field_is_shown_as_nodes_read_it() {
    let role = [&b"\x0a\x01X"[..], b"\x08\x00"].concat();
    let text = policy_text::principal(&MspPrincipal {
        principal_classification: Classification::Role as i32,
        principal: role.into(),
    });
    assert_eq!(text, "'X.member'");
}

#[test]
fn channel_creation_policy_is_shown_as_a_rule() {
    let rule = "OR('X.member')";
    let value = parse_policy("Signature", rule).unwrap().encode_to_vec().into();
    let facts = facts::value("/Channel/Consortiums/Trade/ChannelCreationPolicy", &value);
    assert_eq!(facts[0].text, rule);
}

#[test]
fn undecodable_policy_is_described() {
    let text = policy_text::policy(&Policy {
        r#type: 1,
        value: Bytes::from_static(b"\xff\xff"),
    });
    assert!(text.starts_with("policy of type 1, 2 bytes, SHA-256 "), "{text}");
}

#[test]
fn removed_group_is_listed_with_its_content() {
    let text = shown(remove_organisation(config("raft-three"), Part::Application, "Org2").unwrap());
    for line in [
        "    - group Org2\n",
        "      - MSP\n",
        "          - MSP id: Org2MSP\n",
        "      - policy Admins\n          - rule: OR('Org2MSP.admin')\n",
    ] {
        assert!(text.contains(line), "no {line:?} in\n{text}");
    }
    assert!(!text.contains("Org1"), "{text}");
}

#[test]
fn revocation_list_is_shown_once_for_all_groups() {
    let list = MspFolder::read(&vector("crypto/extra/org1-msp-crl"), "Org1MSP").unwrap();
    let mut old = config("raft-three");
    let application = old
        .channel_group
        .as_mut()
        .unwrap()
        .groups
        .get_mut("Application")
        .unwrap();
    application
        .groups
        .insert("Twin".into(), application.groups["Org1"].clone());
    let new = revoke(old.clone(), "Org1", &list.settings.revocation_list[0]).unwrap();
    let changes = changes(&group(old), &group(new));
    assert_eq!(changes[0].details, changes[1].details);
    let text = Tree {
        changes: &changes,
        versions: false,
        colours: false,
    }
    .to_string();
    assert_eq!(text.matches("revokes 1: ").count(), 1, "{text}");
    assert!(
        text.contains("the same changes as in /Channel/Application/Org1/MSP"),
        "{text}"
    );
}

#[test]
fn certificates_and_crls_show_subject_serial_and_date() {
    let list = MspFolder::read(&vector("crypto/extra/org1-msp-crl"), "Org1MSP").unwrap();
    let list = list.settings.revocation_list[0].clone();
    let text = shown(revoke(config("raft-three"), "Org1", &list).unwrap());
    assert!(
        text.contains("+ revocation list by C=US, ST=California, L=San Francisco"),
        "{text}"
    );
    assert!(text.contains("revokes 1: "), "{text}");
    let facts = facts::value(
        "/Channel/Application/Org1/MSP",
        &group(config("raft-three")).groups["Application"].groups["Org1"].values["MSP"].value,
    );
    let labels: Vec<_> = facts.iter().map(|fact| fact.label.as_str()).collect();
    let root = labels.iter().find(|label| label.starts_with("root CA ")).unwrap();
    assert!(
        root.contains("CN=ca.org1.vec.test")
            && root.contains(", serial ")
            && root.contains(", expires 2036-"),
        "{root}"
    );
}

#[test]
fn every_value_of_every_channel_can_be_described() {
    for channel in [
        "raft-one",
        "raft-three",
        "bft-four",
        "raft-one-v2",
        "raft-one-crl",
    ] {
        let all = changes(&ConfigGroup::default(), &group(config(channel)));
        for change in &all {
            for detail in &change.details {
                assert_ne!(detail.name, "content", "{channel} {}", change.key);
                assert_ne!(detail.name, facts::UNKNOWN_FIELDS, "{channel} {}", change.key);
            }
        }
    }
}

#[test]
fn change_of_encoding_alone_is_reported() {
    let mut edited = config("raft-three");
    let root = edited.channel_group.as_mut().unwrap();
    let value = root
        .groups
        .get_mut("Orderer")
        .unwrap()
        .values
        .get_mut("BatchTimeout")
        .unwrap();
    // Append an unknown field.
    value.value = [&value.value[..], &[0xf8, 0x01, 0x01]].concat().into();
    let text = shown(edited);
    assert!(
        text.contains("~ BatchTimeout\n        order or encoding:\n"),
        "{text}"
    );
}

#[test]
fn versions_are_shown_on_request() {
    let (old, mut new) = (group(config("raft-three")), group(config("raft-three")));
    new.groups.get_mut("Application").unwrap().version = 1;
    let changes = changes(&old, &new);
    let tree = |versions| Tree {
        changes: &changes,
        versions,
        colours: false,
    };
    assert_eq!(
        tree(true).to_string(),
        "/Channel\n  ~ group Application (version 0 -> 1)\n"
    );
    assert_eq!(tree(false).to_string(), "");
}

#[test]
fn control_characters_are_removed_from_output() {
    let mut edited = config("raft-three");
    let root = edited.channel_group.as_mut().unwrap();
    root.mod_policy = "Admins\u{1b}[2J".to_owned();
    let text = shown(edited);
    assert!(
        !text.contains('\u{1b}') && text.contains("mod_policy: Admins -> Admins\u{fffd}[2J"),
        "{text}"
    );
}

/// Describes `change` and `appended` bytes together with another change to the same MSP, which must not hide them.
fn shown_msp(change: impl FnOnce(&mut FabricMspConfig), appended: &[u8]) -> String {
    let mut edited = config("raft-three");
    let application = edited
        .channel_group
        .as_mut()
        .unwrap()
        .groups
        .get_mut("Application")
        .unwrap();
    let value = application
        .groups
        .get_mut("Org1")
        .unwrap()
        .values
        .get_mut("MSP")
        .unwrap();
    let mut msp = MspConfig::decode(value.value.clone()).unwrap();
    let mut settings = FabricMspConfig::decode(msp.config).unwrap();
    settings.tls_root_certs.clear();
    change(&mut settings);
    msp.config = [&settings.encode_to_vec(), appended].concat().into();
    value.value = msp.encode_to_vec().into();
    shown(edited)
}

#[test]
fn private_keys_are_reported_but_not_shown() {
    let key = pem::encode(&pem::Pem::new("PRIVATE KEY", "secret"));
    let change = |msp: &mut FabricMspConfig| {
        msp.signing_identity = Some(SigningIdentityInfo {
            public_signer: key.clone().into(),
            private_signer: Some(KeyInfo {
                key_identifier: "secret".to_owned(),
                key_material: key.clone().into(),
            }),
        });
        msp.root_certs[0] = [&msp.root_certs[0], key.as_bytes()].concat().into();
    };
    let text = shown_msp(change, &[]);
    for expected in [
        "+ signing_identity: ",
        "with a private key",
        "contains CERTIFICATE, PRIVATE KEY",
    ] {
        assert!(text.contains(expected), "{text}");
    }
    assert!(
        !text.contains("secret") && !text.contains(key.lines().nth(1).unwrap()),
        "{text}"
    );
}

#[test]
fn one_change_to_a_value_hides_no_other() {
    let same_name_and_serial = |msp: &mut FabricMspConfig| {
        let mut der = pem::parse(&msp.root_certs[0]).unwrap().into_contents();
        *der.last_mut().unwrap() ^= 1;
        msp.root_certs[0] = pem::encode(&pem::Pem::new("CERTIFICATE", der)).into();
    };
    let repeated = |msp: &mut FabricMspConfig| msp.root_certs.push(msp.root_certs[0].clone());
    let disabled = |msp: &mut FabricMspConfig| msp.fabric_node_ous.as_mut().unwrap().enable = false;
    for (text, expected) in [
        (shown_msp(same_name_and_serial, &[]), "+ root CA "),
        (shown_msp(repeated, &[]), "(entry 2)"),
        (shown_msp(disabled, &[]), "+ disabled role peer"),
        (
            shown_msp(|_| (), &[0xf8, 0x01, 0x01]),
            "+ unknown or redundant fields",
        ),
    ] {
        assert!(text.contains(expected), "no {expected:?} in\n{text}");
    }
}

#[test]
fn unusual_mod_policy_of_new_element_is_shown() {
    let mut edited = config("raft-three");
    let root = edited.channel_group.as_mut().unwrap();
    let mut added = root.policies["Admins"].clone();
    added.mod_policy = "Readers".to_owned();
    root.policies.insert("Added".to_owned(), added);
    assert!(shown(edited).contains("+ mod_policy: Readers"));
}

#[test]
fn large_principal_is_written_once_however_often_it_is_used() {
    use protos::wire::common::signature_policy::Type;
    use protos::wire::common::{SignaturePolicyEnvelope, msp_role::MspRoleType};

    let mut policy = configtx::genesis::any_of_roles(&"a".repeat(100_000), &[MspRoleType::Admin]);
    let mut envelope = SignaturePolicyEnvelope::decode(policy.value).unwrap();
    let Some(Type::NOutOf(gate)) = &mut envelope.rule.as_mut().unwrap().r#type else {
        panic!("expected a gate");
    };
    gate.rules = vec![gate.rules[0].clone(); 1000];
    policy.value = envelope.encode_to_vec().into();
    let text = policy_text::policy(&policy);
    assert!(text.starts_with("OR(#0, #0") && text.ends_with("a.admin'") && text.len() < 200_000);
}

#[test]
fn numbered_label_does_not_hide_an_entry() {
    let addresses = ["a", "a", "a (entry 2)"].map(str::to_owned).to_vec();
    let value = protos::wire::common::OrdererAddresses { addresses }.encode_to_vec();
    let labels = facts::value("Endpoints", &value.into())
        .into_iter()
        .map(|fact| fact.label);
    assert_eq!(labels.collect::<BTreeSet<_>>().len(), 3);
}
