//! Imitations of the default profiles of common CAs. Intake must accept them wherever Fabric does.

use crate::der::{BMP, DNS, IA5, PRINTABLE, TRUE, URI, UTF8, attribute, int, oid, seq, tagged};
use crate::keys::Kind;
use crate::x509::{ACCESS, BASIC, CLIENT, Draft, EXTENDED, Form, ISSUER_ID, KEY_ID, POINTS, SERVER, USAGE};

pub(crate) const CERTIFICATES: &[Form] = &[
    ("ca-cryptogen", cryptogen),
    ("ca-fabric-ca", fabric_ca),
    ("ca-openssl", openssl),
    ("ca-vault", vault),
    ("ca-cert-manager", cert_manager),
    ("ca-active-directory", active_directory),
    ("ca-aws", aws),
];

/// cryptogen and cert-manager issue no lists.
pub(crate) const LISTS: &[Form] = &[
    ("ca-fabric-ca", |x| x.set("2.5.29.20", int(1))),
    ("ca-openssl", |x| {
        x.version.clear();
        x.extensions.clear();
    }),
    ("ca-vault", numbered_rsa_list),
    ("ca-aws", |x| {
        numbered_rsa_list(x);
        x.file = |_, der| der;
    }),
    ("ca-active-directory", |x| {
        numbered_rsa_list(x);
        x.set("1.3.6.1.4.1.311.21.1", int(0));
        x.set("1.3.6.1.4.1.311.21.4", x.end.clone());
        x.set("2.5.29.46", points(LDAP));
        x.file = |_, der| der;
    }),
];

const LDAP: &str = "ldap:///CN=Corp%20CA,CN=Public%20Key%20Services,DC=test?certificateRevocationList?base";

fn numbered_rsa_list(x: &mut Draft) {
    x.issuer_key = Kind::Rsa(2048);
    x.set("2.5.29.20", int(1_700_000_000_000));
}

fn points(uri: &str) -> Vec<u8> {
    seq(&[&seq(&[&tagged(0xa0, tagged(0xa0, tagged(URI, uri)))])])
}

fn publish_at(x: &mut Draft, uri: &str) {
    x.set(POINTS, points(uri));
    x.set(
        ACCESS,
        seq(&[&seq(&[&oid("1.3.6.1.5.5.7.48.2"), &tagged(URI, uri)])]),
    );
}

/// Identities keep their ECDSA keys, which Fabric requires.
fn base(x: &mut Draft, ca_key: Kind, serial_bytes: usize) {
    x.issuer_key = ca_key;
    x.serial = tagged(2, vec![0x5a; serial_bytes]);
    x.identify_issuer();
    if x.is_ca {
        x.key = ca_key;
    } else {
        x.critical(BASIC, seq(&[]));
    }
}

fn allow_tls(x: &mut Draft) {
    x.set(EXTENDED, seq(&[&oid(CLIENT), &oid(SERVER)]));
}

fn cryptogen(x: &mut Draft) {
    base(x, Kind::P256, 16);
    x.name.extend(attribute("2.5.4.6", PRINTABLE, "US"));
    if x.is_ca {
        x.critical(USAGE, [3, 2, 1, 0xa6]);
        x.set(KEY_ID, tagged(4, [1; 32]));
        allow_tls(x);
    }
}

fn fabric_ca(x: &mut Draft) {
    base(x, Kind::P256, 20);
    if x.is_ca {
        return x.critical(BASIC, seq(&[TRUE, &int(1)]));
    }
    let unit = |name| seq(&[&oid("2.5.4.11"), &tagged(PRINTABLE, name)]);
    x.name
        .extend(tagged(0x31, [unit("department1"), unit("org1")].concat()));
    x.alias(DNS, "Build_Host.local");
    x.set("1.2.3.4.5.6.7.8.1", r#"{"attrs":{"hf.EnrollmentID":"user"}}"#);
}

/// `req -x509` for CAs, and `x509 -req`, which issues version 1, for identities.
fn openssl(x: &mut Draft) {
    base(x, Kind::Rsa(2048), 20);
    x.name
        .extend(attribute("1.2.840.113549.1.9.1", IA5, "pki@a.test"));
    x.remove(USAGE);
    x.set(
        ISSUER_ID,
        seq(&[
            &tagged(0x80, "root"),
            &tagged(0xa1, tagged(0xa4, seq(&[&x.name]))),
            &[0x82, 1, 1],
        ]),
    );
    x.file = |text, _| format!("Certificate:\n    Data:\n{text}").into();
    if !x.is_ca {
        x.version.clear();
        x.extensions.clear();
    }
}

fn vault(x: &mut Draft) {
    base(x, Kind::Rsa(2048), 20);
    x.alias(DNS, "a.test");
    publish_at(x, "http://vault.test:8200/v1/pki/crl");
    x.file = |text, _| text.trim_end().into();
    if !x.is_ca {
        x.remove(BASIC);
        x.critical(USAGE, [3, 2, 3, 0xa8]);
        allow_tls(x);
    }
}

fn cert_manager(x: &mut Draft) {
    base(x, Kind::Rsa(2048), 16);
    x.critical(USAGE, if x.is_ca { [3, 2, 2, 0xa4] } else { [3, 2, 5, 0xa0] });
    x.alias(DNS, "*.orderer.svc.cluster.local");
}

fn active_directory(x: &mut Draft) {
    base(x, Kind::Rsa(2048), 19);
    x.name
        .extend(attribute("0.9.2342.19200300.100.1.25", IA5, "test"));
    x.set("1.3.6.1.4.1.311.20.2", tagged(BMP, b"\0C\0A"));
    publish_at(x, LDAP);
    x.file = |text, _| text.replace('\n', "\r\n").into();
    if x.is_ca {
        x.set(USAGE, [3, 2, 1, 0x86]);
        return x.set("1.3.6.1.4.1.311.21.1", int(0));
    }
    x.remove(BASIC);
    x.set(
        "1.3.6.1.4.1.311.21.7",
        seq(&[&oid("1.3.6.1.4.1.311.21.8.16245382.12313948.1.14"), &int(100)]),
    );
    x.alias(
        0xa0,
        [
            oid("1.3.6.1.4.1.311.20.2.3"),
            tagged(0xa0, tagged(UTF8, "user@a.test")),
        ]
        .concat(),
    );
    allow_tls(x);
}

fn aws(x: &mut Draft) {
    base(x, Kind::Rsa(2048), 16);
    publish_at(x, "http://bucket.test/crl/0a1b2c3d.crl");
    x.critical(USAGE, if x.is_ca { [3, 2, 1, 0x86] } else { [3, 2, 5, 0xa0] });
    if !x.is_ca {
        x.set(BASIC, seq(&[]));
        allow_tls(x);
    }
}
