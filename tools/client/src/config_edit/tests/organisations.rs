//! Organisations and their MSPs.

use super::*;

fn org3(part: Part) -> protos::wire::common::ConfigGroup {
    let org = GenesisOrg {
        name: "Org3".into(),
        msp_id: "Org3MSP".into(),
        msp_folder: org_folder("org3"),
        endpoints: vec![address("o9.org3.vec.test:7050")],
    };
    crate::genesis::organisation_group(part, &org, &mut Vec::new()).unwrap()
}

#[test]
fn added_organisation_joins_its_group() {
    let edited = add_organisation(config(), Part::Application, "Org3", org3(Part::Application));
    let found = delta_three(edited);
    assert_eq!(found[0], "group /Channel/Application version 1");
    assert!(found.contains(&"group /Channel/Application/Org3 version 0".to_owned()));
    assert!(found.contains(&"value /Channel/Application/Org3/MSP version 0".to_owned()));
    assert!(
        found[1..]
            .iter()
            .all(|line| line.contains("/Channel/Application/Org3")),
        "{found:?}"
    );
    let edited = add_organisation(config(), Part::Orderer, "Org3", org3(Part::Orderer));
    let found = delta_three(edited);
    assert_eq!(found[0], "group /Channel/Orderer version 1");
    assert!(found.contains(&"value /Channel/Orderer/Org3/Endpoints version 0".to_owned()));
}

#[test]
fn duplicate_or_invalid_organisation_name_is_rejected() {
    let group = || org3(Part::Application);
    let taken = add_organisation(config(), Part::Application, "Org1", group()).unwrap_err();
    assert_eq!(taken.to_string(), "/Channel/Application/Org1 already exists");
    let illegal = add_organisation(config(), Part::Application, "Org 3", group()).unwrap_err();
    assert!(matches!(illegal, EditError::Name { .. }), "{illegal}");
}

#[test]
fn removing_organisation_changes_only_its_group() {
    let edited = remove_organisation(config(), Part::Application, "Org2");
    assert_eq!(delta_three(edited), ["group /Channel/Application version 1"]);
    let error = remove_organisation(config(), Part::Application, "Org9").unwrap_err();
    assert!(
        error
            .to_string()
            .contains("/Channel/Application/Org1, /Channel/Application/Org2"),
        "{error}"
    );
    let error = remove_organisation(config(), Part::Orderer, "OrdererOrg").unwrap_err();
    assert!(matches!(error, EditError::LastOrganisation { .. }), "{error}");
}

#[test]
fn organisation_with_bft_consenters_cannot_be_removed() {
    let bft = bundle("bft-four").config().clone();
    let bft = add_organisation(bft, Part::Orderer, "Org3", org3(Part::Orderer)).unwrap();
    let error = remove_organisation(bft, Part::Orderer, "OrdererOrg").unwrap_err();
    assert!(
        matches!(&error, EditError::HasConsenters { consenters, .. } if consenters.len() == 4),
        "{error}"
    );
}

#[test]
fn anchor_peers_and_endpoints_are_one_value_each() {
    let peers = [address("peer0.org1.vec.test:7051"), address("[::1]:7052")];
    let edited = set_anchor_peers(config(), "Org1", &peers).unwrap();
    let anchors = &Bundle::new(bundle("raft-three").channel_id().clone(), edited.clone()).unwrap();
    let anchors = &anchors.application().unwrap().organizations["Org1"].anchor_peers;
    assert_eq!((anchors[1].host.as_str(), anchors[1].port), ("::1", 7052));
    let found = delta_three(Ok(edited));
    // configtxgen writes no anchor peers if none are given, so the value is new.
    assert!(
        found
            .iter()
            .any(|line| line.starts_with("value /Channel/Application/Org1/AnchorPeers")),
        "{found:?}"
    );
    let edited = set_endpoints(config(), "OrdererOrg", &[address("o1.ord.vec.test:7050")]);
    assert_eq!(
        delta_three(edited),
        ["value /Channel/Orderer/OrdererOrg/Endpoints version 1"]
    );
    set_anchor_peers(config(), "OrdererOrg", &peers).unwrap_err();
}

#[test]
fn replacing_cas_keeps_revocation_lists() {
    let mut settings = MspFolder::read(&org_folder("org1"), "Org1MSP").unwrap().settings;
    settings.tls_root_certs.clear();
    let edited = set_msp(bundle("raft-one-crl").config().clone(), "Org1", &settings).unwrap();
    let found = delta("raft-one-crl", edited.clone());
    assert_eq!(found, ["value /Channel/Application/Org1/MSP version 1"]);
    let Fields { tls_roots, lists } = fields(&edited, "Org1");
    assert_eq!((tls_roots, lists), (0, 1));
    settings.name = "OtherMSP".into();
    let error = set_msp(config(), "Org1", &settings).unwrap_err();
    assert!(matches!(error, EditError::MspId { .. }), "{error}");
}

struct Fields {
    tls_roots: usize,
    lists: usize,
}

fn fields(config: &Config, org: &str) -> Fields {
    let groups = &config.channel_group.as_ref().unwrap().groups["Application"].groups;
    let msp = protos::wire::msp::MspConfig::decode(groups[org].values["MSP"].value.clone()).unwrap();
    let msp = protos::wire::msp::FabricMspConfig::decode(msp.config).unwrap();
    Fields {
        tls_roots: msp.tls_root_certs.len(),
        lists: msp.revocation_list.len(),
    }
}

#[test]
fn revocation_list_of_another_ca_is_rejected() {
    let folder = vectors().join("crypto/extra/org1-msp-crl");
    let list = MspFolder::read(&folder, "Org1MSP")
        .unwrap()
        .settings
        .revocation_list[0]
        .clone();
    let edited = revoke(config(), "Org1", &list).unwrap();
    assert_eq!(fields(&edited, "Org1").lists, 1);
    assert_eq!(
        fields(&revoke(edited.clone(), "Org1", &list).unwrap(), "Org1").lists,
        1
    );
    assert_eq!(
        delta_three(Ok(edited)),
        ["value /Channel/Application/Org1/MSP version 1"]
    );
    let error = revoke(config(), "Org2", &list).unwrap_err();
    assert!(
        matches!(error, EditError::ForeignRevocationList { .. }),
        "{error}"
    );
    let error = revoke(config(), "Org1", &Bytes::from_static(b"no list")).unwrap_err();
    assert!(
        error.to_string().starts_with("/Channel/Application/Org1/MSP: "),
        "{error}"
    );
}

#[test]
fn an_msp_in_two_groups_changes_in_both() {
    let org1 = config().channel_group.unwrap().groups["Application"].groups["Org1"].clone();
    let mut group = genesis::orderer_org_group(&genesis::Organization {
        name: "Org1".into(),
        policies: org1
            .policies
            .iter()
            .map(|(name, policy)| (name.clone(), policy.policy.clone().unwrap()))
            .collect(),
        endpoints: vec!["o.org1.vec.test:7050".into()],
        ..genesis::Organization::default()
    })
    .unwrap();
    group.values.insert("MSP".into(), org1.values["MSP"].clone());
    let both = add_organisation(config(), Part::Orderer, "Ord1", group).unwrap();
    let mut settings = MspFolder::read(&org_folder("org1"), "Org1MSP").unwrap().settings;
    settings.tls_root_certs.clear();
    let edited = set_msp(both.clone(), "Org1", &settings).unwrap();
    let root = edited.channel_group.as_ref().unwrap();
    let msp = |part: &str, org: &str| root.groups[part].groups[org].values["MSP"].value.clone();
    assert_eq!(msp("Orderer", "Ord1"), msp("Application", "Org1"));
    assert_ne!(msp("Orderer", "Ord1"), org1.values["MSP"].value);
}

#[test]
fn revoked_administrator_is_unlisted_with_and_without_node_ous() {
    let list = file("extra/org1-msp-crl/crls/crl.pem");
    let admins = |config: &Config| {
        let config = Bundle::new(bundle("raft-three").channel_id().clone(), config.clone()).unwrap();
        let msp = config.msps().msp("Org1MSP").unwrap();
        (msp.admins().len(), msp.revoked_admins(msp).len())
    };
    let mut settings = MspFolder::read(&org_folder("org1"), "Org1MSP").unwrap().settings;
    settings.admins = vec![file("extra/revoked/cert.pem"), file("extra/admin-org1/cert.pem")];
    for node_ous in [settings.fabric_node_ous.take(), None] {
        settings.fabric_node_ous = node_ous;
        let listed = set_msp(config(), "Org1", &settings).unwrap();
        assert_eq!(admins(&listed), (2, 0));
        let revoked = revoke(listed, "Org1", &list).unwrap();
        assert_eq!(admins(&revoked), (1, 0));
        assert_eq!(admins(&set_msp(revoked, "Org1", &settings).unwrap()), (1, 0));
    }
}
