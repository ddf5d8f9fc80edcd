use bytes::Bytes;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, GeneralSubtree, IsCa, Issuer, KeyPair, NameConstraints,
};
use rustls::CertificateError;

use super::*;
use crate::server_name;

type Der = CertificateDer<'static>;

struct Ca {
    params: CertificateParams,
    key: KeyPair,
    der: Der,
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Ca {
    fn root(name: &str) -> Self {
        let mut params = named(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let der = params.self_signed(&key).unwrap().into();
        Self { params, key, der }
    }

    fn sign(&self, params: &CertificateParams, key: &KeyPair) -> Der {
        let issuer = Issuer::from_params(&self.params, &self.key);
        params.signed_by(key, &issuer).unwrap().into()
    }

    fn intermediate(&self, name: &str) -> Self {
        let mut ca = Self::root(name);
        ca.der = self.sign(&ca.params, &ca.key);
        ca
    }

    fn issue(&self) -> Der {
        self.sign(
            &named("peer"),
            &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        )
    }

    /// Certifies the name and the public key of `other`, which needs no secret of `other`.
    fn imitate(&self, other: &Self, edit: impl FnOnce(&mut CertificateParams)) -> Der {
        let mut params = other.params.clone();
        edit(&mut params);
        self.sign(&params, &other.key)
    }
}

/// Returns the results for `chain` as a client and as a server.
fn results(trusted: &[Der], chain: &[Der]) -> [Result<(), Error>; 2] {
    let cas = Authorities::new(trusted);
    let name = server_name("localhost").unwrap();
    [
        cas.check_client(&chain[0], &chain[1..], UnixTime::now()),
        cas.check_server(&chain[0], &chain[1..], &name, UnixTime::now()),
    ]
}

/// Returns certificates that another organisation can list to interfere with `ca`.
fn imitations(ca: &Ca, name: &str) -> Vec<Der> {
    let faulty = Ca::root("faulty");
    let mut listed: Vec<_> = (0..101).map(|_| Ca::root(name).der).collect();
    listed.extend([
        faulty.imitate(ca, |params| params.not_after = rcgen::date_time_ymd(2001, 1, 1)),
        faulty.imitate(ca, |params| params.is_ca = IsCa::ExplicitNoCa),
        faulty.imitate(ca, |params| {
            params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        }),
        faulty.imitate(ca, |params| {
            params.name_constraints = Some(NameConstraints {
                permitted_subtrees: Vec::new(),
                excluded_subtrees: vec![GeneralSubtree::DnsName("localhost".to_owned())],
            });
        }),
        Der::from(&b"no certificate"[..]),
    ]);
    listed
}

#[test]
fn imitations_of_a_ca_cause_no_rejection() {
    let root = Ca::root("root");
    let middle = root.intermediate("middle");
    let faulty = [imitations(&root, "root"), imitations(&middle, "middle")].concat();
    for chain in [vec![root.issue()], vec![middle.issue(), middle.der.clone()]] {
        for listed in faulty.iter().map(std::slice::from_ref).chain([&faulty[..]]) {
            let trusted = [listed, std::slice::from_ref(&root.der)].concat();
            assert_eq!(results(&trusted, &chain), [Ok(()), Ok(())]);
        }
    }
}

#[test]
fn namesake_does_not_verify_a_certificate() {
    let chain = [Ca::root("root").issue()];
    assert!(
        results(&[Ca::root("root").der], &chain)
            .iter()
            .all(Result::is_err)
    );
    let unknown = Err(CertificateError::UnknownIssuer.into());
    assert_eq!(
        results(&[Ca::root("other").der], &chain),
        [unknown.clone(), unknown]
    );
}

#[test]
fn namesake_does_not_hide_the_cause_of_a_rejection() {
    let root = Ca::root("root");
    let mut middle = Ca::root("middle");
    middle.params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let chain = [middle.issue(), root.sign(&middle.params, &middle.key)];
    for trusted in [
        [root.der.clone(), Ca::root("middle").der],
        [Ca::root("middle").der, root.der.clone()],
    ] {
        for result in results(&trusted, &chain) {
            let message = crate::fault::certificate_fault(&result.unwrap_err());
            assert!(message.contains("has expired"), "{message}");
        }
    }
}

#[test]
fn unordered_and_cross_signed_intermediates_are_used() {
    let [old, new] = ["old", "new"].map(Ca::root);
    let upper = old.intermediate("upper");
    let lower = upper.intermediate("lower");
    let crossed = new.sign(&upper.params, &upper.key);
    let chain = [lower.issue(), crossed, upper.der, old.der.clone(), lower.der];
    for root in [old, new] {
        assert_eq!(results(&[root.der], &chain), [Ok(()), Ok(())]);
    }
}

#[test]
fn many_intermediates_do_not_multiply_the_candidates() {
    let cas = Authorities::new(&[Ca::root("root").der, Ca::root("other").der]);
    let intermediates: Vec<_> = (0..50).map(|_| Ca::root("root").der).collect();
    let certificate = Ca::root("root").issue();
    let peer = Presented::new(&certificate, &intermediates);
    let lengths: Vec<_> = cas.candidates(&peer).map(|(_, path)| path.len()).collect();
    assert_eq!(lengths, [0, 1, 1, 1, 1, 1, 1, 1]);
}

#[test]
fn oversized_list_of_subjects_is_omitted_entirely() {
    let small = Ca::root("root").der;
    let large = Ca::root(&"x".repeat(SUBJECT_BYTES_MAX)).der;
    assert_eq!(Authorities::new(std::slice::from_ref(&small)).subjects().len(), 1);
    assert!(Authorities::new(&[small, large]).subjects().is_empty());
}

fn organisations(lists: &[(&str, &[&Ca])]) -> OrganisationCas {
    OrganisationCas::new(lists.iter().map(|(name, cas)| {
        let cas = cas.iter().map(|ca| Bytes::copy_from_slice(&ca.der));
        ((*name).to_owned(), cas.collect())
    }))
}

#[test]
fn copied_cas_do_not_give_the_owners_quota_key() {
    let [root, namesake, second] = ["root", "root", "second"].map(Ca::root);
    let middle = root.intermediate("middle");
    let correct = [middle.issue(), middle.der.clone()];
    for copy in [&root, &middle] {
        let cas = organisations(&[("A", &[&namesake, &second, copy]), ("B", &[&root])]);
        let key = |chain: &[Der]| cas.quota_key(chain, UnixTime::now());
        let faulty = [namesake.issue(), middle.der.clone()];
        assert_eq!(cas.verifying(&correct, UnixTime::now()), ["A", "B"].into());
        assert_eq!(cas.verifying(&faulty, UnixTime::now()), ["A"].into());
        assert_ne!(key(&faulty), key(&correct));
        assert_eq!(key(&faulty), key(&[second.issue()]));
        assert_ne!(key(&[Ca::root("root").issue()]), key(&correct));
    }
}

#[test]
fn copied_local_ca_keeps_a_separate_quota_key() {
    let [local, faulty] = ["local", "faulty"].map(Ca::root);
    let cas = organisations(&[("A", &[&faulty, &local])]).with_local(std::slice::from_ref(&local.der));
    let key = |ca: &Ca| cas.quota_key(&[ca.issue()], UnixTime::now());
    assert_ne!(key(&local), key(&faulty));
}

#[test]
fn namesakes_of_many_organisations_are_limited_without_displacing_a_ca() {
    use super::organisations::{NAMESAKES_MAX, limit_namesakes};
    let ca = |name| Bytes::copy_from_slice(&Ca::root(name).der);
    let namesakes: Vec<_> = (0..16).map(|_| ca("root")).collect();
    let correct = vec![ca("root"), ca("root"), ca("tail")];
    let mut listed = vec![namesakes; 100];
    listed.push(correct.clone());
    let kept = limit_namesakes(&listed);
    assert_eq!(kept.concat().len(), NAMESAKES_MAX + 1);
    assert_eq!(kept[100], correct);
}
