//! Replaces the crate `idemix` in builds without pairing arithmetic. MSP definitions pass unchecked, and every identity is refused.

#![expect(
    dead_code,
    clippy::unnecessary_wraps,
    clippy::unused_self,
    reason = "mirrors the function signatures of the crate that it replaces"
)]

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this binary was built without the Cargo feature `idemix`")]
pub struct Error;

pub(crate) struct Credential<'a> {
    pub(crate) encoded: &'a [u8],
    pub(crate) secret: &'a [u8],
    pub(crate) unit: &'a str,
    pub(crate) role: u8,
    pub(crate) enrolment_id: &'a str,
    pub(crate) revocation_information: &'a [u8],
}

#[derive(Clone)]
pub(crate) enum Pseudonym {}

impl Pseudonym {
    pub(crate) fn decode(_: &[u8]) -> Result<Self, Error> {
        Err(Error)
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        match *self {}
    }
}

pub(crate) struct IssuerKey;

impl IssuerKey {
    pub(crate) fn decode(_: &[u8]) -> Result<Self, Error> {
        Ok(Self)
    }

    pub(crate) fn verify_credential(&self, _: &Credential<'_>) -> Result<(), Error> {
        Ok(())
    }

    pub(crate) fn verify_proof(&self, _: &[u8], _: &str, _: u8) -> Result<Pseudonym, Error> {
        Err(Error)
    }

    pub(crate) fn verify_signature(&self, _: &Pseudonym, _: &[u8], _: &[u8]) -> Result<(), Error> {
        Err(Error)
    }
}

pub(crate) mod canonical {
    use super::{Credential, Error};

    pub(crate) struct Epoch {
        pub(crate) number: i64,
        pub(crate) signed: Vec<u8>,
        pub(crate) signature: Vec<u8>,
    }

    pub(crate) fn check_issuer_key(_: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    pub(crate) fn check_issuer_key_fields(_: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    pub(crate) fn check_credential(_: &Credential<'_>) -> Result<(), Error> {
        Ok(())
    }

    pub(crate) fn check_pseudonym(_: &[u8], _: &[u8]) -> Result<(), Error> {
        Err(Error)
    }

    pub(crate) fn check_signature(_: &[u8]) -> Result<(), Error> {
        Err(Error)
    }

    pub(crate) fn check_proof(_: &[u8]) -> Result<Epoch, Error> {
        Err(Error)
    }
}
