//! All MSPs of a channel.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use protos::wire::common::MspPrincipal;
use protos::wire::msp::{FabricMspConfig, IdemixMspConfig, MspConfig};

use super::cache::IdentityCache;
use super::idemix::{IdemixError, IdemixMsp};
use super::msp::{IdentityError, Msp, MspError, MspLevel, decode};
use super::principal::Principal;
use super::{AnyIdentity, Identity};

/// `MSPConfig.type` of Idemix MSPs.
pub const IDEMIX_MSP: i32 = 1;

/// The MSP ID in an X.509 or Idemix definition.
pub fn msp_id(config: &MspConfig) -> Result<String, prost::DecodeError> {
    let settings = config.config.clone();
    match config.r#type {
        IDEMIX_MSP => Ok(protos::decode::decode::<IdemixMspConfig>(settings)?.name),
        _ => Ok(protos::decode::decode::<FabricMspConfig>(settings)?.name),
    }
}

#[derive(Clone)]
enum AnyMsp {
    X509(Msp),
    Idemix(Arc<IdemixMsp>),
}

impl AnyMsp {
    fn new(config: &MspConfig, level: MspLevel) -> Result<Self, MspError> {
        match config.r#type {
            IDEMIX_MSP => Ok(Self::Idemix(Arc::new(IdemixMsp::new(&config.config, level)?))),
            _ => Msp::new(config, level).map(Self::X509),
        }
    }

    fn name(&self) -> &str {
        match self {
            Self::X509(msp) => msp.name(),
            Self::Idemix(msp) => msp.name(),
        }
    }

    fn x509(&self) -> Option<&Msp> {
        match self {
            Self::X509(msp) => Some(msp),
            Self::Idemix(_) => None,
        }
    }
}

/// The MSPs of one configuration, with a cache of parsed identities.
#[derive(Default)]
pub struct MspManager {
    by_name: BTreeMap<String, AnyMsp>,
    by_org: BTreeMap<String, AnyMsp>,
    by_settings: BTreeMap<(MspLevel, i32, Bytes), AnyMsp>,
    cache: IdentityCache,
}

/// An error from setting up the MSPs of a configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MspManagerError {
    /// The MSP of an organisation is not valid.
    #[error("organisation {org}: {source}")]
    Msp {
        /// Path of the organisation's group.
        org: String,
        source: Box<MspError>,
    },
    /// Two organisations have the same MSP ID but different settings.
    #[error("organisations {first} and {second} share msp {msp_id} with different settings")]
    Conflict {
        msp_id: String,
        first: String,
        second: String,
    },
}

impl MspManager {
    /// Sets up each organisation's MSP from its group path and settings. An MSP ID may occur in several groups if the
    /// settings are identical.
    pub fn new(
        orgs: impl IntoIterator<Item = (String, MspConfig)>,
        level: MspLevel,
    ) -> Result<Self, MspManagerError> {
        Self::default().successor(orgs, level)
    }

    /// Like [`new`](Self::new), but reuses the MSPs whose settings are unchanged.
    pub fn successor(
        &self,
        orgs: impl IntoIterator<Item = (String, MspConfig)>,
        level: MspLevel,
    ) -> Result<Self, MspManagerError> {
        let mut manager = Self::default();
        for (org, config) in orgs {
            let settings = (level, config.r#type, config.config.clone());
            let msp = if let Some(known) = manager.by_settings.get(&settings) {
                known.clone()
            } else {
                let unchanged = self.by_settings.get(&settings).cloned();
                manager.admit(&org, unchanged.map_or_else(|| AnyMsp::new(&config, level), Ok))?
            };
            manager.by_settings.insert(settings, msp.clone());
            manager.by_name.insert(msp.name().to_owned(), msp.clone());
            manager.by_org.insert(org, msp);
        }
        Ok(manager)
    }

    /// Checks that an MSP is valid, and that its ID is not in use.
    fn admit(&self, org: &str, msp: Result<AnyMsp, MspError>) -> Result<AnyMsp, MspManagerError> {
        let msp = msp.map_err(|source| MspManagerError::Msp {
            org: org.to_owned(),
            source: Box::new(source),
        })?;
        let known = self.by_name.get(msp.name());
        match known.and_then(|known| self.org_msp_ids().find(|(_, other)| *other == known.name())) {
            None => Ok(msp),
            Some((first, _)) => Err(MspManagerError::Conflict {
                msp_id: msp.name().to_owned(),
                first: first.to_owned(),
                second: org.to_owned(),
            }),
        }
    }

    /// Validates a single X.509 or Idemix definition.
    pub fn check_definition(config: &MspConfig, level: MspLevel) -> Result<(), MspError> {
        AnyMsp::new(config, level).map(drop)
    }

    /// Parses an encoded `SerializedIdentity` using the MSP that it specifies. Does not validate the identity.
    ///
    /// Recently used identities come from a cache.
    pub fn any_identity(&self, serialized: &[u8]) -> Result<AnyIdentity, IdentityError> {
        if let Some(identity) = self.cache.get(serialized) {
            return Ok(identity);
        }
        let named = decode(serialized)?;
        let identity = match self.by_name.get(&named.mspid) {
            Some(AnyMsp::X509(msp)) => AnyIdentity::X509(Arc::new(msp.identity(&named.id_bytes)?)),
            Some(AnyMsp::Idemix(msp)) => AnyIdentity::Idemix(Arc::new(msp.identity(&named.id_bytes)?)),
            None => return Err(IdentityError::UnknownMsp { msp_id: named.mspid }),
        };
        self.cache.insert(serialized, identity.clone());
        Ok(identity)
    }

    /// Like [`any_identity`](Self::any_identity), for callers that need a certificate.
    pub fn identity(&self, serialized: &[u8]) -> Result<Arc<Identity>, IdentityError> {
        match self.any_identity(serialized)? {
            AnyIdentity::X509(identity) => Ok(identity),
            AnyIdentity::Idemix(identity) => Err(IdentityError::Idemix {
                msp_id: identity.msp_id().to_owned(),
                source: IdemixError::NotX509,
            }),
        }
    }

    /// Decodes a principal, using these MSPs to parse any identity that it contains.
    pub fn principal(&self, principal: &MspPrincipal) -> Principal {
        Principal::new(principal, &|serialized| self.any_identity(serialized).ok())
    }

    /// The X.509 MSP with this ID.
    pub fn msp(&self, msp_id: &str) -> Option<&Msp> {
        self.by_name.get(msp_id)?.x509()
    }

    /// The X.509 MSP of the organisation whose group has this path.
    pub fn org(&self, path: &str) -> Option<&Msp> {
        self.by_org.get(path)?.x509()
    }

    /// Returns the distinct X.509 MSPs, sorted by MSP ID.
    pub fn msps(&self) -> impl Iterator<Item = &Msp> {
        self.by_name.values().filter_map(AnyMsp::x509)
    }

    /// The path and MSP of every X.509 organisation.
    pub fn orgs(&self) -> impl Iterator<Item = (&str, &Msp)> {
        self.by_org
            .iter()
            .filter_map(|(path, msp)| Some((path.as_str(), msp.x509()?)))
    }

    /// Whether an X.509 or Idemix MSP has this ID.
    pub fn contains(&self, msp_id: &str) -> bool {
        self.by_name.contains_key(msp_id)
    }

    /// The IDs of all X.509 and Idemix MSPs, sorted.
    pub fn msp_ids(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().map(String::as_str)
    }

    pub fn has_idemix(&self) -> bool {
        self.by_name.values().any(|msp| msp.x509().is_none())
    }

    /// The path and MSP ID of every organisation.
    pub fn org_msp_ids(&self) -> impl Iterator<Item = (&str, &str)> {
        self.by_org.iter().map(|(path, msp)| (path.as_str(), msp.name()))
    }

    pub fn org_msp_id(&self, path: &str) -> Option<&str> {
        self.by_org.get(path).map(AnyMsp::name)
    }

    /// The TLS CAs of all organisations, in DER.
    pub fn tls_authorities(&self) -> impl Iterator<Item = &Bytes> {
        self.msps().flat_map(Msp::tls_authorities)
    }
}

impl fmt::Debug for MspManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

#[cfg(test)]
mod tests;
