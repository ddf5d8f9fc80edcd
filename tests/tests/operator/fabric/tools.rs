//! The operator that signs and joins channels only with Fabric's tools.

use std::fs;
use std::path::{Path, PathBuf};

use rand::RngExt as _;

use crate::network::{Network, Node, Organisation, Program};

impl Network {
    /// Returns the last of several founders. Other members write and submit its updates.
    pub(crate) fn site_with_fabric_tools(&self) -> Option<usize> {
        let founders = self.fabric.as_ref()?.design.operators;
        (founders > 1).then(|| founders - 1)
    }

    pub(crate) fn has_only_fabric_tools(&self, site: usize) -> bool {
        self.site_with_fabric_tools() == Some(site)
    }

    /// Returns the site that runs `ordain config` for `site`.
    pub(crate) fn author_for(&self, site: usize) -> usize {
        if self.has_only_fabric_tools(site) { 0 } else { site }
    }

    /// Returns the nodes whose operators run `ordain config`.
    pub(crate) fn nodes_of_authors(&self) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|node| !self.has_only_fabric_tools(self.nodes[*node].site))
            .collect()
    }

    /// Returns one of those nodes that runs Ordain. Takes one over if none does.
    pub(crate) fn ordain_node_of_an_author(&mut self) -> usize {
        let mut nodes = self.nodes_of_authors();
        let first = nodes[0];
        nodes.retain(|node| self.nodes[*node].program != Program::Fabric);
        if nodes.is_empty() {
            self.take_over(first);
            return first;
        }
        self.any_of(&nodes)
    }

    /// Reviews an update, or each step of a plan, and signs it as the administrator of each organisation.
    pub(crate) fn sign_with_fabric(&mut self, file: &str, organisations: &[Organisation]) {
        for update in self.updates_in(file) {
            let update = update.display();
            let decoded = self.new_path("decoded");
            let arguments =
                format!("proto_decode --type common.Envelope --input {update} --output {decoded}");
            let line = format!(
                "{} {arguments}",
                self.fabric().version.program("configtxlator").display()
            );
            self.run_offline(&line);
            let decoded = fs::read_to_string(decoded).expect("a file");
            assert!(decoded.contains("write_set"), "{update} is no config update");
            for organisation in organisations {
                let line = self.peer_command(organisation, &format!("channel signconfigtx --file {update}"));
                self.run_offline(&line);
            }
        }
    }

    /// Returns the files that the operator receives. A plan of one step can also be passed on without its folder.
    fn updates_in(&mut self, file: &str) -> Vec<PathBuf> {
        let folder = PathBuf::from(format!("{file}.steps"));
        let Ok(entries) = fs::read_dir(&folder) else {
            return vec![file.into()];
        };
        assert!(folder.join("summary.txt").exists(), "{file} has no summary");
        let mut steps: Vec<_> = entries.map(|entry| entry.expect("a file").path()).collect();
        steps.retain(|path| path.extension().is_some_and(|end| end == "pb"));
        if steps.len() == 1 && self.rng.random() {
            fs::remove_dir_all(folder).expect("a folder");
            return vec![file.into()];
        }
        steps
    }

    /// Runs a command that needs no node, so that a repetition cannot help.
    fn run_offline(&mut self, line: &str) {
        let output = self.execute(&self.root.clone(), line);
        assert!(
            output.status.success(),
            "Fabric's tools cannot sign: {}",
            output.describe()
        );
    }

    pub(crate) fn join_with_osnadmin(&mut self, node: usize, channel: &str, block: &str) {
        assert!(Path::new(block).exists(), "osnadmin needs the block {block}");
        let Node { site, admin, .. } = &self.nodes[node];
        let tls = self.sites[*site].orderers.user_msp("Admin").with_file_name("tls");
        let arguments = format!(
            "channel join --channelID {channel} --config-block {block} -o {admin} \
             --ca-file ca.crt --client-cert client.crt --client-key client.key"
        );
        self.run_fabric_tool(&tls, "osnadmin", &arguments);
    }
}
