//! Agent processes with real ordering nodes. No fault may cause a loss of funds.
//!
//! | file | scenario |
//! |---|---|
//! | `killed` | agents are killed at random moments |
//! | `full_disk` | the disks of the agents fill up; needs root |
//! | `orderers` | the leader and the agents are killed repeatedly |
//! | `backup` | a backup is taken, and later restored |
//! | `batches` | an account makes many orders at once; orders are repeated after a restore |
//! | `pruned` | the orderer prunes old blocks, and agents start from snapshots |
//! | `copies` | a stale copy of an agent's folder replaces the original or runs alongside it |
//! | `waiting` | the partner is offline or hangs |
//! | `keys` | commands are repeated with their keys, or cancelled |
//! | `payment_keys` | openings and payments are repeated after a timeout, a crash or a restore |
//! | `names` | partners are renamed; invoices differ from the payer's expectation |
//! | `foreign_text` | other members' texts contain control characters |
//! | `swaps` | funds are swapped between two channels while a partner cheats, is killed or is restored |
//! | `stored` | the node and the agents resume from data stored by the first release |
//! | `upgrade` | agents of the last release and of this build pay and guard each other |
//! | `setup` | a new setup would make some funds inaccessible |
//! | `watcher` | a partner that uses another protocol cheats; payment channels are closed |
//! | `multi_ledger` | an application's channel is watched on two ledgers |
//! | `modules` | applications send custom messages |
//! | `doctor` | an agent is misconfigured |

mod backup;
mod batches;
mod copies;
mod doctor;
mod foreign_text;
mod full_disk;
mod keys;
mod killed;
mod modules;
mod multi_ledger;
mod names;
mod orderers;
mod payment_keys;
mod pruned;
mod setup;
mod stored;
mod swaps;
mod upgrade;
mod waiting;
mod watcher;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::stream;
use ordain_agent::api::AgentClient;
use ordain_agent::api::v1::run_once_request::Operation;
use ordain_agent::api::v1::{
    ChannelRequest, IssueRequest, ListBalancesRequest, OpenPaymentChannelRequest, PayRequest, Payment,
    RunOnceRequest, SubmitSetupRequest,
};
use sdk::Target;
use services::state::operations::random_key;
use tests::fixture::agent::Agent;
use tests::fixture::members::{EURO, MEMBERS, Members};
use tests::fixture::wait;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::transport::Channel;

/// North's initial balance, and its deposit in each payment channel.
const MONEY: u64 = 2_000_000;
const DEPOSIT: u64 = 1_000_000;
/// Number of payments submitted in one request.
const PAYMENTS_PER_REQUEST: u64 = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(30);

type Api = AgentClient<Channel>;

/// The recorded outcomes of the payments in one payment channel.
#[derive(Default)]
struct Books {
    /// Reference of the last payment.
    last: AtomicU64,
    /// Sum and number of the confirmed payments.
    confirmed: AtomicU64,
    count: AtomicU64,
    /// Sum of the payments with unknown outcome.
    unknown: AtomicU64,
}

impl Books {
    /// Returns the next payments, with increasing references.
    fn next(&self) -> Vec<Payment> {
        let first = self.last.fetch_add(PAYMENTS_PER_REQUEST, Ordering::Relaxed);
        let payment = |reference: u64| Payment {
            asset: String::new(),
            amount: reference % 9 + 1,
            reference: reference.to_be_bytes().to_vec().into(),
            key: random_key(),
        };
        (first..first + PAYMENTS_PER_REQUEST).map(payment).collect()
    }

    fn note(&self, payment: &Payment, is_made: bool) {
        if is_made {
            self.confirmed.fetch_add(payment.amount, Ordering::Relaxed);
            self.count.fetch_add(1, Ordering::Relaxed);
        } else {
            self.unknown.fetch_add(payment.amount, Ordering::Relaxed);
        }
    }

    fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Asserts that the partner received all confirmed payments, plus at most those with unknown outcome.
    fn check(&self, received: u64) {
        let least = self.confirmed.load(Ordering::Relaxed);
        let most = least + self.unknown.load(Ordering::Relaxed);
        println!(
            "{} payments were made: {least} <= {received} <= {most}",
            self.count()
        );
        assert!(self.count() > 0, "nothing was paid");
        assert!(
            (least..=most).contains(&received),
            "{least} <= {received} <= {most}"
        );
    }
}

/// Adds a new key to a command.
fn keyed(command: &str) -> String {
    format!("{command} --key {}", random_key())
}

async fn connect(address: &str) -> Option<Api> {
    transport(address).await.map(AgentClient::new)
}

async fn transport(address: &str) -> Option<Channel> {
    let target = Target {
        address: address.parse().expect("the address should be valid"),
        tls: None,
    };
    let connection = target.connect().await.ok()?;
    Some(connection.channel())
}

/// Connects to a running agent.
async fn api(agent: &Agent) -> Api {
    connect(agent.api()).await.expect("the agent should be serving")
}

/// Starts the node and the agents of all members, and funds north.
fn start(runtime: &Runtime) -> (Members, [Agent; 3]) {
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut agents = MEMBERS.map(|name| members.agent(name));
    agents.iter_mut().for_each(Agent::launch);
    agents.iter().for_each(Agent::wait_until_ready);
    let started = runtime.block_on(begin(&members, &agents[0]));
    started.expect("the setup and the initial funding should succeed");
    (members, agents)
}

/// Polls a condition that depends on other processes until it is true.
async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    wait::until(what, TIMEOUT, holds).await;
}

/// Pays continuously, reconnecting as needed, until `is_over` is set.
async fn keep_paying(address: String, id: String, books: Arc<Books>, is_over: Arc<AtomicBool>) {
    while !is_over.load(Ordering::Relaxed) {
        let Some(mut api) = connect(&address).await else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        while !is_over.load(Ordering::Relaxed) && pay(&mut api, &id, &books).await {}
        sleep(POLL_INTERVAL).await;
    }
}

/// Makes several payments in one request. Returns `false` if any outcome is unknown.
async fn pay(api: &mut Api, id: &str, books: &Books) -> bool {
    let payments = books.next();
    let request = PayRequest {
        id: id.to_owned(),
        payments: payments.clone(),
        ..PayRequest::default()
    };
    let responded = async {
        let mut responses = api.pay(stream::iter([request])).await.ok()?.into_inner();
        responses.message().await.ok()?
    };
    let results = responded.await.map_or_default(|response| response.results);
    let is_made = |index: usize| results.get(index).is_some_and(|result| result.error.is_empty());
    for (index, payment) in payments.iter().enumerate() {
        books.note(payment, is_made(index));
    }
    (0..payments.len()).all(is_made)
}

/// Opens a payment channel funded only by north, and returns its ID.
async fn open(agent: &Agent, partner: &str, [own, theirs]: [u64; 2]) -> String {
    let mut api = api(agent).await;
    let request = OpenPaymentChannelRequest {
        partner: partner.to_owned(),
        asset: EURO.to_owned(),
        own,
        theirs,
        window_ms: 2000,
        ..OpenPaymentChannelRequest::default()
    };
    // The partner may still be connecting, and this agent may not have read the setup.
    let is_early = |text: &str| text.contains("is not connected") || text.contains("has no asset");
    let opened = async {
        loop {
            match api
                .open_payment_channel(OpenPaymentChannelRequest {
                    key: random_key(),
                    ..request.clone()
                })
                .await
            {
                Err(status) if is_early(status.message()) => sleep(POLL_INTERVAL).await,
                opened => return opened.expect("the payment channel should open").into_inner().id,
            }
        }
    };
    timeout(TIMEOUT, opened)
        .await
        .expect("the payment channel should open in time")
}

/// Submits the channel's setup and funds north.
async fn begin(members: &Members, bank: &Agent) -> Result<(), Status> {
    let mut api = api(bank).await;
    let setup = SubmitSetupRequest {
        setup: Some(members.setup(&["bank"])),
        ..SubmitSetupRequest::default()
    };
    api.submit_setup(setup).await?;
    issue(&mut api, account(members, "north"), MONEY).await
}

async fn issue(bank: &mut Api, account: String, amount: u64) -> Result<(), Status> {
    let issue = IssueRequest {
        asset: EURO.to_owned(),
        account,
        amount,
        ..IssueRequest::default()
    };
    run_once(bank, Operation::Issue(issue)).await
}

/// Runs an operation under a new key.
async fn run_once(api: &mut Api, operation: Operation) -> Result<(), Status> {
    let mut request = RunOnceRequest::default();
    (request.key, request.operation) = (random_key(), Some(operation));
    api.run_once(request).await.map(drop)
}

fn account(members: &Members, name: &str) -> String {
    members.settings(name).key.account().to_string()
}

/// Returns the balances of the bank, north and south, as seen by an agent.
async fn balances(members: &Members, api: &mut Api) -> Result<[u64; 3], Status> {
    let mut balances = [0; 3];
    for (balance, name) in balances.iter_mut().zip(MEMBERS) {
        let request = ListBalancesRequest {
            account: account(members, name),
            ..ListBalancesRequest::default()
        };
        let found = api.list_balances(request).await?.into_inner().balances;
        *balance = found.first().map_or(0, |balance| balance.amount);
    }
    Ok(balances)
}

/// Whether an agent has no payment channel left.
async fn has_none(agent: &Agent) -> bool {
    let mut api = api(agent).await;
    let left = api.list_payment_channels(ChannelRequest::default()).await;
    left.is_ok_and(|left| left.into_inner().payment_channels.is_empty())
}
