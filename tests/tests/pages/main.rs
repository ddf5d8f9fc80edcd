//! Runs the commands of the manual verbatim.
//!
//! Run with `cargo suite pages [WORD]`, where the word can be a page name such as `upgrade`. The installation page
//! needs root and is tested in the `root` suite.

mod alerts;
mod bft;
mod cluster;
mod config;
mod consenters;
mod consortium;
mod emergencies;
mod health;
mod ledger;
mod lockouts;
mod members;
mod migrate;
mod migrate_fabric;
mod monitor;
mod nodes;
mod operations;
mod peers;
mod plans;
mod recipes;
mod recovery;
mod relay;
mod replacement;
mod routine;
mod runbook;
mod safeguards;
mod services;
mod start;
mod system_channel;
mod upgrade;
