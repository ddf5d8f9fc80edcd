//! `BftChain`: the [`Chain`] in front of the driver of one BFT channel.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use futures::future::{BoxFuture, FutureExt};
use protos::{ConsenterId, Envelope};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::core::{Action, BftCore, Start};
use super::driver::{Driver, DriverParts};
use super::inbox::Inbox;
use super::opening::InitialState;
use super::ordered::{ALREADY_PROCESSED, OrderedRequests};
use super::request::{CreatorCache, RequestId};
use crate::chain::{Chain, ChainFailure, ChainStatus, Ended, EnqueueError, Phase, ReceiveError, Submission};
use crate::cluster_view::ClusterView;
use crate::consenter::{HandleChainError, Members};
use crate::lifecycle::{DriverExit, Lifecycle, last_phase, panic_text};
use crate::mailbox::{Closed, Mailbox, mailbox};
use crate::meter::{BftState, ChainLoad};
use crate::raft::log_writer::ChannelLog;
use crate::support::ConsenterSupport;
use crate::ticket::Tickets;
use crate::transport::ClusterMessage;

/// State published by the driver.
pub(super) struct SharedState {
    pub(super) life: Lifecycle,
    /// Submissions dropped since the start.
    pub(super) dropped: AtomicU64,
    pub(super) inbox: Inbox,
    pub(super) message_bytes_max: AtomicUsize,
    pub(super) ordered: OrderedRequests,
    pub(super) view: ClusterView,
    pub(super) state: Mutex<BftState>,
}

/// Takes submissions also without a leader or a quorum: they wait in the pool.
pub(super) struct BftChain {
    mailbox: Mailbox,
    /// Taken by the start.
    driver: Mutex<Option<Driver>>,
    halt: watch::Sender<bool>,
    creators: Mutex<CreatorCache>,
    shared: Arc<SharedState>,
}

impl BftChain {
    /// Does not start the chain.
    ///
    /// # Errors
    /// Ledger and log are not usable.
    pub(super) fn new(
        support: Arc<dyn ConsenterSupport>,
        opened: InitialState,
        log: ChannelLog,
        serving: watch::Receiver<bool>,
    ) -> Result<Self, HandleChainError> {
        let (core, first) = open_core(opened.start, &*support)?;
        let (mailbox, receiver) = mailbox();
        let halt = watch::Sender::new(false);
        let shared = Arc::new(SharedState {
            life: Lifecycle::new(),
            dropped: AtomicU64::new(0),
            inbox: Inbox::default(),
            message_bytes_max: AtomicUsize::new(core.message_bytes_max()),
            ordered: OrderedRequests::default(),
            view: ClusterView::default(),
            state: Mutex::new(core.state()),
        });
        shared.view.publish(core.status(), core.members(), core.load());
        let driver = Driver::new(DriverParts {
            support,
            core,
            first,
            log,
            new_log: opened.new_log,
            serving,
            mailbox: receiver,
            halt: halt.subscribe(),
            shared: Arc::clone(&shared),
        });
        Ok(Self {
            mailbox,
            driver: Mutex::new(Some(driver)),
            halt,
            creators: Mutex::default(),
            shared,
        })
    }

    fn take_driver(&self) -> Option<Driver> {
        let mut driver = self.driver.lock().unwrap_or_else(PoisonError::into_inner);
        driver.take()
    }

    async fn offer(&self, submissions: Vec<Submission>) -> Result<Tickets, EnqueueError> {
        if self.shared.life.phase() == Phase::NotStarted {
            return Err(EnqueueError::NotStarted);
        }
        match self.mailbox.offer(submissions).await {
            Ok(tickets) => Ok(tickets),
            Err(Closed) => Err(self.shared.life.refusal().await),
        }
    }

    /// Whether messages of other members are processed.
    fn is_running(&self) -> bool {
        matches!(self.shared.life.phase(), Phase::Running | Phase::Halting)
    }
}

impl Chain for BftChain {
    fn enqueue_all(&self, submissions: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>> {
        self.offer(submissions).boxed()
    }

    fn refusal(&self, envelope: &Envelope) -> Option<&'static str> {
        let mut creators = self.creators.lock().unwrap_or_else(PoisonError::into_inner);
        let request = RequestId::of_submitted(envelope.entry(), &mut creators)?;
        self.shared
            .ordered
            .contains(&request)
            .then_some(ALREADY_PROCESSED)
    }

    fn errored(&self) -> watch::Receiver<bool> {
        self.shared.life.errored()
    }

    fn receive(&self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError> {
        if !self.is_running() {
            return Err(ReceiveError::Stopped);
        }
        self.shared.inbox.put(from, message)
    }

    fn receive_when_room(
        &self,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> BoxFuture<'_, Result<(), ReceiveError>> {
        if !self.is_running() {
            return std::future::ready(Err(ReceiveError::Stopped)).boxed();
        }
        self.shared.inbox.put_when_room(from, message).boxed()
    }

    fn message_bytes_max(&self) -> usize {
        self.shared.message_bytes_max.load(Ordering::Relaxed)
    }

    fn members(&self) -> Members {
        self.shared.view.members()
    }

    fn status(&self) -> ChainStatus {
        ChainStatus {
            phase: self.shared.life.phase(),
            dropped: self.shared.dropped.load(Ordering::Relaxed),
            cluster: self.shared.view.cluster(),
        }
    }

    fn load(&self) -> ChainLoad {
        ChainLoad {
            mailbox_bytes: self.mailbox.waiting_bytes(),
            ..self.shared.view.load()
        }
    }

    fn bft(&self) -> Option<BftState> {
        Some(*self.shared.state.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn start(&self) {
        if !self.shared.life.enter(Phase::Running) {
            return;
        }
        let Some(driver) = self.take_driver() else {
            return; // halted in the meantime
        };
        let driver = tokio::spawn(driver.run());
        tokio::spawn(supervise(Arc::clone(&self.shared), driver));
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        async move {
            self.shared.life.enter(Phase::Halting);
            if self.take_driver().is_some() {
                self.shared.life.enter(Phase::Halted); // it never ran
            }
            self.halt.send_replace(true);
            self.shared.life.wait_until(Phase::is_over).await;
        }
        .boxed()
    }

    fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>> {
        let shared = Arc::clone(&self.shared);
        async move {
            match shared.life.wait_until(Phase::is_over).await {
                Phase::Failed(failure) => Err(failure),
                _ => Ok(shared.view.ended().unwrap_or(Ended::Halted)),
            }
        }
        .boxed()
    }
}

/// A panic in the core fails only this chain, not the process.
fn open_core(
    start: Start,
    support: &dyn ConsenterSupport,
) -> Result<(BftCore, Vec<Action>), HandleChainError> {
    let opened = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| BftCore::open(start, support)));
    opened.map_err(|panic| HandleChainError::Unusable {
        reason: format!("cannot continue with the BFT log: {}", panic_text(&*panic)),
    })
}

async fn supervise(shared: Arc<SharedState>, driver: JoinHandle<DriverExit>) {
    let phase = last_phase(driver, &shared.view).await;
    shared.inbox.close();
    shared.life.enter(phase);
}
