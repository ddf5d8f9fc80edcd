//! Tests for cases that have no conformance vectors: time handling, rejected input, and cleanup after errors.

use std::time::{Duration, SystemTime};

use x509_parser::prelude::*;

use super::*;

fn org(domain: &str) -> OrgSpec {
    OrgSpec::new(OrgKind::Orderer, domain, KeyType::Ed25519).with_node("o", &[])
}

/// Returns all paths under `root`, along with each file's content.
fn contents(root: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path.clone());
                found.push((path, Vec::new()));
            } else {
                found.push((path.clone(), std::fs::read(&path).unwrap()));
            }
        }
    }
    found.sort();
    found
}

#[test]
fn validity_is_whole_minutes_backdated_by_five() {
    let at = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000 + 29);
    let org = OrgSpec::new(OrgKind::Peer, "a.test", KeyType::Ed25519);
    let tree = org.files(at).unwrap();
    let (_, certificate, _) = tree
        .files()
        .find(|(path, ..)| path.starts_with("peerOrganizations/a.test/ca") && path.extension().is_some())
        .unwrap();
    let pem = ::pem::parse(certificate).unwrap();
    let (_, certificate) = X509Certificate::from_der(pem.contents()).unwrap();
    assert_eq!(certificate.validity().not_before.timestamp(), 1_800_000_000 - 300);
}

#[test]
fn certificates_state_no_location_by_default() {
    let tree = org("a.test").files(SystemTime::now()).unwrap();
    let blocks = tree.files().filter_map(|(_, text, _)| ::pem::parse(text).ok());
    let certificates: Vec<_> = blocks.filter(|block| block.tag() == "CERTIFICATE").collect();
    assert!(!certificates.is_empty());
    for block in certificates {
        let (_, certificate) = X509Certificate::from_der(block.contents()).unwrap();
        let subject = certificate.subject();
        let location = subject.iter_country().chain(subject.iter_state_or_province());
        assert_eq!(location.chain(subject.iter_locality()).count(), 0, "{subject}");
    }
}

#[test]
fn existing_files_are_never_replaced() {
    let root = tempfile::tempdir().unwrap();
    let now = SystemTime::now();
    let made = make(root.path(), &[org("a.test")], now).unwrap();
    let key = made[0].node_msp("o.a.test").join("keystore/priv_sk");
    let before = std::fs::read(&key).unwrap();
    let error = make(root.path(), &[org("b.test"), org("a.test")], now).unwrap_err();
    assert!(matches!(error, CryptoError::Exists { .. }), "{error}");
    assert_eq!(std::fs::read(&key).unwrap(), before);
    assert!(!root.path().join("ordererOrganizations/b.test").exists());
}

#[test]
fn private_keys_are_readable_only_by_owner() {
    use std::os::unix::fs::PermissionsExt as _;
    let root = tempfile::tempdir().unwrap();
    let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("o", &[]);
    let made = make(root.path(), &[org], SystemTime::now()).unwrap();
    for path in [
        made[0].node_msp("o.a.test").join("keystore/priv_sk"),
        made[0].node_tls("o.a.test").join("server.key"),
        made[0].user_tls("Admin@a.test").join("client.key"),
    ] {
        assert_eq!(
            std::fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }
}

#[test]
fn non_ascii_host_name_is_rejected() {
    let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("ö", &[]);
    let error = org.files(SystemTime::now()).unwrap_err();
    assert!(matches!(error, CryptoError::HostName { .. }), "{error}");
}

#[test]
fn mapped_ipv4_address_is_encoded_as_ipv4() {
    let names = ["::ffff:10.0.0.1", "fd00::5", "10.0.0.2"];
    let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("o", &names);
    let tree = org.files(SystemTime::now()).unwrap();
    let (_, certificate, _) = tree
        .files()
        .find(|(path, ..)| path.ends_with("tls/server.crt"))
        .unwrap();
    let pem = ::pem::parse(certificate).unwrap();
    let (_, certificate) = X509Certificate::from_der(pem.contents()).unwrap();
    let names = certificate.subject_alternative_name().unwrap().unwrap();
    let addresses = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::IPAddress(bytes) => Some(bytes.to_vec()),
        _ => None,
    });
    let long = "fd00::5".parse::<std::net::Ipv6Addr>().unwrap().octets().to_vec();
    assert_eq!(
        addresses.collect::<Vec<_>>(),
        [vec![10, 0, 0, 1], long, vec![10, 0, 0, 2]]
    );
}

#[test]
fn replaced_organisation_keeps_old_folder() {
    let root = tempfile::tempdir().unwrap();
    let now = SystemTime::now();
    let key = |org: &OrgPaths| std::fs::read(org.root().join("ca/priv_sk")).unwrap();
    let first = key(&make(root.path(), &[org("a.test")], now).unwrap()[0]);
    let second = key(&make_anew(root.path(), &[org("a.test"), org("b.test")], now).unwrap()[0]);
    let third = key(&make_anew(root.path(), &[org("a.test")], now).unwrap()[0]);
    let old = |name: &str| key(&OrgPaths::below(root.path(), OrgKind::Orderer, name));
    assert_eq!((old("a.test.old"), old("a.test.old2")), (first, second.clone()));
    assert!(third != second);
}

#[test]
fn failure_leaves_files_unchanged() {
    let root = tempfile::tempdir().unwrap();
    let now = SystemTime::now();
    make(root.path(), &[org("a.test")], now).unwrap();
    // A file where a folder is expected makes the write fail partway.
    std::fs::write(root.path().join("peerOrganizations"), "").unwrap();
    let before = contents(root.path());
    let peers = OrgSpec::new(OrgKind::Peer, "p.test", KeyType::P256);
    let orgs = [org("a.test"), org("b.test"), peers];
    for outcome in [
        make(root.path(), &orgs[1..], now).map(drop),
        make_anew(root.path(), &orgs, now).map(drop),
        extend(root.path(), &orgs, now).map(drop),
    ] {
        assert!(matches!(outcome, Err(CryptoError::Write { .. })), "{outcome:?}");
        assert!(contents(root.path()) == before);
    }
    let new = root.path().join("new");
    let bad = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("ö", &[]);
    make(&new, &[org("b.test"), bad], now).unwrap_err();
    assert!(!new.exists());
}

#[test]
fn extend_adds_only_missing_members() {
    for node_ous in [true, false] {
        let root = tempfile::tempdir().unwrap();
        let now = SystemTime::now();
        let first = OrgSpec {
            node_ous,
            ..OrgSpec::new(OrgKind::Peer, "a.test", KeyType::P256).with_node("p0", &[])
        };
        make(root.path(), std::slice::from_ref(&first), now).unwrap();
        let before = contents(root.path());
        let more = [first.with_node("p1", &[]).with_users(1), org("b.test")];
        let outcome = extend(root.path(), &more, now).unwrap();
        assert_eq!(outcome[0].added, ["p1.a.test", "User1@a.test"]);
        assert_eq!((outcome[0].is_new, outcome[1].is_new), (false, true));
        let after = contents(root.path());
        assert!(before.iter().all(|known| after.contains(known)));
        let cas = [
            &outcome[0].paths.root().join("ca"),
            &outcome[0].paths.msp().join("cacerts"),
        ]
        .map(|folder| std::fs::read(folder.join("ca.a.test-cert.pem")).unwrap());
        let trusted = outcome[0]
            .paths
            .node_msp("p1.a.test")
            .join("cacerts/ca.a.test-cert.pem");
        assert_eq!(std::fs::read(trusted).unwrap(), cas[0]);
        let again = extend(root.path(), &more, now).unwrap();
        assert!(again.iter().all(|org| org.added.is_empty() && !org.is_new));
        assert!(contents(root.path()) == after);
    }
}

#[test]
fn unusable_ca_is_named_in_error() {
    let root = tempfile::tempdir().unwrap();
    let now = SystemTime::now();
    let ca = make(root.path(), &[org("a.test")], now).unwrap()[0]
        .root()
        .join("ca");
    let more = [org("a.test").with_node("o2", &[])];
    let (key, certificate) = (ca.join("priv_sk"), ca.join("ca.a.test-cert.pem"));
    let refusal = |change: &dyn Fn()| {
        let before = (std::fs::read(&key).unwrap(), std::fs::read(&certificate).unwrap());
        change();
        let error = extend(root.path(), &more, now).unwrap_err().to_string();
        std::fs::write(&key, before.0).unwrap();
        std::fs::write(&certificate, before.1).unwrap();
        error
    };
    let other = OrgSpec::new(OrgKind::Peer, "x", KeyType::P256)
        .files(now)
        .unwrap();
    let other_key = other
        .files()
        .find(|(path, ..)| path.ends_with("ca/priv_sk"))
        .unwrap()
        .1;
    for (error, named, reason) in [
        (
            refusal(&|| std::fs::write(&key, "junk").unwrap()),
            &key,
            "no PEM private key",
        ),
        (
            refusal(&|| std::fs::write(&key, pem_block("ENCRYPTED PRIVATE KEY", b"x")).unwrap()),
            &key,
            "the key is encrypted; decrypt it",
        ),
        (
            refusal(&|| std::fs::write(&key, other_key).unwrap()),
            &certificate,
            "does not match the key",
        ),
        (
            refusal(&|| std::fs::write(&certificate, "junk").unwrap()),
            &certificate,
            "PEM",
        ),
        (refusal(&|| std::fs::remove_file(&key).unwrap()), &ca, "_sk"),
        (
            refusal(&|| std::fs::remove_file(&certificate).unwrap()),
            &ca,
            ".pem",
        ),
    ] {
        assert!(
            error.contains(&named.display().to_string()) && error.contains(reason),
            "{error}"
        );
    }
    extend(root.path(), &more, now).unwrap();
}

#[test]
fn duplicate_domain_is_rejected() {
    let root = tempfile::tempdir().unwrap();
    let twice = [org("a.test"), org("a.test")];
    let error = make(root.path(), &twice, SystemTime::now()).unwrap_err();
    assert!(matches!(error, CryptoError::Twice { .. }), "{error}");
}

/// Reads a certificate from an organisation's folder.
fn certificate_of(org: &OrgPaths, file: &str) -> identity::Certificate {
    let pem = std::fs::read(org.root().join(file)).unwrap();
    identity::Certificate::from_pem(&pem).unwrap()
}

#[test]
fn new_node_inherits_role_and_local_names() {
    let root = tempfile::tempdir().unwrap();
    let now = SystemTime::now();
    let first = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("o1", &LOCAL_NAMES);
    let made = make(root.path(), std::slice::from_ref(&first), now).unwrap();
    let roles = made[0].msp().join("config.yaml");
    let renamed = std::fs::read_to_string(&roles)
        .unwrap()
        .replace(": orderer", ": node");
    std::fs::write(&roles, &renamed).unwrap();

    let short = OrgSpec {
        node_ous: false,
        ..OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("o2", &[])
    };
    extend(root.path(), &[short], now).unwrap();
    let enrolled = certificate_of(&made[0], "orderers/o2.a.test/msp/signcerts/o2.a.test-cert.pem");
    assert_eq!(enrolled.organizational_units(), ["node"]);
    let own = made[0].node_msp("o2.a.test").join("config.yaml");
    assert_eq!(std::fs::read_to_string(own).unwrap(), renamed);
    let tls = certificate_of(&made[0], "orderers/o2.a.test/tls/server.crt");
    let tls = rustls::pki_types::CertificateDer::from(tls.der().to_vec());
    for host in ["o2", "localhost", "127.0.0.1"] {
        assert!(sdk::tls::holds_for(&tls, host), "{host}");
    }
}

#[test]
fn renewal_keeps_key_and_names_within_ca_validity() {
    let root = tempfile::tempdir().unwrap();
    let now = SystemTime::now();
    let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::Ed25519).with_node("o1", &["127.0.0.1"]);
    let made = make(root.path(), std::slice::from_ref(&org), now).unwrap();
    // This node's certificates expire a year before their CAs.
    let earlier = now - Duration::from_hours(365 * 24);
    extend(root.path(), &[org.with_node("o2", &["127.0.0.1"])], earlier).unwrap();
    for file in [
        "orderers/o2.a.test/tls/server.crt",
        "orderers/o2.a.test/msp/signcerts/o2.a.test-cert.pem",
    ] {
        let old = certificate_of(&made[0], file);
        let pem = std::fs::read_to_string(made[0].root().join(file)).unwrap();
        let renewed = renew(root.path(), &pem, now).unwrap();
        let new = identity::Certificate::from_pem(renewed.pem.as_bytes()).unwrap();
        assert!(new.public_key() == old.public_key());
        assert_eq!(new.organizational_units(), old.organizational_units());
        assert_eq!(new.common_name(), "o2.a.test");
        assert!(new.expires_at() > old.expires_at() && new.expires_at() == renewed.expires_at);
        let hosts = |certificate: &identity::Certificate| {
            sdk::tls::names::hosts(&rustls::pki_types::CertificateDer::from(
                certificate.der().to_vec(),
            ))
        };
        assert_eq!(hosts(&new), hosts(&old));
        let again = renew(root.path(), &renewed.pem, now).unwrap_err();
        assert!(matches!(again, RenewalError::AuthorityExpires { .. }), "{again}");
    }
    let ca = std::fs::read_to_string(made[0].tls_ca()).unwrap();
    let refused = renew(root.path(), &ca, now).unwrap_err();
    assert!(matches!(refused, RenewalError::Authority), "{refused}");
    let elsewhere = tempfile::tempdir().unwrap();
    let server = std::fs::read_to_string(made[0].node_tls("o1.a.test").join("server.crt")).unwrap();
    let refused = renew(elsewhere.path(), &server, now).unwrap_err();
    assert!(matches!(refused, RenewalError::NoAuthority { .. }), "{refused}");
}

#[test]
fn absolute_host_name_is_certified_without_its_dot() {
    let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("o", &["o.svc.test."]);
    let tree = org.files(SystemTime::now()).unwrap();
    let (_, certificate, _) = tree
        .files()
        .find(|(path, ..)| path.ends_with("tls/server.crt"))
        .unwrap();
    let der = ::pem::parse(certificate).unwrap().into_contents().into();
    assert!(sdk::tls::holds_for(&der, "o.svc.test."));
    assert!(sdk::tls::holds_for(&der, "o.svc.test"));
}

#[test]
fn ca_key_is_found_among_other_key_files() {
    let (root, now) = (tempfile::tempdir().unwrap(), SystemTime::now());
    let made = make(root.path(), &[org("a.test"), org("b.test")], now).unwrap();
    let ca = made[0].root().join("ca");
    std::fs::copy(made[1].root().join("ca/priv_sk"), ca.join("0_sk")).unwrap();
    std::fs::write(ca.join("1_sk"), "junk").unwrap();
    extend(root.path(), &[org("a.test").with_node("o2", &[])], now).unwrap();
}
