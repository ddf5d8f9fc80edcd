//! Detects maintenance mode, in which Deliver rejects applications as if they had no read access.

use protos::envelope::maintenance_probe;
use protos::status::Condition;
use tokio::time::timeout;

use crate::broadcast::{BroadcastError, BroadcastOptions, submit_all};
use crate::channel::Channel;

impl Channel {
    /// Broadcast reports the mode before it validates an envelope (`docs/spec/behaviour.md` §1.2).
    pub(crate) async fn is_in_maintenance(&self, node: usize) -> bool {
        let Ok(connection) = self.connect(node).await else {
            return false;
        };
        let response = submit_all(
            &connection,
            BroadcastOptions::default(),
            [maintenance_probe(self.signer.channel())],
        );
        matches!(
            timeout(self.options.connect, response).await,
            Ok(Err(BroadcastError::Refused { info, .. })) if Condition::from_info(&info) == Condition::Maintenance
        )
    }
}
