//! What the program does for operators beside running a node.
//!
//! | module | holds |
//! |---|---|
//! | [`config_check`] | the effective settings, and whether the node would start with them |
//! | [`doctor`] | what is wrong with this node, and what to do |
//! | [`ledger`] | `orderer ledger`: checks, copies and restores what is on the disk |

pub mod config_check;
pub mod doctor;
pub mod ledger;
