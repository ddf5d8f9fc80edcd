//! Adds and replaces consenters of running networks, as "Change one channel" in `docs/operating/nodes.md` describes.

use std::net::{TcpListener, TcpStream};
use std::time::SystemTime;
use std::{fs, io, thread};

use client::config_edit::consenter::{TlsChange, replace_consenter};
use client::config_update::UpdateEnvelope;
use client::msp_folder;
use configtx::compute_update::compute_update;
use configtx::validator::consenters::{address, entries};
use sdk::ConnectionFile;
use tests::fixture::ports;

use super::consenters::{Network, ORDERERS};

/// Where a node's admin listener is, relative to its address.
const ADMIN_PORT_OFFSET: u16 = 3;
const SHARED_ID: &str = "would get its Raft ID";

/// A running node that has not joined the channel.
struct Spare {
    number: usize,
    address: String,
    admin: String,
}

impl Spare {
    fn start(network: &mut Network) -> Self {
        let port = ports::free();
        let address = format!("127.0.0.1:{port}");
        network.nodes.push(address.clone());
        let (number, admin) = (
            network.nodes.len(),
            format!("127.0.0.1:{}", port + ADMIN_PORT_OFFSET),
        );
        network.run(&format!(
            "ordain network add-node --address {address} --only-files; start_node {number}; \
             until ordain channel list --admin {admin} > list.log 2>&1; do sleep 0.2; done"
        ));
        Self {
            number,
            address,
            admin,
        }
    }

    fn join(&self, network: &mut Network) {
        network.run(&format!("ordain channel join --admin {}", self.admin));
    }

    /// Returns the command that replaces node `old` with this node.
    fn command(&self, network: &Network, old: usize) -> String {
        format!(
            "ordain config replace-consenter {} {} --tls-cert orderer{}/tls/server.crt",
            network.nodes[old - 1],
            self.address,
            self.number
        )
    }

    /// Writes `single.pb`, the signed update with which Fabric's tools would replace node `old`.
    fn write_single_update(&self, network: &mut Network, old: usize) {
        let (config, folder) = (network.config(), network.folder.path());
        let pem = fs::read(folder.join(format!("orderer{}/tls/server.crt", self.number))).expect("a file");
        let tls = TlsChange {
            client: Some(pem.clone().into()),
            server: Some(pem.into()),
        };
        let [old, new] =
            [&network.nodes[old - 1], &self.address].map(|text| text.parse().expect("an address"));
        let edited = replace_consenter(config.config().clone(), &old, &new, &tls).expect("a config");
        let update = compute_update("mychannel", config.config(), &edited).expect("an update");
        let mut envelope = UpdateEnvelope::new(config.channel_id().clone(), &update);
        let admin = msp_folder::signing_identity(&folder.join(ORDERERS), "OrdererMSP").expect("an identity");
        envelope.sign(&admin, [1; 24]);
        fs::write(
            folder.join("single.pb"),
            envelope.seal(&admin, [2; 24], SystemTime::now()),
        )
        .expect("a file");
    }
}

#[track_caller]
fn assert_consenters(network: &mut Network, numbers: &[usize]) {
    let listed: Vec<_> = entries(&network.config()).iter().map(address).collect();
    let expected: Vec<_> = numbers
        .iter()
        .map(|number| network.nodes[number - 1].clone())
        .collect();
    assert_eq!(listed, expected);
}

#[test]
fn replacement_in_four_nodes_does_not_warn_about_tolerance() {
    let mut network = Network::ordering(4, "");
    let spare = Spare::start(&mut network);
    spare.join(&mut network);
    let replace = spare.command(&network, 4);
    let planned = network.run(&format!("{replace} --output replace.plan"));
    let submitted = network.run("ordain config submit replace.plan --yes");
    assert_consenters(&mut network, &[1, 2, 3, 5]);
    for printed in [planned, submitted] {
        assert!(!printed.contains("fault tolerance will decrease"), "{printed}");
    }
}

#[test]
fn healthy_raft_node_is_removed_after_its_replacement_votes() {
    let mut network = Network::ordering(3, "");
    let spare = Spare::start(&mut network);
    let replace = spare.command(&network, 3);
    network.write_connection_of(1, "first.json");
    network.run("stop_node 4");
    network.assert_fails(
        &format!("{replace} --yes -c first.json --wait-max 1s"),
        "to catch up",
    );
    network.run(&format!(
        "start_node 4; until ordain channel list --admin {} > list.log 2>&1; do sleep 0.2; done",
        spare.admin
    ));
    spare.join(&mut network);
    let mistyped = replace.replacen(&network.nodes[2], "127.0.0.1:1", 1);
    network.assert_fails(&format!("{mistyped} --yes"), "127.0.0.1:1");
    spare.write_single_update(&mut network, 3);
    network.assert_fails("ordain config submit single.pb --yes", SHARED_ID);
    network.assert_first_node_refuses("single.pb", SHARED_ID);
    assert_eq!(network.config().sequence().0, 0);

    let planned = network.run(&format!("{replace} --output replace.plan"));
    assert!(!planned.contains("fault tolerance will decrease"), "{planned}");
    network.assert_prints("ordain config submit replace.plan --yes", "votes in mychannel");
    assert_consenters(&mut network, &[1, 2, 4]);
    network.assert_prints("ordain config submit replace.plan --yes", "votes in mychannel");
    network.assert_prints(&format!("{replace} --yes"), "nothing to change");
    network.assert_prints(
        &format!("ordain channel info --admin {}", spare.admin),
        "raft member 4",
    );
    network.run("stop_node 3; stop_node 2; order");
}

#[test]
fn replacement_joins_a_node_with_a_known_admin_listener() {
    let mut network = Network::ordering(3, "");
    let spare = Spare::start(&mut network);
    let replace = spare.command(&network, 3);
    network.assert_prints(
        &format!("{replace} --yes --node-admin {}", spare.admin),
        "votes in mychannel",
    );
    assert_consenters(&mut network, &[1, 2, 4]);
}

#[test]
fn dead_raft_node_is_removed_first_without_admin_listeners() {
    let mut network = Network::ordering(3, "");
    network.write_connection_of(1, "first.json");
    let spare = Spare::start(&mut network);
    spare.join(&mut network);
    network.run("stop_node 3; order");
    let replace = format!("{} -c first.json --yes --json", spare.command(&network, 3));
    network.assert_prints(&replace, r#""new_sequence":2"#);
    assert_consenters(&mut network, &[1, 2, 4]);
    network.run("stop_node 2; order");
}

#[test]
fn interrupted_raft_replacement_resumes_after_either_step() {
    let mut network = Network::ordering(2, "");
    let third = Spare::start(&mut network);
    third.join(&mut network);
    network.run(&format!(
        "ordain config add-consenter {} --tls-cert orderer3/tls/server.crt --yes",
        third.address
    ));
    let replace = format!("{} --yes", third.command(&network, 2));
    network.run("stop_node 3");
    network.assert_fails(&format!("{replace} --wait-max 1s"), "to vote in mychannel");
    assert_consenters(&mut network, &[1, 2, 3]);
    network.run(&format!("start_node 3; {replace}"));
    assert_consenters(&mut network, &[1, 3]);

    let fourth = Spare::start(&mut network);
    fourth.join(&mut network);
    network.run(&format!("ordain config remove-consenter {} --yes", third.address));
    network.assert_prints(
        &format!("{} --yes", fourth.command(&network, 3)),
        "votes in mychannel",
    );
    assert_consenters(&mut network, &[1, 4]);
    network.run("order");

    // Node 2 has a successor, so there is nothing to resume.
    let repeated = format!("{} --dry-run", third.command(&network, 2));
    let second = network.nodes[1].clone();
    network.assert_fails(&repeated, &second);
}

#[test]
fn new_key_without_the_log_is_reported_without_admin_listeners() {
    let mut network = Network::ordering(3, "");
    network.write_connection_of(1, "first.json");
    network.run("stop_node 3; order; ordain crypto renew --new-key orderer3");
    let node = network.nodes[2].clone();
    let replace = format!(
        "ordain config replace-consenter {node} {node} --tls-cert orderer3/tls/server.crt -c first.json --yes"
    );
    network.assert_prints(&replace, "must run on that consenter's data directory");

    // The node runs with the new key, but has lost the channel.
    let (_, port) = node.split_once(':').expect("an address");
    let admin = port.parse::<u16>().expect("a port") + ADMIN_PORT_OFFSET;
    network.run(&format!(
        "rm -r orderer3/data; start_node 3
         until ordain channel list --admin 127.0.0.1:{admin} > list.log 2>&1; do sleep 0.2; done"
    ));
    network.assert_fails(&format!("{replace} --wait-max 1s"), "to vote in mychannel");
}

#[test]
fn bft_replacement_votes_after_one_update() {
    let mut network = Network::ordering(4, "--consensus bft");
    let spare = Spare::start(&mut network);
    let replace = format!(
        "{} --identity OrdererMSP:$(ls orderer5/msp/signcerts/*) --yes",
        spare.command(&network, 4)
    );
    network.assert_fails(
        &format!("{replace} --node-admin {} --wait-max 1s", spare.admin),
        "to catch up",
    );
    spare.join(&mut network);
    let restart = "restart the members that run Fabric";
    network.assert_prints(&replace.replace("--yes", "--output replace.pb"), restart);
    network.assert_prints("ordain config explain replace.pb", restart);
    network.assert_prints(&replace, "votes in mychannel");
    network.assert_prints(&replace, "nothing to change");
    assert_eq!(network.config().sequence().0, 1);
    network.run("stop_node 4; stop_node 3; order");
}

/// Starts a spare node that the other consenters cannot reach, because its cluster service is on a port that no config has.
fn start_unreachable(network: &mut Network) -> Spare {
    start_with_cluster_listener(network, ports::free())
}

fn start_with_cluster_listener(network: &mut Network, port: u16) -> Spare {
    let port = port.to_string();
    let settings = [
        ("LISTENADDRESS", "127.0.0.1"),
        ("LISTENPORT", &port),
        ("SERVERCERTIFICATE", "tls/server.crt"),
        ("SERVERPRIVATEKEY", "tls/server.key"),
        ("CLIENTCERTIFICATE", "tls/server.crt"),
        ("CLIENTPRIVATEKEY", "tls/server.key"),
    ];
    for (key, value) in settings {
        network.run(&format!("export ORDERER_GENERAL_CLUSTER_{key}={value}"));
    }
    let spare = Spare::start(network);
    for (key, _) in settings {
        network.run(&format!("unset ORDERER_GENERAL_CLUSTER_{key}"));
    }
    spare.join(network);
    spare
}

#[test]
fn unreachable_second_consenter_is_reported_as_a_stopped_channel() {
    let mut network = Network::ordering(1, "");
    let spare = start_unreachable(&mut network);
    let add = format!(
        "ordain network add-node --address {} --output add.pb",
        spare.address
    );
    network.assert_prints(&add, "a channel with two consenters needs both");
    let stopped = "the update is committed, and channel mychannel has stopped";
    network.assert_fails("ordain config submit add.pb --yes --timeout 10s", stopped);
    network.assert_fails("ordain config update-member --yes --timeout 1s", stopped);

    network.run("stop_node 2; start_node 2; order");
    network.assert_prints("ordain config update-member --yes", "is an active member");
}

#[test]
fn unreachable_fourth_consenter_fails_without_its_admin_listener() {
    let mut network = Network::ordering(3, "");
    network.write_connection_of(1, "first.json");
    let spare = start_unreachable(&mut network);
    let add = format!(
        "ordain config add-consenter {} --tls-cert orderer4/tls/server.crt -c first.json --yes --timeout 10s",
        spare.address
    );
    network.assert_fails(
        &add,
        "the update is committed, but the node counts as a failed member",
    );
    network.run("order");
}

#[test]
fn channel_update_waits_for_a_joined_consenter() {
    let mut network = Network::ordering(1, "");
    let spare = Spare::start(&mut network);
    spare.join(&mut network);
    network.run(&format!(
        "ordain network add-node --address {} --output add.pb",
        spare.address
    ));
    network.assert_prints("ordain channel update --envelope add.pb", "is an active member");
}

#[test]
fn channel_update_waits_for_a_consenter_with_a_cluster_listener() {
    let mut network = Network::ordering(1, "");
    let port = ports::free();
    start_with_cluster_listener(&mut network, port);
    network.run(&format!(
        "ordain config add-consenter 127.0.0.1:{port} --tls-cert orderer2/tls/server.crt --output add.pb"
    ));
    network.assert_prints("ordain channel update --envelope add.pb", "is an active member");
}

/// Returns the address of a proxy for `target`, which calls `interrupt` before it forwards the first connection.
fn proxy(target: String, interrupt: impl FnOnce() + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a listener");
    let address = listener.local_addr().expect("an address").to_string();
    let mut interrupt = Some(interrupt);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            if let Some(interrupt) = interrupt.take() {
                interrupt();
            }
            let server = TcpStream::connect(&target).expect("a connection");
            for pair in [[&client, &server], [&server, &client]] {
                let [mut from, mut to] = pair.map(|stream| stream.try_clone().expect("a stream"));
                thread::spawn(move || io::copy(&mut from, &mut to));
            }
        }
    });
    address
}

#[test]
fn consenter_that_stops_during_its_addition_fails_the_command() {
    let mut network = Network::ordering(1, "");
    let spare = Spare::start(&mut network);
    spare.join(&mut network);
    let pid = network.run("cat orderer2.pid");
    let (_, port) = network.nodes[0].split_once(':').expect("an address");
    let port = port.parse::<u16>().expect("a port") + ADMIN_PORT_OFFSET;
    let admin = proxy(format!("127.0.0.1:{port}"), move || {
        let mut shell = std::process::Command::new("sh");
        let killed = shell.args(["-c", &format!("kill -9 {pid}")]).status();
        assert!(killed.expect("a shell").success());
    });
    let add = format!(
        "ordain config add-consenter {} --tls-cert orderer2/tls/server.crt --admin={admin} --yes --timeout 10s",
        spare.address
    );
    network.assert_fails(&add, "the update is committed");
}

#[test]
fn responding_node_without_blocks_does_not_count_for_a_move() {
    let mut network = Network::ordering(3, "");
    let folder = network.folder.path();
    let mut file = ConnectionFile::read(&folder.join("connection.json")).expect("the connection file");
    for node in &mut file.orderers {
        (node.admin, node.operations) = (None, None);
    }
    file.write(&folder.join("client.json")).expect("a file");
    let [second, third] = [1, 2].map(|index| network.nodes[index].clone());
    let (_, port) = third.split_once(':').expect("an address");
    let admin = port.parse::<u16>().expect("a port") + ADMIN_PORT_OFFSET;
    network.run(&format!(
        "stop_node 3; order; rm -r orderer3/data; start_node 3
         until ordain channel list --admin 127.0.0.1:{admin} > list.log 2>&1; do sleep 0.2; done"
    ));
    let moved = proxy(second.clone(), || {});
    network.assert_fails(
        &format!(
            "ordain config replace-consenter {second} {moved} -c client.json --yes --no-wait --timeout 10s"
        ),
        &format!("{third} is not active"),
    );
}

#[test]
fn reordered_connection_file_changes_no_node() {
    let mut network = Network::ordering(3, "");
    let path = network.folder.path().join("connection.json");
    let mut file = ConnectionFile::read(&path).expect("the connection file");
    file.orderers.swap(0, 1);
    fs::write(&path, file.to_json(&path).expect("JSON")).expect("a file");
    let checksums =
        "cksum connection.json crypto/organisations.json orderer?/orderer.yaml orderer?/tls/server.crt";
    let (before, first) = (network.run(checksums), network.nodes[0].clone());
    for command in [
        format!(
            "network add-node --move {first} --address 127.0.0.2:{}",
            ports::free()
        ),
        format!("network add-node --replace --address {first}"),
        format!("config update-member --remove {first} --yes"),
    ] {
        network.assert_fails(&format!("ordain {command}"), "in a changed order");
    }
    assert_eq!(network.run(checksums), before);
}
