//! Fuzzes the messages between the two members of a payment channel. A step's number is the index of the member that
//! receives it.

use bytes::Bytes;
use payments::pair::{Pair, PairContext, Steps};
use payments::wire::payments::pair_message::Kind;
use payments::wire::payments::request::Change;
use payments::wire::payments::{self as wire, AddLock, Finish, Frame, OpenSub, PairMessage, Pay, Request};
use prost::Message as _;
use state::ChannelTag;
use state::modules::settlement::states::{LEDGER_STATE, SUB_STATE};
use state::testing::key;
use state::wire::settlement::{Balances, Params};

use crate::Step;

/// A frame from the other member, who signs its proposals after the mutation.
const FRAME: u64 = 0;
/// A request from the member's own application.
const REQUEST: u64 = 1;

const TAG: ChannelTag = ChannelTag([7; 32]);
/// The initial balance of each member.
const BALANCE: u64 = 50;

pub fn run(steps: &[Step]) {
    let mut members = [0, 1].map(member);
    for step in steps {
        apply(&mut members, step);
    }
    for member in &members {
        let (state, params) = (member.complete(), member.record().params.as_ref().unwrap());
        assert!(*state == params.first_state() || state.is_well_formed(params, &[2 * BALANCE]));
    }
}

fn balances(each: u64) -> Option<Balances> {
    Some(Balances {
        leader: vec![each],
        follower: vec![each],
    })
}

/// Index 0 is the leader.
fn member(index: u8) -> Pair {
    let params = Params {
        channel: TAG.0.to_vec().into(),
        leader: key(0).account().to_bytes(),
        follower: key(1).account().to_bytes(),
        assets: vec!["eur".to_owned()],
        first: balances(BALANCE),
        ..Params::default()
    };
    let record = wire::Pair {
        params: Some(params),
        part: index.into(),
        ..wire::Pair::default()
    };
    Pair::new(record, Vec::new(), key(index))
}

/// Returns the frame that the member sends in response, as a step for the other member.
fn apply(members: &mut [Pair; 2], step: &Step) -> Option<Step> {
    let (index, other) = (
        usize::from(step.number % 2 == 1),
        u8::from(step.number.is_multiple_of(2)),
    );
    let context = PairContext {
        lock_max: 100,
        ..PairContext::default()
    };
    let (member, mut steps) = (&mut members[index], Steps::default());
    if step.kind == FRAME {
        for message in Frame::decode(step.data.clone()).ok()?.messages {
            let (sub, mut kind) = (Some(&message.sub).filter(|sub| !sub.is_empty()), message.kind?);
            if let Kind::Propose(propose) = &mut kind {
                let purpose = if sub.is_some() { SUB_STATE } else { LEDGER_STATE };
                propose.signature = key(other).sign(purpose, &TAG, &propose.state);
            }
            steps.add(member.received(sub, kind, &context));
        }
    } else {
        member
            .request(None, Request::decode(step.data.clone()).ok()?.change?)
            .ok()?;
        steps.add(member.go_on(&context));
    }
    let mut frame = Frame::default();
    for (sub, step) in [(Bytes::new(), steps.ledger)].into_iter().chain(steps.subs) {
        frame
            .messages
            .extend(step.send.into_iter().map(|kind| PairMessage {
                sub: sub.clone(),
                kind: Some(kind),
                ..PairMessage::default()
            }));
    }
    (!frame.messages.is_empty()).then(|| Step::new(FRAME, frame.encode_to_vec()).number(other.into()))
}

/// Records an exchange for each kind of request, from each member.
pub fn seeds() -> Vec<Vec<Step>> {
    let changes = [
        Change::Pay(Pay {
            amount: 5,
            ..Pay::default()
        }),
        Change::AddLock(Box::new(AddLock {
            amount: 5,
            hash: vec![1; 32].into(),
            expiry: 50,
            ..AddLock::default()
        })),
        Change::OpenSub(Box::new(OpenSub { first: balances(5) })),
        Change::Finish(Finish {}),
    ];
    let exchange = |change: &Change, number| {
        let request = Request {
            change: Some(change.clone()),
            ..Request::default()
        };
        let mut members = [0, 1].map(member);
        let first = Step::new(REQUEST, request.encode_to_vec()).number(number);
        std::iter::successors(Some(first), |step| apply(&mut members, step))
            .take(10)
            .collect()
    };
    changes
        .iter()
        .flat_map(|change| [0, 1].map(|number| exchange(change, number)))
        .collect()
}
