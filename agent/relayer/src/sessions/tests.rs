//! Tests of the session lifecycle, including restarts.

use std::fs;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use services::Code;
use services::modules::relay::Sampler;
use services::wire::relay::{Challenged, Outcome, Relay};
use sha2::{Digest as _, Sha256};
use smst::Root;
use tokio::sync::mpsc;

use super::*;
use crate::contracts::{MinedRelay, Miner as _, RelayerProxy as _, RelaysObservable};
use crate::mining::{DifficultyMiner, EveryRelay};
use crate::proxy::Admission;
use crate::testing::{PRICE, SERVICE, TAG, TestChannel, sign, supplier, wait_until};

/// A supplier whose agent can be restarted.
struct Agent {
    channel: Arc<TestChannel>,
    folder: tempfile::TempDir,
    records: Store,
}

struct Run {
    sessions: LoggedSessions,
    meter: RelayMeter,
    relays: mpsc::UnboundedSender<MinedRelay>,
}

impl Agent {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self {
            channel: TestChannel::new(),
            records: Store::open(&folder.path().join("own.redb")).unwrap(),
            folder,
        }
    }

    async fn start(&self) -> Run {
        let channel: Arc<dyn Channel> = Arc::clone(&self.channel) as _;
        let meter = RelayMeter::new(Arc::clone(&channel), supplier().account());
        let parts = SessionsParts {
            channel,
            key: supplier(),
            records: self.records.clone(),
            folder: self.folder.path().join("relays"),
            meter: meter.clone(),
        };
        let settings = RelayerSessionsManagerSettings {
            pause: Duration::from_millis(10),
            ..RelayerSessionsManagerSettings::default()
        };
        let sessions = LoggedSessions::new(parts, settings);
        sessions.start(CancellationToken::new()).await.unwrap();
        let (relays, mined) = mpsc::unbounded_channel();
        let mined = stream::unfold(mined, |mut mined| async move {
            let next = mined.recv().await?;
            Some((next, mined))
        });
        sessions.insert_relays(MinedRelaysObservable(mined.boxed()));
        Run {
            sessions,
            meter,
            relays,
        }
    }

    fn trees(&self) -> LoggedTrees {
        LoggedTrees::new(&self.folder.path().join("relays"), supplier().account())
    }

    /// Lists all relay files on disk.
    fn files(&self) -> Vec<PathBuf> {
        let files = fs::read_dir(self.folder.path().join("relays")).unwrap();
        let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
        files.sort();
        files
    }
}

impl Run {
    /// Serves requests with these numbers, and returns when they are on disk.
    async fn serve(&self, session: &SessionHeader, numbers: std::ops::Range<u64>) {
        let metered = self.meter.session(&session.id).unwrap();
        for number in numbers {
            self.meter.count(&metered, number).unwrap().commit();
            self.relays.send(mined(session, number)).unwrap();
        }
        let id = metered.id;
        wait_until("relays are on disk", async || self.meter.open(&id) == 0).await;
    }

    /// Stops the run as a crash would, except that writes in progress complete.
    async fn stop(self) {
        self.sessions.stop(CancellationToken::new()).await.unwrap();
    }

    fn stage(&self) -> Option<Stage> {
        self.sessions.status().first().map(|status| status.stage)
    }
}

/// Builds a served relay.
pub(super) fn mined(session: &SessionHeader, number: u64) -> MinedRelay {
    let request = sign(session, number, (&http::Method::GET, "/"), b"");
    let relay = Relay {
        request: request.signed.body.clone(),
        request_signature: request.signed.signature.clone(),
        ..Relay::default()
    };
    MinedRelay {
        bytes: relay.encode_to_vec().into(),
        hash: Sha256::digest(&relay.request).into(),
        relay: Arc::new(relay),
    }
}

/// Returns the expected claim root for these relays.
fn expected(session: &SessionHeader, numbers: std::ops::Range<u64>) -> Root {
    let leaf = |number| {
        let mined = mined(session, number);
        smst::Leaf::new(&mined.hash, &mined.bytes, PRICE)
    };
    smst::SumTree::build(numbers.map(leaf).collect()).unwrap().root()
}

async fn claimed(agent: &Agent, session: &SessionHeader) -> Root {
    let account = supplier().account();
    wait_until("the claim exists", async || {
        agent.channel.claimed_by(session, account).is_some()
    })
    .await;
    let claimed = agent.channel.claimed_by(session, account).unwrap();
    Root::from_bytes(&claimed.root).unwrap()
}

#[tokio::test]
async fn session_is_claimed_and_deleted_once_paid() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    run.serve(&session, 0..20).await;
    assert_eq!(run.sessions.status()[0].relays, 20);
    agent.channel.set_beat(session.grace_end);
    assert_eq!(run.stage(), Some(Stage::Active));
    agent.channel.set_beat(session.grace_end + 1);
    assert_eq!(claimed(&agent, &session).await, expected(&session, 0..20));
    wait_until("that is noted", async || run.stage() == Some(Stage::Claimed)).await;
    agent
        .channel
        .settle(&session, supplier().account(), Outcome::Paid);
    wait_until("it is forgotten", async || run.stage().is_none()).await;
    assert!(agent.files().is_empty());
    assert_eq!(agent.channel.kinds(), ["claim"]);
    let income = run.sessions.0.settings.counts.income.by_asset();
    assert_eq!(income, [("eur".to_owned(), PRICE)].into());
}

/// The agent restarts in each stage, and resumes the session from the previous run.
#[tokio::test]
async fn restart_in_any_stage_preserves_the_outcome() {
    let agent = Agent::new();
    let account = supplier().account();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    run.serve(&session, 0..10).await;
    run.stop().await;

    let run = agent.start().await; // before the window
    let metered = run.meter.session(&session.id).unwrap();
    let repeated = run.meter.count(&metered, 3).err();
    assert_eq!(repeated, Some(RelayError::Repeated { number: 3 }));
    run.serve(&session, 10..20).await;
    run.stop().await;

    agent.channel.set_beat(session.grace_end + 1);
    agent.channel.refuse(Some(Code::InsufficientFunds));
    let run = agent.start().await; // within the window, without success
    wait_until("it is tried", async || agent.channel.kinds().len() > 1).await;
    run.stop().await;
    agent.channel.refuse(None);
    let run = agent.start().await;
    assert_eq!(claimed(&agent, &session).await, expected(&session, 0..20));
    wait_until("that is noted", async || run.stage() == Some(Stage::Claimed)).await;
    run.stop().await;

    agent.channel.set_beat(session.claim_end + 1);
    let numbers = [0, 1, 2, 3, 17, 18, 19, 19];
    agent.channel.challenge(&session, account, numbers);
    let run = agent.start().await; // after the window, with a challenge
    let has_response =
        async || agent.channel.claimed_by(&session, account).unwrap().challenges[0].is_answered;
    wait_until("leaves are shown", has_response).await;
    run.stop().await;
    agent.channel.settle(&session, account, Outcome::Paid);
    let run = agent.start().await;
    wait_until("it is forgotten", async || run.stage().is_none()).await;
    assert!(agent.files().is_empty());
    let kinds = agent.channel.kinds();
    assert_eq!(kinds.iter().filter(|kind| **kind == "proof").count(), 1);
}

#[tokio::test]
async fn rejected_claim_keeps_its_tree() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    run.serve(&session, 0..10).await;
    agent.channel.refuse(Some(Code::InsufficientFunds));
    agent.channel.set_beat(session.grace_end + 1);
    wait_until("it is tried again", async || agent.channel.kinds().len() > 2).await;
    agent.channel.refuse(None);
    assert_eq!(claimed(&agent, &session).await, expected(&session, 0..10));
}

/// The member is also the payer in another session, which has reserved the member's entire stake.
#[tokio::test]
async fn missing_bond_is_staked_from_the_balance() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    run.serve(&session, 0..10).await;
    agent.channel.set_stake(supplier().account(), 1000, 1000);
    agent.channel.pay(1000);
    agent.channel.set_beat(session.grace_end + 1);
    assert_eq!(claimed(&agent, &session).await, expected(&session, 0..10));
}

#[tokio::test]
async fn truncated_log_gives_the_root_of_its_intact_relays() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    run.serve(&session, 0..5).await;
    run.stop().await;
    let log = agent.files().remove(0);
    let bytes = fs::read(&log).unwrap();
    let record = bytes.len() / 5; // each number takes one byte, except 0, which takes none
    for cut in [0, 1, record - 1, record, record + 5] {
        fs::write(&log, &bytes[..bytes.len() - cut]).unwrap();
        let run = agent.start().await;
        let left = run.sessions.status()[0].relays;
        assert_eq!(left, 5 - cut.div_ceil(record) as u64, "{cut}");
        run.stop().await;
    }
    let run = agent.start().await;
    let left = run.sessions.status()[0].relays;
    agent.channel.set_beat(session.grace_end + 1);
    assert_eq!(claimed(&agent, &session).await, expected(&session, 0..left));
}

#[tokio::test]
async fn relays_are_written_shortly_after_they_arrive() {
    let agent = Agent::new();
    let session = agent.channel.open(1_000_000);
    let run = agent.start().await;
    run.serve(&session, 0..100).await;
    assert!(run.sessions.0.settings.group_time < Duration::from_millis(50));
    run.stop().await;
    assert_eq!(agent.start().await.sessions.status()[0].relays, 100);
}

#[tokio::test]
async fn claim_waits_for_pending_requests() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    run.serve(&session, 0..1).await;
    let metered = run.meter.session(&session.id).unwrap();
    let late = run.meter.count(&metered, 1).unwrap();
    agent.channel.set_beat(session.grace_end + 1);
    tokio::task::yield_now().await;
    late.commit();
    run.relays.send(mined(&session, 1)).unwrap();
    assert_eq!(claimed(&agent, &session).await, expected(&session, 0..2));
}

/// The application could otherwise upload its requests or read the responses slowly, and get them after the claim.
#[tokio::test]
async fn requests_in_flight_after_the_grace_period_are_claimed() {
    for finished in [0, 1] {
        let agent = Agent::new();
        let session = agent.channel.open(1000);
        let run = agent.start().await;
        let prices = [(SERVICE.to_owned(), crate::asset::Amount::new("eur", PRICE))].into();
        let admission = Admission::new(
            Arc::clone(&agent.channel) as _,
            supplier(),
            run.meter.clone(),
            prices,
        );
        let admission = Arc::new(admission);
        run.sessions
            .insert_relays(EveryRelay.mined_relays(CancellationToken::new(), admission.served_relays()));
        run.serve(&session, 0..finished).await;
        let admit = |number| admission.admit(sign(&session, number, (&http::Method::GET, "/"), b""));
        let _stalled: Vec<_> = (finished..3).map(|number| admit(number).unwrap()).collect();
        drop(admit(3).unwrap()); // a failed request is not claimed
        agent.channel.set_beat(session.grace_end + 1);
        wait_until("the session has a record", async || run.stage().is_some()).await;
        agent.channel.set_beat(session.grace_end + 2);
        assert_eq!(claimed(&agent, &session).await, expected(&session, 0..3));
    }
}

#[tokio::test]
async fn request_checked_before_the_grace_period_ends_is_not_reserved_after_it() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    let metered = run.meter.session(&session.id).unwrap();
    agent.channel.set_beat(session.grace_end + 1);
    assert_eq!(run.meter.count(&metered, 0).err(), Some(RelayError::Late));
}

#[tokio::test]
async fn unwritable_log_stops_admissions_and_loses_no_relay() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    let folder = agent.folder.path().join("relays");
    fs::remove_dir(&folder).unwrap();
    let metered = run.meter.session(&session.id).unwrap();
    for number in 0..3 {
        run.meter.count(&metered, number).unwrap().commit();
        run.relays.send(mined(&session, number)).unwrap();
    }
    let refusal = || run.meter.count(&metered, 3).err();
    wait_until("requests are refused", async || {
        refusal() == Some(RelayError::Busy)
    })
    .await;
    fs::create_dir(&folder).unwrap();
    wait_until("requests are admitted", async || refusal().is_none()).await;
    agent.channel.set_beat(session.grace_end + 1);
    assert_eq!(claimed(&agent, &session).await, expected(&session, 0..3));
}

#[tokio::test]
async fn relays_of_concurrent_sessions_are_kept_separate() {
    let agent = Agent::new();
    let sessions = [(); 5].map(|()| agent.channel.open(10_000));
    let run = agent.start().await;
    let serving = sessions.iter().map(|session| run.serve(session, 0..200));
    futures::future::join_all(serving).await;
    agent.channel.set_beat(sessions[0].grace_end + 1);
    for session in &sessions {
        assert_eq!(claimed(&agent, session).await, expected(session, 0..200));
    }
}

#[tokio::test]
async fn missed_claim_is_reported_as_a_loss() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    run.serve(&session, 0..5).await;
    run.stop().await;
    agent.channel.set_beat(session.claim_end + 1);
    let run = agent.start().await;
    agent
        .channel
        .settle(&session, supplier().account(), Outcome::Unclaimed);
    wait_until("it is forgotten", async || run.stage().is_none()).await;
    assert_eq!(run.sessions.0.settings.counts.lost.get(), 1);
    assert!(agent.channel.kinds().is_empty());
}

#[tokio::test]
async fn invalid_leaf_is_not_submitted_as_proof() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    run.serve(&session, 0..5).await;
    let mut unsigned = mined(&session, 5);
    let relay = Relay {
        request_signature: Bytes::from_static(&[0; 64]),
        ..Relay::clone(&unsigned.relay)
    };
    unsigned.bytes = relay.encode_to_vec().into();
    run.relays.send(unsigned).unwrap();
    wait_until("it is on disk", async || run.sessions.status()[0].relays == 6).await;
    agent.channel.set_beat(session.grace_end + 1);
    assert_eq!(claimed(&agent, &session).await.count(), 6);
    wait_until("that is noted", async || run.stage() == Some(Stage::Claimed)).await;
    let id: SessionId = session.id[..].try_into().unwrap();
    let record = run.sessions.0.known.lock()[&id].clone();
    let asked = |number| Challenged {
        numbers: vec![number; 8],
        ..Challenged::default()
    };
    let mut refused = 0;
    for number in 0..6 {
        match run
            .sessions
            .0
            .build_proofs(id, &record, vec![asked(number)])
            .await
        {
            Ok(proofs) => assert_eq!(proofs[0].0.leaves.len(), 8),
            Err(StepError::Refused(_)) => refused += 1,
            Err(error) => panic!("{error}"),
        }
    }
    assert_eq!(refused, 1);
}

#[tokio::test]
async fn unreadable_session_does_not_block_other_claims() {
    let agent = Agent::new();
    let sessions = [(); 2].map(|()| agent.channel.open(1000));
    let run = agent.start().await;
    for session in &sessions {
        run.serve(session, 0..5).await;
    }
    let log = agent.trees().path(&sessions[0].id);
    run.stop().await;
    fs::remove_file(&log).unwrap();
    fs::create_dir(&log).unwrap();
    let _run = agent.start().await;
    agent.channel.set_beat(sessions[1].grace_end + 1);
    assert_eq!(claimed(&agent, &sessions[1]).await, expected(&sessions[1], 0..5));
}

/// The local leaves belong to a different tree than the claimed one.
#[tokio::test]
async fn claim_made_by_another_run_is_not_proven() {
    let agent = Agent::new();
    let session = agent.channel.open(1000);
    let run = agent.start().await;
    run.serve(&session, 0..5).await;
    agent.channel.refuse(Some(Code::InsufficientFunds));
    agent.channel.set_beat(session.grace_end + 1);
    wait_until("it is tried", async || !agent.channel.kinds().is_empty()).await;
    let other = expected(&session, 0..3);
    agent.channel.claim(&session, supplier().account(), &other.0);
    wait_until("that is noted", async || run.stage() == Some(Stage::Claimed)).await;
    let id: SessionId = session.id[..].try_into().unwrap();
    let record = run.sessions.0.known.lock()[&id].clone();
    let asked = Challenged {
        numbers: vec![0; 8],
        ..Challenged::default()
    };
    let shown = run.sessions.0.build_proofs(id, &record, vec![asked]).await;
    assert!(matches!(shown, Err(StepError::Refused(_))));
}

#[tokio::test]
async fn leftover_log_is_not_adopted_by_a_new_session() {
    let agent = Agent::new();
    let (old, session) = (agent.channel.open(1000), agent.channel.open(1000));
    let run = agent.start().await;
    let mut leftover = agent.trees().create(&session).unwrap();
    let leaf = mined(&old, 9);
    leftover.update(&leaf.hash, &leaf.bytes, PRICE).unwrap();
    leftover.sync().unwrap();
    drop(leftover);
    run.serve(&session, 0..3).await;
    agent.channel.set_beat(session.grace_end + 1);
    assert_eq!(claimed(&agent, &session).await, expected(&session, 0..3));
}

const DIFFICULTY: u64 = 4;

/// Opens a sampled session and waits for the running manager to submit its commitment.
async fn open_sampled(agent: &Agent) -> SessionHeader {
    agent.channel.set_difficulty(DIFFICULTY);
    let session = agent.channel.open(1000 * PRICE);
    agent.channel.set_beat(session.start);
    let sample = || agent.channel.sample(&session.id, supplier().account()).unwrap();
    wait_until("the supplier commits", async || sample().is_some()).await;
    session
}

/// Returns the relays among the first `count` that meet the difficulty.
fn sample_of(session: &SessionHeader, count: u64) -> Vec<MinedRelay> {
    let sampler = Sampler::derive(&supplier(), &TAG, &session.id, DIFFICULTY);
    let all = (0..count).map(|number| mined(session, number));
    all.filter(|mined| sampler.counts(&mined.relay)).collect()
}

#[tokio::test]
async fn miner_passes_on_only_relays_that_meet_the_difficulty() {
    let agent = Agent::new();
    let run = agent.start().await;
    let exact = agent.channel.open(1000);
    let sampled = open_sampled(&agent).await;
    let miner = DifficultyMiner::new(supplier(), TAG, run.meter.clone());
    let all = (0..100).map(|number| mined(&exact, number)).collect();
    for (session, expected) in [(&sampled, sample_of(&sampled, 100)), (&exact, all)] {
        let served: Vec<_> = (0..100).map(|number| mined(session, number).relay).collect();
        let passed = miner.mined_relays(
            CancellationToken::new(),
            RelaysObservable(stream::iter(served).boxed()),
        );
        assert_eq!(passed.0.collect::<Vec<_>>().await, expected);
    }
}

#[tokio::test]
async fn sampled_session_is_claimed_and_proven_across_restarts() {
    let (agent, account) = (Agent::new(), supplier().account());
    let run = agent.start().await;
    let session = open_sampled(&agent).await;
    run.serve(&session, 0..50).await;
    run.stop().await;

    let run = agent.start().await;
    let metered = run.meter.session(&session.id).unwrap();
    for number in 0..50 {
        assert_eq!(
            run.meter.count(&metered, number).err(),
            Some(RelayError::Repeated { number })
        );
    }
    run.serve(&session, 50..80).await;
    assert_eq!(run.sessions.status()[0].relays, 80);
    agent.channel.set_beat(session.grace_end + 1);
    let (root, leaves) = (
        claimed(&agent, &session).await,
        sample_of(&session, 80).len() as u64,
    );
    assert_eq!((root.count(), root.sum()), (leaves, leaves * DIFFICULTY * PRICE));
    run.stop().await;

    agent
        .channel
        .challenge(&session, account, [0, 1, 2, 3, 0, 1, 2, leaves - 1]);
    let _run = agent.start().await;
    let has_response =
        async || agent.channel.claimed_by(&session, account).unwrap().challenges[0].is_answered;
    wait_until("leaves are proven", has_response).await;
}
