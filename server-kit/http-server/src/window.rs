//! The flow-control windows of an HTTP/2 connection.
//!
//! A window bounds both the memory for unread input and the throughput, which is at most one window per round trip. So a
//! connection starts with small windows, and gets large ones only after its peer has authenticated.

use tokio_util::sync::CancellationToken;

/// Window sizes in bytes. The connection window is larger than the stream window, so that a few paused streams do not
/// block the others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WindowSizes {
    pub(crate) stream: u32,
    pub(crate) connection: u32,
}

/// Allows 20 MiB/s per stream at a round trip of 50 ms.
pub(crate) const INITIAL: WindowSizes = WindowSizes {
    stream: 1 << 20,
    connection: 8 << 20,
};

/// Allows 100 MiB/s per stream at a round trip of 150 ms.
pub(crate) const WIDE: WindowSizes = WindowSizes {
    stream: 16 << 20,
    connection: 128 << 20,
};

/// Lets a handler enlarge the receive windows of its connection.
#[derive(Clone, Debug, Default)]
pub struct ReceiveWindow(CancellationToken);

impl ReceiveWindow {
    /// Enlarges the windows of all current and future streams. Call this only for an authenticated peer.
    pub fn widen(&self) {
        self.0.cancel();
    }

    pub(crate) async fn widened(&self) {
        self.0.cancelled().await;
    }
}
