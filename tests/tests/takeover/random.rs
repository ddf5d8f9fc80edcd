//! Random round trips with Fabric's orderer. `ORDAIN_SEED` selects the steps, and `ORDAIN_STEPS` their number.

use std::collections::BTreeSet;
use std::time::Duration;

use client::genesis::ConsensusKind;
use protos::ChannelId;
use protos::block::Hash;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;
use tests::fixture::variables;

use crate::nodes::{
    FENCE, Fabric, channel, edit_settings, extend_known_chain, hand_back, order_block, take_over,
};

/// The refusals that a stop under load may cause. The previous program must resolve them.
const TRANSIENT: [&str; 3] = [
    "during a view change",
    "has not stored yet",
    "are not ordered yet",
];

/// What `docs/operating/migrate.md` recommends for BFT. Fabric drops its votes for a member until it has redialed it.
const BACKOFF: &str = "General:\n  Backoff: {BaseDelay: 100ms, MaxDelay: 200ms}\n";

struct Channel {
    name: ChannelId,
    members: Vec<usize>,
    /// The blocks that some node has delivered.
    chain: Vec<Hash>,
}

struct Run {
    cluster: Cluster,
    fabric: Fabric,
    random: StdRng,
    /// The nodes that run Ordain.
    taken_over: BTreeSet<usize>,
    /// Only the first channel has load and membership changes.
    channels: Vec<Channel>,
}

impl Run {
    async fn start(fabric: Fabric, spec: ClusterSpec, seed: u64) -> Self {
        let mut spec = fabric.spec(spec);
        spec.options.snapshot_interval_size = 32 << 10;
        let mut run = Self {
            cluster: Cluster::new(&spec),
            fabric,
            random: StdRng::seed_from_u64(seed),
            taken_over: BTreeSet::new(),
            channels: Vec::new(),
        };
        let all = run.cluster.all();
        for node in all.iter().filter(|_| run.is_bft()) {
            edit_settings(&run.cluster, *node, "General:\n", BACKOFF);
        }
        fabric.start(&mut run.cluster, &all);
        run.create("fixture", spec.consensus, &all).await;
        run.create("idle", spec.consensus, &all).await;
        run.create("sole", ConsensusKind::Etcdraft, &[0]).await;
        run
    }

    /// The other nodes join as followers.
    async fn create(&mut self, name: &str, consensus: ConsensusKind, members: &[usize]) {
        let genesis = self.cluster.first_block_with(consensus, name, members);
        for node in self.cluster.all() {
            self.cluster.join_with(node, &genesis).await;
        }
        order_block(&self.cluster, members, &channel(name)).await;
        self.channels.push(Channel {
            name: channel(name),
            members: members.to_vec(),
            chain: Vec::new(),
        });
    }

    fn is_bft(&self) -> bool {
        self.cluster.spec().consensus == ConsensusKind::Bft
    }

    fn log(&self, step: &str) {
        let consensus = self.cluster.spec().consensus;
        eprintln!(
            "{consensus:?} with {:?}, Ordain on {:?}: {step}",
            self.fabric, self.taken_over
        );
    }

    async fn step(&mut self) {
        let (node, all) = (
            self.random.random_range(0..self.cluster.members.len()),
            self.cluster.all(),
        );
        match self.random.random_range(0..9) {
            0 => self.switch_and_vote(&all).await,
            1 => {
                let leader = self.cluster.leader().await;
                self.log(&format!("replace the leader {leader}"));
                self.order_without(leader).await;
            }
            2 => self.switch_while_removed(node).await,
            3 => {
                self.log("create a channel");
                let name = format!("late{}", self.channels.len());
                self.create(&name, self.cluster.spec().consensus, &all).await;
            }
            4 => self.hand_back_while_lagging(node).await,
            _ => self.switch_and_vote(&[node]).await,
        }
    }

    /// Orders a block in each channel on all its running members, and compares their chains.
    async fn settle(&mut self) {
        for Channel { name, members, chain } in &mut self.channels {
            let is_running = |node: &usize| self.cluster.members[*node].node.is_running();
            let running: Vec<_> = members.iter().copied().filter(is_running).collect();
            if !running.is_empty() {
                order_block(&self.cluster, &running, name).await;
                extend_known_chain(&self.cluster, &running, name, chain).await;
            }
        }
    }

    /// The remaining members are a bare quorum, so each of them must vote.
    async fn order_without(&mut self, node: usize) {
        self.cluster.members[node].node.kill();
        self.settle().await;
        self.restart(node).await;
        self.settle().await;
        assert!(self.cluster.members.iter().all(|member| member.node.is_running()));
    }

    async fn restart(&mut self, node: usize) {
        if self.taken_over.contains(&node) {
            take_over(&mut self.cluster, node)
                .await
                .expect("Ordain starts on its own volume");
        } else {
            self.fabric.start(&mut self.cluster, &[node]);
        }
    }

    async fn switch_and_vote(&mut self, nodes: &[usize]) {
        let is_loaded = self.random.random_bool(0.7);
        self.switch_with_retry(nodes, is_loaded).await;
        let others: Vec<_> = self
            .cluster
            .all()
            .into_iter()
            .filter(|node| nodes != [*node])
            .collect();
        let first = self.random.random_range(0..others.len());
        for offset in 0..nodes.len().min(2) {
            self.order_without(others[(first + offset) % others.len()]).await;
        }
    }

    async fn switch_with_retry(&mut self, nodes: &[usize], is_loaded: bool) {
        let refused = self.switch(nodes, is_loaded).await;
        if !refused.is_empty() {
            assert_eq!(self.switch(&refused, false).await, [0; 0], "refused again");
        }
    }

    /// Stops `nodes` together, and starts the other program on each. Returns the nodes that were refused.
    async fn switch(&mut self, nodes: &[usize], is_loaded: bool) -> Vec<usize> {
        let (is_killed, is_prepared) = (self.random.random_bool(0.5), self.random.random_bool(0.5));
        self.log(&format!(
            "switch {nodes:?}, loaded: {is_loaded}, killed: {is_killed}, prepared: {is_prepared}"
        ));
        let spec = LoadSpec {
            send_interval: Duration::from_millis(25),
            ..LoadSpec::default()
        };
        let load = Load::start(
            &self.cluster,
            &if is_loaded { self.cluster.all() } else { Vec::new() },
            &oracle(),
            spec,
        );
        load.wait_for_progress(if is_loaded { 60 } else { 0 }).await;
        for node in nodes.iter().filter(|_| is_prepared) {
            ended_with(0, &self.cluster.ledger_tool(*node, &["take-over", "--prepare"]));
        }
        let refused = self.stop_and_convert(nodes, is_killed).await;
        load.stop().await;
        self.settle().await;
        refused
    }

    /// Orders no block. Returns the nodes that were refused.
    async fn stop_and_convert(&mut self, nodes: &[usize], is_killed: bool) -> Vec<usize> {
        if is_killed {
            for node in nodes {
                self.cluster.members[*node].node.kill();
            }
        } else {
            self.cluster.stop(nodes);
        }
        let mut refused = Vec::new();
        for node in nodes {
            if let Err(error) = self.convert(*node).await {
                self.log(&format!("node {node} was refused: {error}"));
                assert!(TRANSIENT.iter().any(|text| error.contains(text)), "{error}");
                self.restart(*node).await;
                refused.push(*node);
            }
        }
        refused
    }

    async fn convert(&mut self, node: usize) -> Result<(), String> {
        if !self.taken_over.contains(&node) {
            take_over(&mut self.cluster, node).await?;
            self.taken_over.insert(node);
            return Ok(());
        }
        self.assert_fabric_is_fenced(node);
        hand_back(&mut self.cluster, node).await?;
        self.taken_over.remove(&node);
        self.restart(node).await;
        Ok(())
    }

    fn assert_fabric_is_fenced(&mut self, node: usize) {
        let process = &mut self.cluster.members[node].node;
        let before = process.stderr().len();
        process.set_program(self.fabric.program());
        process.launch();
        assert_eq!(process.wait_for_end(TIMEOUT).code(), Some(2));
        assert!(process.stderr()[before..].contains(FENCE));
    }

    /// A Fabric member is down while the others run Ordain, and catches up from the files that their hand-backs write.
    async fn hand_back_while_lagging(&mut self, lagging: usize) {
        let mut others = self.cluster.all();
        let mut misplaced = others.clone();
        misplaced.retain(|node| self.taken_over.contains(node) == (*node == lagging));
        self.switch_with_retry(&misplaced, false).await;
        others.retain(|node| *node != lagging);
        others.shuffle(&mut self.random);
        // The members that remain must be a quorum without the lagging one.
        let removed = (others.len() > if self.is_bft() { 3 } else { 2 }).then(|| others.remove(0));
        // Fabric stores a snapshot's block only if it lacks no other, and reads it again only if no block follows.
        let blocks = [0, 0, 1, 30][self.random.random_range(0..4)] + usize::from(removed.is_none());
        self.log(&format!(
            "{lagging} misses the removal of {removed:?} and {blocks} blocks"
        ));
        self.cluster.members[lagging].node.kill();
        if let Some(removed) = removed {
            self.remove_under_ordain(others[0], removed).await;
        }
        let name = self.cluster.channel().clone();
        for _ in 0..blocks {
            order_block(&self.cluster, &others, &name).await;
        }
        self.cluster.equal_heights(&others, &name).await;
        let is_killed = self.random.random_bool(0.5);
        self.stop_and_convert(&others, is_killed).await;

        self.restart(lagging).await;
        let members = self.channels[0].members.clone();
        if self.is_bft() {
            // A Fabric member notices its lag only when the others order a block.
            order_block(&self.cluster, &members, &name).await;
        }
        self.cluster.equal_heights(&members, &name).await;
        self.cluster.members[lagging].node.kill();
        self.restart(lagging).await;
        if self.is_bft() {
            // As the manual says, no other member stops before a restarted Fabric member stores blocks again.
            self.settle().await;
        }
        self.order_without(others[0]).await;
        if let Some(removed) = removed {
            self.cluster.until_follower(removed).await;
            self.change_members(others[0], removed, true).await;
            self.cluster.until_consenter(removed).await;
        }
    }

    /// Orders no other block.
    async fn remove_under_ordain(&mut self, through: usize, node: usize) {
        let (cluster, before) = (&self.cluster, self.cluster.config_block(through).await.header);
        if self.is_bft() {
            cluster.remove_consenter(through, node);
        } else {
            cluster.remove(through, node).await;
        }
        let is_ordered = async || (cluster.config_block(through).await.header != before).then_some(());
        cluster.wait_for_some("the removal", is_ordered).await;
        cluster.until_follower(node).await;
        self.channels[0].members.retain(|member| *member != node);
    }

    async fn switch_while_removed(&mut self, node: usize) {
        self.log(&format!("remove {node}, and add it again"));
        let through = (node + 1) % self.cluster.members.len();
        self.change_members(through, node, false).await;
        assert_eq!(self.switch(&[node], false).await, [0; 0]);
        self.cluster.until_follower(node).await;
        self.change_members(through, node, true).await;
        self.cluster.until_consenter(node).await;
        self.switch_and_vote(&[node]).await;
    }

    async fn change_members(&mut self, through: usize, node: usize, is_member: bool) {
        let (cluster, before) = (&self.cluster, self.cluster.config_block(through).await.header);
        // Fabric acknowledges an update before it is ordered, and a leader may drop its own removal.
        while cluster.config_block(through).await.header == before {
            match (cluster.spec().consensus, is_member) {
                (ConsensusKind::Bft, true) => cluster.add_consenter(through, node),
                (ConsensusKind::Bft, false) => cluster.remove_consenter(through, node),
                (_, true) => cluster.add(through, node).await,
                (_, false) => cluster.remove(through, node).await,
            }
            order_block(cluster, &[through], cluster.channel()).await;
        }
        self.channels[0].members = cluster
            .all()
            .into_iter()
            .filter(|one| is_member || *one != node)
            .collect();
        if self.is_bft() && !is_member {
            // Fabric closes its connection to a removed BFT member, although its other channels still use it.
            order_block(&self.cluster, &self.channels[0].members, self.cluster.channel()).await;
            for other in self.cluster.all() {
                if !self.taken_over.contains(&other) {
                    self.cluster.members[other].node.kill();
                    self.restart(other).await;
                }
            }
        }
        self.settle().await;
    }
}

/// Odd seeds have one more member than `members_min`, so that a member can be removed while another one is down.
async fn round_trips(fabric: Fabric, spec: fn(usize) -> ClusterSpec, members_min: usize) {
    let seed = variables::number("ORDAIN_SEED", 1);
    let members = members_min + usize::from(seed % 2 == 1);
    let mut run = Run::start(fabric, spec(members), seed).await;
    for _ in 0..variables::number("ORDAIN_STEPS", 10) {
        run.step().await;
    }
    let lagging = run.random.random_range(0..members);
    run.hand_back_while_lagging(lagging).await;
    for node in run.taken_over.clone() {
        run.switch_and_vote(&[node]).await;
    }
    for channel in &run.channels {
        run.cluster.equal_heights(&run.cluster.all(), &channel.name).await;
    }
    run.cluster.assert_no_panic();
}

pub(crate) async fn raft_with_fabric_2() {
    round_trips(Fabric::V2, ClusterSpec::with_members, 3).await;
}

pub(crate) async fn raft_with_fabric_3() {
    round_trips(Fabric::V3, ClusterSpec::with_members, 3).await;
}

pub(crate) async fn bft_with_fabric_3() {
    round_trips(Fabric::V3, ClusterSpec::bft, 4).await;
}
