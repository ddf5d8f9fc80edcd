use identity::SigningIdentity;
use prost::Message as _;
use protos::wire::common::{ConfigGroup, ConfigUpdate, ConfigValue, implicit_meta_policy::Rule};
use protos::wire::etcdraft::ConfigMetadata;
use protos::wire::msp::{FabricMspConfig, MspConfig};
use protos::wire::orderer::ConsensusType;

use super::*;
use crate::testing::{channel, envelope, orderer_admin, org1_admin, org2_admin, root, signed};

/// Returns the root group of a channel, and that of a system channel whose consortium needs all administrators.
fn roots() -> (ConfigGroup, ConfigGroup) {
    let mut wanted = root(&channel("raft-three"));
    for org in wanted.groups.get_mut("Application").unwrap().groups.values_mut() {
        org.values.remove("AnchorPeers");
    }
    let mut system = wanted.clone();
    let consortium = ConfigGroup {
        groups: system.groups.remove("Application").unwrap().groups,
        values: [(
            "ChannelCreationPolicy".to_owned(),
            ConfigValue {
                value: crate::genesis::implicit(Rule::All, "Admins")
                    .encode_to_vec()
                    .into(),
                ..ConfigValue::default()
            },
        )]
        .into(),
        ..ConfigGroup::default()
    };
    system
        .groups
        .entry("Consortiums".to_owned())
        .or_default()
        .groups
        .insert("Trade".to_owned(), consortium);
    wanted.values.insert(
        "Consortium".to_owned(),
        ConfigValue {
            mod_policy: "Admins".to_owned(),
            ..template::consortium_value("Trade")
        },
    );
    (wanted, system)
}

fn name() -> ChannelId {
    ChannelId::parse("new").unwrap()
}

fn plain_request(consortium: &str) -> ConfigUpdate {
    request::for_application(&name(), consortium, roots().0.groups["Application"].clone()).unwrap()
}

fn create(
    system: ConfigGroup,
    update: &ConfigUpdate,
    signers: &[&SigningIdentity],
) -> Result<Bundle, CreationError> {
    let system = Bundle::new(ChannelId::parse("system").unwrap(), template::config(system)).unwrap();
    let request = envelope("new", HeaderType::ConfigUpdate, signed(update, signers));
    let request = Opened::open(request.encode_to_vec().into()).unwrap();
    propose(&system, &template(&system, &request)?, &request)
}

fn edit<M: prost::Message + Default>(bytes: &mut Bytes, change: impl FnOnce(&mut M)) {
    let mut message = M::decode(bytes.clone()).unwrap();
    change(&mut message);
    *bytes = message.encode_to_vec().into();
}

#[test]
fn creation_policy_decides_and_versions_start_again() {
    let ((mut wanted, mut system), update) = (roots(), plain_request("Trade"));
    system.groups.get_mut("Orderer").unwrap().version = 7;
    let denied = create(system.clone(), &update, &[&org1_admin(), &orderer_admin()]);
    assert!(matches!(denied, Err(CreationError::Update { .. })));
    let new = create(system, &update, &[&org1_admin(), &org2_admin()]).unwrap();
    wanted.groups.get_mut("Application").unwrap().version = 1;
    assert_eq!((new.sequence().0, root(&new)), (1, wanted));
    assert_eq!(request::consortium(&update).as_deref(), Some("Trade"));
}

#[test]
fn malformed_requests_name_their_fault() {
    let with = |change: fn(&mut ConfigGroup)| {
        let mut update = plain_request("Trade");
        change(
            update
                .write_set
                .as_mut()
                .unwrap()
                .groups
                .get_mut("Application")
                .unwrap(),
        );
        update
    };
    for (update, text) in [
        (plain_request("Other"), "Unknown consortium name: Other"),
        (
            ConfigUpdate {
                channel_id: "old".to_owned(),
                ..plain_request("Trade")
            },
            "mismatched channel IDs",
        ),
        (with(|group| group.version = 2), "at version 1"),
        (with(|group| group.groups.clear()), "no application group members"),
        (
            with(|group| drop(group.groups.insert("X".to_owned(), ConfigGroup::default()))),
            "member X which is not in",
        ),
    ] {
        let error = create(roots().1, &update, &[]).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
}

#[test]
fn consenters_must_be_a_subset_signed_by_orderers() {
    let drop_consenter = |root: &mut ConfigGroup| {
        let value = root
            .groups
            .get_mut("Orderer")
            .unwrap()
            .values
            .get_mut("ConsensusType")
            .unwrap();
        edit(&mut value.value, |kind: &mut ConsensusType| {
            edit(&mut kind.metadata, |raft: &mut ConfigMetadata| {
                raft.consenters.truncate(2);
            });
        });
    };
    let signers = [&org1_admin(), &org2_admin(), &orderer_admin()];
    let (mut wanted, mut system) = roots();
    drop_consenter(&mut wanted);
    let fewer = request::for_config(&name(), "Trade", wanted, system.clone()).unwrap();
    assert!(create(system.clone(), &fewer, &signers[..2]).is_err());
    assert_eq!(
        entries(&create(system.clone(), &fewer, &signers).unwrap()).len(),
        2
    );
    drop_consenter(&mut system);
    let more = request::for_config(&name(), "Trade", roots().0, system.clone()).unwrap();
    assert!(matches!(
        create(system, &more, &signers),
        Err(CreationError::Consenter(_))
    ));
}

#[test]
fn consortium_member_that_could_halt_peers_is_refused() {
    let mut system = roots().1;
    let consortium = system
        .groups
        .get_mut("Consortiums")
        .unwrap()
        .groups
        .get_mut("Trade")
        .unwrap();
    let value = consortium
        .groups
        .values_mut()
        .next()
        .unwrap()
        .values
        .get_mut("MSP")
        .unwrap();
    edit(&mut value.value, |msp: &mut MspConfig| {
        edit(&mut msp.config, |msp: &mut FabricMspConfig| {
            msp.signing_identity.get_or_insert_default();
        });
    });
    let error = create(system, &plain_request("Trade"), &[&org1_admin(), &org2_admin()]).unwrap_err();
    assert!(error.to_string().contains("could halt"), "{error}");
}

#[test]
fn new_channel_has_v3_only_if_the_system_channel_has_it() {
    let with_capability = |root: &mut ConfigGroup, name: &str, version: u64| {
        let value = ConfigValue {
            version,
            value: crate::capability::encode_capabilities([name]),
            mod_policy: "Admins".to_owned(),
        };
        root.values.insert("Capabilities".to_owned(), value);
    };
    let create_with = |in_system: &str, requested: &str| {
        let mut system = roots().1;
        with_capability(&mut system, in_system, 0);
        system.policies.get_mut("Admins").unwrap().policy =
            Some(crate::genesis::implicit(Rule::Any, "Admins"));
        let mut update = plain_request("Trade");
        with_capability(update.write_set.as_mut().unwrap(), requested, 1);
        create(system, &update, &[&org1_admin(), &org2_admin(), &orderer_admin()])
    };
    create_with("V2_0", "V2_0").unwrap();
    create_with("V3_0", "V3_0").unwrap();
    let refused = create_with("V2_0", "V3_0");
    assert!(matches!(refused, Err(CreationError::Capability)), "{refused:?}");
}

#[test]
fn request_for_maintenance_mode_cannot_add_the_orderers_value() {
    let mut system = roots().1;
    system.values.get_mut("Capabilities").unwrap().value = crate::capability::encode_capabilities(["V2_0"]);
    let mut update = plain_request("Trade");
    let mut orderer = system.groups["Orderer"].clone();
    let read = update.read_set.as_mut().unwrap();
    read.groups.insert("Orderer".to_owned(), orderer.clone());
    let consensus = orderer.values.get_mut("ConsensusType").unwrap();
    edit(&mut consensus.value, |value: &mut ConsensusType| value.state = 1);
    consensus.version += 1;
    let value = ConfigValue {
        mod_policy: "Admins".to_owned(),
        ..ConfigValue::default()
    };
    orderer.values.insert("Orderers".to_owned(), value);
    orderer.version += 1;
    let written = update.write_set.as_mut().unwrap();
    written.groups.insert("Orderer".to_owned(), orderer);
    let refused = create(system, &update, &[&org1_admin(), &org2_admin(), &orderer_admin()]).map(drop);
    assert!(matches!(refused, Err(CreationError::Orderers)), "{refused:?}");
}
