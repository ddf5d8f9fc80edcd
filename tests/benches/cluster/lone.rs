//! Measures the latency of a single envelope on an idle Raft channel, with and without `General.Broadcast.CutWhenIdle`.

use std::time::Duration;

use client::broadcast::Acknowledge;
use tests::fixture::cluster::{Cluster, ClusterSpec};

use super::probes::{one_at_a_time, sync_ms};
use super::row;

const BATCH_TIMEOUT: Duration = Duration::from_millis(50);

pub(crate) async fn run() {
    for (nodes, cuts) in [(1, false), (1, true), (3, false), (3, true)] {
        let mut spec = ClusterSpec::with_members(nodes);
        spec.batch.timeout = BATCH_TIMEOUT;
        let setting = "ORDERER_GENERAL_BROADCAST_CUTWHENIDLE";
        spec.variables.push((setting.to_owned(), cuts.to_string()));
        let cluster = Cluster::start(&spec).await;
        let committed = one_at_a_time(&cluster, Acknowledge::Committed).await;
        row(
            &format!(
                "a lone envelope, {nodes} node(s), batch timeout {BATCH_TIMEOUT:?}, CutWhenIdle: {cuts}"
            ),
            &format!(
                "committed after {committed:.2} ms; a sync takes {:.2} ms",
                sync_ms(&cluster).await
            ),
        );
    }
}
