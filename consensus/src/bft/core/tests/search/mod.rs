//! Exhaustive search for safety violations: four members, one of them Byzantine, one sequence, and up to three views.
//!
//! In every state, no two proposals are written or have a quorum of signatures, no honest member votes for two proposals in
//! one view, and none votes for an invalid proposal.
//!
//! # Bounds
//! Honest members may restart between any two transitions.
//!
//! Each view has two valid proposals and an invalid one. The Byzantine member sends any well-formed message about them that it
//! can sign, and assembles decisions and `NewView` messages from the honest members' messages. Left out are malformed messages,
//! view data replayed in another view, heartbeats, fetched blocks, config changes, and crashes during a write.
//!
//! # Reductions
//! - The network is the set of all sent messages. Any of them can be delivered to any member, at any time and repeatedly, which
//!   includes all loss, reordering and duplication.
//! - A `ViewChange` of any member for any view can always be delivered, and members report their state without a request. This only adds
//!   behaviours.
//! - A state is dropped if another has the same local states and a superset of its messages. More messages disable no
//!   transition and hide no violation.
//! - Messages that complete a threshold are delivered in one transition, and buffers are cleared after it. A message that is
//!   only buffered can be delivered later instead. This assumes that the core counts messages only in the combinations that
//!   `members::combines` lists, so bugs in the buffers are not found.
//! - A member that has left a view forgets whether it sent its Commit in that view. Resending the Commit would only
//!   duplicate a message that is already in the network.
//! - Messages with the same [`Fact`] are merged, and only decisions that the core accepts are sent. The core acts on a `NewView`
//!   only through its verdict. A member that has already decided may distinguish more cases, which are left out.

mod members;
mod messages;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use foldhash::HashMap;

use super::replica::Replica;
use super::world::*;
use members::Members;
use messages::{Batch, Catalog, Fact, Name, Set};

#[derive(Clone, Copy)]
struct State {
    locals: [usize; 3],
    network: Set,
    /// The previous state, the local state that changed, and the index of its transition.
    origin: Option<(usize, usize, usize)>,
    is_subsumed: bool,
}

struct Search {
    catalog: Catalog,
    members: Members,
    states: Vec<State>,
    /// The maximal networks for each combination of local states, with the indexes of their states.
    maximal: HashMap<[usize; 3], Vec<(Set, usize)>>,
    /// States with less progress come first, so that most subsumed states are dropped before they are expanded.
    queue: BinaryHeap<(Reverse<u64>, u32, usize)>,
    transitions: usize,
}

impl Search {
    fn new(byzantine: u64, views: u64) -> Self {
        let config = BftConfig {
            heartbeat_timeout: TICK,
            resend_interval: TICK,
            view_change_timeout: TICK,
            ..config(1..=4)
        };
        let mut search = Self {
            catalog: Catalog::new(&config, byzantine, views),
            members: Members::default(),
            states: Vec::new(),
            maximal: HashMap::default(),
            queue: BinaryHeap::new(),
            transitions: 0,
        };
        let mut network = Set::default();
        let locals = [0, 1, 2].map(|offset| {
            let replica = Replica::new(&config, (byzantine + offset) % 4 + 1);
            let (local, sends) = search.members.intern(replica, &mut search.catalog);
            network = network.with(sends);
            local
        });
        search.add(State {
            locals,
            network,
            origin: None,
            is_subsumed: false,
        });
        search
    }

    fn add(&mut self, state: State) {
        let maximal = self.maximal.entry(state.locals).or_default();
        if maximal
            .iter()
            .rev()
            .any(|(other, _)| other.contains(state.network))
        {
            return;
        }
        maximal.retain(|(other, index)| {
            let is_subsumed = state.network.contains(*other);
            if is_subsumed {
                self.states[*index].is_subsumed = true;
            }
            !is_subsumed
        });
        let index = self.states.len();
        maximal.push((state.network, index));
        self.states.push(state);
        let rank = state
            .locals
            .iter()
            .map(|local| self.members.locals[*local].rank)
            .sum();
        self.queue.push((Reverse(rank), state.network.count(), index));
    }

    fn expand(&mut self, index: usize) {
        let state = self.states[index];
        for (slot, local) in state.locals.into_iter().enumerate() {
            self.members.explore(local, state.network, &mut self.catalog);
            let mut outcomes = vec![(local, state.network)];
            for number in 0..self.members.locals[local].transitions.len() {
                let transition = &self.members.locals[local].transitions[number];
                let outcome = (transition.next, state.network.with(transition.sends));
                if !state.network.contains(transition.needs) || outcomes.contains(&outcome) {
                    continue;
                }
                outcomes.push(outcome);
                self.transitions += 1;
                let mut next = state;
                next.locals[slot] = outcome.0;
                next.network = self.catalog.close(outcome.1);
                next.origin = Some((index, local, number));
                if let Some(conflict) = self
                    .catalog
                    .conflict(next.network, next.network.without(state.network))
                {
                    panic!("safety violation: {conflict:?}\n{}", self.trace(next));
                }
                self.add(next);
            }
        }
    }

    fn trace(&self, mut state: State) -> String {
        let mut lines = Vec::new();
        while let Some((previous, local, number)) = state.origin {
            let local = &self.members.locals[local];
            let transition = &local.transitions[number];
            let sent = self
                .catalog
                .list(transition.sends.without(self.states[previous].network));
            let sent: Vec<_> = sent.iter().map(|message| message.fact).collect();
            lines.push(format!(
                "member {}: {:?} => {sent:?}",
                local.replica.id, transition.inputs
            ));
            state = self.states[previous];
        }
        lines.reverse();
        lines.join("\n")
    }

    /// Guards against a vacuous search: each view's proposal must be decided somewhere, and finished in each later view.
    fn assert_all_views_decide(&self, byzantine: u64, views: u64) {
        let reached = self
            .states
            .iter()
            .fold(Set::default(), |set, state| set.with(state.network));
        let reached = self.catalog.list(reached);
        for view in 0..views {
            let name = Name(view, Batch::A);
            let commits = (view..views).map(|later| Fact::Commit(later, name));
            for fact in commits.chain([Fact::Decided(name)]) {
                let is_reached = reached
                    .iter()
                    .any(|one| one.from != byzantine && one.fact == fact);
                assert!(is_reached, "no honest member reaches {fact:?}");
            }
        }
    }
}

fn search_all_positions(views: u64) {
    for byzantine in 1..=4 {
        let mut search = Search::new(byzantine, views);
        let mut expanded = 0;
        while let Some((_, _, index)) = search.queue.pop() {
            if !search.states[index].is_subsumed {
                expanded += 1;
                search.expand(index);
            }
        }
        search.assert_all_views_decide(byzantine, views);
        println!(
            "{views} views, Byzantine member {byzantine}: {expanded} states, {} transitions, \
             {} local states, {} core runs",
            search.transitions,
            search.members.locals.len(),
            search.members.runs
        );
    }
}

#[test]
fn two_views_with_restarts_are_safe() {
    search_all_positions(2);
}

#[test]
#[ignore = "slow: cargo test -p consensus --lib tests::search -- --ignored --nocapture"]
fn three_views_with_restarts_are_safe() {
    search_all_positions(3);
}
