//! BFT consensus: a cluster that keeps ordering while fewer than a third of its members are faulty
//! (`docs/spec/bft.md`).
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
//! | module | contents |
//! |---|---|
//! | [`core`] | [`BftCore`](core::BftCore): a pure function from events to actions |
//! | [`options`] | [`BftConfig`]: members and options under one config |
//! | [`proposal`] | builds and validates proposals, and converts them to and from blocks |
//! | [`signature`] | signatures over blocks and view data |
//! | [`records`] | [`Record`]: an entry in a member's log |
//! | `identified` | computes request ids outside the driver |
//! | [`validator`], `members` | [`BftValidator`]: the consenter's part of a config, and the members in it |
//! | [`consenter`] | [`BftConsenter`]: creates the chains of a node |
//! | [`opening`] | loads the initial state of a chain |
//! | [`ledger_only`] | the vote history in a log; logs of stopped nodes |
//! | `reach` | detects lost votes from the member's own block signatures |
//! | `chain`, `inbox`, `ordered` | the [`Chain`](crate::Chain) handle of a driver, and their shared state |
//! | `driver` | the task of a channel |
//! | `fields`, `outline` | inspect messages before they are decoded |
//! | `notices` | the chain's log messages |

mod chain;
pub mod consenter;
pub mod core;
mod driver;
mod fields;
mod identified;
mod inbox;
pub mod ledger_only;
mod limits;
mod members;
mod notices;
pub mod opening;
pub mod options;
mod ordered;
mod outline;
pub mod proposal;
mod reach;
pub mod records;
pub mod signature;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
pub mod validator;

pub use crate::request;
pub use consenter::BftConsenter;
pub use ledger_only::StoppedBft;
pub use limits::Limits;
pub use options::BftConfig;
pub use proposal::Decision;
pub use records::Record;
pub use request::{Request, RequestId, RequestInfo};
pub use validator::BftValidator;
