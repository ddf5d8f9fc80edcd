//! Changes of a member's nodes in all channels, from `nodes.md`.

use rand::RngExt as _;

use super::Procedure;
use super::nodes::has_spare_node;
use crate::network::{FIRST_CHANNEL, Network, Role};
use crate::shape::{Origin, Shape};

const COMMANDS: &[&str] = &["ordain config update-member"];

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("update-member-add", COMMANDS, add)
        .only_if(|shape| shape.can_grow() && !shape.has_system_channel()),
    Procedure::new("update-member-replace", COMMANDS, replace).only_if(|shape| !shape.has_system_channel()),
    Procedure::new("update-member-remove", COMMANDS, remove).only_if(has_spare_node),
    Procedure::new("update-member-move", COMMANDS, relocate).only_if(Shape::tolerates_failure),
    Procedure::new("update-member-last-and-first", COMMANDS, last_and_first)
        .only_if(|shape| matches!(shape.origin, Origin::Members(3..)) && shape.tolerates_failure()),
];

pub(super) fn add(network: &mut Network) {
    let site = network.any_member();
    network.create_node(site);
    update_member(network, site, "");
}

pub(super) fn replace(network: &mut Network) {
    let is_old_node_lost = network.rng.random_ratio(1, 3) && network.shape().tolerates_failure();
    let old = network.any_of(&network.nodes_of_authors());
    let site = network.nodes[old].site;
    let new = network.create_node(site);
    if is_old_node_lost {
        network.kill(old);
    }
    if network.has_fabric_bft_members() {
        let plan = signed_plan(network, site, &format!("--remove {}", network.nodes[old].address));
        network.run(site, &format!("ordain config submit {plan} --yes --no-wait"));
        network.redirect_fabric_members(old, new);
        network.run(site, &format!("ordain config submit {plan} --yes"));
        network.retire(old);
    } else {
        retire(network, old);
    }
    network.forget_retired_nodes();
}

fn remove(network: &mut Network) {
    let has_sibling = |node: &usize| network.nodes_of(network.nodes[*node].site).len() > 1;
    let candidates: Vec<_> = (0..network.nodes.len()).filter(has_sibling).collect();
    let node = network.any_of(&candidates);
    retire(network, node);
    network.forget_retired_nodes();
}

fn relocate(network: &mut Network) {
    let node = network.any_node();
    network.stop(node);
    request_move(network, node, network.new_address());
    network.start(node);
    update_member(network, network.nodes[node].site, "");
    network.forget_retired_nodes();
}

pub(super) fn request_move(network: &mut Network, node: usize, new: String) {
    let (site, old) = (network.nodes[node].site, network.nodes[node].address.clone());
    // Only the port changes, so the certificate stays.
    network.run(
        site,
        &format!("ordain network add-node --address {new} --move {old} --only-files"),
    );
    let listed = network.sites[site].connection_file().orderers;
    let listed = listed.into_iter().find(|node| node.address == new);
    network.nodes[node].admin = listed.and_then(|node| node.admin).expect("an admin address");
    network.nodes[node].address = new;
    network.has_changed_founders = true;
}

/// The member with the fewest nodes gives them up, and gets as many new ones.
fn last_and_first(network: &mut Network) {
    let others = network.members().into_iter().skip(1);
    let site = others
        .min_by_key(|site| network.nodes_of(*site).len())
        .expect("a member");
    let nodes = network.nodes_of(site);
    network.wait_until_all_vote();
    for node in nodes.iter().rev() {
        retire(network, *node);
    }
    network.sites[site].role = Role::Auditor;
    network.forget_retired_nodes();
    network.wait_until_all_vote();
    for _ in nodes {
        network.create_node(site);
    }
    update_member(network, site, "");
    network.sites[site].role = Role::Member;
}

fn retire(network: &mut Network, node: usize) {
    let (site, address) = (network.nodes[node].site, network.nodes[node].address.clone());
    update_member(network, site, &format!("--remove {address}"));
    let listed = network.sites[site].connection_file().orderers;
    assert!(
        listed.iter().all(|node| node.address != address),
        "the connection file still lists {address}"
    );
    network.retire(node);
}

pub(super) fn update_member(network: &mut Network, site: usize, flags: &str) {
    if network.rng.random_ratio(2, 3) && network.has_one_signer() {
        network.run(site, &format!("ordain config update-member {flags} --yes"));
        return;
    }
    let plan = signed_plan(network, site, flags);
    // An interrupted submission counts as done after any step, so it is repeated.
    for _ in 0..2 {
        network.run(site, &format!("ordain config submit {plan} --yes"));
    }
}

fn signed_plan(network: &mut Network, site: usize, flags: &str) -> String {
    let plan = network.new_path("plan");
    network.run(
        site,
        &format!("ordain config update-member {flags} --output {plan}"),
    );
    network.sign_by_others(site, FIRST_CHANNEL, &plan);
    plan
}
