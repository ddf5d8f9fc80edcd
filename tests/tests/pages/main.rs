//! The commands of the manual, run as they stand on its pages.
//!
//! `cargo suite pages [WORD]`; the word may be a page, such as `upgrade`. The page on installation needs root and is a case
//! of the suite `root`.

mod bft;
mod cluster;
mod config;
mod consenters;
mod ledger;
mod migrate;
mod monitor;
mod operations;
mod relay;
mod runbook;
mod services;
mod start;
mod upgrade;
