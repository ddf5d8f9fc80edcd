//! What the command lines of `orderer`, `ordain` and `ordain-agent` share.
//!
//! | module | holds |
//! |---|---|
//! | [`convention`] | the shared flags, and parsing |
//! | [`failure`] | why a command failed, what to do next, and the exit status |
//! | [`output`] | results on standard output: text, JSON |
//! | [`table`] | rows in columns, colours |
//! | [`prompt`] | asking before something that cannot be undone |
//! | [`pasted`] | warnings about invisible and typographic characters in arguments |
//! | [`progress`] | progress bars |
//! | [`manual`] | completions and man pages, and the rules for help texts |
//!
//! Results go to standard output, everything else to standard error.

pub mod convention;
pub mod failure;
pub mod manual;
pub mod output;
pub mod pasted;
pub mod progress;
pub mod prompt;
pub mod table;

pub use clap_complete::Shell;
pub use failure::Failure;
