//! Fuzzes the handling of messages from other consenters, from gRPC decoding through to the Raft or BFT core.

use bytes::Bytes;
use consensus::ClusterMessage;
use consensus::wal::LogState;
use orderer::codec::PREFIX_BYTES;
use protos::ConsenterId;

use crate::cluster_codec::{Outgoing, decode, decode_node};
use crate::member::{self, Event, Member};
use crate::{Input, Step, accepted};

/// A message from the member identified by the step's number.
const MESSAGE: u64 = 0;
/// Clock ticks. The step's number is the tick count.
const TICKS: u64 = 1;
/// An envelope from a client.
const SUBMIT: u64 = 2;

const TICKS_MAX: u64 = 40;

/// The variant is twice the member's index, plus one for Raft.
pub fn run(input: &Input) {
    let is_raft = input.variant % 2 == member::RAFT;
    let members = if is_raft { 3 } else { 4 };
    let mut member = Member::open(
        input.variant,
        input.variant / 2 % members + 1,
        LogState::default(),
    )
    .unwrap();
    for step in &input.steps {
        match step.kind {
            MESSAGE => {
                if let Some(message) = read(is_raft, step.data.clone()) {
                    let again = read(is_raft, write(is_raft, message.clone())).unwrap();
                    assert_eq!(write(is_raft, again), write(is_raft, message.clone()));
                    // The sender is authenticated, so it is always a member.
                    member.receive(ConsenterId(step.number.clamp(1, members)), message);
                }
            }
            TICKS => (0..step.number.min(TICKS_MAX)).for_each(|_| member.tick()),
            _ => drop(member.submit(step.data.clone())),
        }
    }
}

fn read(is_raft: bool, bytes: Bytes) -> Option<ClusterMessage> {
    if is_raft {
        accepted(decode(bytes)).map(|(_, message)| message)
    } else {
        accepted(decode_node(bytes))
    }
}

fn write(is_raft: bool, message: ClusterMessage) -> Bytes {
    let mut outgoing = Outgoing::default();
    if is_raft {
        outgoing.push("channel", message);
    } else {
        outgoing.push_node(message);
    }
    Bytes::from(outgoing.take().concat()).slice(PREFIX_BYTES..)
}

pub fn seeds() -> Vec<Input> {
    let mut seeds = Vec::new();
    for protocol in [member::RAFT, member::BFT] {
        for (index, (_, events)) in member::record_cluster(protocol).into_iter().enumerate() {
            let mut steps: Vec<Step> = Vec::new();
            for event in events {
                match (event, steps.last_mut()) {
                    (Event::Tick, Some(last)) if last.kind == TICKS => last.number += 1,
                    (Event::Tick, _) => steps.push(Step::new(TICKS, "").number(1)),
                    (Event::Submitted(envelope), _) => steps.push(Step::new(SUBMIT, envelope)),
                    (Event::Received(from, message), _) => {
                        let bytes = write(protocol == member::RAFT, message);
                        steps.push(Step::new(MESSAGE, bytes).number(from.0));
                    }
                }
            }
            let variant = 2 * index + protocol as usize % 2;
            seeds.extend([4, 2, 1].map(|part| Input::new(variant, steps[..steps.len() / part].to_vec())));
        }
    }
    seeds
}
