//! The parts that the drivers of solo, Raft and BFT share. The crate's interface does not depend on them.
//!
//! | module | contents |
//! |---|---|
//! | `mailbox`, `open_tickets`, `backlog` | the byte-bounded submission queue, and unresolved tickets |
//! | `backlog_limit` | limits the backlog by the time needed to order it |
//! | `saves` | writes the saves of a `Saver`, and acknowledges their envelopes |
//! | `stopwatch` | latency measurements of a driver |
//! | `shell` | the `Chain` of solo, Raft and BFT: start, halt and status |
//! | `cluster` | the event loop and the shutdown of Raft and BFT |
//! | `builds` | `BuildJob`: hashes and encodes blocks outside the driver's task |
//! | `batch_timer`, `block_log_limiter` | the batch timer; the rate limit for log lines about blocks |

pub(crate) mod backlog;
pub(crate) mod backlog_limit;
pub(crate) mod batch_timer;
pub(crate) mod block_log_limiter;
pub(crate) mod builds;
pub(crate) mod cluster;
pub(crate) mod mailbox;
mod open_tickets;
pub(crate) mod saves;
pub(crate) mod shell;
pub(crate) mod stopwatch;
