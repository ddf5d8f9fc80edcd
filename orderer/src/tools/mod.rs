//! Operator tools built into the orderer binary.
//!
//! | module | contents |
//! |---|---|
//! | [`config_check`] | the effective settings, and whether the node would start with them |
//! | [`doctor`] | diagnoses this node and suggests fixes |
//! | [`ledger`] | `orderer ledger`: verifies, exports and imports ledgers |

pub mod config_check;
pub mod doctor;
pub mod ledger;
