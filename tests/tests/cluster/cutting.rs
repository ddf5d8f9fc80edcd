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
