//! Raft under the simulation kernel.
//!
//! The core, block cutter, ledger, startup, evaluation of queries, config validation, block signing, the catch-up verifier,
//! the list of block sources, message framing with its size limit, and the SDK's handling of responses are production
//! code. The event loop, transport, log file and catch-up plan are simulated.
//!
//! | file | contents |
//! |---|---|
//! | `options`, [`config`] | parameters drawn from the seed; the channel config |
//! | `node`, `wal`, `lifecycle` | a node's state and log; starting, joining and leaving |
//! | `driver`, `block_writer`, `transport` | executing the core's actions |
//! | `queries`, `catch_up`, `sources` | requests between nodes outside Raft, and the nodes that receive them |
//! | `clients`, `admission`, `limits` | the SDK's broadcast streams; backpressure; message size limits |
//! | `faults`, `assumptions` | data loss; the only restrictions on faults |
//! | `alarms` | true and false reports that the leader is lost |
//! | `operator`, `removal` | config updates and multi-step operations; the runbook for an interrupted removal |
//! | `quorum` | the choice of the healthy quorum |
//! | `scenarios` | liveness scenarios and final checks after healing |
//! | `recovery` | a forced recovery after the loss of a majority |
//! | `format` | trace lines |

mod admission;
mod alarms;
mod assumptions;
mod block_writer;
mod catch_up;
mod clients;
pub mod config;
mod driver;
mod faults;
mod format;
mod lifecycle;
mod limits;
mod node;
mod operator;
mod options;
mod queries;
mod quorum;
mod recovery;
mod removal;
mod scenarios;
mod sources;
mod transport;
mod wal;

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use consensus::raft::core::{Action, Event, Intake, RaftCore};
use consensus::saving::{Exits, content, restore};
use consensus::ticket::TicketId;
use consensus::wal::{LogState, LogWrite, SavedEnvelopes};
use consensus::{ClusterMessage, ClusterStatus, Submission, SubmissionKind};
use orderer::processor::Rules;
use protos::wire::common::Block;
use protos::{ConfigSeq, ConsenterId};
use sdk::broadcast::Acknowledge;

use super::Bug;
use super::kernel::{
    Fault, Invariants, LinkEvent, Material, Member, Micros, Node, Protocol, Rng, Run, SimLog, SimResult,
    World,
};
use crate::invariants::acknowledged::Acknowledged;
use crate::invariants::durable_first::DurableFirst;
use crate::invariants::election_voters::ElectionVoters;
use crate::invariants::no_fork::NoFork;
use crate::invariants::one_leader::OneLeader;
use crate::invariants::same_commits::SameCommits;
use crate::invariants::same_voters::SameVoters;
use crate::invariants::votes::Votes;
use catch_up::VerifiedBlocks;
use clients::Clients;
use config::{Configs, consenters, is_raft};
use faults::DataLoss;
use node::{MemberState, NodeState, ProcessState};
use operator::Request;
use options::RaftOptions;

const NODES: usize = 5;
const TICK_MILLIS: u64 = 100;

pub struct Raft {
    options: RaftOptions,
    configs: Configs,
    verified: VerifiedBlocks,
    clients: Clients,
    genesis: Block,
    /// The consenters of the genesis block.
    founders: Vec<usize>,
    /// Nodes that have lost their log, each with the id that it used. An operator must remove these nodes and add them
    /// again.
    lost_logs: BTreeMap<usize, ConsenterId>,
    requested: Vec<Request>,
    /// The node of each run of a chain.
    owners: BTreeMap<u64, usize>,
    /// Since when an interrupted removal has needed `allow-vote`.
    halted_at: Option<Micros>,
    /// When the first node wrote the newest block.
    tip_written_at: Micros,
    one_leader: OneLeader,
    same_voters: SameVoters,
    same_commits: SameCommits,
    election_voters: ElectionVoters,
    votes: Votes,
}

impl Protocol for Raft {
    const NAME: &'static str = "raft";
    const NODES: usize = NODES;
    const TICK: Micros = Micros::millis(TICK_MILLIS);
    const SETTLE_TIMEOUT: Micros = Micros::secs(90);
    const BYZANTINE: bool = false;
    const BUGS: &'static [Bug] = &[
        Bug::PersistedBeforeSync,
        Bug::VoteNotPersisted,
        Bug::RestoredDiskVotes,
        Bug::PendingNotSaved,
        Bug::AcknowledgedFromMemory,
        Bug::SavedForwardedAgain,
        Bug::ConstantIncarnation,
        Bug::RemovalNotReported,
        Bug::LevelIgnored,
        Bug::NoHolder,
        Bug::MaintenanceRejects,
        Bug::NoHandOver,
    ];

    type Core = RaftCore;
    type Event = Event;
    type Action = Action;
    type Fault = DataLoss;
    type Node = NodeState;
    type Process = ProcessState;
    type Member = MemberState;

    fn world(mut rng: Rng) -> World<Self> {
        let (common, triggers, options) = options::draw(&mut rng);
        let order = rng.permutation(NODES);
        let nodes = Node::all(&mut rng, &common, NodeState::default);
        let genesis = options.channel.genesis(&order[..common.members]);
        let mut configs = Configs::default();
        configs.first(&genesis).expect("a valid genesis block");
        let invariants = Invariants {
            no_fork: NoFork::default(),
            durable: DurableFirst::new(NODES),
            acknowledged: Acknowledged::default(),
        };
        let raft = Self {
            options,
            configs,
            verified: VerifiedBlocks::default(),
            clients: Clients::default(),
            genesis,
            founders: order[..common.members].to_vec(),
            lost_logs: BTreeMap::new(),
            requested: Vec::new(),
            owners: BTreeMap::new(),
            halted_at: None,
            tip_written_at: Micros(0),
            one_leader: OneLeader::default(),
            same_voters: SameVoters::default(),
            same_commits: SameCommits::default(),
            election_voters: ElectionVoters::default(),
            votes: Votes::default(),
        };
        let mut world = World::new(rng, common, &order, nodes, invariants, raft);
        world.triggers = triggers;
        if let Some(mean) = world.protocol.options.operations {
            world.repeat(Micros::secs(1), mean, World::<Self>::begin_operation);
        }
        if let Some(mean) = world.protocol.options.false_alarms {
            world.repeat(Micros::millis(500), mean, |world| {
                world.raise_false_alarm();
                Ok(())
            });
        }
        if world.protocol.options.has_tight_limits {
            world.repeat(
                Micros::secs(1),
                Micros::secs(2),
                World::<Self>::submit_largest_envelope,
            );
        }
        world
    }

    fn describe(world: &World<Self>) -> String {
        format!("{:#?}\n{:?}", world.protocol.options, world.triggers)
    }

    fn format_event(event: &Event) -> String {
        format::event(event)
    }

    fn format_action(action: &Action) -> String {
        format::action(action)
    }

    fn start(world: &mut World<Self>, node: usize) -> SimResult {
        world.report_process_change();
        world.start_process(node)
    }

    fn step(world: &mut World<Self>, run: Run, event: Event) -> SimResult<Vec<Action>> {
        world.step_core(run, event)
    }

    fn execute(world: &mut World<Self>, run: Run, action: Action) -> SimResult {
        world.execute(run, action)
    }

    fn receive(world: &mut World<Self>, run: Run, from: usize, mut message: ClusterMessage) -> SimResult {
        if world.nodes[run.node].state.is_previous_release {
            message = transport::for_previous_release(message);
        }
        if let ClusterMessage::Submit { envelope, mark, .. } = &message {
            world.record_copy(from, run.node, envelope.entry(), *mark);
        }
        match world.authenticate(run.node, from) {
            Some(from) => world.step(run, Event::Received { from, message }),
            None => Ok(()),
        }
    }

    fn status(core: &RaftCore) -> ClusterStatus {
        core.status()
    }

    fn refuses(core: &RaftCore) -> bool {
        matches!(core.intake(), Intake::NoLeader { .. })
    }

    fn take_exits(core: &mut RaftCore) -> Exits {
        core.take_exits()
    }

    /// A leader refuses an update that replaces it if no other member can take over.
    fn may_be_refused(_: &World<Self>, _: Run, _: &Bytes, kind: SubmissionKind) -> bool {
        kind == SubmissionKind::Config
    }

    fn is_unlisted(world: &World<Self>, node: usize) -> bool {
        let Some(state) = world.state_of(node).filter(|state| is_raft(state.checks.rules())) else {
            return false;
        };
        consenters(state.checks.rules()).is_ok_and(|listed| state.own_id(&listed).is_none())
    }

    fn open_log(world: &World<Self>, node: usize) -> io::Result<(SimLog, LogState)> {
        world.wal(node).open()
    }

    fn restore(world: &World<Self>, node: usize, saved: &SavedEnvelopes) -> io::Result<SavedEnvelopes> {
        let state = world.state_of(node).ok_or(io::ErrorKind::NotFound)?;
        let (channel, height) = (&Material::get().channel, state.store.height());
        let missing = restore(channel, saved, height, |number| state.block(number), content);
        // Only a disk that has stopped makes a block unreadable.
        if world.nodes[node].disk.has_stopped() {
            return Err(io::ErrorKind::Other.into());
        }
        Ok(missing)
    }

    fn rules(process: &ProcessState) -> &Rules {
        process.checks.rules()
    }

    fn admit(process: &ProcessState, envelope: &Bytes) -> Option<ConfigSeq> {
        let rules = process.checks.rules();
        let opened = orderer::processor::open(envelope.clone()).ok()?;
        rules.prepare(opened, Material::now()).ok()?;
        Some(rules.bundle().sequence())
    }

    fn submit(member: &Member<Self>, ticket: TicketId, submission: Submission) -> SimResult<Option<Event>> {
        Ok(member
            .accepts()
            .then_some(Event::Submitted { ticket, submission }))
    }

    fn on_accepted(
        world: &mut World<Self>,
        run: Run,
        ticket: TicketId,
        envelope: Bytes,
        level: Acknowledge,
    ) -> SimResult {
        let now = world.now;
        world.with_member(run, |member| {
            member.state.accepted_at.insert(ticket, now);
        });
        if let Some(height) = world.process(run).map(|process| process.state.store.height()) {
            world.invariants.acknowledged.note_height(run.node, height);
        }
        world.track_submission(run, ticket, envelope, level)
    }

    fn end_batch(world: &mut World<Self>, run: Run, may_save: bool) -> SimResult {
        let (mut actions, may_ask) = (Vec::new(), may_save && !world.has_bug(Bug::NoHolder));
        world.with_member(run, |member| member.core.exchange_holds(may_ask, &mut actions));
        world.execute_all(run, actions)
    }

    /// The member's own opinion counts only beside the previous release.
    fn promises_holder(world: &World<Self>, run: Run) -> bool {
        world.member_of(run.node).is_some_and(|member| {
            let (status, is_mixed) = (member.core.status(), world.protocol.options.previous_release > 0);
            status.members.len() > 1 && !(is_mixed && status.lacks_holder)
        })
    }

    fn on_saved(world: &mut World<Self>, run: Run) -> SimResult {
        world.respond_after_save(run)
    }

    fn submit_update(world: &mut World<Self>, node: usize, update: Bytes) -> SimResult {
        world.submit_update(node, update)
    }

    fn update_config(world: &mut World<Self>) -> SimResult {
        world.request_random_change()
    }

    fn fault_targets(world: &mut World<Self>, _: Fault<DataLoss>) -> Vec<Run> {
        let running = world.running();
        world.rng.try_pick(&running).into_iter().collect()
    }

    fn inject(world: &mut World<Self>, run: Run, fault: DataLoss) -> SimResult {
        world.lose_data(run, fault)
    }

    fn on_crash(world: &mut World<Self>, node: usize) {
        world.report_process_change();
        world.break_streams(node);
        world.reconnect_all(node);
    }

    fn on_link(world: &mut World<Self>, from: usize, to: usize, event: LinkEvent) {
        world.handle_link_event(from, to, event);
    }

    fn on_heal(world: &mut World<Self>, node: usize) {
        world.nodes[node].state.joins_late = false;
        world.nodes[node].state.is_previous_release = false;
        world.schedule_start(node, Micros::millis(1));
        world.reconnect_all(node);
    }

    fn on_tick(world: &mut World<Self>, run: Run) -> SimResult {
        world.maybe_install_certificate(run.node)
    }

    fn on_log_synced(node: &mut NodeState, writes: &[LogWrite]) {
        for write in writes {
            node.record_synced(write);
        }
    }

    fn extend_quorum(world: &mut World<Self>) -> SimResult<Vec<usize>> {
        world.record_delayed_nodes();
        world.missing_quorum_nodes()
    }

    fn is_quorum_delayed(world: &World<Self>) -> bool {
        let is_delayed = |node: &usize| world.nodes[*node].state.delayed_at == Some(world.now);
        world.quorum.iter().all(is_delayed)
    }

    fn unsettled(world: &World<Self>) -> Option<String> {
        world.divergence()
    }

    fn repair(world: &mut World<Self>) -> SimResult {
        world.complete_interrupted_removal();
        world.rejoin_stranded_node(&(0..NODES).collect::<Vec<_>>())?;
        world.replace_lost_member()
    }

    fn finish(world: &mut World<Self>) -> SimResult {
        world.run_scenarios()?;
        world.check_ledgers()?;
        if world.protocol.options.scenarios.verify_as_client {
            world.verify_as_client()?;
        }
        world.check_batch_limits()
    }
}
