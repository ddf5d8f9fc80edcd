//! A bounded exhaustive search of the real core.
//!
//! The search runs every order of one membership change, one envelope, one stalled ledger, one power failure, one wipe
//! and a given number of elections, with every choice of nodes. Each election follows either a timeout, or a true or
//! false alarm about the leader. `checks` has the properties. The reductions are:
//!
//! - A step connects a group of nodes, which exchange messages until they are idle. All other messages are lost.
//! - The group of an election is a bare majority of the candidate's voters. An alarm reaches any group.
//! - With more than three members, steps follow the order of their [phases](Step::phase).
//! - Log writes finish within their step.
//! - States are equal if their nodes have the same fingerprints in any order. These omit timers and flow control.
//!
//! A core cannot be cloned, so each state is rebuilt from its steps.

use std::collections::{BTreeSet, VecDeque};
use std::mem::{Discriminant, discriminant};

use cluster::Cluster;

mod checks;
mod cluster;

#[derive(Clone, Copy, Debug)]
struct Bounds {
    /// The number of members before and after the change.
    before: u64,
    after: u64,
    elections: usize,
}

#[derive(Clone, Debug)]
enum Step {
    /// A leader receives the config update, and reaches only this group.
    Change(u64, Vec<u64>),
    Submit(u64, Vec<u64>),
    /// The group loses its leader, and this node times out first.
    Elect(u64, Vec<u64>),
    /// The transports of the group report its leader as lost.
    Alarm(Vec<u64>),
    StallLedger(u64),
    Wipe(u64),
    PowerFailure,
}

impl Step {
    fn phase(&self) -> u8 {
        match self {
            Self::StallLedger(_) => 0,
            Self::Change(..) | Self::Submit(..) | Self::Wipe(_) => 1,
            Self::PowerFailure => 2,
            Self::Elect(..) | Self::Alarm(_) => 3,
        }
    }

    /// Steps of the same kind share a limit.
    fn kind(&self) -> Discriminant<Self> {
        match self {
            Self::Alarm(_) => discriminant(&Self::Elect(0, Vec::new())),
            _ => discriminant(self),
        }
    }
}

fn search(before: u64, after: u64, elections: usize) {
    let bounds = Bounds {
        before,
        after,
        elections,
    };
    let mut known = BTreeSet::new();
    let mut queue = VecDeque::from([Vec::new()]);
    let mut transitions = 0;
    while let Some(steps) = queue.pop_front() {
        transitions += 1;
        let mut cluster = Cluster::new(bounds);
        for step in &steps {
            cluster.take(step);
        }
        if known.insert(cluster.fingerprint()) {
            let next = cluster.next_steps().into_iter();
            queue.extend(next.map(|step| [&steps[..], &[step]].concat()));
            cluster.check_recovery();
        }
    }
    println!("{bounds:?}: {} states, {transitions} transitions", known.len());
}

#[test]
fn one_member_grows_safely_to_two() {
    search(1, 2, 2);
}

#[test]
fn two_members_shrink_safely_to_one() {
    search(2, 1, 2);
}

#[test]
#[ignore = "long run"]
fn two_members_grow_safely_to_three() {
    search(2, 3, 1);
}

#[test]
#[ignore = "long run"]
fn three_members_shrink_safely_to_two() {
    search(3, 2, 1);
}

#[test]
#[ignore = "long run"]
fn three_members_grow_safely_to_four() {
    search(3, 4, 1);
}

#[test]
#[ignore = "long run"]
fn four_members_shrink_safely_to_three() {
    search(4, 3, 1);
}

#[test]
#[ignore = "long run"]
fn four_members_grow_safely_to_five() {
    search(4, 5, 1);
}
