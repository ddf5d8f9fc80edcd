//! The volumes in `tests/vectors/fabric`. With `ORDAIN_RECORD=tests/vectors/fabric`, the case `new_volumes` replaces
//! them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use client::genesis::ConsensusKind;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::member::NodeAddresses;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::variables;

use crate::nodes::{
    Fabric, channel, extend_known_chain, fabric_chain, files_below, hand_back, order_block, take_over,
    truncate,
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Volumes {
    /// Three consenters and a follower, which were killed under load.
    Raft,
    /// Four consenters, which were killed after a view change.
    Bft,
    /// One node with the Raft channel `fixture` and the BFT channel `second`.
    Sole,
}

impl Volumes {
    fn archive(self, folder: &Path) -> PathBuf {
        folder.join(match self {
            Self::Raft => "raft-2.5.tar.gz",
            Self::Bft => "bft-3.tar.gz",
            Self::Sole => "sole-3.tar.gz",
        })
    }

    fn fabric(self) -> Fabric {
        if self == Self::Raft {
            Fabric::V2
        } else {
            Fabric::V3
        }
    }

    fn spec(self) -> ClusterSpec {
        let (mut spec, subnet) = match self {
            Self::Raft => (ClusterSpec::with_members(3).with_spares(1), 25),
            Self::Bft => (ClusterSpec::bft(4), 30),
            Self::Sole => return self.fabric().spec(ClusterSpec::with_members(1)),
        };
        spec.addresses = (1..=4)
            .map(|node| fixed_addresses(&format!("127.0.{subnet}.{node}")))
            .collect();
        self.fabric().spec(spec)
    }

    fn unpack(self, folder: &Path) -> Cluster {
        Cluster::unpack(&self.archive(folder), self.spec())
    }

    async fn record(self, folder: &Path) {
        let mut cluster = Cluster::new(&self.spec());
        let (all, members) = (cluster.all(), members(&cluster));
        self.fabric().start(&mut cluster, &all);
        cluster.join(&all).await;
        for _ in 0..5 {
            order_block(&cluster, &members, cluster.channel()).await;
        }
        let mut load = None;
        match self {
            Self::Raft => {
                cluster.until_height(3, 2).await;
                let load = load.insert(Load::start(&cluster, &members, &oracle(), LoadSpec::default()));
                load.wait_for_progress(40).await;
            }
            Self::Bft => {
                cluster.members[0].node.kill();
                order_block(&cluster, &all[1..], cluster.channel()).await;
                cluster.launch(&[0]);
                order_block(&cluster, &all, cluster.channel()).await;
            }
            Self::Sole => {
                cluster
                    .join_with(0, &cluster.first_block_with(ConsensusKind::Bft, "second", &[0]))
                    .await;
                order_block(&cluster, &all, &channel("second")).await;
            }
        }
        for member in &mut cluster.members {
            member.node.kill();
        }
        if let Some(load) = load {
            load.stop().await;
        }
        pack(&cluster, &self.archive(folder));
    }
}

/// The channel configs contain these addresses, so only one case at a time can start the nodes of a cluster.
fn fixed_addresses(host: &str) -> NodeAddresses {
    let [client, cluster, admin, operations] =
        [31_050, 31_051, 31_052, 31_053].map(|port| format!("{host}:{port}").parse().expect("an address"));
    NodeAddresses {
        listen: host.to_owned(),
        cluster,
        client,
        admin,
        operations,
        wrapper: Vec::new(),
    }
}

/// Shortens the preallocated zeros of each log file from 64 MB to 4 KiB, and omits the CAs' keys and the settings.
fn pack(cluster: &Cluster, archive: &Path) {
    fs::write(cluster.folder().join("fixture.block"), cluster.genesis_bytes()).expect("a file");
    for file in cluster
        .members
        .iter()
        .flat_map(|member| files_below(&member.wal_folder()))
    {
        let is_used = |page: &[u8]| page != &[0; 4096][..page.len()];
        truncate(&file, |bytes| {
            4096 * (bytes.chunks(4096).rposition(is_used).unwrap_or(0) + 2)
        });
    }
    let omitted = ["*/ca", "*/tlsca", "o?second.*", "orderer.yaml"].map(|name| format!("--exclude={name}"));
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"])
        .args(omitted);
    tar.arg("-czf")
        .arg(archive)
        .arg("-C")
        .arg(cluster.folder())
        .arg(".");
    assert!(tar.status().expect("tar starts").success());
}

fn members(cluster: &Cluster) -> Vec<usize> {
    (0..cluster.spec().members).collect()
}

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors/fabric")
}

/// Unpacks a stopped Fabric node with the Raft channel `fixture` and the BFT channel `second`.
pub(crate) fn sole_node() -> Cluster {
    Volumes::Sole.unpack(&vectors())
}

/// Unpacks four stopped BFT nodes with free ports, at which they cannot reach each other.
pub(crate) fn unreachable_bft_nodes() -> Cluster {
    Cluster::unpack(
        &Volumes::Bft.archive(&vectors()),
        Fabric::V3.spec(ClusterSpec::bft(4)),
    )
}

async fn assert_round_trips(mut cluster: Cluster) {
    let (all, members, channel) = (cluster.all(), members(&cluster), cluster.channel().clone());
    let chains = members.iter().map(|node| fabric_chain(&cluster, *node, &channel));
    let mut known = chains.max_by_key(Vec::len).expect("a member");
    // Each bare quorum needs all its votes, and together they include every member.
    for absent in [0, members.len() - 1] {
        let quorum: Vec<_> = members.iter().copied().filter(|node| *node != absent).collect();
        for node in all.iter().filter(|node| **node != absent) {
            take_over(&mut cluster, *node).await.expect("a takeover");
        }
        order_block(&cluster, &quorum, &channel).await;
        take_over(&mut cluster, absent).await.expect("a takeover");
        cluster.orders(&members, &oracle()).await;
        cluster.equal_heights(&all, &channel).await;
        extend_known_chain(&cluster, &members, &channel, &mut known).await;
        cluster.stop(&all);
        for node in &all {
            hand_back(&mut cluster, *node).await.expect("a hand-back");
            assert!(fabric_chain(&cluster, *node, &channel).starts_with(&known));
        }
    }
    cluster.assert_no_panic();
}

pub(crate) async fn raft_nodes_of_fabric_2_vote_after_round_trips() {
    assert_round_trips(Volumes::Raft.unpack(&vectors())).await;
}

pub(crate) async fn bft_nodes_of_fabric_3_vote_after_round_trips() {
    assert_round_trips(Volumes::Bft.unpack(&vectors())).await;
}

pub(crate) async fn new_volumes_vote_after_round_trips() {
    let temporary = tempfile::tempdir().expect("a temporary folder");
    let folder = variables::path("ORDAIN_RECORD").unwrap_or_else(|| temporary.path().to_owned());
    for volumes in [Volumes::Sole, Volumes::Raft, Volumes::Bft] {
        volumes.record(&folder).await;
    }
    assert_round_trips(Volumes::Raft.unpack(&folder)).await;
    assert_round_trips(Volumes::Bft.unpack(&folder)).await;
    let mut sole = Volumes::Sole.unpack(&folder);
    take_over(&mut sole, 0).await.expect("a takeover");
    order_in_both_channels(&sole).await;
    sole.stop(&[0]);
    hand_back(&mut sole, 0).await.expect("a hand-back");
    Fabric::V3.start(&mut sole, &[0]);
    order_in_both_channels(&sole).await;
}

pub(crate) async fn order_in_both_channels(sole: &Cluster) {
    for name in ["fixture", "second"] {
        order_block(sole, &[0], &channel(name)).await;
    }
}
