//! Unit tests of the core, with a few in-memory members. Large-scale fault injection is left to the simulation.

mod adversary;
mod boundaries;
mod configs;
mod evidence;
mod forging;
mod forwarding;
mod locks;
mod ordering;
mod others;
mod oversized_config;
mod replica;
mod restarts;
mod search;
mod signing;
mod twins;
mod view_changes;
mod world;
