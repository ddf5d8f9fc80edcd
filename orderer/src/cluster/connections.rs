//! Limits the connections of one caller, and thereby the memory in their flow-control windows (ADR 018).

use http_server::window::{ReceiveWindow, WeakWindow};
use parking_lot::Mutex;

/// A member has one connection for each kind of message.
const KINDS: usize = 3;
/// A member needs separate connections for channels that list different addresses or CAs for this node, and for
/// channels that exceed the streams of one connection. This many such sets are allowed for.
const VARIANTS_MAX: usize = 16;
/// Only the connections for blocks and for envelopes need large windows.
const WIDE_MAX: usize = 2;

/// The connections of one caller, oldest first. One that has ended counts until its streams have dropped their input.
#[derive(Debug, Default)]
pub(super) struct Connections(Mutex<Vec<WeakWindow>>);

impl Connections {
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().iter().all(|window| window.upgrade().is_none())
    }

    /// Counts the connection of a new stream. Returns whether this has closed another connection. The oldest one is
    /// closed, because a restarted member's old connections may be half-open.
    pub(super) fn admit(&self, window: &ReceiveWindow, count_channels: impl FnOnce() -> usize) -> bool {
        let mut windows = self.0.lock();
        if windows.iter().any(|known| known.refers_to(window)) {
            return false;
        }
        windows.retain(|known| known.upgrade().is_some());
        windows.push(window.downgrade());
        let excess = windows.len().saturating_sub(connections_max(count_channels()));
        for oldest in windows.drain(..excess).filter_map(|oldest| oldest.upgrade()) {
            oldest.close();
        }
        excess > 0
    }

    /// Enlarges the windows of a connection, unless enough of the caller's connections have large windows.
    pub(super) fn widen(&self, window: &ReceiveWindow) {
        let windows = self.0.lock();
        let open = windows.iter().filter_map(WeakWindow::upgrade);
        if open.filter(ReceiveWindow::is_wide).count() < WIDE_MAX {
            window.widen();
        }
    }
}

/// Includes one spare set for connections that are being replaced.
fn connections_max(channels: usize) -> usize {
    KINDS * (channels.clamp(1, VARIANTS_MAX) + 1)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn admitted(connections: &Connections, count: usize, channels: usize) -> Vec<ReceiveWindow> {
        let windows: Vec<_> = (0..count).map(|_| ReceiveWindow::default()).collect();
        for window in &windows {
            connections.admit(window, || channels);
            assert!(!connections.admit(window, || channels), "a second stream");
        }
        windows
    }

    #[test]
    fn oldest_connections_above_the_limit_are_closed() {
        for (channels, limit) in [(0, 6), (1, 6), (2, 9), (1000, 51)] {
            let windows = admitted(&Connections::default(), limit + 2, channels);
            let is_closed = |at: &usize| windows[*at].closed().now_or_never().is_some();
            assert_eq!((0..windows.len()).filter(is_closed).collect::<Vec<_>>(), [0, 1]);
        }
    }

    #[test]
    fn large_windows_pass_to_a_new_connection_when_one_ends() {
        let connections = Connections::default();
        let mut windows = admitted(&connections, 3, 1);
        for window in &windows {
            connections.widen(window);
        }
        assert!(windows[1].is_wide() && !windows[2].is_wide());
        windows.remove(0);
        connections.widen(&windows[1]);
        assert!(windows[1].is_wide());
        windows.clear();
        assert!(connections.is_empty());
    }
}
