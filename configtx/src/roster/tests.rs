use identity::testing::{self, Issuer, Spec, p256};
use proptest::prelude::*;
use prost::Message as _;
use protos::wire::common::{OrdererAddresses, Orderers};

use super::endpoints::{ORG_ENDPOINTS_MAX, Offer};
use super::*;
use crate::policy_rule::parse_policy;
use crate::testing::{channel, edited, group};

/// Returns an address for each digit.
fn at(ports: &str) -> Vec<Address> {
    let address = |port| format!("node:{port}").parse().unwrap();
    ports.chars().map(address).collect()
}

/// Returns a roster with an organisation for each word of `offered`, whose MSP ID is its index. On BFT, each
/// organisation has the consenter with that index.
fn roster(is_bft: bool, consenters: &str, offered: &str) -> Roster {
    let offer = |(org, ports): (usize, &str)| Offer {
        msp_id: org.to_string(),
        addresses: at(ports),
    };
    let offers = Offers {
        organizations: offered.split(' ').enumerate().map(offer).collect(),
        channel_wide: at("123"),
    };
    let entry = |(org, address): (usize, Address)| Entry {
        consenter: Consenter {
            msp_id: if is_bft { org.to_string() } else { String::new() },
            ..Consenter::default()
        },
        address: Some(address),
        signer: None,
        witness: None,
        endpoint: None,
    };
    let mut entries: Vec<_> = at(consenters).into_iter().enumerate().map(entry).collect();
    offers.assign(&mut entries);
    Roster {
        entries,
        signers: BTreeMap::new(),
        offers,
        has_signature_quorum: is_bft,
    }
}

fn addresses(endpoints: &[Endpoint]) -> Vec<Address> {
    endpoints.iter().map(|one| one.address.clone()).collect()
}

#[test]
fn extra_endpoints_give_a_raft_organisation_no_votes() {
    for (consenters, known, offered, expected) in [
        ("123", "", "45671 2 3", "123"),
        ("789", "", "1456 2 3", "123"),
        ("789", "6", "1456 2 3", "623"),
        ("789", "", "1234", "123"),
        ("789", "", "456  ", "4123"),
    ] {
        let found = roster(false, consenters, offered).endpoints(&at(known));
        assert_eq!(addresses(&found), at(expected), "{offered}");
    }
}

#[test]
fn one_organisations_endpoints_do_not_hide_channel_wide_addresses() {
    assert_eq!(addresses(&roster(false, "789", "45  ").sources()), at("45123"));
}

#[test]
fn bft_organisation_gets_one_vote_and_displaces_nobody() {
    for (consenters, offered, expected, owners_of_2) in [
        ("1234", "5671 2 3 4", "1234", "1"),
        ("1234", "256 2 3 4", "5234", "1"),
        ("1234", "2 2 3 4", "234", "1"),
        ("6789", "15 2 3 4", "1234", "1"),
        ("6789", "21 2 3 4", "234", "01"),
    ] {
        let found = roster(true, consenters, offered).sources();
        assert_eq!(addresses(&found), at(expected), "{offered}");
        let second = found.iter().find(|one| one.address.port() == 2).unwrap();
        assert_eq!(second.msp_ids.concat(), owners_of_2, "{offered}");
    }
}

proptest! {
    #[test]
    fn own_endpoints_never_change_other_bft_entries(
        consenters in "[1-9]{4}",
        others in "[1-9]{0,3} [1-9]{0,3} [1-9]{0,3}",
        own in "[1-9]{0,9}",
    ) {
        let of_others = |own: &str| {
            let entries = roster(true, &consenters, &format!("{own} {others}")).entries;
            entries.into_iter().skip(1).map(|entry| entry.endpoint).collect::<Vec<_>>()
        };
        prop_assert_eq!(of_others(&own), of_others(""));
    }
}

#[test]
fn long_endpoint_list_yields_a_bounded_number_of_sources() {
    let addresses = (1..=4000).map(|port| format!("closed:{port}")).collect();
    let value = OrdererAddresses { addresses }.encode_to_vec();
    for (name, expected) in [("bft-four", 4), ("raft-three", ORG_ENDPOINTS_MAX)] {
        let config = edited(&channel(name), |root| {
            let values = &mut group(root, "Orderer/OrdererOrg").values;
            values.get_mut("Endpoints").unwrap().value = value.clone().into();
        });
        assert_eq!(config.roster().sources().len(), expected, "{name}");
    }
}

fn signers(config: &Bundle) -> Vec<u32> {
    let entries = config.roster().entries().iter();
    let signers = entries.filter(|entry| entry.signer.is_some());
    signers.map(|entry| entry.consenter.id).collect()
}

#[test]
fn only_bft_entries_have_a_signer_and_an_organisation() {
    assert_eq!(signers(&channel("bft-four")), [1, 2, 3, 4]);
    let raft = channel("raft-three");
    assert_eq!(raft.roster().entries().len(), 3);
    assert_eq!(signers(&raft), [0_u32; 0]);
    assert_eq!(raft.roster().entries()[0].organization(), None);
}

/// Returns a BFT channel whose first `count` consenters have certificates like `odd`.
fn with_odd_signers(count: usize, odd: &Spec) -> Bundle {
    let (ca, plain) = (Issuer::root(&Spec::ca("root"), p256()), Spec::leaf("node"));
    let config = channel("bft-four");
    let mut consenter_mapping = config.orderer().consenters.clone();
    for (index, consenter) in consenter_mapping.iter_mut().enumerate() {
        consenter.msp_id = "Org".to_owned();
        consenter.identity = ca.issue_pem(if index < count { odd } else { &plain }, &p256());
    }
    edited(&config, |root| {
        let msp = testing::config(&testing::settings(&[&ca], &[]));
        let values = &mut group(root, "Orderer/OrdererOrg").values;
        values.get_mut("MSP").unwrap().value = msp.encode_to_vec().into();
        let orderer = group(root, "Orderer");
        let policy = bft::block_validation_policy(&consenter_mapping);
        orderer.policies.get_mut("BlockValidation").unwrap().policy = Some(policy);
        orderer.values.get_mut("Orderers").unwrap().value =
            Orderers { consenter_mapping }.encode_to_vec().into();
    })
}

#[test]
fn signer_that_fabric_rejects_counts_only_if_the_quorum_needs_it() {
    let spec = Spec {
        raw_serial: Some(&[0x80]),
        ..Spec::leaf("node")
    };
    for (legacy, expected) in [(0, &[1, 2, 3, 4][..]), (1, &[2, 3, 4]), (2, &[1, 2, 3, 4])] {
        assert_eq!(signers(&with_odd_signers(legacy, &spec)), expected, "{legacy}");
    }
}

#[test]
fn signer_that_only_new_releases_reject_still_counts_in_proofs() {
    const ALTERNATIVE_NAMES: u8 = 17;
    let address = [&[0x87, 16][..], &0xffff_0a00_0001_u128.to_be_bytes()].concat();
    let spec = Spec {
        more: vec![(ALTERNATIVE_NAMES, false, testing::sequence(&address))],
        ..Spec::leaf("node")
    };
    let config = with_odd_signers(1, &spec);
    assert_eq!(signers(&config), [2, 3, 4]);
    assert!(
        config
            .roster()
            .entries()
            .iter()
            .all(|entry| entry.witness.is_some())
    );
}

#[test]
fn signer_must_count_towards_a_custom_block_policy() {
    let config = channel("bft-four");
    let first_three = bft::block_validation_policy(&config.orderer().consenters[..3]);
    let rule = |kind, text| parse_policy(kind, text).unwrap();
    let member = rule("Signature", "OR('OrdererMSP.member')");
    let two = rule("Signature", "AND('OrdererMSP.member', 'OrdererMSP.admin')");
    for (blocks, writers, expected) in [
        (first_three, member.clone(), &[1, 2, 3][..]),
        (rule("ImplicitMeta", "MAJORITY Writers"), member, &[1, 2, 3, 4]),
        (rule("ImplicitMeta", "MAJORITY Writers"), two, &[]),
    ] {
        let custom = edited(&config, |root| {
            let policies = &mut group(root, "Orderer").policies;
            policies.get_mut("BlockValidation").unwrap().policy = Some(blocks);
            let policies = &mut group(root, "Orderer/OrdererOrg").policies;
            policies.get_mut("Writers").unwrap().policy = Some(writers);
        });
        assert_eq!(signers(&custom), expected);
    }
}
