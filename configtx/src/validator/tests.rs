use identity::testing::{Issuer, Spec, p256};
use prost::Message;
use protos::wire::common::policy::PolicyType;
use protos::wire::common::{ConfigGroup, ConfigPolicy, ConfigUpdate, ImplicitMetaPolicy, Policy};
use protos::wire::msp::{FabricMspConfig, MspConfig};
use protos::wire::orderer::BatchSize;

use super::*;
use crate::testing::{
    channel, config_block, orderer_admin, root, signed, untouched, with_value, written_orderer,
};

fn batch_size() -> BatchSize {
    BatchSize {
        max_message_count: 20,
        absolute_max_bytes: 131_072,
        preferred_max_bytes: 32_768,
    }
}

fn propose(current: &Bundle, update: &ConfigUpdate) -> Result<Proposal, ProposeError> {
    propose_config_update(current, signed(update, &[&orderer_admin()]))
}

/// Applies `change` to the config that results from `update`, and validates a block with that config.
fn commit(
    current: &Bundle,
    update: &ConfigUpdate,
    change: impl FnOnce(&mut Config),
) -> Result<Bundle, String> {
    let data = signed(update, &[&orderer_admin()]);
    let mut config = Update::read(data.clone()).unwrap().apply(current).unwrap().config;
    change(&mut config);
    let block = config_block("raft-three", &config, data);
    validate(current, &block).map_err(|error| error.to_string())
}

/// An update that rewrites the orderer group with `change` applied. Unchanged members are in both sets.
fn with_orderer_group(current: &Bundle, change: impl FnOnce(&mut ConfigGroup)) -> ConfigUpdate {
    let mut update = untouched(current);
    let orderer = root(current).groups["Orderer"].clone();
    let read = update.read_set.as_mut().unwrap();
    read.groups.insert("Orderer".to_owned(), orderer.clone());
    let written = written_orderer(&mut update);
    *written = orderer;
    written.version += 1;
    change(written);
    update
}

#[test]
fn accepted_proposal_commits() {
    let current = channel("raft-three");
    let update = with_value(&current, "BatchSize", &batch_size());
    let proposed = propose(&current, &update).unwrap().bundle;
    let committed = commit(&current, &update, |_| {}).unwrap();
    assert_eq!(committed.config(), proposed.config());
    assert_eq!(committed.sequence(), ConfigSeq(1));
    assert_eq!(committed.orderer().batch_size.max_message_count, 20);
}

#[test]
fn config_that_contradicts_its_update_fails_commit() {
    let current = channel("raft-three");
    let update = with_value(&current, "BatchSize", &batch_size());
    let error = commit(&current, &update, |config| config.sequence = 2).unwrap_err();
    assert_eq!(error, "config has sequence 2, expected 1");
    let error = commit(&current, &update, |config| {
        let root = config.channel_group.as_mut().unwrap();
        let orderer = root.groups.get_mut("Orderer").unwrap();
        orderer.values.get_mut("BatchSize").unwrap().version = 7;
        orderer.values.remove("BatchTimeout");
    });
    assert_eq!(
        error.unwrap_err(),
        "config does not match the result of its last update in group /Channel/Orderer, value /Channel/Orderer/BatchSize, \
         value /Channel/Orderer/BatchTimeout"
    );
}

#[test]
fn wrong_channel_or_missing_update_fails_commit() {
    let current = channel("raft-three");
    let update = with_value(&current, "BatchSize", &batch_size());
    let data = signed(&update, &[&orderer_admin()]);
    let config = Update::read(data.clone())
        .unwrap()
        .apply(&current)
        .unwrap()
        .config;
    let error = validate(&current, &config_block("raft-one", &config, data)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "config block is for channel raft-one, but this is channel raft-three"
    );
    let error = validate(&current, &config_block("raft-three", &config, Bytes::new())).unwrap_err();
    assert!(matches!(error, CommitError::Update(UpdateError::Channel { .. })));
    assert!(matches!(
        validate(&current, &Block::default()),
        Err(CommitError::Block(_))
    ));
}

#[test]
fn lost_element_fails_intake_but_commits() {
    let current = channel("raft-three");
    let mut update = untouched(&current);
    let policy = ConfigPolicy {
        mod_policy: "Admins".to_owned(),
        ..ConfigPolicy::default()
    };
    written_orderer(&mut update)
        .policies
        .insert("Orphan".to_owned(), policy);
    assert_eq!(
        propose(&current, &update).unwrap_err().to_string(),
        "policy /Channel/Orderer/Orphan would be lost: the write set adds it to a group whose version is not \
         incremented"
    );
    assert!(commit(&current, &update, |_| {}).is_ok());
}

#[test]
fn unknown_policy_rule_fails_intake_but_commits() {
    let current = channel("raft-three");
    let update = with_orderer_group(&current, |orderer| {
        let rule = ImplicitMetaPolicy {
            sub_policy: "Admins".to_owned(),
            rule: 9,
        };
        let policy = ConfigPolicy {
            policy: Some(Policy {
                r#type: PolicyType::ImplicitMeta as i32,
                value: rule.encode_to_vec().into(),
            }),
            mod_policy: "Admins".to_owned(),
            ..ConfigPolicy::default()
        };
        orderer.policies.insert("Odd".to_owned(), policy);
    });
    assert_eq!(
        propose(&current, &update).unwrap_err().to_string(),
        "policy /Channel/Orderer/Odd has a rule other than ANY, ALL or MAJORITY"
    );
    assert!(commit(&current, &update, |_| {}).is_ok());
}

#[test]
fn removing_block_validation_fails_intake_but_commits() {
    let current = channel("raft-three");
    let update = with_orderer_group(&current, |orderer| {
        orderer.policies.remove("BlockValidation");
    });
    let error = propose(&current, &update).unwrap_err().to_string();
    assert!(
        error.contains("no policy /Channel/Orderer/BlockValidation"),
        "{error}"
    );
    assert!(commit(&current, &update, |_| {}).is_ok());
}

/// Returns an update that adds a root certificate with a negative serial number to the orderer organisation.
fn with_odd_root(current: &Bundle) -> ConfigUpdate {
    let spec = Spec {
        raw_serial: Some(&[0x80, 1]),
        ..Spec::ca("odd")
    };
    let odd = Issuer::root(&spec, p256());
    with_orderer_group(current, |orderer| {
        let organisation = orderer.groups.values_mut().next().unwrap();
        let value = organisation.values.get_mut("MSP").unwrap();
        let mut msp = MspConfig::decode(value.value.clone()).unwrap();
        let mut settings = FabricMspConfig::decode(msp.config).unwrap();
        settings.root_certs.push(odd.pem());
        msp.config = settings.encode_to_vec().into();
        value.value = msp.encode_to_vec().into();
        value.version += 1;
    })
}

#[test]
fn only_new_unreadable_certificates_fail_intake() {
    let current = channel("raft-three");
    let update = with_odd_root(&current);
    let error_text = propose(&current, &update).unwrap_err().to_string();
    let expected = "root_certs[1] (CN=odd) of /Channel/Orderer/OrdererOrg: Fabric cannot parse the \
                    certificate: its serial number is negative; have the CA issue it again";
    assert!(error_text.ends_with(expected), "{error_text}");
    let committed = commit(&current, &update, |_| {}).unwrap();
    let next = with_value(&committed, "BatchSize", &batch_size());
    assert!(propose(&committed, &next).is_ok());
}

#[test]
fn unsupported_capabilities_fail_intake_and_commit() {
    let current = channel("raft-three");
    let mut update = with_value(&current, "Capabilities", &BatchSize::default());
    let value = written_orderer(&mut update)
        .values
        .get_mut("Capabilities")
        .unwrap();
    value.value = crate::capability::encode_capabilities(["V9_9"]);
    let text = "Orderer capabilities V9_9 are required but not supported";
    assert_eq!(propose(&current, &update).unwrap_err().to_string(), text);
    assert_eq!(commit(&current, &update, |_| {}).unwrap_err(), text);
}

#[test]
fn unknown_field_fails_intake() {
    let current = channel("raft-three");
    let update = with_value(&current, "BatchSize", &batch_size());
    // Append a second write set that has only the integer field 99. Decoders merge the two.
    let strange = [&update.encode_to_vec()[..], &[0x1a, 3, 0x98, 0x06, 1]].concat();
    let data = crate::testing::signed_bytes(&strange, &[&orderer_admin()]);
    let error = propose_config_update(&current, data.clone()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot compute the new config: field 99 in config update/write_set is not recognised by this node"
    );
    let config = Update::read(data.clone())
        .unwrap()
        .apply(&current)
        .unwrap()
        .config;
    assert!(validate(&current, &config_block("raft-three", &config, data)).is_ok());
}
