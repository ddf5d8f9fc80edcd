use bytes::Bytes;
use identity::ecdsa::Curve;
use identity::testing::{Issuer, Spec, ecdsa, ed25519, p256};
use identity::work::measure;

use super::*;
use crate::policy_rule::parse_policy;
use crate::testing::{channel, edited, group, orderer_admin, signed};
use crate::validator::{IntakeRefusal, ProposeError, authorised_config, propose_config_update};
use crate::{Bundle, compute_update};

type Grow = fn(&mut ConfigGroup, usize);

fn pad(org: &mut ConfigGroup, count: usize) {
    org.mod_policy = "A".repeat(count);
}

fn edit_msp(org: &mut ConfigGroup, edit: impl FnOnce(&mut FabricMspConfig)) {
    let mut msp = settings(org);
    edit(&mut msp);
    org.values.get_mut(MSP).unwrap().value = identity::testing::config(&msp).encode_to_vec().into();
}

fn add_cas(org: &mut ConfigGroup, count: usize) {
    let ca = |_| Issuer::root(&Spec::ca("root"), ed25519()).pem();
    edit_msp(org, |msp| msp.tls_root_certs.extend((0..count).map(ca)));
}

fn check_growth(current: &Bundle, new: &Bundle) -> Result<(), ShareExceeded> {
    super::check_growth(current.config(), new.config())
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
    for ((grow, limit), unit) in cases.into_iter().zip([BYTES, "CAs", "endpoints", "policy rules"]) {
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

/// Returns a signed update that edits the orderer organisation's MSP.
fn msp_update(current: &Bundle, edit: impl FnOnce(&mut FabricMspConfig)) -> Bytes {
    let mut next = current.config().clone();
    edit_msp(
        group(next.channel_group.as_mut().unwrap(), "Orderer/OrdererOrg"),
        edit,
    );
    let update = compute_update::compute_update(current.channel_id().as_str(), current.config(), &next);
    signed(&update.unwrap(), &[&orderer_admin()])
}

fn exceeded_unit(current: &Bundle, update: Bytes) -> &'static str {
    match propose_config_update(current, update) {
        Err(ProposeError::Refused(IntakeRefusal::Share(exceeded))) => exceeded.unit,
        other => panic!("expected an exceeded share, got {:?}", other.map(drop)),
    }
}

/// Adds `count` root CAs with one subject, and `admins` administrators of the first.
fn add_namesakes(msp: &mut FabricMspConfig, count: usize, admins: usize) {
    let roots: Vec<_> = (0..count)
        .map(|_| Issuer::root(&Spec::ca("twin"), p256()))
        .collect();
    msp.root_certs.extend(roots.iter().map(Issuer::pem));
    msp.admins
        .extend(vec![roots[0].issue_pem(&Spec::leaf("admin"), &p256()); admins]);
}

#[test]
fn expensive_msp_is_refused_before_it_is_read() {
    let current = roomy();
    let update = msp_update(&current, |msp| add_namesakes(msp, 30, 70));
    let (unit, work) = measure(|| exceeded_unit(&current, update.clone()));
    assert_eq!(unit, COST);
    assert_eq!(work.verifications, 1, "only the signer's certificate");
    authorised_config(&current, update).expect("a vote should not apply the limit");
}

#[test]
fn lists_count_once_for_each_ca_with_their_key_id() {
    let current = roomy();
    let root = Issuer::root(&Spec::ca("root"), ecdsa(Curve::P521));
    let update = msp_update(&current, |msp| {
        let version = |serial| {
            root.issue_pem(
                &Spec {
                    serial,
                    ..Spec::ca("root")
                },
                &root.key,
            )
        };
        msp.root_certs.extend((1..=6).map(version));
        msp.revocation_list = vec![root.revocation_list(&[9], &root.key, Some(&root)).into(); 100];
    });
    assert_eq!(exceeded_unit(&current, update), COST);
}

#[test]
fn msp_with_expensive_creators_is_refused() {
    let current = roomy();
    let namesakes = |count| msp_update(&current, |msp| add_namesakes(msp, count, 0));
    propose_config_update(&current, namesakes(32)).unwrap();
    assert_eq!(exceeded_unit(&current, namesakes(33)), CERTIFICATE_COST);
}

#[test]
fn identities_in_policies_count_even_if_unused() {
    use protos::wire::common::msp_principal::Classification;
    use protos::wire::common::{MspPrincipal, SignaturePolicyEnvelope};
    let listed = MspPrincipal {
        principal_classification: Classification::Identity as i32,
        principal: crate::testing::org1_admin().serialized().clone(),
    };
    let unused = SignaturePolicyEnvelope {
        identities: vec![listed; COST_MAX / CERTIFICATE_COST_MAX],
        ..SignaturePolicyEnvelope::default()
    };
    let usual = roomy();
    let grown = edited(&usual, |root| {
        let policy = group(root, "Orderer/OrdererOrg")
            .policies
            .get_mut("Readers")
            .unwrap();
        let encoded = &mut policy.policy.as_mut().unwrap().value;
        *encoded = [&encoded[..], &unused.encode_to_vec()].concat().into();
    });
    assert_eq!(check_growth(&usual, &grown).unwrap_err().unit, COST);
}

#[test]
fn large_honest_msp_is_accepted_and_read_once() {
    let current = roomy();
    let root = Issuer::root(&Spec::ca("large"), ecdsa(Curve::P521));
    let update = msp_update(&current, |msp| {
        msp.root_certs.push(root.pem());
        for number in 0..110 {
            let ca = root.issue_ca(&Spec::ca(format!("ca{number}").leak()), ecdsa(Curve::P521));
            msp.intermediate_certs.push(ca.pem());
            msp.revocation_list
                .push(ca.revocation_list(&[9; 140], &ca.key, Some(&ca)).into());
        }
    });
    let (next, work) = measure(|| propose_config_update(&current, update).unwrap().bundle);
    assert!(work.verifications <= 6 * 110, "{work:?}");
    let reread = || Bundle::reusing(next.channel_id().clone(), next.config().clone(), next.msps());
    assert_eq!(measure(reread).1.verifications, 0);
}

#[test]
fn checking_for_faults_does_not_verify_lists_again() {
    let current = roomy();
    let root = Issuer::root(&Spec::ca("revoking"), p256());
    let verifications = |count| {
        let update = msp_update(&current, |msp| {
            msp.root_certs.push(root.pem());
            msp.revocation_list = vec![root.revocation_list(&[9], &root.key, Some(&root)).into(); count];
        });
        let next = propose_config_update(&current, update).unwrap().bundle;
        measure(|| crate::known_good::faults(&next)).1.verifications
    };
    assert_eq!(verifications(1), verifications(50));
}

#[test]
fn group_above_the_cost_limit_can_still_revoke() {
    let root = Issuer::root(&Spec::ca("large"), ecdsa(Curve::P521));
    let admin = root.issue_pem(&Spec::leaf("admin"), &p256());
    let with_lists = |count| {
        let mut config = roomy().config().clone();
        let org = group(config.channel_group.as_mut().unwrap(), "Orderer/OrdererOrg");
        edit_msp(org, |msp| {
            msp.root_certs.push(root.pem());
            msp.admins.extend(vec![admin.clone(); COST_MAX / 8]);
            msp.revocation_list = vec![root.revocation_list(&[9], &root.key, Some(&root)).into(); count];
        });
        config
    };
    let current = with_lists(0);
    assert!(highest_cost(&current) > COST_MAX);
    assert_eq!(super::check_growth(&current, &with_lists(1)), Ok(()));
    assert_eq!(
        super::check_growth(&current, &with_lists(2)).unwrap_err().unit,
        COST
    );
}

#[test]
fn lists_of_unknown_cas_count() {
    let other = Issuer::root(&Spec::ca("other"), p256());
    let mut org = group(
        &mut roomy().config().channel_group.clone().unwrap(),
        "Orderer/OrdererOrg",
    )
    .clone();
    let before = cost(&org);
    edit_msp(&mut org, |msp| {
        msp.revocation_list = vec![other.revocation_list(&[9], &other.key, Some(&other)).into(); 10];
    });
    assert_eq!(cost(&org), before + 10);
}
