//! End-to-end config updates: signed by administrators, sent over real ports and applied by a real node.
//!
//! | file | topics |
//! |---|---|
//! | `field` | the fixture: node, organisations, updates and a chain audit |
//! | `values` | batch size, policies; restarts and kills |
//! | `organisations` | adding and removing organisations, CA rotation, client revocation |
//! | `racing` | stale, conflicting and concurrent updates |
//! | `refused` | a ledger whose newest config is not a valid successor |
//! | `removal` | channel removal |
//! | `revocation` | a manually encoded revocation list |
//! | `rest` | updates over REST and with `ordain` |
//! | `maintenance` | entering and leaving maintenance mode |

mod field;
mod maintenance;
mod organisations;
mod racing;
mod refused;
mod removal;
mod rest;
mod revocation;
mod values;
