//! The only way in which a saved envelope leaves a node.

use std::fmt;

use protos::ChannelId;

use crate::meter::ChainMeter;

/// Why a saved envelope leaves this node. An outage, maintenance mode, a config that the node is only replaying and a
/// change of the consensus type are no reasons. The texts are details for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    /// It is in a block. All other reasons are losses.
    Ordered,
    /// The channel's current config rejects it permanently.
    Rejected(String),
    /// A working leader keeps refusing it.
    Refused(String),
    /// The node cannot know whether it was ordered.
    Untraceable(String),
    /// The operator has asked for that.
    Discarded,
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ordered => write!(f, "they are in a block"),
            Self::Rejected(reason) => write!(f, "the current config rejects them: {reason}"),
            Self::Refused(reason) => write!(f, "the leader refuses them: {reason}"),
            Self::Untraceable(reason) => write!(f, "it is unknown whether they were ordered: {reason}"),
            Self::Discarded => write!(f, "the operator has discarded them"),
        }
    }
}

/// The losses of one channel that have not been reported yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "losses must be reported"]
pub struct Exits {
    losses: Vec<(usize, Exit)>,
}

impl Exits {
    /// Records that `count` saved envelopes leave this node.
    pub fn leave(&mut self, count: usize, exit: &Exit) {
        if count == 0 || *exit == Exit::Ordered {
            return;
        }
        match self.losses.last_mut() {
            Some((total, last)) if last == exit => *total += count,
            _ => self.losses.push((count, exit.clone())),
        }
    }

    /// Returns the number of lost envelopes for each reason.
    pub fn losses(&self) -> &[(usize, Exit)] {
        &self.losses
    }

    /// Logs and counts the losses.
    pub fn report(self, channel: &ChannelId, meter: &dyn ChainMeter) {
        for (count, exit) in self.losses {
            tracing::error!(%channel, "Lost {count} acknowledged envelopes, because {exit}");
            meter.lost(count as u64);
        }
    }
}
