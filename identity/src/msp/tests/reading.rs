//! Tests of identity parsing.

use super::*;

#[test]
fn a_high_s_certificate_is_the_same_identity_as_its_low_s_form() {
    let root = root();
    let msp = msp(&settings(&[&root], &[]));
    let high = root.issue(
        &Spec {
            has_high_s: true,
            ..Spec::leaf("user")
        },
        &p256(),
    );
    let certificate = Certificate::from_der(&high).unwrap();
    let low = certificate.with_low_s(root.key.signer().public_key()).unwrap();
    let read = |der: &[u8]| {
        msp.deserialize(&serialized(crate::testing::certificate_pem(der)))
            .unwrap()
    };
    let (from_high, from_low) = (read(&high), read(low.der()));
    assert!(from_high.is_same(&from_low) && from_high.validate().is_ok());
    assert_ne!(from_high.der(), &high);
}

#[test]
fn parsing_ecdsa_signed_certificate_requires_its_chain() {
    let (root, other) = (root(), root());
    let msp = msp(&settings(&[&root], &[]));
    let outsider = msp.deserialize(&serialized(other.issue_pem(&Spec::leaf("user"), &p256())));
    assert!(matches!(outsider, Err(IdentityError::Chain { .. })));
    let other = Issuer::root(&Spec::ca("other"), ed25519());
    let outsider = msp.deserialize(&serialized(other.issue_pem(&Spec::leaf("user"), &p256())));
    assert!(matches!(
        outsider.unwrap().validate(),
        Err(IdentityError::Chain { .. })
    ));
}

#[test]
fn wrong_msp_id_or_malformed_bytes_are_rejected() {
    let root = root();
    let msp = msp(&FabricMspConfig {
        name: "Other".to_owned(),
        ..settings(&[&root], &[])
    });
    let pem = root.issue_pem(&Spec::leaf("user"), &p256());
    let error = msp.deserialize(&serialized(pem)).unwrap_err();
    assert!(matches!(error, IdentityError::OtherMsp { .. }));
    assert_eq!(msp.deserialize(&[0xff]).unwrap_err(), IdentityError::Malformed);
}

#[test]
fn an_unknown_hash_family_fails_ecdsa_only() {
    let root = root();
    let crypto = FabricCryptoConfig {
        signature_hash_family: "MD5".to_owned(),
        ..Default::default()
    };
    let msp = msp(&FabricMspConfig {
        crypto_config: Some(crypto),
        ..settings(&[&root], &[])
    });
    for (key, verifies) in [(p256(), false), (ed25519(), true)] {
        let identity = msp
            .deserialize(&serialized(root.issue_pem(&Spec::leaf("user"), &key)))
            .unwrap();
        assert_eq!(
            identity.verify(b"message", &key.signer().sign(b"message")),
            verifies
        );
    }
}

#[test]
fn chain_identifier_hashes_cas_with_configured_function() {
    let root = root();
    for (name, algorithm) in [
        ("", &digest::SHA256),
        ("SHA384", &digest::SHA384),
        ("SHA3_256", &digest::SHA3_256),
        ("SHA3_384", &digest::SHA3_384),
    ] {
        let crypto = FabricCryptoConfig {
            identity_identifier_hash_function: name.to_owned(),
            ..Default::default()
        };
        let msp = msp(&FabricMspConfig {
            crypto_config: Some(crypto),
            ..settings(&[&root], &[])
        });
        let certificate = Certificate::from_der(&root.issue(&Spec::leaf("user"), &p256())).unwrap();
        let status = msp.compute_status(&Arc::new(certificate), None);
        let expected = digest::digest(algorithm, &root.der);
        assert_eq!(
            status.chain_identifier.as_deref(),
            Some(expected.as_ref()),
            "{name}"
        );
    }
}
