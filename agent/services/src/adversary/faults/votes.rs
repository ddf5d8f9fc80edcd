//! Votes that count too often, too late or with too much power, and listeners that vote incorrectly.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use configtx::Bundle;
use prost::Message as _;

use super::Fault;
use state::fold::{BlockCtx, Code, Message, Module, StateTx, key};
use state::modules::resolution::testing::config_without;
use state::modules::resolution::{NAME, all_open, attempt, cast, id_of, standing, voters};
use state::modules::{Resolutions, RulesVersion};
use state::wire::resolution::resolution_message::Kind;
use state::wire::resolution::{Cast, Item, ResolutionMessage, VoterRecord, Waiting};
use votes::{EventState, Step};

static FULL_CONFIG: LazyLock<Arc<Bundle>> = LazyLock::new(|| config_without(&[], 0));

pub(super) struct FaultyResolutions(pub(super) Fault);

impl Module for FaultyResolutions {
    fn name(&self) -> &'static str {
        NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let decoded = ResolutionMessage::decode(message.data.clone());
        let Some(mut kind) = decoded.ok().and_then(|message| message.kind) else {
            return Resolutions.apply(state, message, block);
        };
        if self.0 == Fault::LeaversAreSilent && matches!(kind, Kind::SignRelease(_) | Kind::SignVoters(_)) {
            let rules = RulesVersion::V1;
            return Resolutions.apply(state, message, &BlockCtx { rules, ..*block });
        }
        let sender = message.claimed_organisation().unwrap_or_default();
        let next = |state: &StateTx<'_>, id: &[u8], turn: u64| turn.max(cast(state, id, &sender).turn + 1);
        let mut kept = None;
        match (self.0, &mut kind) {
            (Fault::OldTermCounts, Kind::Vote(vote)) => {
                vote.term = standing(state, block.setup, block.config, &sender).term;
            }
            (Fault::OldTurnCounts, Kind::Vote(vote)) => {
                for item in &mut vote.items {
                    item.turn = next(state, &id(item), item.turn);
                }
            }
            (Fault::OldTurnCounts, Kind::TakeBack(take_back)) => {
                take_back.turn = next(state, &take_back.id, take_back.turn);
            }
            (Fault::DoneIsForgotten, Kind::Vote(vote)) => {
                for item in &vote.items {
                    state.remove(&key(&[b"done/", &id(item)]));
                }
            }
            (Fault::TakeBackIgnored, Kind::TakeBack(take_back)) => {
                kept = Some((take_back.id.clone(), cast(state, &take_back.id, &sender)));
            }
            (Fault::ReturnsWithOldTerm, _) => return_in_old_term(state, block.config),
            _ => {}
        }
        let mut changed = message.clone();
        changed.data = ResolutionMessage { kind: Some(kind) }.encode_to_vec().into();
        let code = Resolutions.apply(state, &changed, block);
        if let Some((id, cast)) = kept {
            state.write(&cast_key(&id, &sender), &cast);
        }
        code
    }

    fn due(&self, state: &mut StateTx<'_>, key: &[u8], block: &BlockCtx<'_>) {
        Resolutions.due(state, key, block);
        if self.0 == Fault::ClockStopsBeforeRetry {
            state.cancel_due(attempt(state, key).next_from, key);
        }
    }

    fn end_of_block(&self, state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
        let before = voters(state);
        match self.0 {
            Fault::AwayInTotal => {
                let config = &**FULL_CONFIG;
                return Resolutions.end_of_block(state, &BlockCtx { config, ..*block });
            }
            Fault::ReturnsWithOldTerm => return_in_old_term(state, block.config),
            Fault::RoundedDown => round_down(state, block),
            _ => {}
        }
        Resolutions.end_of_block(state, block);
        let voters = voters(state);
        match self.0 {
            Fault::TermIsForgotten => {
                for (name, mut voter) in voters {
                    if voter.power > 0 && before.get(&name).is_none_or(|before| before.power == 0) {
                        voter.term = 1;
                        state.write(&key(&[b"voter/", name.as_bytes()]), &voter);
                    }
                }
            }
            Fault::PassesWithoutVoters if !voters.values().any(VoterRecord::has_vote) => {
                for id in all_open(state, usize::MAX) {
                    state.write(&key(&[b"done/", &id]), &block.number);
                }
            }
            Fault::NotCountedAgain => forget_waiting(state),
            Fault::AnyCertificate => {
                for (name, mut voter) in voters {
                    voter.role.clear();
                    state.write(&key(&[b"voter/", name.as_bytes()]), &voter);
                }
            }
            _ => {}
        }
    }
}

fn id(item: &Item) -> Bytes {
    if item.r#type.is_empty() {
        item.id.clone()
    } else {
        id_of(&item.r#type, &item.body)
    }
}

fn cast_key(id: &[u8], organisation: &str) -> Vec<u8> {
    key(&[b"vote/", id, b"/", organisation.as_bytes()])
}

fn return_in_old_term(state: &mut StateTx<'_>, config: &Bundle) {
    for (name, mut voter) in voters(state) {
        if voter.is_away && config.msps().msp(&name).is_some() {
            voter.is_away = false;
            state.write(&key(&[b"voter/", name.as_bytes()]), &voter);
        }
    }
}

/// Adds the missing votes to resolutions that would pass if the two-thirds threshold were rounded down.
fn round_down(state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
    let names = voters(state).into_keys();
    let seats = names.map(|name| {
        let voter = standing(state, block.setup, block.config, &name);
        (name, voter)
    });
    let seats: Vec<_> = seats.filter(|(_, voter)| voter.has_vote()).collect();
    let total: u64 = seats.iter().map(|(_, voter)| voter.power).sum();
    for id in all_open(state, usize::MAX) {
        let attempt = attempt(state, &id);
        let casts = seats.iter().map(|(name, voter)| (voter, cast(state, &id, name)));
        let votes = casts.filter(|(voter, cast)| cast.is_vote(attempt.number, voter.term));
        let power: u64 = votes.map(|(voter, _)| voter.power).sum();
        if power > 0 && power >= 2 * total / 3 {
            for (name, voter) in &seats {
                let vote = Cast {
                    attempt: attempt.number,
                    term: voter.term,
                    turn: cast(state, &id, name).turn,
                    is_taken_back: false,
                };
                state.write(&cast_key(&id, name), &vote);
            }
        }
    }
}

/// Removes all resolutions that are waiting to be counted in the next block.
fn forget_waiting(state: &mut StateTx<'_>) {
    for (wait_key, ()) in state.list::<()>(b"waits/", usize::MAX) {
        let id = &wait_key[size_of::<u64>()..];
        let mut attempt = attempt(state, id);
        attempt.waits_since = 0;
        state.write(&key(&[b"try/", id]), &attempt);
        state.remove(&key(&[b"waits/", &wait_key]));
    }
}

/// Returns a listener's action for an event.
pub(in crate::adversary) fn decide(fault: Fault, event: &Waiting, known: &EventState) -> Step {
    let is_open = known.attempt.is_open(known.beat);
    let is_counted = |term| is_open && known.kept.is_vote(known.attempt.number, term);
    match fault {
        Fault::InFlightIgnored if event.is_taken_back && !known.term.is_some_and(is_counted) => Step::Forget,
        Fault::VotesOnce if !event.is_taken_back && is_counted(known.kept.term) => Step::Rest,
        _ => votes::decide(event, known),
    }
}
