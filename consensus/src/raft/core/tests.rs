//! Deterministic scenario tests of a few cores whose actions are executed step by step.

mod clients;
mod configs;
mod driver;
mod world;

mod builds;
mod catch_up;
mod elections;
mod eviction;
mod failover;
mod forks;
mod forwarding;
mod holding;
mod hung_disk;
mod idempotent;
mod invariants;
mod lag;
mod logs;
mod lost_logs;
mod maintenance;
mod membership;
mod options;
mod ordering;
mod others;
mod participation;
mod rejoin;
mod saved;
mod search;
mod seeds;
mod seen_members;
mod slow_links;
mod sweeps;
mod wiped;

use crate::wal::LogState;
use configs::*;
use protos::{BlockNumber, ConfigSeq, ConsenterId};
use world::*;
