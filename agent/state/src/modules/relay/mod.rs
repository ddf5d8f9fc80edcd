//! The `relay` module: metered services between members.
//!
//! An application opens a session with suppliers of a service and reserves a share of its stake for each. A supplier
//! claims the root of a tree that has one leaf per served request. The application either pays or challenges leaves by
//! number. A supplier that cannot prove them loses the claim and its bond. Before version 3, only an invalid leaf costs
//! the bond. In a sampled session the tree holds only the requests that meet a difficulty, and each pays the price
//! times the difficulty.
//!
//! ```text
//! OpenSession ──session, grace──> Claim ──> paid after the challenge window
//!                                   └── Challenge ──> Proof: paid ── wrong: bond lost ── none: bond lost
//! ```
//!
//! | key | record |
//! |---|---|
//! | `service/{name}` | `Service`, kept permanently, since the name belongs to the account that set it first |
//! | `offer/{service}/{account}` | the supplier's URL, until it withdraws its offer |
//! | `stake/{account}/{asset}` | `Staked`, while the stake is not zero |
//! | `session/{id}` | `SessionHeader`, until the session is fully settled |
//! | `of/{account}{role}{id}` | index of these sessions by participant; the role is 0 for applications and 1 for suppliers |
//! | `difficulty/{name}` | the difficulty of a service, while it is above 1 |
//! | `terms/{id}` | `SessionTerms` of a session opened under version 3, until it is fully settled |
//! | `uncommitted/{supplier}{id}` | marks a sampled session until the supplier commits or its share is settled |
//! | `sample/{id}{supplier}` | `Sample`, from the commitment until the share is settled |
//! | `claim/{id}{supplier}` | `Claimed`, until it is settled |
//! | `settled/{id}{supplier}` | `Settled`, kept for a day after the session's last window, for agents that were offline |
//! | `until/{beat}{id}` | expiry index of these records, ordered by beat |
//!
//! | file | contents |
//! |---|---|
//! | `services` | service prices and offers |
//! | `stakes` | the funds from which shares and bonds are reserved |
//! | `sessions` | the session lifecycle, from opening to deletion |
//! | `terms` | the difficulty of a session, and the bond of its claims |
//! | `sampling` | which relays of a sampled session count |
//! | `claims` | claims, challenges and proofs |
//! | `leaf` | whether a leaf represents a served request |
//! | `settling` | payouts and forfeits |
//! | `allowance` | throttling of requests for a supplier that does not serve them |
//!
//! Source: `docs/spec/services.md` §4.2 and §4.3.

mod allowance;
mod claims;
#[cfg(any(test, feature = "testing"))]
mod forged;
mod leaf;
mod sampling;
mod services;
mod sessions;
mod settling;
mod stakes;
mod terms;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::RulesVersion;
use crate::account::{Account, ChannelTag, Claim, Purpose};
use crate::interface::{BlockCtx, Code, Message, Module, StateTx};
use crate::wire::asset::Order;
use crate::wire::relay::relay_message::Kind;
use crate::wire::relay::{CommitMessage, RelayEvent, RelayMessage, Signed, relay_event};

pub use allowance::SigningAllowance;
pub use claims::{LEAF_BYTES_MAX, NUMBERS, PROOF_BYTES_MAX, bond, claimed, random_challenge, random_path};
pub use leaf::is_in_place;
pub use leaf::{ClaimedTree, is_good_leaf};
pub use sampling::{Sampler, sample, uncommitted};
pub use services::{DIFFICULTY_MAX, difficulty, offer_of, offers, offers_from, service, services};
pub use sessions::{CHALLENGERS_MAX, SUPPLIERS_MAX, session, session_id, sessions_of};
pub use settling::outcome;
pub use stakes::staked;
pub use terms::{SAMPLE_LEAVES_MIN, terms};

pub const NAME: &str = "relay";

const fn purpose(kind: &'static str) -> Purpose {
    Purpose { module: NAME, kind }
}

/// The signature purpose for an order to set a service.
pub const SET_SERVICE: Purpose = purpose("set_service");
/// The signature purpose for an order to make or withdraw an offer.
pub const OFFER: Purpose = purpose("offer");
/// The signature purpose for an order to add to a stake.
pub const STAKE: Purpose = purpose("stake");
/// The signature purpose for an order to withdraw from a stake.
pub const UNSTAKE: Purpose = purpose("unstake");
/// The signature purpose for an application's order to open a session.
pub const OPEN_SESSION: Purpose = purpose("open_session");
/// The signature purpose for a supplier's commitment.
pub const COMMIT: Purpose = purpose("commit");
/// The signature purpose for a supplier's claim.
pub const CLAIM: Purpose = purpose("claim");
/// The signature purpose for a challenge by the application or another challenger.
pub const CHALLENGE: Purpose = purpose("challenge");
/// The signature purpose for a supplier's proof.
pub const PROOF: Purpose = purpose("proof");
/// The signature purpose for an application's request.
pub const REQUEST: Purpose = purpose("request");
/// The signature purpose for a supplier's response.
pub const RESPONSE: Purpose = purpose("response");

#[derive(Clone, Copy, Debug)]
pub struct Relays;

impl Module for Relays {
    fn name(&self) -> &'static str {
        NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let result = match read(message, block.rules) {
            Some(Kind::SetService(order)) => services::set(state, &order, message, block),
            Some(Kind::Offer(order)) => services::offer(state, &order, block),
            Some(Kind::Stake(order)) => stakes::stake(state, &order, block),
            Some(Kind::Unstake(order)) => stakes::unstake(state, &order, block),
            Some(Kind::OpenSession(order)) => sessions::open(state, &order, block),
            Some(Kind::Claim(signed)) => claims::claim(state, &signed, block),
            Some(Kind::Challenge(signed)) => claims::challenge(state, &signed, block),
            Some(Kind::Proof(signed)) => claims::prove(state, &signed, block),
            None => {
                read_commit(message, block.rules).and_then(|signed| sampling::commit(state, &signed, block))
            }
        };
        result.err().unwrap_or(Code::Ok)
    }

    fn due(&self, state: &mut StateTx<'_>, key: &[u8], block: &BlockCtx<'_>) {
        let Some(header) = session(state, key) else {
            return;
        };
        let settled = settling::settle_due(state, &header, block);
        // The released amounts were reserved earlier. If they were missing, the panic would discard the partial
        // changes.
        assert!(
            settled.is_ok(),
            "the module should hold enough funds for shares and bonds"
        );
    }

    fn end_of_block(&self, state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
        sessions::forget_old(state, block);
    }

    fn claims(&self, state: &StateTx<'_>, message: &Message, channel: &ChannelTag) -> Vec<Claim> {
        let Some(kind) = read(message, RulesVersion::V1) else {
            return Vec::new();
        };
        let mut claims = match &kind {
            Kind::Proof(signed) => claims::leaf_signatures(state, signed, channel).unwrap_or_default(),
            _ => Vec::new(),
        };
        claims.extend(signature(&kind, channel));
        claims
    }
}

fn read(message: &Message, rules: RulesVersion) -> Option<Kind> {
    rules.read::<RelayMessage>(&message.data)?.kind
}

fn read_commit(message: &Message, rules: RulesVersion) -> Result<Signed, Code> {
    let read = rules.read::<CommitMessage>(&message.data);
    let commit = read.and_then(|read| read.commit);
    commit.filter(|_| rules >= RulesVersion::V3).ok_or(Code::Bad)
}

/// Returns the order in a message, with its signature purpose.
pub(super) fn order(data: &Bytes, rules: RulesVersion) -> Option<(Purpose, Order)> {
    match rules.read::<RelayMessage>(data)?.kind? {
        Kind::SetService(order) => Some((SET_SERVICE, order)),
        Kind::Offer(order) => Some((OFFER, order)),
        Kind::Stake(order) => Some((STAKE, order)),
        Kind::Unstake(order) => Some((UNSTAKE, order)),
        Kind::OpenSession(order) => Some((OPEN_SESSION, order)),
        Kind::Claim(_) | Kind::Challenge(_) | Kind::Proof(_) => None,
    }
}

/// Returns the account signature on a message.
fn signature(kind: &Kind, channel: &ChannelTag) -> Option<Claim> {
    let (purpose, account, body, signature) = match kind {
        Kind::SetService(order) => (SET_SERVICE, &order.account, &order.body, &order.signature),
        Kind::Offer(order) => (OFFER, &order.account, &order.body, &order.signature),
        Kind::Stake(order) => (STAKE, &order.account, &order.body, &order.signature),
        Kind::Unstake(order) => (UNSTAKE, &order.account, &order.body, &order.signature),
        Kind::OpenSession(order) => (OPEN_SESSION, &order.account, &order.body, &order.signature),
        Kind::Claim(signed) => (CLAIM, &signed.account, &signed.body, &signed.signature),
        Kind::Challenge(signed) => (CHALLENGE, &signed.account, &signed.body, &signed.signature),
        Kind::Proof(signed) => (PROOF, &signed.account, &signed.body, &signed.signature),
    };
    Claim::new(
        purpose,
        channel,
        Account::from_bytes(account).ok()?,
        body,
        signature,
    )
}

/// Decodes the claimed signer and the body. Callers verify the signature last, since it is the slowest check.
fn decode_signed<M: prost::Message + Default>(
    account: &Bytes,
    body: &Bytes,
    rules: RulesVersion,
) -> Result<(Account, M), Code> {
    let account = Account::from_bytes(account).map_err(|_| Code::Bad)?;
    let body = rules.read(body).ok_or(Code::Bad)?;
    Ok((account, body))
}

/// Like [`decode_signed`], for a message `New` that extends `Old` from version 3 on. Older rules decode it as `Old`, so the added field
/// is unset or rejected, as any unknown field is.
fn decode_signed_extended<Old: prost::Message + Default, New: prost::Message + Default>(
    account: &Bytes,
    body: &Bytes,
    rules: RulesVersion,
) -> Result<(Account, New), Code> {
    if rules >= RulesVersion::V3 {
        return decode_signed(account, body, rules);
    }
    let (account, old): (Account, Old) = decode_signed(account, body, rules)?;
    let new = New::decode(&old.encode_to_vec()[..]).map_err(|_| Code::Bad)?;
    Ok((account, new))
}

/// Emits an event about a session or a supplier's share in it.
fn emit_event(state: &mut StateTx<'_>, session: &Bytes, supplier: Option<Account>, kind: relay_event::Kind) {
    let event = RelayEvent {
        session: session.clone(),
        supplier: supplier.map_or_else(Bytes::new, Account::to_bytes),
        kind: Some(kind),
    };
    state.tell("RelayEvent", &event);
}
