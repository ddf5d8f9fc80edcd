//! Replaces the crate `idemix` in builds without pairing arithmetic. MSP definitions pass unchecked, and every identity is refused.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this binary was built without the Cargo feature `idemix`")]
pub struct Error;

pub struct Credential<'a> {
    pub encoded: &'a [u8],
    pub secret: &'a [u8],
    pub unit: &'a str,
    pub role: u8,
    pub enrolment_id: &'a str,
    pub revocation_information: &'a [u8],
}

#[derive(Clone)]
pub enum Pseudonym {}

impl Pseudonym {
    pub fn decode(_: &[u8]) -> Result<Self, Error> {
        Err(Error)
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        match *self {}
    }
}

pub struct IssuerKey;

impl IssuerKey {
    pub fn decode(_: &[u8]) -> Result<Self, Error> {
        Ok(Self)
    }

    pub fn verify_credential(&self, _: &Credential<'_>) -> Result<(), Error> {
        Ok(())
    }

    pub fn verify_proof(&self, _: &[u8], _: &str, _: u8) -> Result<Pseudonym, Error> {
        Err(Error)
    }

    pub fn verify_signature(&self, _: &Pseudonym, _: &[u8], _: &[u8]) -> Result<(), Error> {
        Err(Error)
    }
}

pub mod canonical {
    use super::{Credential, Error};

    pub struct Epoch {
        pub number: i64,
        pub signed: Vec<u8>,
        pub signature: Vec<u8>,
    }

    pub fn check_issuer_key(_: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    pub fn check_issuer_key_fields(_: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    pub fn check_credential(_: &Credential<'_>) -> Result<(), Error> {
        Ok(())
    }

    pub fn check_pseudonym(_: &[u8], _: &[u8]) -> Result<(), Error> {
        Err(Error)
    }

    pub fn check_signature(_: &[u8]) -> Result<(), Error> {
        Err(Error)
    }

    pub fn check_proof(_: &[u8]) -> Result<Epoch, Error> {
        Err(Error)
    }
}
