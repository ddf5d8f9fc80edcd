//! Contract events, grouped by block range.

use alloy_primitives::B256;

/// An event of the contract.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChainEvent {
    /// A deposit for an account of the channel.
    Deposited(Deposit),
    /// The redemption with this number was paid.
    Released(u64),
}

/// A deposit of ether for an account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deposit {
    /// Hash of the deposit's transaction, which does not depend on the block.
    pub(crate) transaction: B256,
    /// Index of the deposit's log within the transaction.
    pub(crate) position: u32,
    /// The account on the channel.
    pub(crate) account: B256,
    /// Amount, in units of the asset.
    pub(crate) amount: u64,
}

/// Consecutive blocks, as read from a provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Blocks {
    /// Number of the first block.
    pub(crate) first: u64,
    /// Number of the last block.
    pub(crate) last: u64,
    /// Hash of the first block's parent.
    pub(crate) before: B256,
    /// Hash of the last block.
    pub(crate) end: B256,
    /// The blocks' events, in order.
    pub(crate) events: Vec<ChainEvent>,
}
