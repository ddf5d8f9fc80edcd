//! Checks the documentation and the manifests against the repository.
//!
//! | module | checks |
//! |---|---|
//! | `doctests` | the crates that switch off doctests |
//! | `edges` | the dependency tables of `docs/architecture.md` |
//! | `features` | the dependency features that let test commands share a build |
//! | `help` | the layout of the help of every command |
//! | `links` | links between pages and to files, and the length of the manual |
//! | `reference` | the generated pages, and the examples of the admin API |
//! | `releases` | the supported releases of Fabric |
//! | `troubleshoot` | the messages quoted in `docs/operating/troubleshoot.md` |

mod doctests;
mod edges;
mod features;
mod help;
mod links;
mod reference;
mod releases;
mod troubleshoot;
