//! Large updates are authorised before they are decoded, and get the same result as small ones.

use super::*;
use crate::validator::{CommitError, IntakeRefusal, ProposeError, propose_config_update, validate};
use crate::{limits, testing};

/// Adds more policies to the orderer group than intake accepts.
fn with_policies(current: &Bundle, raises_version: bool) -> ConfigUpdate {
    let orderer = root(current).groups["Orderer"].clone();
    let mut update = untouched(current);
    let read = update.read_set.as_mut().unwrap();
    read.groups.insert("Orderer".to_owned(), orderer.clone());
    let written = written_orderer(&mut update);
    *written = orderer;
    written.version += u64::from(raises_version);
    let policy = ConfigPolicy {
        version: 0,
        ..written.policies["Admins"].clone()
    };
    let added = (0..limits::UPDATE_ELEMENTS_MAX / 6).map(|n| (format!("P{n}"), policy.clone()));
    written.policies.extend(added);
    assert!(limits::check_update(&update.encode_to_vec()).is_err());
    update
}

#[test]
fn authorised_update_above_intake_limits_is_proposed_and_committed() {
    let current = channel("raft-three");
    let data = signed(&with_policies(&current, true), &[&orderer_admin()]);
    let config = apply(&current, data.clone()).unwrap().config;
    let proposed = propose_config_update(&current, data.clone()).unwrap();
    assert!(*proposed.bundle.config() == config);
    let block = testing::config_block(current.channel_id().as_str(), &config, data);
    assert!(*validate(&current, &block).unwrap().config() == config);
}

#[test]
fn unauthorised_large_update_gets_the_same_error() {
    let current = channel("raft-three");
    let data = signed(&with_policies(&current, true), &[&org1_admin()]);
    let error = Update::read_and_apply(data.clone(), &current).err().unwrap();
    assert!(matches!(error, UpdateError::Denied(_)), "{error}");
    assert_eq!(Some(error), apply(&current, data).err());
}

#[test]
fn large_update_of_lost_elements_is_refused_but_commits() {
    let current = channel("raft-three");
    let data = signed(&with_policies(&current, false), &[]);
    let error = propose_config_update(&current, data.clone()).err().unwrap();
    assert!(
        matches!(error, ProposeError::Refused(IntakeRefusal::Lost { .. })),
        "{error}"
    );
    let config = apply(&current, data.clone()).unwrap().config;
    let block = testing::config_block(current.channel_id().as_str(), &config, data);
    assert!(*validate(&current, &block).unwrap().config() == config);
}

#[test]
fn outline_merges_repeated_fields_like_the_decoder() {
    let current = channel("raft-three");
    let parts = [
        with_value(&current, "BatchSize", &batch_size()),
        untouched(&current),
    ];
    for [first, second] in [[0, 1], [1, 0]] {
        let encoded = Bytes::from([parts[first].encode_to_vec(), parts[second].encode_to_vec()].concat());
        let outline = outline::update(&encoded, &root(&current)).unwrap();
        assert_eq!(outline.message, ConfigUpdate::decode(encoded).unwrap());
        assert_eq!(outline.skipped, None);
    }
}

#[test]
fn large_update_with_invalid_lost_element_does_not_commit() {
    let current = channel("raft-three");
    let mut update = with_policies(&current, false);
    let config = apply(&current, signed(&update, &[])).unwrap().config;
    let lost = written_orderer(&mut update).policies.get_mut("P0").unwrap();
    lost.version = 7;
    let block = testing::config_block(current.channel_id().as_str(), &config, signed(&update, &[]));
    assert!(matches!(
        validate(&current, &block),
        Err(CommitError::Update(UpdateError::NewVersion { found: 7, .. }))
    ));
}

#[test]
fn mistyped_map_entry_is_outlined_but_refused_at_intake() {
    let current = channel("raft-three");
    // A write set with the empty group "Orderer", whose key has the wire type of a varint.
    let encoded = Bytes::from_static(b"\x1a\x0b\x10\x09\x0a\x07Orderer");
    let outline = outline::update(&encoded, &root(&current)).unwrap();
    assert_eq!(outline.message, decode::<ConfigUpdate>(encoded.clone()).unwrap());
    let error = limits::check_update(&encoded).unwrap_err();
    assert_eq!(error.unit, "map entries with an invalid wire type");
}
