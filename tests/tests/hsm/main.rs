//! Keys in an HSM, with real programs and SoftHSM: `cargo suite hsm [WORD]`.
//!
//! | module | holds |
//! |---|---|
//! | `softhsm` | a token of its own for each test, and a library in front of it that is slow or hangs |
//! | `start` | how a node finds its key, and what it says if it cannot |
//! | `ordering` | solo, Raft and BFT with a token that is slow, hangs, or is gone for a while |
//! | `clients` | `ordain` and an agent with their keys in a token |
//!
//! Needs Debian's package `softhsm2`, so it is a target with `test = false`, named in `.ci/run`. `ORDAIN_SOFTHSM` names
//! the library where it is elsewhere.

#![allow(clippy::doc_markdown, reason = "SoftHSM is a name")]

mod clients;
mod ordering;
mod softhsm;
mod start;

#[track_caller]
fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "{expected:?} is not in:\n{text}");
}
