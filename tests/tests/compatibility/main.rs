//! Checks the documentation against the repository. These tests only read text.
//!
//! | module | checks |
//! |---|---|
//! | `edges` | the dependency tables of `docs/architecture.md` |
//! | `links` | links between pages and to files |
//! | `troubleshoot` | the messages quoted in `docs/operating/troubleshoot.md` |

mod edges;
mod links;
mod troubleshoot;
