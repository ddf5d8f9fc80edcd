//! Settings of one channel, from `config.md`.

use rand::RngExt as _;
use rand::seq::SliceRandom as _;

use super::Procedure;
use crate::network::Network;

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("set-batch", &["ordain config set-batch"], set_batch).rarely(),
    Procedure::new("set-options", &["ordain config set-options"], set_options).rarely(),
    Procedure::new("set-policy", &["ordain config set-policy"], set_policy).rarely(),
    Procedure::new(
        "set-capability",
        &["ordain config set-capability"],
        set_capability,
    )
    .rarely(),
    Procedure::new("set-acl", &["ordain config set-acl"], set_acl).rarely(),
    Procedure::new(
        "set-anchor-peers",
        &["ordain config set-anchor-peers"],
        set_anchor_peers,
    )
    .rarely(),
    Procedure::new("set-endpoints", &["ordain config set-endpoints"], set_endpoints).rarely(),
    Procedure::new("maintenance", &["ordain config maintenance"], maintenance).rarely(),
    Procedure::new("submit-file", &["ordain config submit"], submit_file).rarely(),
    Procedure::new("channel-update", &["ordain channel update"], channel_update).rarely(),
];

fn update_any(network: &mut Network, edit: &str) {
    let site = network.any_member();
    let channel = network.any_channel();
    network.update(site, &channel, edit);
}

fn set_batch(network: &mut Network) {
    let count = network.rng.random_range(1..100);
    let millis = network.rng.random_range(5..100);
    update_any(
        network,
        &format!("set-batch --max-messages {count} --timeout {millis}ms"),
    );
}

fn set_options(network: &mut Network) {
    let site = network.any_member();
    let channel = network.any_channel();
    let number = network.rng.random_range(10..20);
    let options = if network.is_bft(&channel) {
        format!(
            "leader_heartbeat_timeout={}ms request_pool_size={number}00",
            number * 250
        )
    } else {
        format!("election_tick={number} snapshot_interval_size={number}000")
    };
    network.update(site, &channel, &format!("set-options {options}"));
}

fn set_policy(network: &mut Network) {
    let name = network.new_name("Custom");
    let id = network.sites[0].clients.id.clone();
    update_any(
        network,
        &format!("set-policy /Channel/Application/{name} OR('{id}.admin')"),
    );
}

fn set_capability(network: &mut Network) {
    let name = if network.rng.random_ratio(3, 4) {
        "V2_0"
    } else {
        "V2_5"
    };
    update_any(network, &format!("set-capability application {name}"));
}

fn set_acl(network: &mut Network) {
    let policy = if network.rng.random() {
        "Readers"
    } else {
        "Writers"
    };
    update_any(
        network,
        &format!("set-acl event/Block /Channel/Application/{policy}"),
    );
}

fn set_anchor_peers(network: &mut Network) {
    let site = network.any_member();
    let channel = network.any_channel();
    let peer = network.new_address();
    let edit = format!("set-anchor-peers {} {peer}", network.sites[site].clients.id);
    network.update_alone(site, &channel, &edit);
}

pub(super) fn set_endpoints(network: &mut Network) {
    let node = network.any_node();
    let channel = network.any_channel();
    network.publish_endpoints(network.nodes[node].site, &channel);
}

fn maintenance(network: &mut Network) {
    let site = network.any_member();
    let channel = network.any_of(&network.loaded_channels());
    let name = network.channels[channel].name.clone();
    network.update(site, &name, "maintenance on");
    network.channels[channel].is_in_maintenance = true;
    network.wait_until_all_vote();
    network.update(site, &name, "maintenance off");
    network.channels[channel].is_in_maintenance = false;
}

/// Returns a signed update that always has a change.
pub(super) fn new_limit(network: &mut Network, channel: &str) -> String {
    let edit = format!("set-batch --preferred-bytes {}", network.new_name("10000"));
    network.propose(0, channel, &edit).expect("the limit is new")
}

fn submit_file(network: &mut Network) {
    let channel = network.any_channel();
    let file = new_limit(network, &channel);
    let site = network.nodes[0].site;
    network.run(
        site,
        &format!("ordain config submit {file} --channel {channel} --yes --admin"),
    );
}

/// The command does not wait for the block.
fn channel_update(network: &mut Network) {
    let channel = network.any_channel();
    let file = new_limit(network, &channel);
    let node = network.any_node();
    let site = network.nodes[node].site;
    let directory = network.sites[site].directory.clone();
    let before = network.snapshot(&directory);
    let admin = &network.nodes[node].admin;
    network.run(
        site,
        &format!("ordain channel update {channel} --envelope {file} --admin {admin}"),
    );
    network.until(|network| {
        let has_changed = !before.changes(&network.snapshot(&directory)).is_empty();
        has_changed
            .then_some(())
            .ok_or(format!("{channel} has not ordered the update"))
    });
}

impl Network {
    /// Lists the site's current nodes as its organisation's endpoints.
    pub(super) fn publish_endpoints(&mut self, site: usize, channel: &str) {
        self.replace_global_addresses(channel, Some(site));
        let mut addresses: Vec<_> = self
            .nodes_of(site)
            .iter()
            .map(|node| self.nodes[*node].address.clone())
            .collect();
        addresses.shuffle(&mut self.rng);
        let edit = format!(
            "set-endpoints {} {}",
            self.sites[site].orderers.id,
            addresses.join(" ")
        );
        self.update_alone(site, channel, &edit);
    }
}
