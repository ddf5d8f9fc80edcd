//! Collects the signatures for a config update, and submits it.

use std::path::Path;

use rand::RngExt as _;

use crate::network::{Network, SYSTEM_CHANNEL, Site};

impl Network {
    /// Runs `ordain config EDIT` on a channel, directly if one operator has all keys, or else through a signed file.
    pub(crate) fn update(&mut self, site: usize, channel: &str, edit: &str) {
        if self.rng.random_ratio(2, 3) && self.has_one_signer() {
            let Site {
                orderers, clients, ..
            } = &self.sites[site];
            // A hand-written connection file leads only to the administrator of the nodes.
            let signers = if self.sites[site].is_from_cryptogen() {
                format!("{} {}", orderers.sign_as(), clients.sign_as())
            } else {
                String::new()
            };
            self.update_alone(site, channel, &format!("{edit} {signers}"));
        } else if let Some(file) = self.propose(site, channel, edit) {
            self.submit(site, channel, &file);
        }
    }

    /// Runs `ordain config EDIT` with only the site's signatures.
    pub(crate) fn update_alone(&mut self, site: usize, channel: &str, edit: &str) {
        self.run(site, &format!("ordain config {edit} --channel {channel} --yes"));
    }

    pub(crate) fn has_one_signer(&self) -> bool {
        self.members_and_auditors().len() == 1 && self.partners.is_empty()
    }

    /// Returns the signed update or plan, or `None` if the edit changes nothing.
    pub(crate) fn propose(&mut self, site: usize, channel: &str, edit: &str) -> Option<String> {
        let file = self.new_path("update");
        self.run(
            site,
            &format!("ordain config {edit} --channel {channel} --output {file}"),
        );
        if !Path::new(&file).exists() {
            return None;
        }
        self.sign_by_others(site, channel, &file);
        Some(file)
    }

    pub(crate) fn sign_by_others(&mut self, author: usize, channel: &str, file: &str) {
        let sign = format!("ordain config sign {file} --channel {channel}");
        let is_in_maintenance = self
            .channels
            .iter()
            .any(|one| one.name == channel && one.is_in_maintenance);
        let only_orderers_read = is_in_maintenance || channel == SYSTEM_CHANNEL;
        let sites = if only_orderers_read {
            self.members()
        } else {
            self.members_and_auditors()
        };
        for site in sites.into_iter().filter(|site| *site != author) {
            self.run(site, &sign);
        }
        if !only_orderers_read {
            let separate = self.sites.iter().filter(|site| site.is_from_cryptogen());
            let signers: Vec<_> = separate.map(|site| site.clients.sign_as()).collect();
            if !signers.is_empty() {
                self.run(author, &format!("{sign} {}", signers.join(" ")));
            }
            for partner in self.partners.clone() {
                self.run(author, &format!("{sign} {}", partner.sign_as()));
            }
        }
    }

    pub(crate) fn submit(&mut self, site: usize, channel: &str, file: &str) {
        self.run(
            site,
            &format!("ordain config submit {file} --channel {channel} --yes"),
        );
    }
}
