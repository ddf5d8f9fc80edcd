use super::*;

/// Returns an address for each digit.
fn at(ports: &str) -> Vec<Address> {
    ports
        .chars()
        .map(|port| format!("node:{port}").parse().unwrap())
        .collect()
}

/// Returns an organisation for each word. Its MSP ID and its CA are its index.
fn offers(words: &str) -> Vec<Offer> {
    let offer = |(org, ports): (usize, &str)| Offer {
        msp_id: org.to_string(),
        addresses: at(ports),
        cas: vec![org.to_string().into()],
    };
    words.split(' ').enumerate().map(offer).collect()
}

fn addresses(config: &Endpoints) -> Vec<Address> {
    config
        .members
        .iter()
        .map(|member| member.address.clone())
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
fn extra_endpoints_give_a_raft_organisation_no_votes() {
    for (known, offered, expected) in [
        ("123", "45671 2 3", "123"),
        ("789", "1456 2 3", "123"),
        ("789", "1234", "123"),
        ("789", "456  ", "4123"),
    ] {
        let mut config = Endpoints {
            consenters: 3,
            ..Endpoints::default()
        };
        config.add_shares(&at(known), &offers(offered), at("123"));
        assert_eq!(addresses(&config), at(expected), "{offered}");
    }
}

#[test]
fn bft_organisation_gets_one_vote_and_displaces_nobody() {
    for (consenters, offered, expected, cas_of_2) in [
        ("1234", "5671 2 3 4", "1234", "1"),
        ("1234", "256 2 3 4", "2345", "1"),
        ("1234", "2 2 3 4", "234", "1"),
        ("6789", "15 2 3 4", "1234", "1"),
        ("6789", "21 2 3 4", "234", "01"),
    ] {
        let (offers, mut config) = (offers(offered), Endpoints::default());
        let consenters = offers
            .iter()
            .zip(at(consenters))
            .map(|(offer, address)| Consenter {
                msp_id: offer.msp_id.clone(),
                address,
            });
        config.add_one_per_consenter(consenters.collect(), &offers);
        assert_eq!(addresses(&config), at(expected), "{offered}");
        assert_eq!(
            config.at(&at("2")[0]).cas.concat(),
            cas_of_2.as_bytes(),
            "{offered}"
        );
        assert!(config.at(&at("7")[0]).cas.is_empty());
    }
}
