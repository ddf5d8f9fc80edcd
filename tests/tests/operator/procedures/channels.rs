//! The life cycle of channels, from `cluster.md`, `members.md`, `retention.md`, `bft.md` and `system-channel.md`.

use std::collections::BTreeMap;
use std::fs;

use identity::Certificate;
use rand::RngExt as _;
use tests::fixture::recorder::Recorder;

use super::Procedure;
use super::certificates::replace_ca_of;
use crate::network::{Channel, Network, SYSTEM_CHANNEL, certificate_in};
use crate::shape::{Origin, Shape};

/// Bounds the CPU time of the checks.
pub(super) const LOADED_CHANNELS_MAX: usize = 3;

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("create-channel", &["ordain channel create"], create)
        .only_if(|shape| shape.channels < LOADED_CHANNELS_MAX),
    Procedure::new("remove-channel", &["ordain channel remove"], remove)
        .only_if(|shape| shape.channels > 1 && !shape.has_system_channel()),
    Procedure::new("rejoin", &["ordain channel join"], rejoin)
        .only_if(|shape| shape.tolerates_failure() && !shape.has_system_channel()),
    Procedure::new("remove-system-channel", &[], remove_system_channel)
        .only_if(Shape::has_system_channel)
        .rarely(),
    Procedure::new(
        "migrate-to-raft",
        &["ordain config migrate-to-raft"],
        migrate_to_raft,
    )
    .only_if(|shape| shape.origin == Origin::Init && shape.channels < LOADED_CHANNELS_MAX),
    Procedure::new(
        "migrate-to-bft",
        &["ordain config migrate-to-bft"],
        migrate_to_bft,
    )
    .only_if(|shape| !shape.has_bft),
    Procedure::new("prune", &["ordain channel prune"], prune),
    Procedure::new(
        "accept-archive",
        &["ordain channel accept-archive"],
        accept_archive,
    )
    .rarely(),
    Procedure::new("bench", &["ordain bench", "ordain broadcast"], bench).rarely(),
];

fn create(network: &mut Network) {
    let source = network.any_of(&network.loaded_channels());
    let channel = network.create_channel(source);
    network.start_load(channel);
}

fn remove(network: &mut Network) {
    network.wait_until_all_vote();
    let channel = network.any_of(&network.loaded_channels()[1..]);
    network.check_history(channel);
    network.discard_channel(channel);
}

fn rejoin(network: &mut Network) {
    // The node counts as failed until it has the blocks again.
    network.wait_until_all_vote();
    let node = network.any_node();
    let channel = network.any_channel();
    let site = network.nodes[node].site;
    network.remove_from_node(node, &channel);
    let genesis = network.sites[site].genesis(&channel);
    network.run(
        site,
        &format!(
            "ordain channel join --block {genesis} --admin {}",
            network.nodes[node].admin
        ),
    );
}

fn remove_system_channel(network: &mut Network) {
    network.update(0, SYSTEM_CHANNEL, "maintenance on");
    network.wait_until_all_vote();
    for node in 0..network.nodes.len() {
        network.delete_on_node(node, SYSTEM_CHANNEL);
        network.nodes[node].edit_settings("BootstrapMethod: file", "BootstrapMethod: none");
    }
    fs::remove_file(network.sites[0].genesis(SYSTEM_CHANNEL)).expect("a genesis block");
    network.has_system_channel = false;
    network.delete_genesis_blocks(SYSTEM_CHANNEL);
}

/// Creates a solo channel on one node, migrates it, and adds the other nodes.
fn migrate_to_raft(network: &mut Network) {
    let name = network.new_name("solo");
    let first = network.any_node();
    let site = network.sites[0].clone();
    let mut genesis = format!(
        "ordain genesis --channel {name} --consensus solo --batch-timeout 25ms --endpoint {} --orderer-org {}={}",
        network.nodes[first].address,
        site.orderers.id,
        site.orderers.msp()
    );
    for organisation in network.partners.iter().chain([&site.clients]) {
        genesis = format!("{genesis} --org {}={}", organisation.id, organisation.msp());
    }
    network.run(0, &genesis);
    network.run(
        0,
        &format!(
            "ordain channel join --block {name}.block --admin {}",
            network.nodes[first].admin
        ),
    );
    network.update(
        0,
        &name,
        &format!("migrate-to-raft --orderer {}", network.nodes[first].address),
    );
    for node in (0..network.nodes.len()).filter(|node| *node != first) {
        network.prepare_consenter(node, &name);
        network.add_consenter(node, &name);
    }
    network.publish_endpoints(0, &name);
    // The new genesis block need not have the revocations of the other channels.
    let mut may_write = network.channels[0].may_write.clone();
    may_write.retain(|_, may| *may);
    let channel = network.add_channel(&name, false, may_write);
    network.start_load(channel);
}

fn migrate_to_bft(network: &mut Network) {
    let channel = network.any_of(&network.loaded_channels());
    let name = network.channels[channel].name.clone();
    network.needs_bft_cas = true;
    for site in network.members() {
        replace_ed25519_ca(network, site, &name);
    }
    let node = network.any_node();
    network.update(network.nodes[node].site, &name, "migrate-to-bft");
    network.channels[channel].is_bft = true;
}

/// Nodes would refuse such a CA only in maintenance mode, so the command must not even write the plan.
fn replace_ed25519_ca(network: &mut Network, site: usize, channel: &str) {
    let node = &network.nodes[network.nodes_of(site)[0]];
    let pem = fs::read(certificate_in(&node.directory.join("msp/signcerts"))).expect("a file");
    if !Certificate::from_pem(&pem).expect("a certificate").uses_ed25519() {
        return;
    }
    network.wait_until_all_vote();
    let line = format!(
        "ordain config migrate-to-bft --channel {channel} --output {}",
        network.new_path("plan")
    );
    let output = network.attempt(&network.sites[site].directory.clone(), &line);
    assert!(
        !output.status.success(),
        "an Ed25519 CA was accepted: {}",
        output.describe()
    );
    replace_ca_of(network, site);
    // The other members learn the new enrolment certificates from the newest block.
    network.check_writers(&network.loaded_channels());
}

fn prune(network: &mut Network) {
    let channel = network.any_channel();
    for node in 0..network.nodes.len() {
        if node == 0 || network.rng.random() {
            let line = format!(
                "ordain channel prune {channel} --older-than 0s --admin {}",
                network.nodes[node].admin
            );
            network.run(network.nodes[node].site, &line);
        }
    }
}

/// Rebuilds a lost archive from the other nodes.
fn accept_archive(network: &mut Network) {
    let node = network.any_node();
    let site = network.nodes[node].site;
    let archive = network.nodes[node].archive();
    fs::rename(&archive, network.new_path("lost-archive")).expect("an archive");
    fs::create_dir_all(archive).expect("an archive");
    let line = format!(
        "ordain channel accept-archive --rebuild --admin {}",
        network.nodes[node].admin
    );
    network.run(site, &line);
}

/// Uses a channel of its own, because the history checker would not know the benchmark's envelopes.
fn bench(network: &mut Network) {
    let channel = network.create_channel(0);
    network.run(
        0,
        &format!("ordain bench -n 50 --channel {}", network.channels[channel].name),
    );
    network.check_writers(&[channel]);
    network.discard_channel(channel);
}

impl Network {
    pub(crate) fn add_channel(
        &mut self,
        name: &str,
        is_bft: bool,
        may_write: BTreeMap<usize, bool>,
    ) -> usize {
        self.channels.push(Channel {
            name: name.to_owned(),
            is_bft,
            is_in_maintenance: false,
            may_write,
            recorder: Recorder::new(),
            load: None,
            positions: Vec::new(),
        });
        self.channels.len() - 1
    }

    /// Creates a copy of `source`, which must accept and refuse the same users.
    pub(crate) fn create_channel(&mut self, source: usize) -> usize {
        let name = self.new_name("channel");
        let from = self.channels[source].name.clone();
        let command = format!("ordain channel create {name} --from {from}");
        if self.members_and_auditors().len() == 1 {
            self.run(0, &command);
        } else {
            let plan = self.new_path("plan");
            self.run(0, &format!("{command} --plan {plan}"));
            self.sign_by_others(0, &from, &plan);
            for site in self.members_and_auditors() {
                self.submit(site, &from, &plan);
            }
        }
        let source = &self.channels[source];
        // With a system channel, a new channel has the system channel's consensus type.
        let is_bft = source.is_bft && !self.has_system_channel;
        let channel = self.add_channel(&name, is_bft, source.may_write.clone());
        self.wait_until_all_vote();
        channel
    }

    /// Removes a channel from all nodes. With a system channel that is impossible, so the channel stays without load.
    pub(crate) fn discard_channel(&mut self, channel: usize) {
        if self.has_system_channel {
            return;
        }
        let name = self.channels.remove(channel).name;
        for node in 0..self.nodes.len() {
            self.delete_on_node(node, &name);
        }
        self.delete_genesis_blocks(&name);
    }

    /// Commands cannot tell a deleted channel from one that continues on other nodes.
    pub(super) fn delete_genesis_blocks(&self, channel: &str) {
        let blocks = self.sites.iter().map(|site| site.genesis(channel));
        for block in blocks.filter(|block| std::path::Path::new(block).exists()) {
            std::fs::remove_file(block).expect("a genesis block");
        }
    }

    pub(super) fn remove_from_node(&mut self, node: usize, channel: &str) {
        self.remove_with_flags(node, channel, "--yes");
    }

    /// Removes a channel whose blocks no node needs to keep.
    pub(super) fn delete_on_node(&mut self, node: usize, channel: &str) {
        self.remove_with_flags(node, channel, "--yes --last-copy");
    }

    fn remove_with_flags(&mut self, node: usize, channel: &str, flags: &str) {
        let line = format!(
            "ordain channel remove {channel} --admin {} {flags}",
            self.nodes[node].admin
        );
        self.run(self.nodes[node].site, &line);
    }
}
