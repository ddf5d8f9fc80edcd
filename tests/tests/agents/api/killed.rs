//! Agents that are killed at random moments neither lose nor duplicate payments.
//!
//! ```text
//! bank <──payments── north ──payments──> south        one process for each agent and for the node
//! ```
//!
//! North pays in two payment channels: its own, where north creates the states, and one opened by the bank, where north
//! requests the states from the bank. Both payment channels are closed at the end. A confirmed payment must count
//! exactly once, and an unconfirmed payment at most once.

use futures::future::join_all;
use ordain_agent::api::v1::PaymentChannelRequest;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use super::*;

const KILLS: usize = 50;
const SEED: u64 = 1;
/// Number of callers per payment channel.
const CALLERS: usize = 2;
/// Maximum wait for a payment between two kills.
const PROGRESS_TIMEOUT: Duration = Duration::from_millis(700);
/// Maximum random delay before a kill.
const LATER_MS_MAX: u64 = 40;

/// Kills and restarts agents during payments.
fn kill_again_and_again(runtime: &Runtime, agents: &mut [Agent; 3], books: &[Arc<Books>; 2]) {
    let mut random = StdRng::seed_from_u64(SEED);
    let count = || books.iter().map(|books| books.count()).sum::<u64>();
    for _ in 0..KILLS {
        let before = count();
        runtime.block_on(async {
            let progress = async {
                while count() == before {
                    sleep(POLL_INTERVAL).await;
                }
            };
            // An agent may also be killed before it has fully recovered.
            let _ = timeout(PROGRESS_TIMEOUT, progress).await;
            sleep(Duration::from_millis(random.random_range(0..LATER_MS_MAX))).await;
        });
        let agent = &mut agents[random.random_range(0..3)];
        agent.kill();
        agent.launch();
    }
}

/// Closes both payment channels, and returns the final balances of the bank, north and south.
pub(super) async fn close(members: &Members, north: &Agent, ids: &[String; 2]) -> Result<[u64; 3], Status> {
    let mut api = api(north).await;
    for id in ids {
        let finish = PaymentChannelRequest {
            id: id.clone(),
            ..PaymentChannelRequest::default()
        };
        api.finish_payment_channel(finish).await?;
    }
    balances(members, &mut api).await
}

#[test]
fn payments_count_once_with_agents_killed_fifty_times() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, mut agents) = start(&runtime);
    let ids = runtime.block_on(async {
        let [bank, north, _] = &agents;
        let to_south = open(north, "south", [DEPOSIT, 0]).await;
        [to_south, open(bank, "north", [0, DEPOSIT]).await]
    });

    let (books, is_over) = (<[Arc<Books>; 2]>::default(), Arc::<AtomicBool>::default());
    let mut payers: Vec<JoinHandle<()>> = Vec::new();
    for (id, books) in ids.iter().zip(&books) {
        for _ in 0..CALLERS {
            let (address, id) = (agents[1].api().to_owned(), id.clone());
            let paying = keep_paying(address, id, Arc::clone(books), Arc::clone(&is_over));
            payers.push(runtime.spawn(paying));
        }
    }
    kill_again_and_again(&runtime, &mut agents, &books);
    agents.iter().for_each(Agent::wait_until_ready);
    is_over.store(true, Ordering::Relaxed);

    runtime.block_on(async {
        let paid = timeout(TIMEOUT, join_all(payers)).await;
        paid.expect("the last payments should complete")
            .into_iter()
            .for_each(|payer| payer.expect("no task should panic"));
        let closed = timeout(TIMEOUT, close(&members, &agents[1], &ids)).await;
        let [bank, north, south] = closed.expect("closed in time").expect("closed");
        books[0].check(south);
        books[1].check(bank);
        assert_eq!(bank + north + south, MONEY);
        for agent in &agents {
            until("nothing is left of them", async || has_none(agent).await).await;
        }
    });
}
