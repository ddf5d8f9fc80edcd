//! Puts each form into each position of a config or request.

use bytes::Bytes;
use prost::Message as _;
use protos::wire::common::ConfigGroup;
use protos::wire::msp::{FabricCryptoConfig, FabricMspConfig, SigningIdentityInfo};

use crate::channel::{
    CA, Case, IMPLICIT, NODE, SIGNATURE, SIGNED_BY, at, channel, msp, organization, raft_metadata,
    role_policy, set_policy, set_raft, set_value, unit,
};
use crate::der::{IP, field};
use crate::keys::Kind;
use crate::x509::{Draft, Form, Issued};
use crate::{forms, policies, profiles};

/// Both versions of Fabric support this channel capability.
pub(crate) const V2: &str = "V2_0";

/// Returns all cases, with names such as `cert.FORM.POSITION` that are also their channel names.
pub(crate) fn all() -> Vec<(String, Case)> {
    let mut all = Vec::new();
    let mut add = |kind: &str, form: &str, cases: Vec<(&str, Case)>| {
        all.extend(
            cases
                .into_iter()
                .map(|(position, case)| (format!("{kind}.{form}.{position}"), case)),
        );
    };
    for form in [forms::SHARED, forms::CERTIFICATES, profiles::CERTIFICATES].concat() {
        add("cert", form.0, certificate_cases(form));
    }
    for form in [forms::SHARED, forms::LISTS, profiles::LISTS].concat() {
        add("crl", form.0, list_cases(form));
    }
    for (root, (name, leaf)) in forms::PAIRS {
        let root = Draft::ca("root").with(root).self_signed();
        add(
            "chain",
            name,
            identity_cases(
                V2,
                &msp(&root),
                &Draft::leaf("client").with(leaf).issued_by(&root),
            ),
        );
    }
    let large = Draft::ca("root").with(|x| x.key = Kind::Rsa(8676)).self_signed();
    add(
        "chain",
        "rsa-8676",
        identity_cases(V2, &msp(&large), &Draft::leaf("client").issued_by(&large)),
    );
    for (name, change) in SETTINGS {
        let root = Draft::ca("root").self_signed();
        let mut settings = msp(&root);
        change(&mut settings, &root);
        let levels = [("v1-4-2", "V1_4_2"), ("v2", V2), ("v3", "V3_0")];
        add(
            "msp",
            name,
            levels
                .map(|(name, capability)| (name, addition(capability, &settings)))
                .into(),
        );
    }
    for (name, suffix) in SUFFIXES {
        add(
            "encoding",
            name,
            [value_cases, request_cases]
                .iter()
                .flat_map(|cases| cases(suffix))
                .collect(),
        );
    }
    for depth in [49, 50, 200, 4000] {
        add("policy", &format!("depth-{depth}"), deep_policy_cases(depth));
    }
    for (name, cases) in policies::all() {
        add("policy", &name, cases);
    }
    for form in ADMINS {
        add("admin", form.0, admin_cases(*form));
    }
    let orderers = |capability| {
        Case::update(channel(capability), |root| {
            set_value(at(root, "Orderer"), "Orderers", "");
        })
    };
    add(
        "value",
        "orderers",
        vec![("v2", orderers(V2)), ("v3", orderers("V3_0"))],
    );
    all
}

fn addition(capability: &str, settings: &FabricMspConfig) -> Case {
    Case::update(channel(capability), |root| {
        *at(root, "Application/X") = organization(settings);
    })
}

fn changed(root: &Issued, change: impl FnOnce(&mut FabricMspConfig)) -> FabricMspConfig {
    let mut settings = msp(root);
    change(&mut settings);
    settings
}

pub(crate) fn unrelated_change(root: &mut ConfigGroup) {
    set_value(at(root, "Orderer"), "BatchTimeout", field(1, "2s"));
}

fn identity_cases(
    capability: &str,
    settings: &FabricMspConfig,
    identity: &Issued,
) -> Vec<(&'static str, Case)> {
    let signed = || Case {
        signer: ("X", identity.clone()),
        ..Case::update(addition(capability, settings).after.unwrap(), |root| {
            set_value(at(root, "Application/X"), "AnchorPeers", "");
        })
    };
    vec![
        ("signer", signed()),
        (
            "client",
            Case {
                after: None,
                ..signed()
            },
        ),
    ]
}

fn certificate_cases((_, form): Form) -> Vec<(&'static str, Case)> {
    let ca = Draft::ca("issuing CA").with(form);
    let (root, own) = (ca.root(), ca.self_signed());
    let leaf = Draft::leaf("client").with(form).issued_by(&root);
    let mut before = channel(V2);
    *at(&mut before, "Orderer/X") = organization(&changed(&CA, |x| x.tls_root_certs.push(root.file.clone())));
    let mut cases = vec![
        ("root", addition(V2, &msp(&own))),
        (
            "intermediate",
            addition(
                V2,
                &changed(&root, |x| x.intermediate_certs.push(ca.issued_by(&root).file)),
            ),
        ),
        (
            "tls-root",
            addition(V2, &changed(&CA, |x| x.tls_root_certs.push(own.file))),
        ),
        (
            "consenter",
            Case::update(before, |root| set_raft(root, &raft_metadata(&[&NODE, &leaf]))),
        ),
    ];
    cases.extend(identity_cases(V2, &msp(&root), &leaf));
    cases
}

const ADMINS: &[Form] = &[
    ("plain", |_| {}),
    ("mapped-address", |x| x.alias(IP, forms::MAPPED)),
    ("name-visible", |x| x.organization(0x1a, "a")),
    ("key-ml-dsa", |x| x.key = Kind::MlDsa(44)),
];

/// A listed administrator is added, and signs the update that removes it from the list.
fn admin_cases((_, form): Form) -> Vec<(&'static str, Case)> {
    let root = Draft::ca("root").self_signed();
    let admin = Draft::leaf("client").with(form).issued_by(&root);
    let added = addition(V2, &changed(&root, |x| x.admins.push(admin.file.clone())));
    let mut before = added.after.clone().unwrap();
    let only_admins = role_policy(SIGNED_BY, &[field(1, "X"), vec![0x10, 1]].concat());
    set_policy(at(&mut before, "Application/X"), "Admins", SIGNATURE, only_admins);
    let unlisted = field(2, msp(&root).encode_to_vec());
    let removed = Case {
        signer: ("X", admin),
        ..Case::update(before, |root| {
            set_value(at(root, "Application/X"), "MSP", unlisted);
        })
    };
    vec![("added", added), ("removed", removed)]
}

fn list_cases((_, form): Form) -> Vec<(&'static str, Case)> {
    let list = Draft::list().with(form);
    let root = list.root();
    let mut settings = changed(&root, |x| x.revocation_list.push(list.listed_by(&root)));
    let mut cases = identity_cases(V2, &settings, &Draft::leaf("client").issued_by(&root));
    cases.push(("added", addition(V2, &settings)));
    settings.intermediate_certs.push(intermediate(&root));
    cases.push(("intermediate", addition(V2, &settings)));
    cases
}

fn intermediate(root: &Issued) -> Bytes {
    Draft::ca("issuing CA").issued_by(root).file
}

/// Gives clients and peers the same OU, and lists an administrator who does not match one role's certifier.
fn share_unit(settings: &mut FabricMspConfig, root: &Issued, client: Bytes, peer: Bytes) {
    settings.root_certs.push(CA.file.clone());
    settings.admins.push(Draft::leaf("client").issued_by(root).file);
    let ous = settings.fabric_node_ous.as_mut().unwrap();
    ous.client_ou_identifier = Some(unit("client", client));
    ous.peer_ou_identifier = Some(unit("client", peer));
}

fn only_admin(settings: &mut FabricMspConfig, root: &Issued, key: Kind) {
    settings.fabric_node_ous = None;
    settings
        .admins
        .push(Draft::leaf("client").with(|x| x.key = key).issued_by(root).file);
}

fn add_tls_chain(settings: &mut FabricMspConfig, key: Kind) {
    let root = Draft::ca("TLS root").with(|x| x.key = key).self_signed();
    settings.tls_intermediate_certs.push(intermediate(&root));
    settings.tls_root_certs.push(root.file);
}

fn hashes(settings: &mut FabricMspConfig, family: &str, identity: &str) {
    settings.crypto_config = Some(FabricCryptoConfig {
        signature_hash_family: family.to_owned(),
        identity_identifier_hash_function: identity.to_owned(),
    });
}

type Setting = (&'static str, fn(&mut FabricMspConfig, &Issued));

#[rustfmt::skip]
const SETTINGS: &[Setting] = &[
    ("plain", |_, _| {}),
    ("intermediate-as-root", |x, root| x.root_certs = vec![intermediate(root)]),
    ("intermediate-among-roots", |x, root| x.root_certs.push(intermediate(root))),
    ("intermediate-as-tls-root", |x, root| x.tls_root_certs.push(intermediate(root))),
    ("chain-file-as-root", |x, root| x.root_certs = vec![[intermediate(root), root.file.clone()].concat().into()]),
    ("root-as-intermediate", |x, root| x.intermediate_certs.push(root.file.clone())),
    ("root-twice", |x, root| x.root_certs.push(root.file.clone())),
    ("root-ed25519", |x, _| x.root_certs.push(Draft::ca("second").with(|x| x.key = Kind::Ed25519).self_signed().file)),
    ("tls-intermediate-alone", |x, root| x.tls_intermediate_certs.push(intermediate(root))),
    ("tls-intermediate-ml-dsa", |x, _| add_tls_chain(x, Kind::MlDsa(65))),
    ("signing-identity-empty", |x, _| x.signing_identity = Some(SigningIdentityInfo::default())),
    ("signing-identity", |x, root| x.signing_identity = Some(SigningIdentityInfo { public_signer: root.file.clone(), private_signer: None })),
    ("shared-ou-first-certified", |x, root| share_unit(x, root, CA.file.clone(), Bytes::new())),
    ("shared-ou-last-certified", |x, root| share_unit(x, root, Bytes::new(), CA.file.clone())),
    ("certifier-lone-cr", |x, root| x.organizational_unit_identifiers.push(unit("a", [root.file.trim_ascii(), b"\r"].concat().into()))),
    ("admin-ecdsa", |x, root| only_admin(x, root, Kind::P256)),
    ("admin-ed25519", |x, root| only_admin(x, root, Kind::Ed25519)),
    ("admin-rsa", |x, root| only_admin(x, root, Kind::Rsa(2048))),
    ("hash-sha3", |x, _| hashes(x, "SHA3", "SHA3_256")),
    ("hash-family-unknown", |x, _| hashes(x, "MD5", "")),
    ("identity-hash-unknown", |x, _| hashes(x, "", "MD5")),
];

const SUFFIXES: &[(&str, &[u8])] = &[
    ("unknown-field", &[0x78, 1]),
    ("first-field-fixed", &[0x0d, 0, 0, 0, 0]),
    ("second-field-group", &[0x13, 0x14]),
    ("second-field-number", &[0x10, 0]),
    ("first-field-cut-short", &[0x09, 0]),
];

fn value_cases(suffix: &[u8]) -> Vec<(&'static str, Case)> {
    let with = |message: &[u8]| [message, suffix].concat();
    let value =
        |path, name, value: Vec<u8>| Case::update(channel(V2), |root| set_value(at(root, path), name, value));
    let extended = |path, name| value(path, name, with(&at(&mut channel(V2), path).values[name].value));
    let policy = |kind, policy| {
        Case::update(channel(V2), |root| {
            set_policy(at(root, "Application"), "P", kind, policy);
        })
    };
    let member = field(1, "O");
    let mut settings = addition(V2, &msp(&CA));
    set_value(
        at(settings.after.as_mut().unwrap(), "Application/X"),
        "MSP",
        field(2, with(&msp(&CA).encode_to_vec())),
    );
    vec![
        ("msp", settings),
        ("shared-msp", extended("Application/O", "MSP")),
        ("capabilities", extended("", "Capabilities")),
        ("batch-timeout", extended("Orderer", "BatchTimeout")),
        ("acls", value("Application", "ACLs", with(&[]))),
        (
            "anchor-peer",
            value(
                "Application/O",
                "AnchorPeers",
                field(1, with(&field(1, "127.0.0.1"))),
            ),
        ),
        (
            "raft",
            Case::update(channel(V2), |root| {
                set_raft(root, &with(&raft_metadata(&[&NODE])));
            }),
        ),
        ("implicit-policy", policy(IMPLICIT, with(&field(1, "Admins")))),
        (
            "policy",
            policy(SIGNATURE, with(&role_policy(SIGNED_BY, &member))),
        ),
        ("rule", policy(SIGNATURE, role_policy(&with(SIGNED_BY), &member))),
        ("role", policy(SIGNATURE, role_policy(SIGNED_BY, &with(&member)))),
    ]
}

fn request_cases(suffix: &[u8]) -> Vec<(&'static str, Case)> {
    let case = |message, suffix| Case {
        suffix: (message, suffix),
        ..Case::update(channel(V2), unrelated_change)
    };
    let messages = [
        "creator",
        "signature-header",
        "signature",
        "update",
        "update-envelope",
        "channel-header",
        "payload",
        "envelope",
    ];
    let mut cases: Vec<_> = messages
        .map(|message| (message, case(message, suffix.to_vec())))
        .into();
    cases.push(("read-set", case("update", field(2, suffix))));
    cases.push(("write-set", case("update", field(3, suffix))));
    cases
}

fn deep_policy_cases(depth: usize) -> Vec<(&'static str, Case)> {
    let rule = (0..depth).fold(SIGNED_BY.to_vec(), |rule, _| {
        field(2, [vec![8, 1], field(2, rule)].concat())
    });
    let added = Case::update(channel(V2), |root| {
        set_policy(
            at(root, "Orderer"),
            "Admins",
            SIGNATURE,
            role_policy(&rule, &field(1, "O")),
        );
    });
    vec![
        (
            "evaluated",
            Case::update(added.after.clone().unwrap(), unrelated_change),
        ),
        ("added", added),
    ]
}
