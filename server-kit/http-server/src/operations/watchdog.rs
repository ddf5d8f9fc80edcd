//! Feeds systemd's watchdog while `/healthz` succeeds, so that systemd restarts a process that is running but
//! unhealthy.
//!
//! See `sd_notify(3)` and `sd_watchdog_enabled(3)` for the protocol.

use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use super::health::FailedCheck;
use super::systemd::address;

/// Several notifications are sent per timeout period, so that one late notification does not cause a restart.
const NOTIFICATIONS_PER_TIMEOUT: u32 = 4;

#[derive(Debug)]
pub(super) struct Watchdog {
    address: SocketAddr,
    interval: Duration,
}

impl Watchdog {
    /// Returns `None` unless systemd has enabled its watchdog for this process.
    pub(super) fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Option<Self> {
        if variable("WATCHDOG_PID").is_some_and(|pid| pid != std::process::id().to_string()) {
            return None;
        }
        let micros = variable("WATCHDOG_USEC")?
            .parse()
            .ok()
            .filter(|micros| *micros > 0)?;
        Some(Self {
            address: address(&variable("NOTIFY_SOCKET")?).ok()?,
            interval: Duration::from_micros(micros) / NOTIFICATIONS_PER_TIMEOUT,
        })
    }

    /// Never returns.
    pub(super) async fn run(self, failed_checks: impl Fn() -> Vec<FailedCheck>) {
        loop {
            self.feed(&failed_checks());
            tokio::time::sleep(self.interval).await;
        }
    }

    fn feed(&self, failed_checks: &[FailedCheck]) {
        if let Some(FailedCheck { component, reason }) = failed_checks.first() {
            tracing::error!(
                "health check of {component} failed: {reason}; systemd will restart this process"
            );
        } else if let Err(error) = self.notify() {
            tracing::warn!("cannot notify systemd's watchdog: {error}");
        }
    }

    fn notify(&self) -> io::Result<()> {
        let socket = UnixDatagram::unbound()?;
        // A full queue must not block the thread that answers probes.
        socket.set_nonblocking(true)?;
        socket.send_to_addr(b"WATCHDOG=1", &self.address).map(drop)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    fn watchdog(socket: &str, pid: u32) -> Option<Watchdog> {
        Watchdog::from_environment(|name| match name {
            "NOTIFY_SOCKET" => Some(socket.to_owned()),
            "WATCHDOG_USEC" => Some("60000000".to_owned()),
            "WATCHDOG_PID" => Some(pid.to_string()),
            _ => None,
        })
    }

    #[test]
    fn watchdog_is_fed_only_while_healthy() {
        let name = format!("@ordain-test-{}", uuid::Uuid::new_v4());
        let systemd = UnixDatagram::bind_addr(&address(&name).unwrap()).unwrap();
        systemd.set_nonblocking(true).unwrap();
        let (watchdog, mut received) = (watchdog(&name, std::process::id()).unwrap(), [0; 32]);
        assert_eq!(watchdog.interval, Duration::from_secs(15));

        watchdog.feed(&[]);
        let length = systemd.recv(&mut received).unwrap();
        assert_eq!(&received[..length], b"WATCHDOG=1");

        watchdog.feed(&[FailedCheck {
            component: "raft log".to_owned(),
            reason: "sync failed".to_owned(),
        }]);
        assert_eq!(
            systemd.recv(&mut received).unwrap_err().kind(),
            io::ErrorKind::WouldBlock
        );
    }

    #[test]
    fn watchdog_of_another_process_is_ignored() {
        assert!(watchdog("@unused", std::process::id() + 1).is_none());
    }
}
