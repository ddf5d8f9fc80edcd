//! The interface between the kernel and a consensus protocol.

use std::fmt::Debug;
use std::io;

use bytes::Bytes;
use consensus::saving::{Exits, Unordered};
use consensus::ticket::{TicketId, TimerToken};
use consensus::wal::{LogState, LogWrite, SavedEnvelopes};
use consensus::{ClusterMessage, ClusterStatus, Submission, SubmissionKind};
use orderer::processor::Rules;
use protos::ConfigSeq;
use sdk::broadcast::Acknowledge;

use super::{Fault, LinkEvent, Member, Micros, Rng, Run, SimLog, SimResult, World};
use crate::Bug;

/// An event that every core understands.
#[derive(Clone, Copy, Debug)]
pub enum Input {
    Tick,
    /// Log writes up to this number are durable.
    Persisted(u64),
    BatchTimerFired(TimerToken),
    Halt,
    /// Signals that no more submissions will follow the halt.
    AllSubmitted,
}

/// A consensus core and the code that surrounds it in a node. The implementing type holds the cluster-wide state.
pub trait Protocol: Sized + 'static {
    const NAME: &'static str;
    /// The number of nodes, including non-members.
    const NODES: usize;
    /// The tick interval before clock drift.
    const TICK: Micros;
    /// How long the cluster may take to settle without faults.
    const SETTLE_TIMEOUT: Micros;
    /// Whether the fault model includes Byzantine nodes.
    const BYZANTINE: bool;
    /// The planted bugs that the simulation of this protocol must catch.
    const BUGS: &'static [Bug];

    type Core: Unordered;
    type Event: From<Input>;
    type Action;
    /// Protocol-specific faults, such as data loss.
    type Fault: Copy + Debug;
    /// Per-node state that survives a crash.
    type Node;
    /// Per-node state that lasts for one run.
    type Process;
    /// Per-node state that lasts as long as the core.
    type Member: Default;

    /// Draws the options and builds the cluster.
    fn world(rng: Rng) -> World<Self>;
    /// Describes the protocol's own options at the top of a trace.
    fn describe(world: &World<Self>) -> String;
    fn format_event(event: &Self::Event) -> String;
    fn format_action(action: &Self::Action) -> String;

    /// Starts a process on the disk of a node that is down.
    fn start(world: &mut World<Self>, node: usize) -> SimResult;
    /// Steps the core of a member, and records its new state in the trace and the invariants.
    fn step(world: &mut World<Self>, run: Run, event: Self::Event) -> SimResult<Vec<Self::Action>>;
    fn execute(world: &mut World<Self>, run: Run, action: Self::Action) -> SimResult;
    /// Authenticates a message from node `from` and passes it to the core.
    fn receive(world: &mut World<Self>, run: Run, from: usize, message: ClusterMessage) -> SimResult;

    fn status(core: &Self::Core) -> ClusterStatus;
    /// Whether the member responds to submissions with `SERVICE_UNAVAILABLE`.
    fn refuses(core: &Self::Core) -> bool;

    fn take_exits(core: &mut Self::Core) -> Exits;
    /// Whether a member may have concluded that a working leader keeps refusing a saved envelope.
    fn may_be_refused(world: &World<Self>, run: Run, entry: &Bytes, kind: SubmissionKind) -> bool;

    /// Whether the config of a running node lacks that node, so that it must hand over its saved envelopes.
    fn is_unlisted(world: &World<Self>, node: usize) -> bool;
    /// Opens the log of a node that has no core.
    fn open_log(world: &World<Self>, node: usize) -> io::Result<(SimLog, LogState)>;
    /// Returns the envelopes of `saved` that are in none of the blocks of a running node.
    fn restore(world: &World<Self>, node: usize, saved: &SavedEnvelopes) -> io::Result<SavedEnvelopes>;

    /// Returns the node's current config.
    fn rules(process: &Self::Process) -> &Rules;
    /// Validates a client's envelope. Returns the sequence of the config that admits it.
    fn admit(process: &Self::Process, envelope: &Bytes) -> Option<ConfigSeq>;
    /// Returns the event that submits an envelope, or `None` if the core is not accepting submissions.
    fn submit(
        member: &Member<Self>,
        ticket: TicketId,
        submission: Submission,
    ) -> SimResult<Option<Self::Event>>;
    /// Runs when an honest node has accepted a submission, before its core processes it.
    fn on_accepted(
        _world: &mut World<Self>,
        _run: Run,
        _ticket: TicketId,
        _envelope: Bytes,
        _level: Acknowledge,
    ) -> SimResult {
        Ok(())
    }
    /// Sends the messages that a driver sends after a batch of events. A save starts next if `may_save`.
    fn end_batch(_world: &mut World<Self>, _run: Run, _may_save: bool) -> SimResult {
        Ok(())
    }
    /// Whether the member's SUCCESS promises that the envelope survives the loss of the member.
    fn promises_holder(_world: &World<Self>, _run: Run) -> bool {
        false
    }
    /// Runs when a node may acknowledge more submissions at level `accepted`.
    fn on_saved(_world: &mut World<Self>, _run: Run) -> SimResult {
        Ok(())
    }
    /// Submits a signed config update to a node, which may refuse it.
    fn submit_update(world: &mut World<Self>, node: usize, update: Bytes) -> SimResult;
    /// Submits a random config update.
    fn update_config(world: &mut World<Self>) -> SimResult;

    /// Picks the processes that a node-level fault hits.
    fn fault_targets(world: &mut World<Self>, fault: Fault<Self::Fault>) -> Vec<Run>;
    fn inject(world: &mut World<Self>, run: Run, fault: Self::Fault) -> SimResult;
    fn on_crash(world: &mut World<Self>, node: usize);
    fn on_link(world: &mut World<Self>, from: usize, to: usize, event: LinkEvent);
    /// Ends the protocol's own faults on a node, and starts the node if it should run. May be called more than once.
    fn on_heal(world: &mut World<Self>, node: usize);
    fn on_tick(_world: &mut World<Self>, _run: Run) -> SimResult {
        Ok(())
    }
    fn on_log_synced(_node: &mut Self::Node, _writes: &[LogWrite]) {}

    /// Runs at the end of the fault phase.
    fn before_healing(_world: &mut World<Self>) -> SimResult {
        Ok(())
    }
    /// Returns the nodes to add to [`World::quorum`] so that it contains a quorum of the current config. The kernel calls
    /// this at the start of the quorum phase and then periodically, because the config can still change.
    fn extend_quorum(_world: &mut World<Self>) -> SimResult<Vec<usize>> {
        Ok(Vec::new())
    }
    /// Whether a leader outside the quorum may order arbitrarily slowly, as [`Self::extend_quorum`] has just found.
    fn is_quorum_delayed(_world: &World<Self>) -> bool {
        false
    }
    /// Returns the reason why the running nodes have not converged yet.
    fn unsettled(world: &World<Self>) -> Option<String>;
    /// Simulates an operator's repairs while the cluster has not settled.
    fn repair(_world: &mut World<Self>) -> SimResult {
        Ok(())
    }
    /// Runs the liveness scenarios and the protocol's final checks on a healed, settled cluster.
    fn finish(world: &mut World<Self>) -> SimResult;
}
