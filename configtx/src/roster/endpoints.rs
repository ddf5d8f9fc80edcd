//! Selects the endpoints that count, from the lists that the organisations publish.

use super::{Endpoint, Entry};
use crate::Bundle;
use crate::address::Address;

/// Limits the work that one organisation can cause by editing its own endpoints.
pub(super) const ORG_ENDPOINTS_MAX: usize = 32;

/// The endpoints of an orderer organisation.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) msp_id: String,
    pub(super) addresses: Vec<Address>,
}

#[derive(Debug)]
pub(super) struct Offers {
    pub(super) organizations: Vec<Offer>,
    pub(super) channel_wide: Vec<Address>,
}

impl Offers {
    pub(super) fn read(config: &Bundle) -> Self {
        let organizations = config.orderer().organizations.values().map(|org| Offer {
            msp_id: org.msp_id.clone(),
            addresses: parse(&org.endpoints).take(ORG_ENDPOINTS_MAX).collect(),
        });
        Self {
            organizations: organizations.collect(),
            channel_wide: parse(&config.channel().orderer_addresses).collect(),
        }
    }

    /// Gives each entry at most one endpoint. Prefers the consenter's own address, and then its host, since it may have
    /// a separate cluster listener.
    pub(super) fn assign(&self, entries: &mut [Entry]) {
        let criteria: [fn(&Address, &Address) -> bool; 3] = [
            Address::is_same,
            |one, other| one.host() == other.host(),
            |_, _| true,
        ];
        for fits in criteria {
            for index in 0..entries.len() {
                if entries[index].endpoint.is_none() {
                    entries[index].endpoint = self.select(&entries[index], entries, fits).cloned();
                }
            }
        }
    }

    /// The result never depends on the endpoints of another organisation, which could otherwise displace it.
    fn select<'a>(
        &'a self,
        entry: &Entry,
        entries: &[Entry],
        fits: fn(&Address, &Address) -> bool,
    ) -> Option<&'a Address> {
        let own = entry.address.as_ref()?;
        let Some(msp_id) = entry.organization() else {
            let listed = self.organizations.iter().flat_map(|offer| &offer.addresses);
            return listed.chain(&self.channel_wide).find(|one| one.is_same(own));
        };
        let is_taken = |address: &Address| {
            let is_same = |other: Option<&Address>| other.is_some_and(|other| other.is_same(address));
            entries.iter().any(|other| {
                if other.organization() == Some(msp_id) {
                    is_same(other.endpoint.as_ref())
                } else {
                    is_same(other.address.as_ref()) && !address.is_same(own)
                }
            })
        };
        let offers = self.organizations.iter().filter(|offer| offer.msp_id == msp_id);
        let mut addresses = offers.flat_map(|offer| &offer.addresses);
        addresses.find(|address| fits(address, own) && !is_taken(address))
    }

    pub(super) fn equal_shares(&self, entries: &[Entry], known: &[Address]) -> Vec<Endpoint> {
        let consenters = entries.iter().filter_map(|entry| entry.address.as_ref());
        let nodes: Vec<_> = consenters.chain(known).collect();
        self.collect(|offer| {
            let share = entries.len().max(1).div_ceil(self.organizations.len());
            let is_node = |address: &&Address| nodes.iter().any(|node| node.is_same(address));
            let (mut selected, others): (Vec<_>, Vec<_>) = offer.addresses.iter().partition(is_node);
            let free = share.saturating_sub(selected.len());
            selected.extend(others.into_iter().take(free));
            selected
        })
    }

    pub(super) fn all(&self) -> Vec<Endpoint> {
        self.collect(|offer| offer.addresses.iter().collect())
    }

    /// Adds the channel-wide addresses to the selected ones, unless every organisation has endpoints.
    fn collect<'a>(&'a self, select: impl Fn(&'a Offer) -> Vec<&'a Address>) -> Vec<Endpoint> {
        let mut listed = Vec::new();
        for offer in &self.organizations {
            let msp_id = Some(offer.msp_id.as_str());
            listed.extend(select(offer).into_iter().map(|address| (address, msp_id)));
        }
        let offers = &self.organizations;
        if offers.is_empty() || offers.iter().any(|offer| offer.addresses.is_empty()) {
            listed.extend(self.channel_wide.iter().map(|address| (address, None)));
        }
        distinct(listed)
    }
}

/// Organisations that list the same address share it and its single vote, so that none can lock out the owner.
pub(super) fn distinct<'a>(
    listed: impl IntoIterator<Item = (&'a Address, Option<&'a str>)>,
) -> Vec<Endpoint> {
    let mut found: Vec<Endpoint> = Vec::new();
    for (address, msp_id) in listed {
        let msp_id = msp_id.map(str::to_owned);
        match found.iter_mut().find(|known| known.address.is_same(address)) {
            Some(known) => {
                let new = msp_id.filter(|msp_id| !known.msp_ids.contains(msp_id));
                known.msp_ids.extend(new);
            }
            None => found.push(Endpoint {
                address: address.clone(),
                msp_ids: msp_id.into_iter().collect(),
            }),
        }
    }
    found
}

fn parse(addresses: &[String]) -> impl Iterator<Item = Address> {
    addresses.iter().filter_map(|address| address.parse().ok())
}
