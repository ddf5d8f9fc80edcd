//! The BFT-specific part of a chain. Submissions are accepted even during a view change or without a quorum, and wait in
//! the pool. Only a member that neither its leader nor a quorum hears refuses them.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex};

use protos::status::{ALREADY_PROCESSED, INTAKE_PAUSED};
use protos::{ConsenterId, Envelope};

use super::core::BftCore;
use super::driver::{Driver, LinkBacklog};
use super::identified::{IdentifiedSubmission, submitted_id};
use super::inbox::Inbox;
use super::opening::InitialState;
use super::ordered::{OrderedRequests, TOO_OLD};
use crate::chain::{LEADER_DOES_NOT_HEAR, ReceiveError};
use crate::consenter::HandleChainError;
use crate::driver::cluster::{self, DriverIo};
use crate::driver::shell::{ChainShell, Protocol, lock, open_core};
use crate::lifecycle::Lifecycle;
use crate::meter::BftState;
use crate::support::ConsenterSupport;
use crate::transport::ClusterMessage;
use crate::wal::SharedWal;

/// Clients recognize the prefix, and try another node.
static UNHEARD: LazyLock<String> = LazyLock::new(|| format!("{INTAKE_PAUSED}: {LEADER_DOES_NOT_HEAR}"));

pub(super) struct BftProtocol {
    pub(super) inbox: Inbox,
    pub(super) message_bytes_max: AtomicUsize,
    pub(super) ordered: OrderedRequests,
    /// See [`BftCore::horizon`].
    pub(super) horizon: AtomicU64,
    /// See [`BftCore::is_unheard`].
    pub(super) is_unheard: AtomicBool,
    pub(super) state: Mutex<BftState>,
}

/// Creates a chain without starting it.
pub(super) fn open(
    support: Arc<dyn ConsenterSupport>,
    InitialState {
        start,
        new_log,
        saver,
    }: InitialState,
    wal: &SharedWal,
    link_backlog: LinkBacklog,
) -> Result<ChainShell<BftProtocol>, HandleChainError> {
    let (core, first) = open_core("BFT", || BftCore::open(start, &*support))?;
    let protocol = BftProtocol {
        inbox: Inbox::default(),
        message_bytes_max: AtomicUsize::new(core.message_bytes_max()),
        ordered: OrderedRequests::default(),
        horizon: AtomicU64::new(core.horizon().0),
        is_unheard: AtomicBool::new(false),
        state: Mutex::new(core.state()),
    };
    Ok(ChainShell::new(protocol, |link| {
        link.shared.publish(core.status(), core.members(), core.load());
        let shared = Arc::clone(&link.shared);
        let io = DriverIo::new(support, wal, saver, link);
        let driver = Driver::new(core, first, new_log, io, shared, link_backlog);
        move || tokio::spawn(cluster::run(driver))
    }))
}

impl Protocol for BftProtocol {
    type Item = IdentifiedSubmission;

    fn refusal(&self, envelope: &Envelope) -> Option<&'static str> {
        let request = submitted_id(envelope)?;
        if self.ordered.contains(&request) {
            return Some(ALREADY_PROCESSED);
        }
        if self.is_unheard.load(Ordering::Relaxed) {
            return Some(&UNHEARD);
        }
        // At level `accepted`, the client would not learn that the core has dropped the envelope.
        (envelope.absent_below()?.0 < self.horizon.load(Ordering::Relaxed)).then(|| TOO_OLD.as_str())
    }

    fn receive(
        &self,
        lifecycle: &Lifecycle,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> Result<(), ReceiveError> {
        lifecycle.check_running()?;
        self.inbox.put(from, message)
    }

    async fn receive_when_room(
        &self,
        lifecycle: &Lifecycle,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> Result<(), ReceiveError> {
        lifecycle.check_running()?;
        self.inbox.put_or_wait(from, message).await
    }

    fn message_bytes_max(&self) -> usize {
        self.message_bytes_max.load(Ordering::Relaxed)
    }

    fn bft(&self) -> Option<BftState> {
        Some(*lock(&self.state))
    }

    fn close(&self) {
        self.inbox.close();
    }
}
