//! `ordain config`: changing a channel's configuration.
//!
//! ```text
//! fetch ─▶ edit ─▶ compute ─▶ show ─▶ sign ─▶ confirm ─▶ submit ─▶ wait       a task command runs all steps
//!   │                │         │        │                   │
//! fetch            diff     explain    sign               submit               single steps
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `commands` | the arguments of each command, and the updates that it computes |
//! | `plan` | the updates of one or more channels, or a new channel, and their file |
//! | `executor` | submits every update, with the conditions before and after it |
//! | `checks` | the checks of an update, and of the nodes that it affects |
//! | `review` | what an administrator sees of an update, and its confirmation |
//! | `task` | the steps that all tasks share |
//! | `revocation` | applies revocation lists to one config |
//! | `signers` | `--sign-as` |
//! | `file` | configs and updates in files |

mod checks;
mod commands;
mod executor;
mod file;
mod plan;
mod review;
mod revocation;
mod signers;
mod task;

pub(super) use checks::preflight::Preflight;
pub(super) use checks::restarts::Restarts;
pub(super) use checks::verdict::Usage;
pub(super) use checks::votes::check_move;
pub(super) use commands::new_node::{AddOptions, NewNode};
pub(super) use commands::renewal::write_renewal_updates;
pub(super) use commands::{Args, creation};
pub(super) use executor::Executor;
pub(super) use executor::route::{Receipt, Route};
pub(super) use plan::new_channel::plan_channel;
pub(super) use signers::SignAs;
