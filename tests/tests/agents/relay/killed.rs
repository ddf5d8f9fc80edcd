//! Sessions are claimed, challenged and paid even if the miner, the leader and the backend are killed in each stage.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

/// Name of the test below, used to start the backend process.
pub(crate) const TEST: &str = "relay::killed::sessions_are_paid_despite_kills_in_every_stage";
const NODES: usize = 3;
/// Session stages, in order.
const STAGES: [&str; 4] = ["active", "claiming", "claimed", "proving"];
/// Number of requests served before the first kill.
const SERVED_MIN: u64 = 20;
/// Maximum number of concurrent sessions. An interrupted request may be counted in each of them.
const OPEN_MAX: u64 = 2;

/// Responses received by north's application.
#[derive(Default)]
struct Responses {
    good: u64,
    bad: u64,
}

async fn keep_requesting(client: Caller, is_over: Arc<AtomicBool>) -> Responses {
    let mut responses = Responses::default();
    while !is_over.load(Ordering::Relaxed) {
        if let Ok((200, body)) = client.get("/today").await {
            assert_eq!(body, back_end::RESPONSE);
            responses.good += 1;
        } else {
            responses.bad += 1;
            sleep(POLL_INTERVAL).await;
        }
    }
    responses
}

impl Market {
    /// Waits until south's first session reaches this stage. Returns its current stage.
    async fn wait_for_stage(&self, index: usize) -> &'static str {
        let first = async || {
            let sessions = sessions(&self.south).await?;
            let first = sessions.into_iter().max_by_key(|session| stage(&session.stage));
            first.filter(|session| session.requests >= SERVED_MIN)
        };
        let found = async {
            loop {
                match first().await {
                    Some(session) if stage(&session.stage) < index => {}
                    Some(session) => return STAGES[stage(&session.stage)],
                    None if self.is_settled() && index > 0 => return "settled",
                    None => {}
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(TIMEOUT, found).await.expect("the session should advance")
    }

    fn kill_and_start(&mut self, runtime: &Runtime) {
        let leader = runtime.block_on(async {
            until("one of the nodes leads", async || {
                self.members.leader().await.is_some()
            })
            .await;
            self.members.leader().await.unwrap_or_default()
        });
        let mut nodes = self.members.nodes();
        let node = nodes.nth(leader).expect("a node");
        node.kill();
        self.south.kill();
        self.back_end.kill();
        self.back_end.start();
        self.south.launch();
        node.start();
        self.south.wait_until_ready();
    }
}

fn stage(name: &str) -> usize {
    let index = STAGES.iter().position(|stage| *stage == name);
    index.unwrap_or_else(|| panic!("there is no stage {name}"))
}

#[test]
fn sessions_are_paid_despite_kills_in_every_stage() {
    if let Some(address) = back_end::own_address() {
        return back_end::serve(&address);
    }
    let runtime = Runtime::new().expect("the runtime should start");
    let mut market = Market::start(&runtime, NODES);
    let is_over = Arc::<AtomicBool>::default();
    let asking = runtime.spawn(keep_requesting(market.client.clone(), Arc::clone(&is_over)));
    for index in 0..STAGES.len() {
        let reached = runtime.block_on(market.wait_for_stage(index));
        println!("killed while the session is {reached}");
        // Another session may already be open, but no further session is opened.
        is_over.store(index > 0, Ordering::Relaxed);
        market.kill_and_start(&runtime);
    }

    let responses = runtime.block_on(async {
        until("all sessions are settled", async || market.is_settled()).await;
        asking.await.expect("no task should panic")
    });
    let parts = parts(&market.bank);
    let (mut claimed, mut income) = (0, 0);
    for part in &parts {
        let expected = if part.count > 0 {
            Outcome::Paid
        } else {
            Outcome::Unclaimed
        };
        assert_eq!(part.outcome(), Some(expected), "{} requests", part.count);
        claimed += part.count;
        income += part.settled.map_or(0, |settled| settled.paid);
    }
    let Responses { good, bad } = responses;
    println!("{good} good answers, {bad} others; {claimed} requests claimed");
    assert_eq!(income, claimed * PRICE);
    assert!(claimed <= good + OPEN_MAX * bad, "a request counts twice");
    // A crash loses the requests that the miner served just before the crash.
    assert!(claimed > good / 2, "the served requests were not claimed");
    market.check_money(income);
}
