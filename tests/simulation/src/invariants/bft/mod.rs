//! Additional invariants of BFT channels. Each file has one property and names its source.
//!
//! | file | property |
//! |---|---|
//! | [`one_vote`] | a member votes for one proposal per view and sequence, even across crashes, and never in a view that it has left |
//! | [`decided`] | no honest member votes against a block that a quorum, Byzantine members included, can sign |
//! | [`signed`] | a block has valid signatures from a quorum of the preceding config's members |
//! | [`view_metadata`] | sequence, view and decision count advance without gaps |
//! | [`requests`] | no proposal repeats a request, and no honest leader proposes a request that it knows to be in a block |
//! | [`ordered_once`] | no honest leader repeats a request that a client has sent once |
//! | [`view_data`] | every honest leader at the same height accepts every honest member's view data |
//! | [`bounded`] | members retain no more than the config allows |

pub mod bounded;
pub mod decided;
pub mod one_vote;
pub mod ordered_once;
pub mod requests;
pub mod signed;
pub mod view_data;
pub mod view_metadata;
