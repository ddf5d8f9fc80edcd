//! Handles files and text that come from outside the process.
//!
//! | module | contents |
//! |---|---|
//! | [`advice`] | the next step in a message from a node or an agent |

pub mod advice;
