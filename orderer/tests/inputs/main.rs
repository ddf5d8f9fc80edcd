//! Generated inputs that no correct member or client would send.
//!
//! | module | contents |
//! |---|---|
//! | `votes` | whatever gets a BFT vote can be written, fetched and carried in a view change |
//! | `additions` | fields that Fabric may add are skipped |
//! | `cost`, `entry_points` | memory and CPU time per input byte; run with `-- --ignored` |
//! | `fields` | changes one field of a nested message, without a schema |
//! | `node` | the node under test, and the valid messages from which the inputs are derived |

#![allow(clippy::disallowed_types, reason = "tests build configs")]

mod additions;
mod cost;
mod entry_points;
mod fields;
mod node;
#[allow(dead_code, reason = "shared with the unit tests")]
#[path = "../../src/testing.rs"]
mod testing;
mod votes;

use orderer::multichannel;
