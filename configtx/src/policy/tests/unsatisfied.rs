//! Tests of the error messages for unsatisfied policies.

use super::*;

/// Returns the error message of the policy `name` for these signers.
fn error_text(world: &World, root: &ConfigGroup, name: &str, signed: &[&Signed]) -> String {
    let tree = world.tree(root).unwrap();
    tree.evaluate(name, &views(signed)).unwrap_err().to_string()
}

#[test]
fn error_names_identity_and_required_roles() {
    let (world, mut root) = (World::new(), channel());
    let both = signature(n_out_of(1, vec![signed_by(1), signed_by(2)]));
    root.policies.insert("Both".to_owned(), both);
    let peer = world.signed_by("peer");
    for (policy, roles) in [("Writers", "Org.client"), ("Both", "Org.admin, Org.client")] {
        assert_eq!(
            error_text(&world, &root, policy, &[&peer]),
            format!("policy /Channel/{policy} is not satisfied: Org (OU=peer) matches none of {roles}")
        );
    }
}

#[test]
fn error_explains_rejected_identity_or_signature() {
    let (world, root) = (World::new(), channel());
    let client = world.signed_by("client");
    let changed = Signed {
        data: b"other".to_vec(),
        ..clone(&client)
    };
    let unread = Signed {
        identity: b"junk".to_vec(),
        ..clone(&client)
    };
    for (signed, reason) in [
        (&changed, "the signature does not verify"),
        (&unread, "creator is not a serialized identity"),
        (
            &world.signed_by("CLIENT"),
            "0 of the certificate's OUs map to a role",
        ),
        (&World::new().signed_by("client"), "signed by unknown authority"),
    ] {
        let error_text = error_text(&world, &root, "Writers", &[signed]);
        assert!(error_text.contains(reason), "{reason} in {error_text}");
    }
}

#[test]
fn error_reports_too_few_signatures() {
    let (world, mut root) = (World::new(), channel());
    let two = signature(n_out_of(2, vec![signed_by(1), signed_by(1)]));
    root.policies.insert("Two".to_owned(), two);
    let admin = world.signed_by("admin");
    assert_eq!(
        error_text(&world, &root, "Two", &[&admin, &admin]),
        "policy /Channel/Two is not satisfied: not enough valid signatures: only 1 of 2 signatures were accepted"
    );
}

#[test]
fn error_abbreviates_long_principal_list() {
    let (world, mut root) = (World::new(), channel());
    let unit = |number: usize| MspPrincipal {
        principal_classification: Classification::OrganizationUnit as i32,
        principal: protos::wire::common::OrganizationUnit {
            msp_identifier: "Org".to_owned(),
            organizational_unit_identifier: format!("unit{number}"),
            ..Default::default()
        }
        .encode_to_vec()
        .into(),
    };
    let any = n_out_of(1, (0..5000).map(signed_by).collect());
    let many = SignaturePolicyEnvelope {
        identities: (0..5000).map(unit).collect(),
        ..envelope(any)
    };
    root.policies
        .insert("Many".to_owned(), entry(1, many.encode_to_vec()));
    let error_text = error_text(&world, &root, "Many", &[&world.signed_by("client")]);
    assert!(
        error_text.ends_with("Org with OU unit7, ...") && error_text.len() < 400,
        "{error_text}"
    );
}
