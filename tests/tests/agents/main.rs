//! Tests of channel members, with real nodes and agents: `cargo suite agents [WORD]`.
//!
//! | module | contents |
//! |---|---|
//! | `payments` | funds, payment channels, and members that diverge, cheat or are offline |
//! | `api` | agent processes that are killed repeatedly while they pay each other |
//! | `relay` | metered service with a killed miner, nodes and backend, and with forged requests |

// A module with submodules is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

mod api;
mod payments;
mod relay;
