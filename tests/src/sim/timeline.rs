//! What will happen, in order of time.

use std::collections::BTreeMap;

use consensus::raft::core::Candidate;
use consensus::ticket::TimerToken;
use consensus::{ClusterMessage, MessageKind};

use protos::block::Hash;

use super::seed::Micros;

/// Something that will happen. What belongs to one run of a node says which: it comes to nothing in the next one.
#[derive(Clone, Debug)]
pub enum Happening {
    /// A tick interval has passed on a node's clock.
    Tick(Run),
    Arrives(Box<Parcel>),
    /// A submit stream can be made (again).
    StreamOpens(Stream),
    /// A message could not be sent.
    Unreachable {
        run: Run,
        /// The node that was not reached.
        to: usize,
    },
    /// The log's sync is done.
    LogSynced(Run),
    /// Writes to the log are reported as durable, which they are not: a planted bug.
    PersistedIsReported(Run, u64),
    /// The ledger's sync is done.
    BlocksSynced(Run),
    /// A node that was told to end takes nothing more in.
    AllSubmitted(Run),
    /// A batch timer ran out.
    BatchTimer(Run, TimerToken),
    /// A node asks another for blocks.
    Pull(Run),
    /// A node asks the others whether the channel is new.
    AsksWhetherNew(Run),
    /// A node that had the channel before asks the others what became of it; it knew this block 1.
    AsksWhatBecame(Run, Hash),
    /// A node without a leader asks the others for their newest config.
    AsksForNewestConfig(Run),
    /// A member without a log asks this node, a candidate, for its height.
    AsksCandidate(Run, Candidate, usize),
    Starts(usize),
    /// Clients hand envelopes in.
    Burst,
    /// An operator hands a config update in.
    Update,
    /// An operator begins something that takes several steps.
    Operates,
    /// An operator wants a node on the list of members, or off it.
    Wants(Wish),
    /// A fault that comes again and again.
    Fault(Fault),
    Heals(u64),
    /// A slow disk is quick again.
    DiskRecovers(usize),
}

/// What an operator asks for until it is so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wish {
    pub node: usize,
    /// is on the list, or off it.
    pub on_list: bool,
    /// After which time that is to be undone.
    pub back_after: Option<Micros>,
    /// How often it is asked for yet.
    pub tries: u32,
}

/// One run of a node, from start to crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Run {
    pub node: usize,
    /// Counts its starts.
    pub number: u64,
}

/// A message on its way.
#[derive(Clone, Debug)]
pub struct Parcel {
    pub stream: Stream,
    pub kind: MessageKind,
    pub message: ClusterMessage,
    /// Of a message that comes a second time: the run of the receiver that the first one went to. Its connection ended with it.
    pub doubled_for: Option<u64>,
}

/// The connection from one node to another; counted up when it breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stream {
    pub from: usize,
    pub to: usize,
    pub number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A node loses its memory, and what it has not synced.
    Crash,
    /// All do, at once.
    PowerLoss,
    /// Some nodes do not reach some others.
    Partition,
    /// A process stands still.
    Pause,
    /// A process is told to end, and starts again.
    Halt,
    /// A node loses some or all of what is on its disk.
    Wipe,
    /// A node's disk is copied, or an older copy takes its place.
    OldCopy,
    /// An operator removes the channel from a node, and joins it again there.
    Remove,
    SlowDisk,
}

/// Happenings by their time; those of one time in the order they were planned.
#[derive(Debug)]
pub struct Timeline<H = Happening> {
    planned: BTreeMap<(Micros, u64), H>,
    count: u64,
}

impl<H> Default for Timeline<H> {
    fn default() -> Self {
        Self {
            planned: BTreeMap::new(),
            count: 0,
        }
    }
}

impl<H> Timeline<H> {
    pub fn at(&mut self, time: Micros, happening: H) {
        self.planned.insert((time, self.count), happening);
        self.count += 1;
    }

    /// The next one, if there is any.
    pub fn take_next(&mut self) -> Option<(Micros, H)> {
        let ((time, _), happening) = self.planned.pop_first()?;
        Some((time, happening))
    }
}
