//! The rules for the Idemix signer of a request that only some Fabric releases apply (`docs/spec/rules.md` §10.4).

use aws_lc_rs::digest::{SHA256, digest};
use protos::limits::contents;
use protos::wire::common::msp_role::MspRoleType;
use protos::wire::msp::SerializedIdemixIdentity;

use super::scheme::canonical;
use super::{IdemixError, IdemixIdentity, IdemixMsp};
use crate::IdentityError;
use crate::ecdsa::Pair;

/// The field number of the text `schema`, which Fabric's Idemix library adds to `SerializedIdemixIdentity`.
const SCHEMA: u32 = 6;

impl IdemixIdentity {
    /// See [`AnyIdentity::check_idemix_request`](crate::AnyIdentity::check_idemix_request).
    pub(crate) fn check_request(&self, signature: &[u8]) -> Result<(), IdentityError> {
        self.check_pseudonym()?;
        let check = || {
            self.encoding.clone()?;
            match MspRoleType::try_from(self.role.role) {
                Ok(MspRoleType::Orderer) | Err(_) => return Err(IdemixError::Role(self.role.role)),
                Ok(_) => {}
            }
            canonical::check_signature(signature).map_err(IdemixError::NotCanonical)?;
            // An invalid proof satisfies no principal in any release.
            let check_proof = || {
                self.proven()
                    .as_ref()
                    .map_or(Ok(()), |_| self.msp.check_epoch(&self.proof))
            };
            self.proof_at_intake.get_or_init(check_proof).clone()
        };
        check().map_err(|source| self.msp.error(source))
    }
}

impl IdemixMsp {
    /// Checks that a proof is canonical, and has an allowed epoch that the revocation key has signed.
    fn check_epoch(&self, proof: &[u8]) -> Result<(), IdemixError> {
        let epoch = canonical::check_proof(proof).map_err(IdemixError::NotCanonical)?;
        let (found, expected) = (epoch.number, self.epoch);
        (found >= 0).ok_or(IdemixError::NegativeEpoch(found))?;
        // Only the releases that ignore epochs accept an MSP with a negative one.
        (expected <= 0 || found == expected).ok_or(IdemixError::Epoch { found, expected })?;
        let pair = Pair::read(&epoch.signature).filter(|pair| pair.to_der() == epoch.signature);
        let hash = digest(&SHA256, &epoch.signed);
        pair.is_some_and(|pair| self.revocation_key.verify_digest(hash.as_ref(), &pair))
            .ok_or(IdemixError::EpochSignature)
    }
}

/// Checks the parts of an identity's encoding that decoding discards.
pub(super) fn check_encoding(encoded: &[u8], identity: &SerializedIdemixIdentity) -> Result<(), IdemixError> {
    canonical::check_pseudonym(&identity.nym_x, &identity.nym_y).map_err(IdemixError::NotCanonical)?;
    contents(encoded, SCHEMA)
        .all(|text| str::from_utf8(text).is_ok())
        .ok_or(IdemixError::NotUtf8(SCHEMA))
}
