//! BFT under the simulation kernel, with Byzantine members.
//!
//! The core, start-up from disk, configs, signatures, the catch-up verifier, the message size limit and the SDK's checks are
//! production code. For speed, the ledger is in memory, and envelopes are validated by a lookup.
//!
//! | file | contents |
//! |---|---|
//! | `options`, `config`, `checks` | parameters drawn from the seed; the channel config; validation and signatures |
//! | `keys`, `cache` | enrolment keys; memoised production functions |
//! | `migration` | the blocks and logs that Raft leaves behind |
//! | `node`, `lifecycle` | a node's state; starting, joining and leaving |
//! | `driver`, `blocks` | executing the core's actions; writing and fetching blocks |
//! | `adversary` | the behaviour of Byzantine members |
//! | `faults`, `operator` | pruning, long partitions and message filters; config updates |
//! | `alarms` | true and false reports of lost peers |
//! | `data_loss` | lost logs and disks, and the non-voting period that follows |
//! | `quorum`, `clients` | the members that are healed first; SDK clients |
//! | `invariants` | feeds the checks in [`crate::invariants::bft`] |
//! | `format` | trace lines |

mod adversary;
mod alarms;
mod blocks;
mod cache;
mod checks;
mod clients;
mod config;
mod data_loss;
mod driver;
mod faults;
mod format;
mod invariants;
mod keys;
mod lifecycle;
mod migration;
mod node;
mod operator;
mod options;
mod quorum;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use configtx::bft::faulty_max;
use consensus::bft::core::{Action, BftCore, Event};
use consensus::bft::request::{Request, RequestId};
use consensus::saving::{Exits, restore};
use consensus::ticket::TicketId;
use consensus::wal::{LogState, LogWrite, SavedEnvelopes};
use consensus::{ClusterMessage, ClusterStatus, Submission, SubmissionKind};
use orderer::processor;
use protos::ConfigSeq;
use protos::wire::common::Block;

use super::Bug;
use super::kernel::{
    Fault, LinkEvent, Material, Member, Micros, Node, Protocol, RESERVED_ENVELOPES, Rng, Run, SimLog,
    SimResult, World, violation,
};
use adversary::Adversary;
use alarms::Alarms;
use cache::Cache;
use checks::Checks;
use config::{MemberEntry, Rules};
use faults::{BftFault, CutOff, Filter};
use invariants::BftInvariants;
use keys::Key;
use node::{Ledger, MemberState, NodeState};
use options::{BftOptions, Origin};

const NODES: usize = 10;
const CLIENT_INTERVAL: Micros = Micros::millis(700);
/// How many envelopes are submitted after healing.
const FRESH_ENVELOPES: usize = 5;
/// Members learn that one of them does not participate within two heartbeat timeouts and this time
/// (`docs/operating/cluster.md`).
const DETECTION_PROBES: Micros = Micros::secs(15);

pub struct Bft {
    options: BftOptions,
    cache: Arc<Cache>,
    /// The ledger with which a node joins.
    initial_ledger: Ledger,
    /// All BFT configs that any node has written, oldest first.
    configs: Vec<Arc<Rules>>,
    /// The member lists from the first config and from all requested updates.
    memberships: Vec<Vec<MemberEntry>>,
    filter: Filter,
    /// The members affected by [`BftFault::CutOffMinority`].
    minority: Vec<usize>,
    cut_off: CutOff,
    /// The only node that prunes blocks.
    pruner: Option<usize>,
    alarms: Alarms,
    adversary: Adversary,
    invariants: BftInvariants,
}

impl World<Bft> {
    fn checks(&self, node: usize, rules: Arc<Rules>, run: u64) -> Checks {
        Checks::new(node, rules, Arc::clone(&self.protocol.cache), run)
    }

    fn newest_rules(&self) -> &Arc<Rules> {
        self.protocol.configs.last().expect("the first config")
    }

    /// The promise concerns correct members, and timeouts under which a correct leader stays.
    fn check_lasting_fault(&mut self) -> SimResult {
        if !self.has_stable_leaders() {
            return Ok(());
        }
        let rules = self.newest_rules();
        let members: Vec<_> = rules.members.iter().map(|member| member.key.node).collect();
        let timeout = u64::try_from(rules.core().heartbeat_timeout.as_millis()).map_err(violation)?;
        self.check_participation(&members, Micros::millis(2 * timeout) + DETECTION_PROBES)
    }

    /// Changes to Fabric's heartbeat timeout, and then to a tuned one.
    fn stay_connected(&mut self) -> SimResult {
        self.drain_pools()?;
        if !self.has_stable_leaders() || self.protocol.options.has_small_batches {
            return Ok(());
        }
        let members = self.newest_rules().members.iter();
        let members: Vec<_> = members.map(|member| member.key.node).collect();
        let timeouts = [60_000, self.rng.between(2_000, 4_000)];
        self.check_availability(
            &members,
            timeouts,
            Micros::secs(40),
            Self::request_heartbeat_timeout,
        )
    }

    fn count_byzantine(&self, members: &[MemberEntry]) -> usize {
        members
            .iter()
            .filter(|member| self.nodes[member.key.node].is_byzantine)
            .count()
    }
}

fn initial_ledger(members: &[MemberEntry], options: &BftOptions, cache: &Arc<Cache>) -> Ledger {
    let blocks = if options.origin == Origin::Genesis {
        vec![config::bft_genesis(
            Material::get().channel.as_str(),
            members,
            &options.settings,
        )]
    } else {
        migration::chain(members, options, cache).expect("a migrated chain")
    };
    Ledger::new(blocks.into_iter().map(Arc::new).collect(), Arc::clone(cache))
}

impl Protocol for Bft {
    const NAME: &'static str = "bft";
    const NODES: usize = NODES;
    const TICK: Micros = Micros::millis(250);
    /// Several consecutive leaders may be Byzantine, and the view change timeout grows with each of them.
    const SETTLE_TIMEOUT: Micros = Micros::secs(60);
    const BYZANTINE: bool = true;
    const BUGS: &'static [Bug] = &[
        Bug::PersistedBeforeSync,
        Bug::ProposalsNotPersisted,
        Bug::CommitsNotPersisted,
        Bug::ViewChangesNotPersisted,
        Bug::LostLogVotes,
        Bug::UncheckedEntries,
        Bug::UncheckedProposals,
        Bug::UncheckedSignatures,
        Bug::UncheckedSenders,
        Bug::HeightsNotForwarded,
        Bug::PendingNotSaved,
        Bug::AcknowledgedFromMemory,
        Bug::MaintenanceRejects,
        Bug::NoHandOver,
    ];

    type Core = BftCore;
    type Event = Event;
    type Action = Action;
    type Fault = BftFault;
    type Node = NodeState;
    type Process = Checks;
    type Member = MemberState;

    fn world(mut rng: Rng) -> World<Self> {
        let (common, options) = options::draw(&mut rng);
        let order = rng.permutation(NODES);
        let members = &order[..common.members];
        let entry = |(id, &node)| MemberEntry {
            id,
            key: Key { node, generation: 0 },
        };
        let entries: Vec<_> = (1..).zip(members).map(entry).collect();
        let cache = Arc::default();
        let initial_ledger = initial_ledger(&entries, &options, &cache);
        // The first leader is often Byzantine.
        let first = rng.index(2 * members.len()) % (members.len() + 1);
        let mut nodes = Node::<Self>::all(&mut rng, &common, || NodeState {
            ledger: initial_ledger.clone(),
            backup: None,
            key_generation: 0,
            oldest_key: 0,
            loss: None,
            acknowledged: BTreeSet::new(),
        });
        for node in members.iter().cycle().skip(first).take(options.byzantine) {
            nodes[*node].is_byzantine = true;
        }
        let invariants = invariants::common(&initial_ledger);
        let checkers = BftInvariants::new(&initial_ledger);
        let honest: Vec<_> = members
            .iter()
            .copied()
            .filter(|node| !nodes[*node].is_byzantine)
            .collect();
        let minority = faults::draw_minority(&mut rng, &honest, faulty_max(members.len()));
        let mut adversary = Adversary::new(rng.next_u64());
        if options.is_steady {
            adversary.make_steady(&minority);
        }
        let bft = Self {
            options,
            cache,
            configs: vec![initial_ledger.current_rules().expect("a valid config")],
            initial_ledger,
            memberships: vec![entries.clone()],
            filter: Filter::default(),
            pruner: None,
            minority,
            cut_off: CutOff::default(),
            alarms: Alarms::new(rng.fork()),
            adversary,
            invariants: checkers,
        };
        let mut world = World::new(rng, common, &order, nodes, invariants, bft);
        if world.protocol.options.origin != Origin::Genesis {
            world.write_raft_logs(&entries).expect("working disks");
        }
        for (from, to) in world.network.pairs() {
            world.network.open(world.network.stream(from, to));
        }
        world.repeat(Micros::secs(1), CLIENT_INTERVAL, World::tally_responses);
        world.repeat(Micros::secs(1), CLIENT_INTERVAL, World::read_block);
        world.repeat(
            Micros::secs(1),
            Micros(world.options.burst_interval.0 * 2),
            World::send_late_copies,
        );
        if world.protocol.options.byzantine > 0 {
            world.schedule_plan();
        }
        world
    }

    fn describe(world: &World<Self>) -> String {
        let Self {
            options, adversary, ..
        } = &world.protocol;
        let byzantine = (0..NODES).filter(|node| world.nodes[*node].is_byzantine);
        let strategies = byzantine.map(|node| format!("Byzantine n{node}: {:?}", adversary.strategy(node)));
        format!("{options:#?}\n{}", strategies.collect::<Vec<_>>().join("\n"))
    }

    fn format_event(event: &Event) -> String {
        format::event(event)
    }

    fn format_action(action: &Action) -> String {
        format::action(action)
    }

    fn start(world: &mut World<Self>, node: usize) -> SimResult {
        world.start_process(node)
    }

    fn step(world: &mut World<Self>, run: Run, event: Event) -> SimResult<Vec<Action>> {
        Ok(world.step_core(run, event))
    }

    fn execute(world: &mut World<Self>, run: Run, action: Action) -> SimResult {
        world.execute(run, action)
    }

    fn receive(world: &mut World<Self>, run: Run, from: usize, message: ClusterMessage) -> SimResult {
        world.receive(run, from, message)
    }

    fn status(core: &BftCore) -> ClusterStatus {
        core.status()
    }

    fn refuses(core: &BftCore) -> bool {
        core.is_unheard()
    }

    fn take_exits(core: &mut BftCore) -> Exits {
        core.take_exits()
    }

    fn may_be_refused(world: &World<Self>, run: Run, entry: &Bytes, _: SubmissionKind) -> bool {
        RequestId::from_entry(entry).is_some_and(|id| world.may_be_refused(run, &id))
    }

    fn is_unlisted(world: &World<Self>, node: usize) -> bool {
        let state = &world.nodes[node].state;
        world
            .state_of(node)
            .is_some_and(|checks| state.own_entry(node, checks.rules()).is_none())
    }

    fn open_log(world: &World<Self>, node: usize) -> io::Result<(SimLog, LogState)> {
        let machine = &world.nodes[node];
        SimLog::open(&machine.disk.root(), Some(machine.disk_generation))
    }

    fn restore(world: &World<Self>, node: usize, saved: &SavedEnvelopes) -> io::Result<SavedEnvelopes> {
        let (channel, ledger) = (&Material::get().channel, world.ledger(node));
        let read = |number| {
            ledger
                .read(number)
                .map(|block| Block::clone(block))
                .ok_or("pruned")
        };
        Ok(restore(
            channel,
            saved,
            ledger.synced(),
            read,
            RequestId::from_entry,
        ))
    }

    fn rules(checks: &Checks) -> &processor::Rules {
        &checks.rules().processor
    }

    fn admit(checks: &Checks, _: &Bytes) -> Option<ConfigSeq> {
        checks.check_maintenance().ok()?;
        Some(checks.rules().sequence)
    }

    fn submit(member: &Member<Self>, ticket: TicketId, submission: Submission) -> SimResult<Option<Event>> {
        let request = Request::new(submission).map_err(violation)?;
        Ok(member
            .core
            .accepts()
            .then_some(Event::Submitted { ticket, request }))
    }

    fn submit_update(world: &mut World<Self>, node: usize, update: Bytes) -> SimResult {
        let run = world.run_of(node);
        run.map_or(Ok(()), |run| world.submit_update(run, &update))
    }

    fn update_config(world: &mut World<Self>) -> SimResult {
        world.request_random_change()
    }

    fn fault_targets(world: &mut World<Self>, fault: Fault<BftFault>) -> Vec<Run> {
        // Sometimes an operator restarts all nodes.
        if matches!(fault, Fault::Halt) && world.rng.chance(200) {
            return world.running();
        }
        let running = world.running();
        world.rng.try_pick(&running).into_iter().collect()
    }

    fn inject(world: &mut World<Self>, run: Run, fault: BftFault) -> SimResult {
        match fault {
            BftFault::LoseData => world.lose_data(run.node)?,
            BftFault::Prune => world.prune(run.node),
            BftFault::Filter => world.start_filter(),
            BftFault::CutOffMinority => world.cut_off_minority(),
            BftFault::Resign if world.member(run).is_some() => world.step(run, Event::TransferLeadership)?,
            BftFault::Resign => {}
        }
        Ok(())
    }

    fn on_tick(world: &mut World<Self>, run: Run) -> SimResult {
        world.review_loss(run.node);
        world.report_lost(run)
    }

    fn on_log_synced(node: &mut NodeState, writes: &[LogWrite]) {
        if let Some(loss) = node
            .loss
            .as_mut()
            .filter(|_| writes.iter().any(|write| write.resets))
        {
            loss.note_complete_log();
        }
    }

    fn on_crash(world: &mut World<Self>, node: usize) {
        world.nodes[node].state.ledger.crash(&mut world.rng);
    }

    fn on_link(world: &mut World<Self>, from: usize, to: usize, event: LinkEvent) {
        // The core is not notified of stream failures, so a broken stream reopens immediately.
        if event == LinkEvent::StreamBroken {
            let stream = world.network.break_stream(from, to);
            world.network.open(stream);
        }
    }

    fn on_heal(world: &mut World<Self>, node: usize) {
        if world.nodes[node].runs > 0 {
            world.schedule_start(node, Micros::millis(1));
        }
    }

    fn before_healing(world: &mut World<Self>) -> SimResult {
        if world.protocol.options.flood {
            world.flood()
        } else {
            Ok(())
        }
    }

    fn extend_quorum(world: &mut World<Self>) -> SimResult<Vec<usize>> {
        world.missing_quorum()
    }

    fn unsettled(world: &World<Self>) -> Option<String> {
        world.honest().into_iter().find_map(|node| world.divergence(node))
    }

    fn finish(world: &mut World<Self>) -> SimResult {
        for envelope in RESERVED_ENVELOPES.take(FRESH_ENVELOPES) {
            world.broadcast_envelope(envelope)?;
        }
        world.settle("after fresh envelopes")?;
        world.bound_pauses_after_false_alarms()?;
        world.check_lasting_fault()?;
        world.stay_connected()?;
        world.operate()?;
        world.check_ledgers()
    }
}
