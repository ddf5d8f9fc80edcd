use super::*;

/// Returns an address for each digit.
fn at(ports: &str) -> Vec<Address> {
    ports
        .chars()
        .map(|port| format!("node:{port}").parse().unwrap())
        .collect()
}

fn learn(selection: &mut Selection, members: &str, is_bft: bool, reachable: &str) {
    let mut config = Endpoints {
        consenters: members.len(),
        is_bft,
        ..Endpoints::default()
    };
    for address in at(members) {
        config.add(address, Vec::new());
    }
    selection.observe(&config);
    let mut responding = selection.candidates(&config);
    responding.retain(|address| at(reachable).contains(address));
    selection.update(&config, &responding);
}

#[test]
fn selection_follows_reachable_endpoints_without_double_votes() {
    for (listed, rounds, is_bft, expected) in [
        ("2", &[("123", "123")][..], false, "213"),
        ("1", &[("123", "23")], false, "123"),
        ("1", &[("12345", "12")], false, "1"),
        ("1", &[("123", "1234"), ("234", "1234")], false, "234"),
        ("1", &[("1", "1"), ("2", "1")], false, "1"),
        ("9", &[("123", "1239")], false, "9"),
        ("19", &[("123", "1239")], false, "1923"),
        ("1239", &[("1234", "12349")], true, "1239"),
        ("1239", &[("1234", "1234")], true, "1234"),
        ("19", &[("1234", "12349")], true, "1234"),
        ("1239", &[("1234", "1234"), ("1245", "123459")], true, "1245"),
        ("1239", &[("1234", "12349"), ("1245", "123459")], true, "1245"),
    ] {
        let mut selection = Selection::new(at(listed));
        selection.is_confirmed = true;
        for (members, reachable) in rounds {
            learn(&mut selection, members, is_bft, reachable);
        }
        assert_eq!(selection.used, at(expected), "{listed} with {rounds:?}");
    }
}

#[test]
fn unconfirmed_config_needs_a_responding_majority() {
    for (reachable, expected) in [("3", "1"), ("23", "123")] {
        let mut selection = Selection::new(at("1"));
        learn(&mut selection, "123", false, reachable);
        assert_eq!(selection.used, at(expected));
    }
}

#[test]
fn only_raft_trusts_the_channels_cas_for_any_address() {
    for (name, members, shared_cas) in [("bft-four", 3, 0), ("raft-three", 3, 1)] {
        let vectors = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/ecdsa/blocks");
        let block = std::fs::read(format!("{vectors}/{name}.block")).unwrap();
        let config = Bundle::from_block(&prost::Message::decode(&block[..]).unwrap()).unwrap();
        let endpoints = Endpoints::from_config(&config, &[]);
        assert_eq!(endpoints.members.len(), members, "{name}");
        assert!(endpoints.members.iter().all(|member| member.cas.len() == 1));
        assert_eq!(endpoints.at(&at("7")[0]).cas.len(), shared_cas, "{name}");
    }
}
