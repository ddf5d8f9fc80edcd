//! Policies, capabilities and maintenance.

use super::*;

#[test]
fn policies_can_be_set_at_any_depth() {
    let rule = parse_policy("Signature", "OR('Org1MSP.admin')").unwrap();
    let edited = set_policy(config(), "/Channel/Application/Org1/Endorsement", rule.clone());
    assert_eq!(
        delta_three(edited),
        ["policy /Channel/Application/Org1/Endorsement version 1"]
    );
    let any = parse_policy("ImplicitMeta", "ANY Admins").unwrap();
    assert_eq!(
        delta_three(set_policy(config(), "/Channel/Admins", any)),
        ["policy /Channel/Admins version 1"]
    );
    let edited = set_policy(config(), "/Channel/Application/Mine", rule.clone()).unwrap();
    let new = edited.channel_group.as_ref().unwrap().groups["Application"].policies["Mine"].clone();
    assert_eq!(new.mod_policy, "Admins");
    let found = delta_three(Ok(edited));
    assert_eq!(
        found,
        [
            "group /Channel/Application version 1",
            "policy /Channel/Application/Mine version 0"
        ]
    );
    let removed = remove_policy(config(), "/Channel/Application/Endorsement");
    assert_eq!(delta_three(removed), ["group /Channel/Application version 1"]);
    for bad in [
        "",
        "/",
        "Channel/Admins",
        "/Channel",
        "/Channel/",
        "/Chan/Admins",
        "/Channel/None/Admins",
        "/Channel/a b",
    ] {
        set_policy(config(), bad, rule.clone()).unwrap_err();
    }
}

#[test]
fn acls_can_be_added_and_removed() {
    let edited = set_acl(config(), "peer/Propose", Some("/Channel/Application/Readers")).unwrap();
    let found = delta_three(Ok(edited.clone()));
    assert!(
        found
            .iter()
            .any(|line| line.starts_with("value /Channel/Application/ACLs")),
        "{found:?}"
    );
    set_acl(edited, "peer/Propose", None).unwrap();
    let error = set_acl(config(), "no/such", None).unwrap_err();
    assert_eq!(
        error.to_string(),
        "/Channel/Application/ACLs/no/such: this value does not exist"
    );
}

#[test]
fn capabilities_can_be_set_for_each_group() {
    let names = |name: &str| BTreeSet::from([name.to_owned()]);
    let cases = [
        (
            CapabilityGroup::Orderer,
            "V1_4_2",
            "value /Channel/Orderer/Capabilities version 1",
        ),
        (
            CapabilityGroup::Application,
            "V2_0",
            "value /Channel/Application/Capabilities version 1",
        ),
        (
            CapabilityGroup::Channel,
            "V2_0",
            "value /Channel/Capabilities version 1",
        ),
    ];
    for (group, name, expected) in cases {
        assert_eq!(
            delta_three(set_capabilities(config(), group, &names(name))),
            [expected]
        );
    }
}

#[test]
fn unknown_capability_error_includes_path() {
    let names = BTreeSet::from(["V9_9".to_owned()]);
    let of = |group| set_capabilities(config(), group, &names);
    let error = of(CapabilityGroup::Channel).unwrap_err();
    assert_eq!(
        error.to_string(),
        "/Channel/Capabilities: unknown capability V9_9"
    );
    of(CapabilityGroup::Orderer).unwrap_err();
    of(CapabilityGroup::Application).unwrap();
}

#[test]
fn maintenance_is_a_state_of_the_consensus_type() {
    let on = set_maintenance(config(), true).unwrap();
    assert_eq!(
        delta_three(Ok(on.clone())),
        ["value /Channel/Orderer/ConsensusType version 1"]
    );
    no_change(set_maintenance(on, false));
}

#[test]
fn missing_group_is_named_in_error() {
    let empty = Config::default();
    let error = set_maintenance(empty, true).unwrap_err();
    assert_eq!(error.to_string(), "/Channel: this group does not exist");
}
