use super::*;
use crate::Certificate;
use crate::der::encode;
use crate::testing::{Issuer, Spec, p256, sequence};

/// Checks a CA certificate with these settings against Go's rules. Ordain must be able to parse it.
fn check_ca(spec: &Spec) -> Result<(), GoFault> {
    let der = Issuer::root(spec, p256()).der;
    check_certificate(&der)
}

fn check_certificate(der: &[u8]) -> Result<(), GoFault> {
    read(
        Certificate::from_der(der)
            .expect("the certificate parses")
            .raw_tbs(),
    )
    .map(drop)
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
fn forms_that_go_cannot_parse_are_rejected() {
    let policy = |id: &[u8]| sequence(&encode(OBJECT_IDENTIFIER, &[id]));
    let twice = sequence(&[policy(&[0x2a, 3]), policy(&[0x2a, 3])].concat());
    let uri = sequence(&encode(0x86, &[b"http://a b/"]));
    for (last, value, name) in [(32, twice, "certificatePolicies"), (17, uri, "subjectAltName")] {
        assert_eq!(check_ca(&with(last, false, value)), Err(GoFault::Form(name)));
    }
}

#[test]
fn times_are_converted_to_unix_seconds() {
    for (tag, text, expected) in [
        (UTC_TIME, "700101000001Z", Some(1)),
        (UTC_TIME, "7001010001Z", Some(60)),
        (UTC_TIME, "700101000000-0130", Some(5400)),
        (UTC_TIME, "000101000000Z", Some(946_684_800)),
        (UTC_TIME, "700101000000+0000", None),
        (GENERALIZED_TIME, "19700101010000+0100", Some(0)),
        (GENERALIZED_TIME, "19700230000000Z", None),
        (GENERALIZED_TIME, "19700101000000.5Z", None),
    ] {
        assert_eq!(
            time(&mut Reader::new(&encode(tag, &[text.as_bytes()]))),
            expected,
            "{text}"
        );
    }
}
