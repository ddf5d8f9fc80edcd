//! The acknowledged envelopes of a node that leaves the consenters, or whose channel is removed (ADR 023).

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::config_edit::settings::set_maintenance;
use client::genesis::ConsensusKind;
use protos::envelope::Opened;
use protos::wire::common::HeaderType;
use sdk::broadcast::Acknowledge;
use sdk::envelope::Nonce;
use tests::fixture::candidate::Program;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;
use tests::fixture::metrics::Scraper;
use tests::oracle::Oracle;

const STRANDED: u64 = 5;
const LOST: &str = r#"ordain_submissions_dropped_count{channel="fixture"}"#;

/// A working cluster, and the node that will leave it.
struct Leaving {
    cluster: Cluster,
    oracle: Arc<Oracle>,
    node: usize,
    others: Vec<usize>,
    metrics: Scraper,
}

#[derive(Clone, Copy)]
enum Who {
    Leader,
    Follower,
}

/// A leader without a quorum accepts envelopes for one election timeout, which is 3 s here.
fn raft() -> ClusterSpec {
    let mut spec = ClusterSpec::with_members(3);
    spec.options.election_tick = 30;
    spec
}

impl Leaving {
    async fn start(spec: &ClusterSpec, who: Who) -> Self {
        let mut cluster = Cluster::new(spec);
        let all = cluster.all();
        let scraper = |node: &usize| Scraper::on(&mut cluster.members[*node].node);
        let mut scrapers: Vec<_> = all.iter().map(scraper).collect();
        cluster.launch(&all);
        cluster.join(&all).await;
        let oracle = oracle();
        cluster.orders(&all, &oracle).await;
        let node = match who {
            Who::Leader => cluster.leader().await,
            Who::Follower => (cluster.leader().await + 1) % all.len(),
        };
        Self {
            cluster,
            oracle,
            node,
            others: all.into_iter().filter(|other| *other != node).collect(),
            metrics: scrapers.swap_remove(node),
        }
    }

    /// Kills the other nodes, and returns envelopes that the node has then saved. The oracle does not require them yet.
    async fn strand(&mut self, kind: HeaderType) -> Vec<Bytes> {
        let signer = self.cluster.signer();
        let mut nonces: Vec<Nonce> = (0..STRANDED).map(|_| rand::random()).collect();
        if self.cluster.spec().consensus != ConsensusKind::Bft {
            // An idempotent submission would take one for the other. With three, one of two consenters gets a second.
            (nonces[3], nonces[4]) = (nonces[2], nonces[2]);
        }
        let sign = |(data, nonce)| {
            signer
                .sign(kind, vec![data].into(), nonce, SystemTime::now())
                .bytes
        };
        let envelopes: Vec<_> = std::iter::zip(0_u8.., nonces).map(sign).collect();
        for other in &self.others {
            self.cluster.members[*other].node.kill();
        }
        for envelope in &envelopes {
            self.oracle.sent(envelope);
            self.cluster.strand(self.node, envelope.clone()).await;
        }
        assert_eq!(self.saved().await, STRANDED);
        envelopes
    }

    /// Strands envelopes on the node, and removes it from the consenters while it is down. Another node orders the second one.
    async fn remove_while_down(&mut self) -> Vec<Bytes> {
        let envelopes = self.strand(HeaderType::EndorserTransaction).await;
        self.cluster.members[self.node].node.kill();
        self.continue_without_node(&envelopes).await;
        self.cluster.remove(self.others[0], self.node).await;
        envelopes
    }

    async fn continue_without_node(&mut self, envelopes: &[Bytes]) {
        self.cluster.launch(&self.others);
        self.cluster.orders(&self.others, &self.oracle).await;
        let ordered = self.cluster.submit(self.others[0], envelopes[1].clone()).await;
        assert_eq!(ordered, Ok(()));
        for one in envelopes {
            self.oracle.acknowledged(one);
        }
    }

    async fn saved(&self) -> u64 {
        let info = self.cluster.info(self.node).await.expect("the channel");
        info.saved_envelopes.map_or(0, |saved| saved.count)
    }

    async fn until_saved(&self, count: u64) {
        let poll = async || (self.saved().await == count).then_some(());
        let what = format!("{count} saved envelopes");
        self.cluster.wait_for_some(&what, poll).await;
    }

    /// Removes the channel from a node as osnadmin does.
    async fn remove_channel(&self, node: usize) {
        let removed = self.cluster.admin(node).remove(self.cluster.channel()).await;
        removed.expect("the channel should be removed");
    }

    /// Returns the stranded envelopes in the order of the chain.
    async fn assert_ordered_once(&self, stranded: &[Bytes]) -> Vec<Bytes> {
        self.until_saved(0).await;
        let chain = self.cluster.assert_converged(&self.others, &self.oracle).await;
        assert_eq!(self.metrics.scrape().get(LOST), Some(0.0));
        let blocks = chain.iter().map(|block| block.decode().expect("a block"));
        let entries = blocks.flat_map(|block| block.data.unwrap_or_default().data);
        entries.filter(|entry| stranded.contains(entry)).collect()
    }

    async fn remove_under_load(&self) {
        let spec = LoadSpec {
            acknowledge: Acknowledge::Accepted,
            send_interval: Duration::from_millis(1),
            ..LoadSpec::default()
        };
        let load = Load::start(&self.cluster, &[self.node], &self.oracle, spec);
        load.wait_for_progress(100).await;
        self.cluster.remove(self.others[0], self.node).await;
        self.cluster.until_follower(self.node).await;
        load.stop().await;
    }
}

async fn remove_under_load(spec: &ClusterSpec, who: Who) {
    let leaving = Leaving::start(spec, who).await;
    leaving.remove_under_load().await;
    leaving.assert_ordered_once(&[]).await;
}

pub(crate) async fn raft_follower_removed_under_load_loses_nothing() {
    remove_under_load(&raft(), Who::Follower).await;
}

pub(crate) async fn raft_leader_removed_under_load_loses_nothing() {
    remove_under_load(&raft(), Who::Leader).await;
}

pub(crate) async fn bft_follower_removed_under_load_loses_nothing() {
    remove_under_load(&ClusterSpec::bft(5), Who::Follower).await;
}

pub(crate) async fn bft_leader_removed_under_load_loses_nothing() {
    remove_under_load(&ClusterSpec::bft(5), Who::Leader).await;
}

async fn hand_over_after_maintenance(spec: &ClusterSpec, who: Who) {
    let mut leaving = Leaving::start(spec, who).await;
    let mut envelopes = leaving.remove_while_down().await;
    let (node, through) = (leaving.node, leaving.others[0]);
    let cluster = &mut leaving.cluster;
    cluster
        .change(through, |config| set_maintenance(config, true))
        .await;
    cluster.launch(&[node]);
    cluster.until_follower(node).await;
    leaving.until_saved(STRANDED - 1).await;
    let cluster = &leaving.cluster;
    cluster
        .change(through, |config| set_maintenance(config, false))
        .await;
    let ordered = leaving.assert_ordered_once(&envelopes).await;
    envelopes.swap(0, 1);
    assert!(spec.consensus == ConsensusKind::Bft || ordered == envelopes);
}

pub(crate) async fn raft_node_removed_while_down_hands_over_after_maintenance() {
    hand_over_after_maintenance(&raft(), Who::Leader).await;
}

pub(crate) async fn bft_member_removed_while_down_hands_over_after_maintenance() {
    hand_over_after_maintenance(&ClusterSpec::bft(5), Who::Follower).await;
}

pub(crate) async fn bft_member_hands_over_from_a_copied_log() {
    let mut leaving = Leaving::start(&ClusterSpec::bft(5), Who::Follower).await;
    leaving.remove_while_down().await;
    super::copied::relocate(&leaving.cluster, leaving.node);
    leaving.cluster.launch(&[leaving.node]);
    leaving.assert_ordered_once(&[]).await;
}

pub(crate) async fn removed_node_hands_over_a_config_update() {
    let mut leaving = Leaving::start(&raft(), Who::Leader).await;
    let (node, through) = (leaving.node, leaving.others[0]);
    let cluster = &mut leaving.cluster;
    let update = cluster.batch_update(node).await;
    for other in &leaving.others {
        cluster.members[*other].node.kill();
    }
    cluster.strand(node, update).await;
    cluster.members[node].node.kill();
    cluster.launch(&leaving.others);
    cluster.remove(through, node).await;
    let removal = cluster.config_block(through).await;
    cluster.launch(&[node]);
    leaving.assert_ordered_once(&[]).await;
    assert_ne!(leaving.cluster.config_block(through).await, removal);
}

/// Maintenance mode refuses the config updates that an application organisation sends.
pub(crate) async fn removed_node_keeps_a_config_update_through_maintenance() {
    let mut leaving = Leaving::start(&raft(), Who::Leader).await;
    let (node, through) = (leaving.node, leaving.others[0]);
    let cluster = &mut leaving.cluster;
    let data = Opened::open(cluster.batch_update(node).await)
        .expect("an envelope")
        .data;
    let update = cluster
        .signer()
        .sign(HeaderType::ConfigUpdate, data, rand::random(), SystemTime::now());
    for other in &leaving.others {
        cluster.members[*other].node.kill();
    }
    cluster.strand(node, update.bytes).await;
    cluster.members[node].node.kill();
    cluster.launch(&leaving.others);
    cluster.remove(through, node).await;
    cluster
        .change(through, |config| set_maintenance(config, true))
        .await;
    cluster.launch(&[node]);
    for other in &leaving.others {
        cluster.members[*other]
            .node
            .wait_for("permission denied", TIMEOUT);
    }
    cluster
        .change(through, |config| set_maintenance(config, false))
        .await;
    leaving.assert_ordered_once(&[]).await;
}

/// The batch timeout delays the hand-over beyond the end of the test.
pub(crate) async fn follower_searches_its_blocks_before_it_prunes_them() {
    let mut spec = raft().with_small_segments();
    spec.batch.timeout = Duration::from_hours(1);
    let mut leaving = Leaving::start(&spec, Who::Leader).await;
    leaving.remove_while_down().await;
    let (node, through) = (leaving.node, leaving.others[0]);
    let cluster = &mut leaving.cluster;
    let removal = cluster.highest_other_height(node).await;
    cluster.launch(&[node]);
    cluster.until_follower(node).await;
    cluster.grow(through, 8, &leaving.oracle).await;
    let prune = async || {
        cluster.ordain_at(
            node,
            &[
                "channel",
                "prune",
                "fixture",
                "--older-than",
                "0s",
                "--last-copy",
                "--yes",
            ],
        );
        let retention = cluster.info(node).await?.retention?;
        (retention.first_block >= removal).then_some(())
    };
    cluster.wait_for_some("pruned blocks", prune).await;
    assert_eq!(leaving.saved().await, STRANDED - 1);
    leaving.cluster.add(through, node).await;
    leaving.assert_ordered_once(&[]).await;
}

async fn remove_channel_and_rejoin(spec: &ClusterSpec, who: Who) {
    let mut leaving = Leaving::start(spec, who).await;
    let node = leaving.node;
    let envelopes = leaving.strand(HeaderType::EndorserTransaction).await;
    leaving.remove_channel(node).await;
    leaving.cluster.members[node].node.kill();
    leaving.continue_without_node(&envelopes).await;
    leaving.cluster.launch(&[node]);
    leaving.cluster.join(&[node]).await;
    leaving.assert_ordered_once(&[]).await;
}

pub(crate) async fn raft_node_orders_its_saves_after_a_rejoin() {
    remove_channel_and_rejoin(&raft(), Who::Leader).await;
}

pub(crate) async fn bft_member_orders_its_saves_after_a_rejoin() {
    remove_channel_and_rejoin(&ClusterSpec::bft(4), Who::Follower).await;
}

/// The genesis block lists none of the nodes that continue the chain.
pub(crate) async fn founder_keeps_its_saves_until_it_finds_the_chain() {
    let mut spec = raft().with_spares(2);
    spec.members = 1;
    let mut cluster = Cluster::new(&spec);
    let metrics = Scraper::on(&mut cluster.members[0].node);
    let (node, others, oracle) = (0, vec![1, 2], oracle());
    cluster.launch(&[0, 1, 2]);
    cluster.join(&[node]).await;
    for other in &others {
        cluster.add(node, *other).await;
        cluster.join_with(*other, &cluster.config_block(node).await).await;
        cluster.until_consenter(*other).await;
        cluster.orders(&[*other], &oracle).await;
    }
    cluster.orders(&[node], &oracle).await;
    let mut leaving = Leaving {
        cluster,
        oracle,
        node,
        others,
        metrics,
    };
    let envelopes = leaving.strand(HeaderType::EndorserTransaction).await;
    leaving.remove_channel(node).await;
    leaving.continue_without_node(&envelopes).await;
    leaving.cluster.join(&[node]).await;
    let waits = "envelopes were saved before the channel was removed";
    leaving.cluster.members[node].node.wait_for(waits, TIMEOUT);
    leaving.remove_channel(node).await;
    let newest = leaving.cluster.config_block(1).await;
    leaving.cluster.join_with(node, &newest).await;
    leaving.assert_ordered_once(&[]).await;
}

pub(crate) async fn recreated_channel_gets_no_saves_of_its_predecessor() {
    let mut leaving = Leaving::start(&raft(), Who::Leader).await;
    let node = leaving.node;
    leaving.strand(HeaderType::Message).await;
    let info = leaving.cluster.info(node).await.expect("the channel");
    assert_eq!(
        info.saved_envelopes.map(|saved| saved.unfit_for_bft),
        Some(STRANDED)
    );
    leaving.remove_channel(node).await;
    leaving.cluster.launch(&leaving.others);
    for other in &leaving.others {
        leaving.remove_channel(*other).await;
    }
    let all = leaving.cluster.all();
    leaving.cluster.join(&all).await;
    leaving.cluster.assert_converged(&all, &oracle()).await;
    assert_eq!(leaving.metrics.scrape().get(LOST), Some(5.0));
}

pub(crate) async fn discarded_saves_do_not_return_with_the_channel() {
    let mut leaving = Leaving::start(&raft(), Who::Leader).await;
    let node = leaving.node;
    for envelope in leaving.strand(HeaderType::EndorserTransaction).await {
        leaving.oracle.refused(&envelope, "discarded");
    }
    let cluster = &mut leaving.cluster;
    let remove = [
        "channel",
        "remove",
        "fixture",
        "--yes",
        "--last-copy",
        "--discard-envelopes",
    ];
    ended_with(0, &cluster.ordain_at(node, &remove));
    let logged = "Lost 5 acknowledged envelopes, because the operator has discarded them";
    cluster.members[node].node.wait_for(logged, TIMEOUT);
    cluster.launch(&leaving.others);
    cluster.orders(&leaving.others, &leaving.oracle).await;
    cluster.join(&[node]).await;
    cluster.assert_converged(&cluster.all(), &leaving.oracle).await;
}

/// Only node 0 runs Ordain, and it is removed under load.
async fn hand_over_to_fabric(spec: ClusterSpec) {
    let mut cluster = Cluster::new(&spec.for_fabric());
    let (all, oracle) = (cluster.all(), oracle());
    for member in &mut cluster.members[1..] {
        member
            .node
            .set_program(Program::other().expect("ORDAIN_OTHER").path);
    }
    let metrics = Scraper::on(&mut cluster.members[0].node);
    cluster.launch(&all);
    cluster.join(&all).await;
    cluster.orders(&all, &oracle).await;
    let leaving = Leaving {
        cluster,
        oracle,
        node: 0,
        others: all[1..].to_vec(),
        metrics,
    };
    leaving.remove_under_load().await;
    leaving.until_saved(0).await;
    // Fabric acknowledges an envelope before its block, so no further one is submitted.
    leaving.cluster.agree(&leaving.others, &leaving.oracle).await;
}

pub(crate) async fn raft_node_hands_over_to_fabric() {
    hand_over_to_fabric(raft()).await;
}

pub(crate) async fn bft_member_hands_over_to_fabric() {
    hand_over_to_fabric(ClusterSpec::bft(5)).await;
}
