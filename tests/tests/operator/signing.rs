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
        if !self.has_only_fabric_tools(site) {
            self.run(site, &format!("ordain config {edit} --channel {channel} --yes"));
        } else if let Some(file) = self.write_update(site, channel, edit) {
            self.sign_with_fabric(&file, &[self.sites[site].orderers.clone()]);
            self.submit(site, channel, &file);
        }
    }

    pub(crate) fn has_one_signer(&self) -> bool {
        self.members_and_auditors().len() == 1 && self.partners.is_empty()
    }

    /// Returns the signed update or plan, or `None` if the edit changes nothing.
    pub(crate) fn propose(&mut self, site: usize, channel: &str, edit: &str) -> Option<String> {
        let file = self.write_update(site, channel, edit)?;
        self.sign_by_others(self.author_for(site), channel, &file);
        Some(file)
    }

    fn write_update(&mut self, site: usize, channel: &str, edit: &str) -> Option<String> {
        let file = self.new_path("update");
        self.run(
            self.author_for(site),
            &format!("ordain config {edit} --channel {channel} --output {file}"),
        );
        Path::new(&file).exists().then_some(file)
    }

    pub(crate) fn sign_by_others(&mut self, author: usize, channel: &str, file: &str) {
        let Some(site) = self.site_with_fabric_tools() else {
            return self.sign_with_ordain(author, channel, file);
        };
        let Site {
            orderers, clients, ..
        } = self.sites[site].clone();
        // Each tool must keep the signatures of the other.
        if self.rng.random() {
            self.sign_with_fabric(file, &[orderers, clients]);
            self.sign_with_ordain(author, channel, file);
        } else {
            self.sign_with_ordain(author, channel, file);
            self.sign_with_fabric(file, &[orderers, clients]);
        }
    }

    fn sign_with_ordain(&mut self, author: usize, channel: &str, file: &str) {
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
        for site in self.cosigners(author, sites) {
            self.run(site, &sign);
        }
        if !only_orderers_read {
            let separate = (0..self.sites.len())
                .filter(|site| self.sites[*site].is_from_cryptogen() && !self.has_only_fabric_tools(*site));
            let signers: Vec<_> = separate.map(|site| self.sites[site].clients.sign_as()).collect();
            if !signers.is_empty() {
                self.run(author, &format!("{sign} {}", signers.join(" ")));
            }
            for partner in self.partners.clone() {
                self.run(author, &format!("{sign} {}", partner.sign_as()));
            }
        }
    }

    /// Beside an operator with Fabric's tools, only so many members sign that a majority needs its signature.
    fn cosigners(&self, author: usize, mut sites: Vec<usize>) -> Vec<usize> {
        let majority = sites.len() / 2 + 1;
        sites.retain(|site| *site != author && !self.has_only_fabric_tools(*site));
        if self.site_with_fabric_tools().is_some() {
            sites.truncate(majority - 2);
        }
        sites
    }

    pub(crate) fn submit(&mut self, site: usize, channel: &str, file: &str) {
        self.run(
            self.author_for(site),
            &format!("ordain config submit {file} --channel {channel} --yes"),
        );
    }
}
