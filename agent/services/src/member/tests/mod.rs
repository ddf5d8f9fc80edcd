//! Two complete agents pay each other, and one loses power in the middle of a write. `routes` tests three agents, and
//! `restored` tests an agent that has only a backup.

mod restored;
mod routes;

use std::net::Ipv4Addr;

use bytes::Bytes;
use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use futures::{StreamExt as _, stream};
use tokio::time::timeout;

use super::*;
use state::crash::disk::Disk;
use state::crash::{self, cuts};
use state::modules::asset;
use state::modules::settlement::payment_channel;
use state::modules::settlement::testing::{alice, bob};
use state::testing::{Chain, EURO, MATERIAL, client};

/// Each payment has a distinct power of two as its amount, so the balances show which payments were applied.
const PAYMENTS: usize = 10;
/// Each party's deposit. It is the party's entire balance and exceeds the total of its payments.
const DEPOSIT: u64 = 2000;
const CUTS_MAX: u64 = 25;
/// Maximum number of scenarios that run concurrently.
const CONCURRENT_MAX: usize = 8;
const TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

struct Agent {
    settings: MemberSettings,
    orderer: SocketAddr,
    /// Holds the agent's own records. The state is rebuilt at each start.
    disk: Disk,
    tasks: TaskGroup,
    replica: Replica,
    payments: Payments,
}

impl Agent {
    async fn start(settings: MemberSettings, orderer: SocketAddr, disk: Disk) -> Self {
        let (tasks, client, own) = (TaskGroup::default(), client(&[orderer]), crash::open(&disk));
        let (state, rules) = (crash::open(&Disk::default()), Rules::default());
        let replica = Replica::start(None, client.clone(), &MATERIAL.genesis, rules, state, &tasks).unwrap();
        let submitter = Submitter::start(client, replica.clone(), own.clone(), tasks.clone()).unwrap();
        let started = start_payments(
            &tasks,
            &settings,
            "bank",
            (&replica, &submitter, own),
            MemberOptions::default(),
        )
        .await;
        Self {
            payments: started.unwrap().0,
            settings,
            orderer,
            disk,
            tasks,
            replica,
        }
    }

    /// Restarts the agent from its disk's surviving contents, if it has lost power.
    async fn recover(&mut self, seed: u64) {
        if self.disk.is_off() {
            self.restart(seed).await;
        }
    }

    async fn restart(&mut self, seed: u64) {
        self.tasks.end().await;
        let disk = self.disk.survivor(seed);
        *self = Self::start(self.settings.clone(), self.orderer, disk).await;
    }

    /// Returns whether the agent sees the payment channel as fully paid out.
    fn sees_end(&self, id: &[u8]) -> bool {
        let events = self.replica.events_about(id, 0, 1).unwrap();
        let read = self.replica.read(|state| payment_channel(state, id)).unwrap();
        !events.is_empty() && read.is_none()
    }

    fn balance(&self, key: &AccountKey) -> u64 {
        let read = self
            .replica
            .read(|state| asset::balance(state, key.account(), EURO));
        read.unwrap()
    }
}

fn settings(key: AccountKey, port: u16, partners: BTreeMap<String, String>) -> MemberSettings {
    MemberSettings {
        connection: PathBuf::new(),
        folder: PathBuf::new(),
        key,
        listen: Some(SocketAddr::from((Ipv4Addr::LOCALHOST, port))),
        tls: None,
        partners,
        guards: Vec::new(),
        guard_for: Vec::new(),
        without_guard: WithoutGuard::GoOn,
        terms: Terms {
            accept: BTreeMap::from([(EURO.to_owned(), DEPOSIT)]),
            shortest_window: Duration::ZERO,
            ..Terms::default()
        },
    }
}

async fn agents(orderer: SocketAddr) -> [Agent; 2] {
    let [to_alice, to_bob] = [(); 2].map(|()| devnet::ports::free().unwrap());
    let partners = BTreeMap::from([("bob".to_owned(), format!("127.0.0.1:{to_bob}"))]);
    let bob = settings(bob(), to_bob, BTreeMap::new());
    let bob = Agent::start(bob, orderer, Disk::default()).await;
    let alice = settings(alice(), to_alice, partners);
    [Agent::start(alice, orderer, Disk::default()).await, bob]
}

/// Starts an orderer for a channel on which Alice and Bob each have a balance of [`DEPOSIT`].
async fn funded_orderer() -> (Arc<FakeOrderer>, SocketAddr) {
    let mut chain = Chain::new(Rules::default());
    for key in [alice(), bob()] {
        chain.issue(key.account(), DEPOSIT);
    }
    FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await
}

/// Opens a payment channel once both agents see their funds.
async fn open_between([alice, bob]: &[Agent; 2]) -> Bytes {
    for agent in [alice, bob] {
        while agent.balance(&agent.settings.key) < DEPOSIT {
            sleep(POLL_INTERVAL).await;
        }
    }
    let opening = Opening {
        partner: "bob".to_owned(),
        asset: EURO.to_owned(),
        own: DEPOSIT,
        theirs: DEPOSIT,
        window: Duration::from_secs(10),
    };
    loop {
        match alice.payments.open(opening.clone()).await {
            Err(PaymentError::NoPartner { .. }) => sleep(POLL_INTERVAL).await, // not connected yet
            opened => return opened.unwrap(),
        }
    }
}

/// Alice can fund only one of the two payment channels. Bob keeps the other offer, because Alice has both signatures.
#[tokio::test]
async fn rejected_payment_channel_is_removed_by_its_opener() {
    let (_orderer, address) = funded_orderer().await;
    let agents = agents(address).await;
    let [alice, bob] = &agents;
    let opening = |own, window| Opening {
        partner: "bob".to_owned(),
        asset: EURO.to_owned(),
        own,
        theirs: 0,
        window,
    };
    while alice.balance(&alice.settings.key) < DEPOSIT {
        sleep(POLL_INTERVAL).await;
    }
    let too_long = || alice.payments.open(opening(1, Duration::from_hours(100_000)));
    let refusal = loop {
        match too_long().await.unwrap_err() {
            PaymentError::NoPartner { .. } => sleep(POLL_INTERVAL).await, // not connected yet
            refusal => break refusal.to_string(),
        }
    };
    assert!(refusal.contains("but the channel allows"), "{refusal}");
    let [open, refused] = [(); 2].map(|()| alice.payments.open(opening(DEPOSIT, Duration::from_secs(10))));
    let outcomes: [_; 2] = timeout(TIMEOUT, async { tokio::join!(open, refused) })
        .await
        .unwrap()
        .into();
    assert_eq!(
        outcomes.iter().filter(|outcome| outcome.is_ok()).count(),
        1,
        "{outcomes:?}"
    );
    state::testing::until(|| alice.payments.ids().len() == 1).await;
    assert_eq!(bob.payments.ids().len(), 2);
    for agent in [alice, bob] {
        agent.tasks.end().await;
    }
}

/// After the agent starts from a backup, its state is empty and therefore lists no open payment channels.
#[tokio::test]
async fn payment_channel_is_closed_only_once_in_a_block() {
    let (_orderer, address) = funded_orderer().await;
    let agents = agents(address).await;
    let id = open_between(&agents).await;
    let [before, partner] = agents;
    before.tasks.end().await;
    let agent = Agent::start(before.settings, address, before.disk.survivor(0)).await;
    let closed = timeout(TIMEOUT, agent.payments.close(&id)).await;
    closed.expect("completes in time").unwrap();
    let channel = agent.replica.read(|state| payment_channel(state, &id));
    let channel = channel.unwrap().expect("its window is open");
    assert!(channel.dispute.is_some());
    for agent in [agent, partner] {
        agent.tasks.end().await;
    }
}

/// Returns whether a payment is reported as complete before either agent loses power.
async fn pay(agents: &[Agent; 2], id: &Bytes, number: usize) -> bool {
    let payer = &agents[number % 2].payments;
    let power_loss = async {
        while !agents.iter().any(|agent| agent.disk.is_off()) {
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        paid = payer.pay(id, EURO, 1 << number, Bytes::new()) => paid.is_ok(),
        () = power_loss => false,
    }
}

/// Runs the whole scenario. `cut` specifies which disk loses power and after how many steps. Returns the step counts of
/// both disks.
async fn play(cut: Option<(usize, u64)>) -> [u64; 2] {
    let (_orderer, address) = funded_orderer().await;
    let mut agents = agents(address).await;
    let id = open_between(&agents).await;
    let begin = agents.each_ref().map(|agent| agent.disk.steps());
    if let Some((who, steps)) = cut {
        agents[who].disk.cut_after(steps);
    }
    let mut made = [false; PAYMENTS];
    for (number, is_made) in made.iter_mut().enumerate() {
        *is_made = pay(&agents, &id, number).await;
        for agent in &mut agents {
            agent.recover(number as u64).await;
        }
    }
    let steps = [0, 1].map(|who| agents[who].disk.steps().saturating_sub(begin[who]));
    while !agents.iter().all(|agent| agent.sees_end(&id)) {
        // The close may have been requested before a power cut, and still be in flight.
        let finished = timeout(Duration::from_millis(500), agents[0].payments.finish(&id));
        drop(finished.await);
        for agent in &mut agents {
            agent.recover(steps[0]).await;
        }
        sleep(POLL_INTERVAL).await;
    }
    check(agents[0].balance(&alice()), agents[0].balance(&bob()), made);
    for agent in &agents {
        agent.tasks.end().await;
    }
    steps
}

/// Alice made the even-numbered payments, and Bob the odd-numbered ones.
fn check(alice: u64, bob: u64, made: [bool; PAYMENTS]) {
    assert_eq!(alice + bob, 2 * DEPOSIT);
    let of_alice: u64 = (0..PAYMENTS).step_by(2).map(|number| 1_u64 << number).sum();
    // Bob's payments that were applied, plus Alice's that were not.
    let sum = alice + of_alice - DEPOSIT;
    assert!(sum < (1 << PAYMENTS), "more than all payments");
    for (number, is_made) in made.into_iter().enumerate() {
        let is_in_sum = (sum >> number) & 1 == 1;
        let counts = is_in_sum == (number % 2 == 1);
        assert!(counts || !is_made, "payment {number} was reported, and is lost");
    }
}

#[tokio::test]
async fn reported_payment_applies_once_after_any_power_cut() {
    let steps = timeout(TIMEOUT, play(None)).await.expect("completes in time");
    let all = [0, 1].map(|who| cuts(steps[who], CUTS_MAX).map(move |cut| (who, cut)));
    let runs = all.into_iter().flatten().map(|cut| async move {
        let played = timeout(TIMEOUT, play(Some(cut))).await;
        assert!(played.is_ok(), "{cut:?}: it does not come to an end");
    });
    let runs = stream::iter(runs).buffer_unordered(CONCURRENT_MAX);
    runs.collect::<Vec<()>>().await;
}
