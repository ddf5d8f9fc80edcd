use super::*;

/// Returns an address for each digit.
fn at(ports: &str) -> Vec<Address> {
    ports
        .chars()
        .map(|port| format!("node:{port}").parse().unwrap())
        .collect()
}

fn learn(selection: &mut Selection, members: &str, has_signature_quorum: bool, reachable: &str) {
    let mut config = Endpoints {
        consenters: members.len(),
        has_signature_quorum,
        ..Endpoints::default()
    };
    for address in at(members) {
        config.add(address, Vec::new());
    }
    selection.observe(&config.addresses());
    let mut responding = selection.candidates(&config);
    responding.retain(|address| at(reachable).contains(address));
    selection.update(&config, &responding);
}

#[test]
fn new_own_node_does_not_prevent_failover_to_the_founders() {
    let mut genesis = Endpoints {
        consenters: 3,
        is_genesis: true,
        ..Endpoints::default()
    };
    for address in at("123") {
        genesis.add(address, Vec::new());
    }
    for (own_nodes, expected) in [("1", "19"), ("19", "1923")] {
        let mut selection = Selection::new(at("19"));
        selection.own_nodes = at(own_nodes);
        selection.observe(&genesis.addresses());
        let responding = selection.candidates(&genesis);
        selection.update(&genesis, &responding);
        assert_eq!(selection.used, at(expected), "{own_nodes}");
    }
}

#[test]
fn selection_follows_reachable_endpoints_without_double_votes() {
    for (listed, rounds, has_signature_quorum, expected) in [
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
            learn(&mut selection, members, has_signature_quorum, reachable);
        }
        assert_eq!(selection.used, at(expected), "{listed} with {rounds:?}");
    }
}

#[test]
fn unconfirmed_config_needs_a_responding_majority() {
    for (listed, reachable, expected) in [
        ("1", "3", "1"),
        ("1", "23", "123"),
        ("7891", "12", "12"),
        ("7891", "17", "7891"),
    ] {
        let mut selection = Selection::new(at(listed));
        selection.observe(&at(listed));
        learn(&mut selection, "123", false, reachable);
        assert_eq!(selection.used, at(expected), "{listed} with {reachable}");
    }
}

#[test]
fn faulty_bft_members_cannot_block_a_confirmation() {
    for (has_signature_quorum, agreeing, disagreeing, expected) in [
        (true, 1, 1, true),
        (true, 0, 0, false),
        (true, 2, 2, false),
        (false, 1, 1, false),
        (false, 2, 1, true),
    ] {
        let config = Endpoints {
            consenters: 4,
            has_signature_quorum,
            ..Endpoints::default()
        };
        let confirms = config.confirms(agreeing, disagreeing);
        assert_eq!(
            confirms, expected,
            "{has_signature_quorum} {agreeing} {disagreeing}"
        );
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
