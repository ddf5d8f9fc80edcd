//! Unit tests of the core, with a few in-memory members. Large-scale fault injection is left to the simulation.

mod adversary;
mod boundaries;
mod buffers;
mod configs;
mod evidence;
mod failover;
mod forging;
mod forwarding;
mod late_copies;
mod left_alone;
mod locks;
mod ordering;
mod others;
mod oversized_config;
mod readiness;
mod removed_leader;
mod replica;
mod resignation;
mod restarts;
mod search;
mod signing;
mod slow_leader;
mod slow_links;
mod twins;
mod view_changes;
mod world;
