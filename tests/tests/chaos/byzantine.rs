//! Three correct nodes and one faulty member. Each behaviour of that member gets a new BFT channel, while the nodes also
//! order a Raft channel.

use std::time::{Duration, Instant};

use client::genesis::ConsensusKind;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tests::fixture::cluster::ClusterSpec;

use crate::Settings;
use crate::faulty::{Behaviour, FaultyMember, Layer, Mutation, Probe, Size};
use crate::nodes::{Checked, Nodes};
use crate::workload::{Workload, Writers};

const CORRECT: [usize; 3] = [0, 1, 2];
const FAULTY: usize = 3;

// Member lists. The first member leads view 0, and the second leads view 1.
const AS_LEADER: [usize; 4] = [FAULTY, 0, 1, 2];
const AS_NEXT_LEADER: [usize; 4] = [0, FAULTY, 1, 2];
const AS_FOLLOWER: [usize; 4] = [0, 1, 2, FAULTY];

const ONE_WRITE: Writers = Writers {
    count: 1,
    bytes: 200,
    envelopes: 1,
};
const LIGHT_LOAD: Writers = Writers {
    envelopes: usize::MAX,
    ..ONE_WRITE
};
const FULL_LOAD: Writers = Writers {
    count: 200,
    ..LIGHT_LOAD
};

const PROBING_MIN: Duration = Duration::from_secs(10);
const PROBING_MAX: Duration = Duration::from_mins(1);
/// The lowest accepted share of the throughput with one member stopped. It is far below the goal of one half, because
/// the faulty member and unrelated processes use the same CPUs as the nodes.
const SHARE_MIN: f64 = 0.1;
const WINDOW_MIN: Duration = Duration::from_secs(2);
/// The longest accepted time without a commit, and the time that a channel gets to recover from a slow window.
const STALL_MAX: Duration = Duration::from_secs(30);

struct Run {
    nodes: Nodes,
    raft: Workload,
    rng: StdRng,
}

/// The faulty member becomes the leader of many channels, searches each for mutated proposals that get a vote, and
/// then stops.
pub(crate) async fn mutated_proposals_halt_no_channel() {
    let mut spec = spec();
    // A low limit makes oversized proposals cheap.
    (spec.batch.absolute_max_bytes, spec.batch.preferred_max_bytes) = (64 << 10, 32 << 10);
    let settings = Settings::from_environment();
    let duration = settings.duration.clamp(PROBING_MIN, PROBING_MAX);
    for seed in settings.seeds() {
        let mut run = Run::start(&spec, seed).await;
        let outcome = run.probe(duration).await;
        run.finish(seed, outcome).await;
    }
}

pub(crate) async fn throughput_stays_above_the_floor() {
    let Settings { seed, duration, .. } = Settings::from_environment();
    let mut run = Run::start(&spec(), seed).await;
    let outcome = run.compare(duration).await;
    run.finish(seed, outcome).await;
}

fn spec() -> ClusterSpec {
    let mut spec = ClusterSpec::bft(4);
    spec.batch.max_message_count = 100;
    spec.leader_silence = Duration::from_secs(3);
    spec
}

/// Keeps the items whose channel names contain `ORDAIN_BEHAVIOUR`.
fn selected<T>(mut items: Vec<(String, T)>) -> Checked<Vec<(String, T)>> {
    let word = std::env::var("ORDAIN_BEHAVIOUR").unwrap_or_default();
    let names: Vec<String> = items.iter().map(|(name, _)| name.clone()).collect();
    items.retain(|(name, _)| name.contains(&word));
    if items.is_empty() {
        return Err(format!("ORDAIN_BEHAVIOUR={word} matches none of {names:?}"));
    }
    Ok(items)
}

fn probes() -> Vec<(String, Behaviour)> {
    let mut all = Vec::new();
    for mutation in Mutation::ALL {
        for layer in [Layer::Entry, Layer::Message] {
            for size in [Size::Allowed]
                .into_iter()
                .chain(mutation.grows().then_some(Size::Excessive))
            {
                let name = format!("{mutation:?}-{layer:?}-{size:?}").to_lowercase();
                all.push((
                    name,
                    Behaviour::Probe(Probe {
                        mutation,
                        layer,
                        size,
                    }),
                ));
            }
        }
    }
    all
}

fn phases() -> Vec<(String, (Behaviour, [usize; 4]))> {
    let mutate = |mutation| {
        let name = format!("follower-{mutation:?}").to_lowercase();
        (name, (Behaviour::Mutate(mutation), AS_FOLLOWER))
    };
    let others = [
        ("follower-flood", (Behaviour::Flood, AS_FOLLOWER)),
        ("follower-delay", (Behaviour::Delay, AS_FOLLOWER)),
        ("leader-change", (Behaviour::Mutate(Mutation::Change), AS_LEADER)),
        ("leader-delay", (Behaviour::Delay, AS_LEADER)),
        ("source", (Behaviour::Vote, AS_FOLLOWER)),
    ];
    let others = others.map(|(name, phase)| (name.to_owned(), phase));
    Mutation::ALL.map(mutate).into_iter().chain(others).collect()
}

impl Run {
    async fn start(spec: &ClusterSpec, seed: u64) -> Self {
        let nodes = Nodes::start(spec, &CORRECT);
        let mut raft = Workload::new(&nodes.cluster, ConsensusKind::Etcdraft, "raft", &AS_FOLLOWER);
        raft.join(&nodes).await;
        raft.write(1, LIGHT_LOAD);
        Self {
            nodes,
            raft,
            rng: StdRng::seed_from_u64(seed),
        }
    }

    async fn finish(mut self, seed: u64, outcome: Checked) {
        let check = async {
            outcome?;
            let total = self.raft.committed() + 1;
            self.raft.write(1, ONE_WRITE);
            self.raft.until_committed(&self.nodes, total).await?;
            self.raft.check(&self.nodes).await
        };
        let outcome = check.await;
        self.nodes.finish(seed, outcome);
    }

    fn channel(&self, name: &str, members: [usize; 4]) -> Workload {
        Workload::new(&self.nodes.cluster, ConsensusKind::Bft, name, &members)
    }

    fn faulty_member(&mut self) -> FaultyMember {
        let rng = StdRng::from_rng(&mut self.rng);
        FaultyMember::start(&self.nodes.cluster, FAULTY, &self.raft.channel, rng)
    }

    async fn probe(&mut self, duration: Duration) -> Checked {
        let (mut member, mut channels) = (self.faulty_member(), Vec::new());
        for (name, behaviour) in selected(probes())? {
            let mut channel = self.channel(&name, AS_NEXT_LEADER);
            member.join(&channel, behaviour);
            channel.join(&self.nodes).await;
            channel.write(1, ONE_WRITE);
            channels.push(channel);
        }
        for channel in &channels {
            channel.until_committed(&self.nodes, 1).await?;
        }
        // A leader that shuts down hands over to the next member.
        self.nodes.cluster.stop(&[0]);
        self.nodes.launch(0);
        self.nodes.watch(duration).await?;
        self.nodes
            .until("a mutated proposal", async || member.count("probes") > 0)
            .await?;
        eprintln!(
            "{} channels, peak memory {} MiB; {}",
            channels.len(),
            self.nodes.peak_mib()?,
            member.stop()?
        );
        for channel in &mut channels {
            channel.write(1, ONE_WRITE);
        }
        for channel in &mut channels {
            channel.until_committed(&self.nodes, 2).await?;
            channel.check(&self.nodes).await?;
        }
        Ok(())
    }

    async fn compare(&mut self, duration: Duration) -> Checked {
        let phases = selected(phases())?;
        let window = WINDOW_MIN.max(duration / u32::try_from(phases.len() + 1).expect("few phases"));
        let mut channel = self.channel("stopped", AS_FOLLOWER);
        self.load(&mut channel).await?;
        let baseline = self.measure(&channel, window, [0.0; 2]).await?;
        eprintln!(
            "one member stopped: {:.0} envelopes/s, and {:.0} on Raft",
            baseline[0], baseline[1]
        );
        channel.check(&self.nodes).await?;
        self.remove(&channel).await?;
        for (name, (behaviour, members)) in phases {
            let outcome = self
                .phase(self.channel(&name, members), behaviour, window, baseline)
                .await;
            outcome.map_err(|error| format!("{name}: {error}"))?;
        }
        Ok(())
    }

    async fn phase(
        &mut self,
        mut channel: Workload,
        behaviour: Behaviour,
        window: Duration,
        baseline: [f64; 2],
    ) -> Checked {
        let (started, mut member) = (Instant::now(), self.faulty_member());
        member.join(&channel, behaviour);
        self.load(&mut channel).await?;
        if matches!(behaviour, Behaviour::Flood | Behaviour::Mutate(_)) {
            self.nodes
                .until("the member's flood", async || member.count("flood messages") > 0)
                .await?;
        }
        let (name, warm_up) = (channel.channel.clone(), started.elapsed());
        let rates = self
            .measure(&channel, window, baseline.map(|rate| rate * SHARE_MIN))
            .await?;
        let peak = self.nodes.peak_mib()?;
        if behaviour == Behaviour::Vote {
            self.fall_behind(&channel).await?;
        }
        channel.check(&self.nodes).await?;
        eprintln!(
            "{name}: share {:.2} after {warm_up:.1?}, and {:.2} on Raft; peak memory {peak} MiB; {}",
            rates[0] / baseline[0],
            rates[1] / baseline[1],
            member.stop()?
        );
        self.remove(&channel).await
    }

    /// Starts the clients, and waits for the first few blocks. A faulty leader must order them or be replaced.
    async fn load(&mut self, channel: &mut Workload) -> Checked {
        channel.join(&self.nodes).await;
        channel.write(0, FULL_LOAD);
        channel.read(FAULTY, StdRng::from_rng(&mut self.rng));
        self.raft.until_committed(&self.nodes, 1).await?;
        channel.until_committed(&self.nodes, 2 * FULL_LOAD.count).await
    }

    /// Returns the commits per second on `channel` and on the Raft channel. The window is extended while a rate is below
    /// its floor or `channel` is stalled.
    async fn measure(&self, channel: &Workload, window: Duration, floors: [f64; 2]) -> Checked<[f64; 2]> {
        let totals = || [channel, &self.raft].map(|load| u32::try_from(load.committed()).expect("a count"));
        let (started, first) = (Instant::now(), totals());
        let (mut progressed, mut last) = (started, first);
        loop {
            self.nodes.watch(Duration::from_millis(100)).await?;
            let (elapsed, now) = (started.elapsed(), totals());
            let rates = [0, 1].map(|index| f64::from(now[index] - first[index]) / elapsed.as_secs_f64());
            if now[0] > last[0] {
                if elapsed >= window && rates[0] > floors[0] && rates[1] > floors[1] {
                    return Ok(rates);
                }
                (progressed, last) = (Instant::now(), now);
            }
            if progressed.elapsed() > STALL_MAX {
                let peak = self.nodes.peak_mib()?;
                return Err(format!(
                    "nothing was committed for {STALL_MAX:?}; peak memory {peak} MiB"
                ));
            }
            if elapsed > window + STALL_MAX {
                return Err(format!(
                    "BFT and Raft committed {rates:.1?} envelopes/s; the floors are {floors:.1?}"
                ));
            }
        }
    }

    /// Makes a correct node miss blocks, which it must then fetch while the faulty member is one of its sources.
    async fn fall_behind(&mut self, channel: &Workload) -> Checked {
        self.nodes.kill(2);
        self.nodes.watch(WINDOW_MIN).await?;
        self.nodes.launch(2);
        channel
            .until_committed(&self.nodes, channel.committed() + 1)
            .await
    }

    async fn remove(&self, channel: &Workload) -> Checked {
        for node in CORRECT {
            let removed = self.nodes.cluster.admin(node).remove(&channel.channel).await;
            removed.map_err(|error| format!("cannot remove the channel from node {node}: {error}"))?;
        }
        Ok(())
    }
}
