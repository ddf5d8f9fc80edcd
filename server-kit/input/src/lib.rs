//! Handles files and text that come from outside the process.
//!
//! | module | contents |
//! |---|---|
//! | [`advice`] | the next step in a message from a node or an agent |
//! | [`escape`] | escapes the characters that control a terminal or reorder text |
//! | [`file`](mod@file) | reads whole files, up to a size limit |
//! | [`json`] | parses JSON, with the cause of a syntax error |
//! | [`lookalike`] | names invisible and typographic characters |
//! | [`text`] | decodes UTF-8 and UTF-16 |

pub mod advice;
pub mod escape;
pub mod file;
pub mod json;
pub mod lookalike;
pub mod text;
