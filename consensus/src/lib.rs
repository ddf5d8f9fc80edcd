//! Orders the envelopes of channels: what consenters have in common, solo, raft, and BFT.
//!
//! ```text
//! front end ── Chain::enqueue ──> driver ── Event ──> core
//!     ^                             │  <── Action ──────┘
//!     └──────── Ticket ─────────────┤
//!                                   └── ConsenterSupport::write_block ──> ledger (through orderer)
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`chain`] | [`Chain`], [`Submission`], the errors and states a caller sees |
//! | [`ticket`] | [`Tickets`], [`Ticket`]: the outcome of submissions; [`Completion`], their other end |
//! | [`meter`] | measurements of chains, and their queues |
//! | [`support`] | [`ConsenterSupport`], [`Revalidate`], [`Keys`]: what the orderer provides to a chain |
//! | [`transport`], [`block_source`] | the other orderers: messages to and from them, and their blocks |
//! | `mailbox`, `open_tickets`, `backlog` | submissions from callers to drivers by bytes, and their tickets without outcome |
//! | `stopwatch` | the times of a driver, for the meter |
//! | `lifecycle` | [`Lifecycle`]: the phases of a chain, for those who wait on them |
//! | `shell` | the [`Chain`] of solo, Raft and BFT: start, halt and status |
//! | `cluster_driver` | the event loop and the shutdown of Raft and BFT |
//! | `batch_timer`, `block_log_limiter` | the batch timer; the rate limit for log lines about blocks |
//! | [`consenter`] | [`Consenter`], [`MetadataValidator`]: the interface of consensus types |
//! | [`table`] | [`ConsenterTable`]: the consensus types by name; [`register_consenter`] adds one |
//! | [`member`] | [`Member`], [`MemberIdentity`], [`Membership`]: the consenters of a channel, for all types |
//! | [`requirements`] | [`Requirements`]: the rules that a consensus type asks of the node |
//! | [`wal`] | the write-ahead log of all channels, for Raft and BFT |
//! | [`stopped`] | what a consenter keeps outside the ledgers, for tools on a stopped node |
//! | [`solo`] | one orderer that orders by itself |
//! | [`raft`] | a cluster that orders by raft |
//! | [`bft`] | a cluster that orders although some of its members are Byzantine |
//!
//! A consenter is two parts. Its core is a pure function of events: no clock, thread, randomness or `tokio`,
//! so that simulation runs the same code. Its driver is the tasks that carry out the core's actions in order.
//!
//! Kept here: an accepted submission is in exactly one block, or its ticket says why not; blocks are handed to
//! the support in order of their numbers; a config message is alone in its block and nothing is ordered between
//! it and its coming into force.
//!
//! Not here: the ledger, signatures, filters and policies. They are the support's.

mod backlog;
mod batch_timer;
pub mod bft;
mod block_log_limiter;
pub mod block_source;
pub mod chain;
mod cluster_driver;
pub mod consenter;
mod lifecycle;
mod mailbox;
pub mod member;
pub mod meter;
mod open_tickets;
pub mod raft;
pub mod requirements;
mod shell;
pub mod solo;
pub mod stopped;
mod stopwatch;
pub mod support;
pub mod table;
#[cfg(test)]
mod testing;
pub mod ticket;
pub mod transport;
pub mod wal;

pub use block_source::BlockSource;
pub use chain::{Chain, ChainFailure, ChainStatus, ClusterStatus, Ended, EnqueueError, Phase, ReceiveError};
pub use chain::{Submission, SubmissionKind};
pub use consenter::{
    ConfigChange, Consenter, ConsenterMetadata, HandleChainError, Members, MetadataError, MetadataValidator,
    NotAvailable, RemovedChain,
};
pub use lifecycle::Lifecycle;
pub use member::{Member, MemberIdentity, Membership};
pub use requirements::Requirements;
pub use support::{BatchConfig, ConsenterSupport, Keys, Revalidate, RevalidateError, WriteError};
pub use table::{ConsenterTable, ConsenterType, consenters, register_consenter};
pub use ticket::{Completion, Outcome, Ticket, TicketError, Tickets};
pub use transport::{ClusterMessage, ForwardMark, MessageKind, Peer, SendError, Transport};
