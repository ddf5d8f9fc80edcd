//! Checks the documentation and the manifests against the repository.
//!
//! | module | checks |
//! |---|---|
//! | `doctests` | the crates that switch off doctests |
//! | `edges` | the dependency tables of `docs/architecture.md` |
//! | `features` | the dependency features that let test commands share a build |
//! | `links` | links between pages and to files |
//! | `reference` | the generated pages, and the examples of the admin API |
//! | `troubleshoot` | the messages quoted in `docs/operating/troubleshoot.md` |

mod doctests;
mod edges;
mod features;
mod links;
mod reference;
mod troubleshoot;
