//! Changes of the consenters, from `nodes.md`, `bft.md` and `system-channel.md`.

use std::fs;

use rand::RngExt as _;
use serde_json::Value;

use super::Procedure;
use crate::network::{FIRST_CHANNEL, Network, Program, SYSTEM_CHANNEL, certificate_in};
use crate::shape::Shape;

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new(
        "replace-consenter",
        &["ordain config replace-consenter"],
        replace_consenter,
    ),
    Procedure::new("add-node", &["ordain network add-node"], add_node)
        .only_if(|shape| shape.can_grow() && !shape.has_system_channel()),
    Procedure::new("add-consenter", &["ordain config add-consenter"], add_consenter).only_if(Shape::can_grow),
    Procedure::new(
        "remove-consenter",
        &["ordain config remove-consenter"],
        remove_consenter,
    )
    .only_if(has_spare_node),
    Procedure::new("restart", &["orderer start", "ordain node log-level"], restart).rarely(),
];

/// Whether the channels tolerate a failure, and an organisation has two nodes.
pub(super) fn has_spare_node(shape: &Shape) -> bool {
    shape.tolerates_failure() && shape.operators() < shape.nodes
}

pub(super) fn replace_consenter(network: &mut Network) {
    let is_old_node_lost = network.rng.random_ratio(1, 3) && network.shape().tolerates_failure();
    let old = network.any_node();
    let site = network.nodes[old].site;
    let new = network.create_node(site);
    for channel in network.all_channels() {
        network.prepare_consenter(new, &channel);
    }
    if is_old_node_lost {
        network.kill(old);
    }
    for channel in network.all_channels() {
        let edit = format!(
            "replace-consenter {} {}",
            network.nodes[old].address,
            network.consenter(new, &channel)
        );
        if network.has_fabric_bft_members() {
            let file = network.propose(site, &channel, &edit).expect("the node is new");
            network.run(
                network.author_for(site),
                &format!("ordain config submit {file} --channel {channel} --yes --no-wait"),
            );
        } else {
            network.update(site, &channel, &edit);
        }
    }
    network.redirect_fabric_members(old, new);
    network.decommission(old);
}

/// `add-node` adds the node to the connection file's channel.
fn add_node(network: &mut Network) {
    let site = network.any_member();
    let node = network.create_node(site);
    let command = format!(
        "ordain network add-node --address {}",
        network.nodes[node].address
    );
    if network.members().len() == 1 {
        network.run(site, &command);
    } else {
        let file = network.new_path("update");
        network.run(site, &format!("{command} --output {file}"));
        network.sign_by_others(site, FIRST_CHANNEL, &file);
        network.submit(site, FIRST_CHANNEL, &file);
    }
    for channel in network
        .all_channels()
        .iter()
        .filter(|name| *name != FIRST_CHANNEL)
    {
        network.prepare_consenter(node, channel);
        network.add_consenter(node, channel);
        network.publish_endpoints(site, channel);
    }
}

pub(super) fn add_consenter(network: &mut Network) {
    let site = network.any_member();
    let node = network.create_node(site);
    for channel in network.all_channels() {
        network.prepare_consenter(node, &channel);
        network.add_consenter(node, &channel);
        network.publish_endpoints(site, &channel);
    }
}

pub(super) fn remove_consenter(network: &mut Network) {
    let has_sibling = |node: &usize| network.nodes_of(network.nodes[*node].site).len() > 1;
    let candidates: Vec<_> = (0..network.nodes.len()).filter(has_sibling).collect();
    let node = network.any_of(&candidates);
    for channel in network.all_channels() {
        network.remove_consenter(node, &channel);
    }
    network.decommission(node);
}

fn restart(network: &mut Network) {
    let node = network.any_node();
    network.run(
        network.nodes[node].site,
        "ordain node log-level info:orderer.common.deliver=warn",
    );
    network.restart(node);
}

impl Network {
    /// Creates and starts a node that is not a consenter yet.
    pub(super) fn create_node(&mut self, site: usize) -> usize {
        if self.sites[site].is_from_cryptogen() {
            let node = self.generate_node(site);
            self.start(node);
            return node;
        }
        let address = self.new_address();
        let csr = self.csr_flag(site);
        let created = self.run(
            site,
            &format!("ordain network add-node --address {address} --only-files --json {csr}"),
        );
        self.sign_and_install(site);
        let created = created.json().expect("the node's directory");
        let directory = self.sites[site]
            .directory
            .join(created["folder"].as_str().expect("a directory"));
        let node = self.install_node(site, &directory, &address);
        self.start_empty(node);
        node
    }

    /// Starts a node that has no data.
    pub(super) fn start_empty(&mut self, node: usize) {
        if self.has_system_channel {
            let block = self.config_block(SYSTEM_CHANNEL);
            let node = &self.nodes[node];
            fs::copy(block, node.directory.join("system.block")).expect("a config block");
            if !node.has_bootstrap_file() {
                let settings = "General:\n  BootstrapMethod: file\n  BootstrapFile: system.block\n";
                node.edit_settings("General:\n", settings);
            }
        }
        self.start(node);
    }

    pub(super) fn config_block(&mut self, channel: &str) -> String {
        let block = self.new_path("config-block");
        self.run(
            0,
            &format!("ordain config fetch --channel {channel} --block --format protobuf --output {block}"),
        );
        block
    }

    /// Makes a node follow a channel. With a system channel, a node fetches the blocks only once it is a consenter.
    pub(super) fn prepare_consenter(&mut self, node: usize, channel: &str) {
        if self.has_system_channel {
            return;
        }
        let block = self.config_block(channel);
        let site = self.nodes[node].site;
        if self.has_only_fabric_tools(site) {
            self.join_with_osnadmin(node, channel, &block);
        } else {
            let admin = &self.nodes[node].admin;
            self.run(
                site,
                &format!("ordain channel join --block {block} --admin {admin}"),
            );
        }
        self.wait_until_follower(node, channel);
    }

    pub(super) fn wait_until_follower(&mut self, node: usize, channel: &str) {
        self.wait_for_info(node, channel, |info| {
            let follows = info["consensusRelation"] == "follower" && info["status"] == "active";
            follows || info["consensusRelation"] == "config-tracker"
        });
    }

    /// Waits until the output of `ordain channel info` for a node `is_expected`.
    pub(super) fn wait_for_info(&mut self, node: usize, channel: &str, is_expected: impl Fn(&Value) -> bool) {
        self.until(|network| network.check_info(node, channel, &is_expected));
    }

    pub(super) fn check_info(
        &self,
        node: usize,
        channel: &str,
        is_expected: impl Fn(&Value) -> bool,
    ) -> Result<(), String> {
        let node = &self.nodes[node];
        // Without `-c`, the file applies only while it lists the node, which a plan may have removed.
        let line = format!(
            "ordain channel info {channel} -c connection.json --admin {} --json",
            node.admin
        );
        let output = self.shell.query(&self.sites[node.site].directory, &line);
        if is_expected(&output.json()?) {
            Ok(())
        } else {
            Err(output.describe())
        }
    }

    /// Returns the arguments that describe a node as a consenter.
    pub(super) fn consenter(&self, node: usize, channel: &str) -> String {
        let node = &self.nodes[node];
        let arguments = format!(
            "{} --tls-cert {}/tls/server.crt",
            node.address,
            node.directory.display()
        );
        if !self.is_bft(channel) {
            return arguments;
        }
        let certificate = certificate_in(&node.directory.join("msp/signcerts"));
        format!(
            "{arguments} --identity {}:{certificate}",
            self.sites[node.site].orderers.id
        )
    }

    pub(super) fn add_consenter(&mut self, node: usize, channel: &str) {
        let edit = format!("add-consenter {}", self.consenter(node, channel));
        self.update(self.nodes[node].site, channel, &edit);
    }

    pub(super) fn remove_consenter(&mut self, node: usize, channel: &str) {
        let site = self.any_member();
        self.update(
            site,
            channel,
            &format!("remove-consenter {}", self.nodes[node].address),
        );
    }

    /// Retires a node that is no longer a consenter, once its vote is not needed, and deletes its endpoint.
    fn decommission(&mut self, node: usize) {
        self.end_outage();
        // On BFT, Fabric becomes a follower only at a restart.
        let becomes_follower = self.nodes[node].program != Program::Fabric || !self.shape().has_bft;
        if self.nodes[node].process.is_running() && becomes_follower {
            for channel in self.all_channels() {
                self.wait_until_follower(node, &channel);
            }
        }
        let site = self.nodes[node].site;
        self.retire(node);
        for channel in self.all_channels() {
            self.publish_endpoints(site, &channel);
        }
        self.forget_retired_nodes();
    }
}
