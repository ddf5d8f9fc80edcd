//! Compares four BFT nodes with four Raft nodes: throughput, and latency at 30 % of that throughput.
//!
//! A decision takes three one-way messages, four disk syncs and the validation of its block, in sequence. These steps
//! are measured under the same load, because the nodes share CPUs and disk.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::broadcast::Acknowledge;
use client::crypto::KeyType;
use client::genesis::{BatchSpec, ConsensusKind};
use client::load::{LoadReport, LoadSpec};
use configtx::Bundle;
use configtx::identity::BatchVerifier;
use consensus::bft::proposal::{self, ExpectedBlock};
use orderer::processor::Rules;
use protos::{BlockNumber, ConfigSeq};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::variables::number;

use super::probes::{PAYLOAD_BYTES, load, sync_ms};
use super::{quantile, row};

const NODES: usize = 4;
const BLOCK_ENVELOPES: u32 = 500;
const CHECKED_BLOCKS: usize = 21;
/// Keeps the probe itself from saturating a CPU.
const CHECK_INTERVAL: Duration = Duration::from_millis(47);
/// Duration of the load under which the steps are measured. It outlasts the probes.
const PROBED_SECONDS: usize = 6;
/// Delay before the probes start, because the load generator signs its envelopes first.
const PROBES_DELAY: Duration = Duration::from_secs(2);

pub(crate) async fn run() {
    let rounds: usize = number("ORDAIN_BENCH_ROUNDS", 3);
    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..rounds {
        for (spec, rates) in specs().into_iter().zip(&mut rates) {
            rates.push(measure(&spec).await);
        }
    }
    let [raft, bft] = rates.map(|mut rates| quantile(&mut rates, 0.5));
    row(
        &format!(
            "{NODES} nodes with BFT beside {NODES} with Raft, envelopes of {PAYLOAD_BYTES} bytes a second"
        ),
        &format!("{bft:.0} / {raft:.0} = {:.2}", bft / raft),
    );
}

/// Returns a Raft spec and a BFT spec with the same key type and batch settings.
fn specs() -> [ClusterSpec; 2] {
    let mut raft = ClusterSpec::with_members(NODES);
    raft.key = KeyType::P256;
    "500ms".clone_into(&mut raft.options.tick_interval);
    [raft, ClusterSpec::bft(NODES)].map(|mut spec| {
        spec.batch = BatchSpec {
            max_message_count: BLOCK_ENVELOPES,
            ..BatchSpec::default()
        };
        spec
    })
}

async fn measure(spec: &ClusterSpec) -> f64 {
    let cluster = Cluster::start(spec).await;
    let envelopes = number("ORDAIN_BENCH_ENVELOPES", 60_000);
    let committed = |envelopes, rate| {
        load(&cluster, move |spec| LoadSpec {
            envelopes,
            rate,
            acknowledge: Some(Acknowledge::Committed),
            ..spec
        })
    };
    let full = committed(envelopes, None).await;
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a few thousand per second"
    )]
    let rate = (full.throughput * 0.3) as u32;
    let light = committed(envelopes / 6, Some(rate)).await;
    row(
        &format!(
            "{NODES} nodes with {:?}, {rate} envelopes a second",
            spec.consensus
        ),
        &format!(
            "latency {:.1} ms at the median, {:.1} ms at p99",
            light.acknowledgement.p50_ms, light.acknowledgement.p99_ms,
        ),
    );
    if spec.consensus == ConsensusKind::Bft {
        print_parts(&cluster, &light, rate).await;
    }
    full.throughput
}

async fn print_parts(cluster: &Cluster, light: &LoadReport, rate: u32) {
    let entries = usize::try_from(light.delivered / light.blocks).expect("one block");
    let accepted = load(cluster, |spec| LoadSpec {
        envelopes: rate as usize * PROBED_SECONDS,
        rate: Some(rate),
        acknowledge: Some(Acknowledge::Accepted),
        ..spec
    });
    let probes = async {
        tokio::time::sleep(PROBES_DELAY).await;
        (sync_ms(cluster).await, checks_ms(cluster, entries).await)
    };
    let (accepted, (sync, checks)) = tokio::join!(accepted, probes);
    let message = accepted.acknowledgement.p50_ms / 2.0;
    row(
        &format!("the parts of a decision about {entries} envelopes, without the batch interval"),
        &format!(
            "3 messages of {message:.2} ms + 4 syncs of {sync:.2} ms + checks of {checks:.2} ms = {:.1} ms",
            3.0 * message + 4.0 * sync + checks
        ),
    );
}

/// Returns the median time, in milliseconds, for one thread to validate a proposal of `entries` new envelopes.
async fn checks_ms(cluster: &Cluster, entries: usize) -> f64 {
    let bundle = Bundle::from_block(cluster.genesis()).expect("a config");
    let rules = Rules::new(Arc::new(bundle), false).expect("batch limits");
    let (signer, signatures) = (cluster.signer(), BatchVerifier::default());
    let expected = ExpectedBlock {
        number: BlockNumber(1),
        previous_hash: [0; 32],
        last_config: BlockNumber::GENESIS,
        config_seq: ConfigSeq(0),
        metadata: protos::wire::smartbftprotos::ViewMetadata::default(),
        count_max: usize::MAX,
        bytes_max: usize::MAX,
    };
    let check = || {
        let envelope = |_| signer.transaction(vec![7; PAYLOAD_BYTES].into()).bytes;
        let proposed = proposal::build(&expected, (0..entries).map(envelope).collect());
        let started_at = Instant::now();
        let checked = proposal::check(&proposed, &expected).expect("a good proposal");
        rules
            .check_entries(&checked.entries, &signatures)
            .expect("good entries");
        std::hint::black_box(proposal::digest(&proposed));
        started_at.elapsed().as_secs_f64() * 1e3
    };
    let mut times = Vec::with_capacity(CHECKED_BLOCKS);
    for _ in 0..CHECKED_BLOCKS {
        tokio::time::sleep(CHECK_INTERVAL).await;
        times.push(check());
    }
    quantile(&mut times, 0.5)
}
