//! Networks on one machine, for `ordain network init`, `orderer quickstart`, demos and tests.
//!
//! ```text
//! ports ─► network: identities, genesis block, settings (orderer.yaml) ─► node: process, log ─► supervisor: restarts
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`arguments`] | `--consensus` and `--key` of the commands that create a network |
//! | [`ports`] | free loopback ports |
//! | [`network`] | all files of a network |
//! | [`members`] | a multi-member channel, with the files for each member's applications |
//! | [`settings`] | the `orderer.yaml` of a node |
//! | [`node`] | `orderer` as a child process |
//! | [`supervisor`] | runs several nodes and restarts them |
//! | [`process`], [`log`] | generic child processes and their log files |
//! | [`program`], [`shell`] | locations and command lines of the other binaries |
//! | [`quickstart`] | `orderer quickstart` |
//!
//! Child processes never outlive this process, and every wait has a timeout.

pub mod arguments;
pub mod log;
pub mod members;
pub mod network;
pub mod node;
pub mod ports;
pub mod process;
pub mod program;
pub mod quickstart;
pub mod settings;
pub mod shell;
pub mod supervisor;

pub use log::Log;
pub use node::Node;
pub use ports::Ports;
pub use process::Process;
pub use settings::NodeSettings;
