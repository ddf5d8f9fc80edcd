//! A solo channel migrates to Raft with `ordain config migrate-to-raft`, and another node joins it. Uses the operator
//! commands against real nodes.

use std::time::SystemTime;

use client::crypto::{KeyType, OrgKind, OrgSpec};
use client::genesis::BatchSpec;
use client::genesis::ConsensusKind;
use devnet::network::{self, ChannelCapability, NetworkSpec, NodeSpec, Organisation};
use protos::ChannelId;
use sdk::connection_file::ConnectionFile;
use tests::fixture::page::{Shell, Step};
use tests::fixture::ports;

/// Administrator flags for every command that changes the channel.
const ADMIN: &str =
    "--yes --msp-id OrdererMSP --msp crypto/ordererOrganizations/example.com/users/Admin@example.com/msp";

fn node(number: usize) -> NodeSpec {
    let name = format!("orderer{number}");
    NodeSpec {
        folder: name.clone().into(),
        name,
        address: format!("127.0.0.1:{}", ports::free())
            .parse()
            .expect("the address should be valid"),
        admin_port: ports::free(),
        operations_port: ports::free(),
    }
}

fn organisation(kind: OrgKind, msp_id: &str, domain: &str) -> Organisation {
    Organisation {
        msp_id: msp_id.to_owned(),
        identities: OrgSpec::new(kind, domain, KeyType::Ed25519).with_users(1),
    }
}

/// A shell running in the folder of a network with a solo channel.
struct Field {
    shell: Shell,
    folder: tempfile::TempDir,
    nodes: Vec<NodeSpec>,
}

impl Field {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder should be created");
        let spec = NetworkSpec {
            channel: ChannelId::parse("mychannel").expect("a name"),
            orderers: organisation(OrgKind::Orderer, "OrdererMSP", "example.com"),
            clients: vec![organisation(OrgKind::Peer, "Org1MSP", "org1.example.com")],
            nodes: vec![node(1), node(2)],
            consensus: ConsensusKind::Solo,
            capability: ChannelCapability::default(),
            batch: BatchSpec {
                timeout: std::time::Duration::from_millis(50),
                ..BatchSpec::default()
            },
            head: "",
        };
        network::make(folder.path(), &spec, SystemTime::now()).expect("a network");
        let field = Self {
            shell: Shell::start(folder.path(), &[]),
            folder,
            nodes: spec.nodes,
        };
        field.split_connection();
        field
    }

    /// Writes a separate connection file for each node. The first node's file is the default.
    fn split_connection(&self) {
        let path = network::connection_file(self.folder.path());
        let all = ConnectionFile::read(&path).expect("a connection file");
        for (orderer, name) in all.orderers.iter().zip(["connection.json", "second.json"]) {
            let one = ConnectionFile {
                orderers: vec![orderer.clone()],
                ..all.clone()
            };
            one.write(&self.folder.path().join(name))
                .expect("the file should be writable");
        }
    }

    fn run(&mut self, command: &str) -> String {
        self.shell.step(&Step {
            command: command.to_owned(),
            output: None,
        })
    }

    /// Runs the migration and returns the steps that it reports.
    fn migrate(&mut self) -> Vec<String> {
        let printed = self.run(&format!("ordain config migrate-to-raft {ADMIN}"));
        let steps = printed.lines().filter(|line| line.contains(" is in block "));
        steps.map(str::to_owned).collect()
    }

    fn start(&mut self, number: usize) {
        let start = format!("(cd orderer{number} && exec orderer 2>> orderer.log) & PID{number}=$!");
        self.run(&start);
    }
}

#[test]
fn solo_migrates_to_raft_despite_crash_and_adds_node() {
    let mut field = Field::new();
    field.start(1);
    field.run("ordain channel join");
    field.run("echo before | ordain broadcast --acknowledge committed");

    let steps = field.migrate();
    let expected = [
        "maintenance mode on",
        "consensus type etcdraft, consenter 127.0.0.1",
        "maintenance mode off",
    ];
    assert_eq!(steps.len(), expected.len(), "{steps:?}");
    for (step, expected) in steps.iter().zip(expected) {
        assert!(step.starts_with(expected), "{steps:?}");
    }
    field.run("echo after | ordain broadcast --acknowledge committed");
    assert!(field.migrate().is_empty(), "it is done");

    // Simulate a crash of both the command and the node before the last step.
    field.run(&format!("ordain config maintenance on {ADMIN}"));
    field.run("kill -9 $PID1; wait $PID1 || true");
    field.start(1);
    field.run("until ordain channel info mychannel | grep -q 'leads in term'; do sleep 0.1; done");
    let rest = field.migrate();
    assert!(
        rest.len() == 1 && rest[0].starts_with("maintenance mode off"),
        "{rest:?}"
    );

    let second = field.nodes[1].address.clone();
    let added = field.run(&format!(
        "ordain config add-consenter {second} --tls-cert orderer2/tls/server.crt {ADMIN}"
    ));
    let warning = format!("warning: {second} is not following mychannel yet");
    assert!(added.contains(&warning), "{added}");
    field.run("ordain channel fetch mychannel config -o newest.block");
    field.start(2);
    field.run("ordain channel join -c second.json --block newest.block");
    field.run(
        "until ordain channel info mychannel -c second.json | grep -q 'active: 1 2'; do sleep 0.1; done",
    );
    field.run("echo both | ordain broadcast -c second.json --acknowledge committed");
    let read = field.run("ordain deliver -c second.json --format table");
    for text in ["before", "after", "both", "signatures verified"] {
        assert!(read.contains(text), "no {text:?} in:\n{read}");
    }
    field.run("kill $PID1 $PID2; wait");
    field.run("cd orderer1 && orderer ledger verify");
}

#[test]
fn migration_to_another_consenter_is_rejected_harmlessly() {
    let mut field = Field::new();
    field.start(1);
    field.run("ordain channel join");
    let printed = field.run(&format!(
        "ordain config migrate-to-raft --tls-cert orderer2/tls/server.crt {ADMIN} || echo refused"
    ));
    assert!(
        printed.contains("does not use the keys in its consenter entry") && printed.ends_with("refused\n"),
        "{printed}"
    );
    field.run(&format!("ordain config maintenance off {ADMIN}"));
    field.run("echo still | ordain broadcast --acknowledge committed");
}

#[test]
fn plan_that_cannot_finish_never_enters_maintenance_mode() {
    let mut field = Field::new();
    field.start(1);
    field.run("ordain channel join");
    let set_writers = |field: &mut Field, role: &str| {
        field.run(&format!(
            "ordain config set-policy /Channel/Orderer/Writers \"OR('OrdererMSP.{role}')\" --allow-lockout --yes"
        ));
    };
    field
        .run("ordain config set-policy /Channel/Writers \"OR('OrdererMSP.member', 'Org1MSP.member')\" --yes");
    field.run("ordain config migrate-to-raft --output plan");
    set_writers(&mut field, "orderer");
    for command in ["sign plan", "maintenance on --yes"] {
        let printed = field.run(&format!("! ordain config {command}"));
        assert!(printed.contains("could not leave maintenance mode"), "{printed}");
    }
    for command in ["submit plan --yes", "migrate-to-raft --output other"] {
        let printed = field.run(&format!("! ordain config {command} --allow-lockout"));
        assert!(
            printed.contains("would not satisfy /Channel/Orderer/Writers"),
            "{printed}"
        );
        assert!(!printed.contains("maintenance off"), "{printed}");
    }
    field.run("echo still | ordain broadcast --acknowledge committed");
    set_writers(&mut field, "member");
    field.run("ordain config submit plan --yes");
}

#[test]
fn maintenance_mode_that_no_user_could_read_is_a_lockout() {
    let mut field = Field::new();
    field.start(1);
    field.run("ordain channel join");
    field
        .run("ordain config set-policy /Channel/Readers \"OR('OrdererMSP.member', 'Org1MSP.member')\" --yes");
    field.run("ordain config set-policy /Channel/Orderer/Readers \"OR('OrdererMSP.orderer')\" --allow-lockout --yes");
    let printed = field.run("! ordain config maintenance on --yes");
    assert!(printed.contains("could not leave maintenance mode"), "{printed}");
    field.run("echo still | ordain broadcast --acknowledge committed");
}

#[test]
fn refusal_in_maintenance_mode_explains_how_to_leave() {
    let mut field = Field::new();
    field.start(1);
    field.run("ordain channel join");
    field.run(&format!("ordain config maintenance on {ADMIN}"));
    let leave = "ordain config maintenance off --channel mychannel";
    for mistake in [
        "--tls-cert orderer2/tls/server.crt",
        "--tls-cert connection.json",
        "--sign-as connection.json",
    ] {
        let printed = field.run(&format!("! ordain config migrate-to-raft {mistake} {ADMIN}"));
        assert!(printed.contains(leave), "{printed}");
    }
    field.run(&format!("{leave} --yes"));
    field.run("echo again | ordain broadcast --acknowledge committed");
}
