//! Solo chains with a log: SUCCESS follows the save, and the next chain orders what was saved.

use std::sync::Mutex;

use protos::ChannelId;

use super::*;
use crate::testing::accepted;
use crate::testing::chains::{IN_TIME, until};
use crate::wal::{BrokenLog, LogError, LogState, LogWrite, RetiredLogOrigin, SharedWal, Wal};

/// A log in memory. Its writes wait while the test holds `gate`.
#[derive(Default)]
struct MemoryLog {
    state: Mutex<LogState>,
    gate: tokio::sync::Mutex<()>,
}

impl MemoryLog {
    fn saved_count(&self) -> usize {
        self.state.lock().unwrap().saved.envelopes.len()
    }

    /// Returns the log as a crash would leave it now.
    fn copy(&self) -> Arc<Self> {
        let state = Mutex::new(self.state.lock().unwrap().clone());
        Arc::new(Self {
            state,
            ..Self::default()
        })
    }
}

impl Wal for MemoryLog {
    fn load(&self, _: &ChannelId) -> Result<LogState, LogError> {
        Ok(self.state.lock().unwrap().clone())
    }

    fn write(&self, writes: &[(ChannelId, LogWrite)]) -> Result<(), LogError> {
        drop(self.gate.blocking_lock());
        for (_, write) in writes {
            self.state.lock().unwrap().apply(write);
        }
        Ok(())
    }

    fn retire(&self, _: &ChannelId, _: RetiredLogOrigin) -> Result<(), LogError> {
        unreachable!("a chain does not retire its log")
    }

    fn remove(&self, _: &ChannelId) -> Result<(), LogError> {
        unreachable!("a chain does not remove its log")
    }
}

fn start(support: Arc<FakeSupport>, log: Arc<dyn Wal>) -> World {
    let consenter = SoloConsenter {
        wal: Some(SharedWal::new(log)),
    };
    let shared = Arc::new(Shared(Arc::clone(&support)));
    let chain = consenter
        .handle_chain(shared, ConsenterMetadata::default())
        .unwrap();
    chain.start();
    World { support, chain }
}

fn saving(names: &[&str]) -> Vec<Submission> {
    names.iter().map(|name| accepted(normal(name, 10, 1))).collect()
}

#[tokio::test]
async fn acknowledged_envelopes_are_ordered_by_the_next_chain() {
    let log = Arc::new(MemoryLog::default());
    let crashed = start(Arc::new(FakeSupport::with_disk(0)), log.clone());
    let tickets = crashed.submit(saving(&["a", "a", "b", "c"])).await;
    assert_eq!(timeout(IN_TIME, tickets.acknowledged(0)).await, Ok(Ok(4)));

    let log = log.copy();
    let next = start(Arc::new(FakeSupport::new()), log.clone());
    drop(next.submit(saving(&["new"])).await);
    assert_eq!(next.halt().await.concat(), ["a", "a", "b", "c", "new"]);
    assert_eq!(log.saved_count(), 0);
}

#[tokio::test]
async fn hung_log_ends_the_wait_and_refuses_envelopes_until_it_recovers() {
    let log = Arc::new(MemoryLog::default());
    let gate = log.gate.lock().await;
    let world = start(Arc::new(FakeSupport::with_disk(0)), log.clone());
    let tickets = world.submit(saving(&["a"])).await;
    let envelope = normal("b", 10, 1).envelope;
    until("a refusal", || world.chain.refusal(&envelope)).await;
    let outcome = timeout(IN_TIME, tickets.acknowledged(0)).await.unwrap();
    assert!(matches!(outcome, Err(TicketError::Unknown { .. })), "{outcome:?}");
    drop(gate);
    until("the end of the refusal", || {
        world.chain.refusal(&envelope).is_none().then_some(())
    })
    .await;
    assert_eq!(log.saved_count(), 1);
}

#[tokio::test]
async fn hung_log_does_not_block_the_halt() {
    let log = Arc::new(MemoryLog::default());
    let _gate = log.gate.lock().await;
    let world = start(Arc::new(FakeSupport::new()), log.clone());
    drop(world.submit(saving(&["a"])).await);
    assert_eq!(timeout(IN_TIME, world.halt()).await.unwrap(), [["a"]]);
}

#[tokio::test]
async fn envelopes_of_another_ledger_are_not_ordered() {
    let log = Arc::new(MemoryLog::default());
    log.state
        .lock()
        .unwrap()
        .apply(&crate::testing::saving(&normal("foreign", 10, 1)));
    let world = start(Arc::new(FakeSupport::new()), log.clone());
    assert_eq!(world.halt().await.len(), 0);
    assert_eq!(log.saved_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn unusable_log_makes_success_wait_for_the_block() {
    let log = Arc::new(BrokenLog(LogError::WriterStopped));
    let world = start(Arc::new(FakeSupport::with_disk(0)), log);
    let tickets = world.submit(saving(&["a"])).await;
    assert!(timeout(IN_TIME, tickets.acknowledged(0)).await.is_err());
    world.support.release(1);
    assert_eq!(tickets.acknowledged(0).await, Ok(1));
}

#[tokio::test]
async fn failed_block_write_leaves_the_saved_envelopes_in_the_log() {
    let (log, mut support) = (Arc::new(MemoryLog::default()), FakeSupport::with_disk(0));
    support.fail_at = Some(1);
    let world = start(Arc::new(support), log.clone());
    let tickets = world.submit(saving(&["a", "b", "c", "in the cutter"])).await;
    assert_eq!(timeout(IN_TIME, tickets.acknowledged(0)).await, Ok(Ok(4)));
    world.support.release(1);
    assert!(world.chain.ended().await.is_err());
    let outcomes = outcomes(tickets).await;
    assert!(
        outcomes
            .iter()
            .all(|one| matches!(one, Err(TicketError::Unknown { .. }))),
        "{outcomes:?}"
    );
    assert_eq!(log.saved_count(), 4);
}
