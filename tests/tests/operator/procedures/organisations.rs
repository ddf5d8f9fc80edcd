//! Organisations, from `config.md` and `members.md`.

use std::fs;
use std::path::PathBuf;

use rand::RngExt as _;

use super::Procedure;
use crate::network::{FIRST_CHANNEL, Network, Organisation, Role, SYSTEM_CHANNEL};
use crate::shape::{Origin, Shape};

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("add-org", &["ordain config add-org"], add_org).only_if(|shape| !shape.has_members()),
    Procedure::new("remove-org", &["ordain config remove-org"], remove_org)
        .only_if(|shape| !shape.has_members()),
    Procedure::new(
        "add-member",
        &["ordain config add-member", "ordain network join"],
        add_member,
    )
    .only_if(|shape| shape.has_members() && shape.can_grow()),
    Procedure::new("remove-member", &["ordain config remove-member"], remove_member)
        .only_if(has_spare_member),
    Procedure::new("add-auditor", &[], add_auditor).only_if(Shape::has_members),
];

fn has_spare_member(shape: &Shape) -> bool {
    matches!(shape.origin, Origin::Members(3..)) && shape.tolerates_failure()
}

fn add_org(network: &mut Network) {
    let name = network.new_name("partner");
    let crypto = network.new_path("crypto");
    let partner = Organisation {
        id: format!("{name}MSP"),
        directory: PathBuf::from(format!("{crypto}/peerOrganizations/{name}.example")),
    };
    network.run(
        0,
        &format!(
            "ordain crypto --output {crypto} --key p256 --org {}:{name}.example",
            partner.id
        ),
    );
    admit_partner(network, partner);
}

pub(super) fn admit_partner(network: &mut Network, partner: Organisation) {
    for channel in network.all_channels() {
        let edit = format!(
            "add-org {} {} --org-msp {}",
            part(&channel),
            partner.id,
            partner.msp()
        );
        network.update(0, &channel, &edit);
    }
    network.add_user(partner.user("User1", 0, &network.sites[0].directory), true);
    network.partners.push(partner);
}

fn remove_org(network: &mut Network) {
    if network.partners.is_empty() {
        add_org(network);
    }
    let id = network.partners[0].id.clone();
    for channel in network.all_channels() {
        network.update(0, &channel, &format!("remove-org {} {id}", part(&channel)));
    }
    network.partners.remove(0);
    network.expect_refusal(|user| user.organisation == id);
}

fn part(channel: &str) -> &'static str {
    if channel == SYSTEM_CHANNEL {
        "consortium"
    } else {
        "application"
    }
}

pub(super) fn add_member(network: &mut Network) {
    // Fabric supports only some of the key types of the own CAs.
    let has_own_ca = network.rng.random_ratio(1, 3) && network.fabric.is_none();
    let site = network.init_member(1, has_own_ca);
    let edit = format!("add-member {}", network.member_file(site));
    for channel in network.all_channels() {
        let author = network.any_member();
        network.publish_endpoints_if_advised(author, &channel, &edit);
        let plan = network
            .propose(author, &channel, &edit)
            .expect("the member is new");
        // The steps that add consenters need a majority that counts the new member.
        if network.members().len() == 1 || network.site_with_fabric_tools().is_some() {
            let block = network.config_block(&channel);
            network.run(
                site,
                &format!("ordain config sign {plan} --channel-config {block}"),
            );
        }
        network.submit(author, &channel, &plan);
        // The new member can take days to start its node.
        if network.fabric.is_some() {
            network.check_commits();
        }
        join_as_new_member(network, site, &channel);
        network.submit(site, &channel, &plan);
    }
    network.sites[site].role = Role::Member;
    network.add_first_user(site, true);
}

/// Admits a member without nodes, in place of the previous one.
fn add_auditor(network: &mut Network) {
    for site in network.sites_with(Role::Auditor) {
        expel(network, site);
    }
    let has_own_ca = network.rng.random_ratio(1, 3);
    let may_write = network.rng.random();
    let site = network.init_member(0, has_own_ca);
    let flag = if may_write { "" } else { "--read-only" };
    for channel in network.all_channels() {
        let author = network.any_member();
        network.update(
            author,
            &channel,
            &format!("add-member {} {flag}", network.member_file(site)),
        );
        join_as_new_member(network, site, &channel);
    }
    network.sites[site].role = Role::Auditor;
    network.add_first_user(site, may_write);
    network.forget_retired_nodes();
}

fn join_as_new_member(network: &mut Network, site: usize, channel: &str) {
    let genesis = network.sites[0].genesis(channel);
    if channel == FIRST_CHANNEL {
        let block = network
            .run(0, "ordain deliver --from 0 --to 0 --json")
            .json()
            .expect("a block");
        let hash = block["hash"].as_str().expect("a hash");
        network.run(site, &format!("ordain network join {genesis} --hash {hash}"));
    } else {
        fs::copy(genesis, network.sites[site].genesis(channel)).expect("a genesis block");
    }
    if network.has_changed_founders {
        network.reconnect(site, channel, 0);
    }
    let Some(&node) = network.nodes_of(site).first() else {
        return;
    };
    if channel != FIRST_CHANNEL {
        network.run(site, &format!("ordain channel join --block {channel}.block"));
    } else if network.has_changed_founders {
        network.remove_from_node(node, channel);
        network.run(site, "ordain channel join");
    }
}

/// The member with the fewest nodes leaves.
fn remove_member(network: &mut Network) {
    let others = network.members().into_iter().skip(1);
    let site = others
        .min_by_key(|site| network.nodes_of(*site).len())
        .expect("a member");
    expel(network, site);
}

/// The others need no signature of the site, unless they are too few.
fn expel(network: &mut Network, site: usize) {
    let id = network.sites[site].orderers.id.clone();
    if network.members_and_auditors().len() > 2 {
        network.sites[site].role = Role::Outsider;
    }
    for channel in network.all_channels() {
        let author = network.any_member();
        network.update(author, &channel, &format!("remove-member {id}"));
    }
    network.sites[site].role = Role::Outsider;
    for node in network.nodes_of(site).into_iter().rev() {
        network.retire(node);
    }
    network.expect_refusal(|user| user.organisation == id);
    network.forget_retired_nodes();
}
