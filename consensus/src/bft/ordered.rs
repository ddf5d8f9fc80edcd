//! Requests from this node's clients that are already in blocks. A client that resubmits such a request gets an error.
//! If an envelope was ordered before it first reached this node, the client gets no error, because the client is not at
//! fault (`docs/spec/bft.md` §3.2).

use std::collections::VecDeque;
use std::sync::{LazyLock, Mutex};

use protos::status::OUTCOME_UNKNOWN;

use super::request::RequestId;
use crate::driver::shell::lock;
use crate::request_map::RequestMap;

/// The response to a copy that may be in a forgotten block.
pub(super) static TOO_OLD: LazyLock<String> = LazyLock::new(|| {
    format!(
        "{OUTCOME_UNKNOWN}: the envelope was sent before the oldest block that this node remembers, so it may be \
         ordered already; next: search the blocks for it before you resend it"
    )
});

const REMEMBERED_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct OrderedRequests(Mutex<RecentRequests>);

#[derive(Debug, Default)]
struct RecentRequests {
    known: RequestMap<()>,
    /// Oldest first.
    order: VecDeque<RequestId>,
}

impl OrderedRequests {
    pub(super) fn add(&self, request: RequestId) {
        let mut remembered = lock(&self.0);
        if remembered.known.insert(request, ()).is_some() {
            return;
        }
        remembered.order.push_back(request);
        if remembered.order.len() > REMEMBERED_MAX
            && let Some(oldest) = remembered.order.pop_front()
        {
            remembered.known.remove(&oldest);
        }
    }

    pub(super) fn contains(&self, request: &RequestId) -> bool {
        lock(&self.0).known.contains_key(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(number: usize) -> RequestId {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&(number as u64).to_be_bytes());
        RequestId { client: [0; 32], id }
    }

    #[test]
    fn most_recent_requests_are_remembered() {
        let ordered = OrderedRequests::default();
        for number in 0..=REMEMBERED_MAX {
            ordered.add(request(number));
            ordered.add(request(number));
        }
        assert!(!ordered.contains(&request(0)));
        assert!(ordered.contains(&request(1)));
        assert!(ordered.contains(&request(REMEMBERED_MAX)));
    }
}
