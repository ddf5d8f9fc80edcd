//! BFT under the simulation kernel, with Byzantine members.
//!
//! The core, proposals, blocks and log records are production code. For speed, the ledger is in memory, the config is a
//! single value in a real config block, and signatures are hashes.
//!
//! | file | contents |
//! |---|---|
//! | `options`, `config`, `checks` | the parameters that a seed draws; the channel config; validation and signatures |
//! | `node`, `lifecycle` | a node's state; starting, joining and leaving |
//! | `driver`, `blocks` | executing the core's actions; writing and fetching blocks |
//! | `adversary` | the behaviour of Byzantine members |
//! | `faults`, `operator` | data loss; config updates |
//! | `invariants` | feeds the checks in [`crate::invariants::bft`] |
//! | `format` | trace lines |

mod adversary;
mod blocks;
mod checks;
mod config;
mod driver;
mod faults;
mod format;
mod invariants;
mod lifecycle;
mod node;
mod operator;
mod options;

use std::sync::Arc;

use bytes::Bytes;
use consensus::bft::core::{Action, BftCore, Event};
use consensus::bft::request::Request;
use consensus::ticket::TicketId;
use consensus::{ClusterMessage, Submission};
use protos::ConfigSeq;
use protos::wire::common::Block;

use super::Bug;
use super::kernel::{
    Fault, LinkEvent, Micros, Node, Protocol, RESERVED_ENVELOPES, Rng, Run, SimResult, World, violation,
};
use adversary::Adversary;
use checks::Checks;
use config::{Content, MemberEntry};
use faults::Wipe;
use invariants::BftInvariants;
use node::{Ledger, MemberState, NodeState};
use options::BftOptions;

const NODES: usize = 7;
/// How many envelopes are submitted after healing.
const FRESH_ENVELOPES: usize = 5;

pub struct Bft {
    options: BftOptions,
    genesis: Arc<Block>,
    adversary: Adversary,
    invariants: BftInvariants,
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
        Bug::PendingNotSaved,
    ];

    type Core = BftCore;
    type Event = Event;
    type Action = Action;
    type Fault = Wipe;
    type Node = NodeState;
    type Process = Checks;
    type Member = MemberState;

    fn world(mut rng: Rng) -> World<Self> {
        let (common, options) = options::draw(&mut rng);
        let order = rng.permutation(NODES);
        let members = &order[..common.members];
        let entries = (1..).zip(members).map(|(id, node)| MemberEntry {
            id,
            node: *node as u64,
        });
        let genesis = Arc::new(config::genesis(&Content::new(
            entries.collect(),
            options.settings,
        )));
        // The first leader is often Byzantine.
        let first = rng.index(2 * members.len()) % (members.len() + 1);
        let mut nodes = Node::<Self>::all(&mut rng, &common, || NodeState {
            ledger: Ledger::new(Arc::clone(&genesis)),
            backup: None,
        });
        for node in members.iter().cycle().skip(first).take(options.byzantine) {
            nodes[*node].is_byzantine = true;
        }
        let invariants = invariants::common(&genesis);
        let bft = Self {
            options,
            genesis,
            adversary: Adversary::new(rng.next_u64()),
            invariants: BftInvariants::default(),
        };
        let mut world = World::new(rng, common, &order, nodes, invariants, bft);
        for (from, to) in world.network.pairs() {
            world.network.open(world.network.stream(from, to));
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

    fn admit(checks: &Checks, _: &Bytes) -> Option<ConfigSeq> {
        Some(checks.rules().sequence)
    }

    fn submit(core: &BftCore, ticket: TicketId, submission: Submission) -> SimResult<Option<Event>> {
        let request = Request::new(submission).map_err(violation)?;
        Ok(core.accepts().then_some(Event::Submitted { ticket, request }))
    }

    fn update_config(world: &mut World<Self>) -> SimResult {
        world.request_random_change()
    }

    fn fault_targets(world: &mut World<Self>, fault: Fault<Wipe>) -> Vec<Run> {
        // Sometimes an operator restarts all nodes.
        if matches!(fault, Fault::Halt) && world.rng.chance(200) {
            return world.running();
        }
        let node = world.rng.index(NODES);
        world.run_of(node).into_iter().collect()
    }

    fn inject(world: &mut World<Self>, run: Run, wipe: Wipe) -> SimResult {
        world.lose_data(run.node, wipe)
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

    fn unsettled(world: &World<Self>) -> Option<String> {
        world.honest().into_iter().find_map(|node| world.divergence(node))
    }

    fn finish(world: &mut World<Self>) -> SimResult {
        for envelope in RESERVED_ENVELOPES.take(FRESH_ENVELOPES) {
            world.broadcast_envelope(envelope)?;
        }
        world.settle("after fresh envelopes")?;
        world.check_ledgers()
    }
}
