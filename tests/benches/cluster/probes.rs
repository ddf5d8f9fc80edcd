//! Load generators and timing probes shared by several benchmarks.

use std::io::Write as _;
use std::time::{Duration, Instant};

use client::broadcast::Acknowledge;
use client::load::{self, LoadReport, LoadSpec, Progress};
use tests::fixture::cluster::Cluster;

use super::quantile;

pub(crate) const PAYLOAD_BYTES: usize = 1024;
const SAMPLES: usize = 200;
/// Keeps the probe itself from saturating the disk.
const SYNC_INTERVAL: Duration = Duration::from_millis(7);

/// Sends load to the leader.
pub(crate) async fn load(cluster: &Cluster, change: impl FnOnce(LoadSpec) -> LoadSpec) -> LoadReport {
    let leader = cluster.leader().await;
    let spec = change(LoadSpec {
        payload_bytes: PAYLOAD_BYTES,
        ..LoadSpec::new(vec![cluster.target(leader)], vec![cluster.signer()])
    });
    let report = load::run(&spec, &Progress::default().into())
        .await
        .expect("the load should run");
    assert!(report.ok, "{report}");
    report
}

/// Returns the median response time, in milliseconds, with one envelope in flight.
pub(crate) async fn one_at_a_time(cluster: &Cluster, level: Acknowledge) -> f64 {
    let alone = |spec| LoadSpec {
        envelopes: SAMPLES,
        streams: 1,
        in_flight_max: 1,
        acknowledge: Some(level),
        ..spec
    };
    load(cluster, alone).await.acknowledgement.p50_ms
}

/// Returns the median time, in milliseconds, of a small append and sync on the nodes' disk.
pub(crate) async fn sync_ms(cluster: &Cluster) -> f64 {
    let mut file = std::fs::File::create(cluster.folder().join("synced")).expect("a file");
    let mut times = Vec::with_capacity(SAMPLES);
    for _ in 0..SAMPLES {
        tokio::time::sleep(SYNC_INTERVAL).await;
        let started_at = Instant::now();
        file.write_all(&[7; 4096])
            .expect("the disk should have free space");
        file.sync_data().expect("a sync");
        times.push(started_at.elapsed().as_secs_f64() * 1e3);
    }
    quantile(&mut times, 0.5)
}
