//! [`ChainShell`]: the [`Chain`] implementation shared by solo, Raft and BFT. It owns the mailbox and the lifecycle of
//! a driver task.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};

use futures::future::{BoxFuture, FutureExt};
use protos::status::INTAKE_PAUSED;
use protos::{ConsenterId, Envelope};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::chain::{
    Chain, ChainFailure, ChainStatus, ClusterStatus, Ended, EnqueueError, Phase, ReceiveError, Submission,
};
use crate::consenter::{HandleChainError, Members};
use crate::driver::mailbox::{Closed, Mailbox, MailboxItem, MailboxReceiver, mailbox};
use crate::lifecycle::{DriverExit, Lifecycle, panic_text, panicked};
use crate::meter::{BftState, ChainLoad};
use crate::ticket::Tickets;
use crate::transport::ClusterMessage;

/// Clients recognize the prefix, and try another node.
static SAVE_OVERDUE: LazyLock<String> =
    LazyLock::new(|| format!("{INTAKE_PAUSED}: {}", super::saves::OVERDUE));

/// The state and the [`Chain`] methods that differ between consensus types.
pub(crate) trait Protocol: Send + Sync + 'static {
    type Item: MailboxItem;

    /// Runs `offer`, which puts submissions into the mailbox. A protocol may delay or cancel it.
    fn admit(
        &self,
        offer: impl Future<Output = Result<Tickets, EnqueueError>> + Send,
    ) -> impl Future<Output = Result<Tickets, EnqueueError>> + Send {
        offer
    }

    fn refusal(&self, _envelope: &Envelope) -> Option<&'static str> {
        None
    }

    fn receive(
        &self,
        lifecycle: &Lifecycle,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> Result<(), ReceiveError>;

    fn receive_when_room(
        &self,
        lifecycle: &Lifecycle,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> impl Future<Output = Result<(), ReceiveError>> + Send {
        std::future::ready(self.receive(lifecycle, from, message))
    }

    fn message_bytes_max(&self) -> usize {
        0
    }

    fn bft(&self) -> Option<BftState> {
        None
    }

    /// Called after the driver has exited, including after a panic.
    fn close(&self) {}
}

/// State that a chain shares with its driver.
pub(crate) struct SharedState<P> {
    pub(crate) protocol: P,
    pub(crate) lifecycle: Lifecycle,
    /// See [`Saver::is_overdue`](crate::saving::Saver::is_overdue).
    pub(crate) is_save_overdue: Arc<AtomicBool>,
    must_transfer_leadership: AtomicBool,
    published: Mutex<Published>,
    ended: OnceLock<Ended>,
}

#[derive(Default)]
struct Published {
    cluster: Option<ClusterStatus>,
    members: Members,
    load: ChainLoad,
}

impl<P> SharedState<P> {
    /// Returns whether [`Chain::transfer_leadership`] was called since the last check.
    pub(crate) fn take_transfer_request(&self) -> bool {
        self.must_transfer_leadership.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn publish(&self, cluster: ClusterStatus, members: Members, load: ChainLoad) {
        let cluster = Some(cluster);
        *lock(&self.published) = Published {
            cluster,
            members,
            load,
        };
    }
}

/// The driver's handles to a chain.
pub(crate) struct DriverLink<P: Protocol> {
    pub(crate) shared: Arc<SharedState<P>>,
    pub(crate) mailbox: MailboxReceiver<P::Item>,
    /// Becomes true, or loses its sender, when the driver must halt.
    pub(crate) halt: watch::Receiver<bool>,
}

type SpawnDriver = Box<dyn FnOnce() -> JoinHandle<DriverExit> + Send>;

pub(crate) struct ChainShell<P: Protocol> {
    shared: Arc<SharedState<P>>,
    mailbox: Mailbox<P::Item>,
    halt: watch::Sender<bool>,
    /// None once the chain was started or halted.
    spawn: Mutex<Option<SpawnDriver>>,
}

impl<P: Protocol> ChainShell<P> {
    /// `prepare` runs immediately, and returns the function with which [`Chain::start`] spawns the driver.
    pub(crate) fn new<S>(protocol: P, prepare: impl FnOnce(DriverLink<P>) -> S) -> Self
    where
        S: FnOnce() -> JoinHandle<DriverExit> + Send + 'static,
    {
        let (mailbox, receiver) = mailbox();
        let halt = watch::Sender::new(false);
        let shared = Arc::new(SharedState {
            protocol,
            lifecycle: Lifecycle::new(),
            is_save_overdue: Arc::default(),
            must_transfer_leadership: AtomicBool::new(false),
            published: Mutex::default(),
            ended: OnceLock::new(),
        });
        let spawn = prepare(DriverLink {
            shared: Arc::clone(&shared),
            mailbox: receiver,
            halt: halt.subscribe(),
        });
        Self {
            shared,
            mailbox,
            halt,
            spawn: Mutex::new(Some(Box::new(spawn))),
        }
    }
}

impl<P: Protocol> Chain for ChainShell<P> {
    fn enqueue_all(&self, submissions: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>> {
        async move {
            if self.shared.lifecycle.phase() == Phase::NotStarted {
                return Err(EnqueueError::NotStarted);
            }
            let offer = async move {
                match self.mailbox.offer(submissions).await {
                    Ok(tickets) => Ok(tickets),
                    Err(Closed) => Err(self.shared.lifecycle.refusal().await),
                }
            };
            self.shared.protocol.admit(offer).await
        }
        .boxed()
    }

    fn refusal(&self, envelope: &Envelope) -> Option<&'static str> {
        let is_overdue = || self.shared.is_save_overdue.load(Ordering::Relaxed);
        let refusal = self.shared.protocol.refusal(envelope);
        refusal.or_else(|| is_overdue().then(|| SAVE_OVERDUE.as_str()))
    }

    fn deduplicates(&self) -> bool {
        true
    }

    fn errored(&self) -> watch::Receiver<bool> {
        self.shared.lifecycle.errored()
    }

    fn receive(&self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError> {
        self.shared
            .protocol
            .receive(&self.shared.lifecycle, from, message)
    }

    fn receive_when_room(
        &self,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> BoxFuture<'_, Result<(), ReceiveError>> {
        let shared = &*self.shared;
        Box::pin(
            shared
                .protocol
                .receive_when_room(&shared.lifecycle, from, message),
        )
    }

    fn message_bytes_max(&self) -> usize {
        self.shared.protocol.message_bytes_max()
    }

    fn members(&self) -> Members {
        lock(&self.shared.published).members.clone()
    }

    fn status(&self) -> ChainStatus {
        ChainStatus {
            phase: self.shared.lifecycle.phase(),
            dropped: 0,
            cluster: lock(&self.shared.published).cluster.clone(),
        }
    }

    fn load(&self) -> ChainLoad {
        ChainLoad {
            mailbox_bytes: self.mailbox.waiting_bytes(),
            ..lock(&self.shared.published).load
        }
    }

    fn bft(&self) -> Option<BftState> {
        self.shared.protocol.bft()
    }

    fn start(&self) {
        if !self.shared.lifecycle.enter(Phase::Running) {
            return;
        }
        let Some(spawn) = lock(&self.spawn).take() else {
            return; // halted in the meantime
        };
        tokio::spawn(supervise(Arc::clone(&self.shared), spawn()));
    }

    fn transfer_leadership(&self) {
        self.shared
            .must_transfer_leadership
            .store(true, Ordering::Relaxed);
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        async move {
            let lifecycle = &self.shared.lifecycle;
            lifecycle.enter(Phase::Halting);
            if lock(&self.spawn).take().is_some() {
                lifecycle.enter(Phase::Halted); // it never ran
            }
            self.halt.send_replace(true);
            lifecycle.wait_until(Phase::is_over).await;
        }
        .boxed()
    }

    fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>> {
        let shared = Arc::clone(&self.shared);
        async move {
            match shared.lifecycle.wait_until(Phase::is_over).await {
                Phase::Failed(failure) => Err(failure),
                _ => Ok(shared.ended.get().cloned().unwrap_or(Ended::Halted)),
            }
        }
        .boxed()
    }
}

/// Waits for the driver to exit, and publishes the result.
async fn supervise<P: Protocol>(shared: Arc<SharedState<P>>, driver: JoinHandle<DriverExit>) {
    let phase = match driver.await {
        Ok(DriverExit::Ended(ended)) => {
            shared.ended.get_or_init(|| ended);
            Phase::Halted
        }
        Ok(DriverExit::Failed(failure)) => Phase::Failed(failure),
        Err(error) => Phase::Failed(panicked("driver", error)),
    };
    shared.protocol.close();
    shared.lifecycle.enter(phase);
}

/// Opens a core. A panic fails only this chain, not the process.
pub(crate) fn open_core<T>(protocol: &str, open: impl FnOnce() -> T) -> Result<T, HandleChainError> {
    catch_unwind(AssertUnwindSafe(open)).map_err(|panic| HandleChainError::Unusable {
        reason: format!(
            "cannot restore state from the {protocol} log: {}",
            panic_text(&*panic)
        ),
    })
}

/// Locks a mutex, ignoring poisoning. Only for values that a panic cannot leave inconsistent.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
