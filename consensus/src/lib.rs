//! Orders the envelopes of channels. Contains the shared consenter interfaces and the solo, Raft and BFT
//! implementations.
//!
//! ```text
//! front end ── Chain::enqueue ──> driver ── Event ──> core
//!     ^                             │  <── Action ──────┘
//!     └──────── Ticket ─────────────┤
//!                                   └── ConsenterSupport::write_block ──> ledger (through orderer)
//! ```
//!
//! | interface | contents |
//! |---|---|
//! | [`chain`] | [`Chain`], [`Submission`], the errors and states a caller sees |
//! | [`ticket`] | [`Tickets`], [`Ticket`]: the outcome of submissions; [`Completion`], the sending side |
//! | [`request`], `request_map`, [`history`] | the identity of an envelope; the envelopes in recent blocks, for deduplication |
//! | [`meter`] | chain metrics and queue sizes |
//! | [`support`] | [`ConsenterSupport`], [`Revalidate`], [`Keys`]: services that the orderer provides to a chain |
//! | [`transport`], [`block_source`] | the other orderers: messages to and from them, and their blocks |
//! | `lifecycle` | [`Lifecycle`]: the observable phase of a chain |
//! | [`consenter`] | [`Consenter`], [`MetadataValidator`]: the interface of consensus types |
//! | [`table`] | [`ConsenterTable`]: the consensus types by name; [`register_consenter`] adds one |
//! | [`member`] | [`Member`], [`MemberIdentity`], [`Membership`]: the consenters of a channel, for all types |
//! | [`requirements`] | [`Requirements`]: the rules that a consensus type requires of the node |
//! | [`stopped`] | access to consenter logs for tools that run on a stopped node |
//!
//! | implementation | contents |
//! |---|---|
//! | `driver` | the parts that the drivers of solo, Raft and BFT share |
//! | `cut_timer` | decides when solo and Raft cut a batch that is not full |
//! | [`saving`] | keeps acknowledged envelopes in the log until they are in a block |
//! | [`wal`] | the write-ahead log of all channels |
//! | [`fabric`] | converts the logs of Fabric's orderer to that log, and back |
//! | [`solo`] | single-node ordering |
//! | [`raft`] | crash fault tolerant ordering with Raft |
//! | [`bft`] | Byzantine fault tolerant ordering |
//!
//! A consenter has two parts. The core is a pure function of events, with no clock, threads, randomness or `tokio`, so
//! simulations run the same code. The driver consists of the tasks that execute the core's actions in order.
//!
//! Guarantees: an accepted submission is in exactly one block, or its ticket reports why not. Blocks are passed to the
//! support in order. A config message is alone in its block, and nothing else is ordered until it is applied.
//!
//! The ledger, signatures, filters and policies are provided by the support.

#![cfg_attr(test, allow(clippy::disallowed_types, reason = "tests build configs"))]

pub mod bft;
pub mod block_source;
pub mod chain;
pub mod consenter;
mod cut_timer;
mod driver;
pub mod fabric;
pub mod history;
mod lifecycle;
pub mod member;
pub mod meter;
pub mod raft;
pub mod request;
mod request_map;
pub mod requirements;
pub mod saving;
pub mod solo;
pub mod stopped;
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
pub use driver::backlog_limit::{BacklogLimit, BacklogState};
pub use driver::builds::BuildJob;
pub use lifecycle::Lifecycle;
pub use member::{Member, MemberIdentity, Membership};
pub use requirements::Requirements;
pub use support::{BatchConfig, ConsenterSupport, Keys, Revalidate, RevalidateError, WriteError};
pub use table::{ConsenterTable, ConsenterType, consenters, register_consenter};
pub use ticket::{Completion, Outcome, Ticket, TicketError, Tickets};
pub use transport::{ClusterMessage, ForwardMark, MessageKind, Peer, SendError, Transport};
