//! The bytes that all BFT channels of a node have pending, because these channels share the links to the other nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// One channel's part of the node's total. Dropping it subtracts that part.
pub(in crate::bft) struct LinkBacklog {
    total: Arc<AtomicUsize>,
    own: usize,
}

impl LinkBacklog {
    pub(in crate::bft) fn new(total: Arc<AtomicUsize>) -> Self {
        Self { total, own: 0 }
    }

    /// Publishes this channel's bytes, and returns the bytes of the other channels.
    pub(super) fn exchange(&mut self, own: usize) -> usize {
        let old = std::mem::replace(&mut self.own, own);
        self.total.fetch_add(own.wrapping_sub(old), Ordering::Relaxed) - old
    }
}

impl Drop for LinkBacklog {
    fn drop(&mut self) {
        self.exchange(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_channel_sees_the_bytes_of_the_running_others() {
        let total = Arc::default();
        let [mut first, mut second] = [(); 2].map(|()| LinkBacklog::new(Arc::clone(&total)));
        assert_eq!((first.exchange(50), second.exchange(7)), (0, 50));
        assert_eq!((first.exchange(20), second.exchange(7)), (7, 20));
        drop(first);
        assert_eq!(second.exchange(7), 0);
    }
}
