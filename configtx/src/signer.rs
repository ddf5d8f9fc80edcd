//! Decides who has signed a message (`docs/spec/rules.md` §4).
//!
//! A satisfied policy does not identify the signer: an organisation can set its own policy to a rule that needs no
//! signature. Nodes apply this module to requests, and readers apply it before they name a signer. It must never decide
//! whether a block or a proposal is valid, because Fabric orders envelopes that fail it.

use identity::{AnyIdentity, IdentityError};
use protos::envelope::Opened;

use crate::Bundle;
use crate::policy::SignedData;

/// Why a message has no valid signer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignerError {
    #[error("cannot decode the signature header: {0}")]
    Header(#[from] prost::DecodeError),
    /// The creator is not a valid member of the MSP that it names.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("the signature does not verify")]
    Signature,
}

impl Bundle {
    /// Returns the [`signer`](Self::signer) of an envelope. For an envelope in a block, use the config that is active
    /// before the block.
    pub fn envelope_signer(&self, envelope: &Opened) -> Result<AnyIdentity, SignerError> {
        self.signer(&SignedData {
            identity: &envelope.signature_header()?.creator,
            data: &envelope.payload,
            signature: &envelope.signature,
        })
    }

    /// Returns the signer, if it is a [valid creator](Self::valid_creator) and its signature verifies.
    pub fn signer(&self, signed: &SignedData<'_>) -> Result<AnyIdentity, SignerError> {
        let creator = self.valid_creator(signed.identity)?;
        if !creator.verify(signed.data, signed.signature) {
            return Err(SignerError::Signature);
        }
        Ok(creator)
    }

    /// Reads a serialized identity, and checks that it is valid in the MSP that it names. Ignores the certificate's
    /// expiry. The caller must verify the signature.
    pub fn valid_creator(&self, creator: &[u8]) -> Result<AnyIdentity, IdentityError> {
        let creator = self.msps().any_identity(creator)?;
        creator.validate()?;
        creator.check_pseudonym()?;
        Ok(creator)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protos::wire::msp::SerializedIdentity;

    use super::*;
    use crate::testing::{channel, org1_admin};
    use identity::testing::{Issuer, Spec, ed25519};

    #[test]
    fn signer_needs_a_valid_identity_and_signature() {
        let config = channel("bft-four");
        let signer = |identity: &[u8], signature: &[u8]| {
            let signed = SignedData {
                identity,
                data: b"data",
                signature,
            };
            config.signer(&signed).map(|one| one.msp_id().to_owned())
        };
        let admin = org1_admin();
        assert_eq!(
            signer(admin.serialized(), &admin.sign(b"data")).unwrap(),
            "Org1MSP"
        );
        assert_eq!(
            signer(admin.serialized(), &admin.sign(b"other")),
            Err(SignerError::Signature)
        );

        let key = ed25519();
        let foreign_ca = Issuer::root(&Spec::ca("root"), ed25519());
        let forged = SerializedIdentity {
            mspid: "Org1MSP".to_owned(),
            id_bytes: foreign_ca.issue_pem(&Spec::leaf("admin"), &key),
        };
        let forged = forged.encode_to_vec();
        config.identify(&forged).unwrap();
        let refused = signer(&forged, &key.signer().sign(b"data"));
        assert!(matches!(refused, Err(SignerError::Identity(_))), "{refused:?}");
    }
}
