//! Tests in which Bob's view of the ordering channel, or his own records, may be out of date.

use super::restored::{connect_to, for_bob, guard_with, new_guard, state};
use super::*;
use crate::guarded::GuardedMember;
use crate::task::Command;
use crate::watch::{PublishError, SignedState, Watcher as _};
use crate::wire::guard::Watched;
use ::state::Account;
use ::state::replica::gate::Closed;

/// Starts an orderer that serves only the first `height` blocks of the same chain.
async fn lagging(orderer: &FakeOrderer, height: usize) -> SocketAddr {
    let faults = Faults {
        height_max: Some(height),
        ..Faults::default()
    };
    orderer.start_replica(faults).await.1
}

/// Appends the last block of the test's chain to the orderer's chain.
fn order_last(orderer: &FakeOrderer, chain: &Chain) {
    orderer.append(chain.blocks[chain.blocks.len() - 1].clone());
}

async fn assert_nothing_received(bob: &Bob, id: &Id) {
    assert!(bob.is_running(id).await);
    assert_eq!(bob.payments.received_from(0, 9).unwrap(), []);
}

/// Hands a payment to the task directly, so that it is handled before the next command.
async fn pay(bob: &Bob, pair: &Pair, amount: u64) {
    let kind = payment(pair, amount).kind.unwrap();
    let message = Box::new(crate::task::PeerMessage { sub: None, kind });
    bob.payments
        .send_command(&pair.id(), Command::PeerMessage(message))
        .await;
}

#[tokio::test]
async fn payment_after_an_outage_waits_for_the_probe() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    bob.payments.ready().await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(65)).await;
    tokio::time::resume();
    assert_eq!(bob.payments.distrust(), Some(crate::ReplicaFault::Outdated));
    let position = bob.payments.0.replica.position();
    let (height, mut received) = (position.borrow().height, bob.payments.received());
    pay(&bob, &pair, 5).await;
    let payment = timeout(TIMEOUT, received.recv())
        .await
        .expect("the payment should not be lost");
    assert_eq!(payment.unwrap().amount, 5);
    assert!(position.borrow().height > height, "the probe's block came first");
    bob.tasks.end().await;
}

#[tokio::test]
async fn payment_in_a_channel_closed_during_an_outage_is_rejected() {
    let (mut chain, pair) = opened();
    let (orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    bob.payments.ready().await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(65)).await;
    tokio::time::resume();
    (0..200).for_each(|_| orderer.append(Vec::new()));
    assert_eq!(
        pair.register(&mut chain, Some(Part::Leader), None, Vec::new()),
        Code::Ok
    );
    order_last(&orderer, &chain);
    pay(&bob, &pair, 5).await;
    let family = bob.payments.family(&pair.id()).unwrap();
    until(|| family.borrow().is_over).await;
    assert_eq!(family.borrow().ledger, None);
    assert_nothing_received(&bob, &pair.id()).await;
    bob.tasks.end().await;
}

/// This happens after a state rebuild.
#[tokio::test]
async fn record_is_kept_while_the_orderer_lags_behind_the_opening() {
    let (mut chain, _) = signed();
    let before_opening = chain.sealed().len();
    let pair = Pair::new(&chain, [bob(), alice()]);
    assert_eq!(pair.open(&mut chain), Code::Ok);
    let (orderer, _) = orderer(&chain).await;
    let address = lagging(&orderer, before_opening).await;
    let bob = Bob::start(address, Vec::new(), &[(&pair, record(&pair))]).await;
    until(|| bob.payments.gate().orderer_height() > 0).await;
    let position = bob.payments.0.replica.position();
    until(|| position.borrow().height == before_opening as u64).await;
    assert_eq!(bob.payments.gate_closed(), Some(Closed::Unconfirmed));
    bob.payments.send_command(&pair.id(), Command::Gone).await;
    assert!(bob.is_running(&pair.id()).await);
    bob.tasks.end().await;
}

#[tokio::test]
async fn record_with_a_signed_state_is_never_a_failed_offer() {
    let (chain, _) = signed();
    let pair = Pair::new(&chain, [bob(), alice()]);
    let (_orderer, address) = orderer(&chain).await;
    let record = Record {
        complete: Some(state(&pair, 1, 5)),
        ..record(&pair)
    };
    let bob = Bob::start(address, chain.sealed(), &[(&pair, record)]).await;
    bob.payments.ready().await;
    bob.payments.send_command(&pair.id(), Command::Gone).await;
    assert!(bob.is_running(&pair.id()).await);
    bob.tasks.end().await;
}

#[tokio::test]
async fn old_copy_signs_nothing_and_adopts_the_guards_state() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let (id, newest) = (pair.id(), state(&pair, 1, 11));
    let guards = vec![guard_with(&pair, newest.clone()).await];
    let bob = Bob::start_with(address, chain.sealed(), &[(&pair, follower(&pair))], guards).await;
    bob.payments.ready().await;
    pay(&bob, &pair, 5).await;
    let family = bob.payments.family(&id).unwrap();
    until(|| family.borrow().is_over).await;
    assert_eq!(family.borrow().ledger, Some(newest));
    assert_nothing_received(&bob, &id).await;
    bob.tasks.end().await;
}

#[tokio::test]
async fn nothing_is_signed_before_a_guard_has_responded() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let known = [(&pair, follower(&pair))];
    let bob = Bob::start_with(address, chain.sealed(), &known, vec![closing::away()]).await;
    bob.payments.ready().await;
    pay(&bob, &pair, 5).await;
    assert_nothing_received(&bob, &pair.id()).await;
    assert_eq!(bob.payments.newest(&pair.id()).unwrap(), None);
    bob.tasks.end().await;
}

/// Simulates the rollback of a running machine without a restart.
#[tokio::test]
async fn stale_or_conflicting_state_is_not_reported_as_received() {
    let cases = [1, 2].map(async |version| {
        let (chain, pair) = opened();
        let (_orderer, address) = orderer(&chain).await;
        let (id, guard) = (pair.id(), new_guard(&pair));
        let guards = vec![connect_to(guard.clone())];
        let bob = Bob::start_with(address, chain.sealed(), &[(&pair, follower(&pair))], guards).await;
        bob.payments.ready().await;
        until(|| guard.count() == 1).await;
        let lost = state(&pair, version, 11);
        guard
            .publish(CancellationToken::new(), id.clone(), lost)
            .await
            .unwrap();
        pay(&bob, &pair, 5).await;
        let family = bob.payments.family(&id).unwrap();
        until(|| family.borrow().is_over).await;
        assert_nothing_received(&bob, &id).await;
        bob.tasks.end().await;
    });
    futures::future::join_all(cases).await;
}

#[tokio::test]
async fn payment_is_reported_after_the_guard_has_confirmed_it() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let guard = new_guard(&pair);
    let guards = vec![connect_to(guard.clone())];
    let bob = Bob::start_with(address, chain.sealed(), &[(&pair, follower(&pair))], guards).await;
    let mut received = bob.payments.received();
    pay(&bob, &pair, 5).await;
    timeout(TIMEOUT, received.recv())
        .await
        .expect("the payment should be reported")
        .unwrap();
    assert!(guard.record(&pair.id()).await.unwrap().ledger.is_some());
    bob.tasks.end().await;
}

/// Returns the agent's watcher for applications, which confirms states by the same rules as its guard for other
/// members.
async fn watching(agent: &Bob, pair: &Pair) -> local::Watcher {
    let watcher = agent.payments.watcher_for_applications();
    let first = SignedState {
        params: pair.params.clone(),
        sub: None,
        state: None,
    };
    drop(
        watcher
            .start_watching_ledger_channel(CancellationToken::new(), first)
            .await
            .unwrap(),
    );
    watcher
}

fn assert_refused(published: &Result<(), PublishError>, reason: &str) {
    let is_refused = matches!(published, Err(PublishError::Failed(text)) if text.contains(reason));
    assert!(is_refused, "{published:?}");
}

#[tokio::test]
async fn stuck_guard_stores_a_state_but_refuses_to_confirm_it() {
    let (chain, pair) = opened();
    let (orderer, address) = orderer(&chain).await;
    let agent = Bob::start(address, chain.sealed(), &[]).await;
    let (id, watcher) = (pair.id(), watching(&agent, &pair).await);
    watcher
        .publish(CancellationToken::new(), id.clone(), state(&pair, 1, 11))
        .await
        .unwrap();
    let mut setup = chain.setup();
    setup.sequence += 1;
    setup.from_block = orderer.blocks().len() as u64 + 1;
    ::state::testing::list(&mut setup, "newer");
    orderer.append(vec![chain.signed_setup(&setup)]);
    orderer.append(Vec::new());
    until(|| agent.payments.gate_closed() == Some(Closed::Stuck)).await;
    let newer = state(&pair, 2, 12);
    let published = watcher
        .publish(CancellationToken::new(), id.clone(), newer.clone())
        .await;
    assert_refused(&published, "cannot read the next block");
    assert_eq!(watcher.record(&id).await.unwrap().ledger, Some(newer));
    agent.tasks.end().await;
}

#[tokio::test]
async fn publishing_fails_once_the_dispute_window_has_ended() {
    for is_paid_out in [false, true] {
        let (mut chain, pair) = opened();
        assert_eq!(
            pair.register(&mut chain, Some(Part::Leader), None, Vec::new()),
            Code::Ok
        );
        chain.wait_until(W + 1);
        if is_paid_out {
            assert_eq!(pair.conclude(&mut chain), Code::Ok);
        }
        let (_orderer, address) = orderer(&chain).await;
        let agent = Bob::start(address, chain.sealed(), &[]).await;
        let watcher = watching(&agent, &pair).await;
        let published = watcher
            .publish(CancellationToken::new(), pair.id(), state(&pair, 1, 11))
            .await;
        assert_refused(&published, "dispute window has ended");
        agent.tasks.end().await;
    }
}

#[tokio::test]
async fn publishing_fails_in_the_last_beat_of_the_window() {
    let (mut chain, pair) = opened();
    assert_eq!(
        pair.register(&mut chain, Some(Part::Leader), None, Vec::new()),
        Code::Ok
    );
    chain.wait_until(W);
    let (_orderer, address) = orderer(&chain).await;
    let agent = Bob::start(address, chain.sealed(), &[]).await;
    let watcher = watching(&agent, &pair).await;
    let published = watcher
        .publish(CancellationToken::new(), pair.id(), state(&pair, 1, 11))
        .await;
    assert_refused(&published, "dispute window has ended");
    agent.tasks.end().await;
}

/// Returns a record for Bob that contains an incoming lock.
fn with_lock(pair: &Pair) -> Record {
    let mut state = pair.state(1, 6, 10);
    state.locks.push(lock(Part::Leader, 4, SECRET, 60));
    Record {
        complete: Some(pair.sign(LEDGER_STATE, &state)),
        ..follower(pair)
    }
}

/// Returns whether another payment channel may sign an outgoing lock that forwards Bob's incoming lock.
fn can_forward(bob: &Bob) -> bool {
    let facts = bob.payments.0.locks.hold().about(&hash(&SECRET), &Id::new());
    facts.incoming.is_some()
}

#[tokio::test]
async fn lock_of_an_old_or_unguarded_record_is_not_forwarded() {
    let (chain, pair) = opened();
    for guard in [guard_with(&pair, state(&pair, 2, 10)).await, closing::away()] {
        let (_orderer, address) = orderer(&chain).await;
        let bob = Bob::start_with(address, chain.sealed(), &[(&pair, with_lock(&pair))], vec![guard]).await;
        bob.payments.ready().await;
        assert!(bob.is_running(&pair.id()).await);
        assert!(!can_forward(&bob));
        bob.tasks.end().await;
    }
}

#[tokio::test]
async fn lock_can_be_forwarded_once_a_guard_has_confirmed_it() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let guard = new_guard(&pair);
    let guards = vec![connect_to(guard.clone())];
    let bob = Bob::start_with(address, chain.sealed(), &[(&pair, with_lock(&pair))], guards).await;
    until(|| can_forward(&bob)).await;
    assert_eq!(
        guard.record(&pair.id()).await.unwrap().ledger,
        with_lock(&pair).complete
    );
    bob.tasks.end().await;
}

pub(super) async fn until_kept(guard: &local::Watcher, id: &Id, has_it: impl Fn(Watched) -> bool) {
    until(|| guard.record(id).now_or_never().flatten().is_some_and(&has_it)).await;
}

/// The payment is reported as soon as the write succeeds, which may be after the dispute window.
#[tokio::test]
async fn state_is_defended_while_a_full_disk_delays_its_write() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    bob.payments.ready().await;
    assert!(bob.is_running(&pair.id()).await);
    bob.own_file.fill();
    pay(&bob, &pair, 5).await;
    until_kept(&bob.guard, &pair.id(), |kept| kept.ledger.is_some()).await;
    bob.tasks.end().await;
}

#[tokio::test]
async fn sub_channel_state_is_defended_while_the_disk_is_full() {
    let (_, pair) = opened();
    let (file, tag) = (File::default(), pair.tag);
    let (events, registerer) = (mocks::EventSubscriber::default(), mocks::Registerer::default());
    let guards = Guards {
        own: local::Watcher::open(file.open(), tag, "bank", events, registerer).unwrap(),
        ..guards(&pair, Vec::new())
    };
    let guarded = guards.for_channel(&record(&pair), Vec::new(), CancellationToken::new(), &NoMember);
    guarded.begin(None, &[]).await.unwrap();
    let sub = Sub {
        nonce: vec![1].into(),
        first: each(5, 5),
    };
    let mut ledger = pair.state(1, 5, 5);
    ledger.subs.push(sub.clone());
    let (ledger, id) = (pair.sign(LEDGER_STATE, &ledger), pair.id());
    file.fill();
    // This write holds the record's lock, and stores a copy without the new states.
    let preimage = guards.own.preimage(CancellationToken::new(), id.clone(), SECRET);
    let payments = async {
        tokio::task::yield_now().await;
        for version in [1, 2] {
            let subs = [pair.sub_state(&sub, version, 4, 6)];
            guarded.publish_locally(Some(&ledger), &subs).await.unwrap();
            assert_eq!(guards.own.record(&id).await.unwrap().subs, subs);
        }
        file.free();
    };
    let both = timeout(TIMEOUT, async { tokio::join!(preimage, payments) }).await;
    both.expect("publishing should not wait for the disk").0.unwrap();
    let kept = guards.own.record(&id).await.unwrap();
    assert_eq!(kept.ledger, Some(ledger));
    assert_eq!(kept.subs, [pair.sub_state(&sub, 2, 4, 6)]);
    assert_eq!(kept.preimages.len(), 1);
}

fn guards(pair: &Pair, remote: Vec<remote::Watcher>) -> Guards {
    Guards {
        tasks: TaskGroup::default(),
        own: new_guard(pair).of("bank"),
        remote,
        without: WithoutGuard::Wait,
    }
}

#[tokio::test]
async fn guard_that_refuses_to_confirm_still_gets_the_preimage() {
    let (mut chain, pair) = opened();
    assert_eq!(
        pair.register(&mut chain, Some(Part::Leader), None, Vec::new()),
        Code::Ok
    );
    chain.wait_until(W + 1);
    let (_orderer, address) = orderer(&chain).await;
    let agent = Bob::start(address, chain.sealed(), &[]).await;
    let guard = for_bob(&agent.payments.watcher_for_applications());
    let (guards, record) = (guards(&pair, vec![connect_to(guard.clone())]), with_lock(&pair));
    let closing = CancellationToken::new();
    closing.cancel();
    let guarded = guards.for_channel(&record, Vec::new(), closing, &NoMember);
    guarded.begin(record.complete.as_ref(), &[]).await.unwrap();
    guarded.preimage(SECRET).await.unwrap();
    until_kept(&guard, &pair.id(), |kept| {
        kept.ledger == record.complete && !kept.preimages.is_empty()
    })
    .await;
    assert!(!guarded.is_confirmed());
    guards.tasks.end().await;
    agent.tasks.end().await;
}

/// A stub member that reports Alice's account for every guard.
#[derive(Clone)]
struct GuardedByAlice;

impl GuardedMember for GuardedByAlice {
    fn has_started(&self) -> bool {
        false
    }

    fn guard_account(&self, _guard: &remote::Watcher) -> Option<Account> {
        Some(alice().account())
    }

    fn found_unknown_state(&self, _id: Id, _kept: Watched) {}
}

#[tokio::test]
async fn partner_never_counts_as_a_guard() {
    let (_, pair) = opened();
    let (partner, record) = (new_guard(&pair), with_lock(&pair));
    let two = guards(&pair, vec![connect_to(partner.clone()), closing::away()]);
    let with_another = two.for_channel(&record, Vec::new(), CancellationToken::new(), &GuardedByAlice);
    until_kept(&partner, &pair.id(), |kept| kept.ledger.is_some()).await;
    let one = guards(&pair, vec![connect_to(partner)]);
    let alone = one.for_channel(&record, Vec::new(), CancellationToken::new(), &GuardedByAlice);
    until(|| alone.lacks_guards() && alone.is_compared()).await;
    assert!(alone.relies_on(alice().account()) && !alone.is_confirmed());
    assert!(!with_another.is_confirmed() && !with_another.is_compared());
    one.tasks.end().await;
    two.tasks.end().await;
}

/// A stub member that requires two confirmations, and reports this account for every guard.
#[derive(Clone)]
struct NeedsTwo(Option<Account>);

impl GuardedMember for NeedsTwo {
    fn has_started(&self) -> bool {
        true
    }

    fn required_confirmations(&self) -> usize {
        2
    }

    fn guard_account(&self, _guard: &remote::Watcher) -> Option<Account> {
        self.0
    }

    fn found_unknown_state(&self, _id: Id, _kept: Watched) {}
}

#[tokio::test]
async fn two_confirmations_need_two_different_guards() {
    let (_, pair) = opened();
    let (record, running) = (with_lock(&pair), || connect_to(new_guard(&pair)));
    for (second, account, is_confirmed) in [
        (running(), None, true),
        (closing::away(), None, false),
        (running(), Some(carol().account()), false),
    ] {
        let first = new_guard(&pair);
        let guards = guards(&pair, vec![connect_to(first.clone()), second]);
        let guarded = guards.for_channel(&record, Vec::new(), CancellationToken::new(), &NeedsTwo(account));
        until_kept(&first, &pair.id(), |kept| kept.ledger.is_some()).await;
        until(|| guarded.is_confirmed() || guarded.lacks_guards() || guarded.blocking_reason().is_some())
            .await;
        assert_eq!(guarded.is_confirmed(), is_confirmed);
        guards.tasks.end().await;
    }
}
