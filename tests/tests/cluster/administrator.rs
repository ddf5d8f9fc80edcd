//! Four organisations with separate keys, one of which submits generated updates of its own groups.

use std::path::PathBuf;
use std::process::{Command, Output};

use bytes::Bytes;
use configtx::Bundle;
use configtx::validator::propose_config_update;
use consensus::requirements::HISTORY_BYTES;
use identity::SigningIdentity;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{Block, Status};
use sdk::broadcast::BroadcastError;
use sdk::tls::ClientTls;
use sdk::{Address, Client, Receipt, Target};
use tempfile::TempDir;
use tests::fixture::clients::commit;
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::command::{assert_has, ended_with};
use tests::fixture::process::Node;
use tests::fixture::wait;
use tests::fixture::{binaries, ports};

#[allow(dead_code, reason = "shared with the tests of the orderer")]
#[path = "../../../orderer/tests/administrator/generator/mod.rs"]
mod generator;

use generator::{Administrator, Operator, Organisation, signed_update};

/// The nodes of organisations 1 to 4. The channel has a quorum without the faulty node and one other node.
const NODES: [usize; 4] = [2, 1, 2, 1];
const FAULTY: usize = 2;
const CORRECT: [usize; 3] = [1, 3, 4];
const LAGGING: usize = 4;
/// Keeps the faulty organisation's groups near their share of the config.
const CONFIG_BYTES_MAX: usize = 400 << 10;
const ATTEMPTS_MAX: usize = 20;
const ACCEPTED_MIN: u64 = 4;

/// Whether the faulty organisation's administrator can still submit updates of both its groups.
fn can_update(config: &Bundle, admin: &SigningIdentity) -> bool {
    let Ok(identity) = config.identify(admin.serialized()).map(Into::into) else {
        return false;
    };
    let is_satisfied = |path| {
        let policy = config.policy(path);
        policy.is_some_and(|policy| policy.evaluate_request(Some(&identity)).is_ok())
    };
    [
        "/Channel/Writers",
        "/Channel/Orderer/Org2MSP/Admins",
        "/Channel/Application/Org2MSP/Admins",
    ]
    .into_iter()
    .all(is_satisfied)
}

struct Consortium {
    /// Each node with the number of its organisation.
    nodes: Vec<(usize, Node)>,
    addresses: Vec<Address>,
    folder: TempDir,
}

impl Consortium {
    /// Founds `mychannel`, and the channel `second` without the faulty organisation.
    fn found(consensus: &str) -> Self {
        let mut consortium = Self {
            nodes: Vec::new(),
            addresses: Vec::new(),
            folder: TempDir::new().expect("a folder"),
        };
        for (org, nodes) in (1..).zip(NODES) {
            consortium.start_member(org, nodes);
        }
        let members = [1, 2, 3, 4]
            .map(|org| format!("../org{org}/Org{org}MSP.json"))
            .join(" ");
        let founding = format!("{members} --consensus {consensus}");
        consortium.ordain(
            1,
            &format!("network assemble {founding} --output ../mychannel.block"),
        );
        for org in 1..=4 {
            consortium.ordain(org, &format!("network join ../mychannel.block {founding}"));
        }
        consortium.ordain(1, "channel create second --plan ../second.plan --without Org2MSP");
        for org in [3, 4] {
            consortium.ordain(org, "config sign ../second.plan");
        }
        for org in CORRECT {
            consortium.ordain(org, "config submit ../second.plan --yes");
        }
        consortium
    }

    fn start_member(&mut self, org: usize, nodes: usize) {
        let addresses: Vec<_> = (0..nodes)
            .map(|_| format!("127.0.0.1:{}", ports::free()))
            .collect();
        std::fs::create_dir(self.directory(org)).expect("a folder");
        let listed = addresses.join(",");
        self.ordain(
            org,
            &format!("network init-member . --org Org{org}MSP:org{org}.test --nodes {listed}"),
        );
        for (number, address) in (1..).zip(addresses) {
            let folder = self.directory(org).join(format!("orderer{number}"));
            // Some paths in the generated settings are relative to the working directory.
            let mut node = Node::new(&folder)
                .within(&["env", "-C", &folder.to_string_lossy()])
                .with_variable("ORDERER_FILELEDGER_SEGMENTSIZE", "4 KB")
                .with_variable("ORDERER_GENERAL_BROADCAST_CUTWHENIDLE", "true");
            node.start();
            self.nodes.push((org, node));
            self.addresses.push(address.parse().expect("an address"));
        }
    }

    fn directory(&self, org: usize) -> PathBuf {
        self.folder.path().join(format!("org{org}"))
    }

    fn run(&self, org: usize, arguments: &str) -> Output {
        let mut command = Command::new(binaries::ordain());
        command
            .args(arguments.split(' '))
            .current_dir(self.directory(org));
        command.output().expect("ordain should run")
    }

    /// Runs a command of one organisation, which must succeed, and returns its output.
    #[track_caller]
    fn ordain(&self, org: usize, arguments: &str) -> String {
        ended_with(0, &self.run(org, arguments))
    }

    fn nodes_of(&mut self, orgs: &[usize]) -> impl Iterator<Item = &mut Node> {
        let nodes = self.nodes.iter_mut().filter(|(org, _)| orgs.contains(org));
        nodes.map(|(_, node)| node)
    }

    async fn commit(&self, org: usize, connection_file: &str, bytes: usize) -> Receipt {
        let client = Client::open(self.directory(org).join(connection_file)).expect("a client");
        client.submit(vec![7; bytes]).await.expect("a receipt")
    }

    async fn assert_both_channels_order(&self) -> Receipt {
        self.commit(3, "connection-second.json", 10).await;
        self.commit(3, "connection.json", 10).await
    }

    /// Commits one update for each operator, until the administrator has locked itself out. The first ones must not do that.
    async fn submit_faulty_updates(&self) {
        let seed = std::env::var("ORDAIN_SEED").map_or(1, |seed| seed.parse().expect("a seed"));
        let tree = self.directory(FAULTY).join("crypto");
        let faulty = Organisation::read(&tree, "Org2MSP", "org2.test", NODES[FAULTY - 1]);
        let mut administrator = Administrator::new(&faulty, "Org3MSP", CONFIG_BYTES_MAX, seed);
        let genesis = std::fs::read(self.folder.path().join("mychannel.block")).expect("the genesis block");
        let mut current =
            Bundle::from_block(&Block::decode(&genesis[..]).expect("a block")).expect("a config");
        for operator in Operator::MAIN {
            for _ in 0..ATTEMPTS_MAX {
                let Some(mutation) = administrator.mutate(current.config(), operator) else {
                    continue;
                };
                let update = signed_update(&current, &mutation.config, &[&faulty.admin]).expect("an update");
                let data = Opened::open(update.clone()).expect("an envelope").data;
                if let Ok(next) = propose_config_update(&current, data)
                    && self.lists_only_own_nodes(&next.bundle)
                    && (next.bundle.sequence().0 >= ACCEPTED_MIN || can_update(&next.bundle, &faulty.admin))
                    && self.is_committed(update).await
                {
                    eprintln!("seed {seed}: {}", mutation.description);
                    current = next.bundle;
                    break;
                }
            }
        }
        let accepted = current.sequence().0;
        assert!(accepted >= ACCEPTED_MIN, "only {accepted} updates were accepted");
    }

    /// Nodes and clients connect to the endpoints, so these must not lead anywhere outside the test.
    fn lists_only_own_nodes(&self, config: &Bundle) -> bool {
        let listed = config
            .orderer()
            .organizations
            .values()
            .flat_map(|org| &org.endpoints);
        let mut addresses = listed.filter_map(|text| text.parse::<Address>().ok());
        addresses.all(|address| self.addresses.contains(&address))
    }

    /// Submits an update to a correct node. Returns false if intake rejects it.
    async fn is_committed(&self, update: Bytes) -> bool {
        let ca = std::fs::read(self.directory(1).join("orderer1/tls/ca.crt")).expect("a CA");
        let target = Target {
            address: self.addresses[0].clone(),
            tls: Some(ClientTls::new(&ca, None).expect("TLS settings")),
        };
        let connection = target.connect().await.expect("a connection");
        match commit(&connection, [update]).await {
            Ok(_) => true,
            Err(BroadcastError::Refused { status, .. }) if status != Status::ServiceUnavailable as i32 => {
                false
            }
            Err(error) => panic!("cannot submit the update: {error}"),
        }
    }

    /// Repeats a command until its standard output satisfies `is_done`.
    async fn until(&self, org: usize, arguments: &str, is_done: impl Fn(&str) -> bool) {
        let attempt = async || match self.run(org, arguments) {
            output if is_done(&String::from_utf8_lossy(&output.stdout)) => Ok(()),
            output => Err(format!("organisation {org}: {arguments}: {output:?}")),
        };
        wait::retry(TIMEOUT, attempt).await;
    }

    /// Waits until the organisation's first node has a block.
    async fn until_stored(&self, org: usize, block: u64) {
        let has_block = |info: &str| {
            let info: serde_json::Value = serde_json::from_str(info).unwrap_or_default();
            info["height"].as_u64() > Some(block)
        };
        self.until(org, "channel info mychannel --json", has_block).await;
    }

    fn assert_proves(&self, receipt: Receipt) {
        let Receipt { block, index, .. } = receipt;
        self.ordain(
            LAGGING,
            &format!("proof --block {block} --index {index} -o {block}.proof"),
        );
        let proven = self.ordain(
            LAGGING,
            &format!("verify {block}.proof --genesis ../mychannel.block"),
        );
        assert_has(&proven, "Org3MSP");
    }
}

async fn survives_and_removes_faulty_administrator(consensus: &str) {
    let mut consortium = Consortium::found(consensus);
    consortium.assert_both_channels_order().await;
    consortium.nodes_of(&[LAGGING]).for_each(Node::kill);
    consortium.assert_both_channels_order().await;

    consortium.submit_faulty_updates().await;
    let early = consortium.assert_both_channels_order().await;
    if consensus == "bft" {
        for _ in 0..6 {
            consortium
                .commit(1, "connection.json", HISTORY_BYTES / 6 + 1)
                .await;
        }
    }

    // Every connection is made again under the faulty config.
    consortium.nodes_of(&[1, FAULTY, 3]).for_each(Node::kill);
    consortium.nodes_of(&CORRECT).for_each(Node::start);
    let late = consortium.assert_both_channels_order().await;
    for org in CORRECT {
        consortium.until_stored(org, late.block).await;
    }
    let is_pruned = |output: &str| output.contains("are pruned");
    consortium
        .until(1, "channel prune mychannel --older-than 0s", is_pruned)
        .await;
    consortium.assert_proves(late);

    consortium.ordain(1, "config remove-member Org2MSP --output ../removal.plan");
    for org in [3, 4] {
        consortium.ordain(org, "config sign ../removal.plan");
    }
    consortium.ordain(1, "config submit ../removal.plan --yes");
    let last = consortium.assert_both_channels_order().await;
    consortium.until_stored(LAGGING, last.block).await;
    assert!(!consortium.ordain(LAGGING, "config fetch").contains("Org2MSP"));
    consortium.assert_proves(early);
    consortium.ordain(LAGGING, "backup -o verified.blocks");
    for (_, node) in &consortium.nodes {
        assert!(!node.stderr().contains("panicked"), "{}", node.stderr());
    }
}

pub(crate) async fn raft_survives_and_removes_faulty_administrator() {
    survives_and_removes_faulty_administrator("etcdraft").await;
}

pub(crate) async fn bft_survives_and_removes_faulty_administrator() {
    survives_and_removes_faulty_administrator("bft").await;
}
