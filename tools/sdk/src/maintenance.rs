//! Detects maintenance mode, in which Deliver rejects applications as if they had no read access.

use protos::envelope::maintenance_probe;
use protos::status::Condition;
use tokio::time::timeout;

use crate::broadcast::{BroadcastError, BroadcastOptions, submit_all};
use crate::channel::Channel;

impl Channel {
    /// Broadcast reports the mode before it validates an envelope (`docs/spec/behaviour.md` §1.2).
    pub(crate) async fn probe_broadcast(&self, node: usize) -> Option<Condition> {
        let connection = self.connect(node).await.ok()?;
        let response = submit_all(
            &connection,
            BroadcastOptions::default(),
            [maintenance_probe(self.signer.channel())],
        );
        match timeout(self.options.connect, response).await {
            Ok(Err(BroadcastError::Refused { info, .. })) => Some(Condition::from_info(&info)),
            _ => None,
        }
    }
}
