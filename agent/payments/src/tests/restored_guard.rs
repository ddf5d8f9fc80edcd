//! Tests in which a remote guard loses its records while Alice's agent keeps running.

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{copy_bidirectional, duplex};

use super::*;
use crate::guarded::GuardedChannel;
use crate::watch::{SignedState, Watcher as _};
use crate::wire::guard::Watched;
use ::state::wire::settlement::Signed;

/// Much longer than the client needs to detect a silent connection.
const TIMEOUT: Duration = Duration::from_mins(5);

/// One run of a guard.
#[derive(Clone)]
struct Run {
    guard: local::Watcher,
    stopped: CancellationToken,
    /// Cancelled when the stopped run's connections are closed.
    closed: CancellationToken,
}

impl Run {
    fn new() -> Self {
        Self {
            guard: guard(mocks::EventSubscriber::default()).of_account(alice().account()),
            stopped: CancellationToken::new(),
            closed: CancellationToken::new(),
        }
    }

    async fn until_kept(&self, pair: &Pair, is_expected: impl Fn(&Watched) -> bool) {
        let informed = async {
            while !self
                .guard
                .record(&pair.id())
                .await
                .is_some_and(|kept| is_expected(&kept))
            {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(TIMEOUT, informed)
            .await
            .expect("the guard should receive the states");
    }
}

/// Alice's payment channel, with one remote guard that has confirmed version 2.
struct Setup {
    pair: Pair,
    guards: Guards,
    guarded: GuardedChannel,
    run: Arc<Mutex<Run>>,
}

impl Setup {
    async fn new() -> Self {
        let (pair, mut guards) = guarded();
        let run = Arc::new(Mutex::new(Run::new()));
        let current = Arc::clone(&run);
        let connect = move || {
            let run = current.lock().clone();
            let (near, mut far) = duplex(64 << 10);
            let (mut proxy, server) = duplex(64 << 10);
            let is_down = run.stopped.is_cancelled();
            let guard = run.guard.clone();
            tokio::spawn(async move { remote::serve(server, "north", alice().account(), &guard).await });
            tokio::spawn(async move {
                let copying = copy_bidirectional(&mut far, &mut proxy);
                drop(run.stopped.run_until_cancelled(copying).await);
                run.closed.cancelled().await;
            });
            async move {
                if is_down {
                    return Err(std::io::ErrorKind::ConnectionRefused.into());
                }
                Ok(near)
            }
        };
        let events = mocks::EventSubscriber::default();
        let client = remote::Watcher::new("guard", open(&Disk::default()), events, connect);
        guards.remote.push(client);
        let guarded = guards.for_channel(&record(&pair), Vec::new(), CancellationToken::new(), &NoMember);
        let setup = Self {
            pair,
            guards,
            guarded,
            run,
        };
        setup.guarded.publish_remotely(Some(&setup.state(2)), &[]).await;
        setup
    }

    fn state(&self, version: u64) -> Signed {
        self.pair.sign(LEDGER_STATE, &self.pair.state(version, 5, 15))
    }

    /// Stops the guard, and starts `next` at its address. Returns the stopped run.
    fn replace_guard(&self, next: &Run) -> Run {
        let old = std::mem::replace(&mut *self.run.lock(), next.clone());
        old.stopped.cancel();
        old
    }
}

#[tokio::test]
async fn guard_restored_between_two_calls_gets_the_newest_state() {
    let setup = Setup::new().await;
    for _ in 0..2 {
        let restored = Run::new();
        setup.replace_guard(&restored).closed.cancel();
        restored
            .until_kept(&setup.pair, |kept| kept.ledger == Some(setup.state(2)))
            .await;
    }
    setup.guards.tasks.end().await;
}

#[tokio::test]
async fn confirmation_ends_with_the_connection() {
    let setup = Setup::new().await;
    assert!(setup.guarded.is_confirmed());
    let down = Run::new();
    down.stopped.cancel();
    setup.replace_guard(&down).closed.cancel();
    ::state::testing::until(|| setup.guarded.blocking_reason().is_some()).await;
    assert!(!setup.guarded.is_confirmed());
    let restored = Run::new();
    setup.replace_guard(&restored);
    timeout(TIMEOUT, setup.guarded.confirmed()).await.unwrap();
    let kept = restored.guard.record(&setup.pair.id()).await.unwrap();
    assert_eq!(kept.ledger, Some(setup.state(2)));
    setup.guards.tasks.end().await;
}

/// The guard's machine is lost, so nothing closes the idle connection.
#[tokio::test]
async fn guard_behind_a_silent_connection_is_replaced() {
    let setup = Setup::new().await;
    let restored = Run::new();
    let _silent = setup.replace_guard(&restored);
    tokio::time::pause();
    sleep(Duration::from_secs(70)).await;
    tokio::time::resume();
    restored
        .until_kept(&setup.pair, |kept| kept.ledger == Some(setup.state(2)))
        .await;
    setup.guards.tasks.end().await;
}

/// Otherwise they would accumulate until the guard refuses new sub-channels.
#[tokio::test]
async fn settled_sub_channels_in_the_guards_backup_are_removed() {
    let setup = Setup::new().await;
    let restored = Run::new();
    let first = |sub| SignedState {
        params: setup.pair.params.clone(),
        sub,
        state: None,
    };
    let sub = Sub {
        nonce: Bytes::from_static(b"1"),
        first: each(5, 5),
    };
    let backup = &restored.guard;
    let started = backup.start_watching_ledger_channel(CancellationToken::new(), first(None));
    drop(started.await.unwrap());
    let started =
        backup.start_watching_sub_channel(CancellationToken::new(), setup.pair.id(), first(Some(sub)));
    drop(started.await.unwrap());
    setup.replace_guard(&restored).closed.cancel();
    restored
        .until_kept(&setup.pair, |kept| kept.ledger.is_some() && kept.subs.is_empty())
        .await;
    setup.guards.tasks.end().await;
}
