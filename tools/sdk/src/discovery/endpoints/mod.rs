//! Decides which orderers a client uses, and which CAs it trusts for each. Performs no I/O.
//!
//! Responses count as votes, so the endpoints come from the config's [roster](Bundle::roster).

use bytes::Bytes;
use configtx::{Bundle, bft};

use crate::connection::Address;

/// An orderer's address, with the DER certificates of the CAs that the config trusts for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) address: Address,
    pub(super) cas: Vec<Bytes>,
    pub(super) is_quorum_member: bool,
}

/// The orderer endpoints of a config.
#[derive(Debug, Default)]
pub(super) struct Endpoints {
    members: Vec<Endpoint>,
    /// The CAs for any other address. Empty on BFT, where no organisation may vouch for another's node.
    shared_cas: Vec<Bytes>,
    consenters: usize,
    has_signature_quorum: bool,
    is_genesis: bool,
}

impl Endpoints {
    /// `listed` are the addresses in the connection file.
    pub(super) fn from_config(config: &Bundle, listed: &[Address]) -> Self {
        let roster = config.roster();
        let mut found = Self {
            consenters: roster.entries().len(),
            has_signature_quorum: config.orderer().has_signature_quorum(),
            is_genesis: config.sequence().0 == 0,
            ..Self::default()
        };
        if !found.has_signature_quorum {
            let orgs = config.orderer().organizations.values();
            let msps = orgs.filter_map(|org| config.msps().msp(&org.msp_id));
            found.shared_cas = msps.flat_map(|msp| msp.tls_authorities().cloned()).collect();
        }
        let known: Vec<_> = listed.iter().map(|address| address.0.clone()).collect();
        for endpoint in roster.endpoints(&known) {
            let cas = if found.has_signature_quorum {
                endpoint.tls_authorities(config)
            } else {
                found.shared_cas.clone()
            };
            found.add(endpoint.address.into(), cas);
        }
        found
    }

    fn add(&mut self, address: Address, cas: Vec<Bytes>) {
        self.members.push(Endpoint {
            address,
            cas,
            is_quorum_member: self.has_signature_quorum,
        });
    }

    pub(super) fn addresses(&self) -> Vec<Address> {
        self.members.iter().map(|member| member.address.clone()).collect()
    }

    /// Whether an unreachable node has left, rather than being a consenter that is down. `running` are reachable members.
    pub(super) fn is_gone(&self, address: &Address, running: &[Address]) -> bool {
        self.find(address).is_none() || running.len() >= self.consenters.max(1)
    }

    pub(super) fn has_majority(&self, addresses: &[Address]) -> bool {
        // Raft nodes may share the address of a load balancer.
        let nodes = if self.has_signature_quorum {
            self.consenters
        } else {
            self.consenters.min(self.members.len())
        };
        let present = self
            .members
            .iter()
            .filter(|member| includes(addresses, &member.address));
        2 * present.count() > nodes
    }

    /// Whether these responses of the config's nodes confirm another config. On BFT, objections that may all come from
    /// faulty members do not count, because the correct members may have moved or replaced their CAs.
    pub(super) fn confirms(&self, agreeing: usize, disagreeing: usize) -> bool {
        let may_be_faulty = self.has_signature_quorum && disagreeing <= bft::faulty_max(self.consenters);
        agreeing > if may_be_faulty { 0 } else { disagreeing }
    }

    fn find(&self, address: &Address) -> Option<&Endpoint> {
        self.members.iter().find(|member| member.address.is_same(address))
    }

    /// Pairs any address with its CAs.
    pub(super) fn at(&self, address: &Address) -> Endpoint {
        let member = self.find(address);
        Endpoint {
            address: address.clone(),
            cas: member.map_or(&self.shared_cas, |member| &member.cas).clone(),
            is_quorum_member: member.is_some() && self.has_signature_quorum,
        }
    }
}

pub(super) fn includes(addresses: &[Address], address: &Address) -> bool {
    addresses.iter().any(|other| other.is_same(address))
}

/// The addresses that a client uses.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) listed: Vec<Address>,
    /// The listed nodes that have an admin address, and so belong to the file's operator.
    pub(super) own_nodes: Vec<Address>,
    /// Whether the orderers have ever reported their config.
    pub(super) is_confirmed: bool,
    /// The listed addresses in use that no config has had, such as proxy and follower addresses.
    private: Vec<Address>,
    /// Never empty.
    pub(super) used: Vec<Address>,
}

impl Selection {
    pub(super) fn new(listed: Vec<Address>) -> Self {
        Self {
            private: listed.clone(),
            used: listed.clone(),
            listed,
            own_nodes: Vec::new(),
            is_confirmed: false,
        }
    }

    /// Records that these addresses are or were endpoints.
    pub(super) fn observe(&mut self, endpoints: &[Address]) {
        self.private.retain(|address| !includes(endpoints, address));
    }

    pub(super) fn lists_an_endpoint(&self) -> bool {
        self.private.len() < self.listed.len()
    }

    /// A file with only private addresses describes another route to the nodes. A file with any may be newer than the
    /// genesis block, unless they are own nodes: `add-node` lists a node before it is an endpoint.
    fn follows(&self, config: &Endpoints) -> bool {
        let are_own_nodes = self
            .private
            .iter()
            .all(|address| includes(&self.own_nodes, address));
        self.private.is_empty() || (self.lists_an_endpoint() && (are_own_nodes || !config.is_genesis))
    }

    fn remaining(&self, config: &Endpoints) -> Vec<Address> {
        let mut remaining = self.used.clone();
        remaining.retain(|address| config.find(address).is_some() || self.private.contains(address));
        remaining
    }

    /// Returns the addresses to probe before an [`update`](Self::update).
    pub(super) fn candidates(&self, config: &Endpoints) -> Vec<Address> {
        let remaining = self.remaining(config);
        let mut candidates = config.addresses();
        candidates.retain(|address| self.follows(config) && !includes(&self.used, address));
        // A file with an address for every BFT consenter stays in use while its proxies respond.
        if config.has_signature_quorum && !candidates.is_empty() && remaining.len() == config.consenters {
            candidates.extend_from_slice(&self.private);
        }
        // Former nodes may be the reason why too few orderers report a config. Dropping them needs a majority too.
        if !self.is_confirmed && remaining.len() < self.used.len() {
            candidates.extend(
                remaining
                    .into_iter()
                    .filter(|address| config.find(address).is_some()),
            );
        }
        candidates
    }

    /// Adds the endpoints that respond and drops the removed ones, if that leaves a majority of the config's nodes.
    pub(super) fn update(&mut self, config: &Endpoints, responding: &[Address]) {
        let is_member = |address: &Address| config.find(address).is_some();
        let mut next = self.remaining(config);
        let mut added = responding.to_vec();
        added.retain(|address| !is_member(address) || !next.contains(address));
        if !added.is_empty() && added.iter().all(is_member) {
            // A private address may lead to a BFT member, which would then have two votes.
            next.retain(|address| !config.has_signature_quorum || is_member(address));
            next.extend(added);
        }
        // Otherwise a former member in the genesis block could be the only orderer that responds.
        let witnesses = if self.is_confirmed { &next[..] } else { responding };
        if self.follows(config) && config.has_majority(witnesses) {
            self.private.retain(|address| next.contains(address));
            self.used = next;
        }
    }
}

#[cfg(test)]
mod tests;
