//! Tests of identity validation.

use super::*;

#[test]
fn all_keys_of_identities_and_authorities_may_be_mixed() {
    let keys = || {
        use crate::ecdsa::Curve::{P224, P256, P384, P521};
        vec![ecdsa(P224), ecdsa(P256), ecdsa(P384), ecdsa(P521), ed25519()]
    };
    let mut cas = keys();
    cas.extend([rsa(false), rsa(true)]);
    for ca in cas {
        let root = Issuer::root(&Spec::ca("root"), ca);
        let msp = msp(&settings(&[&root], &[]));
        for key in keys() {
            let pem = root.issue_pem(&Spec::leaf("user"), &key);
            let identity = msp.deserialize(&serialized(pem)).unwrap();
            assert_eq!(identity.validate(), Ok(()), "{:?}", identity.public_key());
            assert!(identity.verify(b"message", &key.signer().sign(b"message")));
        }
    }
}

#[test]
fn rsa_keys_are_never_identities_and_ed25519_ones_only_at_level_3() {
    let root = root();
    let msp = msp(&settings(&[&root], &[]));
    let rsa = validate_with_key(&msp, &root, &Spec::leaf("user"), &rsa(false));
    assert_eq!(broken(rsa), BrokenRule::KeyAlgorithm(KeyAlgorithm::Rsa));
    let lower = Msp::new(&config(&settings(&[&root], &[])), MspLevel::V1_4_3).unwrap();
    let ed25519 = validate_with_key(&lower, &root, &Spec::leaf("user"), &ed25519());
    assert_eq!(broken(ed25519), BrokenRule::KeyAlgorithm(KeyAlgorithm::Ed25519));
}

#[test]
fn ca_certificate_is_not_a_valid_identity() {
    let root = root();
    let msp = msp(&settings(&[&root], &[]));
    let own = msp.deserialize(&serialized(root.pem())).unwrap();
    assert_eq!(broken(own.validate()), BrokenRule::Authority);
    let below = validate_issued(
        &msp,
        &root,
        &Spec {
            ca: Some(true),
            ..Spec::leaf("user")
        },
    );
    assert_eq!(broken(below), BrokenRule::Authority);
}

#[test]
fn a_root_above_an_intermediate_issues_no_identities() {
    let root = root();
    let mid = root.issue_ca(&Spec::ca("mid"), p256());
    let msp = msp(&settings(&[&root], &[&mid]));
    assert_eq!(validate_issued(&msp, &mid, &Spec::leaf("user")), Ok(()));
    let by_root = broken(validate_issued(&msp, &root, &Spec::leaf("user")));
    assert!(matches!(by_root, BrokenRule::InnerIssuer { .. }));
}

#[test]
fn chain_is_validated_one_second_after_leaf_start() {
    let root = Issuer::root(
        &Spec {
            end: "20270101000000Z",
            ..Spec::ca("root")
        },
        p256(),
    );
    let msp = msp(&settings(&[&root], &[]));
    let from = |start| {
        validate_issued(
            &msp,
            &root,
            &Spec {
                start,
                ..Spec::leaf("user")
            },
        )
    };
    assert_eq!(
        from("20261231235959Z"),
        Ok(()),
        "the root ends in that very second"
    );
    assert!(matches!(
        chain_fault(from("20270101000000Z")),
        ChainError::UnknownAuthority { .. }
    ));
    let past = Spec {
        start: "20260101000000Z",
        end: "20260102000000Z",
        ..Spec::leaf("user")
    };
    assert_eq!(validate_issued(&msp, &root, &past), Ok(()), "expired long ago");
}

#[test]
fn ambiguous_chain_is_rejected() {
    let key = p256();
    let pkcs8 = crate::testing::ecdsa_pkcs8(crate::ecdsa::Curve::P256);
    let same_key = || TestKey::Signer(crate::Signer::from_der(&pkcs8).unwrap());
    let root = Issuer::root(&Spec::ca("root"), same_key());
    let again = Issuer::root(
        &Spec {
            serial: 2,
            ..Spec::ca("root")
        },
        same_key(),
    );
    let msp = msp(&settings(&[&root, &again], &[]));
    let result = validate_with_key(&msp, &root, &Spec::leaf("user"), &key);
    assert!(matches!(
        chain_fault(result),
        ChainError::Ambiguous { chains: 2, .. }
    ));
}

#[test]
fn extended_usage_if_present_must_include_servers() {
    let root = root();
    let msp = msp(&settings(&[&root], &[]));
    let with = |usages: &[&'static [u8]]| {
        validate_issued(
            &msp,
            &root,
            &Spec {
                extended_usage: usages.to_vec(),
                ..Spec::leaf("user")
            },
        )
    };
    for good in [&[][..], &[EKU_SERVER], &[EKU_CLIENT, EKU_SERVER], &[EKU_ANY]] {
        assert_eq!(with(good), Ok(()));
    }
    assert!(matches!(
        chain_fault(with(&[EKU_CLIENT])),
        ChainError::Usage { .. }
    ));
}

#[test]
fn an_unknown_critical_extension_invalidates() {
    let root = root();
    let msp = msp(&settings(&[&root], &[]));
    let result = validate_issued(
        &msp,
        &root,
        &Spec {
            has_unknown_critical: true,
            ..Spec::leaf("user")
        },
    );
    assert!(matches!(
        chain_fault(result),
        ChainError::UnhandledCritical { .. }
    ));
}

#[test]
fn name_constraints_apply_to_alternative_and_common_names() {
    let spec = Spec {
        permitted_dns: vec!["example.com"],
        ..Spec::ca("root")
    };
    let root = Issuer::root(&spec, p256());
    let msp = msp(&settings(&[&root], &[]));
    let with = |name, dns_names: &[&'static str]| {
        validate_issued(
            &msp,
            &root,
            &Spec {
                dns_names: dns_names.to_vec(),
                ..Spec::leaf(name)
            },
        )
    };
    assert_eq!(with("User1@org.example.com", &[]), Ok(()), "no host");
    assert_eq!(with("peer0.example.com", &["peer0.example.com"]), Ok(()));
    assert!(matches!(
        chain_fault(with("peer0.example.com", &[])),
        ChainError::NameConstraintsWithoutNames { .. }
    ));
    assert!(matches!(
        chain_fault(with("peer0", &["peer0.elsewhere.com"])),
        ChainError::UnknownAuthority {
            fault: Some(crate::LinkFault::Name),
            ..
        }
    ));
}

#[test]
fn path_length_limits_are_enforced() {
    let root = Issuer::root(
        &Spec {
            path_length: Some(0),
            ..Spec::ca("root")
        },
        p256(),
    );
    assert_eq!(
        validate_issued(&msp(&settings(&[&root], &[])), &root, &Spec::leaf("user")),
        Ok(())
    );
    let mid = root.issue_ca(&Spec::ca("mid"), p256());
    // The intermediate is one step below the root and within the limit, but the certificates it issues are not.
    let msp = msp(&settings(&[&root], &[&mid]));
    assert!(matches!(
        chain_fault(validate_issued(&msp, &mid, &Spec::leaf("user"))),
        ChainError::UnknownAuthority {
            fault: Some(crate::LinkFault::PathLength),
            ..
        }
    ));
}

#[test]
fn an_issuer_without_cert_sign_issues_nothing() {
    let spec = Spec {
        key_usage: Some(DIGITAL_SIGNATURE),
        ..Spec::ca("root")
    };
    let root = Issuer::root(&spec, ed25519());
    let msp = msp(&settings(&[&root], &[]));
    assert!(matches!(
        chain_fault(validate_issued(&msp, &root, &Spec::leaf("user"))),
        ChainError::UnknownAuthority {
            fault: Some(crate::LinkFault::NotSigned),
            ..
        }
    ));
}

#[test]
fn only_a_list_that_the_issuer_signed_revokes() {
    let (root, other) = (root(), root());
    let user = Spec {
        serial: 7,
        ..Spec::leaf("user")
    };
    let with = |lists: Vec<Vec<u8>>, user: &Spec| {
        let revocation_list = lists.into_iter().map(Bytes::from).collect();
        let msp = msp(&FabricMspConfig {
            revocation_list,
            ..settings(&[&root], &[])
        });
        validate_issued(&msp, &root, user)
    };
    let genuine = || root.revocation_list(&[3, 7], &root.key, Some(&root));
    let forged = || root.revocation_list(&[7], &other.key, Some(&root));
    let from_other_issuer = || other.revocation_list(&[7], &other.key, Some(&other));
    assert_eq!(broken(with(vec![genuine()], &user)), BrokenRule::Revoked);
    assert_eq!(
        with(
            vec![genuine()],
            &Spec {
                serial: 8,
                ..user.clone()
            }
        ),
        Ok(())
    );
    assert_eq!(with(vec![forged(), from_other_issuer()], &user), Ok(()));
    assert_eq!(
        broken(with(vec![forged(), genuine()], &user)),
        BrokenRule::Revoked
    );
    let unnamed = root.revocation_list(&[9], &root.key, None);
    assert_eq!(
        broken(with(vec![unnamed], &user)),
        BrokenRule::UnnamedRevocationList
    );
}

#[test]
fn a_required_unit_must_come_from_its_certifier() {
    let root = root();
    let (one, two) = ("mid one", "mid two");
    let one = root.issue_ca(&Spec::ca(one), p256());
    let two = root.issue_ca(&Spec::ca(two), p256());
    let msp = msp(&FabricMspConfig {
        organizational_unit_identifiers: vec![ou("sales", one.pem())],
        ..settings(&[&root], &[&one, &two])
    });
    let sales = Spec {
        units: vec!["client", "sales"],
        ..Spec::leaf("user")
    };
    assert_eq!(validate_issued(&msp, &one, &sales), Ok(()));
    assert!(matches!(
        broken(validate_issued(&msp, &two, &sales)),
        BrokenRule::Unit { .. }
    ));
    assert!(matches!(
        broken(validate_issued(&msp, &one, &Spec::leaf("user"))),
        BrokenRule::Unit { .. }
    ));
}

#[test]
fn exactly_one_node_ou_under_its_certifier() {
    let root = root();
    let one = root.issue_ca(&Spec::ca("mid one"), p256());
    let two = root.issue_ca(&Spec::ca("mid two"), p256());
    let mut with = settings(&[&root], &[&one, &two]);
    with.fabric_node_ous.as_mut().unwrap().client_ou_identifier = Some(ou("client", one.pem()));
    let msp = msp(&with);
    let units = |issuer: &Issuer, units: &[&'static str]| {
        validate_issued(
            &msp,
            issuer,
            &Spec {
                units: units.to_vec(),
                ..Spec::leaf("user")
            },
        )
    };
    assert_eq!(units(&one, &["client", "sales"]), Ok(()));
    assert_eq!(units(&two, &["peer"]), Ok(()));
    let other_certifier = BrokenRule::NodeOuCertifier {
        unit: "client".to_owned(),
    };
    assert_eq!(broken(units(&two, &["client"])), other_certifier);
    for (wrong, found) in [
        (&[][..], 0),
        (&["sales"], 0),
        (&["client", "peer"], 2),
        (&["client", "client"], 2),
    ] {
        assert_eq!(
            broken(units(&one, wrong)),
            BrokenRule::NodeOuCount { found },
            "{wrong:?}"
        );
    }
}

#[test]
fn admin_node_ou_is_ignored_below_1_4_3() {
    let root = root();
    let msp = Msp::new(&config(&settings(&[&root], &[])), MspLevel::V1_3).unwrap();
    let units = |units: &[&'static str]| {
        validate_issued(
            &msp,
            &root,
            &Spec {
                units: units.to_vec(),
                ..Spec::leaf("user")
            },
        )
    };
    assert_eq!(units(&["client", "admin"]), Ok(()));
    assert_eq!(broken(units(&["admin"])), BrokenRule::NodeOuCount { found: 0 });
}
