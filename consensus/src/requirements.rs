//! [`Requirements`]: the rules that a node applies to a channel because of its consensus type.

use configtx::Bundle;
use protos::wire::common::{Block, HeaderType};

/// Declared by [`Membership::requirements`](crate::Membership::requirements). The default, all false, suits a crash
/// fault tolerant type whose blocks each node signs alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "the requirements are independent")]
pub struct Requirements {
    /// The `BlockValidation` policy requires signatures from a quorum of the [listed](crate::Member::listed)
    /// consenters, fewer than a third of which are faulty. Signatures alone therefore prove a block, and no single
    /// orderer is trusted.
    pub signature_quorum: bool,
    /// Normal envelopes must be endorser transactions.
    pub endorser_transactions_only: bool,
    /// Members are identified by their entry among the listed consenters: by its enrolment key, and by an id that they keep
    /// after losing their log.
    pub listed_identities: bool,
    /// Members validate each other's envelopes and configs, so all must reach the same result. Signatures are verified
    /// individually, and intake checks are not repeated for an accepted config update.
    pub verifies_proposals: bool,
    /// Members detect resubmitted envelopes by checking the blocks in a [`HistoryWindow`]. A node never prunes these
    /// blocks, and fetches them when it joins at a recent block.
    pub rejects_duplicates: bool,
}

impl Requirements {
    /// Returns the requirements of the consensus type in `config`. May acquire a lock, so cache the result for
    /// per-envelope work.
    pub fn for_config(config: &Bundle) -> Self {
        Self::for_type(&config.orderer().consensus_type.kind)
    }

    /// Returns the requirements of a built-in or [registered](crate::register_consenter) type, or the default for an
    /// unknown type.
    pub fn for_type(kind: &str) -> Self {
        crate::table::requirements(kind)
    }
}

/// The rule of [`Requirements::endorser_transactions_only`].
pub fn is_endorser_transaction(header_type: i32) -> bool {
    header_type == HeaderType::EndorserTransaction as i32
}

/// Total size in bytes of the newest blocks that are checked for duplicates. The newest block is always included, even
/// if it exceeds this size.
pub const HISTORY_BYTES: usize = 16 << 20;

/// Selects the blocks within [`HISTORY_BYTES`], going back from the newest one.
#[derive(Debug)]
pub struct HistoryWindow {
    bytes: Option<usize>,
    bytes_max: usize,
}

impl Default for HistoryWindow {
    fn default() -> Self {
        Self::new(HISTORY_BYTES)
    }
}

impl HistoryWindow {
    /// Creates a window with a custom size.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes: None,
            bytes_max,
        }
    }

    /// Adds the next older block. Returns false if that block is outside the window.
    pub fn includes(&mut self, block: &Block) -> bool {
        let is_newest = self.bytes.is_none();
        let bytes = self.bytes.unwrap_or(0).saturating_add(data_bytes(block));
        self.bytes = Some(bytes);
        is_newest || bytes <= self.bytes_max
    }
}

/// Returns the number of bytes that a block counts toward [`HISTORY_BYTES`].
pub(crate) fn data_bytes(block: &Block) -> usize {
    /// Minimum memory that the history uses per request.
    const BYTES_MIN: usize = 512;
    let entries = block.data.as_ref().map_or(&[][..], |data| &data.data);
    entries.iter().map(|entry| entry.len().max(BYTES_MIN)).sum()
}
