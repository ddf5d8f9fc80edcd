//! Decides which orderers a client uses, and which CAs it trusts for each. Performs no I/O.
//!
//! Responses count as votes. An organisation edits its endpoints and CAs alone, so only the consenters, on which the
//! organisations have agreed, determine how many endpoints it gets.

use bytes::Bytes;
use configtx::Bundle;
use configtx::validator::consenters;

use crate::connection::Address;

/// Limits the work that one organisation can cause by editing its own endpoints.
const ORG_ENDPOINTS_MAX: usize = 32;

/// An orderer's address, with the DER certificates of the CAs that the config trusts for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) address: Address,
    pub(super) cas: Vec<Bytes>,
    pub(super) is_bft_member: bool,
}

/// The endpoints and TLS CAs of an orderer organisation.
#[derive(Debug)]
struct Offer {
    msp_id: String,
    addresses: Vec<Address>,
    cas: Vec<Bytes>,
}

#[derive(Debug)]
struct Consenter {
    /// Empty on Raft.
    msp_id: String,
    address: Address,
}

/// The orderer endpoints of a config.
#[derive(Debug, Default)]
pub(super) struct Endpoints {
    members: Vec<Endpoint>,
    /// The CAs for any other address. Empty on BFT, where no organisation may vouch for another's node.
    shared_cas: Vec<Bytes>,
    consenters: usize,
    is_bft: bool,
    is_genesis: bool,
}

impl Endpoints {
    /// `listed` are the addresses in the connection file.
    pub(super) fn from_config(config: &Bundle, listed: &[Address]) -> Self {
        let orgs = config.orderer().organizations.values();
        let offers: Vec<_> = orgs
            .map(|org| Offer {
                msp_id: org.msp_id.clone(),
                addresses: parse(&org.endpoints),
                cas: tls_cas(config, &org.msp_id),
            })
            .collect();
        let entries = consenters::entries(config);
        let mut found = Self {
            consenters: entries.len(),
            is_bft: config.orderer().has_signature_quorum(),
            is_genesis: config.sequence().0 == 0,
            ..Self::default()
        };
        let consenters: Vec<_> = entries
            .into_iter()
            .filter_map(|entry| {
                Some(Consenter {
                    address: consenters::address(&entry).parse().ok()?,
                    msp_id: entry.msp_id,
                })
            })
            .collect();
        if found.is_bft {
            found.add_one_per_consenter(consenters, &offers);
        } else {
            let mut known = listed.to_vec();
            known.extend(consenters.into_iter().map(|consenter| consenter.address));
            found.add_shares(&known, &offers, parse(&config.channel().orderer_addresses));
        }
        found
    }

    /// Takes the endpoints that are `known` to be nodes. Raft consenters name no organisation, so other endpoints only
    /// fill an equal share for each.
    fn add_shares(&mut self, known: &[Address], offers: &[Offer], channel_wide: Vec<Address>) {
        self.shared_cas = offers.iter().flat_map(|offer| offer.cas.clone()).collect();
        let mut addresses = Vec::new();
        for offer in offers {
            let share = self.consenters.max(1).div_ceil(offers.len());
            let (nodes, mut others): (Vec<_>, Vec<_>) = offer
                .addresses
                .iter()
                .cloned()
                .partition(|address| includes(known, address));
            others.truncate(share.saturating_sub(nodes.len()));
            addresses.extend(nodes.into_iter().chain(others));
        }
        if offers.iter().any(|offer| offer.addresses.is_empty()) {
            addresses.extend(channel_wide);
        }
        for address in addresses {
            if self.find(&address).is_none() {
                self.add(address, self.shared_cas.clone());
            }
        }
    }

    /// Prefers a consenter's own address, and then its host, since it may have a separate cluster listener.
    fn add_one_per_consenter(&mut self, mut consenters: Vec<Consenter>, offers: &[Offer]) {
        let criteria: [fn(&Address, &Address) -> bool; 3] = [
            Address::is_same,
            |one, other| one.host() == other.host(),
            |_, _| true,
        ];
        for fits in criteria {
            let settled = self.members.len();
            consenters.retain(|consenter| {
                let mut own = offers.iter().filter(|offer| offer.msp_id == consenter.msp_id);
                !own.any(|offer| {
                    let mut fitting = offer.addresses.clone();
                    fitting.retain(|address| fits(address, &consenter.address));
                    self.claim(&fitting, &offer.cas, settled)
                })
            });
        }
    }

    /// Takes one of the addresses. Organisations with an equally good claim share an address and its single vote, so
    /// that none can lock out the owner. The first `settled` members had better claims.
    fn claim(&mut self, addresses: &[Address], cas: &[Bytes], settled: usize) -> bool {
        if let Some(free) = addresses.iter().find(|address| self.find(address).is_none()) {
            self.add(free.clone(), cas.to_vec());
            return true;
        }
        let contested = self.members[settled..].iter_mut().find(|member| {
            includes(addresses, &member.address) && cas.iter().any(|ca| !member.cas.contains(ca))
        });
        let Some(member) = contested else {
            return false;
        };
        member.cas.extend_from_slice(cas);
        true
    }

    fn add(&mut self, address: Address, cas: Vec<Bytes>) {
        self.members.push(Endpoint {
            address,
            cas,
            is_bft_member: self.is_bft,
        });
    }

    fn has_majority(&self, addresses: &[Address]) -> bool {
        // Raft nodes may share the address of a load balancer.
        let nodes = if self.is_bft {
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

    fn find(&self, address: &Address) -> Option<&Endpoint> {
        self.members.iter().find(|member| member.address.is_same(address))
    }

    /// Pairs any address with its CAs.
    pub(super) fn at(&self, address: &Address) -> Endpoint {
        let member = self.find(address);
        Endpoint {
            address: address.clone(),
            cas: member.map_or(&self.shared_cas, |member| &member.cas).clone(),
            is_bft_member: member.is_some() && self.is_bft,
        }
    }
}

fn parse(addresses: &[String]) -> Vec<Address> {
    let valid = addresses.iter().filter_map(|address| address.parse().ok());
    valid.take(ORG_ENDPOINTS_MAX).collect()
}

fn tls_cas(config: &Bundle, msp_id: &str) -> Vec<Bytes> {
    let msp = config.msps().msp(msp_id);
    msp.map_or_else(Vec::new, |msp| msp.tls_authorities().cloned().collect())
}

fn includes(addresses: &[Address], address: &Address) -> bool {
    addresses.iter().any(|other| other.is_same(address))
}

/// The addresses that a client uses.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) listed: Vec<Address>,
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
            is_confirmed: false,
        }
    }

    pub(super) fn observe(&mut self, config: &Endpoints) {
        self.private.retain(|address| config.find(address).is_none());
    }

    /// A file with only private addresses describes another route to the nodes. A file with any may be newer than the
    /// genesis block.
    fn follows(&self, config: &Endpoints) -> bool {
        self.private.is_empty() || (self.private.len() < self.listed.len() && !config.is_genesis)
    }

    fn remaining(&self, config: &Endpoints) -> Vec<Address> {
        let mut remaining = self.used.clone();
        remaining.retain(|address| config.find(address).is_some() || self.private.contains(address));
        remaining
    }

    /// Returns the addresses to probe before an [`update`](Self::update).
    pub(super) fn candidates(&self, config: &Endpoints) -> Vec<Address> {
        let members = config.members.iter().map(|member| member.address.clone());
        let mut unused: Vec<_> = members
            .filter(|address| self.follows(config) && !includes(&self.used, address))
            .collect();
        // A file with an address for every BFT consenter stays in use while its proxies respond.
        if config.is_bft && !unused.is_empty() && self.remaining(config).len() == config.consenters {
            unused.extend_from_slice(&self.private);
        }
        unused
    }

    /// Adds the endpoints that respond and drops the removed ones, if that leaves a majority of the config's nodes.
    pub(super) fn update(&mut self, config: &Endpoints, responding: &[Address]) {
        let is_member = |address: &Address| config.find(address).is_some();
        let mut next = self.remaining(config);
        if !responding.is_empty() && responding.iter().all(is_member) {
            // A private address may lead to a BFT member, which would then have two votes.
            next.retain(|address| !config.is_bft || is_member(address));
            next.extend_from_slice(responding);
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
