//! Planned stops of an Ordain BFT leader under load, beside members that run Fabric's orderer (`ORDAIN_OTHER`).
//!
//! A Fabric member that deadlocks stores no further block. That is a race, so each case stops the leader of several channels.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use protos::ChannelId;
use protos::wire::common::Block;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::variables;
use tests::oracle::Oracle;

use super::bft_fabric::start_adapted;

const ALL: [usize; 4] = [0, 1, 2, 3];
const CHANNELS: usize = 5;
/// The minimum for each case, counted per channel. `ORDAIN_HANDOVERS` overrides it.
const HANDOVERS: usize = 20;

/// A cluster whose first nodes run Ordain, and therefore lead first.
struct Group {
    cluster: Cluster,
    ours: &'static [usize],
    channels: Vec<Channel>,
}

struct Channel {
    id: ChannelId,
    genesis: Block,
    oracle: Arc<Oracle>,
}

impl Group {
    async fn start(fabric_members: usize) -> Self {
        Self::start_with(fabric_members, ClusterSpec::bft(ALL.len()).for_fabric()).await
    }

    async fn start_with(fabric_members: usize, mut spec: ClusterSpec) -> Self {
        let (ours, fabric) = ALL.split_at(ALL.len() - fabric_members);
        for name in ["BASEDELAY", "MAXDELAY"] {
            spec.variables
                .push((format!("ORDERER_GENERAL_BACKOFF_{name}"), "200ms".to_owned()));
        }
        let cluster = start_adapted(&spec, fabric).await;
        let mut channels = Vec::new();
        for index in 0..CHANNELS {
            let name = format!("channel{index}");
            let genesis = cluster.first_block(&name, ALL.len());
            for node in ALL {
                cluster.join_with(node, &genesis).await;
            }
            let (id, oracle) = (ChannelId::parse(&name).expect("a valid name"), oracle());
            channels.push(Channel { id, genesis, oracle });
        }
        let group = Self {
            cluster,
            ours,
            channels,
        };
        group.assert_all_members_store_blocks().await;
        group
    }

    /// Returns the number of channels that each node leads.
    async fn led_channels(&self) -> [usize; ALL.len()] {
        let mut counts = [0; ALL.len()];
        for channel in &self.channels {
            counts[self.cluster.leader_of(&channel.id).await] += 1;
        }
        counts
    }

    /// Returns the Ordain node that leads the most channels, and their number.
    async fn busiest_leader(&self) -> (usize, usize) {
        let counts = self.led_channels().await;
        let ours = self.ours.iter().map(|node| (*node, counts[*node]));
        ours.max_by_key(|(_, count)| *count).expect("an Ordain node")
    }

    async fn restart_under_load(&mut self, node: usize) {
        let spec = LoadSpec {
            send_interval: Duration::from_millis(100),
            // With a backlog, a slow leader would stop before it has drained, and hand nothing over.
            in_flight_max: 1,
            ..LoadSpec::default()
        };
        let start = |Channel { id, oracle, .. }: &Channel| {
            Load::start_with(
                &self.cluster,
                self.ours,
                &self.cluster.signer_of(id),
                oracle,
                spec,
            )
        };
        let loads: Vec<_> = self.channels.iter().map(start).collect();
        for load in &loads {
            load.wait_for_progress(1).await;
        }
        self.cluster.stop(&[node]);
        self.cluster.launch(&[node]);
        join_all(loads.into_iter().map(Load::stop)).await;
    }

    async fn assert_all_members_store_blocks(&self) {
        let cluster = &self.cluster;
        let check = async |Channel { id, oracle, .. }: &Channel| {
            let signer = cluster.signer_of(id);
            let height = async |node| Some(cluster.info_of(node, id).await?.height);
            let before = cluster
                .wait_for_some("a height", async || height(self.ours[0]).await)
                .await;
            // A lagging Fabric member detects the gap only when further blocks are ordered.
            let has_grown = async || {
                cluster.orders_through(self.ours[0], &signer, oracle).await;
                let heights = join_all(ALL.map(&height)).await;
                heights
                    .iter()
                    .all(|height| *height > Some(before + 1))
                    .then_some(())
            };
            let what = format!("all members store a new block of {id}");
            cluster.wait_for_some(&what, has_grown).await;
        };
        join_all(self.channels.iter().map(check)).await;
    }
}

async fn fabric_members_survive_handovers(fabric_members: usize) {
    let goal = variables::number("ORDAIN_HANDOVERS", HANDOVERS);
    let mut handovers = 0;
    while handovers < goal {
        // A Fabric leader keeps its role, so a new group follows.
        let mut group = Group::start(fabric_members).await;
        while handovers < goal
            && let (leader, count @ 1..) = group.busiest_leader().await
        {
            group.restart_under_load(leader).await;
            group.assert_all_members_store_blocks().await;
            // A slow leader may omit a handover and keep its role. That stop does not count.
            handovers += count.saturating_sub(group.led_channels().await[leader]);
            eprintln!("{handovers} handovers with {fabric_members} Fabric members");
        }
        for Channel { id, genesis, oracle } in &group.channels {
            let signer = group.cluster.signer_of(id);
            group.cluster.agree_on(group.ours, genesis, &signer, oracle).await;
        }
        group.cluster.assert_no_panic();
    }
}

pub(crate) async fn one_fabric_member_survives_handovers_under_load() {
    fabric_members_survive_handovers(1).await;
}

pub(crate) async fn two_fabric_members_survive_handovers_under_load() {
    fabric_members_survive_handovers(2).await;
}

pub(crate) async fn three_fabric_members_survive_handovers_under_load() {
    fabric_members_survive_handovers(3).await;
}

/// The Fabric member is paused with one block to decide in each channel, so the leader omits its handover. Its followers
/// then complain, but the Fabric member must decide that block before it receives their requests.
pub(crate) async fn slow_fabric_member_decides_before_its_view_ends() {
    const LEADER: usize = 0;
    const FABRIC: usize = 3;
    // With its heartbeat timeout expired, Fabric would end the view itself.
    let spec = ClusterSpec::bft(ALL.len()).for_fabric().without_leader_timeout();
    let mut group = Group::start_with(1, spec).await;
    let cluster = &mut group.cluster;
    let mut heights = Vec::new();
    for Channel { id, .. } in &group.channels {
        heights.push(cluster.equal_heights(&ALL, id).await);
    }
    cluster.members[FABRIC].node.pause();
    for Channel { id, oracle, .. } in &group.channels {
        cluster
            .orders_through(LEADER, &cluster.signer_of(id), oracle)
            .await;
        cluster.equal_heights(group.ours, id).await;
    }
    cluster.stop(&[LEADER]);
    for node in [1, 2] {
        for Channel { id, .. } in &group.channels {
            let complaint = format!("Lost all connections, complaining about leader: 1 channel={id}");
            cluster.members[node].node.wait_for(&complaint, TIMEOUT);
        }
    }
    cluster.members[FABRIC].node.resume();

    for (Channel { id, oracle, .. }, sequence) in group.channels.iter().zip(heights) {
        // The quorum needs the Fabric member.
        cluster.orders_through(1, &cluster.signer_of(id), oracle).await;
        let log = cluster.members[FABRIC].node.log();
        let of_channel = log
            .lines()
            .filter(|line| line.ends_with(&format!("channel={id}")));
        let mut in_first_view = of_channel.take_while(|line| !line.contains("current view: 1"));
        let decision = format!("Deciding on seq {sequence} ");
        assert!(in_first_view.any(|line| line.contains(&decision)), "{id}:\n{log}");
    }
    cluster.launch(&[LEADER]);
    group.assert_all_members_store_blocks().await;
}
