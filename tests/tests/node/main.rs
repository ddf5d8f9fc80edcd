//! Tests of the `orderer` process, mostly as a single node, as operators and clients use it.
//!
//! Run with `cargo suite node [WORD]`, where the word can be a module name:
//!
//! | module | contents |
//! |---|---|
//! | `kill` | a node killed repeatedly under load |
//! | `drain` | a graceful shutdown orders all accepted envelopes |
//! | `faults` | single-node faults, while another channel keeps ordering |
//! | `limits` | limits on connections, calls, handshakes, headers and pings |
//! | `input_limits` | worst-case inputs just below and just above each limit, under a memory cap |
//! | `throttling` | a client above its share of the rate |
//! | `settings` | listener combinations, file reloading, secrets and permissions, `orderer config check` |
//! | `config_updates` | end-to-end config updates |
//! | `config_edits` | validation of the edits of `ordain config` on the channels of the vectors |
//! | `verdicts` | commands and intake agree on generated updates and plans |
//! | `migrate_to_raft` | a solo channel that migrates to Raft and adds a node |
//! | `bench_cli` | `ordain bench` against a real node: two channels, Ctrl-C, a node crash |
//! | `broadcast_cli` | the acknowledgement levels and the window of `ordain broadcast` |
//! | `console` | `ordain console` and `ordain find` over three nodes, whose leader is killed |
//! | `doctor` | `ordain doctor` and `orderer doctor` with faulty setups |
//! | `foreign_text` | control characters in other members' envelopes and config updates |
//! | `renewal_mistakes` | renewed certificates that lack their key or a host name |
//! | `ledger_tools` | `orderer ledger` and `ordain backup` with running, killed and relocated nodes |
//! | `dropin`, `log_texts` | single-node behaviour and log texts that tools and scripts rely on |
//! | `bft` | BFT channels as operators and scripts see them |
//! | `deployment` | a deployment folder from Fabric's tools, configured only by environment variables |
//! | `packaging` | the systemd unit, the image and the health check |
//! | `quickstart` | the quickstart from an empty folder: resuming, node restarts, a killed leader |
//! | `operations`, `metrics`, `telemetry` | readiness and status, metrics, envelope traces |
//! | `stored` | opening and extending data written by earlier versions |

// A module with submodules is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

mod bench_cli;
mod bft;
mod broadcast_cli;
mod config_edits;
mod config_updates;
mod console;
mod deployment;
mod doctor;
mod drain;
mod dropin;
mod faults;
mod foreign_text;
mod input_limits;
mod kill;
mod ledger_tools;
mod limits;
mod log_texts;
mod metrics;
mod migrate_to_raft;
mod operations;
mod packaging;
mod quickstart;
mod renewal_mistakes;
mod settings;
mod stored;
mod telemetry;
mod throttling;
mod verdicts;
