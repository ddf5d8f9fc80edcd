//! Sends each envelope on its own stream, as Fabric's gateway does, several at a time on one connection.
//!
//! Each stream sends one envelope and is cancelled after the response.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;

use crate::leg::{LegError, due, wait_until};
use crate::send::{Group, StreamWorkload, open};
use sdk::broadcast::BroadcastOptions;
use sdk::connection::Connection;

/// The envelopes for one connection.
pub(crate) struct SingleShotLoad {
    pub(crate) work: StreamWorkload,
    /// Submits the envelopes idempotently, if set.
    pub(crate) client: Option<sdk::Client>,
    pub(crate) group: Option<Group>,
    /// Number of concurrent streams, and the acknowledgement level.
    pub(crate) options: BroadcastOptions,
    /// Target rate for the whole run, in envelopes per second.
    pub(crate) rate: Option<u32>,
    pub(crate) timeout: Duration,
}

/// The next envelope, shared by all lanes.
#[derive(Default)]
struct SharedCursor {
    next: AtomicUsize,
    has_failed: AtomicBool,
}

impl SingleShotLoad {
    /// Returns the first error, if any.
    pub(crate) async fn run(&self, connection: &Connection) -> Option<String> {
        let cursor = SharedCursor::default();
        let lanes = (0..self.options.in_flight_max.max(1)).map(|_| self.lane(connection, &cursor));
        join_all(lanes).await.into_iter().flatten().next()
    }

    /// Sends one envelope after the other. Returns the error, if any.
    async fn lane(&self, connection: &Connection, cursor: &SharedCursor) -> Option<String> {
        while !cursor.has_failed.load(Ordering::Relaxed) && !self.work.tally.progress().is_stopped() {
            let index = self.work.at(cursor.next.fetch_add(1, Ordering::Relaxed))?;
            if let Err(error) = self.send(connection, index).await {
                cursor.has_failed.store(true, Ordering::Relaxed);
                return Some(error.to_string());
            }
        }
        None
    }

    async fn send(&self, connection: &Connection, index: usize) -> Result<(), LegError> {
        let tally = &self.work.tally;
        let due = self.rate.map(|rate| due(index, rate));
        if let Some(due) = due {
            wait_until(tally, due).await;
        }
        let options = BroadcastOptions {
            in_flight_max: 1,
            ..self.options
        };
        tally.sent(index, due.unwrap_or_else(|| tally.now()));
        if let Some(client) = &self.client {
            if client.submit_signed(tally.envelope(index)).await?.is_none() {
                return Err(LegError::NotIdempotent);
            }
            tally.acknowledged(index);
            return Ok(());
        }
        let (sender, mut responses) = open(self.group.as_ref(), connection, options);
        // Fails only if the stream has ended, in which case the response contains the reason.
        let _ = sender.send(tally.envelope(index)).await;
        let response = tokio::time::timeout(self.timeout, responses.next()).await;
        if response.map_err(|_| LegError::Silence(self.timeout))??.is_some() {
            tally.acknowledged(index);
        }
        Ok(())
    }
}
