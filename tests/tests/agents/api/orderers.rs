//! Transfers and payments are applied exactly once, even if the leader and the agents are killed repeatedly.
//!
//! ```text
//! bank ──> north ──> south ──> bank        transfers, each with a unique note, over three Raft nodes
//!          north ··> south                 off-chain payments
//! ```

use std::collections::BTreeSet;
use std::sync::Mutex;

use futures::future::join_all;
use ordain_agent::api::v1::{
    Booking, ChannelStatus, GetStatusRequest, PaymentChannelRequest, ReadStatementRequest, TransferRequest,
};
use tests::fixture::process::Node;
use tokio::runtime::Runtime;

use super::*;

const NODES: usize = 3;
/// Number of leader kills. Every second kill also kills an agent.
const KILLS: usize = 8;
/// Minimum number of transfers between two kills.
const TRANSFERS_MIN: usize = 5;
/// Each member's funds for transfers.
const OWN: u64 = 100_000;

/// The notes attached to confirmed transfers.
type ConfirmedNotes = Arc<Mutex<BTreeSet<String>>>;

fn count(made: &ConfirmedNotes) -> usize {
    made.lock().expect("no task should panic").len()
}

/// Transfers continuously, reconnecting as needed, until `is_over` is set.
async fn keep_transferring(
    agent: String,
    from: &str,
    to: String,
    made: ConfirmedNotes,
    is_over: Arc<AtomicBool>,
) {
    let mut number = 0;
    while !is_over.load(Ordering::Relaxed) {
        let Some(mut api) = connect(&agent).await else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        while !is_over.load(Ordering::Relaxed) {
            number += 1;
            let note = format!("{from} {number}");
            let transfer = TransferRequest {
                asset: EURO.to_owned(),
                to: to.clone(),
                amount: number % 9 + 1,
                note: note.clone(),
                ..TransferRequest::default()
            };
            if run_once(&mut api, Operation::Transfer(transfer)).await.is_err() {
                break; // the transfer may still be ordered, so it is not retried
            }
            made.lock().expect("no task should panic").insert(note);
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn leader(members: &Members) -> usize {
    wait::retry(TIMEOUT, async || members.leader().await.ok_or("no node leads")).await
}

/// Kills and restarts the leader, and sometimes an agent, while funds are moving.
fn kill_again_and_again(
    runtime: &Runtime,
    members: &mut Members,
    agents: &mut [Agent; 3],
    made: &ConfirmedNotes,
) {
    for kill in 0..KILLS {
        let before = count(made);
        let moved = async || count(made) >= before + TRANSFERS_MIN;
        runtime.block_on(until("transfers under this leader", moved));
        let killed = runtime.block_on(leader(members));
        let node = |members: &mut Members, act: fn(&mut Node)| {
            act(members.nodes().nth(killed).expect("a node"));
        };
        node(members, Node::kill);
        if kill % 2 == 1 {
            let agent = &mut agents[kill / 2 % 3];
            agent.kill();
            agent.launch();
        }
        assert_ne!(runtime.block_on(leader(members)), killed);
        node(members, Node::start);
    }
}

async fn status(agent: &Agent) -> ChannelStatus {
    let response = api(agent).await.get_status(GetStatusRequest {}).await;
    let mut channels = response.expect("a status").into_inner().channels;
    channels.pop().expect("a channel")
}

/// Waits until no agent has a message in flight and all agents have seen all messages.
async fn wait_until_idle(agents: &[Agent; 3]) {
    for agent in agents {
        let is_done = async || status(agent).await.open_submissions == 0;
        until("every message is in a block", is_done).await;
    }
    let heights = join_all(agents.iter().map(status)).await;
    let height = heights.iter().map(|status| status.height).max();
    for agent in agents {
        let exists = async || Some(status(agent).await.height) >= height;
        until("every agent has these blocks", exists).await;
    }
}

/// Returns the bookings of an account.
async fn statement(api: &mut Api, account: String) -> Vec<Booking> {
    let request = ReadStatementRequest {
        account,
        until: i64::MAX,
        ..ReadStatementRequest::default()
    };
    let responses = api.read_statement(request).await;
    let mut responses = responses.expect("a statement").into_inner();
    let mut bookings = Vec::new();
    while let Some(response) = responses.message().await.expect("all of it") {
        bookings.extend(response.bookings);
    }
    bookings
}

/// Asserts that, according to an agent, each transfer was made once and no funds were created or lost.
async fn check(members: &Members, agent: &Agent, made: &ConfirmedNotes, books: &Books) {
    let mut api = api(agent).await;
    let (mut notes, mut received) = (BTreeSet::new(), 0);
    for name in MEMBERS {
        for booking in statement(&mut api, account(members, name)).await {
            if booking.reason == "transfer" && booking.taken > 0 {
                assert!(notes.insert(booking.note.clone()), "twice: {booking:?}");
            }
            if booking.reason == "settlement" && name == "south" {
                received += booking.given;
            }
        }
    }
    books.check(received);
    let missing: Vec<_> = made
        .lock()
        .expect("no task should panic")
        .difference(&notes)
        .cloned()
        .collect();
    assert_eq!(
        missing,
        Vec::<String>::new(),
        "confirmed transfers should be booked"
    );
    let assets = api.list_assets(ChannelRequest::default()).await;
    let total = assets.expect("assets").into_inner().assets[0].total;
    let sum: u64 = balances(members, &mut api).await.expect("balances").iter().sum();
    assert_eq!([total, sum], [MONEY + 3 * OWN; 2]);
}

#[test]
fn funds_move_once_despite_repeatedly_killed_leader() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::with_nodes(NODES);
    runtime.block_on(members.start());
    runtime.block_on(leader(&members));
    let mut agents = MEMBERS.map(|name| members.agent(name));
    agents.iter_mut().for_each(Agent::launch);
    agents.iter().for_each(Agent::wait_until_ready);
    let id = runtime.block_on(async {
        let [bank, north, _] = &agents;
        begin(&members, bank)
            .await
            .expect("the setup and the initial funding should succeed");
        for name in MEMBERS {
            let issued = issue(&mut api(bank).await, account(&members, name), OWN).await;
            issued.expect("money");
        }
        open(north, "south", [DEPOSIT, 0]).await
    });

    let (made, books, is_over) = (
        ConfirmedNotes::default(),
        Arc::<Books>::default(),
        Arc::<AtomicBool>::default(),
    );
    let paying = keep_paying(
        agents[1].api().to_owned(),
        id.clone(),
        Arc::clone(&books),
        Arc::clone(&is_over),
    );
    let mut moving = vec![runtime.spawn(paying)];
    for (index, name) in MEMBERS.into_iter().enumerate() {
        let (agent, to) = (
            agents[index].api().to_owned(),
            account(&members, MEMBERS[(index + 1) % 3]),
        );
        let transferring = keep_transferring(agent, name, to, Arc::clone(&made), Arc::clone(&is_over));
        moving.push(runtime.spawn(transferring));
    }
    kill_again_and_again(&runtime, &mut members, &mut agents, &made);
    agents.iter().for_each(Agent::wait_until_ready);
    is_over.store(true, Ordering::Relaxed);

    runtime.block_on(async {
        let moved = timeout(TIMEOUT, join_all(moving)).await;
        let moved = moved.expect("the last transfers should complete").into_iter();
        moved.for_each(|moved| moved.expect("no task should panic"));
        let finish = PaymentChannelRequest {
            id,
            ..PaymentChannelRequest::default()
        };
        let mut north = api(&agents[1]).await;
        let finished = timeout(TIMEOUT, north.finish_payment_channel(finish)).await;
        finished.expect("in time").expect("the operation should finish");
        wait_until_idle(&agents).await;
        for agent in &agents {
            check(&members, agent, &made, &books).await;
        }
    });
}
