//! Principals: the signers that a policy allows (`docs/spec/rules.md` §9).

use std::fmt;

use bytes::Bytes;
use protos::decode::decode;
use protos::wire::common::msp_identity_anonymity::MspIdentityAnonymityType as AnonymityType;
use protos::wire::common::msp_principal::Classification;
use protos::wire::common::msp_role::MspRoleType;
use protos::wire::common::{
    CombinedPrincipal, MspIdentityAnonymity, MspPrincipal, MspRole, OrganizationUnit,
};

use super::msp::{MspLevel, NodeRole};
use super::{AnyIdentity, Certificate, IdemixIdentity, Identity};

/// Maximum nesting of combined principals. Deeper ones are never satisfied. Each level is a separately encoded message,
/// so the decoder's recursion limit does not apply, and each level uses stack space.
pub const COMBINED_DEPTH_MAX: usize = 64;
/// In Fabric v3.1.6, no X.509 signer satisfies a combined principal with more levels or members. Older releases have no limits.
pub const PORTABLE_LEVELS_MAX: usize = 8;
pub const PORTABLE_MEMBERS_MAX: usize = 1024;
/// The only such limit for Idemix signers.
const IDEMIX_LEVELS_MAX: usize = 32;

/// The signers for which Fabric v3.1.6 evaluates a principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// All signers.
    Portable,
    /// Only Idemix signers.
    TooLargeForX509,
    /// No signer.
    TooLarge,
}

impl Size {
    pub fn allows(self, signer: &AnyIdentity) -> bool {
        match self {
            Self::Portable => true,
            Self::TooLargeForX509 => matches!(signer, AnyIdentity::Idemix(_)),
            Self::TooLarge => false,
        }
    }
}

/// A principal, decoded once.
///
/// A malformed or unknown principal is not an error, but is never satisfied.
#[derive(Debug)]
pub struct Principal(Kind);

/// Reads an encoded `SerializedIdentity` without validating it.
pub type ReadIdentity<'a> = dyn Fn(&[u8]) -> Option<AnyIdentity> + 'a;

#[derive(Debug)]
enum Kind {
    Role {
        msp_id: String,
        role: MspRoleType,
    },
    Unit(OrganizationUnit),
    /// A specific certificate in a specific MSP, DER-encoded with a low `s`.
    Exactly {
        msp_id: String,
        der: Bytes,
    },
    /// One Idemix identity, as a `SerializedIdentity`.
    Pseudonym {
        msp_id: String,
        serialized: Bytes,
    },
    /// Any identity with a certificate.
    Anyone,
    /// Any Idemix identity.
    Anonymous,
    All(Vec<Principal>),
    Nobody,
}

impl Principal {
    /// Decodes `principal`. `read` parses the identity in an identity principal.
    pub fn new(principal: &MspPrincipal, read: &ReadIdentity<'_>) -> Self {
        Self::nested(principal, read, 0)
    }

    fn nested(principal: &MspPrincipal, read: &ReadIdentity<'_>, depth: usize) -> Self {
        let bytes = principal.principal.clone();
        let kind = match Classification::try_from(principal.principal_classification) {
            Ok(Classification::Role) => role(bytes),
            Ok(Classification::OrganizationUnit) => decode::<OrganizationUnit>(bytes).ok().map(Kind::Unit),
            Ok(Classification::Identity) => read(&bytes).map(|identity| exactly(&identity, bytes)),
            Ok(Classification::Anonymity) => anonymity(bytes),
            Ok(Classification::Combined) if depth < COMBINED_DEPTH_MAX => {
                let member = |member: &MspPrincipal| Self::nested(member, read, depth + 1);
                let members = decode::<CombinedPrincipal>(bytes).map_or_default(|all| all.principals);
                (!members.is_empty()).then(|| Kind::All(members.iter().map(member).collect()))
            }
            _ => None,
        };
        Self(kind.unwrap_or(Kind::Nobody))
    }

    pub fn size(&self) -> Size {
        match self.levels_and_members() {
            (..=PORTABLE_LEVELS_MAX, ..=PORTABLE_MEMBERS_MAX) => Size::Portable,
            (..=IDEMIX_LEVELS_MAX, _) => Size::TooLargeForX509,
            _ => Size::TooLarge,
        }
    }

    fn levels_and_members(&self) -> (usize, usize) {
        let Kind::All(members) = &self.0 else {
            return (0, 1);
        };
        let sizes = members.iter().map(Self::levels_and_members);
        sizes.fold((0, 0), |(deepest, sum), (levels, members)| {
            (deepest.max(levels + 1), sum + members)
        })
    }

    /// Returns true if the principal allows members of this MSP.
    pub fn allows_msp(&self, msp: &str) -> bool {
        self.msp_ids().contains(&msp)
    }

    /// Returns the MSPs whose members the principal allows.
    pub fn msp_ids(&self) -> Vec<&str> {
        match &self.0 {
            Kind::Role { msp_id, .. } | Kind::Exactly { msp_id, .. } | Kind::Pseudonym { msp_id, .. } => {
                vec![msp_id.as_str()]
            }
            Kind::Unit(unit) => vec![unit.msp_identifier.as_str()],
            Kind::All(members) => members.iter().flat_map(Self::msp_ids).collect(),
            Kind::Anyone | Kind::Anonymous | Kind::Nobody => Vec::new(),
        }
    }

    pub(crate) fn is_satisfied_by(&self, identity: &Identity) -> bool {
        let is_in_msp = |msp_id: &str| identity.msp_id() == msp_id;
        let has_combinations = identity.msp().level() >= MspLevel::V1_3;
        match &self.0 {
            Kind::Role { msp_id, role } => is_in_msp(msp_id) && has_role(identity, *role),
            Kind::Unit(unit) => is_in_msp(&unit.msp_identifier) && has_unit(identity, unit),
            Kind::Exactly { msp_id, der } => is_in_msp(msp_id) && identity.der() == der && is_valid(identity),
            Kind::Anyone => has_combinations,
            Kind::All(members) => {
                has_combinations && members.iter().all(|member| member.is_satisfied_by(identity))
            }
            Kind::Pseudonym { .. } | Kind::Anonymous | Kind::Nobody => false,
        }
    }

    /// Whether `identity` satisfies the principal, assuming that its proof is valid.
    pub(super) fn matches_claims(&self, identity: &IdemixIdentity) -> bool {
        let is_in_msp = |msp_id: &str| identity.msp_id() == msp_id;
        let is_v1_3 = identity.level() >= MspLevel::V1_3;
        match &self.0 {
            Kind::Role { msp_id, role } if is_in_msp(msp_id) => match role {
                MspRoleType::Member => true,
                MspRoleType::Admin => identity.is_admin(),
                MspRoleType::Client => is_v1_3,
                MspRoleType::Peer | MspRoleType::Orderer => false,
            },
            Kind::Unit(unit) => {
                is_in_msp(&unit.msp_identifier)
                    && unit.organizational_unit_identifier == identity.organizational_unit()
            }
            Kind::Pseudonym { serialized, .. } => identity.serialized() == *serialized,
            Kind::Anonymous => is_v1_3,
            Kind::All(members) => is_v1_3 && members.iter().all(|member| member.matches_claims(identity)),
            Kind::Role { .. } | Kind::Exactly { .. } | Kind::Anyone | Kind::Nobody => false,
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Role { msp_id, role } => {
                write!(f, "{msp_id}.{}", role.as_str_name().to_lowercase())
            }
            Kind::Unit(unit) => {
                let OrganizationUnit {
                    msp_identifier,
                    organizational_unit_identifier: name,
                    ..
                } = unit;
                write!(f, "{msp_identifier} with OU {name}")
            }
            Kind::Exactly { msp_id, der } => match Certificate::from_der(der) {
                Ok(certificate) => write!(f, "{msp_id} ({})", certificate.subject()),
                Err(_) => write!(f, "{msp_id} with a specific certificate"),
            },
            Kind::Pseudonym { msp_id, .. } => write!(f, "{msp_id} with a specific pseudonym"),
            Kind::Anyone => f.write_str("anyone"),
            Kind::Anonymous => f.write_str("any Idemix identity"),
            Kind::All(members) => {
                let members: Vec<_> = members.iter().map(Self::to_string).collect();
                write!(f, "({})", members.join(" and "))
            }
            Kind::Nobody => f.write_str("nobody"),
        }
    }
}

fn role(bytes: Bytes) -> Option<Kind> {
    let decoded = decode::<MspRole>(bytes).ok()?;
    let role = MspRoleType::try_from(decoded.role).ok()?;
    Some(Kind::Role {
        msp_id: decoded.msp_identifier,
        role,
    })
}

fn exactly(identity: &AnyIdentity, serialized: Bytes) -> Kind {
    let msp_id = identity.msp_id().to_owned();
    match identity {
        AnyIdentity::X509(identity) => Kind::Exactly {
            msp_id,
            der: identity.der().clone(),
        },
        AnyIdentity::Idemix(_) => Kind::Pseudonym { msp_id, serialized },
    }
}

fn anonymity(bytes: Bytes) -> Option<Kind> {
    let decoded = decode::<MspIdentityAnonymity>(bytes).ok()?;
    match AnonymityType::try_from(decoded.anonymity_type).ok()? {
        AnonymityType::Nominal => Some(Kind::Anyone),
        AnonymityType::Anonymous => Some(Kind::Anonymous),
    }
}

fn is_valid(identity: &Identity) -> bool {
    identity.status().validity.is_ok()
}

fn has_role(identity: &Identity, role: MspRoleType) -> bool {
    let status = identity.status();
    let by_unit = |role| is_valid(identity) && status.has_role(role);
    match role {
        MspRoleType::Member => is_valid(identity),
        // A listed admin needs no further check.
        MspRoleType::Admin => status.is_listed_admin || by_unit(NodeRole::Admin),
        MspRoleType::Client => by_unit(NodeRole::Client),
        MspRoleType::Peer => by_unit(NodeRole::Peer),
        MspRoleType::Orderer => by_unit(NodeRole::Orderer),
    }
}

fn has_unit(identity: &Identity, unit: &OrganizationUnit) -> bool {
    is_valid(identity)
        && identity
            .organizational_units()
            .contains(&unit.organizational_unit_identifier)
        && identity.status().chain_identifier.as_deref() == Some(&*unit.certifiers_identifier)
}

#[cfg(test)]
mod tests;
