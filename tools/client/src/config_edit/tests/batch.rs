//! Batch limits.

use super::*;

#[test]
fn batch_limits_and_timeout_are_two_values() {
    let size = BatchChange {
        max_message_count: Some(20),
        ..BatchChange::default()
    };
    assert_eq!(
        delta_three(set_batch(config(), &size)),
        ["value /Channel/Orderer/BatchSize version 1"]
    );
    let timeout = BatchChange {
        timeout: Some(Duration::from_secs(1)),
        ..BatchChange::default()
    };
    let changed = set_batch(config(), &timeout).unwrap();
    assert_eq!(
        Bundle::new(bundle("raft-three").channel_id().clone(), changed.clone())
            .unwrap()
            .orderer()
            .batch_timeout,
        Duration::from_secs(1)
    );
    assert_eq!(
        delta_three(Ok(changed)),
        ["value /Channel/Orderer/BatchTimeout version 1"]
    );
}

#[test]
fn unchanged_batch_settings_produce_no_update() {
    let size = BatchChange {
        max_message_count: Some(10),
        timeout: Some(Duration::from_millis(500)),
        ..BatchChange::default()
    };
    no_change(set_batch(config(), &size));
    no_change(set_maintenance(config(), false));
    no_change(set_capabilities(
        config(),
        CapabilityGroup::Channel,
        &["V3_0".to_owned()].into(),
    ));
    let settings = MspFolder::read(&org_folder("org1"), "Org1MSP").unwrap().settings;
    no_change(set_msp(config(), "Org1", &settings));
}

#[test]
fn zero_batch_timeout_is_rejected() {
    let change = BatchChange {
        timeout: Some(Duration::ZERO),
        ..BatchChange::default()
    };
    let error = set_batch(config(), &change).unwrap_err();
    assert!(
        error.to_string().starts_with("/Channel/Orderer/BatchTimeout"),
        "{error}"
    );
}
