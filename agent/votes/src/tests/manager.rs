//! Tests when listeners run, and that a stopping listener does not affect the others.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{Channel, Faults, TIMEOUT, until};
use crate::manager::follow_seat;
use crate::{
    EventStore, ListenError, ListenFunc, ListenerState, NoListener, Service, Settings, register_listener,
};
use state::crash::disk::Disk;
use state::modules::resolution;

/// A listener call that runs until it is cancelled or the test supplies its result.
pub(super) struct Call {
    pub(super) ct: CancellationToken,
    pub(super) service: Service,
    pub(super) store: Arc<dyn EventStore>,
    /// Dropping this sender makes the listener panic.
    pub(super) end: oneshot::Sender<Result<(), ListenError>>,
}

pub(super) struct Calls(mpsc::UnboundedReceiver<Call>);

impl Calls {
    pub(super) async fn called(&mut self) -> Call {
        let call = timeout(TIMEOUT, self.0.recv()).await;
        call.expect("the listener should be called")
            .expect("the listener should be registered")
    }
}

pub(super) fn listen(name: &str) -> Calls {
    let (calls, called) = mpsc::unbounded_channel();
    let listener: ListenFunc = Arc::new(move |ct, service, store| {
        let calls = calls.clone();
        Box::pin(async move {
            let (end, ended) = oneshot::channel();
            let call = Call {
                ct: ct.clone(),
                service,
                store,
                end,
            };
            drop(calls.send(call)); // the test may have finished
            tokio::select! {
                () = ct.cancelled() => Err(ListenError::Cancelled),
                told = ended => told.expect("injected panic"),
            }
        })
    });
    register_listener(name, listener).unwrap();
    Calls(called)
}

impl super::Agent {
    fn state(&self, name: &str) -> ListenerState {
        let states = self.listeners.states().into_iter();
        let mut found = states.filter(|info| info.name == name);
        found.next().unwrap().state
    }
}

#[tokio::test]
async fn listener_runs_only_while_organisation_is_voter() {
    let channel = Channel::new(Faults::default(), &[("north", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let mut calls = listen("seat");
    let settings = Settings::from([("contract".to_owned(), "0x07".to_owned())]);
    agent.listeners.run("Seat", settings.clone()).unwrap();
    let again = agent.listeners.run("seat", Settings::new());
    assert_eq!(again, Err(NoListener::Running("seat".to_owned())));
    let unknown = agent.listeners.run("nobody", Settings::new());
    assert!(matches!(unknown, Err(NoListener::Unknown(..))), "{unknown:?}");
    let mut sequence = 2;
    for _ in 0..2 {
        assert_eq!(agent.state("seat"), ListenerState::Waiting);
        assert!(calls.0.try_recv().is_err(), "the organisation is not a voter");
        channel.set_voters(sequence, &[("north", 1), ("bank", 1)]);
        let call = calls.called().await;
        assert_eq!(
            (&call.service.settings, &call.service.organisation[..]),
            (&settings, "bank")
        );
        until(|| agent.state("seat") == ListenerState::Running).await;
        channel.set_voters(sequence + 1, &[("north", 1)]);
        timeout(TIMEOUT, call.ct.cancelled())
            .await
            .expect("the listener should be cancelled");
        until(|| agent.state("seat") == ListenerState::Waiting).await;
        sequence += 2;
    }
    agent.task_group.end().await;
}

/// While voting is disabled, the channel rejects the listener's messages, such as its signature for a payment. The
/// listener might wrongly treat those messages as completed.
#[tokio::test]
async fn listener_pauses_while_setup_disables_voting() {
    let voters = [("bank", 1)];
    let channel = Channel::new(Faults::default(), &voters).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let mut calls = listen("votes");
    agent.listeners.run("votes", Settings::new()).unwrap();
    let call = calls.called().await;
    let mut setup = Channel::setup(&channel.chain, 2, &voters);
    setup.modules.retain(|module| module.name != resolution::NAME);
    channel.orderer.append(vec![channel.chain.signed_setup(&setup)]);
    timeout(TIMEOUT, call.ct.cancelled())
        .await
        .expect("the listener should be cancelled");
    channel.set_voters(3, &voters);
    drop(calls.called().await);
    agent.task_group.end().await;
}

#[tokio::test]
async fn no_listener_runs_until_agent_catches_up() {
    let channel = Channel::new(Faults::default(), &[("bank", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let (caught_up, has_caught_up) = watch::channel(false);
    let (ready, mut is_ready) = watch::channel(false);
    let seat = follow_seat(agent.replica.clone(), "bank".to_owned(), has_caught_up, ready);
    agent.task_group.spawn(seat);
    channel.orderer.append(Vec::new());
    let position = agent.replica.position();
    until(|| position.borrow().height > 3).await;
    assert!(!*is_ready.borrow());
    for now in [true, false, true] {
        caught_up.send_replace(now);
        let is_notified = is_ready.wait_for(|ready| *ready == now);
        drop(
            timeout(TIMEOUT, is_notified)
                .await
                .expect("the readiness change should be reported"),
        );
    }
    agent.task_group.end().await;
}

#[tokio::test]
async fn finished_failed_or_panicked_listener_leaves_others_running() {
    let channel = Channel::new(Faults::default(), &[("bank", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let names = ["goes-on", "ends", "fails", "panics"];
    let [mut continues, mut ends, mut fails, mut panics] = names.map(listen);
    for name in names {
        agent.listeners.run(name, Settings::new()).unwrap();
    }
    let other = continues.called().await;
    ends.called().await.end.send(Ok(())).unwrap();
    let failure = ListenError::Failed("the node is gone".to_owned());
    fails.called().await.end.send(Err(failure)).unwrap();
    drop(panics.called().await);
    until(|| agent.state("ends") == ListenerState::Finished).await;
    // Both listeners are restarted after a delay.
    let (failed, panicked) = (fails.called().await, panics.called().await);
    assert!(!other.ct.is_cancelled() && agent.state("goes-on") == ListenerState::Running);
    assert!(
        ends.0.try_recv().is_err(),
        "a finished listener should not be restarted"
    );
    drop((failed, panicked));
    let is_reported = || matches!(agent.state("fails"), ListenerState::Failed { times: 2, .. });
    until(is_reported).await;
    agent.task_group.end().await;
    assert!(other.ct.is_cancelled(), "the agent has stopped");
}
