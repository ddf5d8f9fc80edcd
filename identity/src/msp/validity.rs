//! Validates identities, and finds their roles (`docs/spec/rules.md` §10.2).

use std::sync::Arc;

use aws_lc_rs::digest;

use super::units::NodeRoles;
use super::{BrokenRule, IdentityError, Inner, Msp, MspLevel, NodeRole};
use crate::certificate::{Certificate, is_identity_key};
use crate::chain::Chain;
use crate::revocation::{self, Verdict};
use crate::{Dialect, Identity};

/// The validation result for one identity.
pub(crate) struct IdentityStatus {
    pub(crate) validity: Result<(), IdentityError>,
    /// Fabric's error, if the identity is valid only in the legacy dialect.
    pub(crate) fabric_error: Option<IdentityError>,
    pub(crate) is_listed_admin: bool,
    /// Hash of the CAs in the identity's chain. `None` if there is no chain.
    pub(crate) chain_identifier: Option<Vec<u8>>,
    /// Roles derived from the units alone. Empty if there is no chain or node OUs are disabled.
    roles: NodeRoles,
}

impl IdentityStatus {
    /// Returns true if the identity has the unit of `role`, whether or not it is valid.
    pub(crate) fn has_role(&self, role: NodeRole) -> bool {
        self.roles.contains(role)
    }
}

impl Identity {
    /// Whether the certificate has the orderer OU, whether or not it is valid. `None` if its MSP defines no such OU, and
    /// therefore does not distinguish orderers from users.
    pub fn has_orderer_ou(&self) -> Option<bool> {
        let units = self.msp().0.node_ous.as_ref()?;
        if !units.has(NodeRole::Orderer) {
            return None;
        }
        Some(self.status().has_role(NodeRole::Orderer))
    }
}

impl Msp {
    /// Validates an identity of this MSP in either dialect. `known` is its chain in Fabric's dialect, if already built.
    pub(crate) fn compute_status(
        &self,
        certificate: &Arc<Certificate>,
        known: Option<&Chain>,
    ) -> IdentityStatus {
        let fabric = self.0.compute_status(certificate, known, Dialect::Fabric);
        let Err(error) = self.check_go_parses(certificate).and(fabric.validity.clone()) else {
            return fabric;
        };
        let legacy = self.0.compute_status(certificate, None, Dialect::Legacy);
        IdentityStatus {
            fabric_error: legacy.validity.is_ok().then_some(error),
            ..legacy
        }
    }

    pub(crate) fn validate_in(
        &self,
        certificate: &Arc<Certificate>,
        dialect: Dialect,
    ) -> Result<(), IdentityError> {
        self.0.compute_status(certificate, None, dialect).validity
    }

    pub(crate) fn check_go_parses(&self, certificate: &Certificate) -> Result<(), IdentityError> {
        certificate
            .check_go_parses()
            .map_err(|source| IdentityError::Certificate {
                msp_id: self.name().to_owned(),
                source,
            })
    }
}

impl Inner {
    pub(super) fn compute_status(
        &self,
        certificate: &Arc<Certificate>,
        known: Option<&Chain>,
        dialect: Dialect,
    ) -> IdentityStatus {
        let chain = self.identity_chain(certificate, known, dialect);
        let units = certificate.organizational_units();
        let chain_identifier = chain
            .as_ref()
            .ok()
            .map(|chain| self.chain_identifier(&chain[1..]));
        let roles = self
            .node_ous
            .as_ref()
            .filter(|_| chain.is_ok())
            .map(|ous| ous.roles(units));
        let validity = chain.and_then(|chain| {
            let certifier = chain_identifier.as_deref().unwrap_or_default();
            self.check(certificate, &chain, certifier, dialect)
                .map_err(|rule| self.invalid(certificate, rule))
        });
        IdentityStatus {
            validity,
            fabric_error: None,
            is_listed_admin: self.admins.contains(certificate.der()),
            chain_identifier,
            roles: roles.unwrap_or_default(),
        }
    }

    /// Returns the chain of an identity. The certificate must not be a CA, and its issuer must have no subordinate CAs.
    pub(super) fn identity_chain(
        &self,
        certificate: &Arc<Certificate>,
        known: Option<&Chain>,
        dialect: Dialect,
    ) -> Result<Chain, IdentityError> {
        let invalid = |rule| self.invalid(certificate, rule);
        if certificate.is_ca() {
            return Err(invalid(BrokenRule::Authority));
        }
        let chain = match known {
            Some(chain) => chain.clone(),
            None => self
                .cas
                .unique_chain(certificate, dialect)
                .map_err(|source| IdentityError::Chain {
                    msp_id: self.name.clone(),
                    source,
                })?,
        };
        let issuer = chain.get(1).ok_or_else(|| invalid(BrokenRule::NoIssuer))?;
        if self.not_issuing.contains(issuer.der()) {
            return Err(invalid(BrokenRule::InnerIssuer {
                issuer: issuer.subject().to_owned(),
            }));
        }
        Ok(chain)
    }

    /// Checks the rules other than chain building.
    fn check(
        &self,
        certificate: &Certificate,
        chain: &Chain,
        certifier: &[u8],
        dialect: Dialect,
    ) -> Result<(), BrokenRule> {
        let algorithm = certificate.public_key().algorithm();
        if !is_identity_key(algorithm, self.level >= MspLevel::V3_0) {
            return Err(BrokenRule::KeyAlgorithm(algorithm));
        }
        self.check_revocation(chain, dialect)?;
        let units = certificate.organizational_units();
        self.unit_identifiers.check(units, certifier)?;
        let first_wins = dialect == Dialect::Fabric && self.level < MspLevel::V1_4_3;
        self.node_ous
            .as_ref()
            .map_or(Ok(()), |ous| ous.check(units, certifier, first_wins))
    }

    /// Checks the first certificate of `chain` against its issuer's revocation lists. A lone root is not checked.
    pub(super) fn check_revocation(&self, chain: &Chain, dialect: Dialect) -> Result<(), BrokenRule> {
        let [certificate, issuer, ..] = chain.as_slice() else {
            return Ok(());
        };
        match revocation::look_up(&self.revocation_lists, certificate, issuer, dialect) {
            Verdict::Unlisted => Ok(()),
            Verdict::Revoked => Err(BrokenRule::Revoked),
            Verdict::Unknown => Err(BrokenRule::UnnamedRevocationList),
        }
    }

    /// Hashes the DER of these CAs, from the issuer to the root.
    pub(super) fn chain_identifier(&self, cas: &[Arc<Certificate>]) -> Vec<u8> {
        let mut hash = digest::Context::new(self.identity_hash);
        for ca in cas {
            hash.update(ca.der());
        }
        hash.finish().as_ref().to_vec()
    }

    pub(super) fn invalid(&self, certificate: &Certificate, rule: BrokenRule) -> IdentityError {
        IdentityError::Invalid {
            msp_id: self.name.clone(),
            subject: certificate.subject().to_owned(),
            rule,
        }
    }
}
