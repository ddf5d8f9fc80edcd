//! Renewals, new keys and new CAs, from `certificates.md`, `emergencies.md` and `replace-ca.md`.

use std::path::Path;

use identity::Certificate;
use rand::RngExt as _;

use super::Procedure;
use crate::network::{CRYPTOGEN_OUTPUT, FIRST_CHANNEL, Network, Node, Organisation, Role, SYSTEM_CHANNEL};

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("replace-ca", &["ordain config replace-ca"], replace_ca),
    Procedure::new("renew", &["ordain crypto renew"], renew),
    Procedure::new("renew-own", &["ordain network export"], renew_own).only_if(|shape| shape.has_own_ca),
    Procedure::new("renew-ca", &["ordain config set-org-msp"], renew_ca).only_if(|shape| !shape.has_own_ca),
    Procedure::new("rotate", &["ordain config rotate"], rotate),
    Procedure::new(
        "rotate-consenter-cert",
        &["ordain config rotate-consenter-cert"],
        rotate_consenter_cert,
    )
    .only_if(|shape| !shape.has_own_ca && shape.tolerates_failure()),
];

fn replace_ca(network: &mut Network) {
    let site = network.any_member();
    replace_ca_of(network, site);
}

pub(super) fn replace_ca_of(network: &mut Network, site: usize) {
    let organisation = if network.rng.random_ratio(3, 4) {
        network.sites[site].orderers.clone()
    } else {
        network.sites[site].clients.clone()
    };
    replace_cas(network, site, &organisation);
}

pub(super) fn replace_cas(network: &mut Network, site: usize, organisation: &Organisation) {
    if network.sites[site].own_ca.is_some() {
        let ca = network.create_own_ca();
        network.run(site, "ordain crypto renew --csr");
        network.sign_requests(site, &ca, &network.sites[site].directory.join("new-ca"));
        network.delete_requests(site);
        network.sites[site].own_ca = Some(ca);
    }
    let command = format!("ordain config replace-ca {}", organisation.id);
    if network.rng.random() && network.has_one_signer() {
        network.run(site, &format!("{command} --yes"));
    } else {
        let plan = network.new_path("plan");
        network.run(site, &format!("{command} --output {plan}"));
        network.sign_by_others(site, FIRST_CHANNEL, &plan);
        network.run(site, &format!("{command} --apply {plan} --yes"));
    }
    for node in network.nodes_of(site) {
        network.restart(node);
    }
    network.run(
        site,
        &format!("ordain config replace-ca --finish {} --yes", organisation.id),
    );
    if *organisation == network.sites[site].orderers {
        network.has_changed_founders = true;
        // A member without nodes trusts the TLS CAs that it knew at its last command.
        for auditor in network.sites_with(Role::Auditor) {
            for channel in network.application_channels() {
                network.reconnect(auditor, &channel, 0);
            }
        }
    }
}

pub(super) fn renew(network: &mut Network) {
    let node = network.any_node();
    renew_node(network, node, "");
    network.restart(node);
}

/// Renews all certificates of an organisation with its own CA, or gives its user new keys.
fn renew_own(network: &mut Network) {
    let flag = if network.rng.random() {
        "--new-key crypto/ordererOrganizations/org0.example/users/User1@org0.example"
    } else {
        ""
    };
    let before = names_of_nodes(network);
    network.run(0, &format!("ordain crypto renew --csr {flag}"));
    network.sign_and_install(0);
    assert_eq!(names_of_nodes(network), before);
    for node in network.nodes_of(0) {
        network.restart(node);
    }
}

/// Returns the subject and the hosts of each node's TLS certificate.
fn names_of_nodes(network: &Network) -> Vec<(String, Vec<String>)> {
    let names = |node: &Node| {
        let pem = std::fs::read(node.directory.join("tls/server.crt")).expect("a file");
        let certificate = Certificate::from_pem(&pem).expect("a certificate");
        let hosts = sdk::tls::names::hosts(&certificate.der().to_vec().into());
        (certificate.subject().to_owned(), hosts)
    };
    network.nodes.iter().map(names).collect()
}

fn renew_ca(network: &mut Network) {
    let node = node_with_generated_ca(network);
    let site = network.nodes[node].site;
    network.run(site, "ordain crypto renew --ca .");
    for node in network.nodes_of(site) {
        network.restart(node);
    }
    let mut organisations = vec![
        network.sites[site].orderers.clone(),
        network.sites[site].clients.clone(),
    ];
    organisations.dedup();
    for channel in network.all_channels() {
        for organisation in &organisations {
            let edit = format!("set-org-msp {} --org-msp {}", organisation.id, organisation.msp());
            network.update_own(site, &channel, organisation, &edit);
        }
    }
}

pub(super) fn rotate(network: &mut Network) {
    let node = network.ordain_node_of_an_author();
    new_key(network, node);
    let site = network.nodes[node].site;
    let command = format!("ordain config rotate {}", network.nodes[node].address);
    // An own CA also issues a new enrolment certificate, which needs a restart.
    let needs_restart = network.sites[site].own_ca.is_some();
    if needs_restart || network.members().len() > 1 {
        let directory = network.new_path("rotation");
        network.run(site, &format!("{command} --output {directory}"));
        let file = |channel: &str| format!("{directory}/{channel}.pb");
        let mut channels = network.all_channels();
        // A BFT channel needs no update for a TLS key.
        channels.retain(|channel| Path::new(&file(channel)).exists());
        for channel in &channels {
            network.sign_by_others(site, channel, &file(channel));
        }
        network.wait_until_all_vote();
        for channel in &channels {
            network.submit(site, channel, &file(channel));
        }
    }
    if needs_restart {
        network.restart(node);
    } else {
        network.run(site, &format!("{command} --yes"));
    }
}

pub(super) fn rotate_consenter_cert(network: &mut Network) {
    // The node cannot vote between the update and its restart, so no other node may be stopped.
    network.wait_until_all_vote();
    let node = node_with_generated_ca(network);
    new_key(network, node);
    let edit = format!(
        "rotate-consenter-cert {} --tls-cert {}/tls/server.crt",
        network.nodes[node].address,
        network.nodes[node].directory.display()
    );
    for channel in network.all_channels() {
        network.update(network.nodes[node].site, &channel, &edit);
    }
    network.restart(node);
}

/// Replaces the keys in the files of a running node.
fn new_key(network: &mut Network, node: usize) {
    if network.outage == Some(node) {
        network.wait_until_all_vote();
    }
    renew_node(network, node, "--new-key");
}

fn renew_node(network: &mut Network, node: usize, flags: &str) {
    let site = network.nodes[node].site;
    let issuer = if network.sites[site].is_from_cryptogen() {
        format!("--crypto {CRYPTOGEN_OUTPUT}")
    } else {
        network.csr_flag(site).to_owned()
    };
    network.run(
        site,
        &format!(
            "ordain crypto renew {flags} {issuer} {}",
            network.nodes[node].directory.display()
        ),
    );
    network.sign_and_install(site);
}

fn node_with_generated_ca(network: &mut Network) -> usize {
    let has_generated_ca = |node: &usize| network.sites[network.nodes[*node].site].own_ca.is_none();
    let nodes: Vec<_> = (0..network.nodes.len()).filter(has_generated_ca).collect();
    network.any_of(&nodes)
}

impl Network {
    /// Changes an organisation's own part of a channel. A system channel is readable only by the orderers.
    pub(crate) fn update_own(&mut self, site: usize, channel: &str, organisation: &Organisation, edit: &str) {
        let signer = if channel == SYSTEM_CHANNEL || self.sites[site].is_from_cryptogen() {
            organisation.sign_as()
        } else {
            String::new()
        };
        self.update_alone(site, channel, &format!("{edit} {signer}"));
    }
}
