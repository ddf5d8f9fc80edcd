//! Ensures that every request that is served reaches its session's claim.
//!
//! | obstacle | response |
//! |---|---|
//! | the application delays a request or its response beyond the grace period | the request is counted at that point |
//! | served relays cannot be stored | no request is admitted until they are |

use std::sync::atomic::Ordering;

use super::{MeteredSession, RelayMeter};
use crate::relay::RelayResponse;

/// Passes a request in flight to the miner. Dropping it releases the request's reservation.
pub(crate) type CountRequest = Box<dyn FnOnce(&RelayResponse) + Send>;

/// Stops admissions until it is dropped.
pub(crate) struct Pause(RelayMeter);

impl MeteredSession {
    /// Registers a request whose number is reserved. It must be [taken](Self::take_in_flight) when it ends.
    pub(crate) fn add_in_flight(&self, number: u64, count: CountRequest) {
        self.in_flight.lock().insert(number, count);
    }

    /// Returns `None` if the request has been counted.
    pub(crate) fn take_in_flight(&self, number: u64) -> Option<CountRequest> {
        self.in_flight.lock().remove(&number)
    }
}

impl RelayMeter {
    /// Counts the requests that are in flight in sessions whose grace period ended before `beat`.
    pub(crate) fn count_overdue(&self, beat: u64) {
        let mut overdue = Vec::new();
        for session in self.0.sessions.read().values() {
            if beat > session.header.grace_end {
                overdue.extend(std::mem::take(&mut *session.in_flight.lock()).into_values());
            }
        }
        for count in overdue {
            count(&RelayResponse::default());
        }
    }

    pub(crate) fn pause(&self) -> Pause {
        self.0.pauses.fetch_add(1, Ordering::Relaxed);
        Pause(self.clone())
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.0.pauses.fetch_sub(1, Ordering::Relaxed);
    }
}
