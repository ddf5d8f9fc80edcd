//! Metered service between members, with real processes: a miner, a gateway, the ordering nodes and a backend server.
//!
//! ```text
//! HTTP client ─> north: gateway ─> south: miner ─> back end
//!                        └── channel of the nodes ──┘ <── bank: observes claims and payouts
//! ```
//!
//! | file | scenario |
//! |---|---|
//! | `killed` | miner, nodes and back end are killed in each stage of a session |
//! | `forged` | a supplier claims requests that were never made and submits forged proofs |
//! | `limits` | missing limits, and limits without an asset |
//! | `monitoring` | a request is replayed, and monitoring reports the session |
//! | `back_end` | the backend server |
//!
//! Only the miner's member sends ticks, so the clock stops while its agent is down and the windows can be short.

mod back_end;
mod forged;
mod killed;
mod limits;
mod monitoring;

use std::time::Duration;

use bytes::Bytes;
use ordain_agent::api::RelayClient;
use ordain_agent::api::v1::{ChannelRequest, RelaySession};
use prost::Message as _;
use sdk::Target;
use services::account::Account;
use services::fold::Code;
use services::member::Member;
use services::modules::relay;
use services::wire::relay::relay_event::Kind;
use services::wire::relay::{Outcome, RelayEvent, Settled};
use services::wire::setup::Windows;
use smst::Root;
use tests::fixture::agent::Agent;
use tests::fixture::http::Caller;
use tests::fixture::members::{EURO, Members};
use tests::fixture::ports;
use tests::fixture::wait;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

use back_end::BackEnd;

const SERVICE: &str = "weather";
const PRICE: u64 = 3;
const BOND: u64 = 300;
/// North's initial balance, and its stake per session.
const MONEY: u64 = 1_000_000;
const STAKE: u64 = 30_000;
/// The amount that suppliers stake. A claim's bond exceeds the claim's payout.
const SUPPLIER_STAKE: u64 = 10 * STAKE;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Upper bound for any step of these tests.
const TIMEOUT: Duration = Duration::from_mins(2);
const EVENTS_MAX: usize = 1000;

/// Returns the durations of the session stages, for beats of 100 ms.
fn windows() -> Windows {
    Windows {
        relay_session_ms: 5000,
        relay_grace_ms: 300,
        relay_claim_ms: 3000,
        relay_challenge_ms: 3000,
        relay_proof_ms: 3000,
        ..Windows::default()
    }
}

/// Polls a condition that depends on other processes until it is true.
async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    wait::until(what, TIMEOUT, holds).await;
}

/// Sets up the channel's rules and funds the members.
async fn begin(members: &Members, bank: &Member, ticker: &str, money: &[(Account, u64)]) {
    let code = bank.setup(members.setup_with(&[ticker], windows())).await;
    assert_eq!(code.expect("the request should get a response"), Code::Ok);
    for (account, amount) in money {
        let code = bank.issue(EURO, *account, *amount).await;
        assert_eq!(code.expect("the request should get a response"), Code::Ok);
    }
}

/// Creates north's agent, with a gateway that challenges every claim, and a client of that gateway. Does not start the
/// agent.
fn buyer(members: &Members) -> (Agent, Caller) {
    let (agent, gateway) = (members.agent("north"), format!("127.0.0.1:{}", ports::free()));
    agent.append_settings(&format!(
        "Relay: {{Gateway: {{Service: {SERVICE}, ListenAddress: '{gateway}', Stake: eur={STAKE}, \
         HighestPrice: eur={PRICE}, ChallengeAbove: eur=0}}}}\n"
    ));
    (
        agent,
        Caller::plain(&gateway.parse().expect("the address should be valid")),
    )
}

/// South sells a service, and north buys it.
struct Market {
    members: Members,
    bank: Member,
    north: Agent,
    south: Agent,
    /// Address at which gateways reach south.
    miner: String,
    back_end: BackEnd,
    client: Caller,
}

impl Market {
    fn start(runtime: &Runtime, nodes: usize) -> Self {
        let mut members = Members::with_nodes(nodes);
        runtime.block_on(members.start());
        let account = |name: &str| members.settings(name).key.account();
        let money = [(account("north"), MONEY), (account("south"), SUPPLIER_STAKE)];
        let bank = runtime.block_on(async {
            let bank = members.member("bank").await;
            begin(&members, &bank, "south", &money).await;
            bank
        });
        let mut back_end = BackEnd::new();
        back_end.start();
        let (mut north, client) = buyer(&members);
        let (mut south, miner) = (members.agent("south"), format!("127.0.0.1:{}", ports::free()));
        south.append_settings(&format!(
            "Relay: {{ListenAddress: '{miner}', Services: ['{SERVICE}={}'], LowestPrices: ['{SERVICE}=eur={PRICE}']}}\n",
            back_end.url()
        ));
        for agent in [&mut north, &mut south] {
            agent.launch();
            agent.wait_until_ready();
        }
        let [price, bond] = [PRICE, BOND].map(|amount| amount.to_string());
        let set = [
            "relay", "service", "set", SERVICE, EURO, "--price", &price, "--bond", &bond,
        ];
        south.succeed(&set);
        south.succeed(&[
            "relay",
            "stake",
            EURO,
            &SUPPLIER_STAKE.to_string(),
            "--key",
            "stake",
        ]);
        south.succeed(&["relay", "offer", SERVICE, &format!("http://{miner}")]);
        Self {
            members,
            bank,
            north,
            south,
            miner,
            back_end,
            client,
        }
    }

    fn supplier(&self) -> Account {
        self.members.settings("south").key.account()
    }

    /// Whether south has no session left.
    fn is_settled(&self) -> bool {
        let supplier = self.supplier();
        let left = self
            .bank
            .replica()
            .read(|state| relay::sessions_of(state, supplier, 9));
        left.expect("the state should be readable").is_empty()
    }

    /// Asserts that south has its full stake and income, and that nothing is still reserved.
    fn check_money(&self, income: u64) {
        let supplier = self.supplier();
        let staked = self
            .bank
            .replica()
            .read(|state| relay::staked(state, supplier, EURO))
            .expect("the state should be readable");
        assert_eq!(
            (staked.total, staked.reserved),
            (SUPPLIER_STAKE, 0),
            "no honest miner loses a stake"
        );
        let balances = self
            .bank
            .balances(supplier)
            .expect("the state should be readable");
        let balance = balances.first().map_or(0, |(_, amount)| *amount);
        assert_eq!(balance, income);
    }
}

/// Returns the sessions that an agent reports, or `None` if it does not respond.
async fn sessions(agent: &Agent) -> Option<Vec<RelaySession>> {
    let target = Target {
        address: agent.api().parse().expect("the address should be valid"),
        tls: None,
    };
    let connection = target.connect().await.ok()?;
    let mut api = RelayClient::new(connection.channel());
    let response = api.list_sessions(ChannelRequest::default()).await.ok()?;
    Some(response.into_inner().sessions)
}

/// Outcome of a supplier's part in a session.
struct Part {
    session: Bytes,
    supplier: Account,
    count: u64,
    settled: Option<Settled>,
}

/// Returns the suppliers' parts in all sessions, as reported by channel events, oldest first. Asserts that no part is
/// claimed twice.
fn parts(bank: &Member) -> Vec<Part> {
    let (mut parts, mut next): (Vec<Part>, u64) = (Vec::new(), 0);
    loop {
        let events = bank.replica().events(next, EVENTS_MAX).expect("events");
        let Some((last, _)) = events.last() else {
            return parts;
        };
        next = last + 1;
        for (_, event) in events {
            if event.module != relay::NAME {
                continue;
            }
            let relay_event = RelayEvent::decode(event.data).expect("an event");
            let Ok(supplier) = Account::from_bytes(&relay_event.supplier) else {
                continue; // the event concerns the whole session
            };
            let known = parts
                .iter()
                .position(|part| part.session == relay_event.session && part.supplier == supplier);
            let index = known.unwrap_or_else(|| {
                parts.push(Part {
                    session: relay_event.session.clone(),
                    supplier,
                    count: 0,
                    settled: None,
                });
                parts.len() - 1
            });
            let part = &mut parts[index];
            match relay_event.kind {
                Some(Kind::Claimed(claimed)) => {
                    assert_eq!(part.count, 0, "a session is claimed twice");
                    part.count = Root::from_bytes(&claimed.root).expect("a root").count();
                }
                Some(Kind::Settled(settled)) => {
                    assert_eq!(part.settled, None, "a session is settled twice");
                    part.settled = Some(settled);
                }
                _ => {}
            }
        }
    }
}

impl Part {
    fn outcome(&self) -> Option<Outcome> {
        self.settled.map(|settled| settled.outcome())
    }
}
