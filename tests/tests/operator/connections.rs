//! Refreshes connection files where `config.md`, `members.md` and `emergencies.md` prescribe it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::network::{Network, connection_file};

const REFRESH: &str = "ordain config fetch --refresh -c connection.json";

impl Network {
    /// Lets a site that may know no current orderer of `channel` learn the config from `node`.
    pub(crate) fn reconnect(&mut self, site: usize, channel: &str, node: usize) {
        // The command would drop a stopped node of the site.
        self.end_outage();
        let line = format!("{} --channel {channel}", self.refresh_from(node));
        self.run(site, &line);
    }

    /// Drops the retired nodes from the connection files of all members and writers.
    pub(crate) fn forget_retired_nodes(&mut self) {
        self.end_outage();
        for site in self.members_and_auditors() {
            // Only `--orderer` drops a site's own node.
            let line = match self.nodes_of(site).first() {
                Some(node) => self.refresh_from(*node),
                None => REFRESH.to_owned(),
            };
            self.refresh_until_current(&self.sites[site].directory.clone(), &line);
        }
        for directory in self.directories_of_writers() {
            self.refresh_until_current(&directory, REFRESH);
        }
    }

    fn refresh_from(&self, node: usize) -> String {
        let node = &self.nodes[node];
        format!(
            "{REFRESH} --orderer {} --ca {}/tls/ca.crt",
            node.address,
            node.directory.display()
        )
    }

    /// A node that lags can still report a retired node as an endpoint.
    fn refresh_until_current(&mut self, directory: &Path, line: &str) {
        self.until(|network| {
            let addresses = network.addresses();
            let listed = connection_file(directory).orderers;
            let Some(retired) = listed.iter().find(|node| !addresses.contains(&node.address)) else {
                return Ok(());
            };
            network.run_in(directory, line);
            Err(format!("{} still lists {}", directory.display(), retired.address))
        });
    }

    fn directories_of_writers(&self) -> BTreeSet<PathBuf> {
        let writers = self.channels[0].may_write.iter().filter(|(_, may)| **may);
        writers
            .map(|(user, _)| self.users[*user].directory.clone())
            .collect()
    }
}
