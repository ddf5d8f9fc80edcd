//! End of a driver: waits for open writes, since another task takes over the ledger; saves pending envelopes for the
//! next run, unless the chain has failed; and resolves all tickets.

use std::time::Duration;

use futures::stream::StreamExt;
use tokio::time::sleep;

use super::Driver;
use crate::chain::{ChainFailure, Ended, Submission};
use crate::lifecycle::{DriverExit, NO_CONSENTER, OTHER_TYPE};
use crate::raft::core::Notice;
use crate::raft::inbox::InboxMessage;
use crate::raft::log::LogWrite;
use crate::ticket::TicketError;
use crate::transport::ClusterMessage;

/// Time to send the last messages before connections are closed.
const LINGER_TIME: Duration = Duration::from_millis(200);

/// When the saved envelopes of a removed member are ordered.
const BACK: &str = "when this node is a consenter again";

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
        let count = self.shared.inbox.close().len();
        if count > 0 {
            let reason = "the chain has ended".to_owned();
            self.notices.notice(&Notice::GivenUp { count, reason });
        }
        if exit != DriverExit::Ended(Ended::Halted) || self.core.status().members.len() > 1 {
            sleep(LINGER_TIME).await;
        }
        self.transport.set_peers(Vec::new());
        self.notices.stopped();
        exit
    }

    /// The last write, for the next run or a follower. Clients whose envelopes are saved learn when these are ordered.
    fn last_write(&mut self, exit: &DriverExit) -> Option<LogWrite> {
        let DriverExit::Ended(ended) = exit else {
            return None;
        };
        let (why, when) = match ended {
            Ended::Halted => ("the node stopped first", "after the next start"),
            Ended::NotMember => (NO_CONSENTER, BACK),
            Ended::LostLog { reason } => (&reason[..], BACK),
            Ended::OtherType => (OTHER_TYPE, "under that type"),
        };
        let rest = self.take_rest();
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

    /// Accepted envelopes that were not passed to the core.
    fn take_rest(&mut self) -> Vec<Submission> {
        let mut rest = self.backlog.take_rest();
        let received = self.received.drain(..).rev();
        rest.extend(
            received
                .chain(self.shared.inbox.close())
                .filter_map(unmarked_submission),
        );
        rest
    }
}

/// Envelopes without a mark are not retransmitted by their sender.
fn unmarked_submission((_, message): InboxMessage) -> Option<Submission> {
    match message {
        ClusterMessage::Submit {
            envelope,
            config_seq,
            mark: None,
        } => Some(Submission::forwarded(envelope, config_seq)),
        _ => None,
    }
}
