use super::*;
use crate::identity::der::encode;
use crate::identity::testing::{Issuer, Spec, p256, sequence};

/// Checks a CA certificate with these settings against Go's rules. Ordain must be able to parse it.
fn check_ca(spec: &Spec) -> Result<(), GoFault> {
    let der = Issuer::root(spec, p256()).der;
    Certificate::from_der(&der).expect("the certificate parses");
    check_certificate(&der)
}

fn with(last: u8, critical: bool, value: Vec<u8>) -> Spec {
    Spec {
        has_key_id: last != 14,
        more: vec![(last, critical, value)],
        ..Spec::ca("odd")
    }
}

#[test]
fn usual_certificates_have_no_fault() {
    let root = Issuer::root(&Spec::ca("root"), p256());
    let spec = Spec {
        dns_names: vec!["a.example.com"],
        permitted_dns: vec!["example.com"],
        ..Spec::leaf("a")
    };
    assert_eq!(check_certificate(&root.issue(&spec, &p256())), Ok(()));
    for serial in [&[0x7f][..], &[0, 0x80], &[0], &[1, 0, 0xff]] {
        let spec = Spec {
            raw_serial: Some(serial),
            ..Spec::ca("root")
        };
        assert_eq!(check_ca(&spec), Ok(()), "{serial:?}");
    }
}

#[test]
fn serial_numbers_are_positive_and_in_shortest_form() {
    for (serial, fault) in [
        (&[0x80, 1][..], GoFault::NegativeSerial),
        (&[0xff], GoFault::NegativeSerial),
        (&[0, 0x7f], GoFault::LongSerial),
        (&[0xff, 0x80], GoFault::LongSerial),
    ] {
        let spec = Spec {
            raw_serial: Some(serial),
            ..Spec::ca("root")
        };
        assert_eq!(check_ca(&spec), Err(fault), "{serial:?}");
    }
}

#[test]
fn forbidden_critical_extensions_are_rejected() {
    let id = encode(OCTET_STRING, &[&[1; 20]]);
    let issuer = sequence(&encode(0x80, &[&[1; 20]]));
    for (last, value, name) in [
        (14, id, "subjectKeyIdentifier"),
        (35, issuer, "authorityKeyIdentifier"),
    ] {
        assert_eq!(
            check_ca(&with(last, true, value.clone())),
            Err(GoFault::Critical(name))
        );
        assert_eq!(check_ca(&with(last, false, value)), Ok(()));
    }
}

#[test]
fn critical_policy_extensions_are_rejected() {
    let never = sequence(&encode(0x80, &[&[0]]));
    for (last, value, name) in [
        (36, never, "policyConstraints"),
        (54, vec![INTEGER, 1, 0], "inhibitAnyPolicy"),
    ] {
        assert_eq!(
            check_ca(&with(last, true, value.clone())),
            Err(GoFault::CriticalAndNew(name))
        );
        assert_eq!(check_ca(&with(last, false, value)), Ok(()));
    }
}

#[test]
fn forms_that_go_cannot_parse_are_rejected() {
    let policy = |id: &[u8]| sequence(&encode(OBJECT_IDENTIFIER, &[id]));
    let twice = sequence(&[policy(&[0x2a, 3]), policy(&[0x2a, 3])].concat());
    // 2.25 followed by a 35-bit arc, as in UUID-based identifiers.
    let long = sequence(&policy(&[0x69, 0x90, 0x80, 0x80, 0x80, 0]));
    let uri = sequence(&encode(0x86, &[b"http://a b/"]));
    for (last, value, name) in [
        (32, twice, "certificatePolicies"),
        (32, long, "certificatePolicies"),
        (17, uri, "subjectAltName"),
    ] {
        assert_eq!(check_ca(&with(last, false, value)), Err(GoFault::Form(name)));
    }
}

#[test]
fn revocation_list_serial_numbers_are_checked() {
    let root = Issuer::root(&Spec::ca("root"), p256());
    let list = root.revocation_list(&[1, 0x81], &root.key, Some(&root));
    let signed = Reader::new(&list).sequence().unwrap().element().unwrap();
    assert_eq!(check_revocation_list(signed), Ok(()));
    let time = [GENERALIZED_TIME, 1, b'Z'];
    let long = sequence(&[&[INTEGER, 2, 0, 1][..], &time].concat());
    let fields = [sequence(&[]), sequence(&[]), time.to_vec(), sequence(&long)].concat();
    assert_eq!(
        check_revocation_list(&sequence(&fields)),
        Err(GoFault::LongSerial)
    );
    let none = [sequence(&[]), sequence(&[]), time.to_vec()].concat();
    assert_eq!(check_revocation_list(&sequence(&none)), Ok(()));
}
