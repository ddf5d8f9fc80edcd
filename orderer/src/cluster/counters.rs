//! Counters for rejected incoming and dropped outgoing cluster messages.

use std::sync::atomic::{AtomicU64, Ordering};

use consensus::transport::MessageKind;

/// Reason for rejecting a message from another orderer. Every rejection closes the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RefusalReason {
    /// The caller presented no TLS certificate.
    NoCertificate,
    /// This node does not order the channel.
    UnknownChannel,
    /// The caller's public key belongs to no consenter of the channel.
    NotAuthorized,
    /// The bytes cannot be decoded.
    Undecodable,
    /// The message is neither a consensus message nor an envelope.
    NeitherKind,
    /// The message exceeds the receive limit, or a forwarded envelope exceeds the limits of its channel.
    TooLarge,
    /// The consenter rejected the message.
    Bad,
    /// The chain is stopped, or has no cluster.
    NotRunning,
    /// No leader is available to order an envelope forwarded by another implementation.
    NoLeader,
}

impl RefusalReason {
    pub const ALL: [Self; REASONS] = [
        Self::NoCertificate,
        Self::UnknownChannel,
        Self::NotAuthorized,
        Self::Undecodable,
        Self::NeitherKind,
        Self::TooLarge,
        Self::Bad,
        Self::NotRunning,
        Self::NoLeader,
    ];

    /// Returns the metric label.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoCertificate => "no_certificate",
            Self::UnknownChannel => "unknown_channel",
            Self::NotAuthorized => "not_authorized",
            Self::Undecodable => "undecodable",
            Self::NeitherKind => "neither_kind",
            Self::TooLarge => "too_large",
            Self::Bad => "bad",
            Self::NotRunning => "not_running",
            Self::NoLeader => "no_leader",
        }
    }
}

const REASONS: usize = 9;
const KINDS: usize = 3;

/// Totals since the process started.
#[derive(Debug, Default)]
pub struct Counters {
    refused: [AtomicU64; REASONS],
    inbox_full: AtomicU64,
    dropped: [AtomicU64; KINDS],
    connections: AtomicU64,
    streams_stalled: AtomicU64,
}

impl Counters {
    /// Returns the number of calls and messages rejected for `reason`.
    pub fn refused(&self, reason: RefusalReason) -> u64 {
        read(&self.refused[reason as usize])
    }

    /// Returns the number of received messages dropped because the chain's inbox was full.
    pub fn inbox_full(&self) -> u64 {
        read(&self.inbox_full)
    }

    /// Returns the number of outgoing messages dropped because their queue was full.
    pub fn dropped(&self, kind: MessageKind) -> u64 {
        read(&self.dropped[kind as usize])
    }

    /// Returns the number of outgoing connections.
    pub fn connections(&self) -> u64 {
        read(&self.connections)
    }

    /// Returns the number of outgoing streams closed because the peer stopped reading.
    pub fn streams_stalled(&self) -> u64 {
        read(&self.streams_stalled)
    }

    pub(super) fn count_refused(&self, reason: RefusalReason) {
        count(&self.refused[reason as usize]);
    }

    pub(super) fn count_inbox_full(&self) {
        count(&self.inbox_full);
    }

    pub(super) fn count_dropped(&self, kind: MessageKind) {
        count(&self.dropped[kind as usize]);
    }

    pub(super) fn count_connection(&self) {
        count(&self.connections);
    }

    pub(super) fn count_stalled(&self) {
        count(&self.streams_stalled);
    }
}

fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

fn read(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
