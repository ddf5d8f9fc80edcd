//! Tests of an HTTP client, the gateway, suppliers and a channel over real connections.

mod limits;
mod links;
mod lost;
mod sampled;
mod streams;
mod untrusted;

use std::collections::BTreeSet;

use futures::future::join_all;
use http::Method;
use http_body_util::BodyExt as _;
use services::Code;
use settings::Listen;

use super::*;
use crate::asset::Amount;
use crate::channel::ChainPosition;
use crate::contracts::{RelayerProxy as _, RelaysObservable, StartStop as _};
use crate::meter::RelayMeter;
use crate::proxy::{BackEndSettings, HttpProxy, RelayCounts, RelayerProxySettings};
use crate::testing::{
    ASSET, BOND, OWNER, PRICE, SERVICE, TestChannel, TestServer, advance_after_request, application, read,
    send_request, wait_until,
};

const GET: &Method = &Method::GET;
const POST: &Method = &Method::POST;

/// A set of suppliers, each with its own back end, behind one gateway.
struct Market {
    channel: Arc<TestChannel>,
    suppliers: Vec<Shop>,
    records: Store,
    _folder: tempfile::TempDir,
}

struct Shop {
    account: Account,
    back_end: TestServer,
    counts: RelayCounts,
    proxy: HttpProxy,
    _served: RelaysObservable,
}

fn listener() -> ListenerSettings {
    ListenerSettings::new(Listen::parse("127.0.0.1:0").unwrap())
}

async fn shop(channel: &Arc<TestChannel>, number: u8) -> Shop {
    let back_end = TestServer::start().await;
    let url = back_end.url();
    shop_with(channel, number, back_end, url).await
}

/// Starts a supplier whose configured `url` may differ from the address of its back end.
async fn shop_with(channel: &Arc<TestChannel>, number: u8, back_end: TestServer, url: String) -> Shop {
    let key = AccountKey::from_seed([number; 32]);
    let (account, counts) = (key.account(), RelayCounts::default());
    let meter = RelayMeter::new(Arc::clone(channel) as _, account);
    let service = BackEndSettings {
        price_min: Ok(Amount::new(ASSET, PRICE)),
        ..BackEndSettings::new(&url)
    };
    let settings = RelayerProxySettings {
        listeners: vec![listener()],
        services: BTreeMap::from([(SERVICE.to_owned(), service)]),
        counts: counts.clone(),
        ..RelayerProxySettings::default()
    };
    let proxy = HttpProxy::new(Arc::clone(channel) as _, key, meter, settings).unwrap();
    let served = proxy.served_relays();
    proxy.start(CancellationToken::new()).await.unwrap();
    channel.set_stake(account, 100 * BOND, 0);
    channel.offer(account, &format!("http://{}", proxy.addresses()[0]));
    Shop {
        account,
        back_end,
        counts,
        proxy,
        _served: served,
    }
}

impl Market {
    async fn new(suppliers: u8) -> Self {
        let (channel, folder) = (TestChannel::new(), tempfile::tempdir().unwrap());
        let opening = (0..suppliers).map(|number| shop(&channel, OWNER + number));
        Self {
            suppliers: join_all(opening).await,
            records: Store::open(&folder.path().join("own.redb")).unwrap(),
            channel,
            _folder: folder,
        }
    }

    /// Starts a gateway that accepts the current price and allows every current supplier.
    fn relays(&self, change: impl FnOnce(&mut GatewaySettings)) -> Relays {
        let parts = GatewayParts {
            channel: Arc::clone(&self.channel) as _,
            key: application(),
            records: self.records.clone(),
        };
        let mut settings = GatewaySettings::new(SERVICE);
        settings.calls_loopback = true;
        settings.price_max = Ok(Amount::new(ASSET, PRICE));
        settings.suppliers = self.channel.offering();
        change(&mut settings);
        Relays::start(parts, settings).unwrap()
    }

    fn served(&self) -> Vec<u64> {
        self.suppliers
            .iter()
            .map(|shop| shop.counts.served.get())
            .collect()
    }
}

/// Shortens the time for which a request is retried, for tests in which that time may run out.
fn give_up_soon(settings: &mut GatewaySettings) {
    settings.opening_time = Duration::from_secs(2);
}

async fn get(relays: &Relays, path: &str) -> Result<StatusCode, GatewayError> {
    let request = Request::get(path).body(Bytes::new()).unwrap();
    relays.send(request).await.map(|response| response.status())
}

/// Returns the session that the gateway opened.
fn session(relays: &Relays) -> SessionHeader {
    relays.0.sessions.borrow()[0].header.clone()
}

#[tokio::test]
async fn plain_http_client_can_use_a_metered_service() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    let url = format!("http://{}", relays.serve(&listener()).await.unwrap());
    for length in [0, 1000, 300_000] {
        let responded = send_request((POST, &format!("{url}/echo?a=b")), vec![5; length], None)
            .await
            .unwrap();
        assert_eq!(responded.status(), StatusCode::OK);
        assert!(
            responded
                .headers()
                .keys()
                .all(|name| !name.as_str().starts_with("ordain"))
        );
        assert_eq!(read(responded).await.unwrap(), vec![5; length]);
    }
    let large = send_request((GET, &format!("{url}/large")), "", None)
        .await
        .unwrap();
    assert_eq!(read(large).await.unwrap().len(), 1_000_000);
    let none = send_request((GET, &format!("{url}/none")), "", None)
        .await
        .unwrap();
    assert_eq!(none.status(), StatusCode::NO_CONTENT);
    let head = send_request((&Method::HEAD, &format!("{url}/echo")), "", None)
        .await
        .unwrap();
    assert_eq!(head.status(), StatusCode::OK);
    assert_eq!(market.channel.opened(), 1);
    wait_until("all are counted", async || market.served() == [6]).await;
    let too_large = send_request((POST, &url), vec![0; 5 << 20], None).await;
    assert!(!matches!(too_large, Ok(responded) if responded.status() != StatusCode::PAYLOAD_TOO_LARGE));
    relays.stop().await.unwrap();
}

#[tokio::test]
async fn request_is_refused_only_above_the_configured_size() {
    let market = Market::new(1).await;
    let relays = market.relays(|settings| settings.body_bytes_max = 1000);
    let url = format!("http://{}/echo", relays.serve(&listener()).await.unwrap());
    for (bytes, status) in [(1000, StatusCode::OK), (1001, StatusCode::PAYLOAD_TOO_LARGE)] {
        assert_eq!(
            send_request((POST, &url), vec![0; bytes], None)
                .await
                .unwrap()
                .status(),
            status
        );
    }
    relays.stop().await.unwrap();
}

#[tokio::test]
async fn requests_are_spread_over_the_suppliers_of_a_session() {
    // The choice is random, and a supplier counts as slow until it has responded several times.
    const REQUESTS: u64 = 600;
    let market = Market::new(3).await;
    let relays = market.relays(|_| {});
    for _ in 0..REQUESTS {
        assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
    }
    wait_until("all are counted", async || {
        market.served().iter().sum::<u64>() == REQUESTS
    })
    .await;
    assert!(
        market.served().iter().all(|count| *count > 5),
        "{:?}",
        market.served()
    );
}

#[tokio::test]
async fn unsigned_response_never_reaches_the_client() {
    let market = Market::new(1).await;
    let (cheat, account) = (TestServer::start().await, Account([3; 32]));
    market.channel.offer(account, &cheat.url()); // accepts requests but signs nothing
    for path in ["/echo", "/large"] {
        let relays = market.relays(|settings| settings.suppliers = vec![account]);
        let request = Request::get(path).body(Bytes::new()).unwrap();
        match relays.send(request).await {
            Err(GatewayError::Unanswered(why)) => assert!(why.contains("signature"), "{why}"),
            Err(error) => panic!("{error}"),
            Ok(response) => assert!(response.into_body().collect().await.is_err(), "it breaks off"),
        }
        let refused = get(&relays, "/echo").await.unwrap_err();
        assert!(
            matches!(refused, GatewayError::NoSession(_)),
            "it gets nothing more: {refused}"
        );
        relays.stop().await.unwrap();
    }
    assert_eq!(market.channel.opened(), 1);
}

/// Signed requests must be limited, because the supplier could claim each of them.
#[tokio::test]
async fn persistently_busy_supplier_gets_few_signed_requests() {
    let market = Market::new(1).await;
    let relays = market.relays(give_up_soon);
    drop(market.suppliers[0].proxy.served_relays()); // its relays have no consumer
    let refused = get(&relays, "/echo").await.unwrap_err().to_string();
    assert!(refused.contains("Busy"), "{refused}");
    let signed = relays.sessions().unwrap()[0].signed;
    assert!((2..10).contains(&signed), "{signed}");
}

/// Each session reserves funds, whether or not its suppliers serve anything.
#[tokio::test]
async fn supplier_refusing_all_requests_gets_no_further_session() {
    let market = Market::new(1).await;
    let account = market.suppliers[0].account;
    market.channel.set_stake(account, 0, 0); // without a stake, the supplier cannot claim any request
    let relays = market.relays(|_| {});
    let refused = get(&relays, "/echo").await.unwrap_err().to_string();
    assert!(refused.contains("OverShare"), "{refused}");
    get(&relays, "/echo").await.unwrap_err();
    market.channel.set_stake(account, BOND, 0);
    tokio::time::pause();
    tokio::time::advance(super::session::REFUSAL_BACKOFF).await;
    tokio::time::resume();
    let is_served = async || get(&relays, "/echo").await == Ok(StatusCode::OK);
    wait_until("it is asked again", is_served).await;
    assert_eq!(market.channel.opened(), 1);
}

#[tokio::test]
async fn possibly_executed_request_is_retried_only_if_idempotent() {
    // Shorter than the suppliers' own response timeout.
    const ANSWER_TIME: Duration = Duration::from_secs(20);
    let market = Market::new(2).await;
    let relays = market.relays(|settings| settings.patience.answer = ANSWER_TIME);
    let post = |path: &str| Request::post(path).body(Bytes::new()).unwrap();
    let asked = |market: &Market| {
        market
            .suppliers
            .iter()
            .map(|shop| shop.back_end.count())
            .sum::<usize>()
    };
    let timing_out = advance_after_request(|| asked(&market) > 0, ANSWER_TIME);
    let (silent, ()) = tokio::join!(relays.send(post("/silent")), timing_out);
    let silent = silent.unwrap_err();
    assert!(matches!(&silent, GatewayError::Unanswered(why) if why.contains("raise Relay.AnswerTime")));
    assert_eq!(asked(&market), 1);
    let failed = get(&relays, "/fail").await;
    assert_eq!(
        (failed, asked(&market)),
        (Ok(StatusCode::INTERNAL_SERVER_ERROR), 3)
    );
}

#[tokio::test]
async fn next_session_opens_before_the_current_one_ends() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    get(&relays, "/echo").await.unwrap();
    for beat in 2..60 {
        market.channel.set_beat(beat);
        let sessions = relays.0.sessions.borrow().clone();
        let is_any_open = sessions.iter().any(|session| session.is_open(beat));
        assert!(is_any_open, "a request would have to wait at beat {beat}");
        assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
        let is_ready = async || !relays.0.needs_session(relays.0.channel.now());
        wait_until("the gateway has looked at this block", is_ready).await;
    }
    assert!(
        (5..10).contains(&market.channel.opened()),
        "{}",
        market.channel.opened()
    );
}

#[tokio::test]
async fn idle_gateway_opens_no_session() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    get(&relays, "/echo").await.unwrap();
    let session = session(&relays);
    for beat in 2..40 {
        market.channel.set_beat(beat);
        tokio::task::yield_now().await;
    }
    assert_eq!(market.channel.opened(), 1);
    assert!(session.session_end < 40);
    get(&relays, "/echo").await.unwrap();
    assert_eq!(market.channel.opened(), 2);
}

#[tokio::test]
async fn failure_to_open_a_session_is_reported_to_the_client() {
    let market = Market::new(1).await;
    market.channel.refuse(Some(Code::InsufficientFunds));
    let relays = market.relays(|_| {});
    let url = format!("http://{}/echo", relays.serve(&listener()).await.unwrap());
    let refused = send_request((GET, &url), "", None).await.unwrap();
    assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
    let text = String::from_utf8(read(refused).await.unwrap().to_vec()).unwrap();
    assert!(text.contains("next: stake more"), "{text}");
    market.channel.refuse(None);
    let expensive = market.relays(|settings| settings.price_max = Ok(Amount::new(ASSET, PRICE - 1)));
    let refused = get(&expensive, "/echo").await.unwrap_err().to_string();
    assert!(refused.contains("maximum price"), "{refused}");
}

/// Retries must back off, because every order from a gateway stays in the channel's blocks permanently.
#[tokio::test(start_paused = true)]
async fn rejected_session_is_retried_with_backoff() {
    let market = Market::new(1).await;
    market.channel.refuse(Some(Code::InsufficientFunds));
    let relays = market.relays(|settings| settings.opening_time = Duration::from_mins(1));
    let until = Instant::now() + Duration::from_mins(2);
    while Instant::now() < until {
        get(&relays, "/echo").await.unwrap_err();
    }
    let refused = market.channel.refused();
    assert!((5..15).contains(&refused), "{refused}");
}

#[tokio::test]
async fn request_numbers_continue_after_a_restart() {
    let market = Market::new(1).await;
    for run in 1..4 {
        let relays = market.relays(|_| {});
        for _ in 0..10 {
            assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
        }
        assert_eq!(market.channel.opened(), 1, "run {run} reuses the session");
        if run == 2 {
            drop(relays); // simulates a crash
        } else {
            relays.stop().await.unwrap();
        }
    }
}

/// Adds a claim of `count` requests.
fn claim(market: &Market, session: &SessionHeader, supplier: Account, count: u64) {
    let root = [
        [0; 8],
        [0; 8],
        [0; 8],
        [0; 8],
        (count * PRICE).to_be_bytes(),
        count.to_be_bytes(),
    ];
    market.channel.claim(session, supplier, &root.concat());
}

async fn challenged(market: &Market, relays: &Relays, count: u64) -> Option<BTreeSet<u64>> {
    get(relays, "/echo").await.unwrap();
    let (session, account) = (session(relays), market.suppliers[0].account);
    claim(market, &session, account, count);
    market.channel.set_beat(session.claim_end);
    tokio::task::yield_now().await;
    assert!(market.channel.kinds().is_empty(), "it is too early");
    let now = ChainPosition {
        beat: session.claim_end + 1,
        ..relays.0.channel.now()
    };
    relays.0.challenge_claims(now, &mut BTreeSet::new()).unwrap();
    relays.0.tasks.close();
    let is_challenged = async || relays.0.tasks.len() == 1; // only the keeper task remains
    wait_until("it is decided", is_challenged).await;
    let claimed = market.channel.claimed_by(&session, account).unwrap();
    let asked = claimed.challenges.first()?;
    assert_eq!(asked.numbers.len(), 8);
    Some(asked.numbers.iter().copied().collect())
}

#[tokio::test]
async fn claim_above_signed_count_is_challenged_with_random_numbers() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    let numbers = challenged(&market, &relays, 1_000_000).await.unwrap();
    assert!(
        numbers.len() > 4 && numbers.iter().all(|number| *number < 1_000_000),
        "{numbers:?}"
    );
}

#[tokio::test]
async fn session_status_reports_signed_count_and_suspect_claims() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    for _ in 0..3 {
        get(&relays, "/echo").await.unwrap();
    }
    for (count, is_doubted) in [(3, false), (4, true)] {
        claim(&market, &session(&relays), market.suppliers[0].account, count);
        let seen = relays.sessions().unwrap();
        assert_eq!(seen.len(), 1);
        assert_eq!((seen[0].signed, seen[0].is_doubted), (3, is_doubted));
    }
}

#[tokio::test]
async fn honest_claim_is_paid_without_a_challenge() {
    let market = Market::new(1).await;
    let relays = market.relays(|settings| settings.challenge_above = Some(Amount::new(ASSET, PRICE)));
    assert_eq!(challenged(&market, &relays, 1).await, None);
}

#[tokio::test]
async fn claim_above_the_threshold_is_always_challenged() {
    let market = Market::new(1).await;
    let relays = market.relays(|settings| settings.challenge_above = Some(Amount::new(ASSET, PRICE - 1)));
    assert_eq!(challenged(&market, &relays, 1).await, Some(BTreeSet::from([0])));
}
