//! Plays Nim in a payment channel that is being closed. Each move is made on the ordering channel, without the other player's signature.

use std::error::Error;

use bytes::Bytes;
use futures::StreamExt as _;
use prost::Message as _;
use services::member::Member;
use services::modules::settlement::nim;
use services::modules::settlement::states::MOVE;
use services::watch::{AdjudicatorEventKind, Ct, SignedState, Watcher as _};
use services::wire::settlement::{Balances, LedgerState, Move, Part};
use services::{AccountKey, Code};

/// `first.params.app` is a `nim::game`, and `key` has the account of `part`. Returns the payout.
pub async fn play(
    member: &Member,
    key: &AccountKey,
    part: Part,
    first: SignedState,
) -> Result<Balances, Box<dyn Error>> {
    let (watcher, start) = (member.watcher(), first.params.first_state());
    let (_states, mut subscription) = watcher.start_watching_ledger_channel(Ct::new(), first).await?;
    let (mut position, mut payout) = (member.replica().position(), Balances::default());
    while let Some(event) = subscription.event_stream().next().await {
        match event.kind {
            AdjudicatorEventKind::Registered { state, .. } => {
                // Moves are possible once the dispute window has ended.
                position.wait_for(|position| position.beat > event.until).await?;
                let state = state.map(|signed| LedgerState::decode(signed.body)).transpose()?;
                take_turn(member, key, part, state.as_ref().unwrap_or(&start)).await?;
            }
            AdjudicatorEventKind::Progressed { state, .. } => take_turn(member, key, part, &state).await?,
            AdjudicatorEventKind::Concluded { paid } => {
                payout = paid;
                watcher.stop_watching(Ct::new(), event.id).await?;
            }
            AdjudicatorEventKind::LockDecided { .. } => {}
        }
    }
    subscription.err().map_or(Ok(payout), |error| Err(error.into()))
}

async fn take_turn(
    member: &Member,
    key: &AccountKey,
    part: Part,
    state: &LedgerState,
) -> Result<(), Box<dyn Error>> {
    let has_turn = state.app.as_ref().is_some_and(|app| app.turn() == part);
    // The player who leaves a multiple of four wins.
    let count = nim::stones(state).map_or(1, |stones| (stones % 4).max(1));
    let Some(next) = nim::take(state, count).filter(|_| has_turn) else {
        return Ok(());
    };
    let body = Bytes::from(next.encode_to_vec());
    let signed = Move {
        id: next.id,
        part: part.into(),
        signature: key.sign(MOVE, member.replica().channel(), &body),
        state: body,
    };
    let code = member.move_watched(signed).await?;
    if code != Code::Ok {
        // A newer state may have replaced this one; its event follows.
        eprintln!("the move was rejected with {code}");
    }
    Ok(())
}
