//! Envelopes for other members that do not fit into the transport's queues yet.
//!
//! The core sends each envelope to a leader once, and complains if it is not ordered, so a lost envelope could depose
//! an honest leader. Each member has its own queue, so that an unresponsive member does not block the others.

use std::collections::BTreeMap;
use std::time::Duration;

use protos::ConsenterId;
use tokio::time::{Instant, sleep_until};

use crate::bft::inbox::Queue;
use crate::transport::{ClusterMessage, MessageKind, SendError, Transport};

/// Delay between two send attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum queued bytes per member, which is more than a pool holds in practice. Excess envelopes are left to the
/// pool's timeouts.
const WAITING_BYTES_MAX: usize = 32 << 20;

#[derive(Debug, Default)]
pub(super) struct Forwards {
    waiting: BTreeMap<ConsenterId, Queue<ClusterMessage>>,
    /// The time of the next attempt, if any envelopes are queued.
    retry_at: Option<Instant>,
}

impl Forwards {
    pub(super) fn send(&mut self, to: ConsenterId, message: ClusterMessage, transport: &dyn Transport) {
        let queue = self.waiting.entry(to).or_default();
        let is_first = queue.is_empty();
        let bytes = match &message {
            ClusterMessage::Submit { envelope, .. } => envelope.size(),
            ClusterMessage::Consensus { payload, .. } => payload.len(),
        };
        queue.push(message, bytes, WAITING_BYTES_MAX);
        if is_first && !send_all(to, queue, transport) {
            self.retry_at
                .get_or_insert_with(|| Instant::now() + RETRY_INTERVAL);
        }
    }

    pub(super) fn send_waiting(&mut self, transport: &dyn Transport) {
        self.waiting.retain(|to, queue| !send_all(*to, queue, transport));
        self.retry_at = (!self.waiting.is_empty()).then(|| Instant::now() + RETRY_INTERVAL);
    }

    /// Drops the queues of other members when a view with this leader starts. The core forwards their envelopes to the
    /// new leader.
    pub(super) fn set_leader(&mut self, leader: ConsenterId) {
        self.waiting.retain(|to, _| *to == leader);
        if self.waiting.is_empty() {
            self.retry_at = None;
        }
    }

    /// Completes when [`send_waiting`](Self::send_waiting) is due. Remains pending while the queues are empty.
    pub(super) async fn retry(&self) {
        match self.retry_at {
            Some(at) => sleep_until(at).await,
            None => std::future::pending().await,
        }
    }
}

/// Returns whether the queue is now empty.
fn send_all(to: ConsenterId, queue: &mut Queue<ClusterMessage>, transport: &dyn Transport) -> bool {
    while let Some(message) = queue.front() {
        match transport.send(to, MessageKind::Submit, message.clone()) {
            Ok(()) | Err(SendError::UnknownPeer(_)) => queue.pop(),
            Err(SendError::Full(_) | SendError::NotConnected(_)) => return false,
        };
    }
    true
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use protos::ConfigSeq;
    use tokio::sync::watch;

    use super::*;
    use crate::testing::{envelope, name};
    use crate::transport::Peer;

    const DOWN: ConsenterId = ConsenterId(1);
    const UP: ConsenterId = ConsenterId(2);

    /// Records the names of the envelopes sent to members that are up.
    #[derive(Default)]
    struct RecordingTransport {
        sent: Mutex<Vec<(ConsenterId, String)>>,
        are_all_up: bool,
    }

    impl RecordingTransport {
        fn take(&self) -> Vec<(ConsenterId, String)> {
            std::mem::take(&mut *self.sent.lock().unwrap())
        }
    }

    impl Transport for RecordingTransport {
        fn set_peers(&self, _: Vec<Peer>) {}

        fn send(&self, to: ConsenterId, _: MessageKind, message: ClusterMessage) -> Result<(), SendError> {
            if to == DOWN && !self.are_all_up {
                return Err(SendError::NotConnected(to));
            }
            let ClusterMessage::Submit { envelope, .. } = message else {
                panic!("expected an envelope");
            };
            self.sent.lock().unwrap().push((to, name(envelope.entry())));
            Ok(())
        }

        fn forget_heartbeats(&self) {}

        fn submit_streams(&self) -> watch::Receiver<BTreeMap<ConsenterId, u64>> {
            watch::channel(BTreeMap::new()).1
        }
    }

    fn submit(name: &str) -> ClusterMessage {
        ClusterMessage::Submit {
            envelope: envelope(name, 100),
            config_seq: ConfigSeq(0),
            mark: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn unreachable_member_does_not_block_others() {
        let (mut forwards, mut transport) = (Forwards::default(), RecordingTransport::default());
        for name in ["a", "b"] {
            forwards.send(DOWN, submit(name), &transport);
            forwards.send(UP, submit(name), &transport);
        }
        assert_eq!(transport.take(), [(UP, "a".to_owned()), (UP, "b".to_owned())]);
        transport.are_all_up = true;
        forwards.retry().await;
        forwards.send_waiting(&transport);
        assert_eq!(transport.take(), [(DOWN, "a".to_owned()), (DOWN, "b".to_owned())]);
        assert_eq!(forwards.retry_at, None);
    }
}
