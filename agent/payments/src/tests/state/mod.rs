//! Tests Bob's payment channels with a real replica. The replica and his guards may be stale or unreachable.

mod cleanup;
mod closing;
mod gate;
mod guarding;
mod invoices;
mod offers;
mod outcomes;
mod receipts;
mod restored;
mod swaps;
mod unreadable;
mod voided;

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
use crate::wire::payments::{
    AddLock, Decline, PairMessage, Pay, Propose, Receivable, Request, Verdict, pair_message,
};
use crate::{Parts, Payments, Terms, record_key, sub_key};
use ::state::account::AccountKey;
use ::state::crash::disk::Trouble;
use ::state::fold::{Code, Writes};
use ::state::modules::settlement::states::Id;
use ::state::modules::settlement::testing::{W, carol, opened, signed};
use ::state::replica::{BlockApplier, Replica};
use ::state::store::Store;
use ::state::submit::Submitter;
use ::state::testing::{EURO, MATERIAL, client, until};
use ::state::wire::settlement::LedgerState;

const SECRET: Preimage = [7; 32];
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The deposit that Bob makes automatically into a payment channel that another member opens.
const ACCEPTED: u64 = 10;

/// A file that the test can mark as full, after which it cannot be reopened.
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

/// Bob's payment channels. The test acts as the other members.
struct Bob {
    tasks: TaskGroup,
    payments: Payments,
    guard: local::Watcher,
    peer_events: mpsc::Sender<PeerEvent>,
    file: File,
    own_file: File,
    state: Store,
}

impl Bob {
    /// Starts Bob with the records in `known` and a replica that has already applied the blocks in `seen`.
    async fn start(orderer: SocketAddr, seen: Vec<SealedBlock>, known: &[(&Pair, Record)]) -> Self {
        Self::start_with(orderer, seen, known, Vec::new()).await
    }

    /// Like `start`, with remote guards.
    async fn start_with(
        orderer: SocketAddr,
        seen: Vec<SealedBlock>,
        known: &[(&Pair, Record)],
        remote: Vec<remote::Watcher>,
    ) -> Self {
        let own_file = File::default();
        let (tasks, client, own) = (TaskGroup::default(), client(&[orderer]), own_file.open());
        let records = known.iter().map(|(pair, record)| {
            let key = match &record.sub {
                Some(sub) => sub_key(&pair.id(), &sub_id(&pair.id(), sub)),
                None => record_key(&pair.id()),
            };
            (key, Some(record.encode_to_vec()))
        });
        own.write(records.collect()).await.unwrap();
        let genesis = &seen.first().unwrap_or(&MATERIAL.genesis).clone();
        let (file, rules) = (File::default(), Rules::default());
        let state = file.open();
        let mut applier = BlockApplier::open(state.clone(), genesis, rules.clone(), Bytes::new()).unwrap();
        applier.take(seen).await.unwrap();
        let replica = Replica::start(None, client.clone(), genesis, rules, state.clone(), &tasks).unwrap();
        let submitter = Submitter::start(client, replica.clone(), own.clone(), tasks.clone()).unwrap();
        let tag = *replica.channel();
        let (events, registerer) = (mocks::EventSubscriber::default(), mocks::Registerer::default());
        let guard = local::Watcher::open(own.clone(), tag, "bank", events, registerer).unwrap();
        let (_config, current_config) = watch::channel(Chain::bare(Rules::default()).config);
        let (links, mut ignored) = Links::new("", tasks.clone(), bob(), tag, None, current_config);
        tasks.spawn(async move { while ignored.recv().await.is_some() {} });
        let (peer_events, inbox) = mpsc::channel(8);
        let payments = Payments::start(Parts {
            tasks: tasks.clone(),
            key: bob(),
            replica,
            submitter,
            store: own,
            links,
            guards: Guards {
                tasks: tasks.clone(),
                own: guard.clone(),
                without: if remote.is_empty() {
                    WithoutGuard::GoOn
                } else {
                    WithoutGuard::Wait
                },
                remote,
            },
            peer_events: inbox,
            addresses: BTreeMap::new(),
            unknown_channels: crate::UnknownChannels::default(),
            confirmations: std::num::NonZeroUsize::MIN,
            partners: BTreeMap::from([("alice".to_owned(), watch::channel(Some(alice().account())).1)]),
            terms: Terms {
                accept: BTreeMap::from([(EURO.to_owned(), ACCEPTED)]),
                shortest_window: Duration::ZERO,
                ..Terms::default()
            },
        });
        Self {
            tasks,
            payments: payments.unwrap(),
            guard,
            peer_events,
            file,
            own_file,
            state,
        }
    }

    /// Stores an invoice for 5 euros under the hash of [`SECRET`], valid until this beat.
    async fn store_invoice(&self, until: u64) {
        let invoice = Receivable {
            preimage: Bytes::copy_from_slice(&SECRET),
            asset: EURO.to_owned(),
            amount: 5,
            until,
        };
        let key = [&b"invoice/"[..], &hash(&SECRET)].concat();
        let write = Writes::from([(key, Some(invoice.encode_to_vec()))]);
        self.payments.0.store.write(write).await.unwrap();
    }

    async fn receive(&self, from: &AccountKey, message: PairMessage) {
        let sent = PeerEvent::Said(from.account(), vec![message]);
        self.peer_events.send(sent).await.unwrap();
    }

    async fn expire_offers(&self) {
        self.payments.forget_unopened(u64::MAX).await;
    }

    /// Makes the state unreadable.
    async fn lose_state(&self) {
        self.file.fill();
        let state = self.state.clone();
        // The failure is detected by the next write.
        let write = async move { drop(state.write(Writes::from([(vec![0], Some(vec![0]))])).await) };
        self.tasks.spawn(write);
        until(|| self.state.view().is_err()).await;
    }

    /// Returns whether the payment channel's task still accepts commands.
    async fn is_running(&self, id: &Id) -> bool {
        for _ in 0..2 {
            // The first command may be batched with the one that stops the task.
            if self
                .payments
                .request_changes(id, None, Vec::new(), crate::task::Waiting::UntilDispute)
                .await
                .is_err()
            {
                return false;
            }
        }
        true
    }
}

/// Returns the follower's record of a payment channel without payments.
fn follower(pair: &Pair) -> Record {
    Record {
        part: Part::Follower.into(),
        ..record(pair)
    }
}

/// Builds the proposal in which Alice, the leader, pays `amount` in the first state.
fn payment(pair: &Pair, amount: u64) -> PairMessage {
    let pay = Pay {
        amount,
        ..Pay::default()
    };
    first_state(pair, Change::Pay(pay))
}

/// Builds the proposal in which Alice requests `change` in the first state.
fn first_state(pair: &Pair, change: Change) -> PairMessage {
    let changes = vec![Request {
        part: Part::Leader.into(),
        number: 1,
        change: Some(change),
        ..Request::default()
    }];
    proposal(pair, &pair.params.first_state(), changes)
}

/// Builds Alice's proposal of the state that follows `complete`.
fn proposal(pair: &Pair, complete: &LedgerState, changes: Vec<Request>) -> PairMessage {
    let state = next_state(complete, &changes).unwrap();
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

/// Builds the message with which the leader withdraws its offer.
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

/// The record holds the only states that can refute an old state.
#[tokio::test]
async fn record_is_kept_when_state_is_unreadable() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    bob.lose_state().await;
    bob.payments.forget_unopened(u64::MAX).await;
    assert!(bob.is_running(&pair.id()).await);
    bob.tasks.end().await;
}

/// Alice might spend her funds elsewhere and never open the payment channel.
#[tokio::test]
async fn payment_is_received_only_after_channel_opens() {
    let (mut chain, pair) = signed();
    let (orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    let (id, mut received) = (pair.id(), bob.payments.received());
    bob.receive(&alice(), payment(&pair, 5)).await;
    until(|| bob.payments.newest(&id).unwrap().is_some()).await;
    assert!(bob.is_running(&id).await);
    assert!(
        received.try_recv().is_err(),
        "the payment should not be reported yet"
    );
    assert_eq!(bob.payments.received_from(0, 9).unwrap(), []);
    assert_eq!(pair.open(&mut chain), Code::Ok);
    orderer.append(chain.blocks[chain.blocks.len() - 1].clone());
    let money = timeout(TIMEOUT, received.recv())
        .await
        .expect("the payment should be reported");
    assert_eq!(money.unwrap().amount, 5);
    until(|| !bob.payments.received_from(0, 9).unwrap().is_empty()).await;
    bob.tasks.end().await;
}

/// Alice has both signatures. If she opened a payment channel without a record while Bob restarts, his records would
/// look restored, and he could pay no invoice.
#[tokio::test]
async fn withdrawn_offer_is_kept_until_its_deadline() {
    let (chain, mut pair) = signed();
    pair.params.first = each(10, 0);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    bob.receive(&alice(), withdrawal(&pair)).await;
    offers::validated(&bob).await;
    assert!(bob.is_running(&pair.id()).await);
    bob.expire_offers().await;
    until(|| bob.payments.list().is_empty()).await;
    bob.tasks.end().await;
}

/// Alice closed the payment channel while Bob's agent was offline, and sends a payment over the closed channel once the
/// agent is back.
#[tokio::test]
async fn peer_messages_wait_until_open_channels_are_known() {
    let (mut chain, pair) = opened();
    let seen = chain.sealed();
    let closed = pair.register(&mut chain, Some(Part::Leader), None, Vec::new());
    assert_eq!(closed, Code::Ok);
    chain.wait_until(W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, seen, &[(&pair, follower(&pair))]).await;
    let mut received = bob.payments.received();
    bob.receive(&alice(), payment(&pair, 5)).await;
    until(|| bob.payments.ids().is_empty()).await;
    assert!(received.try_recv().is_err(), "the payment should not be reported");
    bob.tasks.end().await;
}

/// Otherwise the task would stay down until the next restart, and the payment channel could not be closed.
#[tokio::test]
async fn task_survives_failure_to_check_lock_expiries() {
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
    let wanted = bob.payments.request_changes(
        &id,
        None,
        vec![Change::AddLock(Box::new(lock))],
        crate::task::Waiting::UntilDispute,
    );
    assert!(wanted.now_or_never().is_none(), "Alice is away");
    assert!(bob.is_running(&id).await);
    bob.tasks.end().await;
}

/// An agent has one task per payment channel, and most of them are idle.
#[tokio::test]
async fn idle_channel_task_has_small_future() {
    let (chain, pair) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let task = bob.payments.add_channel(follower(&pair), Vec::new()).unwrap();
    let bytes = size_of_val(&task);
    assert!(bytes <= 1024, "{bytes} bytes");
    bob.tasks.end().await;
}

#[tokio::test]
async fn sub_channel_that_the_partner_calls_unknown_is_not_reported_as_settled() {
    let (chain, pair) = opened();
    let (id, mut state) = (pair.id(), pair.state(1, 5, 5));
    state.subs.push(Sub {
        nonce: vec![0; 9].into(),
        first: each(5, 5),
    });
    let record = Record {
        complete: Some(pair.sign(LEDGER_STATE, &state)),
        ..follower(&pair)
    };
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, record)]).await;
    let stored = || -> Record { bob.payments.0.store.read(&record_key(&id)).unwrap().unwrap() };
    let refuse = async {
        until(|| !stored().open.is_empty()).await;
        let mut changes = stored().open;
        changes[0].set_verdict(Verdict::Unknown);
        bob.receive(&alice(), proposal(&pair, &state, changes)).await;
    };
    let sub = sub_id(&id, &state.subs[0]);
    let (settled, ()) = tokio::join!(bob.payments.settle_sub(&id, &sub), refuse);
    assert!(matches!(
        settled,
        Err(crate::PaymentError::PassedOver(Verdict::Unknown))
    ));
    bob.tasks.end().await;
}
