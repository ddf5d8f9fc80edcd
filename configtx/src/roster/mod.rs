//! The roster of a channel: the consenters whose signatures and responses count (`docs/spec/rules.md` §15).
//!
//! An organisation edits its own MSP, policies and endpoints alone. Only the consenter list, which the organisations
//! control jointly, therefore creates entries. An organisation's group can disable its own entries, but can neither add
//! one nor change the entries of another organisation.

mod endpoints;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use identity::{Identity, IdentityError};
use protos::wire::common::Consenter;

use crate::address::Address;
use crate::keys::BLOCK_VALIDATION_PATH;
use crate::validator::consenters;
use crate::{Bundle, bft};
use endpoints::Offers;

/// The consenters of one config. See [`Bundle::roster`].
#[derive(Debug)]
pub struct Roster {
    entries: Vec<Entry>,
    /// The signers of `entries`, by serialized identity.
    signers: BTreeMap<Vec<u8>, Arc<Identity>>,
    offers: Offers,
    has_signature_quorum: bool,
}

/// One consenter.
#[derive(Debug)]
#[non_exhaustive]
pub struct Entry {
    /// The consenter as the config lists it. A Raft consenter has no ID, MSP ID or identity.
    pub consenter: Consenter,
    /// The address of its cluster listener, or `None` if that address is invalid.
    pub address: Option<Address>,
    /// The identity whose block signatures count. `None` on Raft, and if the identity is invalid or does not count
    /// towards the `BlockValidation` policy. Fabric's rules decide its validity while they accept a quorum.
    pub signer: Option<Arc<Identity>>,
    /// Like `signer`, but also if only some Fabric releases accept the identity. Its signatures count in proofs, whose
    /// verdict must not change with a new release.
    pub witness: Option<Arc<Identity>>,
    /// Its address for clients. A Raft consenter has one only if its own address is listed as an endpoint.
    pub endpoint: Option<Address>,
}

/// An address for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Endpoint {
    pub address: Address,
    /// The organisations that list the address. Empty if it is only a channel-wide address.
    pub msp_ids: Vec<String>,
}

impl Entry {
    /// Returns the MSP ID of the consenter's organisation. A Raft consenter names none, and its TLS certificate does
    /// not identify one, because any organisation can list the issuer.
    pub fn organization(&self) -> Option<&str> {
        Some(self.consenter.msp_id.as_str()).filter(|msp_id| !msp_id.is_empty())
    }
}

impl Endpoint {
    /// Returns the DER certificates of the TLS CAs of the organisations that list the address.
    pub fn tls_authorities(&self, config: &Bundle) -> Vec<Bytes> {
        let msps = self.msp_ids.iter().filter_map(|id| config.msps().msp(id));
        msps.flat_map(|msp| msp.tls_authorities().cloned()).collect()
    }
}

impl Roster {
    pub(crate) fn new(config: &Bundle) -> Self {
        let has_signature_quorum = config.orderer().has_signature_quorum();
        let consenters = if has_signature_quorum {
            config.orderer().consenters.clone()
        } else {
            consenters::entries(config)
        };
        let valid: Vec<_> = consenters.iter().map(|one| block_signer(config, one)).collect();
        let witnesses = accepted_by(valid, Identity::check_fabric_dialect);
        let signers = accepted_by(witnesses.clone(), Identity::check_as_fabric);
        let entry = |((consenter, signer), witness): ((Consenter, _), _)| Entry {
            address: consenters::address(&consenter).parse().ok(),
            signer,
            witness,
            endpoint: None,
            consenter,
        };
        let mut entries: Vec<_> = consenters
            .into_iter()
            .zip(signers)
            .zip(witnesses)
            .map(entry)
            .collect();
        let offers = Offers::read(config);
        offers.assign(&mut entries);
        let signers = entries
            .iter()
            .filter_map(|entry| Some((bft::serialized_identity(&entry.consenter), entry.signer.clone()?)));
        Self {
            signers: signers.collect(),
            entries,
            offers,
            has_signature_quorum,
        }
    }

    /// Returns one entry per consenter, in configured order. A solo channel lists no consenter.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the [`Entry::signer`] of the consenter with this serialized identity.
    pub fn signer(&self, identity: &[u8]) -> Option<&Arc<Identity>> {
        self.signers.get(identity)
    }

    /// Returns the distinct endpoints whose responses count as votes.
    ///
    /// On BFT, these are the endpoints of the entries. Raft consenters name no organisation, so each organisation gets
    /// its endpoints that are consenter addresses or `known` to be nodes, and further ones up to an equal share.
    pub fn endpoints(&self, known: &[Address]) -> Vec<Endpoint> {
        if !self.has_signature_quorum {
            return self.offers.equal_shares(&self.entries, known);
        }
        let assigned = self
            .entries
            .iter()
            .filter_map(|entry| Some((entry.endpoint.as_ref()?, entry.organization())));
        endpoints::distinct(assigned)
    }

    /// Returns the distinct endpoints to fetch blocks from. Without BFT, these include nodes that only a later config
    /// lists as consenters.
    pub fn sources(&self) -> Vec<Endpoint> {
        if self.has_signature_quorum {
            self.endpoints(&[])
        } else {
            self.offers.all()
        }
    }
}

/// Disables the signers that `check` rejects, because Fabric's peers and orderers would reject a block that needs their
/// signature. Keeps them if the channel has no quorum without them.
fn accepted_by(
    signers: Vec<Option<Arc<Identity>>>,
    check: fn(&Identity) -> Result<(), IdentityError>,
) -> Vec<Option<Arc<Identity>>> {
    let is_accepted = |signer: &Arc<Identity>| check(signer).is_ok();
    if signers
        .iter()
        .flatten()
        .filter(|signer| is_accepted(signer))
        .count()
        < bft::quorum(signers.len())
    {
        return signers;
    }
    signers
        .into_iter()
        .map(|signer| signer.filter(is_accepted))
        .collect()
}

fn block_signer(config: &Bundle, consenter: &Consenter) -> Option<Arc<Identity>> {
    let identity = config.identify(&bft::serialized_identity(consenter)).ok()?;
    identity.validate().ok()?;
    let policy = config.policy(BLOCK_VALIDATION_PATH)?;
    policy.counts(&Arc::clone(&identity).into()).then_some(identity)
}
