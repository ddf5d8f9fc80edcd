//! Handles files and text that come from outside the process.
//!
//! | module | contents |
//! |---|---|
//! | [`advice`] | the next step in a message from a node or an agent |
//! | [`escape`] | escapes the characters that control a terminal or reorder text |
//! | [`file`](mod@file) | reads whole files, up to a size limit |

pub mod advice;
pub mod escape;
pub mod file;
