//! Sends changes to a statsd server each interval (`docs/spec/dropin.md` §9).
//!
//! | module | contents |
//! |---|---|
//! | `lines` | the format, and the changes since the last flush; pure |
//! | `connection` | UDP packets, or a TCP connection that is replaced when it breaks |
//!
//! Changes that could not be sent are included in the next write, so no count is lost while the server is unavailable.
//! Nothing blocks on this task.

mod connection;
mod lines;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use crate::registry::FamilySnapshot;
use connection::Connection;
use lines::SentValues;

/// Timeout for the final flush at shutdown.
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statsd {
    pub network: Network,
    /// `HOST:PORT`.
    pub address: String,
    pub write_interval: Duration,
    /// Prefix for all metric names, separated from the name by a dot. May be empty.
    pub prefix: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    Udp,
    Tcp,
}

/// Returns the current values. May block.
type Collect = Arc<dyn Fn() -> Vec<FamilySnapshot> + Send + Sync>;

/// Sends the values of `collect` every interval until `stop` is cancelled, and then once more.
pub async fn run(
    collect: impl Fn() -> Vec<FamilySnapshot> + Send + Sync + 'static,
    settings: Statsd,
    stop: CancellationToken,
) {
    let mut writer = Writer {
        connection: Connection::to(settings.network, settings.address.clone()),
        prefix: prefix(&settings.prefix),
        sent: SentValues::default(),
        collect: Arc::new(collect),
        has_failed: false,
        settings,
    };
    let mut turns = interval(writer.settings.write_interval);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = turns.tick() => writer.write().await,
            () = stop.cancelled() => break,
        }
    }
    // On timeout, the final values are lost.
    let _ = tokio::time::timeout(FINAL_FLUSH_TIMEOUT, writer.write()).await;
}

/// Adds a dot, unless the prefix is empty.
fn prefix(prefix: &str) -> String {
    match prefix {
        "" => String::new(),
        dotted if dotted.ends_with('.') => dotted.to_owned(),
        bare => format!("{bare}."),
    }
}

struct Writer {
    collect: Collect,
    settings: Statsd,
    prefix: String,
    connection: Connection,
    /// The values last sent to the server.
    sent: SentValues,
    has_failed: bool,
}

impl Writer {
    async fn write(&mut self) {
        let collect = Arc::clone(&self.collect);
        let Ok(families) = tokio::task::spawn_blocking(move || collect()).await else {
            return; // the runtime is shutting down
        };
        let (lines, now) = self.sent.since(&families, &self.prefix);
        match self.connection.send(&lines).await {
            Ok(()) => {
                self.sent = now;
                self.log_recovery();
            }
            Err(error) => self.log_failure(&error.to_string()),
        }
    }

    fn log_failure(&mut self, error: &str) {
        if !std::mem::replace(&mut self.has_failed, true) {
            let address = &self.settings.address;
            tracing::warn!("cannot send metrics to the statsd server {address} (will retry): {error}");
        }
    }

    fn log_recovery(&mut self) {
        if std::mem::take(&mut self.has_failed) {
            let address = &self.settings.address;
            tracing::info!("resumed sending metrics to the statsd server {address}");
        }
    }
}

#[cfg(test)]
mod tests;
