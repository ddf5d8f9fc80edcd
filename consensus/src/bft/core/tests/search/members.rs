//! The local states of honest members, and their transitions. The core runs once for each state and sequence of inputs.

use std::mem::{Discriminant, discriminant, take};

use bytes::Bytes;
use foldhash::HashMap;
use protos::wire::smartbftprotos::StateTransferRequest;

use super::super::replica::{Replica, decode, encode};
use super::super::world::*;
use super::messages::{Catalog, Fact, Message, Set};
use crate::bft::core::accepted::{AcceptedProposal, Phase};
use crate::transport::ClusterMessage;

#[derive(Clone, Copy, Debug)]
pub(super) enum Input {
    /// All timeouts expire.
    Timeout,
    Submit,
    Restart,
    Deliver(Message),
}

pub(super) struct Transition {
    pub(super) inputs: Vec<Input>,
    pub(super) needs: Set,
    pub(super) sends: Set,
    pub(super) next: usize,
}

/// The state of a core that remains after [`forget_received`].
#[derive(Clone, PartialEq, Eq, Hash)]
struct Summary {
    running: u64,
    current: u64,
    has_decided: bool,
    tip: [Bytes; 2],
    accepted: Option<(Vec<Bytes>, Discriminant<Phase>)>,
}

impl Summary {
    fn new(core: &BftCore) -> Self {
        let tip = &core.ledger.tip().decision.proposal;
        let records = |accepted: &AcceptedProposal| accepted.records().iter().map(Record::encode).collect();
        Self {
            running: core.views.running(),
            current: core.views.current(),
            has_decided: core.views.has_decided(),
            tip: [tip.header.clone(), tip.metadata.clone()],
            accepted: core
                .round
                .accepted()
                .map(|one| (records(one), discriminant(&one.phase))),
        }
    }
}

pub(super) struct Local {
    pub(super) replica: Replica,
    pub(super) transitions: Vec<Transition>,
    /// Increases as the member makes progress. The rank affects only the search order.
    pub(super) rank: u64,
    summary: Summary,
    /// The messages that have been tried in this state, or `None` if it is unexplored.
    tried: Option<Set>,
    /// Inputs that do not change the state on their own.
    idle: Vec<Input>,
    /// Sequences of idle inputs that another input may complete.
    partial: Vec<Vec<Input>>,
}

#[derive(Default)]
pub(super) struct Members {
    pub(super) locals: Vec<Local>,
    /// The number of input sequences that the core has run.
    pub(super) runs: usize,
    /// Keyed by the member, its state, and its state after a restart.
    index: HashMap<(u64, Summary, Summary), usize>,
}

impl Members {
    /// Returns the index of the replica's state, and the messages that it sends in that state.
    pub(super) fn intern(&mut self, mut replica: Replica, catalog: &mut Catalog) -> (usize, Set) {
        forget_received(&mut replica.core);
        let request = encode(Content::StateTransferRequest(StateTransferRequest {}));
        replica.receive(replica.id % 4 + 1, request);
        let decided = catalog.record_decision(replica.id, &replica.core.ledger.tip().decision.proposal);
        let sends = drain(&mut replica, catalog).with(decided);
        let summary = Summary::new(&replica.core);
        let durable = Summary::new(&replica.restarted().core);
        let key = (replica.id, summary.clone(), durable);
        let index = *self.index.entry(key).or_insert(self.locals.len());
        if index == self.locals.len() {
            self.locals.push(Local {
                rank: rank(&replica.core),
                replica,
                transitions: Vec::new(),
                summary,
                tried: None,
                idle: Vec::new(),
                partial: Vec::new(),
            });
        }
        (index, sends)
    }

    /// Computes the missing transitions of a local state for the messages in `network`.
    pub(super) fn explore(&mut self, index: usize, network: Set, catalog: &mut Catalog) {
        let local = &mut self.locals[index];
        if local.tried.is_some_and(|tried| tried.contains(network)) {
            return;
        }
        let (mut inputs, mut messages) = (Vec::new(), Vec::new());
        if local.tried.is_none() {
            inputs.push(Input::Timeout);
            inputs.extend((local.replica.blocks.len() == 1).then_some(Input::Submit));
            inputs.push(Input::Restart);
            messages.clone_from(&catalog.constant);
        }
        let tried = local.tried.unwrap_or_default();
        local.tried = Some(tried.with(network));
        messages.extend(catalog.list(network.without(tried)));
        messages.retain(|one| one.from != local.replica.id && !matches!(one.fact, Fact::Decided(_)));
        for input in inputs.into_iter().chain(messages.into_iter().map(Input::Deliver)) {
            if self.run(index, &[input], catalog) {
                continue;
            }
            self.locals[index].idle.push(input);
            for prefix in self.locals[index].partial.clone() {
                self.extend(index, &prefix, input, catalog);
            }
            self.add_partial(index, &[input], catalog);
        }
    }

    fn add_partial(&mut self, index: usize, prefix: &[Input], catalog: &mut Catalog) {
        self.locals[index].partial.push(prefix.to_vec());
        for input in self.locals[index].idle.clone() {
            self.extend(index, prefix, input, catalog);
        }
    }

    fn extend(&mut self, index: usize, prefix: &[Input], input: Input, catalog: &mut Catalog) {
        if !combines(&self.locals[index].replica.core, prefix, input) {
            return;
        }
        let inputs = [prefix, &[input]].concat();
        let is_view_data = matches!(
            input,
            Input::Deliver(Message {
                fact: Fact::ViewData(..),
                ..
            })
        );
        if !self.run(index, &inputs, catalog) && is_view_data {
            self.add_partial(index, &inputs, catalog);
        }
    }

    /// Runs the core and stores the transition. Returns whether the state has changed.
    fn run(&mut self, index: usize, inputs: &[Input], catalog: &mut Catalog) -> bool {
        self.runs += 1;
        let local = &self.locals[index];
        let (mut replica, mut needs) = (local.replica.clone(), Set::default());
        for input in inputs {
            match input {
                Input::Timeout => replica.handle(Event::Tick),
                Input::Submit => replica.submit(request("a")),
                Input::Restart => replica = replica.restarted(),
                Input::Deliver(message) => {
                    let (set, payload) = catalog.get(*message);
                    needs = needs.with(*set);
                    replica.receive(message.from, payload.clone());
                }
            }
            if replica.is_fetching {
                replica.finish_fetch(Vec::new());
            }
        }
        let sends = drain(&mut replica, catalog);
        let is_same = replica.log == local.replica.log && Summary::new(&replica.core) == local.summary;
        let (next, more) = if is_same {
            (index, Set::default())
        } else {
            self.intern(replica, catalog)
        };
        let sends = sends.with(more);
        let transitions = &mut self.locals[index].transitions;
        let is_better =
            |old: &Transition| old.next == next && needs.contains(old.needs) && old.sends.contains(sends);
        if !transitions.iter().any(is_better) {
            let inputs = inputs.to_vec();
            transitions.push(Transition {
                inputs,
                needs,
                sends,
                next,
            });
        }
        next != index
    }
}

/// Whether `input` may complete a threshold together with `prefix`.
///
/// With four members, both f+1 and q-1 are two messages from different senders. Only a new leader may need more: a third
/// member's view data, and a timeout.
fn combines(core: &BftCore, prefix: &[Input], input: Input) -> bool {
    let Input::Deliver(first) = prefix[0] else {
        return false;
    };
    let Input::Deliver(next) = input else {
        return matches!(input, Input::Timeout) && prefix.len() > 1;
    };
    let is_new_sender = match prefix {
        [_] => first.from < next.from,
        _ => !prefix
            .iter()
            .any(|old| matches!(old, Input::Deliver(old) if old.from == next.from)),
    };
    let is_vote = |fact| matches!(fact, Fact::Prepare(..) | Fact::Commit(..) | Fact::State(_));
    is_new_sender
        && match (first.fact, next.fact) {
            (Fact::ViewChange(_), Fact::ViewChange(_)) => true,
            (Fact::ViewData(view, _), Fact::ViewData(other, _)) => {
                let state = core.snapshot();
                [view, other] == [state.current; 2] && !state.is_in_view() && core.next_leader() == state.own
            }
            (one, other) => is_vote(one) && is_vote(other),
        }
}

fn drain(replica: &mut Replica, catalog: &mut Catalog) -> Set {
    let mut payloads = Vec::new();
    for (_, message) in take(&mut replica.outbox) {
        if let ClusterMessage::Consensus { payload, .. } = message {
            payloads.push(payload);
        }
    }
    payloads.dedup();
    let sets = payloads
        .iter()
        .map(|payload| catalog.record(replica.id, decode(payload)));
    sets.fold(Set::default(), Set::with)
}

/// Clears the buffered messages, the requests and the timers. The log, the ledger, the views and the accepted proposal remain.
fn forget_received(core: &mut BftCore) {
    let (state, has_decided) = (core.snapshot(), core.views.has_decided());
    let mut accepted = core.round.accepted().cloned();
    if let Some(accepted) = &mut accepted {
        accepted.sent_at = 0;
        if accepted.for_view < state.current && accepted.has_prepared() {
            accepted.phase = Phase::Preparing;
        }
    }
    core.round = Round::new(accepted, state.own.0, &core.limits);
    core.views = ViewChanger::new(state.running, state.current);
    if has_decided {
        core.views.note_decision();
    }
    core.members = Membership::new(core.members.config().clone());
    core.new_view = NewViewExchange::default();
    core.sync = Synchronizer::default();
    core.monitor = Monitor::default();
    core.pool = Pool::default();
    (core.pace, core.lag) = (Pace::default(), Lag::default());
    core.forwarder = Forwarder::default();
    (core.now, core.heartbeat_at) = (0, 0);
}

fn rank(core: &BftCore) -> u64 {
    let state = core.snapshot();
    let progress = core.round.accepted().map_or(0, |accepted| {
        if accepted.for_view < state.current {
            return u64::from(accepted.lock.is_none());
        }
        5 + u64::from(accepted.commit().is_some()) + u64::from(accepted.phase == Phase::Committing)
    });
    1000 * state.decided + 100 * state.current + 10 * state.running + progress
}
