//! Tests of individual core components. They pin thresholds and boundary conditions that cluster tests miss, because
//! retransmissions and timeouts mask many bugs.

mod evidence;
mod new_view;
mod silence;
mod view_change;
mod view_timeout;
mod votes;

use prost::Message as _;
use protos::wire::smartbftprotos::{Message, Proposal, SignedViewData, ViewData};

use super::super::membership::Membership;
use super::super::step::{Snapshot, Step};
use super::world::{Action, BftConfig, ConsenterId, Content, Decision, Notice, config};
use crate::bft::signature::sign_view_data;
use crate::bft::testing::{TestKeys, decide, genesis};
use crate::meter::BftCounts;
use crate::transport::ClusterMessage;

/// The tested member, which leads views 1 and 5 of a channel with four members.
const OWN: u64 = 2;
/// The resend interval and the view-change timeout of [`config`], in ticks.
const RESEND: u64 = 4;
const TIMEOUT: u64 = 80;

fn members(count: u64) -> Membership {
    Membership::new(BftConfig {
        own_id: Some(ConsenterId(OWN)),
        ..config(1..=count)
    })
}

/// The state of the tested member before the first decision.
fn state(running: u64, current: u64) -> Snapshot {
    Snapshot {
        own: ConsenterId(OWN),
        running,
        current,
        decided: 0,
        reported_sequence: 1,
        leader: config(1..=4).leader(running),
        is_silent: false,
        is_missing_blocks: false,
    }
}

struct Output<T> {
    result: T,
    sent: Vec<Content>,
    notices: Vec<Notice>,
}

/// Runs one step at tick `now`.
fn step<T>(now: u64, call: impl FnOnce(&mut Step<'_>) -> T) -> Output<T> {
    let mut actions = Vec::new();
    let result = call(&mut Step {
        limits: &crate::bft::Limits::default(),
        keys: &TestKeys(OWN),
        actions: &mut actions,
        now,
        counts: BftCounts::default(),
        heartbeat_at: 0,
    });
    let (mut sent, mut notices) = (Vec::new(), Vec::new());
    for action in actions {
        match action {
            Action::Send {
                message: ClusterMessage::Consensus { payload, .. },
                ..
            } => sent.extend(Message::decode(payload).unwrap().content),
            Action::Notice(notice) => notices.push(notice),
            _ => {}
        }
    }
    Output {
        result,
        sent,
        notices,
    }
}

/// A proposal for sequence 1.
fn first_proposal(request: &'static str) -> Proposal {
    decide(&genesis(), request, &[]).proposal
}

fn view_data(next_view: u64, last: &Decision, prepared: Option<&Proposal>) -> ViewData {
    ViewData {
        next_view,
        last_decision: Some(last.proposal.clone()),
        last_decision_signatures: last.signatures.clone(),
        in_flight_proposal: prepared.cloned(),
        in_flight_prepared: prepared.is_some(),
    }
}

fn signed(data: &ViewData, signer: u64) -> SignedViewData {
    sign_view_data(data, ConsenterId(signer), &TestKeys(signer)).unwrap()
}
