//! The trace of a simulation: a hash that detects nondeterminism, and readable lines.

use std::fmt::Display;
use std::hash::{DefaultHasher, Hash, Hasher};

use consensus::ticket::{Outcome, TicketId};
use consensus::{Peer, TicketError};

use super::Micros;

#[derive(Debug, Default)]
pub struct Trace {
    hasher: DefaultHasher,
    pub(super) verbose: bool,
    pub(super) events: u64,
}

impl Trace {
    /// Adds a value to the hash.
    pub fn record(&mut self, value: impl Hash) {
        value.hash(&mut self.hasher);
    }

    /// Prints a line such as `3.250000 n1 ...` if the trace is verbose.
    pub(super) fn line<T: Display>(&self, now: Micros, node: usize, text: impl FnOnce() -> T) {
        if self.verbose {
            let (seconds, micros) = (now.0 / 1_000_000, now.0 % 1_000_000);
            println!("{seconds:>3}.{micros:06} n{node} {}", text());
        }
    }

    pub(super) fn hash(&self) -> u64 {
        self.hasher.finish()
    }
}

pub fn format_ids(peers: &[Peer]) -> String {
    format!("{:?}", peers.iter().map(|peer| peer.id.0).collect::<Vec<_>>())
}

pub fn format_resolve(tickets: &[TicketId], outcome: &Outcome) -> String {
    let tickets: Vec<_> = tickets.iter().map(|ticket| ticket.0).collect();
    format!(
        "Resolve {tickets:?}: {:?}",
        outcome.as_ref().map_err(TicketError::to_string)
    )
}
