//! Full pipelines of envelopes from 200 bytes to 9 MB: first each size alone, then all sizes together during faults.

use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tests::fixture::cluster::ClusterSpec;

use crate::Settings;
use crate::nodes::{Checked, Nodes};
use crate::workload::{Workload, Writers};

/// Envelope sizes, each with a number in flight that fills several blocks.
const PIPELINES: [(usize, usize); 4] = [(200, 2000), (16 << 10, 2000), (1_000_000, 24), (9_000_000, 4)];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Pause,
}

pub(crate) async fn raft_orders_each_envelope_once() {
    run(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_orders_each_envelope_once() {
    run(ClusterSpec::bft(4)).await;
}

async fn run(mut spec: ClusterSpec) {
    spec.batch.max_message_count = 500;
    spec.leader_silence = Duration::from_secs(3);
    spec.options.election_tick = 20;
    let all: Vec<usize> = (0..spec.members).collect();
    for seed in Settings::from_environment().seeds() {
        let mut nodes = Nodes::start(&spec, &all);
        let mut load = Workload::new(&nodes.cluster, spec.consensus, "heavy", &all);
        let outcome = round(&mut nodes, &mut load, StdRng::seed_from_u64(seed)).await;
        nodes.finish(seed, outcome);
    }
}

async fn round(nodes: &mut Nodes, load: &mut Workload, mut rng: StdRng) -> Checked {
    load.join(nodes).await;
    let members = load.members.len();
    for (bytes, count) in PIPELINES {
        let (started, total) = (Instant::now(), load.committed() + count);
        load.write(
            rng.random_range(0..members),
            Writers {
                count,
                bytes,
                envelopes: 1,
            },
        );
        load.until_committed(nodes, total).await?;
        report(nodes, &format!("{count} envelopes of {bytes} bytes"), started)?;
    }
    let mut faults = [Fault::Kill, Fault::Pause];
    faults.shuffle(&mut rng);
    // The first fault hits a follower, and the second the leader.
    for (fault, offset) in faults.into_iter().zip([rng.random_range(1..members), 0]) {
        let started = Instant::now();
        let node = (load.leader(nodes, 0).await.unwrap_or(0) + offset) % members;
        order_during(fault, node, nodes, load).await?;
        report(
            nodes,
            &format!("all sizes with {fault:?} of node {node}"),
            started,
        )?;
    }
    load.check(nodes).await
}

/// Injects a fault while envelopes of all sizes are in flight, and ends it when half of them are committed.
async fn order_during(fault: Fault, node: usize, nodes: &mut Nodes, load: &mut Workload) -> Checked {
    let (before, mut sent) = (load.committed(), 0);
    for (bytes, count) in PIPELINES {
        let writers = Writers {
            count: count / 4,
            bytes,
            envelopes: 2,
        };
        // A Raft client of the failed node would wait for up to a minute before it resends.
        load.write((node + 1) % load.members.len(), writers);
        sent += writers.count * writers.envelopes;
    }
    load.until_committed(nodes, before + 1).await?;
    match fault {
        Fault::Kill => nodes.kill(node),
        Fault::Pause => nodes.cluster.members[node].node.pause(),
    }
    load.until_committed(nodes, usize::midpoint(load.committed(), before + sent))
        .await?;
    match fault {
        Fault::Kill => nodes.launch(node),
        Fault::Pause => nodes.cluster.members[node].node.resume(),
    }
    load.until_committed(nodes, before + sent).await
}

fn report(nodes: &Nodes, stage: &str, started: Instant) -> Checked {
    eprintln!(
        "{stage}: {:.1?}, peak memory {} MiB",
        started.elapsed(),
        nodes.peak_mib()?
    );
    Ok(())
}
