use std::time::{Duration, UNIX_EPOCH};

use protos::wire::common::{ConfigGroup, Orderers};
use protos::wire::msp::{FabricMspConfig, MspConfig};

use super::*;
use crate::policy_rule::parse_policy;
use crate::testing::channel;

/// Returns a time in 2027, when the CAs of the test vectors are valid and the `tls-expired` certificate has expired.
fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_hours(500_000)
}

fn file(path: &str) -> Bytes {
    let crypto = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/vectors/ecdsa/crypto");
    std::fs::read(format!("{crypto}/{path}")).unwrap().into()
}

fn with_orderer(config: &Bundle, change: impl FnOnce(&mut ConfigGroup)) -> Bundle {
    let mut edited = config.config().clone();
    let root = edited.channel_group.as_mut().unwrap();
    change(root.groups.get_mut("Orderer").unwrap());
    Bundle::new(config.channel_id().clone(), edited).unwrap()
}

fn with_entries(config: &Bundle, change: impl FnOnce(&mut Vec<Consenter>)) -> Bundle {
    let mut consenter_mapping = entries(config);
    change(&mut consenter_mapping);
    with_orderer(config, |orderer| {
        let value = orderer.values.get_mut("Orderers").unwrap();
        value.value = Orderers { consenter_mapping }.encode_to_vec().into();
    })
}

fn with_msp(config: &Bundle, change: impl FnOnce(&mut FabricMspConfig)) -> Bundle {
    with_orderer(config, |orderer| {
        let org = orderer.groups.get_mut("OrdererOrg").unwrap();
        let value = org.values.get_mut("MSP").unwrap();
        let mut msp = MspConfig::decode(value.value.clone()).unwrap();
        let mut settings = FabricMspConfig::decode(msp.config.clone()).unwrap();
        change(&mut settings);
        msp.config = settings.encode_to_vec().into();
        value.value = msp.encode_to_vec().into();
    })
}

/// Returns a copy of `config` in which only the first `count` consenters may sign blocks.
fn with_writers(config: &Bundle, count: usize) -> Bundle {
    let mut policy = bft::block_validation_policy(&entries(config)[..count]);
    let mut rule = protos::wire::common::SignaturePolicyEnvelope::decode(policy.value.clone()).unwrap();
    let top = rule.rule.as_mut().unwrap().r#type.as_mut().unwrap();
    let protos::wire::common::signature_policy::Type::NOutOf(top) = top else {
        panic!("not a threshold");
    };
    top.n = 1;
    policy.value = rule.encode_to_vec().into();
    with_orderer(config, |orderer| {
        orderer.policies.get_mut("Writers").unwrap().policy = Some(policy);
    })
}

fn refusal(old: &Bundle, new: &Bundle) -> String {
    check_update(old, new, now()).unwrap_err().to_string()
}

#[test]
fn valid_raft_and_bft_configs_have_no_faults() {
    for name in ["raft-three", "bft-four"] {
        assert_eq!(faults(&channel(name), now()), [], "{name}");
    }
}

#[test]
fn changed_entry_with_invalid_identity_is_rejected() {
    type Change = fn(&mut Vec<Consenter>);
    let cases: [(Change, &str); 8] = [
        (
            |all| all[1].msp_id = "OrdererOrg".into(),
            "the channel has OrdererMSP",
        ),
        (|all| all[1].msp_id = "Org1MSP".into(), "not match any orderer"),
        (
            |all| all[1].identity = Bytes::new(),
            "enrolment certificate is not valid",
        ),
        (
            |all| all[1].identity = all[1].server_tls_cert.clone(),
            "enrolment certificate is not valid",
        ),
        (
            |all| all[1].identity = all[3].identity.clone(),
            "has the same enrolment key",
        ),
        (
            |all| all[1].server_tls_cert = all[1].identity.clone(),
            "TLS server certificate",
        ),
        (
            |all| all[1].client_tls_cert = all[1].identity.clone(),
            "TLS client certificate",
        ),
        (
            |all| all[1].server_tls_cert = file("extra/tls-expired/cert.pem"),
            "has expired",
        ),
    ];
    let old = channel("bft-four");
    for (change, expected) in cases {
        let refused = refusal(&old, &with_entries(&old, change));
        assert!(refused.starts_with("consenter o2.ord.vec.test:"), "{refused}");
        assert!(refused.contains(expected), "{refused}");
    }
}

#[test]
fn existing_fault_does_not_block_other_updates() {
    let old = with_entries(&channel("bft-four"), |all| {
        all[0].msp_id = "OrdererOrg".into();
        all[1].server_tls_cert = file("extra/tls-expired/cert.pem");
    });
    let moved = with_entries(&old, |all| {
        all[0].port += 1;
        all[1].port += 1;
    });
    for new in [&old, &moved, &channel("bft-four")] {
        assert_eq!(check_update(&old, new, now()), Ok(Vec::new()));
    }
}

#[test]
fn unchanged_entry_may_become_invalid_while_quorum_remains() {
    let old = channel("bft-four");
    let caused = check_update(&old, &with_writers(&old, 3), now()).unwrap();
    assert_eq!(caused.iter().map(|fault| fault.entry.id).collect::<Vec<_>>(), [4]);
    let refused = refusal(&old, &with_writers(&old, 2));
    assert!(refused.starts_with("only 2 consenters would be valid, but a quorum requires 3"));
}

#[test]
fn removal_that_leaves_no_valid_quorum_is_rejected() {
    let old = with_writers(&channel("bft-four"), 3);
    let new = with_entries(&old, |all| drop(all.drain(..2)));
    assert!(refusal(&old, &new).starts_with("only 1 consenters would be valid"));
}

#[test]
fn writers_policy_that_excludes_all_consenters_is_rejected() {
    let old = channel("bft-four");
    let new = with_orderer(&old, |orderer| {
        let admins = parse_policy("Signature", "OR('OrdererMSP.admin')").unwrap();
        orderer.policies.get_mut("Writers").unwrap().policy = Some(admins);
    });
    assert!(refusal(&old, &new).contains("is not authorised to sign blocks"));
}

#[test]
fn removed_tls_ca_is_reported_for_unchanged_entries() {
    for name in ["raft-three", "bft-four"] {
        let old = channel(name);
        let new = with_msp(&old, |msp| msp.tls_root_certs.clear());
        let caused = check_update(&old, &new, now()).unwrap();
        assert_eq!(count_valid(&new, &caused), 0, "{name}");
    }
}

#[test]
fn removing_the_organisation_of_the_consenters_is_rejected() {
    let old = channel("bft-four");
    let new = with_orderer(&old, |orderer| orderer.groups.clear());
    assert!(refusal(&old, &new).contains("not match any orderer organisation"));
}

#[test]
fn shared_key_counts_only_when_the_update_introduces_it() {
    let valid = channel("bft-four");
    let shared = with_entries(&valid, |all| all[1].identity = all[0].identity.clone());
    let third = with_entries(&shared, |all| all[2].identity = all[0].identity.clone());
    assert!(new_shared_key(&valid, &shared).is_some());
    assert_eq!(new_shared_key(&shared, &shared), None);
    assert_eq!(new_shared_key(&shared, &third).unwrap().entry.id, 3);
    assert_eq!(count_valid(&third, &identity_faults(&third)), 2);
}
