use configtx::capability::encode_capabilities;
use protos::wire::common::ConfigValue;

use super::Loss::{Consenters, Endpoints, GlobalAddresses, SoleConsenter, SomeGlobalAddresses};
use super::*;

/// Each digit is a node.
fn at(nodes: &str) -> Vec<String> {
    nodes.chars().map(|node| format!("o:{node}")).collect()
}

/// `12/123` publishes two of three consenters as endpoints, and `g12/123` as global addresses.
fn config(text: &str) -> Addresses {
    let (published, consenters) = text.split_once('/').unwrap();
    Addresses {
        published: at(published.trim_start_matches('g')),
        is_global: published.starts_with('g'),
        consenters: at(consenters),
    }
}

#[test]
fn peers_must_keep_one_address() {
    for (case, before, after, expected) in [
        ("no change", "g123/123", "g123/123", None),
        ("a node is replaced", "123/123", "124/124", None),
        ("all at once", "123/123", "456/123", Some(Endpoints(at("123")))),
        ("none remains", "1/123", "g/123", Some(Endpoints(at("1")))),
        (
            "a newcomer's endpoint",
            "g123/123",
            "4/1234",
            Some(GlobalAddresses(at("123"))),
        ),
        (
            "the first endpoint",
            "g123/123",
            "1/123",
            Some(SomeGlobalAddresses(at("23"))),
        ),
        ("all become endpoints", "g123/123", "123/123", None),
        ("back to the global ones", "1/123", "g123/123", None),
        (
            "the only published node leaves",
            "1/123",
            "1/23",
            Some(Consenters(at("1"))),
        ),
        (
            "the last published node leaves",
            "12/23",
            "12/3",
            Some(Consenters(at("12"))),
        ),
        (
            "only a former node stays",
            "12/23",
            "1/23",
            Some(Consenters(at("1"))),
        ),
        ("peers use a proxy", "9/123", "9/23", None),
        ("peers had no address", "g/123", "1/123", None),
        (
            "a sole consenter moves",
            "1/1",
            "2/2",
            Some(SoleConsenter(at("1"))),
        ),
        ("its endpoint stays", "1/1", "1/2", Some(Consenters(at("1")))),
        (
            "its endpoint follows",
            "g1/2",
            "2/2",
            Some(SoleConsenter(at("1"))),
        ),
        ("its endpoint is mistyped", "1/1", "9/1", Some(Endpoints(at("1")))),
        ("it gets a second", "g1/1", "2/12", Some(GlobalAddresses(at("1")))),
        ("a solo node moves", "1/", "2/", Some(SoleConsenter(at("1")))),
        (
            "its global address moves",
            "g1/",
            "g2/",
            Some(SoleConsenter(at("1"))),
        ),
        (
            "its global address is hidden",
            "g1/",
            "2/",
            Some(GlobalAddresses(at("1"))),
        ),
        ("it loses its address", "1/", "g/", Some(Endpoints(at("1")))),
    ] {
        assert_eq!(loss(&config(before), &config(after)), expected, "{case}");
    }
}

fn group(capabilities: &str) -> ConfigGroup {
    let value = ConfigValue {
        value: encode_capabilities(capabilities.split_whitespace()),
        ..ConfigValue::default()
    };
    ConfigGroup {
        values: [(keys::CAPABILITIES.to_owned(), value)].into(),
        ..ConfigGroup::default()
    }
}

/// Takes the capabilities of the channel, the application group and the orderer group.
fn capability_impact(before: Option<[&str; 3]>, after: [&str; 3]) -> Impact {
    let root = |[channel, application, orderer]: [&str; 3]| {
        let children = [(keys::APPLICATION, application), (keys::ORDERER, orderer)];
        ConfigGroup {
            groups: children
                .map(|(name, names)| (name.to_owned(), group(names)))
                .into(),
            ..group(channel)
        }
    };
    let mut impact = Impact::default();
    check_capabilities(before.map(root).as_ref(), Some(&root(after)), &mut impact);
    impact
}

#[test]
fn only_a_raised_capability_for_peers_warns() {
    for (after, expected) in [
        (
            ["V2_0 V3_0", "V2_0", "V1_4_2"],
            Some("channel capability V3_0, such as those older than v3.0"),
        ),
        (["V2_0", "V2_5", "V1_4_2"], Some("application capability V2_5")),
        (["V1_4_3 V2_0", "V1_4_2", "V2_0"], None),
    ] {
        let impact = capability_impact(Some(["V2_0", "V2_0", "V1_4_2"]), after);
        let warnings = impact.warnings;
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{warnings:?}");
        assert!(
            expected.is_none_or(|text| warnings[0].contains(text)),
            "{warnings:?}"
        );
        assert!(impact.lockouts.is_empty());
    }
    assert_eq!(capability_impact(None, ["V3_0", "", ""]).warnings.len(), 1);
}

#[test]
fn new_unknown_application_capability_is_a_lockout() {
    for (before, after, lockouts) in [
        (Some("V2_5"), "V3_0", 1),
        (Some("V2_5"), "V2_5 v2_0", 1),
        (None, "V3_0", 1),
        (Some("V3_0"), "V3_0 V2_5", 0),
    ] {
        let impact = capability_impact(before.map(|names| ["", names, ""]), ["", after, ""]);
        assert_eq!(impact.lockouts.len(), lockouts, "{before:?}, {after}");
    }
}
