//! All MSPs of a channel.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use protos::wire::common::MspPrincipal;
use protos::wire::msp::MspConfig;

use super::Identity;
use super::cache::IdentityCache;
use super::msp::{IdentityError, Msp, MspError, MspLevel, decode};
use super::principal::Principal;

/// The MSPs of one configuration and the identities read with them.
#[derive(Default)]
pub struct MspManager {
    by_name: BTreeMap<String, Msp>,
    by_org: BTreeMap<String, Msp>,
    cache: IdentityCache,
}

/// Why the MSPs of a configuration do not go together.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MspManagerError {
    /// The MSP of an organisation is not valid.
    #[error("organisation {org}: {source}")]
    Msp {
        /// Path of its group.
        org: String,
        source: Box<MspError>,
    },
    /// Two organisations have one MSP ID and different settings.
    #[error("organisations {first} and {second} share msp {msp_id} with different settings")]
    Conflict {
        msp_id: String,
        /// Path of one group.
        first: String,
        /// Path of the other.
        second: String,
    },
}

impl MspManager {
    /// Sets up the MSP of every organisation, given as path of its group and settings. One MSP ID may occur
    /// in several groups, with the same settings.
    pub fn new(
        orgs: impl IntoIterator<Item = (String, MspConfig)>,
        level: MspLevel,
    ) -> Result<Self, MspManagerError> {
        let mut manager = Self::default();
        // Maps, since a config may have any number of organisations.
        let mut by_settings = BTreeMap::<Vec<u8>, Msp>::new();
        for (org, config) in orgs {
            let msp = match by_settings.entry(config.encode_to_vec()) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(new) => new.insert(manager.new_msp(&org, &config, level)?).clone(),
            };
            manager.by_name.insert(msp.name().to_owned(), msp.clone());
            manager.by_org.insert(org, msp);
        }
        Ok(manager)
    }

    /// Sets up an MSP, whose name must be new.
    fn new_msp(&self, org: &str, config: &MspConfig, level: MspLevel) -> Result<Msp, MspManagerError> {
        let msp = Msp::new(config, level).map_err(|source| MspManagerError::Msp {
            org: org.to_owned(),
            source: Box::new(source),
        })?;
        let known = self.by_name.get(msp.name());
        match known.and_then(|known| self.orgs().find(|(_, other)| other.name() == known.name())) {
            None => Ok(msp),
            Some((first, _)) => Err(MspManagerError::Conflict {
                msp_id: msp.name().to_owned(),
                first: first.to_owned(),
                second: org.to_owned(),
            }),
        }
    }

    /// Reads an encoded `SerializedIdentity` under the MSP it names; does not validate it.
    ///
    /// Recently used identities come from a cache.
    pub fn identity(&self, serialized: &[u8]) -> Result<Arc<Identity>, IdentityError> {
        if let Some(identity) = self.cache.get(serialized) {
            return Ok(identity);
        }
        let named = decode(serialized)?;
        let Some(msp) = self.by_name.get(&named.mspid) else {
            return Err(IdentityError::UnknownMsp { msp_id: named.mspid });
        };
        let identity = Arc::new(msp.identity(&named.id_bytes)?);
        self.cache.insert(serialized, identity.clone());
        Ok(identity)
    }

    /// Decodes a principal; a certificate in it is read with these MSPs.
    pub fn principal(&self, principal: &MspPrincipal) -> Principal {
        Principal::new(principal, &|serialized| {
            let identity = self.identity(serialized).ok()?;
            Some((identity.msp_id().to_owned(), Bytes::clone(identity.der())))
        })
    }

    pub fn msp(&self, msp_id: &str) -> Option<&Msp> {
        self.by_name.get(msp_id)
    }

    /// The MSP of the organisation whose group has this path.
    pub fn org(&self, path: &str) -> Option<&Msp> {
        self.by_org.get(path)
    }

    /// Every MSP once, by MSP ID.
    pub fn msps(&self) -> impl Iterator<Item = &Msp> {
        self.by_name.values()
    }

    /// Every organisation's path and MSP.
    pub fn orgs(&self) -> impl Iterator<Item = (&str, &Msp)> {
        self.by_org.iter().map(|(path, msp)| (path.as_str(), msp))
    }

    /// The TLS authorities of all organisations, in DER.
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
