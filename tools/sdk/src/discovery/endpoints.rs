//! Decides which orderers a client uses, and which CAs it trusts for each. Performs no I/O.

use bytes::Bytes;
use configtx::Bundle;
use protos::address::host_port;

use crate::connection::Address;

/// Limits the connections that one organisation can cause by editing its own endpoints.
const ORG_ENDPOINTS_MAX: usize = 32;

/// An orderer's address, with the DER certificates of the CAs that the config trusts for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) address: Address,
    pub(super) cas: Vec<Bytes>,
}

/// The orderer endpoints of a config.
#[derive(Debug, Default)]
pub(super) struct Endpoints {
    members: Vec<Endpoint>,
    /// The CAs for any other address. Empty on BFT, where no organisation may vouch for another's node.
    shared_cas: Vec<Bytes>,
    /// Zero unless the channel uses BFT.
    consenters: usize,
    is_genesis: bool,
}

impl Endpoints {
    pub(super) fn from_config(config: &Bundle) -> Self {
        let mut found = Self {
            is_genesis: config.sequence().0 == 0,
            ..Self::default()
        };
        if config.orderer().has_signature_quorum() {
            found.add_consenters(config);
            return found;
        }
        let orgs = config.orderer().organizations.values();
        found.shared_cas = orgs
            .clone()
            .flat_map(|org| tls_cas(config, &org.msp_id))
            .collect();
        let mut addresses: Vec<_> = orgs.flat_map(|org| parse(&org.endpoints)).collect();
        if addresses.is_empty() {
            addresses = parse(&config.channel().orderer_addresses);
        }
        for address in addresses {
            found.add(address, found.shared_cas.clone());
        }
        found
    }

    /// Takes one endpoint for each consenter. Responses count as votes, and an organisation can list any number of
    /// endpoints without the consent of the others.
    fn add_consenters(&mut self, config: &Bundle) {
        let orderer = config.orderer();
        self.consenters = orderer.consenters.len();
        let mut unmatched = Vec::new();
        for consenter in &orderer.consenters {
            let orgs = orderer
                .organizations
                .values()
                .filter(|org| org.msp_id == consenter.msp_id);
            let offered: Vec<_> = orgs.flat_map(|org| parse(&org.endpoints)).collect();
            let cas = tls_cas(config, &consenter.msp_id);
            match host_port(&consenter.host, consenter.port).parse::<Address>() {
                Ok(address) if includes(&offered, &address) => self.add(address, cas),
                _ => unmatched.push((&consenter.host, offered, cas)),
            }
        }
        // These consenters have a separate cluster listener, usually on the same host.
        for needs_same_host in [true, false] {
            unmatched.retain(|(host, offered, cas)| {
                let mut free = offered.iter().filter(|address| self.find(address).is_none());
                let Some(address) = free.find(|address| !needs_same_host || address.host() == host.as_str())
                else {
                    return true;
                };
                self.add(address.clone(), cas.clone());
                false
            });
        }
    }

    fn add(&mut self, address: Address, cas: Vec<Bytes>) {
        if self.find(&address).is_none() {
            self.members.push(Endpoint { address, cas });
        }
    }

    fn find(&self, address: &Address) -> Option<&Endpoint> {
        self.members.iter().find(|member| member.address.is_same(address))
    }

    /// Pairs any address with its CAs.
    pub(super) fn at(&self, address: &Address) -> Endpoint {
        Endpoint {
            address: address.clone(),
            cas: self
                .find(address)
                .map_or(&self.shared_cas, |member| &member.cas)
                .clone(),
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
    listed: Vec<Address>,
    /// The listed addresses that no config has had, such as those of proxies and followers.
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

    /// Returns the addresses to probe before an [`update`](Self::update).
    pub(super) fn candidates(&self, config: &Endpoints) -> Vec<Address> {
        let members = config.members.iter().map(|member| member.address.clone());
        let mut unused: Vec<_> = members
            .filter(|address| self.follows(config) && !includes(&self.used, address))
            .collect();
        if config.consenters > 0 && !unused.is_empty() {
            unused.extend_from_slice(&self.private);
        }
        unused
    }

    /// Adds the endpoints that respond and drops the removed ones, if that leaves a majority of the config's nodes.
    pub(super) fn update(&mut self, config: &Endpoints, responding: &[Address]) {
        let is_member = |address: &Address| config.find(address).is_some();
        let mut next = self.used.clone();
        next.retain(|address| is_member(address) || self.private.contains(address));
        if config.consenters > 0 && !responding.is_empty() {
            // A private address may lead to a member, which would then have two votes.
            if !responding.iter().all(is_member) {
                self.used.clone_from(&self.listed);
                return;
            }
            next.retain(is_member);
        }
        next.extend_from_slice(responding);
        let members = next.iter().filter(|address| is_member(address)).count();
        if self.follows(config) && 2 * members > config.members.len().max(config.consenters) {
            self.used = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ports: &str) -> Vec<Address> {
        ports
            .chars()
            .map(|port| format!("node:{port}").parse().unwrap())
            .collect()
    }

    #[test]
    fn selection_follows_reachable_endpoints_without_double_votes() {
        for (listed, configs, consenters, reachable, expected) in [
            ("2", &["123"][..], 0, "123", "213"),
            ("1", &["123"], 0, "23", "123"),
            ("1", &["12345"], 0, "12", "1"),
            ("1", &["123", "234"], 0, "1234", "234"),
            ("1", &["1", "2"], 0, "1", "1"),
            ("9", &["123"], 0, "1239", "9"),
            ("19", &["123"], 0, "1239", "1923"),
            ("1239", &["1234"], 4, "12349", "1239"),
            ("1239", &["1234"], 4, "1234", "1234"),
        ] {
            let mut selection = Selection::new(at(listed));
            for members in configs {
                let mut config = Endpoints {
                    consenters,
                    ..Endpoints::default()
                };
                for address in at(members) {
                    config.add(address, Vec::new());
                }
                selection.observe(&config);
                let mut responding = selection.candidates(&config);
                responding.retain(|address| at(reachable).contains(address));
                selection.update(&config, &responding);
            }
            assert_eq!(selection.used, at(expected), "{listed} with {configs:?}");
        }
    }

    #[test]
    fn extra_endpoints_give_a_bft_organisation_no_votes() {
        use prost::Message as _;
        use protos::wire::common::{Block, OrdererAddresses};

        let block = include_bytes!("../../../../tests/vectors/ecdsa/chain/bft-four/o1-000.block");
        let genesis = Bundle::from_block(&Block::decode(&block[..]).unwrap()).unwrap();
        let mut config = genesis.config().clone();
        let orderer = config
            .channel_group
            .as_mut()
            .unwrap()
            .groups
            .get_mut("Orderer")
            .unwrap();
        for org in orderer.groups.values_mut() {
            let value = &mut org.values.get_mut("Endpoints").unwrap().value;
            let mut endpoints = OrdererAddresses::decode(&value[..]).unwrap();
            endpoints
                .addresses
                .splice(..0, (1..9).map(|port| format!("extra:{port}")));
            *value = endpoints.encode_to_vec().into();
        }
        let padded = Endpoints::from_config(&Bundle::new(genesis.channel_id().clone(), config).unwrap());
        // One of the four consenters had no endpoint.
        assert_eq!(padded.members[..3], Endpoints::from_config(&genesis).members);
        assert_eq!(padded.members.len(), 4);
        assert!(padded.at(&"extra:2".parse().unwrap()).cas.is_empty());
    }
}
