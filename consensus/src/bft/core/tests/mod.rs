//! Tests of the core: a few members in memory, each sentence a case. Faults by the thousand are the simulation's.

mod adversary;
mod configs;
mod evidence;
mod forging;
mod locks;
mod ordering;
mod others;
mod restarts;
mod signing;
mod view_changes;
mod world;
