//! Tests Bob's arbitrator with a real replica and real messages, on a channel whose blocks and beats the test controls.
//!
//! | file | contents |
//! |---|---|
//! | `contracts` | each contract in each situation, without I/O |
//! | `closes` | each way of closing a payment channel |
//! | `restarts` | restarts in each state, and power cuts at every write |
//! | `history` | history records of each close |
//! | `extensions` | custom resolvers and logs |
//! | `defects` | common pitfalls |
//! | `scale` | ten thousand contracts |
//!
//! The beat advances only when the arbitrator is idle, so results do not depend on machine speed.

mod closes;
mod contracts;
mod defects;
mod extensions;
mod history;
mod restarts;
mod scale;

use std::net::SocketAddr;
use std::time::Duration;

use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use futures::StreamExt as _;
use tokio::time::{sleep, timeout};

use super::*;
use state::crash;
use state::crash::disk::Disk;
use state::fold::Code;
use state::modules::settlement::states::LEDGER_STATE;
use state::modules::settlement::testing::{Pair, alice, bob, lock, opened};
use state::modules::{Rules, asset, settlement};
use state::testing::{Chain, EURO, MATERIAL, client, envelope, tick, until};
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{LedgerState, Part, Register, SettlementMessage};

const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Returns state 3, in which Alice has locked 4 for Bob until beat 20 with preimage 7, and Bob has locked 3 for Alice
/// until beat 24 with preimage 8.
fn locked(pair: &Pair) -> LedgerState {
    let mut ledger = pair.state(3, 3, 10);
    ledger.locks.push(lock(Part::Leader, 4, [7; 32], 20));
    ledger.locks.push(lock(Part::Follower, 3, [8; 32], 24));
    ledger
}

/// A fake implementation of Bob's payment channels, controlled by the test.
#[derive(Clone, Default)]
struct Books(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    families: BTreeMap<Id, watch::Sender<Arc<Family>>>,
    opened: watch::Sender<u64>,
    /// Hashes of payments received through another payment channel.
    incoming: BTreeSet<Hash>,
    /// The next query for each of these hashes panics.
    panics: BTreeSet<Hash>,
}

impl Books {
    /// Sets Bob's latest complete state.
    fn publish(&self, pair: &Pair, ledger: &LedgerState) {
        let family = Arc::new(Family {
            params: pair.params.clone(),
            part: Part::Follower,
            ledger: (ledger.version > 0).then(|| pair.sign(LEDGER_STATE, ledger)),
            ..Family::default()
        });
        let mut entries = self.0.lock();
        if let Some(signals) = entries.families.get(&pair.id()) {
            signals.send_replace(family);
            return;
        }
        entries.families.insert(pair.id(), watch::Sender::new(family));
        entries.opened.send_modify(|count| *count += 1);
    }

    fn set_incoming(&self, preimage: [u8; 32], is_open: bool) {
        let hash = crate::preimages::hash(&preimage);
        let mut entries = self.0.lock();
        if is_open {
            entries.incoming.insert(hash);
        } else {
            entries.incoming.remove(&hash);
        }
    }
}

#[async_trait]
impl PaymentChannels for Books {
    fn ids(&self) -> Vec<Id> {
        self.0.lock().families.keys().cloned().collect()
    }

    fn opened(&self) -> watch::Receiver<u64> {
        self.0.lock().opened.subscribe()
    }

    fn family(&self, id: &Id) -> Option<watch::Receiver<Arc<Family>>> {
        self.0.lock().families.get(id).map(watch::Sender::subscribe)
    }

    async fn stop_signing(&self, id: &Id) -> Result<Arc<Family>, PaymentError> {
        let entries = self.0.lock();
        let family = entries
            .families
            .get(id)
            .map(|signals| Arc::clone(&signals.borrow()));
        family.ok_or_else(|| PaymentError::Unknown { id: hex::encode(id) })
    }

    fn partner_name(&self, id: &Id) -> Option<String> {
        self.family(id).map(|_| "alice".to_owned())
    }

    fn has_incoming(&self, hash: &Hash) -> bool {
        let panics = self.0.lock().panics.remove(hash);
        assert!(!panics, "the test wants a panic");
        self.0.lock().incoming.contains(hash)
    }
}

/// The ordering channel and the payment channel between Alice and Bob.
struct World {
    orderer: Arc<FakeOrderer>,
    address: SocketAddr,
    pair: Pair,
}

impl World {
    async fn new() -> Self {
        let (chain, pair) = opened();
        Self::on(&chain, pair).await
    }

    async fn on(chain: &Chain, pair: Pair) -> Self {
        let (orderer, address) =
            FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
        Self {
            orderer,
            address,
            pair,
        }
    }

    /// Registers a state. `closer` is the party that requests the close.
    fn show(&self, closer: Option<Part>, ledger: &LedgerState) {
        let register = Register {
            id: self.pair.id(),
            closer: closer.and_then(|part| self.pair.closer(part)),
            ledger: Some(self.pair.sign(LEDGER_STATE, ledger)),
            subs: Vec::new(),
        };
        let message = SettlementMessage {
            kind: Some(Kind::Register(register)),
        };
        let message = envelope("north", settlement::NAME, &message);
        self.orderer.append(vec![message]);
    }

    /// Waits until the agent is idle at the current beat.
    async fn settle(&self, agent: &mut Agent) {
        agent.recover_until(|agent| agent.is_at_rest(self)).await;
    }

    /// Advances the clock to `beat`.
    async fn wait_until(&self, agent: &mut Agent, beat: u64) {
        self.settle(agent).await;
        while agent.beat() < beat {
            let next = agent.beat() + 1;
            self.orderer.append(vec![tick("orderers", next)]);
            until(|| agent.beat() >= next).await;
            self.settle(agent).await;
        }
    }
}

/// The parts of Bob's agent that the arbitrator needs. There is no guard.
struct Agent {
    address: SocketAddr,
    disk: Disk,
    books: Books,
    parts: Parts,
    extensions: Extensions,
    arbitrator: ChainArbitrator,
}

impl Agent {
    async fn start(world: &World, books: &Books) -> Self {
        Self::start_on(world.address, Disk::default(), books).await
    }

    /// Starts with the records on `disk`. The replica is rebuilt at each start.
    async fn start_on(address: SocketAddr, disk: Disk, books: &Books) -> Self {
        Self::start_with(address, disk, books, Extensions::default()).await
    }

    async fn start_with(address: SocketAddr, disk: Disk, books: &Books, extensions: Extensions) -> Self {
        let (tasks, client, store) = (TaskGroup::default(), client(&[address]), crash::open(&disk));
        let (state, rules) = (crash::open(&Disk::default()), Rules::default());
        let replica = Replica::start(None, client.clone(), &MATERIAL.genesis, rules, state, &tasks).unwrap();
        let submitter = Submitter::start(client, replica.clone(), store.clone(), tasks.clone()).unwrap();
        let parts = Parts {
            tasks,
            key: bob(),
            replica,
            submitter,
            preimages: Preimages::open(store.clone()).unwrap(),
            store,
            payments: Arc::new(books.clone()),
        };
        let arbitrator = ChainArbitrator::with_extensions(parts.clone(), extensions.clone());
        arbitrator.start(CancellationToken::new()).await.unwrap();
        Self {
            address,
            disk,
            books: books.clone(),
            parts,
            extensions,
            arbitrator,
        }
    }

    /// Waits for a condition, restarting the agent from its disk after a simulated power failure.
    async fn recover_until(&mut self, holds: impl Fn(&Self) -> bool) {
        let waiting = async {
            loop {
                if self.disk.is_off() {
                    self.restart().await;
                }
                if holds(self) {
                    return;
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        assert!(
            timeout(TIMEOUT, waiting).await.is_ok(),
            "timed out waiting for the condition"
        );
    }

    async fn restart(&mut self) {
        self.parts.tasks.end().await;
        let disk = self.disk.survivor(self.disk.steps());
        *self = Self::start_with(self.address, disk, &self.books.clone(), self.extensions.clone()).await;
    }

    fn beat(&self) -> u64 {
        self.parts.replica.position().borrow().beat
    }

    fn log(&self, pair: &Pair) -> StoreLog {
        StoreLog::new(self.parts.store.clone(), pair.id())
    }

    fn is_at_rest(&self, world: &World) -> bool {
        let height = self.parts.replica.position().borrow().height;
        height == world.orderer.blocks().len() as u64
            && self.parts.submitter.open().is_empty()
            && self.has_logged(&world.pair)
            && self
                .arbitrator
                .contracts()
                .is_ok_and(|contracts| contracts.iter().all(|contract| !contract.is_due))
            // Check the height last, because a block that arrived meanwhile may bring new work.
            && height == world.orderer.blocks().len() as u64
    }

    /// Returns whether the contracts of the registered state have been logged.
    fn has_logged(&self, pair: &Pair) -> bool {
        let state = StateReader::new(self.parts.replica.clone());
        match state.standing(&pair.id()) {
            Ok(ChannelStatus::Disputed(dispute)) if !self.is_resolved(pair) => {
                let version = dispute.ledger.map_or(0, |ledger| ledger.version);
                let log = self.extensions.log(&self.parts, &pair.id());
                let locks = log.fetch_commit_set().ok().flatten();
                locks.is_some_and(|locks| locks.version == version)
            }
            status => status.is_ok(),
        }
    }

    fn is_resolved(&self, pair: &Pair) -> bool {
        let channels = self.arbitrator.0.channels.lock();
        channels.get(&pair.id()).is_some_and(Option::is_none)
    }

    /// Returns the account balances of Alice and Bob.
    fn balances(&self) -> [u64; 2] {
        [alice(), bob()].map(|key| {
            let read = self
                .parts
                .replica
                .read(|state| asset::balance(state, key.account(), EURO));
            read.unwrap()
        })
    }

    /// Subscribes to the close events of a payment channel.
    fn events(&self, pair: &Pair) -> BoxStream<'static, CloseEvent> {
        self.arbitrator.subscribe_channel_events(&pair.id()).unwrap()
    }
}

/// Collects all events. The last one reports that every contract is resolved.
async fn all(events: BoxStream<'static, CloseEvent>) -> Vec<CloseEvent> {
    let events: Vec<_> = timeout(TIMEOUT, events.collect())
        .await
        .expect("payment channel should be resolved");
    assert_eq!(events.last(), Some(&CloseEvent::Resolved), "{events:?}");
    events
}
