//! Certificates and revocation lists that the owner of a CA key can make.

use identity::{Certificate, SigningIdentity};
use protos::der::{BIT_STRING, OBJECT_IDENTIFIER, OCTET_STRING, Reader, SEQUENCE, encode, encode_unsigned};

/// Positions of the fields in the signed part of a certificate (RFC 5280 §4.1).
pub(super) const SERIAL: usize = 1;
const ALGORITHM: usize = 2;
const VALIDITY: usize = 4;
const SUBJECT: usize = 5;
pub(super) const PUBLIC_KEY: usize = 6;

const AUTHORITY_KEY_IDENTIFIER: &[u8] = &[0x55, 0x1d, 0x23];
const IMPLICIT_0: u8 = 0x80;
const EXPLICIT_0: u8 = 0xa0;

/// A CA's certificate and key.
pub(crate) struct Issuer(pub(super) SigningIdentity);

impl Issuer {
    /// Returns `model` with this CA's key and signature, and with another serial number.
    pub(crate) fn imitate(&self, model: &Certificate, index: usize) -> String {
        let own = signed_fields(self.0.certificate());
        let serial = encode_unsigned(&(index + 1).to_be_bytes());
        let mut fields = signed_fields(model);
        fields[SERIAL] = &serial;
        fields[ALGORITHM] = own[ALGORITHM];
        fields[PUBLIC_KEY] = own[PUBLIC_KEY];
        self.sign("CERTIFICATE", &fields)
    }

    pub(crate) fn revoke(&self, identities: &[&SigningIdentity]) -> String {
        let own = signed_fields(self.0.certificate());
        let mut validity = Reader::new(own[VALIDITY]).sequence().unwrap();
        let [start, end] = [(); 2].map(|()| validity.element().unwrap());
        let entry = |identity: &&SigningIdentity| {
            encode(SEQUENCE, &[signed_fields(identity.certificate())[SERIAL], start])
        };
        let entries: Vec<_> = identities.iter().flat_map(entry).collect();
        let key_id = encode(IMPLICIT_0, &[self.0.certificate().subject_key_id().unwrap()]);
        let extension = [
            encode(OBJECT_IDENTIFIER, &[AUTHORITY_KEY_IDENTIFIER]),
            encode(OCTET_STRING, &[&encode(SEQUENCE, &[&key_id])]),
        ];
        let extensions = encode(SEQUENCE, &[&encode(SEQUENCE, &[&extension.concat()])]);
        let version_2 = encode_unsigned(&[1]);
        let fields: [&[u8]; 7] = [
            &version_2,
            own[ALGORITHM],
            own[SUBJECT],
            start,
            end,
            &encode(SEQUENCE, &[&entries]),
            &encode(EXPLICIT_0, &[&extensions]),
        ];
        self.sign("X509 CRL", &fields)
    }

    fn sign(&self, label: &str, fields: &[&[u8]]) -> String {
        let signed = encode(SEQUENCE, fields);
        let algorithm = signed_fields(self.0.certificate())[ALGORITHM];
        let signature = encode(BIT_STRING, &[&[0], &self.0.sign(&signed)]);
        let der = encode(SEQUENCE, &[&signed, algorithm, &signature]);
        super::contents::to_pem(label, der)
    }
}

fn signed_fields(certificate: &Certificate) -> Vec<&[u8]> {
    let mut signed = Reader::new(certificate.der())
        .sequence()
        .unwrap()
        .sequence()
        .unwrap();
    std::iter::from_fn(|| signed.element()).collect()
}
