//! [`Requirements`]: the rules that a node applies to a channel because of its consensus type.

use configtx::Bundle;
use protos::wire::common::Block;

/// Declared by [`Membership::requirements`](crate::Membership::requirements). The default, all false, suits a crash
/// fault tolerant type whose blocks each node signs alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "the requirements are independent")]
pub struct Requirements {
    /// The policy `BlockValidation` demands the signatures of a quorum of the [listed](crate::Member::listed) consenters, of
    /// which fewer than a third are faulty. So signatures alone prove a block, and the word of one orderer proves nothing.
    pub signature_quorum: bool,
    /// Normal envelopes must be endorser transactions.
    pub endorser_transactions_only: bool,
    /// Members are identified by their entry among the listed consenters: by its enrolment key, and by an id that they keep
    /// after losing their log.
    pub listed_identities: bool,
    /// Members validate each other's envelopes and configs, so all must reach the same verdict. Signatures are verified
    /// singly, and an accepted config update is not subject to the checks of intake again.
    pub verifies_proposals: bool,
    /// Members recognise resent envelopes by the blocks of a [`HistoryWindow`]. A node never prunes these blocks, and fetches
    /// them when it joins at a recent block.
    pub rejects_duplicates: bool,
}

impl Requirements {
    /// Those of the consensus type that `config` names. May take a lock: keep the result for work on each envelope.
    pub fn for_config(config: &Bundle) -> Self {
        Self::for_type(&config.orderer().consensus_type.kind)
    }

    /// Those of a built-in or [registered](crate::register_consenter) type; the default for an unknown one.
    pub fn for_type(kind: &str) -> Self {
        crate::table::requirements(kind)
    }
}

/// Bytes of the newest blocks in which duplicates are recognised. The newest block counts even if it is larger.
pub const HISTORY_BYTES: usize = 16 << 20;

/// Selects the blocks within [`HISTORY_BYTES`], going back from the newest one.
#[derive(Debug, Default)]
pub struct HistoryWindow {
    bytes: Option<usize>,
}

impl HistoryWindow {
    /// Takes the next older block. Returns false if the history ends after it.
    pub fn includes(&mut self, block: &Block) -> bool {
        let is_newest = self.bytes.is_none();
        let bytes = self.bytes.unwrap_or(0).saturating_add(data_bytes(block));
        self.bytes = Some(bytes);
        is_newest || bytes <= HISTORY_BYTES
    }
}

/// A block's share of [`HISTORY_BYTES`].
pub(crate) fn data_bytes(block: &Block) -> usize {
    /// The memory that the history needs for a request of any size.
    const BYTES_MIN: usize = 512;
    let entries = block.data.as_ref().map_or(&[][..], |data| &data.data);
    entries.iter().map(|entry| entry.len().max(BYTES_MIN)).sum()
}
