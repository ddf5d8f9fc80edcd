//! The flow-control windows of an HTTP/2 connection.
//!
//! A window bounds both the memory for unread input and the throughput, which is at most one window per round trip. So a
//! connection starts with small windows, and gets large ones only after its peer has authenticated.

use std::sync::{Arc, Weak};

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

/// Lets a handler enlarge the receive windows of its connection, or close the connection to free them.
#[derive(Clone, Debug, Default)]
pub struct ReceiveWindow(Arc<Signals>);

/// Refers to a [`ReceiveWindow`] until its connection has ended and no handler has a clone of it.
#[derive(Debug)]
pub struct WeakWindow(Weak<Signals>);

#[derive(Debug, Default)]
struct Signals {
    widen: CancellationToken,
    close: CancellationToken,
}

impl ReceiveWindow {
    /// Enlarges the windows of all current and future streams. Call this only for an authenticated peer.
    pub fn widen(&self) {
        self.0.widen.cancel();
    }

    pub fn is_wide(&self) -> bool {
        self.0.widen.is_cancelled()
    }

    pub(crate) async fn widened(&self) {
        self.0.widen.cancelled().await;
    }

    /// Closes the connection without waiting for its calls. Their unread input stays in memory until they drop it.
    pub fn close(&self) {
        self.0.close.cancel();
    }

    /// Completes after [`close`](Self::close), but not when the connection ends for another reason.
    pub async fn closed(&self) {
        self.0.close.cancelled().await;
    }

    pub fn downgrade(&self) -> WeakWindow {
        WeakWindow(Arc::downgrade(&self.0))
    }
}

impl WeakWindow {
    pub fn upgrade(&self) -> Option<ReceiveWindow> {
        self.0.upgrade().map(ReceiveWindow)
    }

    pub fn refers_to(&self, window: &ReceiveWindow) -> bool {
        std::ptr::eq(self.0.as_ptr(), Arc::as_ptr(&window.0))
    }
}
