//! Tests `General.Broadcast.CutWhenIdle`.

use std::time::Duration;

use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};

pub(crate) async fn cut_when_idle_skips_the_batch_timeout() {
    let mut spec = ClusterSpec::with_members(3);
    spec.batch.timeout = Duration::from_hours(1);
    let setting = "ORDERER_GENERAL_BROADCAST_CUTWHENIDLE";
    spec.variables.push((setting.to_owned(), "true".to_owned()));
    let cluster = Cluster::start(&spec).await;
    cluster.assert_converged(&cluster.all(), &oracle()).await;
}

pub(crate) async fn min_cut_interval_shortens_the_bft_batch_interval() {
    let mut spec = ClusterSpec::bft(4);
    for (name, value) in [("CUTWHENIDLE", "true"), ("MINCUTINTERVAL", "10ms")] {
        spec.variables
            .push((format!("ORDERER_GENERAL_BROADCAST_{name}"), value.to_owned()));
    }
    let cluster = Cluster::start(&spec.without_leader_timeout()).await;
    let options = [
        "set-options",
        "RequestBatchMaxInterval=1h",
        "RequestForwardTimeout=2h",
        "RequestComplainTimeout=3h",
        "RequestAutoRemoveTimeout=4h",
    ];
    cluster.configure(0, &options);
    cluster.assert_converged(&cluster.all(), &oracle()).await;
}
