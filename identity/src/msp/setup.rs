//! Builds a validated MSP from its settings, following the steps of `docs/spec/rules.md` §10.1 in order.

use std::collections::BTreeSet;
use std::sync::Arc;

use aws_lc_rs::digest;
use bytes::Bytes;
use protos::decode::decode;
use protos::wire::msp::{FabricCryptoConfig, FabricMspConfig, FabricNodeOUs, FabricOuIdentifier, MspConfig};

use super::units::{NodeOu, NodeOus, UnitIdentifiers};
use super::{AuthorityFault, Inner, MspError, MspLevel, NodeRole, normalize};
use crate::Dialect;
use crate::certificate::Certificate;
use crate::chain::{Chain, ChainError, Pool};
use crate::key::{HashFamily, KeyAlgorithm};
use crate::revocation::RevocationList;

/// `MSPConfig.type` of X.509 MSPs.
const X509: i32 = 0;

/// A list of certificates in an MSP's settings.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum List {
    Roots,
    Intermediates,
    Admins,
    TlsRoots,
    TlsIntermediates,
}

impl List {
    pub fn name(self) -> &'static str {
        match self {
            Self::Roots => "root_certs",
            Self::Intermediates => "intermediate_certs",
            Self::Admins => "admins",
            Self::TlsRoots => "tls_root_certs",
            Self::TlsIntermediates => "tls_intermediate_certs",
        }
    }

    pub fn is_tls(self) -> bool {
        matches!(self, Self::TlsRoots | Self::TlsIntermediates)
    }
}

pub(super) fn set_up(config: &MspConfig, level: MspLevel) -> Result<Inner, MspError> {
    if config.r#type != X509 {
        return Err(MspError::Type { found: config.r#type });
    }
    let settings = decode::<FabricMspConfig>(config.config.clone()).map_err(|_| MspError::Malformed)?;
    if settings.name.is_empty() {
        return Err(MspError::NoName);
    }
    let mut msp = Inner::empty(settings.name.clone(), level);
    msp.set_hashes(settings.crypto_config.as_ref())?;
    msp.set_cas(&settings)?;
    msp.set_revocation_lists(&settings.revocation_list)?;
    msp.check_cas()?;
    msp.set_tls_cas(&settings)?;
    msp.set_unit_identifiers(&settings.organizational_unit_identifiers)?;
    msp.set_node_ous(settings.fabric_node_ous.as_ref())?;
    msp.set_admins(&settings.admins)?;
    Ok(msp)
}

impl Inner {
    fn empty(name: String, level: MspLevel) -> Self {
        Self {
            name,
            level,
            hash_family: HashFamily::Sha2,
            identity_hash: &digest::SHA256,
            cas: Pool::default(),
            not_issuing: BTreeSet::new(),
            revocation_lists: Vec::new(),
            admins: Vec::new(),
            unit_identifiers: UnitIdentifiers::default(),
            node_ous: None,
            tls_cas: Pool::default(),
            tls_roots: Vec::new(),
            tls_intermediates: Vec::new(),
        }
    }

    fn set_hashes(&mut self, config: Option<&FabricCryptoConfig>) -> Result<(), MspError> {
        let Some(config) = config else { return Ok(()) };
        self.hash_family = HashFamily::from_name(&config.signature_hash_family);
        self.identity_hash = match config.identity_identifier_hash_function.as_str() {
            "" | "SHA256" => &digest::SHA256,
            "SHA384" => &digest::SHA384,
            "SHA3_256" => &digest::SHA3_256,
            "SHA3_384" => &digest::SHA3_384,
            unknown => {
                let (msp_id, found) = (self.name.clone(), unknown.to_owned());
                return Err(MspError::IdentityHash { msp_id, found });
            }
        };
        Ok(())
    }

    /// Processes roots and intermediates in two passes: first unchanged, to find their issuers, then normalized to low
    /// S for all other uses.
    fn set_cas(&mut self, settings: &FabricMspConfig) -> Result<(), MspError> {
        if settings.root_certs.is_empty() {
            return Err(MspError::NoRoot {
                msp_id: self.name.clone(),
            });
        }
        let roots = self.read_all(List::Roots, &settings.root_certs)?;
        let intermediates = self.read_all(List::Intermediates, &settings.intermediate_certs)?;
        let given = Pool::new(&roots, &intermediates);
        for root in &roots {
            self.cas.add_root(self.low_s(List::Roots, root, &given)?);
        }
        for intermediate in &intermediates {
            self.cas
                .add_intermediate(self.low_s(List::Intermediates, intermediate, &given)?);
        }
        Ok(())
    }

    fn read_all(&self, list: List, pems: &[Bytes]) -> Result<Vec<Arc<Certificate>>, MspError> {
        let read = |(entry, pem): (usize, &Bytes)| {
            Certificate::from_pem(pem)
                .and_then(|read| {
                    if list.is_tls() {
                        Ok(read)
                    } else {
                        read.with_known_key()
                    }
                })
                .map(Arc::new)
                .map_err(|source| MspError::Certificate {
                    msp_id: self.name.clone(),
                    list: list.name(),
                    entry,
                    source,
                })
        };
        pems.iter().enumerate().map(read).collect()
    }

    fn low_s(
        &self,
        list: List,
        certificate: &Arc<Certificate>,
        issuers: &Pool,
    ) -> Result<Arc<Certificate>, MspError> {
        let normal = Dialect::either(|dialect| normalize(certificate.clone(), issuers, dialect));
        normal
            .map(|(certificate, _)| certificate)
            .map_err(|source| self.chain_error(list.name(), source))
    }

    fn set_revocation_lists(&mut self, lists: &[Bytes]) -> Result<(), MspError> {
        for (entry, bytes) in lists.iter().enumerate() {
            let list = RevocationList::read(bytes).ok_or_else(|| MspError::RevocationList {
                msp_id: self.name.clone(),
                entry,
            })?;
            self.revocation_lists.push(list);
        }
        Ok(())
    }

    /// Validates every CA, and records those that have a subordinate CA.
    fn check_cas(&mut self) -> Result<(), MspError> {
        for root in self.cas.roots() {
            Dialect::either(|dialect| self.check_ca(List::Roots, root, dialect))?;
        }
        let mut inner = BTreeSet::new();
        for intermediate in self.cas.intermediates() {
            let chain = Dialect::either(|dialect| self.check_ca(List::Intermediates, intermediate, dialect))?;
            inner.extend(chain.iter().skip(1).map(|ca| ca.der().clone()));
        }
        self.not_issuing = inner;
        Ok(())
    }

    fn check_ca(&self, list: List, ca: &Arc<Certificate>, dialect: Dialect) -> Result<Chain, MspError> {
        let fault = |fault| MspError::Authority {
            msp_id: self.name.clone(),
            list: list.name(),
            subject: ca.subject().to_owned(),
            fault,
        };
        if !ca.is_ca() {
            return Err(fault(AuthorityFault::NotAuthority));
        }
        if ca.subject_key_id().is_none() {
            return Err(fault(AuthorityFault::NoKeyId));
        }
        let pool = if list.is_tls() { &self.tls_cas } else { &self.cas };
        let chain = pool
            .unique_chain(ca, dialect)
            .map_err(|source| self.chain_error(list.name(), source))?;
        self.check_revocation(&chain, dialect)
            .map_err(|rule| fault(AuthorityFault::Revocation(rule)))?;
        Ok(chain)
    }

    /// TLS certificates are not rewritten, since they are never compared.
    fn set_tls_cas(&mut self, settings: &FabricMspConfig) -> Result<(), MspError> {
        self.tls_roots = self.read_all(List::TlsRoots, &settings.tls_root_certs)?;
        self.tls_intermediates = self.read_all(List::TlsIntermediates, &settings.tls_intermediate_certs)?;
        self.tls_cas = Pool::new(&self.tls_roots, &self.tls_intermediates);
        for root in &self.tls_roots {
            Dialect::either(|dialect| self.check_ca(List::TlsRoots, root, dialect))?;
        }
        for intermediate in &self.tls_intermediates {
            Dialect::either(|dialect| self.check_ca(List::TlsIntermediates, intermediate, dialect))?;
        }
        Ok(())
    }

    fn set_unit_identifiers(&mut self, identifiers: &[FabricOuIdentifier]) -> Result<(), MspError> {
        for identifier in identifiers {
            let certifier = self.certifier(identifier)?;
            self.unit_identifiers
                .add(&identifier.organizational_unit_identifier, certifier);
        }
        Ok(())
    }

    /// Returns the chain identifier of certificates issued by the named CA.
    fn certifier(&self, identifier: &FabricOuIdentifier) -> Result<Vec<u8>, MspError> {
        let list = "organizational units";
        let unknown = || MspError::Certifier {
            msp_id: self.name.clone(),
            unit: identifier.organizational_unit_identifier.clone(),
        };
        let certificate = Certificate::from_pem(&identifier.certificate).map_err(|_| unknown())?;
        let certificate = self
            .low_s(List::Roots, &Arc::new(certificate), &self.cas)
            .map_err(|_| unknown())?;
        if self.cas.has_root(&certificate) {
            return Ok(self.chain_identifier(&[certificate]));
        }
        if !self.cas.has_intermediate(&certificate) {
            return Err(unknown());
        }
        let chain = Dialect::either(|dialect| self.cas.unique_chain(&certificate, dialect));
        let chain = chain.map_err(|source| self.chain_error(list, source))?;
        // A CA with subordinates issues no identities, so it never matches.
        if self.not_issuing.contains(certificate.der()) {
            Err(unknown())
        } else {
            Ok(self.chain_identifier(&chain))
        }
    }

    fn set_node_ous(&mut self, config: Option<&FabricNodeOUs>) -> Result<(), MspError> {
        let Some(config) = config.filter(|_| self.level >= MspLevel::V1_1) else {
            return Ok(());
        };
        let has_four = self.level >= MspLevel::V1_4_3;
        let is_named = |ou: &Option<FabricOuIdentifier>| {
            ou.as_ref()
                .is_some_and(|ou| !ou.organizational_unit_identifier.is_empty())
        };
        let has_two = is_named(&config.client_ou_identifier) && is_named(&config.peer_ou_identifier);
        if !has_four && !has_two {
            return Err(MspError::NodeOus {
                msp_id: self.name.clone(),
            });
        }
        let mut ous = NodeOus::default();
        ous.set(
            NodeRole::Client,
            self.node_ou(config.client_ou_identifier.as_ref())?,
        );
        ous.set(NodeRole::Peer, self.node_ou(config.peer_ou_identifier.as_ref())?);
        if has_four {
            ous.set(
                NodeRole::Admin,
                self.node_ou(config.admin_ou_identifier.as_ref())?,
            );
            ous.set(
                NodeRole::Orderer,
                self.node_ou(config.orderer_ou_identifier.as_ref())?,
            );
        }
        self.node_ous = (config.enable && !ous.is_empty()).then_some(ous);
        Ok(())
    }

    fn node_ou(&self, identifier: Option<&FabricOuIdentifier>) -> Result<Option<NodeOu>, MspError> {
        let Some(identifier) = identifier else {
            return Ok(None);
        };
        let certifier = (!identifier.certificate.is_empty())
            .then(|| self.certifier(identifier))
            .transpose()?;
        Ok(Some(NodeOu {
            unit: identifier.organizational_unit_identifier.clone(),
            certifier,
        }))
    }

    fn set_admins(&mut self, pems: &[Bytes]) -> Result<(), MspError> {
        let mut admins = Vec::new();
        for admin in self.read_all(List::Admins, pems)? {
            admins.push(self.low_s(List::Admins, &admin, &self.cas)?);
        }
        let by_unit = self.node_ous.as_ref().is_some_and(|ous| ous.has(NodeRole::Admin));
        if admins.is_empty() && !by_unit && self.level >= MspLevel::V1_4_3 {
            return Err(MspError::NoAdmin {
                msp_id: self.name.clone(),
            });
        }
        for admin in &admins {
            // Fabric v2.5 accepts an RSA key here, although it verifies no signature with it.
            if self.level >= MspLevel::V3_0 || admin.public_key().algorithm() != KeyAlgorithm::Rsa {
                Dialect::either(|dialect| self.check_admin(admin, dialect))?;
            }
        }
        self.admins = admins.iter().map(|admin| admin.der().clone()).collect();
        Ok(())
    }

    /// If node OUs are enabled, the certificate must have the client or admin OU. If they are disabled, or the level is
    /// below 1.4.3, the certificate must be valid.
    fn check_admin(&self, admin: &Arc<Certificate>, dialect: Dialect) -> Result<(), MspError> {
        if self.node_ous.is_none() || self.level < MspLevel::V1_4_3 {
            let admin_error = |source| MspError::Admin {
                msp_id: self.name.clone(),
                source,
            };
            let status = self.compute_status(admin, None, dialect);
            status.validity.map_err(admin_error)?;
        }
        let Some(ous) = &self.node_ous else {
            return Ok(());
        };
        let roles = ous.roles(admin.organizational_units());
        let has_unit = roles.contains(NodeRole::Client)
            || self.level >= MspLevel::V1_4_3 && roles.contains(NodeRole::Admin);
        if !has_unit || self.identity_chain(admin, None, dialect).is_err() {
            let (msp_id, subject) = (self.name.clone(), admin.subject().to_owned());
            return Err(MspError::AdminUnit { msp_id, subject });
        }
        Ok(())
    }

    pub(super) fn check_entry(
        &self,
        list: List,
        entry: &Arc<Certificate>,
        dialect: Dialect,
    ) -> Result<(), MspError> {
        let entry = if list.is_tls() {
            entry.clone()
        } else {
            self.low_s(list, entry, &self.cas)?
        };
        match list {
            List::Admins => self.check_admin(&entry, dialect),
            _ => self.check_ca(list, &entry, dialect).map(drop),
        }
    }

    fn chain_error(&self, list: &'static str, source: ChainError) -> MspError {
        MspError::Chain {
            msp_id: self.name.clone(),
            list,
            source,
        }
    }
}
