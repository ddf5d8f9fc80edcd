//! The program `orderer` as a process, mostly a single node, and what operators and clients do with it.
//!
//! `cargo suite node [WORD]`; the word may be one of these:
//!
//! | module | holds |
//! |---|---|
//! | `kill` | a node killed in the middle of load, again and again |
//! | `drain` | a node told to end orders what it accepted |
//! | `faults` | the faults of one node, each while another channel goes on |
//! | `limits` | connections, calls, handshakes, heads and pings above their bounds |
//! | `input_limits` | the worst input just below and just above each limit, under a memory cap |
//! | `throttling` | a client above its share of the rate |
//! | `settings` | listener combinations, files that change, what is private, `orderer config check` |
//! | `config_updates` | config updates from the signature to the node on which they are in force |
//! | `config_edits` | the edits of `ordain config` on the channels of the vectors, as nodes would judge them |
//! | `migrate_to_raft` | a channel of one node alone that moves to Raft, and takes another node in |
//! | `bench_cli` | `ordain bench` over a real node: two channels, Ctrl-C, a node that dies |
//! | `console` | `ordain console` and `ordain find` over three nodes, whose leader is killed |
//! | `doctor` | `ordain doctor` and `orderer doctor` where something is wrong |
//! | `ledger_tools` | `orderer ledger` and `ordain backup`, beside nodes that run, are killed, and move |
//! | `dropin`, `log_texts` | what tools and scripts take for granted about one node; the log texts that they search for |
//! | `bft` | BFT channels as operators and scripts see them |
//! | `deployment` | a folder of Fabric's tools, walked through with settings from the environment alone |
//! | `packaging` | unit, image and health check against the node |
//! | `quickstart` | the main job from an empty folder: resumed, with nodes that die and start again, with three nodes whose leader is killed |
//! | `operations`, `metrics`, `telemetry` | what nodes tell: readiness and status, what they count, traces of envelopes |
//! | `stored` | data that earlier versions have stored, opened and gone on with |

// A module with parts is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

mod bench_cli;
mod bft;
mod config_edits;
mod config_updates;
mod console;
mod deployment;
mod doctor;
mod drain;
mod dropin;
mod faults;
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
mod settings;
mod stored;
mod telemetry;
mod throttling;
