//! Benchmarks payments over TLS between two members, whose agents both run in this process.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use prost::Message as _;
use services::fold::Code;
use services::member::{Member, Opening, PaymentError};
use services::wire::payments::Pay;
use services::wire::settlement::LedgerState;
use tests::fixture::cpu::CpuTimes;
use tests::fixture::members::{EURO, Members};
use tokio::time::{sleep, timeout};

use super::{channel, per_second, row};

/// Number of payments per run of `payments`.
const PAYMENTS: usize = 160_000;
/// Number of payment channels in `states`.
const CHANNELS: usize = 100;
/// Duration of `states`.
const WATCHED: Duration = Duration::from_secs(5);
/// North's deposit in each payment channel.
const OWN: u64 = 1_000_000;
const TIMEOUT: Duration = Duration::from_secs(20);
/// Retry delay while the agents are not yet connected.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Two members with payment channels that north has opened.
struct Two {
    north: Member,
    south: Member,
    ids: Vec<Bytes>,
    /// The node and the ticker of the ordering channel.
    _channel: (Members, Member),
}

impl Two {
    async fn with(channels: usize) -> Self {
        let (members, bank) = channel().await;
        let (north, south) = (members.member("north").await, members.member("south").await);
        let issued = bank.issue(EURO, north.account(), OWN * channels as u64).await;
        assert_eq!(issued.expect("the request should get a response"), Code::Ok);
        let opened = join_all((0..channels).map(|_| open(&north)));
        let ids = timeout(TIMEOUT, opened)
            .await
            .expect("the payment channels should open in time");
        Self {
            north,
            south,
            ids,
            _channel: (members, bank),
        }
    }

    /// Returns the total number of states in all payment channels.
    fn states(&self) -> u64 {
        let version = |id| {
            let newest = self
                .north
                .payments()
                .newest(id)
                .expect("the payment channel should be open");
            newest.map_or(0, |signed| {
                LedgerState::decode(signed.body)
                    .expect("the state should be readable")
                    .version
            })
        };
        self.ids.iter().map(version).sum()
    }
}

async fn open(north: &Member) -> Bytes {
    let opening = Opening {
        partner: "south".to_owned(),
        asset: EURO.to_owned(),
        own: OWN,
        theirs: 0,
        window: Duration::from_mins(1),
    };
    loop {
        match north.payments().open(opening.clone()).await {
            Err(PaymentError::NoPartner { .. }) => sleep(RETRY_DELAY).await,
            opened => return opened.expect("the payment channel should open"),
        }
    }
}

/// Measures many payments in one payment channel, whose leader is the member that opened it.
pub(crate) async fn payments() {
    let two = Two::with(1).await;
    let (north, south) = (&two.north, &two.south);
    for (what, payer, callers, together) in [
        ("its leader pays, 250 in a call", north, 8, 250),
        ("its follower pays, 250 in a call", south, 8, 250),
        ("its leader pays, 10,000 in a call", north, 2, 10_000),
        ("its follower pays, 10,000 in a call", south, 2, 10_000),
    ] {
        let elapsed = pay(payer, &two.ids[0], callers, together).await;
        row(
            &format!("payments a second in one payment channel: {what}"),
            &format!("{:.0}", per_second(PAYMENTS as u64, elapsed)),
            "50,000",
        );
    }
}

/// Makes [`PAYMENTS`] payments of one cent.
async fn pay(payer: &Member, id: &Bytes, callers: usize, together: usize) -> Duration {
    let calls = PAYMENTS / callers / together;
    let one = &Pay {
        asset: 0,
        amount: 1,
        reference: Bytes::new(),
    };
    let started_at = Instant::now();
    let paying = (0..callers).map(|_| async move {
        for _ in 0..calls {
            let payments = vec![one.clone(); together];
            for paid in payer.payments().pay_all(id, payments).await {
                paid.expect("the payment should succeed");
            }
        }
    });
    join_all(paying).await;
    started_at.elapsed()
}

/// Measures sequential payments in many payment channels, with one more payment queued, so each state has one or two
/// payments.
pub(crate) async fn states() {
    let two = Two::with(CHANNELS).await;
    let (before, used) = (two.states(), CpuTimes::for_process(std::process::id()));
    let started_at = Instant::now();
    let callers = two.ids.iter().chain(&two.ids);
    join_all(callers.map(|id| pay_until(&two.north, id, started_at + WATCHED))).await;
    let elapsed = started_at.elapsed();
    let used = CpuTimes::for_process(std::process::id()).since(&used).total();
    let states = two.states() - before;
    row(
        &format!(
            "states a second over {CHANNELS} payment channels, each signed, checked and durable on both sides"
        ),
        &format!("{:.0}", per_second(states, elapsed)),
        "5,000",
    );
    row(
        "CPU time of a state, both sides together",
        &format!("{:.0} us", 1e6 / per_second(states, used)),
        "",
    );
}

async fn pay_until(payer: &Member, id: &Bytes, end: Instant) {
    while Instant::now() < end {
        let paid = payer.payments().pay(id, EURO, 1, Bytes::new()).await;
        paid.expect("the payment should succeed");
    }
}
