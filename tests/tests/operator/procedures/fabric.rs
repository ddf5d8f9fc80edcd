//! The procedures of an operator from Fabric. Most are those of the other networks, with cryptogen's files.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use rand::RngExt as _;

use super::channels::LOADED_CHANNELS_MAX;
use super::{Procedure, certificates, config, members, nodes, organisations, users};
use crate::fabric::Version;
use crate::network::{FIRST_CHANNEL, Network, Program, certificate_in};
use crate::restarts::STOPS_MAX;
use crate::shape::Shape;
use crate::shell::{Job, Output};

const UPDATE_MEMBER: &[&str] = &["ordain config update-member"];

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("take-over", &[], take_over).only_if(|shape| shape.programs().fabric > 0),
    Procedure::new("hand-back", &[], hand_back).only_if(|shape| shape.programs().taken_over > 0),
    Procedure::new("rolling-restart", &["orderer start"], rolling_restart),
    Procedure::new("tune", &["ordain config set-options"], tune),
    Procedure::new("backup", &["orderer ledger import"], back_up).rarely(),
    Procedure::new("renew", &["ordain crypto renew"], certificates::renew),
    Procedure::new("rotate", &["ordain config rotate"], certificates::rotate).only_if(has_ordain_node),
    Procedure::new(
        "rotate-consenter-cert",
        &["ordain config rotate-consenter-cert"],
        certificates::rotate_consenter_cert,
    ),
    Procedure::new("revoke", &["ordain config revoke"], users::revoke),
    Procedure::new("revoke-by-channel", &[], users::revoke_by_channel).rarely(),
    Procedure::new(
        "set-endpoints",
        &["ordain config set-endpoints"],
        config::set_endpoints,
    )
    .rarely(),
    Procedure::new(
        "add-consenter",
        &["ordain config add-consenter"],
        nodes::add_consenter,
    )
    .only_if(can_grow),
    Procedure::new("add-unreachable", &[], add_unreachable)
        .only_if(|shape| can_grow(shape) && has_ordain_node(shape)),
    Procedure::new(
        "replace-consenter",
        &["ordain config replace-consenter"],
        nodes::replace_consenter,
    ),
    Procedure::new(
        "remove-consenter",
        &["ordain config remove-consenter"],
        nodes::remove_consenter,
    )
    .only_if(|shape| !can_grow(shape) && nodes::has_spare_node(shape)),
    Procedure::new("update-member-add", UPDATE_MEMBER, members::add).only_if(can_grow),
    Procedure::new("update-member-replace", UPDATE_MEMBER, members::replace),
    Procedure::new("update-member-move", UPDATE_MEMBER, move_nodes).only_if(|shape| !is_mixed_bft(shape)),
    Procedure::new("replace-ca", &["ordain config replace-ca"], replace_ca)
        .only_if(|shape| !is_mixed_bft(shape)),
    Procedure::new("create-channel", &["ordain channel create"], create_channel)
        .only_if(|shape| shape.channels < LOADED_CHANNELS_MAX),
    Procedure::new("add-org", &["ordain config add-org"], add_org).rarely(),
    Procedure::new(
        "add-member",
        &["ordain config add-member"],
        organisations::add_member,
    )
    .only_if(can_grow),
    Procedure::new("migrate-to-bft", &["ordain config submit"], migrate_to_bft)
        .only_if(|shape| !shape.has_bft && shape.nodes == 4 && has_ordain_node(shape)),
];

/// Raft has three or four nodes, and BFT four or five. While one is stopped, a block then proves that all others vote.
fn can_grow(shape: &Shape) -> bool {
    shape.nodes < if shape.has_bft { 5 } else { 4 }
}

fn has_ordain_node(shape: &Shape) -> bool {
    shape.programs().fabric < shape.nodes
}

fn is_mixed_bft(shape: &Shape) -> bool {
    shape.has_bft && shape.programs().fabric > 0
}

fn take_over(network: &mut Network) {
    let node = network.any_of(&network.nodes_with(Program::Fabric));
    network.take_over(node);
}

/// If the last node has gone back, Fabric orders alone, and one node is then taken over again.
fn hand_back(network: &mut Network) {
    let node = network.any_of(&network.nodes_with(Program::TakenOver));
    network.hand_back(node);
    if network.ordain_nodes().is_empty() {
        network.check_commits();
        take_over(network);
    }
}

fn rolling_restart(network: &mut Network) {
    network.wait_until_all_vote();
    for node in 0..network.nodes.len() {
        // The command cannot tell whether a Fabric node is needed.
        if network.nodes[node].program != Program::Fabric {
            let line = format!(
                "ordain node can-stop {} --timeout 1m",
                network.nodes[node].address
            );
            network.run(network.nodes[node].site, &line);
        }
        network.restart(node);
    }
}

/// The variable stays set through a hand-back. The timeouts are long enough for Fabric members on a busy machine.
fn tune(network: &mut Network) {
    let site = network.any_member();
    let number = network.rng.random_range(150..250);
    for channel in network.all_channels() {
        if network.is_bft(&channel) {
            let options = format!("LeaderHeartbeatTimeout={}ms ViewChangeTimeout=8s", number * 25);
            network.update(
                site,
                &channel,
                &format!("set-options {options} RequestBatchMaxInterval=20ms"),
            );
        } else {
            network.update(site, &channel, "set-batch --timeout 50ms");
            network.update(site, &channel, &format!("set-options TickInterval={number}ms"));
        }
    }
    for node in network.ordain_nodes() {
        let process = &mut network.nodes[node].process;
        process.set_variable("ORDERER_GENERAL_KEEPALIVE_SERVERMININTERVAL", "5s");
    }
    rolling_restart(network);
}

/// Extends the site's earlier backup, and tests it.
fn back_up(network: &mut Network) {
    let site = network.any_member();
    let scratch = network.new_path("scratch");
    for channel in network.loaded_channels() {
        let name = network.channels[channel].name.clone();
        let file = network
            .root
            .join(format!("backup-{site}-{name}"))
            .display()
            .to_string();
        let needed = network.channels[channel].checked_block();
        // The command can choose a node that lags.
        network.until(|network| {
            let output = network.run(
                site,
                &format!("ordain backup --channel {name} --output {file} --json"),
            );
            let is_complete = output.json()?["height"].as_u64() > Some(needed);
            is_complete.then_some(()).ok_or_else(|| output.describe())
        });
        let genesis = network.sites[site].genesis(&name);
        network.run(
            site,
            &format!("orderer ledger import {file} --genesis {genesis} --location {scratch}"),
        );
    }
    network.run(site, &format!("orderer ledger verify --location {scratch}"));
}

/// The new node runs and reaches the others, but a port forwarding to it is missing at first.
fn add_unreachable(network: &mut Network) {
    let sibling = network.ordain_node_of_an_author();
    let site = network.nodes[sibling].site;
    let node = network.create_node(site);
    let public = network.nodes[node].address.clone();
    listen_at(network, node, &network.new_address());
    network.prepare_consenter(node, FIRST_CHANNEL);
    let edit = format!("add-consenter {}", network.consenter(node, FIRST_CHANNEL));
    let file = network
        .propose(site, FIRST_CHANNEL, &edit)
        .expect("the node is new");
    let directory = network.sites[site].directory.clone();
    let before = network.snapshot(&directory);
    network.is_settled = false;
    network.until(|network| {
        let output = network.execute(
            &directory,
            &format!("ordain config submit {file} --yes --timeout 20s"),
        );
        assert!(
            !output.status.success(),
            "status 0 for a consenter that does not vote: {}",
            output.describe()
        );
        let is_committed = !before.changes(&network.snapshot(&directory)).is_empty();
        is_committed.then_some(()).ok_or_else(|| output.describe())
    });
    listen_at(network, node, &public);
    for channel in network.all_channels() {
        if channel != FIRST_CHANNEL {
            network.prepare_consenter(node, &channel);
            network.add_consenter(node, &channel);
        }
    }
    network.wait_until_all_vote();
    for channel in network.all_channels() {
        network.publish_endpoints(site, &channel);
    }
}

fn listen_at(network: &mut Network, node: usize, address: &str) {
    let (_, port) = address.split_once(':').expect("a port");
    network.stop(node);
    network.nodes[node]
        .process
        .set_variable("ORDERER_GENERAL_LISTENPORT", port);
    network.start(node);
}

/// Returns a founder that runs `ordain config`, after taking over all its nodes.
fn founder_with_only_ordain(network: &mut Network) -> usize {
    let mut sites = network.members();
    sites.retain(|site| network.sites[*site].is_from_cryptogen() && !network.has_only_fabric_tools(*site));
    let site = network.any_of(&sites);
    for node in network.nodes_of(site) {
        if network.nodes[node].program == Program::Fabric {
            network.take_over(node);
        }
    }
    site
}

/// An operator moves all its nodes, one at a time. Only the ports change, so the certificates stay.
fn move_nodes(network: &mut Network) {
    let site = founder_with_only_ordain(network);
    let path = network.sites[site].directory.join("connection.json");
    for node in network.nodes_of(site) {
        network.wait_until_all_vote();
        let new = network.new_address();
        listen_at(network, node, &new);
        let old = std::mem::replace(&mut network.nodes[node].address, new.clone());
        let file = fs::read_to_string(&path).expect("a connection file");
        fs::write(&path, file.replace(&old, &new)).expect("a connection file");
        network.has_changed_founders = true;
        members::update_member(network, site, &format!("--add {new}"));
        network.forget_retired_nodes();
    }
}

fn replace_ca(network: &mut Network) {
    let site = founder_with_only_ordain(network);
    certificates::replace_cas(network, site, &network.sites[site].orderers.clone());
}

/// No other member signs the plan. The operator with Fabric's tools receives only the block.
fn create_channel(network: &mut Network) {
    let source = network.any_of(&network.loaded_channels());
    let from = network.channels[source].name.clone();
    let (name, plan) = (network.new_name("channel"), network.new_path("plan"));
    network.run(
        0,
        &format!("ordain channel create {name} --from {from} --plan {plan}"),
    );
    let block = format!("{plan}.steps/{name}.block");
    for site in network.members() {
        if network.has_only_fabric_tools(site) {
            for node in network.nodes_of(site) {
                network.join_with_osnadmin(node, &name, &block);
            }
            fs::copy(&block, network.sites[site].genesis(&name)).expect("a genesis block");
        } else {
            network.submit(site, &from, &plan);
        }
    }
    network.join_peer(&block);
    let source = &network.channels[source];
    let channel = network.add_channel(&name, source.is_bft, source.may_write.clone());
    let without_endpoints = &mut network.fabric().channels_without_endpoints;
    if without_endpoints.contains(&from) {
        without_endpoints.insert(name);
    }
    network.wait_until_all_vote();
    network.start_load(channel);
    // Only a restarted peer has a gateway that ignores the channel's later configs.
    network.restart_peer();
}

fn add_org(network: &mut Network) {
    let name = network.new_name("Partner");
    let directory = PathBuf::from(network.new_path("partner"));
    let partner = network.generate_clients(&directory, &name);
    organisations::admit_partner(network, partner);
}

/// Migrates every channel. The operators know that BFT needs orderers of Fabric 3, but learn about the peer only from
/// the commands.
fn migrate_to_bft(network: &mut Network) {
    network.wait_until_all_vote();
    if network.fabric().version == Version::V2 {
        network.fabric().version = Version::V3;
        for node in network.nodes_with(Program::Fabric) {
            network.set_program(node, Program::Fabric);
            network.restart(node);
        }
    }
    network.needs_bft_cas = true;
    let node = network.ordain_node_of_an_author();
    for channel in network.loaded_channels() {
        migrate_channel(network, node, channel);
    }
}

fn migrate_channel(network: &mut Network, node: usize, channel: usize) {
    let (site, name) = (network.nodes[node].site, network.channels[channel].name.clone());
    network.replace_global_addresses(&name, None);
    let plan = network.new_path("plan");
    let identities = identities_of_fabric_nodes(network);
    let written = network.run(
        site,
        &format!("ordain config migrate-to-bft --channel {name} --output {plan} {identities}"),
    );
    let signed = network.run(0, &format!("ordain config sign {plan} --channel {name}"));
    if warns_of_older_peers(&written) && warns_of_older_peers(&signed) {
        network.upgrade_peer();
    }
    network.sign_by_others(site, &name, &plan);
    let fabric_nodes = network.nodes_with(Program::Fabric);
    if !fabric_nodes.is_empty() {
        let line = format!("ordain config submit {plan} --channel {name} --yes --timeout 2m");
        let job = start_migration(network, node, &name, &line);
        for node in fabric_nodes {
            network.stop(node);
            network.start(node);
        }
        network.shell.record(&job.finish());
    }
    network.submit(site, &name, &plan);
    network.channels[channel].is_bft = true;
    network.wait_until_all_vote();
}

/// Returns the running command once `node` has switched to BFT.
fn start_migration(network: &mut Network, node: usize, channel: &str, line: &str) -> Job {
    let directory = network.sites[network.nodes[node].site].directory.clone();
    let mut flag = "";
    for _ in 0..STOPS_MAX {
        let mut job = network.shell.start(&directory, &format!("{line} {flag}"), "");
        let has_switched = network.until(|network| {
            let has_ended = job.ends_within(Duration::ZERO);
            let switched = network.check_info(node, channel, |info| {
                let kind = info["consensus"]["type"].as_str();
                kind.is_some_and(|kind| kind != "etcdraft")
            });
            if has_ended {
                Ok(switched.is_ok())
            } else {
                switched.map(|()| true)
            }
        });
        if has_switched {
            return job;
        }
        let output = job.finish();
        network.shell.record(&output);
        let confirmation = network.restart_if_asked(&output);
        flag = confirmation.unwrap_or_else(|| panic!("the migration has failed: {}", output.describe()));
    }
    panic!("{line} keeps asking for a restart of the peers");
}

/// Fabric does not report its enrolment certificate.
fn identities_of_fabric_nodes(network: &Network) -> String {
    let flag = |node: usize| {
        let node = &network.nodes[node];
        format!(
            "--identity {}={}:{}",
            node.address,
            network.sites[node.site].orderers.id,
            certificate_in(&node.directory.join("msp/signcerts"))
        )
    };
    let flags: Vec<_> = network
        .nodes_with(Program::Fabric)
        .into_iter()
        .map(flag)
        .collect();
    flags.join(" ")
}

fn warns_of_older_peers(output: &Output) -> bool {
    let mut lines = output.stdout.lines().chain(output.stderr.lines());
    lines.any(|line| line.contains("peers") && line.contains("V3_0"))
}

impl Network {
    pub(super) fn has_fabric_bft_members(&self) -> bool {
        is_mixed_bft(&self.shape())
    }

    /// On BFT, `new` gets the ID of `old`. Fabric sends to the old address until it restarts with the new config.
    pub(super) fn redirect_fabric_members(&mut self, old: usize, new: usize) {
        if !self.has_fabric_bft_members() {
            return;
        }
        self.end_outage();
        for channel in self.all_channels() {
            self.wait_for_info(new, &channel, |info| info["consensusRelation"] == "consenter");
        }
        self.check_commits();
        for node in self
            .nodes_with(Program::Fabric)
            .into_iter()
            .filter(|node| *node != old)
        {
            self.wait_for_checked_blocks(node);
            self.stop(node);
            self.start(node);
        }
    }

    fn wait_for_checked_blocks(&mut self, node: usize) {
        for channel in self.loaded_channels() {
            let channel = &self.channels[channel];
            let (name, block) = (channel.name.clone(), channel.checked_block());
            self.wait_for_info(node, &name, |info| info["height"].as_u64() > Some(block));
        }
    }

    /// Gives each organisation but `except` its endpoints, because peers ignore the global addresses once any has one.
    pub(super) fn replace_global_addresses(&mut self, channel: &str, except: Option<usize>) {
        let fabric = self.fabric.as_mut();
        if fabric.is_some_and(|fabric| fabric.channels_without_endpoints.remove(channel)) {
            for site in self.members().into_iter().filter(|site| Some(*site) != except) {
                self.publish_endpoints(site, channel);
            }
        }
    }

    /// Replaces the global addresses only if `edit` is refused with that advice.
    pub(super) fn publish_endpoints_if_advised(&mut self, site: usize, channel: &str, edit: &str) {
        let fabric = self.fabric.as_ref();
        if !fabric.is_some_and(|fabric| fabric.channels_without_endpoints.contains(channel)) {
            return;
        }
        let file = self.new_path("update");
        let line = format!("ordain config {edit} --channel {channel} --output {file}");
        let is_advised = self.until(|network| {
            let output = network.attempt(&network.sites[site].directory.clone(), &line);
            if !output.status.success() && output.stderr.contains("set-endpoints") {
                return Ok(true);
            }
            output.success().map(|_| false)
        });
        if is_advised {
            self.replace_global_addresses(channel, None);
        }
    }
}
