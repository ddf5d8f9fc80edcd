use prost::Message as _;
use protos::wire::common::OrdererAddresses;
use protos::wire::msp::{FabricMspConfig, MspConfig};

use super::*;
use crate::identity::testing::{Issuer, Spec, ed25519};
use crate::policy_rule::parse_policy;
use crate::testing::{channel, edited, group};

type Grow = fn(&mut ConfigGroup, usize);

fn pad(org: &mut ConfigGroup, count: usize) {
    org.mod_policy = "A".repeat(count);
}

fn add_cas(org: &mut ConfigGroup, count: usize) {
    let value = org.values.get_mut("MSP").unwrap();
    let mut msp = MspConfig::decode(value.value.clone()).unwrap();
    let mut settings = FabricMspConfig::decode(msp.config.clone()).unwrap();
    let ca = |_| Issuer::root(&Spec::ca("root"), ed25519()).pem();
    settings.tls_root_certs.extend((0..count).map(ca));
    msp.config = settings.encode_to_vec().into();
    value.value = msp.encode_to_vec().into();
}

fn list_endpoints(org: &mut ConfigGroup, count: usize) {
    let addresses = vec!["node:7050".to_owned(); count];
    org.values.get_mut("Endpoints").unwrap().value = OrdererAddresses { addresses }.encode_to_vec().into();
}

fn add_rules(org: &mut ConfigGroup, count: usize) {
    let rule = format!("OR({})", vec!["'X.member'"; 100].join(","));
    let policy = parse_policy("Signature", &rule).unwrap();
    for number in 0..count / 100 {
        org.policies.entry(format!("P{number}")).or_default().policy = Some(policy.clone());
    }
}

/// Returns a channel with the default `AbsoluteMaxBytes`.
fn roomy() -> Bundle {
    let size = protos::wire::orderer::BatchSize {
        max_message_count: 10,
        absolute_max_bytes: 10 << 20,
        preferred_max_bytes: 1 << 20,
    };
    edited(&channel("raft-three"), |root| {
        let values = &mut group(root, "Orderer").values;
        values.get_mut("BatchSize").unwrap().value = size.encode_to_vec().into();
    })
}

#[test]
fn only_growth_beyond_a_limit_is_refused() {
    let cases: [(Grow, usize); 4] = [
        (pad, (10 << 20) / BYTES_SHARES),
        (add_cas, CAS_MAX),
        (list_endpoints, ENDPOINTS_MAX),
        (add_rules, RULES_MAX),
    ];
    let usual = roomy();
    for ((grow, limit), unit) in cases.into_iter().zip(UNITS) {
        let grown = |count| edited(&usual, |root| grow(group(root, "Orderer/OrdererOrg"), count));
        let [within, beyond, larger] = [limit / 2, limit + 1, limit + 100].map(grown);
        assert_eq!(check_growth(&usual, &within), Ok(()), "{unit}");
        assert_eq!(check_growth(&usual, &beyond).unwrap_err().unit, unit);
        assert_eq!(check_growth(&beyond, &larger).unwrap_err().unit, unit);
        assert_eq!(check_growth(&beyond, &beyond), Ok(()), "{unit}");
        assert_eq!(check_growth(&larger, &beyond), Ok(()), "{unit}");
    }
}

#[test]
fn renaming_an_oversized_group_is_not_growth() {
    let large = edited(&roomy(), |root| pad(group(root, "Orderer/OrdererOrg"), 2 << 20));
    let renamed = edited(&large, |root| {
        let groups = &mut group(root, "Orderer").groups;
        let org = groups.remove("OrdererOrg").unwrap();
        groups.insert("OrdererOrg.leaving".to_owned(), org);
    });
    assert_eq!(check_growth(&large, &renamed), Ok(()));
}
