use std::time::{Duration, UNIX_EPOCH};

use configtx::Bundle;
use prost::Message;
use protos::ConsenterId;
use protos::wire::common::Block;
use protos::wire::etcdraft::{ConfigMetadata, Consenter};
use protos::wire::orderer::ConsensusType;

use super::*;
use crate::consenter::Members;
use crate::testing::vector;

/// A time in 2027, when the test vectors' CAs are valid and their `tls-expired` certificate is not.
const NOW: Duration = Duration::from_hours(500_000);

fn raft_three() -> Bundle {
    Bundle::from_block(&Block::decode(vector("blocks/raft-three.block")).unwrap()).unwrap()
}

/// Returns the config produced by applying `change` to the consensus type.
fn with_type(bundle: &Bundle, change: impl FnOnce(&mut ConsensusType)) -> Bundle {
    let mut config = bundle.config().clone();
    let root = config.channel_group.as_mut().unwrap();
    let orderer = root.groups.get_mut("Orderer").unwrap();
    let value = orderer.values.get_mut("ConsensusType").unwrap();
    let mut decoded = ConsensusType::decode(value.value.clone()).unwrap();
    change(&mut decoded);
    value.value = decoded.encode_to_vec().into();
    Bundle::new(bundle.channel_id().clone(), config).unwrap()
}

fn with_metadata(bundle: &Bundle, change: impl FnOnce(&mut ConfigMetadata)) -> Bundle {
    with_type(bundle, |consensus| {
        let mut metadata = ConfigMetadata::decode(consensus.metadata.clone()).unwrap();
        change(&mut metadata);
        consensus.metadata = metadata.encode_to_vec().into();
    })
}

fn check_change(old: Option<&Bundle>, new: &Bundle, active: &[u64]) -> Result<(), String> {
    let members = Members {
        ids: [1, 2, 3].map(ConsenterId).to_vec(),
        active: active.iter().copied().map(ConsenterId).collect(),
    };
    let change = ConfigChange {
        old,
        new,
        members: &members,
        now: UNIX_EPOCH + NOW,
    };
    RaftValidator.validate(&change).map_err(|error| error.to_string())
}

/// Returns a consenter that belongs to the orderer organisation of the test vectors and is not a member of any channel.
fn fourth() -> Consenter {
    let folder = "crypto/ordererOrganizations/ord.vec.test/orderers/o4.ord.vec.test/tls/server.crt";
    consenter("o4.ord.vec.test", folder)
}

fn consenter(host: &str, certificate: &str) -> Consenter {
    Consenter {
        host: host.to_owned(),
        port: 7050,
        client_tls_cert: vector(certificate),
        server_tls_cert: vector(certificate),
    }
}

#[test]
fn update_without_member_change_needs_no_live_members() {
    let old = raft_three();
    let new = with_metadata(&old, |metadata| {
        metadata.consenters.reverse();
        metadata.consenters[0].host = "elsewhere".to_owned();
        metadata.options.as_mut().unwrap().election_tick = 20;
    });
    assert_eq!(check_change(Some(&old), &new, &[]), Ok(()));
    assert_eq!(check_change(None, &new, &[]), Ok(()));
}

#[test]
fn adding_member_requires_live_quorum_of_new_set() {
    let old = raft_three();
    let new = with_metadata(&old, |metadata| metadata.consenters.push(fourth()));
    assert_eq!(check_change(Some(&old), &new, &[1, 2, 3]), Ok(()));
    assert_eq!(
        check_change(Some(&old), &new, &[1, 2]).unwrap_err(),
        "2 out of 3 nodes are alive, configuration will result in quorum loss: to add a consenter, 3 of the \
         resulting 4 consenters must be alive, but only 2 are known to be alive"
    );
}

#[test]
fn each_metadata_fault_has_its_own_error() {
    type Change = fn(&mut ConfigMetadata);
    let old = raft_three();
    let cases: [(Change, &str); 6] = [
        (
            |m| m.options = None,
            "invalid new config metadata: etcdraft metadata has no options",
        ),
        (
            |m| m.options.as_mut().unwrap().tick_interval = "-1s".to_owned(),
            "invalid new config metadata: TickInterval (-1s) must be greater than 0",
        ),
        (
            |m| m.consenters.clear(),
            "invalid new config metadata: consenter set is empty",
        ),
        (
            |m| m.consenters.truncate(1),
            "update changes more than one consenter: none added, ",
        ),
        (
            |m| m.consenters[1].server_tls_cert = m.consenters[0].client_tls_cert.clone(),
            "invalid new config metadata: consenters o1.ord.vec.test:",
        ),
        (
            |m| m.consenters[2].server_tls_cert = b"x".to_vec().into(),
            "invalid new config metadata: consenter o3.ord.vec.test:7053 has invalid certificate: verifying tls server \
             cert: ",
        ),
    ];
    for (change, expected) in cases {
        let error = check_change(Some(&old), &with_metadata(&old, change), &[1, 2, 3]).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn metadata_may_not_be_emptied() {
    let old = raft_three();
    let new = with_type(&old, |consensus| consensus.metadata.clear());
    assert!(
        check_change(Some(&old), &new, &[1, 2, 3])
            .unwrap_err()
            .starts_with("invalid new config metadata: etcdraft metadata is empty")
    );
}

#[test]
fn expired_certificate_is_tolerated_for_existing_members() {
    let expired = || consenter("o9.ord.vec.test", "crypto/extra/tls-expired/cert.pem");
    let old = raft_three();
    let new = with_metadata(&old, |metadata| metadata.consenters.push(expired()));
    let error = check_change(Some(&old), &new, &[1, 2, 3]).unwrap_err();
    assert!(
        error.contains("o9.ord.vec.test:7050") && error.contains("has expired"),
        "{error}"
    );
    // The same consenter is accepted if it was already a member.
    assert_eq!(check_change(Some(&new), &new, &[]), Ok(()));
    assert_eq!(check_change(None, &new, &[]), Ok(()));
}

#[test]
fn join_config_errors_omit_the_update_prefix() {
    let new = with_metadata(&raft_three(), |metadata| {
        metadata.options.as_mut().unwrap().heartbeat_tick = 10;
    });
    assert_eq!(
        check_change(None, &new, &[]).unwrap_err(),
        "ElectionTick (10) must be greater than HeartbeatTick (10)"
    );
}

#[test]
fn migration_to_bft_requires_organisation_endpoints() {
    let block = Block::decode(vector("blocks/raft-one-v2.block")).unwrap();
    let old = Bundle::from_block(&block).unwrap();
    let mut config = old.config().clone();
    let root = config.channel_group.as_mut().unwrap();
    let organisations = &mut root.groups.get_mut("Orderer").unwrap().groups;
    for organisation in organisations.values_mut() {
        organisation.values.remove("Endpoints");
    }
    let without = Bundle::new(old.channel_id().clone(), config).unwrap();
    let new = with_type(&without, |consensus| consensus.r#type = "BFT".to_owned());
    let error = check_change(Some(&without), &new, &[]).unwrap_err();
    let expected = "illegal orderer config detected during consensus metadata validation: endpoints of org OrdererOrg \
                    are missing";
    assert!(error.starts_with(expected), "{error}");
}

#[test]
fn next_consensus_type_is_left_to_maintenance_checks() {
    let old = raft_three();
    for kind in ["solo", "hesse", "BFT"] {
        let new = with_type(&old, |consensus| kind.clone_into(&mut consensus.r#type));
        assert_eq!(check_change(Some(&old), &new, &[]), Ok(()), "{kind}");
    }
}

#[test]
fn consenters_without_a_ca_can_be_removed_one_by_one() {
    let valid = raft_three();
    let mut config = valid.config().clone();
    let root = config.channel_group.as_mut().unwrap();
    root.groups.get_mut("Orderer").unwrap().groups.clear();
    let untrusted = Bundle::new(valid.channel_id().clone(), config).unwrap();
    let error = check_change(Some(&valid), &untrusted, &[1, 2, 3]).unwrap_err();
    assert!(error.contains("has invalid certificate"), "{error}");

    let smaller = with_metadata(&untrusted, |metadata| metadata.consenters.truncate(2));
    assert_eq!(check_change(Some(&untrusted), &smaller, &[1, 2, 3]), Ok(()));
    let larger = with_metadata(&untrusted, |metadata| metadata.consenters.push(fourth()));
    let error = check_change(Some(&untrusted), &larger, &[1, 2, 3]).unwrap_err();
    assert!(error.contains("o4.ord.vec.test"), "{error}");
}
