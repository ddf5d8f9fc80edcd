//! Command-line support shared by `orderer`, `ordain` and `ordain-agent`.
//!
//! | module | contents |
//! |---|---|
//! | [`convention`] | the shared flags, and parsing |
//! | [`failure`] | failures with a cause, a next step and an exit status |
//! | [`output`] | results on standard output: text, JSON |
//! | [`table`] | rows in columns, colours |
//! | [`prompt`] | confirmation of irreversible actions |
//! | [`progress`] | progress bars |
//! | [`help`] | the short form of help, and groups of subcommands |
//! | [`manual`] | completions and man pages, and the rules for help texts |
//!
//! Results go to standard output, everything else to standard error.

pub mod convention;
pub mod failure;
pub mod help;
pub mod manual;
pub mod output;
pub mod progress;
pub mod prompt;
pub mod table;

pub use clap_complete::Shell;
pub use failure::Failure;
