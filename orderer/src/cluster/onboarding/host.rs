//! The interface between a follower and its channel.

use std::sync::Arc;

use configtx::Bundle;
use consensus::WriteError;
use protos::{BlockNumber, Height};

/// Decides after each config block whether a follower continues.
pub trait Host: Send + Sync {
    /// Called when block `number` is durable and `config` is active, for the join block and every later config block.
    ///
    /// [`FollowDecision::Stop`] stops the follower before it appends another block.
    fn config_applied(&self, number: BlockNumber, config: &Arc<Bundle>) -> FollowDecision;
}

/// Whether a follower continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowDecision {
    Follow,
    /// Stop: this node is now a consenter.
    Stop,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerStatus {
    /// Reported as `status` in the REST API.
    pub state: FollowerState,
    /// Number of blocks, including those that are not durable yet.
    pub height: Height,
    /// Highest height that a source has reported.
    pub known: Height,
    /// The reason that no blocks are arriving, for operators.
    pub last_error: Option<String>,
}

/// Phase of a follower (`docs/spec/behaviour.md` §4.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerState {
    /// The ledger lacks the join block.
    Onboarding,
    /// The ledger contains the join block.
    Active,
    /// The node has a system channel, and fetches no blocks until a config lists it.
    Tracking,
}

/// Why a follower has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowerEnd {
    /// Stopped on request.
    Stopped,
    /// Stopped by its host after a config block.
    Consenter,
    /// No other orderer has later blocks, so this node is still the only consenter.
    Confirmed,
    Failed(WriteError),
    /// The follower panicked with this message.
    Panicked(String),
}
