use proptest::prelude::*;

use super::*;
use crate::testing::{Issuer, Spec, ed25519, p256};

#[test]
fn lists_parse_from_der_and_crl_pem() {
    let root = Issuer::root(&Spec::ca("root"), p256());
    let der = root.revocation_list(&[7], &root.key, Some(&root));
    assert!(RevocationList::read(&der).is_some());
    assert!(RevocationList::read(pem::encode("X509 CRL", &der).as_bytes()).is_some());
    assert!(RevocationList::read(pem::encode("CERTIFICATE", &der).as_bytes()).is_none());
    assert!(RevocationList::read(&[&der[..], b"x"].concat()).is_none());
}

#[test]
fn leading_zeros_in_serials_are_ignored() {
    assert_eq!(trimmed(&[0, 0x80]), [0x80]);
    assert!(trimmed(&[0]).is_empty());
}

proptest! {
    #[test]
    fn arbitrary_list_bytes_never_panic(
        bytes in proptest::collection::vec(any::<u8>(), 0..200),
        position in any::<proptest::sample::Index>(),
        flip in 1..=255_u8,
    ) {
        let _ = RevocationList::read(&bytes);
        let root = Issuer::root(&Spec::ca("root"), ed25519());
        let mut der = root.revocation_list(&[7, 9], &root.key, Some(&root));
        let position = position.index(der.len());
        der[position] ^= flip;
        let _ = RevocationList::read(&der);
    }
}
