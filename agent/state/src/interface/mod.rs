//! The interface between the fold and the modules. It depends on neither, and they re-export its public items.

mod message;
mod module;
pub(crate) mod resolution;
pub mod state;

use bytes::Bytes;

pub(crate) use message::try_sign;
pub use message::{Message, sign};
pub use module::{BlockCtx, Code, Module, beats};
pub use state::{Source, SourceError, StateTx, Writes, key, record_key};

/// An event that a module emits to the channel's subscribers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub module: String,
    /// Name of the message in `data`, in the module's package.
    pub kind: String,
    /// The encoded message.
    pub data: Bytes,
}

/// A rules version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum RulesVersion {
    /// The default for a setup that does not specify a version.
    #[default]
    V1 = 1,
    /// Messages must have no unknown fields and are bound to one channel. The setup specifies the apps of payment
    /// channels, the roles that act for an organisation, and the minimum redemptions. External contracts belong to one
    /// asset of one channel. Metered services: bonds scale with the claim, sessions can reserve part of a stake, and
    /// offers require a stake. A `Wake` lasts an hour. Signatures for paid redemptions are deleted.
    V2 = 2,
    /// Rejected orders and issuances are final. Ticks carry a hash of the whole state. Changes to an escrow's voters
    /// are delayed. Records that cost nothing to create are limited. For metered services, sessions can be sampled, a
    /// bond exceeds its claim, and an unanswered challenge forfeits the bond.
    V3 = 3,
    /// A batch carries many orders of one account, each with its own key and result.
    V4 = 4,
}
