//! Procedures in a directory that misdescribes the network.

use std::fs;
use std::path::Path;

use rand::RngExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::Procedure;
use super::members::{request_move, update_member};
use super::users::add_user_of;
use crate::network::{FIRST_CHANNEL, Network};
use crate::shape::{Origin, Shape};

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("forwarded-ports", &[], forwarded_ports).rarely(),
    Procedure::new("unreachable-move", &[], unreachable_move).only_if(Shape::tolerates_failure),
    Procedure::new("revoke-without-nodes", &[], revoke_without_nodes)
        .only_if(|shape| matches!(shape.origin, Origin::Members(3..))),
    Procedure::new("copied-directory", &[], copied_directory).rarely(),
];

/// Forwards the connections to `near` until the result is dropped.
fn forward(network: &Network, near: &str, far: String) -> JoinSet<()> {
    let listener = network
        .runtime
        .block_on(TcpListener::bind(near))
        .expect("a free port");
    let serve = async move {
        let mut connections = JoinSet::new();
        while let Ok((mut client, _)) = listener.accept().await {
            let node = TcpStream::connect(far.clone());
            connections
                .spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut node.await?).await });
        }
    };
    let mut task = JoinSet::new();
    task.spawn_on(serve, network.runtime.handle());
    task
}

/// The operator reaches its nodes at addresses that the other nodes do not know.
fn forwarded_ports(network: &mut Network) {
    let site = network.any_member();
    let path = network.sites[site].directory.join("connection.json");
    let original = fs::read(&path).expect("a connection file");
    let (mut file, mut tunnels) = (network.sites[site].connection_file(), Vec::new());
    for node in file.orderers.iter_mut().filter(|node| node.admin.is_some()) {
        let far = std::mem::replace(&mut node.address, network.new_address());
        tunnels.push(forward(network, &node.address, far));
    }
    file.write(&path).expect("a connection file");
    if network.rng.random() {
        network.run(site, "ordain config fetch --refresh");
    }
    let plan = network.new_path("plan");
    let output = network.run(site, &format!("ordain config update-member --output {plan}"));
    assert!(
        !Path::new(&plan).exists(),
        "no change was requested: {}",
        output.describe()
    );
    fs::write(path, original).expect("a connection file");
}

/// A node keeps working at its old address. At the new one, only the admin listener is open.
fn unreachable_move(network: &mut Network) {
    network.wait_until_all_vote();
    let node = network.any_node();
    let own = &network.nodes[node];
    let (site, old, old_admin) = (own.site, own.address.clone(), own.admin.clone());
    request_move(network, node, network.new_address());
    let mut tunnel = forward(network, &network.nodes[node].admin, old_admin);
    let plan = network.new_path("plan");
    network.run(site, &format!("ordain config update-member --output {plan}"));
    network.sign_by_others(site, FIRST_CHANNEL, &plan);
    let way_back = format!("--move {} --address {old}", network.nodes[node].address);
    network.run_until_failure(
        site,
        &format!("ordain config submit {plan} --yes --timeout 10s"),
        &way_back,
    );
    network.check_writers(&network.loaded_channels());
    network.run_until_failure(site, "ordain config update-member --yes --timeout 2s", &way_back);
    network.runtime.block_on(tunnel.shutdown());
    if network.rng.random() {
        request_move(network, node, old.clone());
        update_member(network, site, &format!("--add {old}"));
    } else {
        network.stop(node);
        network.start(node);
        // An interrupted submission counts as done after any step, so it is repeated.
        for _ in 0..2 {
            network.run(site, &format!("ordain config submit {plan} --yes"));
        }
    }
    network.forget_retired_nodes();
}

/// A member withdraws its nodes from one channel, and then revokes a user.
fn revoke_without_nodes(network: &mut Network) {
    network.wait_until_all_vote();
    let site = network.any_of(&network.members()[1..]);
    add_user_of(network, site);
    let (user, channel) = (network.users.len() - 1, network.create_channel(0));
    let (name, own) = (network.channels[channel].name.clone(), network.nodes_of(site));
    let list = network.revocation_list(user);
    network.revoke_in_partners(user, &list);
    let flags: Vec<_> = own
        .iter()
        .map(|node| format!("--remove {}", network.nodes[*node].address))
        .collect();
    update_member(network, site, &format!("--channels {name} {}", flags.join(" ")));
    for node in &own {
        network.remove_from_node(*node, &name);
    }
    let (id, revoked) = (
        network.sites[site].clients.id.clone(),
        network.users[user].name.clone(),
    );
    network.run(site, &format!("ordain config revoke {id} --crl {list} --yes"));
    network.expect_refusal(|user| user.name == revoked);
    network.check_refusals(&[channel]);
    network.channels.remove(channel);
    for node in (0..network.nodes.len()).filter(|node| !own.contains(node)) {
        network.delete_on_node(node, &name);
    }
    network.delete_genesis_blocks(&name);
}

/// The directory comes from a tool that follows links. A new administrator must still reach the nodes' files.
fn copied_directory(network: &mut Network) {
    let site = network.any_member();
    let organisation = network.sites[site].orderers.clone();
    for holder in fs::read_dir(organisation.directory.join("orderers")).expect("the nodes") {
        let link = holder.expect("a node").path().join("tls");
        // The links of retired nodes dangle.
        if let Ok(target) = link.canonicalize() {
            fs::remove_file(&link).expect("a link");
            network.run(site, &format!("cp -r {} {}", target.display(), link.display()));
        }
    }
    let (name, csr) = (network.new_name("admin"), network.csr_flag(site));
    network.run(
        site,
        &format!(
            "ordain network add-user {name} --admin --org {} {csr}",
            organisation.id
        ),
    );
    network.sign_and_install(site);
    let own = fs::read_to_string(organisation.user_msp(&name).with_file_name("tls/client.crt"))
        .expect("a certificate");
    for node in network.nodes_of(site) {
        let file = network.nodes[node].directory.join("tls/admins.crt");
        assert!(
            fs::read_to_string(&file).expect("a list").contains(&own),
            "{} lacks {name}",
            file.display()
        );
    }
}
