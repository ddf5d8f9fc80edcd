//! Lost and moved data, from `recover.md` and `emergencies.md`. No procedure loses an acknowledged block.

use std::fs;

use rand::RngExt as _;

use super::Procedure;
use crate::network::Network;
use crate::shape::Shape;

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("lost-disk", &[], lost_disk).only_if(Shape::tolerates_failure),
    Procedure::new("restore-all", &["orderer ledger import"], restore_all),
    Procedure::new("move-all", &["orderer ledger accept-copy"], move_all),
    Procedure::new("allow-vote", &["orderer ledger allow-vote"], allow_vote).only_if(|shape| !shape.has_bft),
    Procedure::new(
        "force-recovery",
        &["orderer ledger force-recovery"],
        force_recovery,
    )
    .only_if(|shape| !shape.has_bft),
];

fn lost_disk(network: &mut Network) {
    network.wait_until_all_vote();
    let node = network.any_node();
    let has_backup = network.rng.random() && !network.has_system_channel;
    let channels = network.all_channels();
    let backups: Vec<_> = channels
        .iter()
        .map(|channel| export(network, node, channel))
        .collect();
    network.kill(node);
    wipe(network, node);
    let raft: Vec<_> = channels
        .iter()
        .filter(|channel| !network.is_bft(channel))
        .collect();
    for channel in &raft {
        network.remove_consenter(node, channel);
    }
    if has_backup {
        for (backup, _) in backups {
            network.run_on(node, &format!("orderer ledger import {backup}"));
        }
    }
    network.start_empty(node);
    let site = network.nodes[node].site;
    if !has_backup && !network.has_system_channel {
        for channel in &channels {
            let genesis = network.sites[site].genesis(channel);
            network.run(
                site,
                &format!(
                    "ordain channel join --block {genesis} --admin {}",
                    network.nodes[node].admin
                ),
            );
        }
    }
    for channel in raft {
        if !network.has_system_channel {
            network.wait_until_follower(node, channel);
        }
        network.add_consenter(node, channel);
    }
}

fn restore_all(network: &mut Network) {
    stop_all(network);
    let backups = longest_exports(network);
    for node in 0..network.nodes.len() {
        wipe(network, node);
    }
    for backup in backups {
        let report = network.run_on(0, &format!("orderer ledger import {backup} --dry-run"));
        let mut words = report
            .stdout
            .split_whitespace()
            .skip_while(|word| *word != "--all-stopped-at");
        let position = words.nth(1).expect("the value for --all-stopped-at");
        for node in 0..network.nodes.len() {
            network.run_on(
                node,
                &format!("orderer ledger import {backup} --all-stopped-at {position}"),
            );
        }
    }
    for node in 0..network.nodes.len() {
        network.start(node);
    }
}

fn move_all(network: &mut Network) {
    stop_all(network);
    for node in 0..network.nodes.len() {
        let old = network.new_path("old-disk");
        fs::rename(network.nodes[node].data(), &old).expect("a data directory");
        network.run_on(node, &format!("cp -a {old} data"));
        network.run_on(node, "orderer ledger accept-copy");
        network.start(node);
    }
}

/// Shrinks the channels to two members, of which one then loses its log.
fn allow_vote(network: &mut Network) {
    network.wait_until_all_vote();
    let node = network.any_of(&[0, 1]);
    let channels = network.all_channels();
    let removed = 2..network.nodes.len();
    for other in removed.clone() {
        for channel in &channels {
            let edit = format!("remove-consenter {}", network.nodes[other].address);
            network.update(network.nodes[node].site, channel, &edit);
            network.wait_until_follower(other, channel);
        }
    }
    network.kill(node);
    fs::remove_dir_all(network.nodes[node].data().join("etcdraft")).expect("a log");
    network.start(node);
    network.stop(node);
    for channel in &channels {
        network.wait_for_info(1 - node, channel, |info| info["consensus"]["leader"] == 0);
        network.run_on(node, &format!("orderer ledger allow-vote {channel}"));
    }
    network.start(node);
    for other in removed {
        for channel in &channels {
            reconnect_owner(network, other, channel, node);
            network.add_consenter(other, channel);
        }
    }
}

/// One node survives. The others return with their keys but without data, as new consenters.
fn force_recovery(network: &mut Network) {
    let survivor = network.any_node();
    let channels = network.all_channels();
    stop_all(network);
    for (channel, backup) in channels.iter().zip(longest_exports(network)) {
        let command = format!("orderer ledger force-recovery {channel} --blocks {backup}");
        let update = network.new_path("recovery");
        network.run_on(survivor, &format!("{command} --output {update}"));
        for signer in network.members() {
            let administrator = network.sites[signer].orderers.sign_as();
            network.run(
                signer,
                &format!("ordain config sign {update} --channel {channel} {administrator}"),
            );
        }
        network.run_on(survivor, &format!("{command} --update {update} --yes"));
    }
    network.start(survivor);
    let lost: Vec<_> = (0..network.nodes.len())
        .filter(|node| *node != survivor)
        .collect();
    for &node in &lost {
        wipe(network, node);
        network.start_empty(node);
    }
    for channel in &channels {
        for site in network.members_and_auditors() {
            if site != network.nodes[survivor].site {
                network.reconnect(site, channel, survivor);
            }
        }
        for &node in &lost {
            network.prepare_consenter(node, channel);
            network.add_consenter(node, channel);
        }
    }
}

/// A client needs a majority of the endpoints that it knows, and a follower serves no blocks.
fn reconnect_owner(network: &mut Network, follower: usize, channel: &str, consenter: usize) {
    let site = network.nodes[follower].site;
    if site != network.nodes[consenter].site {
        network.reconnect(site, channel, consenter);
    }
}

fn stop_all(network: &mut Network) {
    network.wait_until_all_vote();
    for node in 0..network.nodes.len() {
        network.stop(node);
    }
}

fn wipe(network: &mut Network, node: usize) {
    let node = &network.nodes[node];
    network.shell.note(&format!("wipe {}", node.address));
    fs::remove_dir_all(node.data()).expect("a data directory");
    fs::remove_dir_all(node.archive()).expect("an archive");
    fs::create_dir(node.archive()).expect("an archive");
}

/// Returns the file and its number of blocks.
fn export(network: &mut Network, node: usize, channel: &str) -> (String, u64) {
    let file = network.new_path("export");
    let report = network.run_on(
        node,
        &format!("orderer ledger export {channel} --output {file} --json"),
    );
    let blocks = report.json().expect("a report")["blocks"].as_u64();
    (file, blocks.expect("a number of blocks"))
}

/// Returns the longest chain of each channel.
fn longest_exports(network: &mut Network) -> Vec<String> {
    let channels = network.all_channels();
    let longest = |channel: &String| {
        let exports = (0..network.nodes.len()).map(|node| export(network, node, channel));
        exports.max_by_key(|(_, blocks)| *blocks).expect("a node").0
    };
    channels.iter().map(longest).collect()
}
