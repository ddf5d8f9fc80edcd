//! BFT: a cluster that orders while fewer than a third of its members are faulty (`docs/spec/bft.md`).
//!
//! ```text
//! api ── Chain::enqueue_all ──> driver ── Event ──> BftCore
//! cluster ── Chain::receive ──>   │  <── Action ──────┘
//!                                 ├── checks: proposals and forwarded envelopes, on the verifying threads
//!                                 ├── wal
//!                                 ├── ConsenterSupport::append_block ──> ledger
//!                                 └── Transport, BlockSource ──> other orderers
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`core`] | [`BftCore`](core::BftCore): a pure function from events to actions |
//! | [`options`] | [`BftConfig`]: members and options under one config |
//! | [`proposal`] | proposals: made, checked, turned into blocks and back |
//! | [`signature`] | what members sign |
//! | [`records`] | [`Record`]: what a member writes to its log |
//! | [`request`] | [`Request`]: an envelope that waits, and its identity |
//! | [`validator`], `members` | [`BftValidator`]: the consenter's part of a config, and the members in it |
//! | [`consenter`] | [`BftConsenter`]: makes the chains of a node |
//! | `opening` | what a chain begins with |
//! | [`ledger_only`] | what a log says about votes; logs of stopped nodes |
//! | `reach` | detects lost votes by own block signatures |
//! | `chain`, `inbox`, `ordered` | the [`Chain`](crate::Chain) in front of a driver, and what both share |
//! | `driver` | the task of a channel |
//! | `fields` | what is known of a message before it is decoded |
//! | `notices` | its process log |

mod chain;
pub mod consenter;
pub mod core;
mod driver;
mod fields;
mod inbox;
pub mod ledger_only;
mod members;
mod notices;
mod opening;
pub mod options;
mod ordered;
pub mod proposal;
mod reach;
pub mod records;
pub mod request;
pub mod signature;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
pub mod validator;

pub use consenter::BftConsenter;
pub use ledger_only::StoppedBft;
pub use options::BftConfig;
pub use proposal::Decision;
pub use records::Record;
pub use request::{Request, RequestId, RequestInfo};
pub use validator::{BftMetadataError, BftValidator};
