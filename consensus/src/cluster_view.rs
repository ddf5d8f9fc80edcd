//! The state of a chain that has other members, as its driver publishes it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::chain::{ClusterStatus, Ended};
use crate::consenter::Members;
use crate::meter::ChainLoad;

#[derive(Debug, Default)]
pub(crate) struct ClusterView(Mutex<ViewState>);

#[derive(Debug, Default)]
struct ViewState {
    cluster: Option<ClusterStatus>,
    members: Members,
    load: ChainLoad,
    ended: Option<Ended>,
}

impl ClusterView {
    pub(crate) fn publish(&self, cluster: ClusterStatus, members: Members, load: ChainLoad) {
        let mut published = self.lock();
        published.cluster = Some(cluster);
        published.members = members;
        published.load = load;
    }

    pub(crate) fn end(&self, ended: Ended) {
        self.lock().ended = Some(ended);
    }

    pub(crate) fn cluster(&self) -> Option<ClusterStatus> {
        self.lock().cluster.clone()
    }

    pub(crate) fn members(&self) -> Members {
        self.lock().members.clone()
    }

    pub(crate) fn load(&self) -> ChainLoad {
        self.lock().load
    }

    pub(crate) fn ended(&self) -> Option<Ended> {
        self.lock().ended.clone()
    }

    fn lock(&self) -> MutexGuard<'_, ViewState> {
        // A panic cannot leave it inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
