//! Bob's payment channels with a real copy of the ordering channel, which may be old or out of reach, as his guards may be.

mod closing;
mod forgetting;
mod gate;
mod offers;
mod restored;
mod swaps;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use futures::FutureExt as _;
use prost::Message as _;
use protos::SealedBlock;
use redb::{Builder, DatabaseError};

use super::*;
use crate::pair::next_state;
use crate::preimages::{Preimage, hash};
use crate::wire::payments::request::Change;
use crate::wire::payments::{AddLock, Decline, PairMessage, Pay, Propose, Receivable, Request, pair_message};
use crate::{Parts, Payments, Terms, record_key};
use ::state::account::AccountKey;
use ::state::crash::disk::Trouble;
use ::state::fold::{Code, Writes};
use ::state::modules::settlement::states::Id;
use ::state::modules::settlement::testing::{W, carol, opened, signed};
use ::state::replica::{BlockApplier, Replica};
use ::state::store::Store;
use ::state::submit::Submitter;
use ::state::testing::{EURO, MATERIAL, client, until};

const SECRET: Preimage = [7; 32];
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// What Bob puts by himself into a payment channel that another member opens.
const ACCEPTED: u64 = 10;

/// A file that has no room when the test says so, and cannot be opened again then.
#[derive(Clone, Default)]
struct File {
    disk: Disk,
    is_full: Arc<AtomicBool>,
}

impl File {
    fn open(&self) -> Store {
        let Self { disk, is_full } = self.clone();
        let open = move || {
            if is_full.load(Ordering::Relaxed) {
                return Err(DatabaseError::RepairAborted);
            }
            Builder::new().create_with_backend(disk.clone())
        };
        Store::reopening(open, Path::new("state")).unwrap()
    }

    fn fill(&self) {
        self.is_full.store(true, Ordering::Relaxed);
        self.disk.fail(Some(Trouble::Full));
    }

    fn free(&self) {
        self.disk.fail(None);
        self.is_full.store(false, Ordering::Relaxed);
    }
}

/// Bob's payment channels. The test speaks for the other members.
struct Bob {
    life: TaskGroup,
    payments: Payments,
    guard: local::Watcher,
    heard: mpsc::Sender<PeerEvent>,
    file: File,
    own_file: File,
    state: Store,
}

impl Bob {
    /// `known`: his records. His copy of the state has the blocks in `seen` already.
    async fn start(orderer: SocketAddr, seen: Vec<SealedBlock>, known: &[(&Pair, Record)]) -> Self {
        Self::start_with(orderer, seen, known, Vec::new()).await
    }

    /// The same with guards elsewhere.
    async fn start_with(
        orderer: SocketAddr,
        seen: Vec<SealedBlock>,
        known: &[(&Pair, Record)],
        elsewhere: Vec<remote::Watcher>,
    ) -> Self {
        let own_file = File::default();
        let (life, client, own) = (TaskGroup::default(), client(&[orderer]), own_file.open());
        let records = known
            .iter()
            .map(|(pair, record)| (record_key(&pair.id()), Some(record.encode_to_vec())));
        own.write(records.collect()).await.unwrap();
        let genesis = &seen.first().unwrap_or(&MATERIAL.genesis).clone();
        let (file, rules) = (File::default(), Rules::default());
        let state = file.open();
        let mut keeper = BlockApplier::open(state.clone(), genesis, rules.clone(), Bytes::new()).unwrap();
        keeper.take(seen).await.unwrap();
        let replica = Replica::start(client.clone(), genesis, rules, state.clone(), &life).unwrap();
        let submitter = Submitter::start(client, replica.clone(), own.clone(), life.clone()).unwrap();
        let tag = *replica.channel();
        let (events, registerer) = (mocks::EventSubscriber::default(), mocks::Registerer::default());
        let guard = local::Watcher::open(own.clone(), tag, "bank", events, registerer).unwrap();
        let (_config, in_force) = watch::channel(Chain::bare(Rules::default()).config);
        let (links, _) = Links::new(life.clone(), bob(), tag, None, in_force);
        let (heard, inbox) = mpsc::channel(8);
        let payments = Payments::start(Parts {
            life: life.clone(),
            key: bob(),
            replica,
            submitter,
            store: own,
            links,
            guards: Guards {
                life: life.clone(),
                own: guard.clone(),
                elsewhere,
                without: WithoutGuard::Wait,
            },
            heard: inbox,
            partners: BTreeMap::new(),
            terms: Terms {
                accept: BTreeMap::from([(EURO.to_owned(), ACCEPTED)]),
                shortest_window: Duration::ZERO,
                ..Terms::default()
            },
        });
        Self {
            life,
            payments: payments.unwrap(),
            guard,
            heard,
            file,
            own_file,
            state,
        }
    }

    /// He has asked for 5 euros under the hash of [`SECRET`], until this beat.
    async fn keep_invoice(&self, until: u64) {
        let invoice = Receivable {
            preimage: Bytes::copy_from_slice(&SECRET),
            asset: EURO.to_owned(),
            amount: 5,
            until,
        };
        let place = [&b"invoice/"[..], &hash(&SECRET)].concat();
        let write = Writes::from([(place, Some(invoice.encode_to_vec()))]);
        self.payments.0.store.write(write).await.unwrap();
    }

    async fn hear(&self, from: &AccountKey, message: PairMessage) {
        let said = PeerEvent::Said(from.account(), vec![message]);
        self.heard.send(said).await.unwrap();
    }

    /// From now on the state cannot be read.
    async fn lose_state(&self) {
        self.file.fill();
        let state = self.state.clone();
        // It shows with the next write.
        let write = async move { drop(state.write(Writes::from([(vec![0], Some(vec![0]))])).await) };
        self.life.spawn(write);
        until(|| self.state.view().is_err()).await;
    }

    /// Whether the task of a payment channel still takes orders.
    async fn goes_on(&self, id: &Id) -> bool {
        for _ in 0..2 {
            // The first one may share its step with what ends the task.
            if self.payments.request_changes(id, None, Vec::new()).await.is_err() {
                return false;
            }
        }
        true
    }
}

/// The follower's record of a payment channel in which nothing was paid.
fn follower(pair: &Pair) -> Record {
    Record {
        part: Part::Follower.into(),
        ..record(pair)
    }
}

/// Alice, who leads, pays so much in the first state.
fn payment(pair: &Pair, amount: u64) -> PairMessage {
    let pay = Pay {
        amount,
        ..Pay::default()
    };
    first_state(pair, Change::Pay(pay))
}

/// Alice wants this in the first state.
fn first_state(pair: &Pair, change: Change) -> PairMessage {
    let changes = vec![Request {
        part: Part::Leader.into(),
        number: 1,
        change: Some(change),
        ..Request::default()
    }];
    let state = next_state(&pair.params.first_state(), &changes).unwrap();
    let signed = pair.sign(LEDGER_STATE, &state);
    let propose = Propose {
        state: signed.body,
        signature: signed.leader,
        changes,
        is_void: false,
    };
    PairMessage {
        id: pair.id(),
        kind: Some(pair_message::Kind::Propose(propose)),
        ..PairMessage::default()
    }
}

/// Whoever leads does not open it.
fn withdrawal(pair: &Pair) -> PairMessage {
    PairMessage {
        id: pair.id(),
        kind: Some(pair_message::Kind::Decline(Decline::default())),
        ..PairMessage::default()
    }
}

async fn orderer(chain: &Chain) -> (Arc<FakeOrderer>, SocketAddr) {
    FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await
}

/// Its record has the only states that can answer an old one.
#[tokio::test]
async fn a_payment_channel_is_not_taken_for_gone_because_the_state_cannot_be_read() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    bob.lose_state().await;
    bob.payments.forget_unopened(u64::MAX).await;
    assert!(bob.goes_on(&pair.id()).await);
    bob.life.end().await;
}

/// Alice may never open it, and take her money elsewhere.
#[tokio::test]
async fn money_is_received_once_the_payment_channel_stands_in_a_block() {
    let (mut chain, pair) = signed();
    let (orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    let (id, mut received) = (pair.id(), bob.payments.received());
    bob.hear(&alice(), payment(&pair, 5)).await;
    until(|| bob.payments.newest(&id).unwrap().is_some()).await;
    assert!(bob.goes_on(&id).await);
    assert!(received.try_recv().is_err(), "it is worth nothing yet");
    assert_eq!(bob.payments.received_from(0, 9).unwrap(), []);
    assert_eq!(pair.open(&mut chain), Code::Ok);
    orderer.append(chain.blocks[chain.blocks.len() - 1].clone());
    let money = timeout(TIMEOUT, received.recv()).await.expect("it is told");
    assert_eq!(money.unwrap().amount, 5);
    until(|| !bob.payments.received_from(0, 9).unwrap().is_empty()).await;
    bob.life.end().await;
}

/// The ordering channel has refused it, or Alice has no record of it any more.
#[tokio::test]
async fn a_payment_channel_that_its_opener_withdraws_is_forgotten() {
    let (chain, mut pair) = signed();
    pair.params.first = each(10, 0);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    let decline = withdrawal(&pair);
    bob.hear(&carol(), decline.clone()).await;
    assert!(bob.goes_on(&pair.id()).await, "it is none of her business");
    bob.hear(&alice(), decline).await;
    until(|| bob.payments.list().is_empty()).await;
    bob.life.end().await;
}

/// Alice has closed it while Bob's agent was off, and pays him there when that is back.
#[tokio::test]
async fn a_member_hears_others_once_it_knows_which_payment_channels_are_open() {
    let (mut chain, pair) = opened();
    let seen = chain.sealed();
    let closed = pair.register(&mut chain, Some(Part::Leader), None, Vec::new());
    assert_eq!(closed, Code::Ok);
    chain.wait_until(W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, seen, &[(&pair, follower(&pair))]).await;
    let mut received = bob.payments.received();
    bob.hear(&alice(), payment(&pair, 5)).await;
    until(|| bob.payments.ids().is_empty()).await;
    assert!(received.try_recv().is_err(), "it is worth nothing");
    bob.life.end().await;
}

/// Its task would not come back before the next start, and nobody could close it.
#[tokio::test]
async fn a_payment_channel_goes_on_when_it_cannot_be_told_which_locks_are_in_time() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    bob.payments.current().await.unwrap();
    bob.lose_state().await;
    let lock = AddLock {
        amount: 1,
        hash: Bytes::from_static(&[7; 32]),
        expiry: 20,
        ..AddLock::default()
    };
    let id = pair.id();
    let wanted = bob
        .payments
        .request_changes(&id, None, vec![Change::AddLock(Box::new(lock))]);
    assert!(wanted.now_or_never().is_none(), "Alice is away");
    assert!(bob.goes_on(&id).await);
    bob.life.end().await;
}

/// Each agent has one for every payment channel, and most of them wait.
#[tokio::test]
async fn the_task_of_a_payment_channel_keeps_no_room_for_what_it_does_not_do() {
    let (chain, pair) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let task = bob.payments.add_channel(follower(&pair), Vec::new()).unwrap();
    let bytes = size_of_val(&task);
    assert!(bytes <= 1024, "{bytes} bytes");
    bob.life.end().await;
}
