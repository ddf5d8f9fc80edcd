//! Idemix MSPs and their anonymous identities (`docs/spec/rules.md` §10.4).
//!
//! The `idemix` crate implements the cryptography. If the `idemix` feature is disabled, configs with an Idemix MSP are
//! accepted, but all identities of that MSP are rejected.
//!
//! This file applies the rules for committed blocks. `intake` and `known_good::idemix` add the stricter rules for requests.

mod intake;
#[cfg(not(feature = "idemix"))]
#[path = "disabled.rs"]
pub mod scheme;

use std::fmt;
use std::sync::{Arc, OnceLock};

#[cfg(feature = "idemix")]
pub use ::idemix as scheme;
use bytes::Bytes;
use prost::Message as _;
use protos::limits::contents;
use protos::wire::common::msp_role::MspRoleType;
use protos::wire::common::{MspRole, OrganizationUnit};
use protos::wire::msp::{
    IdemixMspConfig, IdemixMspSignerConfig, SerializedIdemixIdentity, SerializedIdentity,
};
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo};

use super::msp::{IdentityError, MspError, MspLevel};
use super::{PublicKey, certificate, pem};
use protos::decode::decode;
use scheme::{Credential, IssuerKey, Pseudonym};

// Values of a credential's role attribute.
const ROLE_MEMBER: u8 = 1;
const ROLE_ADMIN: u8 = 2;
const ROLE_CLIENT: u8 = 4;
const ROLE_PEER: u8 = 8;

/// The only supported curve, by its name in `curve_id`.
const CURVE: &str = "FP256BN_AMCL";

/// The field number of `curve_id`, which Fabric's Idemix library adds to `IdemixMSPConfig`.
const CURVE_ID: u32 = 6;

/// The length to which errors shorten a curve name. Every name that Fabric knows fits.
const CURVE_NAME_BYTES_MAX: usize = 32;

/// An error in an Idemix MSP or identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdemixError {
    #[error("Idemix requires the channel capability V1_1 or later")]
    Capability,
    #[error(
        "the Idemix issuer public key is not valid on the curve {CURVE} ({0}); Ordain supports neither other curves nor Aries credentials, whose default curve is BLS12_381_BBS"
    )]
    IssuerKey(#[source] scheme::Error),
    #[error(
        "the Idemix curve {0:?} is not supported; Ordain supports only issuer keys on {CURVE}, without Aries"
    )]
    Curve(String),
    #[error("the Idemix curve name is {0:?}, but must be empty or {CURVE}")]
    CurveName(String),
    #[error("the Idemix text field {0} is not UTF-8")]
    NotUtf8(u32),
    #[error("the Idemix epoch {0} is negative")]
    NegativeEpoch(i64),
    #[error("the Idemix encoding is not canonical: {0}")]
    NotCanonical(#[source] scheme::Error),
    #[error("the Idemix identity has role {0}, but must be a member, admin, client or peer")]
    Role(i32),
    #[error(
        "the Idemix credential proof is for epoch {found}, but the MSP has epoch {expected}; get current revocation information from the issuer"
    )]
    Epoch { found: i64, expected: i64 },
    #[error(
        "the epoch in the Idemix credential proof is not signed by the MSP's revocation key; get current revocation information from the issuer"
    )]
    EpochSignature,
    #[error("the Idemix revocation public key is not an ECDSA public key in PEM format")]
    RevocationKey,
    #[error("invalid Idemix signer in the MSP definition: {0}")]
    Signer(#[source] scheme::Error),
    #[error("the identity is not a serialized Idemix identity")]
    Malformed,
    #[error("cannot read the Idemix pseudonym: {0}")]
    Pseudonym(#[source] scheme::Error),
    #[error("invalid Idemix credential proof: {0}")]
    Proof(#[source] scheme::Error),
    #[error("the Idemix credential proof belongs to a different pseudonym")]
    PseudonymMismatch,
    #[error("this operation requires an X.509 identity, but the MSP is an Idemix MSP")]
    NotX509,
}

/// One organisation's Idemix MSP.
pub(super) struct IdemixMsp {
    name: String,
    level: MspLevel,
    issuer: Arc<IssuerKey>,
    revocation_key: PublicKey,
    /// The epoch that intake requires of a proof. 0 allows any epoch.
    epoch: i64,
}

impl IdemixMsp {
    /// Decodes and verifies an `IdemixMSPConfig`.
    pub(super) fn new(encoded: &Bytes, level: MspLevel) -> Result<Self, MspError> {
        let settings = decode::<IdemixMspConfig>(encoded.clone()).map_err(|_| MspError::Malformed)?;
        if settings.name.is_empty() {
            return Err(MspError::NoName);
        }
        let keys = verified_keys(&settings, other_curve(encoded), level);
        let (issuer, revocation_key) = keys.map_err(|source| MspError::Idemix {
            msp_id: settings.name.clone(),
            source,
        })?;
        Ok(Self {
            name: settings.name,
            level,
            issuer: Arc::new(issuer),
            revocation_key,
            epoch: settings.epoch,
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Decodes a `SerializedIdemixIdentity` without verifying its proof.
    pub(super) fn identity(self: &Arc<Self>, encoded: &[u8]) -> Result<IdemixIdentity, IdentityError> {
        let malformed = || self.error(IdemixError::Malformed);
        let identity = SerializedIdemixIdentity::decode(encoded).map_err(|_| malformed())?;
        if identity.nym_x.is_empty() || identity.nym_y.is_empty() {
            return Err(malformed());
        }
        let pseudonym = Pseudonym::decode(&[&identity.nym_x[..], &identity.nym_y].concat())
            .map_err(|source| self.error(IdemixError::Pseudonym(source)))?;
        Ok(IdemixIdentity {
            msp: Arc::clone(self),
            key: PublicKey::pseudonym(Arc::clone(&self.issuer), pseudonym),
            encoding: intake::check_encoding(encoded, &identity),
            unit: OrganizationUnit::decode(identity.ou).map_err(|_| malformed())?,
            role: MspRole::decode(identity.role).map_err(|_| malformed())?,
            proof: identity.proof,
            proven: OnceLock::new(),
            proof_at_intake: OnceLock::new(),
        })
    }

    fn error(&self, source: IdemixError) -> IdentityError {
        IdentityError::Idemix {
            msp_id: self.name.clone(),
            source,
        }
    }
}

/// Returns the start of the curve name in an `IdemixMSPConfig`, unless the name is empty or `CURVE`.
pub fn other_curve(encoded: &[u8]) -> Option<String> {
    let name = contents(encoded, CURVE_ID).last()?;
    let start = &name[..name.len().min(CURVE_NAME_BYTES_MAX)];
    (!name.is_empty() && name != CURVE.as_bytes()).then(|| String::from_utf8_lossy(start).into_owned())
}

/// Returns the issuer key and the revocation key. Most releases ignore the curve name, so it only explains a failure.
fn verified_keys(
    settings: &IdemixMspConfig,
    other_curve: Option<String>,
    level: MspLevel,
) -> Result<(IssuerKey, PublicKey), IdemixError> {
    if level < MspLevel::V1_1 {
        return Err(IdemixError::Capability);
    }
    let issuer = IssuerKey::decode(&settings.ipk)
        .map_err(|error| other_curve.map_or(IdemixError::IssuerKey(error), IdemixError::Curve))?;
    let revocation_key = ecdsa_key(&settings.revocation_pk).ok_or(IdemixError::RevocationKey)?;
    if let Some(signer) = &settings.signer {
        issuer
            .verify_credential(&credential(signer))
            .map_err(IdemixError::Signer)?;
    }
    Ok((issuer, revocation_key))
}

fn ecdsa_key(text: &[u8]) -> Option<PublicKey> {
    let key = pem::first_block(text).and_then(|der| match SubjectPublicKeyInfo::from_der(&der) {
        Ok(([], info)) => certificate::public_key(&info),
        _ => None,
    });
    key.filter(|key| key.algorithm().is_ecdsa())
}

pub fn credential(signer: &IdemixMspSignerConfig) -> Credential<'_> {
    let is_admin = signer.role & i32::from(ROLE_ADMIN) != 0;
    Credential {
        encoded: &signer.cred,
        secret: &signer.sk,
        unit: &signer.organizational_unit_identifier,
        role: if is_admin { ROLE_ADMIN } else { ROLE_MEMBER },
        enrolment_id: &signer.enrollment_id,
        revocation_information: &signer.credential_revocation_information,
    }
}

/// A pseudonym, its claimed OU and role, and a credential proof for both claims. Not yet validated.
pub struct IdemixIdentity {
    msp: Arc<IdemixMsp>,
    key: PublicKey,
    unit: OrganizationUnit,
    role: MspRole,
    proof: Bytes,
    /// The pseudonym in the verified proof.
    proven: OnceLock<Result<Pseudonym, scheme::Error>>,
    /// The verdicts of intake. They cannot become stale, because a changed definition creates a new `msp` and new identities.
    encoding: Result<(), IdemixError>,
    proof_at_intake: OnceLock<Result<(), IdemixError>>,
}

impl IdemixIdentity {
    pub fn msp_id(&self) -> &str {
        &self.msp.name
    }

    /// Returns the pseudonym as a public key for verifying the identity's signatures.
    pub fn public_key(&self) -> &PublicKey {
        &self.key
    }

    pub fn organizational_unit(&self) -> &str {
        &self.unit.organizational_unit_identifier
    }

    pub fn is_admin(&self) -> bool {
        self.role.role() == MspRoleType::Admin
    }

    /// Verifies the credential proof. The result is cached.
    pub fn validate(&self) -> Result<(), IdentityError> {
        let proven = self.proven().as_ref().map(drop);
        proven.map_err(|source| self.msp.error(IdemixError::Proof(source.clone())))
    }

    pub(super) fn check_pseudonym(&self) -> Result<(), IdentityError> {
        match self.proven() {
            Ok(proven) if proven.to_bytes() != self.key.as_bytes() => {
                Err(self.msp.error(IdemixError::PseudonymMismatch))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn level(&self) -> MspLevel {
        self.msp.level
    }

    /// The canonical `SerializedIdentity`, which identity principals are compared with.
    pub(super) fn serialized(&self) -> Vec<u8> {
        let pseudonym = self.key.as_bytes();
        let (x, y) = pseudonym.split_at(pseudonym.len() / 2);
        let identity = SerializedIdemixIdentity {
            nym_x: Bytes::copy_from_slice(x),
            nym_y: Bytes::copy_from_slice(y),
            ou: self.unit.encode_to_vec().into(),
            role: self.role.encode_to_vec().into(),
            proof: self.proof.clone(),
        };
        let (mspid, id_bytes) = (self.msp.name.clone(), identity.encode_to_vec().into());
        SerializedIdentity { mspid, id_bytes }.encode_to_vec()
    }

    fn proven(&self) -> &Result<Pseudonym, scheme::Error> {
        let role = match self.role.role() {
            MspRoleType::Admin => ROLE_ADMIN,
            MspRoleType::Client => ROLE_CLIENT,
            MspRoleType::Peer => ROLE_PEER,
            MspRoleType::Member | MspRoleType::Orderer => ROLE_MEMBER,
        };
        self.proven.get_or_init(|| {
            self.msp
                .issuer
                .verify_proof(&self.proof, self.organizational_unit(), role)
        })
    }
}

/// Shows the first bytes of the pseudonym. The OU is omitted because it is unverified text of any length.
impl fmt::Display for IdemixIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Idemix pseudonym ")?;
        self.key
            .as_bytes()
            .iter()
            .take(4)
            .try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for IdemixIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "IdemixIdentity({}, {self})", self.msp_id())
    }
}
