//! Signers, members and configs for tests.

use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use client::crypto::{KeyType, OrgKind, OrgSpec, make};
use client::genesis::{BatchSpec, ConsensusKind, Member, MemberNode, assemble};
use client::msp_folder;
use configtx::Bundle;
use identity::Certificate;
use protos::ChannelId;
use sdk::envelope::EnvelopeSigner;

/// Returns a signer for an `Org1MSP` user on the channel `test`.
pub(crate) fn signer() -> EnvelopeSigner {
    let folder = tempfile::tempdir().unwrap();
    let org = OrgSpec::new(OrgKind::Peer, "org1.test", KeyType::Ed25519).with_users(1);
    let made = make(folder.path(), &[org], SystemTime::now()).unwrap();
    let identity = msp_folder::signing_identity(&made[0].user_msp("User1@org1.test"), "Org1MSP").unwrap();
    EnvelopeSigner::new(Arc::new(identity), ChannelId::parse("test").unwrap())
}

pub(crate) const RAFT: ConsensusKind = ConsensusKind::Etcdraft;
pub(crate) const BFT: ConsensusKind = ConsensusKind::Bft;

/// The members A and B, each with the nodes 0 to 4.
pub(crate) static MEMBERS: LazyLock<[Member; 2]> = LazyLock::new(|| ["a", "b"].map(generate));

pub(crate) fn generate(name: &str) -> Member {
    let root = tempfile::tempdir().unwrap();
    let mut spec = OrgSpec::new(OrgKind::Orderer, &format!("{name}.test"), KeyType::P256);
    for node in 0..5 {
        spec = spec.with_node(&format!("o{node}"), &[name]);
    }
    let paths = make(root.path(), &[spec], SystemTime::now()).unwrap().remove(0);
    let read = |path: PathBuf| Certificate::from_pem(&std::fs::read(path).unwrap()).unwrap();
    let nodes = (0..5).map(|node| {
        let common_name = format!("o{node}.{name}.test");
        MemberNode::new(
            format!("{name}:{}", 10 + node).parse().unwrap(),
            &read(paths.node_tls(&common_name).join("server.crt")),
            &read(paths.enrolment_certificate(&common_name)),
        )
    });
    let [ca, tls_ca] = ["cacerts", "tlscacerts"].map(|folder| {
        let mut files = std::fs::read_dir(paths.msp().join(folder)).unwrap();
        vec![read(files.next().unwrap().unwrap().path()).to_pem()]
    });
    Member::new(name.to_uppercase(), ca, tls_ca, nodes.collect())
}

/// Returns the file of A. The word `11` is node 1, and `11@20` is that node at port 20.
pub(crate) fn file(nodes: &str) -> Member {
    let node = |word: &str| {
        let (own, port) = word.split_once('@').unwrap_or((word, word));
        let mut node = MEMBERS[0].nodes[own.parse::<usize>().unwrap() - 10].clone();
        node.address = format!("a:{port}").parse().unwrap();
        node
    };
    let mut member = MEMBERS[0].clone();
    member.nodes = nodes.split_whitespace().map(node).collect();
    member
}

/// Returns the first config of a channel.
pub(crate) fn genesis(kind: ConsensusKind, members: &[Member]) -> Bundle {
    let block = assemble(
        &ChannelId::parse("trade").unwrap(),
        kind,
        BatchSpec::default(),
        members,
    );
    Bundle::from_block(&block.unwrap()).unwrap()
}
