//! Writes the saves of a [`Saver`] to the log, and acknowledges their envelopes once they are synced and held.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use protos::ChannelId;

use crate::driver::open_tickets::OpenTickets;
use crate::saving::{HOLD_TIMEOUT, Saver, Unordered};
use crate::ticket::TicketError;
use crate::wal::writer::ChannelLog;
use crate::wal::{LogError, LogWrite, Save, SharedWal};

pub(crate) const OVERDUE: &str =
    "this node cannot save envelopes, because the disk of Consensus.WALDir is full or too slow";

pub(crate) struct Saves {
    pub(crate) saver: Saver,
    channel: ChannelId,
    /// A separate handle, so that the core numbers its writes alone.
    log: ChannelLog,
    /// Number of the last write.
    written: u64,
    /// Read by the chain, which then refuses envelopes.
    is_overdue: Arc<AtomicBool>,
}

impl Saves {
    pub(crate) fn new(
        saver: Saver,
        channel: ChannelId,
        wal: &SharedWal,
        is_overdue: Arc<AtomicBool>,
    ) -> Self {
        Self {
            saver,
            log: wal.writer.channel(channel.clone()),
            channel,
            written: 0,
            is_overdue,
        }
    }

    pub(crate) fn tick(&mut self, interval: Duration, tickets: &OpenTickets) {
        self.saver.tick(interval);
        if self.saver.is_overdue() {
            self.is_overdue.store(true, Ordering::Relaxed);
            let reason = OVERDUE.to_owned();
            tickets.fail_unsaved(&Err(TicketError::Unknown { reason }));
        } else if self.saver.take_hold_timeout() {
            let seconds = HOLD_TIMEOUT.as_secs();
            let reason = format!("no other consenter has confirmed the envelope within {seconds} seconds");
            tickets.fail_unsaved(&Err(TicketError::Unknown { reason }));
        }
    }

    /// Starts a save if one is due, and sends the acknowledgements that are due.
    pub(crate) fn poll(&mut self, is_disk_idle: bool, core: &impl Unordered, tickets: &mut OpenTickets) {
        let save = self.saver.poll(is_disk_idle, core);
        self.execute(save, core, tickets);
    }

    /// Completes when the open save is durable or has failed. Pass the result to [`finish`](Self::finish). Cancel safe.
    pub(crate) async fn settled(&mut self) -> Result<(), LogError> {
        if !self.saver.is_writing() {
            return std::future::pending().await;
        }
        self.log.settled(self.written).await
    }

    /// Ends a save that has become durable. The next [`poll`](Self::poll) acknowledges its envelopes.
    pub(crate) fn finish(&mut self) {
        self.is_overdue.store(false, Ordering::Relaxed);
        self.saver.written();
    }

    /// Brings the log up to date for a core that has stopped. Cancel safe.
    pub(crate) async fn flush(
        &mut self,
        core: &impl Unordered,
        tickets: &mut OpenTickets,
    ) -> Result<(), LogError> {
        loop {
            let save = self.saver.save(core);
            self.execute(save, core, tickets);
            if !self.saver.is_writing() {
                break;
            }
            self.settled().await?;
            self.finish();
        }
        let count = core.unordered().count();
        if count > 0 && core.searched().is_some() {
            tracing::warn!(
                channel = %self.channel,
                "{count} accepted envelopes are not in a block yet: they were saved and will be ordered when this node \
                 orders the channel again"
            );
        }
        Ok(())
    }

    fn execute(&mut self, save: Option<Box<Save>>, core: &impl Unordered, tickets: &mut OpenTickets) {
        if let Some(through) = self.saver.acknowledge(core) {
            tickets.saved(through);
        }
        if save.is_some() {
            self.written += 1;
            let write = LogWrite {
                save,
                ..LogWrite::default()
            };
            self.log.write(self.written, write);
        }
    }
}
