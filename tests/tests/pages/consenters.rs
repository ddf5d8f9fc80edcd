//! Tests incorrect consenter entries on running networks. Covers the rejections described in `docs/operating/config.md`
//! and `genesis.md`, and the procedures in `docs/operating/bft.md`.

use std::fs;
use std::time::SystemTime;

use client::config_edit::bft_consenter::{Enrolment, move_to_bft};
use client::config_update::UpdateEnvelope;
use client::msp_folder;
use configtx::Bundle;
use configtx::compute_update::compute_update;
use prost::Message as _;
use protos::wire::common::{Block, ConfigValue, HeaderType, OrdererAddresses};
use sdk::broadcast::{BroadcastOptions, submit_all};
use sdk::{Address, ConnectionFile};
use tests::fixture::page::{self, Shell, Step};
use tests::fixture::ports;

pub(super) const ORDERERS: &str = "crypto/ordererOrganizations/example.com/users/Admin@example.com/msp";
pub(super) const AS_ADMIN: &str = "--msp-id OrdererMSP --msp $ORDERERS";
const FUNCTIONS: &str = r#"
start_node() { (cd orderer$1 && exec orderer 2>> orderer.log) & echo $! > orderer$1.pid; }
stop_node() { kill $(cat orderer$1.pid); wait $(cat orderer$1.pid); }
order() { until echo hello | ordain broadcast --acknowledge committed "$@" > order.log 2>&1; do sleep 0.2; done; }
"#;

/// A shell running in a network's folder.
pub(super) struct Network {
    shell: Shell,
    pub(super) folder: tempfile::TempDir,
    pub(super) nodes: Vec<String>,
}

impl Network {
    /// Starts the nodes created by `ordain network init`, without a channel.
    pub(super) fn new(count: usize, options: &str) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder should be created");
        let nodes: Vec<_> = (0..count)
            .map(|_| format!("127.0.0.1:{}", ports::free()))
            .collect();
        let variables = [
            ("ORDERERS", ORDERERS.to_owned()),
            ("NODE4", nodes[count - 1].clone()),
        ];
        let mut network = Self {
            shell: Shell::start(folder.path(), &variables),
            folder,
            nodes,
        };
        let nodes = network.nodes.join(",");
        network.run(&format!(
            "{FUNCTIONS}ordain network init . --nodes {nodes} {options}"
        ));
        network.run(&format!("for node in $(seq {count}); do start_node $node; done"));
        network
    }

    pub(super) fn ordering(count: usize, options: &str) -> Self {
        let mut network = Self::new(count, options);
        network.run("ordain channel join; order");
        network.run("until ordain status --once > status.log; do sleep 0.2; done");
        network
    }

    pub(super) fn run(&mut self, command: &str) -> String {
        self.shell.step(&Step {
            command: command.to_owned(),
            output: None,
        })
    }

    #[track_caller]
    pub(super) fn assert_prints(&mut self, command: &str, expected: &str) {
        let printed = self.run(command);
        assert!(printed.contains(expected), "{command}:\n{printed}");
    }

    #[track_caller]
    pub(super) fn assert_fails(&mut self, command: &str, expected: &str) {
        self.assert_prints(&format!("if {command}; then false; fi"), expected);
    }

    /// Runs the first block of commands under `heading` in `bft.md`, and compares its output.
    fn follow(&mut self, heading: &str) -> String {
        let page = include_str!("../../../docs/operating/bft.md");
        let (_, section) = page.split_once(&format!("# {heading}\n")).expect("the heading");
        let steps = page::steps(&section.replace("```console\n", "```sh\n"));
        self.shell.step(&steps[0])
    }

    pub(super) fn config(&mut self) -> Bundle {
        self.run("ordain channel fetch mychannel config -o config.block");
        let block = fs::read(self.folder.path().join("config.block")).expect("the block");
        Bundle::from_block(&Block::decode(&block[..]).expect("a block")).expect("a config")
    }

    fn assert_orders_with_bft(&mut self) {
        self.run("order");
        assert!(self.config().orderer().is_bft());
    }

    /// Returns the options that assign the certificate of node `of` to node `node`.
    fn identity(&self, node: usize, msp_id: &str, of: usize) -> String {
        format!("--identity {}={msp_id}:{}", self.nodes[node - 1], certificate(of))
    }

    /// Writes `swapped.pb`: a signed change to BFT in which two nodes have each other's certificates.
    fn write_swapped_migration(&mut self, order: [usize; 4]) {
        let (config, folder) = (self.config(), self.folder.path());
        let identities = self.nodes.iter().zip(order).map(|(address, of)| {
            let enrolment = Enrolment {
                msp_id: "OrdererMSP".to_owned(),
                certificate: fs::read(folder.join(certificate(of))).expect("a file").into(),
            };
            (
                address.parse::<Address>().expect("the address should be valid"),
                enrolment,
            )
        });
        let edited = move_to_bft(config.config().clone(), &identities.collect::<Vec<_>>());
        let update = compute_update("mychannel", config.config(), &edited.expect("a config"));
        let mut envelope = UpdateEnvelope::new(config.channel_id().clone(), &update.expect("an update"));
        let admin = msp_folder::signing_identity(&folder.join(ORDERERS), "OrdererMSP").expect("an identity");
        envelope.sign(&admin, [1; 24]);
        let sealed = envelope.seal(&admin, [2; 24], SystemTime::now());
        fs::write(folder.join("swapped.pb"), sealed).expect("a file");
    }

    /// Joins through the admin API, without the checks of `ordain channel join`.
    fn join_unchecked(&self, node: usize, block: &str) {
        let folder = self.folder.path();
        let file = ConnectionFile::read(&folder.join("connection.json")).expect("the connection file");
        let block = fs::read(folder.join(block)).expect("the block");
        let joined = async {
            let admin = file.admins().expect("admin listeners").remove(node - 1);
            admin.join(block.into()).await.expect("the node should join");
        };
        tokio::runtime::Runtime::new()
            .expect("the runtime should start")
            .block_on(joined);
    }

    /// Sends an update through Broadcast, without the checks of `ordain config submit`.
    #[track_caller]
    pub(super) fn assert_first_node_refuses(&self, update: &str, expected: &str) {
        let folder = self.folder.path();
        let file = ConnectionFile::read(&folder.join("connection.json")).expect("the connection file");
        let envelope = fs::read(folder.join(update)).expect("the update");
        let sent = async {
            let target = file.targets().expect("orderers").remove(0);
            let connection = target.connect().await.expect("the node should be running");
            submit_all(&connection, BroadcastOptions::default(), [envelope.into()]).await
        };
        let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
        let refusal = runtime
            .block_on(sent)
            .expect_err("the node should refuse the update");
        assert!(refusal.to_string().contains(expected), "{refusal}");
    }

    /// Writes a connection file that lists only one node, like the file that the node's own organisation would use.
    pub(super) fn write_connection_of(&self, node: usize, name: &str) {
        let folder = self.folder.path();
        let mut file = ConnectionFile::read(&folder.join("connection.json")).expect("the connection file");
        file.orderers = vec![file.orderers.remove(node - 1)];
        file.write(&folder.join(name)).expect("a file");
    }
}

fn certificate(node: usize) -> String {
    format!("orderer{node}/msp/signcerts/orderer{node}.example.com-cert.pem")
}

#[test]
fn default_network_migrates_to_bft_after_refused_mistakes() {
    let mut network = Network::ordering(4, "");
    network.write_connection_of(1, "first.json");
    let migrate = format!("ordain config migrate-to-bft {AS_ADMIN} --yes");
    let mistyped = network.identity(3, "OrdererOrg", 3);
    network.assert_fails(&format!("{migrate} {mistyped}"), "the channel has OrdererMSP");
    let swapped = [(2, 3), (3, 2)].map(|(node, of)| network.identity(node, "OrdererMSP", of));
    // With the second file, nodes 2 and 3 are known only by their block signatures.
    for file in ["connection.json", "first.json"] {
        let command = format!("{migrate} -c {file} {}", swapped.join(" "));
        network.assert_fails(&command, "the enrolment certificate of the node at");
    }
    network.run("stop_node 4");
    network.assert_fails(&migrate, "cannot be reached");
    network.run("start_node 4; until ordain status --once > status.log; do sleep 0.2; done");
    let dry_run = format!("ordain config migrate-to-bft {AS_ADMIN} --dry-run -c first.json");
    network.assert_prints(&dry_run, "signs as orderer4.example.com of OrdererMSP");
    assert_eq!(network.config().sequence().0, 0);

    network.follow("From Raft to BFT");
    network.assert_orders_with_bft();
}

#[test]
fn saved_envelope_of_type_message_stops_the_migration() {
    let mut network = Network::ordering(1, "");
    network.run("ordain config set-batch --timeout 1h --yes");
    let file =
        ConnectionFile::read(&network.folder.path().join("connection.json")).expect("the connection file");
    let signer = file.signer().expect("an identity");
    let message = signer.sign(HeaderType::Message, "hello".into(), [1; 24], SystemTime::now());
    let sent = async {
        let target = file.targets().expect("orderers").remove(0);
        let connection = target.connect().await.expect("the node should be running");
        submit_all(&connection, BroadcastOptions::default(), [message.bytes]).await
    };
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    runtime
        .block_on(sent)
        .expect("the node should acknowledge the envelope");

    let migrate = "ordain config migrate-to-bft --yes";
    network.assert_fails(&format!("{migrate} --wait-max 3s"), "BFT cannot order that type");
    assert_eq!(network.config().sequence().0, 1);
    // A config update first cuts the pending batch.
    network.run(&format!(
        "ordain config set-batch --timeout 50ms --yes; {migrate}"
    ));
    network.assert_orders_with_bft();
}

#[test]
fn broadcast_of_a_revoked_user_names_the_cause_after_a_migration() {
    let mut network = Network::ordering(4, "");
    network.run("ordain network add-user alice; ordain config revoke Org1MSP --user alice --yes");
    network.run(&format!("ordain config migrate-to-bft {AS_ADMIN} --yes"));
    network.assert_orders_with_bft();
    for mode in [
        "",
        "--acknowledge committed",
        "--acknowledge committed --in-flight 1",
    ] {
        let command = format!("echo x | ordain broadcast -c users/alice/connection.json {mode}");
        network.assert_fails(&command, "FORBIDDEN");
    }
}

#[test]
fn retrying_broadcast_waits_for_a_node_but_not_for_a_wrong_ca() {
    let mut network = Network::ordering(1, "");
    let broadcast = "echo x | ordain broadcast --in-flight 1 --acknowledge committed --timeout 1h";
    // With a genesis block, the client would trust the CAs in its config too.
    network.run("grep -v genesis connection.json > plain.json");
    network.assert_fails(
        &format!("{broadcast} -c plain.json --ca orderer1/msp/cacerts/*"),
        "untrusted CA",
    );
    network.run(&format!(
        "stop_node 1; {broadcast} 2> retry.log & retrying=$!
         until grep -qs 'cannot connect' retry.log; do sleep 0.1; done
         start_node 1; wait $retrying"
    ));
}

#[test]
fn channel_stuck_with_wrong_identities_returns_to_raft() {
    let mut network = Network::ordering(4, "");
    network.write_connection_of(1, "first.json");
    network.run(&format!("ordain config maintenance on {AS_ADMIN} --yes"));
    let by_first_node = "ordain channel update mychannel --envelope swapped.pb -c first.json";
    network.write_swapped_migration([2, 1, 3, 4]);
    network.assert_first_node_refuses("swapped.pb", "is listed in another consenter's entry");
    network.write_swapped_migration([1, 3, 2, 4]);
    let submit = format!("ordain config submit swapped.pb {AS_ADMIN} --yes");
    network.assert_fails(&submit, "the enrolment certificate of the node at");
    network.run(by_first_node);
    network.run("until ordain doctor | grep -q '2 of 4 consenters are reachable'; do sleep 0.2; done");
    network.assert_fails("ordain doctor", "bft.md#wrong-identities");

    network.run("BFT_BLOCK=3");
    network.follow("Wrong identities");
    // The warning is maintenance mode.
    network.run("until ordain status --once | grep -q '4 of 4 nodes ready, 1 warning$'; do sleep 0.2; done");
    network.run(&format!("ordain config migrate-to-bft {AS_ADMIN} --yes"));
    network.assert_orders_with_bft();
    let verified = network.run("ordain deliver --format table");
    assert_eq!(verified.matches("hello").count(), 2, "{verified}");
}

#[test]
fn ed25519_nodes_migrate_through_a_second_organisation() {
    let mut network = Network::ordering(4, "--key ed25519");
    let migrate = format!("ordain config migrate-to-bft {AS_ADMIN} --yes");
    network.assert_fails(&migrate, "bft.md#ed25519-nodes");
    network.follow("Ed25519 nodes");
    network.assert_orders_with_bft();
}

#[test]
fn migration_to_bft_removes_global_orderer_addresses() {
    let mut network = Network::ordering(1, "--capability V2_0");
    let mut config = network.config().config().clone();
    let addresses = OrdererAddresses {
        addresses: network.nodes.clone(),
    };
    let value = ConfigValue {
        value: addresses.encode_to_vec().into(),
        mod_policy: "/Channel/Orderer/Admins".to_owned(),
        version: 0,
    };
    let root = config.channel_group.as_mut().expect("a root group");
    root.values.insert("OrdererAddresses".to_owned(), value);
    fs::write(network.folder.path().join("edited.pb"), config.encode_to_vec()).expect("a file");
    let both = "--sign-as $ORDERERS --sign-as crypto/peerOrganizations/org1.example.com/users/Admin@org1.example.com/msp";
    network.run(&format!(
        "ordain config diff edited.pb --output update.pb; ordain config sign update.pb {both}; ordain config submit update.pb --yes"
    ));

    let migrate = format!("ordain config migrate-to-bft {AS_ADMIN} --yes");
    network.assert_fails(&migrate, "signatures are missing");
    network.assert_prints(
        &format!("{migrate} {both}"),
        "without the global orderer addresses",
    );
    network.assert_orders_with_bft();
}

#[test]
fn edited_bft_config_is_completed_or_refused_immediately() {
    let mut network = Network::ordering(4, "--consensus bft");
    let as_admin = format!("{AS_ADMIN} --yes");
    let option = format!("ordain config set-options RequestBatchMaxCount=10 {as_admin}");
    network.assert_prints(&option, "has no effect");
    let rotation =
        format!("ordain config set-options LeaderRotation=ROTATION_ON DecisionsPerLeader=3 {as_admin}");
    network.assert_fails(&rotation, "LeaderRotation is not supported");
    network.run("ordain crypto --out other --orderer-org OrdererMSP:example.com");
    let other_msp = format!("ordain config set-org-msp OrdererMSP --org-msp other/*/*/msp {as_admin}");
    network.assert_fails(&other_msp, "only 0 consenters would be valid");

    let config = network.config();
    let (mut edited, mut consenter_mapping) = (config.config().clone(), config.orderer().consenters.clone());
    consenter_mapping.pop();
    let root = edited.channel_group.as_mut().expect("a root group");
    let orderer = root.groups.get_mut("Orderer").expect("an orderer group");
    let mapping = protos::wire::common::Orderers { consenter_mapping };
    orderer.values.get_mut("Orderers").expect("consenters").value = mapping.encode_to_vec().into();
    fs::write(network.folder.path().join("edited.pb"), edited.encode_to_vec()).expect("a file");
    network.assert_prints(
        "ordain config diff edited.pb --output update.pb",
        "is derived from",
    );
    network.run("ordain config sign update.pb --sign-as $ORDERERS; ordain config submit update.pb --yes");

    let add = format!("ordain config add-consenter $NODE4 --tls-cert orderer4/tls/server.crt {as_admin}");
    let wrong = format!("{add} --identity OrdererMSP:$(ls $ORDERERS/signcerts/*)");
    network.assert_fails(
        &wrong,
        "a different enrolment key from the one that the node uses",
    );
    network.run(&format!("{add} --identity OrdererMSP:{}", certificate(4)));
    network.assert_orders_with_bft();
}

#[test]
fn genesis_block_that_cannot_order_is_not_joined() {
    let mut network = Network::new(2, "");
    let [first, second] = [0, 1].map(|index| network.nodes[index].clone());
    network.run(&format!(
        "ordain genesis --channel swapped --crypto crypto --node orderer1.example.com={second} \
         --node orderer2.example.com={first}"
    ));
    let join = "ordain channel join --block swapped.block";
    network.assert_fails(join, "the TLS server certificate of the node at");

    let genesis = format!(
        "ordain genesis --channel mistyped --orderer-org OrdererMSP=crypto/ordererOrganizations/example.com/msp \
         --endpoint {first} --consenter {first}=orderer1/tls/server.crt {}",
        network.identity(1, "OrdererOrg", 1)
    );
    network.assert_prints(&genesis, "the channel has OrdererMSP");
    network.assert_fails(
        "ordain channel join --block mistyped.block",
        "could never reach a quorum",
    );

    // Other tools can join a node with this block, and `ordain doctor` then reports the cause.
    network.join_unchecked(1, "mistyped.block");
    network.assert_fails("ordain doctor", "does not match any orderer organisation");
}

#[test]
fn solo_channel_is_refused_on_a_second_node() {
    let mut network = Network::new(2, "");
    network.write_connection_of(1, "first.json");
    network.write_connection_of(2, "second.json");
    let first = network.nodes[0].clone();
    network.run(&format!(
        "ordain genesis --channel alone --crypto crypto --node orderer1.example.com={first}"
    ));
    let join = "ordain channel join --block alone.block";
    network.assert_fails(join, "2 nodes would join it");
    network.run(&format!("{join} -c first.json"));
    network.assert_fails(&format!("{join} -c second.json"), "has already joined it");
    network.join_unchecked(2, "alone.block");
    network.assert_fails("ordain doctor", "this solo channel exists on 2 nodes");
}

#[test]
fn routine_tasks_need_no_identity_flags() {
    let mut network = Network::ordering(4, "");
    network.assert_prints("ordain channel create second --json", r#""channel":"second""#);
    network.assert_fails("ordain channel create second", "already exists");
    for state in ["on", "off"] {
        network.run(&format!(
            "ordain config maintenance {state} --output {state}.pb; ordain config submit {state}.pb --yes"
        ));
    }
    network.run("ordain crypto renew --new-key orderer1 orderer4");
    network.assert_prints("ordain config rotate --yes --json", r#""rotated":true"#);
    network.run("ordain config migrate-to-bft --yes; order --channel second");
    network.assert_orders_with_bft();

    network.run("ordain channel create third; order --channel third");
    network.assert_prints("ordain channel info --channel third", "BFT member");
    let remove = "ordain config remove-consenter $NODE4 --channel third --yes";
    let printed = network.run(remove);
    for expected in [
        "fault tolerance will decrease",
        "third is running with 3 consenters",
    ] {
        assert!(printed.contains(expected), "{printed}");
    }
}

#[test]
fn interrupted_channel_creation_continues_with_the_same_genesis_block() {
    let mut network = Network::ordering(3, "");
    network.run("ordain channel create second; cp second.block first.block");
    network.run(
        "ordain channel remove second --yes; ordain channel create second; cmp first.block second.block",
    );
    network.assert_fails(
        "ordain channel create genesis",
        "is not a block of channel genesis",
    );
    network.run("stop_node 3");
    network.assert_fails("ordain channel create third", "must be running");
}

#[test]
fn channel_creation_with_unlisted_consenters_is_refused() {
    let mut network = Network::ordering(3, "");
    network.write_connection_of(1, "first.json");
    network.run("ordain channel create second; cp second.block original.block");
    network.run("ordain channel remove second --yes -c first.json");
    network.assert_fails(
        "ordain channel create second -c first.json",
        "only 1 of the 3 consenters",
    );
    network.run("cmp original.block second.block");
}

#[test]
fn risky_config_changes_get_warnings() {
    let mut network = Network::ordering(1, "");
    let policy = "ordain config set-policy /Channel/Orderer/Admins \"OR('Org1MSP.admin')\" --dry-run";
    network.assert_prints(policy, "will no longer satisfy /Channel/Orderer/Admins");
    let endpoints = "ordain config set-endpoints OrdererMSP $NODE4 127.0.0.1:1 --dry-run";
    network.assert_prints(endpoints, "endpoint 127.0.0.1:1 cannot be reached");
}
