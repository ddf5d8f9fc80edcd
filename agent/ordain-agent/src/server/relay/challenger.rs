//! Challenges claims on behalf of other accounts, whose own agents may be down for the whole challenge window.
//!
//! A challenger does not know how many requests were signed, so it challenges every claim that the buyer has not
//! challenged.

use std::collections::BTreeSet;

use futures::future::join_all;
use prost::Message as _;
use services::member::Member;
use services::modules::{clock, relay};
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{RelayMessage, SampledChallenge, Signed};
use services::{Account, Code, StateTx};

/// Maximum number of sessions read per account at each beat.
const SESSIONS_MAX: usize = 1000;

/// Runs until the replica stops.
pub(super) async fn run(member: Member, applications: BTreeSet<Account>) {
    let mut position = member.replica().position();
    loop {
        let beat = position.borrow_and_update().beat;
        match member
            .replica()
            .read(|state| due(state, member.account(), &applications))
        {
            Ok(due) => drop(join_all(due.into_iter().map(|challenge| submit(&member, challenge))).await),
            Err(error) => tracing::warn!("cannot read claims; retrying at the next beat: {error}"),
        }
        if position.wait_for(|position| position.beat != beat).await.is_err() {
            return;
        }
    }
}

/// Builds the random challenges that are due in the sessions of `applications`. Only sessions that list
/// `own` as a challenger are considered.
fn due(state: &StateTx<'_>, own: Account, applications: &BTreeSet<Account>) -> Vec<SampledChallenge> {
    let (beat, mut due) = (clock::beat(state), Vec::new());
    for application in applications {
        for session in relay::sessions_of(state, *application, SESSIONS_MAX) {
            let is_named =
                session.application == application.0[..] && session.challengers.contains(&own.to_bytes());
            if !is_named || !(session.claim_end + 1..=session.challenge_end).contains(&beat) {
                continue;
            }
            due.extend(session.suppliers.iter().filter_map(|supplier| {
                let numbers =
                    relay::random_challenge(state, &session, Account::from_bytes(supplier).ok()?, own)?;
                Some(SampledChallenge {
                    path: relay::random_path(&relay::terms(state, &session.id)),
                    session: session.id.clone(),
                    supplier: supplier.clone(),
                    numbers,
                })
            }));
        }
    }
    due
}

async fn submit(member: &Member, challenge: SampledChallenge) {
    let key = [b"relay/challenge/", &challenge.session[..], &challenge.supplier].concat();
    let body = challenge.encode_to_vec();
    let signed = Signed {
        account: member.account().to_bytes(),
        signature: member
            .key()
            .sign(relay::CHALLENGE, member.replica().channel(), &body),
        body: body.into(),
    };
    let message = RelayMessage {
        kind: Some(Kind::Challenge(signed)),
    };
    match member
        .submitter()
        .submit_unrecorded(&key, relay::NAME, &message)
        .await
    {
        Ok(Code::Ok | Code::Same) => {}
        Ok(code) => tracing::warn!("a challenge for another account was rejected: {code}"),
        Err(error) => tracing::warn!("cannot send a challenge for another account: {error}"),
    }
}
