//! Schedules the validation of config updates and creation requests, outside the threads that channels share.
//!
//! ```text
//! update ─> queue of its sender in the channel ─> the sender's turn ─> the channel's turn ─> a thread of its own
//! ```
//!
//! Each step serves its waiters in order. An update therefore waits for at most one update of each other sender, and a
//! sender occupies one thread however many channels it has.

use protos::ChannelId;
use tokio::sync::{Mutex as Turn, Semaphore};
use tokio::task::{JoinError, spawn_blocking};

use crate::in_use::InUse;

/// The size of one sender's queue in one channel. A larger update fits only into an empty queue.
const QUEUE_BYTES: u32 = 16 << 20;
/// A smaller update counts with this size, which limits a queue to 256 updates.
const UPDATE_BYTES_MIN: u32 = 64 << 10;

/// Who has submitted an update.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Sender {
    /// A valid member of the organisation with this MSP ID, whose signature is verified.
    Organisation(String),
    /// Any other client, or the sender of an outdated update.
    Unknown,
    AdminListener,
}

/// Why an update was not validated.
#[derive(Debug, thiserror::Error)]
pub(super) enum TurnError {
    #[error("too many config updates from this sender are waiting for validation; try again")]
    Full,
    #[error("internal error while validating the config update: {0}")]
    Panicked(#[from] JoinError),
}

#[derive(Default)]
pub struct ConfigTurns {
    queues: InUse<(ChannelId, Sender), Queue>,
    senders: InUse<Sender, Turn<()>>,
    channels: InUse<ChannelId, Turn<()>>,
}

struct Queue {
    free_bytes: Semaphore,
    head: Turn<()>,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            free_bytes: Semaphore::new(QUEUE_BYTES as usize),
            head: Turn::default(),
        }
    }
}

impl ConfigTurns {
    /// Waits for the turn of an update of `bytes`, and then runs `validate` on a blocking thread.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        channel: &ChannelId,
        sender: Sender,
        bytes: usize,
        validate: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TurnError> {
        let queue = self.queues.get((channel.clone(), sender.clone()));
        let bytes = u32::try_from(bytes)
            .unwrap_or(u32::MAX)
            .clamp(UPDATE_BYTES_MIN, QUEUE_BYTES);
        let _queued = queue
            .free_bytes
            .try_acquire_many(bytes)
            .map_err(|_| TurnError::Full)?;
        let _head = queue.head.lock().await;
        let turns = (
            self.senders.get(sender).lock_owned().await,
            self.channels.get(channel.clone()).lock_owned().await,
        );
        // The thread holds the turns, because it continues if the client disconnects.
        let validating = spawn_blocking(move || {
            let _turns = turns;
            validate()
        });
        Ok(validating.await?)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use futures::FutureExt as _;
    use futures::future::join_all;
    use parking_lot::Mutex;

    use super::*;

    type Log = Arc<Mutex<Vec<&'static str>>>;

    async fn submit(
        turns: &ConfigTurns,
        channel: &str,
        sender: &'static str,
        log: &Log,
    ) -> Result<(), TurnError> {
        let (channel, log) = (ChannelId::parse(channel).unwrap(), Arc::clone(log));
        let organisation = Sender::Organisation(sender.to_owned());
        turns
            .run(&channel, organisation, 0, move || log.lock().push(sender))
            .await
    }

    /// Starts an update of X in channel `a` that runs until the result is dropped. Its client disconnects.
    fn occupy(turns: &ConfigTurns) -> mpsc::Sender<()> {
        let (release, released) = mpsc::channel();
        let (channel, sender) = (
            ChannelId::parse("a").unwrap(),
            Sender::Organisation("X".to_owned()),
        );
        let running = turns.run(&channel, sender, 0, move || released.recv());
        assert!(running.now_or_never().is_none());
        release
    }

    #[tokio::test]
    async fn other_sender_overtakes_queued_updates() {
        let (turns, log) = (ConfigTurns::default(), Log::default());
        let release = occupy(&turns);
        let senders = ["X", "X", "X", "Y"];
        let mut waiting = Box::pin(join_all(senders.map(|sender| submit(&turns, "a", sender, &log))));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(release);
        assert!(waiting.await.iter().all(Result::is_ok));
        assert_eq!(*log.lock(), ["Y", "X", "X", "X"]);
    }

    #[tokio::test]
    async fn busy_sender_delays_only_itself_in_other_channels() {
        let (turns, log) = (ConfigTurns::default(), Log::default());
        let _release = occupy(&turns);
        let mut own = Box::pin(submit(&turns, "b", "X", &log));
        assert!(own.as_mut().now_or_never().is_none());
        submit(&turns, "b", "Y", &log).await.unwrap();
        assert_eq!(*log.lock(), ["Y"]);
    }

    #[tokio::test]
    async fn full_queue_refuses_only_its_sender() {
        let (turns, log) = (ConfigTurns::default(), Log::default());
        let _release = occupy(&turns);
        let queue = |_| Box::pin(tokio::task::unconstrained(submit(&turns, "a", "X", &log)));
        let mut queued: Vec<_> = (0..QUEUE_BYTES / UPDATE_BYTES_MIN).map(queue).collect();
        assert!(queued.iter_mut().all(|one| one.now_or_never().is_none()));
        assert!(matches!(
            submit(&turns, "a", "X", &log).await,
            Err(TurnError::Full)
        ));
        assert!(submit(&turns, "a", "Y", &log).now_or_never().is_none());
    }
}
