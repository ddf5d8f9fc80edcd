//! Three nodes that share a folder start in any order, receive SIGTERM simultaneously, and restart immediately on the
//! same ports. This repeats twenty times under continuous load.

use std::time::Duration;

use sdk::broadcast::Acknowledge;
use tests::fixture::cluster::walk::{Restarts, restart_under_load};
use tests::fixture::cluster::{Cluster, ClusterSpec};

const TWENTY: Restarts = Restarts {
    rounds: 20,
    acknowledged: 30,
    level: Acknowledge::Committed,
};

/// Minimum total number of acknowledgements. A much lower number would mean that the clients were idle during the
/// restarts.
const ACKNOWLEDGED_MIN: usize = 21 * TWENTY.acknowledged;

pub(crate) async fn twenty_simultaneous_restarts_cause_no_loss_or_errors() {
    let mut spec = ClusterSpec::with_members(3);
    // Shorten elections to 250 ms, because the test is about restarts.
    "25ms".clone_into(&mut spec.options.tick_interval);
    let mut cluster = Cluster::start(&spec).await;
    assert!(spec.election_timeout() < Duration::from_secs(1));
    let promises = restart_under_load(&mut cluster, TWENTY).await;
    let counts = promises.counts();
    assert!(counts.acknowledged >= ACKNOWLEDGED_MIN, "{counts:?}");
}

/// At level `accepted`, SUCCESS is returned before a majority has the envelope. A graceful shutdown must preserve that
/// guarantee.
pub(crate) async fn accepted_envelopes_survive_simultaneous_shutdown() {
    let mut spec = ClusterSpec::with_members(3);
    "25ms".clone_into(&mut spec.options.tick_interval);
    let mut cluster = Cluster::start(&spec).await;
    let few = Restarts {
        rounds: 5,
        level: Acknowledge::Accepted,
        ..TWENTY
    };
    let promises = restart_under_load(&mut cluster, few).await;
    let counts = promises.counts();
    assert!(counts.acknowledged >= 6 * few.acknowledged, "{counts:?}");
}
