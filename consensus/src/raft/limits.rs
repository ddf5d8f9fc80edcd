//! The limits of a Raft core that no setting changes. Nodes use the defaults; the simulation draws smaller values.

use std::time::Duration;

/// Every value must be at least 1.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// Ledger writes in flight; one sync covers them all.
    pub open_writes: usize,
    /// Bytes of ledger writes in flight. One write is always allowed. A single member also stops proposing at this
    /// backlog, because more blocks would only queue behind these writes.
    pub open_bytes: usize,
    /// Backlog (committed bytes that are not in the ledger yet) at which a leader stops proposing.
    pub leader_backlog_bytes: usize,
    /// Backlog at which a follower drops appends. It requests them again at half of this backlog.
    pub backlog_bytes: usize,
    /// Bytes of entries that are not durable yet, at which a follower drops appends. A leader pauses at half of it.
    pub unsynced_bytes: usize,
    /// `Ready`s that wait for the disk. Each heartbeat adds one. A leader pauses at half of it.
    pub held_readies: usize,
    /// A leader queues, and a holder keeps, per sender, this many times the bytes that a member may have pending. The margin covers the
    /// queue's overhead and envelopes that the sender has given up. The sender retransmits the rest.
    pub forwarded_factor: usize,
    /// Leadership transfers per config, after which a leader drops its own update that requires them, or steps down for a
    /// forwarded one. Otherwise two members that are both to be removed would transfer leadership forever.
    pub transfers: u32,
    /// Bytes of committed entries that raft hands over at a time.
    pub committed_bytes: usize,
    /// Bytes of entries from which a leader asks a follower what has arrived, instead of sending more on a heartbeat.
    pub large_append_bytes: usize,
    /// Bytes of pending envelopes, sized for high-latency links. Two batches are always allowed.
    pub pending_bytes: usize,
    /// Pending envelopes that need no save expire after this time, or after four election timeouts if that is longer.
    pub pending_timeout: Duration,
    /// The checkpoint interval if the config sets none.
    pub checkpoint_bytes: usize,
    /// Minimum number of blocks retained before a checkpoint. Fabric's orderer writes a block without consenter
    /// metadata if a snapshot is only one block ahead of it.
    pub kept_blocks: u64,
    /// Entries stay in the log for one or two of these intervals, so that a follower needs no snapshot after a restart.
    pub sweep_interval: Duration,
    /// Bytes of old entries that justify a checkpoint.
    pub sweep_bytes: usize,
    /// A leader retains up to this many times more bytes for an active follower. Under load, the follower would
    /// otherwise need a new snapshot each time it had fetched the blocks of the previous one.
    pub catch_up_factor: usize,
    /// Envelopes that are revalidated per event.
    pub checks: usize,
    /// Envelopes that are remembered for idempotent submission.
    pub history_requests: usize,
    /// Ticks for which the leader's list of active members must be stable before it is sent.
    pub stable_ticks: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            open_writes: 64,
            open_bytes: 16 << 20,
            leader_backlog_bytes: 32 << 20,
            backlog_bytes: 64 << 20,
            unsynced_bytes: 64 << 20,
            held_readies: 8192,
            forwarded_factor: 4,
            transfers: 5,
            committed_bytes: 16 << 20,
            large_append_bytes: 64 << 10,
            pending_bytes: 16 << 20,
            pending_timeout: Duration::from_mins(1),
            checkpoint_bytes: 16 << 20,
            kept_blocks: 4,
            sweep_interval: Duration::from_secs(30),
            sweep_bytes: 256 << 10,
            catch_up_factor: 32,
            checks: 256,
            history_requests: crate::history::REQUESTS_MAX,
            stable_ticks: 4,
        }
    }
}
