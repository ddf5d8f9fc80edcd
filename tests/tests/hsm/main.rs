//! Tests of HSM keys, with the real binaries and SoftHSM: `cargo suite hsm [WORD]`.
//!
//! | module | contents |
//! |---|---|
//! | `softhsm` | a separate token for each test, and a proxy library that can be slow or hang |
//! | `start` | key lookup at startup, and its error messages |
//! | `ordering` | solo, Raft and BFT with a token that is slow, hangs or is temporarily unavailable |
//! | `clients` | `ordain` and an agent with their keys in a token |
//! | `page` | the recipe in `docs/operating/hsm.md` |
//!
//! Needs Debian's `softhsm2` package, so the target has `test = false` and is listed in `.ci/run`. Set `ORDAIN_SOFTHSM`
//! if the library is in another location.

#![allow(clippy::doc_markdown, reason = "SoftHSM is a name")]

mod clients;
mod ordering;
mod page;
mod softhsm;
mod start;
