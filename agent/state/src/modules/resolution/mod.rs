//! The `resolution` module: organisations vote on resolutions, which are executed once they have enough votes.
//!
//! | key | record |
//! |---|---|
//! | `voter/{organisation}` | `VoterRecord`: power, term, release key |
//! | `seen` | the setup and config against which the voters were last checked |
//! | `try/{id}` | the latest `Attempt`, until the resolution is done |
//! | `res/{id}`, `open/{id}` | an open `Resolution`, and its entry in the index of open ones |
//! | `opened/{organisation}` | number of open resolutions that the organisation proposed |
//! | `vote/{id}/{organisation}` | `Cast`: the organisation's latest vote, until the resolution is done |
//! | `waits/{block}{id}` | marks votes that have been waiting for a tally since that block |
//! | `done/{id}` | the block in which the resolution was executed, kept permanently |
//! | `credited/{source}` | marks a credited deposit, kept permanently |
//! | `delayed/{beat}{count}`, `delays` | a `Resolution` that changes a voter at that beat, and the count of delayed changes |
//! | `kv/{key}` | `KvRecord` |
//! | `release/{asset}/{number}` | `Signatures` for the external contract, until the redemption is paid |
//! | `list/{asset}/{number}` | `Signatures` for a voter list |
//! | `voters/{number}`, `voters` | voter lists for these contracts, and the number of the latest |
//! | `base/{asset}` | number of the contract's initial list |
//! | `paid/{asset}` | the number below which the voters report all redemptions as paid |
//!
//! ```text
//!          a vote                 enough votes: its function runs
//! (none) ────────> open attempt ──┬──> done
//!                    ^            ├──> failed ───┐
//!                    │            └──> expired ──┤
//!                    └────── after a delay ──────┘
//! ```
//!
//! Source: `docs/spec/services.md` §3.

mod attempts;
mod builtin;
mod contract;
mod delayed;
mod handover;
pub mod release;
mod tally;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod types;
mod view;
mod voters;
mod votes;

use super::{OrgPrincipal, RulesVersion};
use crate::interface::{BlockCtx, Code, Message, Module, StateTx};
use crate::wire::resolution::ResolutionMessage;
use crate::wire::resolution::resolution_message::Kind;

pub use crate::interface::resolution::{
    EXPIRY, Ratio, RegisterError, ResolutionConfig, ResolveError, ResolveFunc,
};
pub use crate::interface::resolution::{Types, check_name};
pub use attempts::{ID_BYTES, all_open, open_with, opened_by};
pub use attempts::{attempt, done_in, id_of};
pub(super) use builtin::paid;
pub use builtin::{CREDIT_ACCOUNT, KV_SET, REDEMPTIONS_PAID, VALIDATOR_JOIN, VALIDATOR_REMOVE, kv};
pub(super) use delayed::delayed_until;
pub use view::OpenResolution;
pub use view::{Now, open};
pub(super) use voters::changes_voters;
pub use voters::voting_term;
pub use voters::{standing, voters, voters_named};
pub use votes::cast;

pub const NAME: &str = "resolution";
/// Maximum number of votes per message.
pub const ITEMS_MAX: usize = 100;
/// Maximum size of a resolution's body.
pub const BODY_BYTES_MAX: usize = 16 << 10;
/// Maximum number of open resolutions proposed by one organisation.
pub const OPEN_MAX: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub struct Resolutions;

impl Module for Resolutions {
    fn name(&self) -> &'static str {
        NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let Some(ResolutionMessage { kind: Some(kind) }) = block.rules.read(&message.data) else {
            return Code::Bad;
        };
        let sender = message.claimed_organisation().unwrap_or_default();
        let is_release = matches!(kind, Kind::SignRelease(_) | Kind::SignVoters(_));
        let result = match kind {
            Kind::Vote(vote) => votes::vote(state, &vote, &sender, block),
            Kind::TakeBack(take_back) => votes::take_back(state, &take_back, &sender, block),
            Kind::SignRelease(sign) => release::sign_release(state, &sign, &sender, block),
            Kind::SignVoters(sign) => release::sign_voters(state, &sign, &sender, block),
        };
        if is_release && block.rules > RulesVersion::V1 {
            return result.err().unwrap_or(Code::Ok);
        }
        // Verified last, since it is the slowest check.
        let signed = result.and_then(|()| message.organisation(block.config).ok_or(Code::BadSignature));
        if let Err(code) = signed {
            return code;
        }
        let role = voters::now(state, &sender, block).role;
        let principal = OrgPrincipal {
            organisation: &sender,
            role: &role,
        };
        if principal.is_sender(message, block) {
            Code::Ok
        } else {
            Code::Denied
        }
    }

    fn due(&self, state: &mut StateTx<'_>, key: &[u8], block: &BlockCtx<'_>) {
        attempts::due(state, key, block);
    }

    fn end_of_block(&self, state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
        tally::end_of_block(state, block);
    }
}
