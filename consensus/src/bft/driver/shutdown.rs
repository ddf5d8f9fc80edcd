//! End of a driver: waits for open writes, since another task takes over the ledger; saves pending envelopes for the next run,
//! unless the chain has failed; and resolves all tickets.

use std::time::Duration;

use futures::stream::StreamExt;
use tokio::time::sleep;

use super::Driver;
use crate::chain::{ChainFailure, Ended};
use crate::lifecycle::{DriverExit, NO_CONSENTER};
use crate::raft::log::LogWrite;
use crate::ticket::TicketError;

/// Time to send the last messages before connections are closed.
const LINGER_TIME: Duration = Duration::from_millis(200);

impl Driver {
    pub(super) async fn end(mut self, exit: DriverExit) -> DriverExit {
        let last = self.last_write(&exit);
        self.backlog.end(exit.reason());
        while self.writing.next().await.is_some() {}
        if let Some(write) = last {
            self.written += 1;
            self.log.write(self.written, write);
        }
        if !matches!(exit, DriverExit::Failed(ChainFailure::Log { .. })) {
            self.log.settled(self.written).await;
        }
        self.shared.inbox.close();
        if self.core.members().ids.len() > 1 {
            sleep(LINGER_TIME).await;
        }
        self.transport.set_peers(Vec::new());
        self.notices.stopped();
        exit
    }

    /// The last write, for the next run. Clients whose envelopes are saved learn when these are ordered.
    fn last_write(&mut self, exit: &DriverExit) -> Option<LogWrite> {
        let (why, when) = match exit {
            DriverExit::Ended(Ended::Halted) => ("the node stopped first", "after the next start"),
            DriverExit::Ended(Ended::NotMember) => (NO_CONSENTER, "when this node is a consenter again"),
            DriverExit::Ended(Ended::LostLog { .. } | Ended::OtherType) | DriverExit::Failed(_) => {
                return None;
            }
        };
        let rest = self.backlog.take_rest();
        let write = self.core.last_write(rest)?;
        let waiting = write.saved.as_ref().map_or(0, |left| left.waiting());
        if waiting > 0 {
            self.notices.left(waiting, when);
            let reason = format!("{why}; the node keeps it and orders it {when}");
            self.backlog
                .open
                .resolve_all(&Err(TicketError::Unknown { reason }));
        }
        Some(write)
    }
}
