//! The role in a channel that this node does not serve. A tracker stores no blocks until a config lists this node.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use backoff::Backoff;
use configtx::Bundle;
use consensus::Consenter;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use protos::Height;
use tokio_util::sync::CancellationToken;

use super::probe::{Finding, Probe};
use crate::cluster::onboarding::{FollowerEnd, FollowerState, FollowerStatus};
use crate::multichannel::NodeContext;
use crate::multichannel::cluster_services::{Follower, FollowerSpec};
use crate::processor::verify_pool::panic_text;

const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// A channel that has added this node may have no quorum until the next probe.
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(10);

impl NodeContext {
    /// Whether `config` makes this node the only consenter, but may be outdated because the node has lost its data. A
    /// member without a log asks the other members before it votes (ADR 017), but this config names none.
    pub(in crate::multichannel) fn must_confirm_sole_consenter(
        &self,
        config: &Bundle,
        consenter: &dyn Consenter,
    ) -> bool {
        let (system, name) = (&self.system, config.channel_id());
        system.exists()
            && !system.is(name)
            && !self.has_others(config)
            && system
                .config
                .load_full()
                .is_none_or(|system| self.has_others(&system))
            && !system
                .created
                .lock()
                .get(name)
                .is_some_and(|creation| creation.is_own)
            && !consenter.channels().contains(name)
    }
}

enum Stage {
    /// The node is the only consenter, unless another orderer has later blocks.
    Confirming,
    Tracking,
    Fetching(Arc<dyn Follower>),
}

pub(in crate::multichannel) struct Tracker {
    height: Height,
    stage: Arc<Mutex<Stage>>,
    stop: CancellationToken,
    end: Shared<BoxFuture<'static, FollowerEnd>>,
}

impl Tracker {
    /// `config` is the ledger's newest config. Must be called within a `tokio` runtime.
    pub(in crate::multichannel) fn start(
        node: Arc<NodeContext>,
        config: Arc<Bundle>,
        spec: FollowerSpec,
        is_confirming: bool,
    ) -> Self {
        let (height, stop) = (spec.appender.tip().height, CancellationToken::new());
        let probe = Probe {
            node,
            config,
            height,
            unlisted: Mutex::default(),
        };
        let stage = Arc::new(Mutex::new(if is_confirming {
            Stage::Confirming
        } else {
            Stage::Tracking
        }));
        let work = stop
            .clone()
            .run_until_cancelled_owned(track(probe, spec, Arc::clone(&stage)));
        let end = tokio::spawn(AssertUnwindSafe(work).catch_unwind()).map(|ended| match ended {
            Ok(Ok(Some(end))) => end,
            Ok(Err(panic)) => FollowerEnd::Panicked(panic_text(&*panic)),
            Ok(Ok(None)) | Err(_) => FollowerEnd::Stopped,
        });
        Self {
            height,
            stage,
            stop,
            end: end.boxed().shared(),
        }
    }
}

async fn track(probe: Probe, spec: FollowerSpec, stage: Arc<Mutex<Stage>>) -> FollowerEnd {
    let mut backoff = Backoff::new(PROBE_INTERVAL_MIN, PROBE_INTERVAL_MAX);
    loop {
        match probe.run().await {
            Finding::Listed => break,
            Finding::NotListed => *stage.lock() = Stage::Tracking,
            Finding::Nothing if matches!(*stage.lock(), Stage::Confirming) => return FollowerEnd::Confirmed,
            Finding::Nothing | Finding::Unknown => {}
        }
        backoff.wait().await;
    }
    let follower = probe.node.cluster.follow(spec);
    *stage.lock() = Stage::Fetching(Arc::clone(&follower));
    follower.ended().await
}

impl Follower for Tracker {
    fn status(&self) -> FollowerStatus {
        let (state, last_error) = match &*self.stage.lock() {
            Stage::Fetching(follower) => {
                return FollowerStatus {
                    state: FollowerState::Onboarding,
                    ..follower.status()
                };
            }
            Stage::Tracking => (FollowerState::Tracking, None),
            Stage::Confirming => {
                let reason = "all consenters of the system channel must confirm that they have no later blocks; start or remove those that are down";
                (FollowerState::Onboarding, Some(reason.to_owned()))
            }
        };
        FollowerStatus {
            state,
            height: self.height,
            known: self.height,
            last_error,
        }
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.stop.cancel();
            self.ended().await;
            let follower = match &*self.stage.lock() {
                Stage::Fetching(follower) => Arc::clone(follower),
                Stage::Confirming | Stage::Tracking => return,
            };
            follower.halt().await;
        })
    }

    fn ended(&self) -> BoxFuture<'static, FollowerEnd> {
        self.end.clone().boxed()
    }
}
